//! Tests of service certificates through the routes of Consul Connect.

use reqwest::StatusCode;
use serde_json::json;
use time::{Duration, OffsetDateTime};

use super::mesh::{Mesh, ROOTS, leaf, leaf_response, revoke, sign, signed_chain};
use super::pki::{Csr, Rejected, Verifier};
use crate::fixture::{ACCOUNT, DevCluster, wait_for};

#[tokio::test]
async fn revoked_leaf_is_replaced_and_no_longer_authorized() {
    let mesh = Mesh::start().await;
    let verifier = mesh.verifier().await;
    let intention = mesh.admin.put("/v1/connect/intentions/exact?source=web&destination=db");
    intention.json(&json!({ "Action": "allow" })).send().await.assert_status(StatusCode::OK);

    let first = leaf(&mesh.web, "web").await;
    assert_eq!(first.names(), [mesh.spiffe_id("web")]);
    assert_eq!(first.expiry() - first.not_before(), Duration::hours(72));
    assert_eq!(verifier.verify_client(&first), Ok(()));
    assert_eq!(leaf(&mesh.web, "web").await, first, "the leaf is kept until it is due");
    assert!(mesh.may_call_db(&first).await);

    revoke(&mesh.admin, &first).await.assert_status(StatusCode::OK);
    let replacement = leaf(&mesh.web, "web").await;
    assert_ne!(replacement.serial(), first.serial());
    assert_ne!(replacement.leaf().public_key(), first.leaf().public_key());
    let verifier = verifier.with_crl(&mesh.crl().await);
    assert_eq!(verifier.verify_client(&first), Err(Rejected::Revoked));
    assert_eq!(verifier.verify_client(&replacement), Ok(()));
    assert!(!mesh.may_call_db(&first).await);
    assert!(mesh.may_call_db(&replacement).await);
}

#[tokio::test]
async fn leaf_is_renewed_before_it_expires() {
    let mesh = Mesh::start().await;
    // `SkipValidate` lifts the minimum TTL of one hour.
    let config = json!({ "LeafCertTTL": "8s", "SkipValidate": true });
    let request = mesh.admin.put("/v1/connect/ca/configuration");
    let response = request.json(&json!({ "Provider": "consul", "Config": config })).send().await;
    response.assert_status(StatusCode::OK);
    let verifier = mesh.verifier().await;

    let first = leaf(&mesh.web, "web").await;
    let due = first.expiry() - (first.expiry() - first.not_before()) / 10;
    let renewed = wait_for("the leaf is renewed", async || {
        let requested_at = OffsetDateTime::now_utc();
        let current = leaf(&mesh.web, "web").await;
        if current.serial() != first.serial() {
            return Ok(current);
        }
        assert!(requested_at <= due, "the leaf was served after 90% of its lifetime");
        Err("not renewed yet")
    })
    .await;
    // On a busy machine, the new leaf may have expired by now.
    assert_eq!(verifier.at(renewed.expiry()).verify_client(&renewed), Ok(()));
}

#[tokio::test]
async fn leaf_is_renewed_after_a_root_rotation_and_trusted_under_either_root() {
    let mesh = Mesh::start().await;
    let old_root = Verifier::new(&mesh.active_root().await);
    let old_leaf = leaf(&mesh.web, "web").await;

    mesh.cluster.admin_cli(&["connect", "ca", "rotate"]).await.assert_success();
    let new_root = Verifier::new(&mesh.active_root().await);
    let new_leaf = leaf(&mesh.web, "web").await;

    assert_ne!(new_leaf.serial(), old_leaf.serial());
    assert_eq!(new_root.verify_client(&new_leaf), Ok(()));
    assert_eq!(old_root.verify_client(&new_leaf), Ok(()), "the chain has a cross certificate");
    assert_eq!(new_root.verify_client(&old_leaf), Err(Rejected::UnknownIssuer));
    assert_eq!(mesh.verifier().await.verify_client(&old_leaf), Ok(()), "both roots are published");
}

#[tokio::test]
async fn csr_is_signed_renewed_and_revoked() {
    const DNS_NAME: &str = "db.corp.example";
    let mesh = Mesh::start().await;
    let verifier = mesh.verifier().await;
    let id = mesh.spiffe_id("db");

    let first = signed_chain(&mesh.db, &Csr::new(&[&id])).await;
    assert_eq!(first.names(), [id.as_str()]);
    assert_eq!(verifier.verify_client(&first), Ok(()));

    // DNS names need the privilege for all services, because they could belong to another one.
    let with_dns_name = Csr::new(&[&id, DNS_NAME]);
    sign(&mesh.db, &with_dns_name).await.assert_status(StatusCode::FORBIDDEN);
    let renewed = signed_chain(&mesh.admin, &with_dns_name).await;
    assert_ne!(renewed.serial(), first.serial());
    verifier.assert_valid_server(&renewed, DNS_NAME);

    revoke(&mesh.admin, &first).await.assert_status(StatusCode::OK);
    let verifier = verifier.with_crl(&mesh.crl().await);
    assert_eq!(verifier.verify_client(&first), Err(Rejected::Revoked));
    verifier.assert_valid_server(&renewed, DNS_NAME);
}

