//! Taking leases, and what happens to a lease whose request fails.

use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_api_core::ports::RaftRole;
use conclave_domain::model::lease::{Failure, Phase, Step};
use conclave_domain::rules::lease::UserName;
use serde_json::{Value, json};

use super::fixture::{BATCH, CREDS, DENY, FETCH, Shop, assert_error};
use crate::harness::console;

#[tokio::test]
async fn every_fetch_gets_its_own_user_and_one_record_without_the_password() {
    let shop = Shop::new().await;
    shop.server.consensus.lost_replies.store(1, Ordering::SeqCst);
    let (conjur, vault) = (shop.issue("app", FETCH).await, shop.issue("app", CREDS).await);
    let batch = shop.issue("app", BATCH).await;
    let batch: Value =
        batch["demo:variable:data/dynamic/database/rw2"].as_str().unwrap().parse().unwrap();
    assert_eq!(
        json!([conjur["ttl"], vault["lease_duration"], vault["renewable"], batch["ttl"]]),
        json!([60, 60, true, 3600])
    );
    assert_ne!(conjur["data"]["username"], vault["data"]["username"]);
    assert_ne!(conjur["data"]["password"], vault["data"]["password"]);
    assert_eq!(shop.leases(Phase::Active).len(), 4);
    let records = shop.server.audit_records();
    for (issued, id) in [(conjur, "id"), (vault, "lease_id"), (batch, "id")] {
        let password = issued["data"]["password"].as_str().unwrap();
        assert!(password.len() == 32 && !format!("{records:?}").contains(password));
        assert!(password.contains(['-', '_']));
        assert_eq!(
            records.iter().filter(|record| record["subject"]["lease"] == issued[id]).count(),
            1
        );
    }
}

#[tokio::test]
async fn refused_requests_and_the_console_take_no_lease() {
    let shop = Shop::new().await;
    for (login, request, status) in [
        ("viewer", FETCH, 403),
        ("viewer", CREDS, 403),
        ("viewer", BATCH, 403),
        ("stranger", FETCH, 404),
        ("app", &FETCH.replace("GET", "HEAD"), 405),
        ("app", &BATCH.replace("GET", "HEAD"), 405),
        ("app", &CREDS.replace("GET", "HEAD"), 405),
        ("app", &format!("{CREDS}?list=true"), 405),
        ("app", &format!("{CREDS}?ttl=5"), 400),
        ("app", &format!("{FETCH}?version=1"), 422),
        ("app", &format!("{BATCH},demo:variable:missing"), 404),
        ("app", "GET /v1/database/sts/rw", 400),
        ("app", "GET /v1/conjur/data/dynamic/database", 404),
    ] {
        assert_eq!(shop.status(login, request).await, status, "{login} {request}");
    }
    assert_error(&shop.send("stranger", CREDS, "").await, 403, "permission denied");
    assert_error(
        &shop.send("app", "GET /v1/database/creds/no", "").await,
        403,
        "permission denied",
    );
    assert_error(
        &shop.send("admin", "GET /v1/database/creds/no", "").await,
        400,
        "unknown role: no",
    );
    let login = json!({"login": "admin", "password": shop.server.api_key("demo/admin")});
    let cookie = console::cookie(&console::log_in(&shop.server, &login).await);
    for (request, status) in [(FETCH, 422), (BATCH, 422), ("GET /leases/demo", 200)] {
        assert_eq!(
            console::ask(&shop.server, &cookie, &request.replace("GET ", "/ui/api")).await.status,
            status
        );
    }
    assert!(!shop.has_leases());
}

#[tokio::test]
async fn limit_counts_leases_in_any_state_and_a_failed_batch_returns_the_others() {
    const LIMITED: &str = "GET /v1/database/creds/rw2";
    let shop = Shop::new().await;
    shop.issue("app", LIMITED).await;
    assert_eq!(shop.status("app", BATCH).await, 429);
    assert!(shop.advance(shop.next(Phase::Revoking).await, Step::Remove));
    assert_eq!(
        shop.status("app", "DELETE /leases/demo/database?prefix=true&async=true").await,
        202
    );
    let refused = shop.send("peer", LIMITED, "").await;
    assert_eq!((refused.status.as_u16(), refused.header("retry-after")), (429, "1"));
    assert!(shop.advance(shop.next(Phase::Revoking).await, Step::Remove));
    shop.issue("peer", LIMITED).await;
}

