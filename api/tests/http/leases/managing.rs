//! Renewing, finding and revoking leases.

use conclave_domain::model::lease::{Phase, Step};
use serde_json::{Value, json};

use super::fixture::{BATCH, Shop, assert_error};

#[tokio::test]
async fn renewal_is_capped_by_both_ttls_and_impossible_after_expiry() {
    let shop = Shop::new().await;
    let id = shop.take("app").await;
    assert_error(&shop.renew("admin", &id, Value::Null).await, 400, "lease not found");
    assert_error(
        &shop.renew("app", &id.replace("/rw/", "/rw2/"), Value::Null).await,
        400,
        "lease not found",
    );
    assert_error(&shop.renew("app", &id, json!(-1)).await, 400, "increment");
    for (elapsed, increment, ttl, is_capped) in [
        (0, json!(10), 10, false),
        (9, json!("30s"), 30, false),
        (0, json!(0), 60, false),
        (0, json!("1h"), 60, true),
        (0, Value::Null, 60, false),
        (51, Value::Null, 40, true),
    ] {
        shop.pass(elapsed);
        let renewed = shop.renew("app", &id, increment).await.json();
        assert_eq!(
            (&renewed["lease_duration"], renewed["warnings"].is_array()),
            (&json!(ttl), is_capped),
            "{renewed}"
        );
    }
    let lease = shop.next(Phase::Active).await;
    shop.pass(39);
    assert!(!shop.advance(lease, Step::Expire));
    shop.pass(1);
    assert_error(&shop.renew("app", &id, Value::Null).await, 400, "lease not found");
    assert_eq!(shop.status("app", &format!("POST /leases/demo/{id}")).await, 404);
    assert!(shop.advance(lease, Step::Expire));
}

#[tokio::test]
async fn lease_is_visible_to_its_holder_and_to_managers() {
    let shop = Shop::new().await;
    let id = shop.take("app").await;
    let look_up = |login| shop.send(login, "PUT /v1/sys/leases/lookup", json!({"lease_id": id}));
    shop.pass(10);
    for login in ["app", "manager"] {
        let expected = json!({
            "id": id, "issue_time": "2023-11-14T22:13:20Z", "expire_time": "2023-11-14T22:14:20Z",
            "last_renewal": null, "renewable": true, "ttl": 50,
        });
        assert_eq!(look_up(login).await.json()["data"], expected);
        for (prefix, key) in [
            ("", "database/"),
            ("database/creds", "rw/"),
            ("database/creds/rw/", &id[id.len() - 32..]),
        ] {
            let listed =
                shop.send(login, &format!("LIST /v1/sys/leases/lookup/{prefix}"), "").await;
            assert_eq!(listed.json()["data"]["keys"], json!([key]));
        }
    }
    for login in ["peer", "viewer", "stranger"] {
        assert_error(&look_up(login).await, 400, "invalid lease");
        assert_eq!(shop.status(login, "LIST /v1/sys/leases/lookup/database").await, 404);
        assert_eq!(shop.status(login, &format!("GET /leases/demo/{id}")).await, 404);
        assert_eq!(shop.status(login, &format!("PUT /v1/sys/leases/revoke/{id}")).await, 403);
    }
    assert!(shop.advance(shop.next(Phase::Active).await, Step::Lose));
    assert_error(&look_up("app").await, 400, "invalid lease");
}

#[tokio::test]
async fn list_is_filtered_and_paged() {
    let shop = Shop::new().await;
    shop.take("peer").await;
    shop.issue("app", BATCH).await;
    let list = async |query: &str| {
        shop.send("manager", &format!("GET /leases/demo?{query}"), "").await.json()
    };
    for (query, count) in [
        ("issuer=shop", 3),
        ("issuer=no", 0),
        ("prefix=database/creds/rw", 2),
        ("variable=data/dynamic/database/rw2", 1),
    ] {
        assert_eq!(list(query).await["leases"].as_array().unwrap().len(), count, "{query}");
    }
    let mut next = json!("");
    for lease in list("").await["leases"].as_array().unwrap() {
        let page = list(&format!("limit=1&after={}", next.as_str().unwrap())).await;
        assert_eq!(page["leases"], json!([lease]));
        next = page["next"].clone();
    }
    assert!(next.is_null());
    assert_eq!(shop.status("app", "GET /leases/demo?after=x").await, 422);
}

