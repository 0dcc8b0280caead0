//! Listing, exporting and comparing folders.

use serde_json::{Map, Value, json};

use super::fixture::{DEV, PROD, Shop, file};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn listing_shows_what_the_caller_can_see_and_do() {
    let shop = Shop::start().await;
    shop.set(DEV, json!({"A": "s3cret", "db/user": "1", "db-host": "1"})).await;
    shop.server.load_policy("demo", "- !variable shop/dev/UNSET\n- !variable shop/devil/A").await;
    let listing = shop.get("dev", &format!("{DEV}%2F?limit=2")).await;
    let expected = json!({
        "id": "demo:folder:shop/dev", "can_create": true, "can_share": false, "count": 3, "folders": ["db"],
        "keys": [
            {"name": "A", "version": 1, "updated_at": "2023-11-14T22:13:20.000+00:00", "can_read": true,
                "can_update": true, "is_dynamic": false, "policy": null},
            {"name": "UNSET", "version": null, "updated_at": null, "can_read": true, "can_update": true,
                "is_dynamic": false, "policy": "demo:policy:root"},
        ],
    });
    assert_eq!(listing.ok(), expected);
    assert_eq!(listing.audit, ["list success demo:folder:shop/dev"]);
    for (query, count, first, folders) in [
        ("offset=2", 3, json!("db-host"), json!(["db"])),
        ("key=A", 1, json!("A"), json!([])),
        ("search=B-HO", 1, json!("db-host"), json!(["db"])),
        ("search=none", 0, Value::Null, json!(["db"])),
        ("key=db", 0, Value::Null, json!(["db"])),
    ] {
        let found = shop.get("viewer", &format!("{DEV}?{query}")).await.ok();
        let summary = json!([found["count"], found["keys"][0]["name"], found["folders"]]);
        assert_eq!(summary, json!([count, first, folders]), "{query}");
    }
    let nothing = json!({
        "id": "demo:folder:shop/dev", "can_create": false, "can_share": false, "keys": [], "count": 0, "folders": [],
    });
    assert_eq!(shop.get("eve", DEV).await.ok(), nothing);
    assert_eq!(shop.get("admin", DEV).await.ok()["can_share"], true);
    shop.get("admin", "/folders/demo/shop%2F..").await.error(422);
    shop.get("admin", &format!("{DEV}?limit=1001")).await.error(422);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subfolder_is_listed_for_a_permit_or_for_one_visible_variable_among_many() {
    let shop = Shop::start().await;
    let subfolders =
        async |user| shop.get(user, "/folders/demo/shop").await.ok()["folders"].clone();
    assert_eq!(subfolders("dev").await, json!(["dev"]));
    let many: Map<String, Value> = (0..1000).map(|at| (format!("K{at}"), json!("1"))).collect();
    shop.set(PROD, many.into()).await;
    assert_eq!(subfolders("eve").await, json!([]));
    let policy = "
- !variable {id: shop/prod/z/owned, owner: !user eve}
- !permit {role: !user dev, privilege: read, resource: !variable shop/prod/z/owned}
";
    shop.server.load_policy("demo", policy).await;
    assert_eq!(subfolders("eve").await, json!(["prod"]));
    assert_eq!(subfolders("dev").await, json!(["dev", "prod"]));

    let export = "/folder-exports/demo/shop/prod?format=json";
    assert_eq!(shop.get("eve", export).await.ok()["count"], 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn export_names_every_key_that_it_omits_or_cannot_read() {
    let shop = Shop::start().await;
    let export = "/folder-exports/demo/shop%2Fdev";
    shop.get("dev", export).await.error(404);
    shop.set(DEV, json!({"A": "s3cret #1", "EMPTY": ""})).await;
    shop.server.load_policy("demo", "- !variable shop/dev/UNSET").await;
    let exported = shop.get("dev", export).await;
    let warning = "variables without a value are omitted: 'shop/dev/UNSET'";
    let expected = json!({"content": "A='s3cret #1'\nEMPTY=\n", "count": 2, "warnings": [warning]});
    assert_eq!(exported.ok(), expected);
    assert_eq!(exported.audit, ["fetch success shop/dev/A", "fetch success shop/dev/EMPTY"]);
    let refused = shop.get("viewer", export).await;
    assert!(refused.error(403).contains("'shop/dev/A', 'shop/dev/EMPTY'"));
    assert_eq!(refused.audit, ["fetch failure shop/dev/A", "fetch failure shop/dev/EMPTY"]);
    shop.get("eve", export).await.error(404);
    shop.get("dev", &format!("{export}?format=yaml")).await.error(422);

    shop.set(DEV, json!({"db/user": "1", "URL": "${s3cret}"})).await;
    for (query, content, warnings) in [
        (
            "format=dotenv",
            "A='s3cret #1'\nEMPTY=\nURL='${s3cret}'\n",
            &["UNSET", "'db'", "'URL'"][..],
        ),
        ("format=docker", "A=s3cret #1\nEMPTY=\nURL=${s3cret}\n", &["UNSET", "'db'"]),
        (
            "format=shell&skip_subfolders=true",
            "export A='s3cret #1'\nexport EMPTY=''\nexport URL='${s3cret}'\n",
            &["UNSET"],
        ),
    ] {
        let exported = shop.get("dev", &format!("{export}?{query}")).await;
        assert_eq!(exported.audit.len(), 3, "the subfolder is not read");
        let exported = exported.ok();
        assert_eq!(exported["content"], content);
        let found = exported["warnings"].as_array().unwrap();
        assert_eq!(found.len(), warnings.len(), "{found:?}");
        assert!(found.iter().zip(warnings).all(|(text, name)| text.to_string().contains(name)));
    }
    assert!(shop.get("admin", "/folder-exports/demo/shop").await.error(422).contains("'dev'"));
    let exported = shop.get("dev", &format!("{export}?format=json")).await.ok();
    let imported =
        shop.post("dev", DEV, file("a.json", exported["content"].as_str().unwrap())).await;
    let unchanged = ["A", "EMPTY", "URL", "db/user"].map(|name| format!("{name} unchanged 1"));
    assert_eq!(imported.keys(), unchanged);

    shop.post("dev", DEV, json!({"values": {"BINARY": "/w=="}, "base64": true})).await.ok();
    assert!(
        shop.get("dev", &format!("{export}?format=json")).await.error(422).contains("'BINARY'")
    );
    let partial = shop.get("dev", &format!("{export}?format=json&skip_unwritable=true")).await.ok();
    assert!(partial["count"] == 4 && partial["warnings"].to_string().contains("'BINARY'"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tree_of_2000_keys_is_exported_and_compared_and_copied_by_subfolder() {
    let shop = Shop::start().await;
    for half in [0..1000, 1000..2000] {
        let keys = half.map(|at| (format!("f{}/K{at}", at / 20), json!(at.to_string())));
        shop.set(DEV, keys.collect::<Map<_, _>>().into()).await;
    }
    let exported = shop.get("dev", "/folder-exports/demo/shop/dev?format=json").await;
    assert_eq!(exported.audit.len(), 2000);
    let values: Value = serde_json::from_str(exported.ok()["content"].as_str().unwrap()).unwrap();
    assert_eq!((values.as_object().unwrap().len(), &values["f99/K1999"]), (2000, &json!("1999")));

    let refusal = shop.post("admin", PROD, json!({"copy_from": "shop/dev"})).await.error(422);
    assert!(refusal.contains("'shop/dev/f0/'"), "{refusal}");
    shop.post("admin", &format!("{PROD}%2Ff0"), json!({"copy_from": "shop/dev/f0"})).await.ok();
    let diff = shop.get("admin", "/folder-diffs/demo/shop/dev?with=shop/prod").await.ok();
    let keys = diff["keys"].as_array().unwrap();
    let equal = keys.iter().filter(|key| key["cells"][1]["value_group"] == 0);
    assert_eq!((keys.len(), equal.count()), (2000, 20));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn diff_compares_only_readable_values_and_audits_each_of_them() {
    let shop = Shop::start().await;
    shop.set(DEV, json!({"EQUAL": "s3cret", "OTHER": "1", "db/only": "1"})).await;
    shop.set(PROD, json!({"EQUAL": "s3cret", "OTHER": "2"})).await;
    shop.set("/folders/demo/shop/test", json!({"OTHER": "2"})).await;
    let uri = "/folder-diffs/demo/shop%2Fdev?with=shop/prod/&with=shop%2Ftest";
    // A cell is its value group, `?` if it is present without one, or `-`.
    let rows = |diff: &Value| -> Vec<String> {
        let cell = |cell: &Value| match (cell["is_present"] == true, cell["value_group"].as_u64()) {
            (true, Some(group)) => group.to_string(),
            (true, None) => "?".to_owned(),
            (false, _) => "-".to_owned(),
        };
        let row = |key: &Value| {
            let cells: String = key["cells"].as_array().unwrap().iter().map(cell).collect();
            format!("{} {cells}", key["name"].as_str().unwrap())
        };
        diff["keys"].as_array().unwrap().iter().map(row).collect()
    };
    let diff = shop.get("admin", uri).await;
    assert_eq!(diff.ok()["folders"], json!(["shop/dev", "shop/prod", "shop/test"]));
    assert_eq!(rows(&diff.ok()), ["EQUAL 00-", "OTHER 011", "db/only 0--"]);
    let compared = ["dev/EQUAL", "prod/EQUAL", "dev/OTHER", "prod/OTHER", "test/OTHER"];
    assert_eq!(diff.audit, compared.map(|id| format!("fetch success shop/{id}")));
    for (user, expected) in [
        ("viewer", ["EQUAL ??-", "OTHER ???", "db/only ?--"]),
        ("dev", ["EQUAL 0--", "OTHER 0--", "db/only 0--"]),
    ] {
        let diff = shop.get(user, uri).await;
        assert_eq!(rows(&diff.ok()), expected);
        assert_eq!(diff.audit, ["list success demo:folder:shop/dev"]);
    }
    for query in ["", "with=", "with=a", "with=b&with=c&with=d&with=e&with=f&with=g"] {
        shop.get("admin", &format!("/folder-diffs/demo/a?{query}")).await.error(422);
    }
}