#[tokio::test]
async fn failure_of_the_database_has_the_status_of_each_protocol() {
    let shop = Shop::new().await;
    let refused = Failure::Refused { code: "42501".into(), message: "permission denied".into() };
    for (failure, statuses, text) in [
        (refused, [422, 502], "Failed to create the dynamic secret. Code: 42501, Message: "),
        (Failure::Unreachable, [502, 502], ""),
        (Failure::TimedOut, [504, 504], ""),
        (Failure::KeyRotated, [503, 503], ""),
    ] {
        for (request, status) in [FETCH, CREDS].into_iter().zip(statuses) {
            let step = Step::Fail(failure.clone());
            assert_error(
                &shop.send_with_leader("app", request, Phase::Creating, step).await,
                status,
                text,
            );
        }
    }
}

#[tokio::test]
async fn caller_who_loses_its_key_or_privilege_while_waiting_gets_no_password() {
    for (change, body) in
        [("PUT /authn/demo/api_key?role=user:app", ""), ("PATCH /policies/demo/policy/root", DENY)]
    {
        let shop = Shop::new().await;
        let (reply, id) = tokio::join!(shop.send("app", CREDS, ""), async {
            let id = shop.next(Phase::Creating).await;
            assert!(shop.send("admin", change, body).await.status.is_success());
            assert!(shop.advance(id, Step::Activate));
            id
        });
        assert_error(&reply, 403, "permission denied");
        assert_eq!(shop.next(Phase::Revoking).await, id);
    }
}

#[tokio::test]
async fn lease_of_a_client_that_disconnects_is_revoked() {
    let shop = Shop::new().await;
    for request in [FETCH, CREDS] {
        let id = tokio::select! {
            reply = shop.send("app", request, "") => panic!("{reply:?}"),
            id = shop.next(Phase::Creating) => id,
        };
        assert_eq!(shop.next(Phase::Revoking).await, id);
        assert!(!shop.advance(id, Step::Activate) && shop.advance(id, Step::Remove));
    }
}

#[tokio::test]
async fn silent_database_times_out_and_leaves_only_revocations() {
    let shop = Shop::new().await;
    let id = shop.take("app").await;
    tokio::time::pause();
    assert_eq!(shop.status("app", CREDS).await, 504);
    assert_eq!(shop.status("app", &format!("PUT /v1/sys/leases/revoke/{id}")).await, 503);
    assert_eq!(shop.leases(Phase::Revoking).len(), 2);
}

#[tokio::test]
async fn lease_requests_wait_for_an_election_and_then_return_503() {
    let shop = Shop::new().await;
    let is_leaderless = &shop.server.consensus.read_barrier_fails;
    tokio::time::pause();
    *is_leaderless.lock().unwrap() = true;
    let (id, ()) = tokio::join!(shop.take("app"), async {
        tokio::time::sleep(Duration::from_secs(15)).await;
        // A paused clock would skip to the fixture's timeout while the audit record is written.
        tokio::time::resume();
        *is_leaderless.lock().unwrap() = false;
    });
    tokio::time::pause();
    *is_leaderless.lock().unwrap() = true;
    assert_eq!(shop.renew("app", &id, Value::Null).await.status, 503);
    assert_eq!(shop.status("app", CREDS).await, 503);
}

#[tokio::test]
async fn follower_changes_leases_only_if_it_forwards_writes() {
    let shop = Shop::new().await;
    let id = shop.take("app").await;
    *shop.server.consensus.role.lock().unwrap() = RaftRole::Follower;
    for (request, status) in [
        (FETCH, 405),
        (BATCH, 405),
        (CREDS, 503),
        (&format!("POST /leases/demo/{id}"), 405),
        (&format!("PUT /v1/sys/leases/revoke/{id}"), 503),
    ] {
        let reply = shop.send("app", request, "").await;
        assert_eq!(
            (reply.status.as_u16(), reply.header("x-conclave-leader")),
            (status, "https://leader.example")
        );
    }
    assert_eq!(shop.status("app", &format!("GET /leases/demo/{id}")).await, 200);
    let mut settings = conclave_api::Settings::clone(&shop.server.app.settings());
    settings.forward_writes = true;
    shop.server.app.change_settings(settings).unwrap();
    shop.take("app").await;
}

#[tokio::test]
async fn users_of_a_promoted_site_have_another_mark() {
    let shop = Shop::new().await;
    let mark = async || {
        let issued = shop.issue("app", FETCH).await;
        UserName::parse(issued["data"]["username"].as_str().unwrap()).unwrap().mark.to_owned()
    };
    let first = mark().await;
    let promoted = shop.server.promoted_copy();
    assert_eq!(mark().await, first);
    shop.server.install_snapshot_of(&promoted);
    assert_ne!(mark().await, first);
}