#[tokio::test]
async fn revocation_waits_for_the_leader_and_can_be_repeated() {
    let shop = Shop::new().await;
    let id = shop.take("app").await;
    let queued = shop
        .send("manager", "PUT /v1/sys/leases/revoke", json!({"lease_id": id, "sync": false}))
        .await;
    assert_eq!(queued.status, 202);
    assert_error(&shop.renew("app", &id, Value::Null).await, 400, "lease not found");
    let revoke = format!("PUT /v1/sys/leases/revoke/{}", shop.take("app").await);
    assert_eq!(
        shop.send_with_leader("app", &revoke, Phase::Revoking, Step::Remove).await.status,
        204
    );
    assert!(!shop.has_leases());
    assert_eq!(shop.status("app", &revoke).await, 204);
    assert_eq!(shop.status("stranger", &revoke).await, 403);
    assert_eq!(shop.status("app", "PUT /v1/sys/leases/revoke/database/creds/rw").await, 400);
    assert_eq!(shop.status("app", "PUT /v1/sys/leases/revoke/database/creds/rw/00x").await, 400);
}

#[tokio::test]
async fn prefix_covers_whole_segments_and_only_what_the_caller_may_revoke() {
    let shop = Shop::new().await;
    shop.take("peer").await;
    shop.issue("app", BATCH).await;
    for (login, prefix, status, remaining) in [
        ("stranger", "database", 403, 3),
        ("manager", "data", 403, 3),
        ("manager", "%2F", 400, 3),
        ("app", "database/creds/rw", 204, 2),
        ("manager", "database/", 204, 0),
        ("manager", "database", 204, 0),
    ] {
        let request = format!("PUT /v1/sys/leases/revoke-prefix/{prefix}");
        let reply = shop.send_with_leader(login, &request, Phase::Revoking, Step::Remove).await;
        assert_eq!(
            (reply.status.as_u16(), shop.leases(Phase::Active).len()),
            (status, remaining),
            "{login} {prefix}"
        );
    }
}

#[tokio::test]
async fn forgetting_sweeping_and_status_need_privileges_on_the_issuer() {
    const SWEEP: &str = "POST /lease-issuers/demo/shop/sweep?all=true";
    const STATUS: &str = "GET /lease-issuers/demo";
    let shop = Shop::new().await;
    let forget = format!("DELETE /leases/demo/{}?forget=true", shop.take("app").await);
    for login in ["app", "manager"] {
        assert_eq!(shop.status(login, &forget).await, 403);
        assert_eq!(
            shop.status(login, "DELETE /leases/demo/database?prefix=true&forget=true").await,
            403
        );
        assert_eq!(shop.status(login, SWEEP).await, 404);
        assert_eq!(shop.send(login, STATUS, "").await.json(), json!([]));
    }
    assert_eq!(shop.send("admin", SWEEP, "").await.json()["dropped"], 1);
    assert_eq!(shop.send("admin", STATUS, "").await.json()[0]["name"], "shop");
    assert_eq!(shop.send("admin", &forget, "").await.json()["count"], 1);
    assert_eq!(shop.server.audit_records().last().unwrap()["operation"], "forget");
    assert!(!shop.has_leases());
}

#[tokio::test]
async fn legacy_paths_renew_and_revoke_leases() {
    let shop = Shop::new().await;
    let id = shop.take("app").await;
    for (path, body, ttl) in [
        (format!("leases/renew/{id}"), json!({"increment": 10}), 10),
        (format!("renew/{id}"), Value::Null, 60),
        ("renew".to_owned(), json!({"lease_id": id, "increment": 20}), 20),
    ] {
        let renewed = shop.send("app", &format!("PUT /v1/sys/{path}"), body).await.json();
        assert_eq!(renewed["lease_duration"], ttl, "{renewed}");
    }
    let (second, _third) = (shop.take("app").await, shop.take("app").await);
    for (path, body, left) in [
        (format!("revoke/{id}"), json!({"sync": false}), 2),
        ("revoke".to_owned(), json!({"lease_id": second, "sync": false}), 1),
        ("revoke-prefix/database/creds".to_owned(), json!({"sync": false}), 0),
    ] {
        assert_eq!(shop.send("admin", &format!("PUT /v1/sys/{path}"), body).await.status, 202);
        assert_eq!(shop.leases(Phase::Active).len(), left, "{path}");
    }
}