#[tokio::test]
async fn privileges_apply_to_one_service_and_one_operation() {
    let mesh = Mesh::start().await;
    let web_leaf = leaf(&mesh.web, "web").await;

    for (client, service) in [(&mesh.anonymous, "web"), (&mesh.web, "db"), (&mesh.db, "db")] {
        leaf_response(client, service).await.assert_status(StatusCode::FORBIDDEN);
    }
    for (client, service) in [(&mesh.anonymous, "db"), (&mesh.db, "web"), (&mesh.web, "web")] {
        let csr = Csr::new(&[&mesh.spiffe_id(service)]);
        sign(client, &csr).await.assert_status(StatusCode::FORBIDDEN);
    }
    let other_trust_domain = Csr::new(&["spiffe://other.consul/ns/default/dc/dc1/svc/db"]);
    sign(&mesh.db, &other_trust_domain).await.assert_status(StatusCode::BAD_REQUEST);
    for client in [&mesh.anonymous, &mesh.db] {
        revoke(client, &web_leaf).await.assert_status(StatusCode::FORBIDDEN);
    }
    assert_eq!(leaf(&mesh.web, "web").await, web_leaf);
}

#[tokio::test]
async fn waiting_request_gets_no_new_key_after_its_api_key_was_rotated() {
    let mesh = Mesh::start().await;
    mesh.cluster.leader().await.restart_with_api_setting("waiting_per_client_max = 1").await;
    let stolen = leaf_response(&mesh.web, "web").await;
    let path = format!("/v1/agent/connect/ca/leaf/web?index={}", stolen.header("x-consul-index"));
    let request = mesh.web.get(&path);
    // When one of two is refused for the limit, the other one is waiting.
    let both = [Box::pin(request.send()), Box::pin(request.send())];
    let (refused, _, mut waiting) = futures::future::select_all(both).await;
    refused.assert_status(StatusCode::TOO_MANY_REQUESTS);

    let rotation = format!("/authn/{ACCOUNT}/api_key?role=host:web");
    mesh.cluster.admin().await.put(&rotation).send().await.assert_status(StatusCode::OK);
    let first = leaf(&mesh.admin, "web").await;
    revoke(&mesh.admin, &first).await.assert_status(StatusCode::OK);
    assert_ne!(leaf(&mesh.admin, "web").await.serial(), first.serial());
    waiting.remove(0).await.assert_status(StatusCode::FORBIDDEN);
}

#[tokio::test]
async fn intentions_with_the_same_idempotency_key_are_both_stored() {
    let mesh = Mesh::start().await;
    for source in ["a", "b"] {
        let path = format!("/v1/connect/intentions/exact?source={source}&destination=web");
        let request = mesh.admin.put(&path).header("idempotency-key", "1");
        request.json(&json!({ "Action": "deny" })).send().await.assert_status(StatusCode::OK);
        mesh.admin.get(&path).send().await.assert_status(StatusCode::OK);
    }
}

#[tokio::test]
async fn length_of_service_names_in_intentions_is_limited() {
    let mesh = Mesh::start().await;
    for (length, status) in [(255, StatusCode::OK), (256, StatusCode::BAD_REQUEST)] {
        let path =
            format!("/v1/connect/intentions/exact?source={}&destination=web", "a".repeat(length));
        mesh.admin.put(&path).json(&json!({ "Action": "deny" })).send().await.assert_status(status);
    }
}

#[tokio::test]
async fn service_name_that_makes_no_spiffe_id_gets_no_certificate() {
    let mesh = Mesh::start().await;
    for service in ["my%20web", "a%0Ab", "*"] {
        leaf_response(&mesh.admin, service).await.assert_status(StatusCode::BAD_REQUEST);
    }
    sign(&mesh.admin, &Csr::new(&[&mesh.spiffe_id("..")]))
        .await
        .assert_status(StatusCode::BAD_REQUEST);
}

#[tokio::test]
async fn names_of_the_cluster_are_never_signed() {
    let mesh = Mesh::start().await;
    let csr = Csr::new(&[&mesh.spiffe_id("db"), "any.conclave.internal"]);
    sign(&mesh.admin, &csr).await.assert_status(StatusCode::BAD_REQUEST);
}

#[tokio::test]
async fn field_names_are_read_in_any_case() {
    let mesh = Mesh::start().await;
    let body =
        json!({ "target": "db", "clientcerturi": mesh.spiffe_id("web"), "clientcertserial": "01" });
    let response = mesh.admin.post("/v1/agent/connect/authorize").json(&body).send().await;
    assert_eq!(response.assert_status(StatusCode::OK).json()["Authorized"], false);
}

#[tokio::test]
async fn consistent_roots_need_a_leader() {
    let cluster = DevCluster::builder().followers(1).start().await;
    let follower = cluster.follower().client();
    follower.get(ROOTS).wait_for_status(StatusCode::OK).await;
    cluster.leader().await.kill().await;
    let consistent = follower.get(&format!("{ROOTS}?consistent")).send_once().await.unwrap();
    assert!(consistent.status.is_server_error(), "{consistent:?}");
    follower.get(ROOTS).send().await.assert_status(StatusCode::OK);
}
