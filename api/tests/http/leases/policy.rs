//! What changes of policy mean for existing leases.

use conclave_domain::model::lease::{Phase, Step};
use http::Method;
use serde_json::Value;

use super::fixture::{DENY, Shop, assert_error};

#[tokio::test]
async fn deleting_the_holder_or_the_variable_revokes_in_the_same_entry() {
    let shop = Shop::new().await;
    shop.take("app").await;
    shop.take("peer").await;
    for (record, revoked) in [("!user app", 1), ("!variable data/dynamic/database/rw", 2)] {
        assert_eq!(
            shop.update_policy(&format!("- !delete {{record: {record}}}")).await.status,
            201
        );
        assert_eq!(shop.leases(Phase::Revoking).len(), revoked);
    }
}

#[tokio::test]
async fn lease_is_withdrawn_only_from_a_holder_who_is_no_longer_entitled() {
    for change in [
        DENY,
        "- !user {id: app, restricted_to: [0.0.0.0/32]}",
        "- !policy {id: conjur/issuers/shop, annotations: {issuer/type: postgresql, issuer/roles: shop_ro}}",
    ] {
        let shop = Shop::new().await;
        let (id, lease) = (shop.take("app").await, shop.next(Phase::Active).await);
        assert!(!shop.advance(lease, Step::Withdraw));
        let loaded = shop.update_policy(change).await;
        assert_eq!(loaded.status, 201, "{}", loaded.text());
        assert!(shop.renew("app", &id, Value::Null).await.status.is_client_error(), "{change}");
        // The entry that disables a holder revokes the lease itself.
        assert_eq!(
            shop.advance(lease, Step::Withdraw),
            !change.contains("restricted_to"),
            "{change}"
        );
        assert_eq!(shop.leases(Phase::Revoking), [lease], "{change}");
    }
}

#[tokio::test]
async fn revoking_a_folder_permit_withdraws_the_lease_and_tells_the_event_stream() {
    for folder in ["data/dynamic", "data/dynamic/./*", "data/dynamic/database/."] {
        revoke_folder_permit(folder).await;
    }
}

async fn revoke_folder_permit(folder: &str) {
    let shop = Shop::new().await;
    let change = |verb: &str| {
        format!(
            "- !{verb} {{role: !user stranger, privilege: execute, resource: !folder {folder}}}"
        )
    };
    shop.server.load_policy("demo", &(change("permit") + "\n- !webservice conjur/audit")).await;
    let (id, lease) = (shop.take("stranger").await, shop.next(Phase::Active).await);
    assert!(!shop.advance(lease, Step::Withdraw));
    let granted = shop.server.state.applied_index();
    assert_eq!(shop.update_policy(&change("deny")).await.status, 201);
    let revoked = shop.server.state.applied_index();
    assert!(shop.renew("stranger", &id, Value::Null).await.status.is_client_error());
    assert!(shop.advance(lease, Step::Withdraw));
    assert_eq!(shop.leases(Phase::Revoking), [lease]);

    let token = shop.server.auth_header("demo/stranger").await;
    let headers = [("authorization", token.as_str()), ("accept", "application/json")];
    let uri = format!("/events?after={granted}");
    let messages = shop.server.send(&Method::GET, &uri, &headers, "").await.json();
    assert_eq!(messages[0]["event"], "access-changed");
    assert_eq!(messages[0]["data"]["index"], revoked);
    for (at, has_access) in [(granted, true), (revoked, false)] {
        let request = format!("GET /access/demo/variable/data/dynamic/database/rw?at={at}");
        let roles = shop.send("admin", &request, "").await.json()["roles"].to_string();
        let names = ["demo:user:stranger".to_owned(), format!("demo:folder:{folder}")];
        assert_eq!(names.map(|name| roles.contains(&name)), [has_access; 2], "{roles}");
    }
}

#[tokio::test]
async fn issuer_and_its_account_cannot_be_deleted_while_it_has_leases() {
    const DELETE: &str = "- !delete {record: !policy conjur/issuers/shop}";
    let shop = Shop::new().await;
    shop.take("app").await;
    for text in [DELETE, "- !delete {record: !variable conjur/issuers/shop/url}"] {
        assert_error(&shop.update_policy(text).await, 422, "has leases");
    }
    shop.server.load_policy("!", "- !webservice accounts").await;
    assert_error(
        &shop.server.send_as("!/admin", &Method::DELETE, "/accounts/demo", "").await,
        409,
        "has leases",
    );
    assert!(shop.advance(shop.next(Phase::Active).await, Step::Lose));
    assert_eq!(shop.update_policy(DELETE).await.status, 201);
}
