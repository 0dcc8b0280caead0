//! Undoing imports and copies.

use serde_json::{Value, json};

use super::fixture::{DEV, PROD, Shop, file};

async fn overwrite(shop: &Shop, user: &str, values: Value) -> String {
    shop.post(user, DEV, json!({"values": values, "overwrite": true})).await.undo_uri()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn import_is_one_change_that_names_its_keys_and_is_undone_in_one_step() {
    let shop = Shop::start().await;
    shop.set(DEV, json!({"A": "a1", "B": "b1", "SAME": "same"})).await;
    let mut import = file(".env", "A=s3cret\nB=s3cret\nSAME=same\nDEBUG=1\n");
    import["overwrite"] = true.into();
    let undo = shop.post("dev", DEV, import).await.undo_uri();

    let listed = shop.get("dev", "/undo/demo").await.ok()["entries"][0].clone();
    assert_eq!(
        listed["summary"],
        "Changed secrets shop/dev/A and shop/dev/B, and added secret shop/dev/DEBUG"
    );
    assert_eq!([&listed["changed"], &listed["added"], &listed["resource_count"]], [2, 1, 3]);
    assert_eq!(
        shop.get("dev", &undo).await.secrets(),
        ["changed shop/dev/A 1 2", "changed shop/dev/B 1 2", "added shop/dev/DEBUG null 1"]
    );
    assert_eq!(shop.get("viewer", &undo).await.reply.status, 404);
    assert_eq!(shop.undo("viewer", &undo).await.reply.status, 403);

    let expected =
        ["changed shop/dev/A 2 3", "changed shop/dev/B 2 3", "deleted shop/dev/DEBUG null null"];
    let preview = shop.undo("dev", &format!("{undo}?dryRun=true")).await;
    assert_eq!(
        (preview.secrets(), preview.has_written),
        (expected.map(String::from).into(), false)
    );
    let index = shop.server.state.applied_index();
    let done = shop.undo("dev", &undo).await;
    assert_eq!(done.secrets(), expected);
    assert_eq!(done.ok()["index"], index + 1);
    assert!(done.audit.contains(&"update success shop/dev/A".to_owned()), "{:?}", done.audit);
    assert_eq!(shop.values("shop/dev").await, json!({"A": "a1", "B": "b1", "SAME": "same"}));
    assert_eq!(shop.undo("dev", &undo).await.conflicts(), ["already-undone null"]);

    shop.undo("blind", &format!("/undo/demo/{}", index + 1)).await.ok();
    let imported = json!({"A": "s3cret", "B": "s3cret", "DEBUG": "1", "SAME": "same"});
    assert_eq!(shop.values("shop/dev").await, imported);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undo_conflicts_with_later_changes_until_they_are_undone() {
    let shop = Shop::start().await;
    shop.set(DEV, json!({"A": "1", "B": "1"})).await;
    let first = overwrite(&shop, "dev", json!({"A": "2", "B": "2", "C": "2"})).await;
    let second = overwrite(&shop, "dev", json!({"B": "3", "C": "3"})).await;
    let deletion = shop.post("dev", DEV, json!({"delete": ["A"]})).await.undo_uri();
    let changed = ["A", "B", "C"].map(|key| format!("changed shop/dev/{key}"));
    assert_eq!(shop.undo("dev", &first).await.conflicts(), changed);

    // A new variable of the same name can reach the same version number.
    shop.server.clock.advance(std::time::Duration::from_secs(1));
    let created = overwrite(&shop, "dev", json!({"A": "x"})).await;
    let set = overwrite(&shop, "dev", json!({"A": "2"})).await;
    assert_eq!(shop.undo("dev", &first).await.conflicts(), changed);
    assert_eq!(shop.undo("dev", &deletion).await.conflicts(), changed[..1]);

    for undo in [set, created, deletion, second, first] {
        shop.undo("dev", &undo).await.ok();
    }
    assert_eq!(shop.values("shop/dev").await, json!({"A": "1", "B": "1"}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undo_never_returns_a_destroyed_value() {
    let shop = Shop::start().await;
    shop.set(DEV, json!({"A": "s3cret", "B": "1", "C": "1"})).await;
    let undo = overwrite(&shop, "dev", json!({"A": "2", "B": "2", "C": "s3cret"})).await;
    shop.destroy("shop/dev/A", 1).await;
    shop.destroy("shop/dev/C", 2).await;
    assert_eq!(shop.undo("dev", &undo).await.conflicts(), ["destroyed shop/dev/A"]);

    overwrite(&shop, "dev", json!({"A": "new"})).await;
    shop.undo("dev", &undo).await.ok();
    assert_eq!(shop.values("shop/dev").await, json!({"A": "new", "B": "1", "C": "1"}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_over_declared_variables_is_undone_only_by_a_writer_of_all() {
    let shop = Shop::start().await;
    let policy = "
- [!variable shop/prod/A, !variable shop/prod/UNSET]
- !permit {role: !user eve, privileges: [read, update], resource: !variable shop/prod/A}";
    shop.server.load_policy("demo", policy).await;
    shop.set(PROD, json!({"A": "prod"})).await;
    shop.set(DEV, json!({"A": "dev", "UNSET": "dev"})).await;
    let copy = json!({"copy_from": "shop/dev", "overwrite": true});
    let undo = shop.post("admin", PROD, copy).await.undo_uri();

    assert_eq!(shop.get("eve", &undo).await.secrets(), ["changed shop/prod/A 1 2"]);
    let refused = shop.undo("eve", &undo).await;
    assert_eq!((refused.reply.status.as_u16(), refused.has_written), (403, false));
    assert!(!refused.reply.text().contains("UNSET"), "{}", refused.reply.text());

    let permit =
        "- !permit {role: !user eve, privilege: update, resource: !variable shop/prod/UNSET}";
    shop.server.load_policy("demo", permit).await;
    shop.undo("eve", &undo).await.ok();
    assert_eq!(shop.values("shop/prod").await, json!({"A": "prod"}));
    shop.get("admin", "/resources/demo/variable/shop/prod/UNSET").await.ok();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writer_can_describe_only_the_secrets_that_it_adds() {
    let shop = Shop::start().await;
    let body = |value: &str| json!({"values": {"A": value}, "descriptions": {"A": "For tests"}, "overwrite": true});
    shop.post("dev", DEV, body("1")).await.ok();
    let shown = shop.get("dev", "/resources/demo/variable/shop/dev/A").await.ok();
    assert_eq!(shown["annotations"][0]["value"], "For tests");
    shop.refuses("dev", DEV, body("2"), 422).await;
}
