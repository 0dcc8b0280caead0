//! Tests of certificates through ACME, for names that policy grants without a challenge.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use time::OffsetDateTime;

use super::acme_client::{AcmeClient, certificate_id};
use super::internal_ca::{InternalCa, NAME};
use super::pki::{Csr, Rejected};
use crate::fixture::{ACCOUNT, Response};

#[tokio::test]
async fn certificate_is_ordered_renewed_and_revoked() {
    let ca = InternalCa::start().await;
    let acme = account(&ca, "host/shop").await;
    let verifier = ca.verifier().await;

    let order = ready_order(&acme.order(NAME, None).await);
    let authorization = acme.post_as_get(order["authorizations"][0].as_str().unwrap()).await;
    assert_eq!(authorization.assert_status(StatusCode::OK).json()["status"], "valid");
    let first = acme.complete(&order, &Csr::new(&[NAME])).await;
    assert_eq!(first.names(), [NAME]);
    assert_eq!(first.hours_left(), 2 * 24);
    verifier.assert_valid_server(&first, NAME);
    let renewal_time = acme.renewal_time(&first).await;
    assert!((OffsetDateTime::now_utc()..first.expiry()).contains(&renewal_time), "{renewal_time}");

    let order = ready_order(&acme.order(NAME, Some(&first)).await);
    assert_eq!(order["replaces"], certificate_id(&first));
    let renewed = acme.complete(&order, &Csr::new(&[NAME])).await;
    assert_ne!(renewed.serial(), first.serial());
    verifier.assert_valid_server(&renewed, NAME);
    verifier.with_crl(&ca.crl().await).assert_valid_server(&first, NAME);
    assert_problem(&acme.order(NAME, Some(&first)).await, "alreadyReplaced");

    acme.revoke(&first).await.assert_status(StatusCode::OK);
    let verifier = verifier.with_crl(&ca.crl().await);
    assert_eq!(verifier.verify_server(&first, NAME), Err(Rejected::Revoked));
    verifier.assert_valid_server(&renewed, NAME);
    assert_problem(&acme.revoke(&first).await, "alreadyRevoked");
}

#[tokio::test]
async fn certificate_is_revoked_with_its_own_key_but_not_by_another_host() {
    let ca = InternalCa::start().await;
    let acme = account(&ca, "host/shop").await;
    let verifier = ca.verifier().await;
    let csr = Csr::new(&[NAME]);
    let chain = acme.complete(&ready_order(&acme.order(NAME, None).await), &csr).await;

    assert_problem(&account(&ca, "host/signer").await.revoke(&chain).await, "unauthorized");
    assert_problem(&unregistered(&ca).await.revoke(&chain).await, "unauthorized");
    verifier.with_crl(&ca.crl().await).assert_valid_server(&chain, NAME);

    let key_holder = unregistered(&ca).await.with_certificate_key(&csr.key_pem);
    key_holder.revoke(&chain).await.assert_status(StatusCode::OK);
    let verifier = verifier.with_crl(&ca.crl().await);
    assert_eq!(verifier.verify_server(&chain, NAME), Err(Rejected::Revoked));
    assert!(acme.renewal_time(&chain).await < OffsetDateTime::now_utc(), "renewal is due at once");
}

#[tokio::test]
async fn renewal_is_due_at_once_when_the_ca_is_revoked() {
    let ca = InternalCa::start().await;
    let acme = account(&ca, "host/shop").await;
    let order = ready_order(&acme.order(NAME, None).await);
    let chain = acme.complete(&order, &Csr::new(&[NAME])).await;
    let of_root = ca.admin.get(&format!("/certificates/{ACCOUNT}?issuer=root")).send().await.json();
    let serial = of_root["certificates"][0]["serial_number"].as_str().unwrap();
    let revoke = ca.admin.post(&format!("/certificates/{ACCOUNT}/{serial}/revoke"));
    revoke.send().await.assert_status(StatusCode::NO_CONTENT);
    assert!(acme.renewal_time(&chain).await < OffsetDateTime::now_utc());
}

#[tokio::test]
async fn account_needs_a_valid_and_unused_external_binding() {
    let ca = InternalCa::start().await;
    let mut acme = unregistered(&ca).await;
    let valid = binding(&ca, "host/shop").await;
    let mut wrong_key = binding(&ca, "host/signer").await;
    wrong_key["kid"] = valid["kid"].clone();

    assert_problem(&acme.register(None).await, "externalAccountRequired");
    assert_problem(&acme.register(Some(&wrong_key)).await, "unauthorized");
    acme.register(Some(&valid)).await.assert_status(StatusCode::CREATED);
    assert_problem(&unregistered(&ca).await.register(Some(&valid)).await, "unauthorized");

    let for_another_host = ca.login("host/auditor").await.post(&bindings_path());
    let response = for_another_host.form(&[("host", "shop")]).send().await;
    response.assert_status(StatusCode::NOT_FOUND);

    let in_another_account = ca.login("host/shop").await.post("/acme/other/bindings");
    assert!(in_another_account.send().await.status.is_client_error());
    let for_another_account = ca.admin.post(&bindings_path()).form(&[("host", "other:host:shop")]);
    for_another_account.send().await.assert_status(StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn orders_beyond_policy_are_refused() {
    let ca = InternalCa::start().await;
    let acme = account(&ca, "host/signer").await;

    assert_problem(&account(&ca, "host/auditor").await.order(NAME, None).await, "unauthorized");
    for name in ["shop.other.example", "*.corp.example"] {
        assert_problem(&acme.order(name, None).await, "rejectedIdentifier");
    }
    let order = ready_order(&acme.order(NAME, None).await);
    let more_names = Csr::new(&[NAME, "other.corp.example"]);
    assert_problem(&acme.finalize(&order, &more_names).await, "badCSR");
    let csr = Csr::new(&[NAME]);
    assert_problem(&account(&ca, "host/shop").await.finalize(&order, &csr).await, "unauthorized");

    // An order that is ready does not outlast the privilege.
    let deny = "- !deny
      role: !host signer
      privileges: [sign]
      resource: !webservice conjur/internal/ca/web";
    let update = ca.admin.request(Method::PATCH, &format!("/policies/{ACCOUNT}/policy/root"));
    update.body(deny).send().await.assert_status(StatusCode::CREATED);
    assert_problem(&acme.finalize(&order, &csr).await, "unauthorized");
    assert_eq!(ca.issued_count().await, 0);
}

#[tokio::test]
async fn order_that_cannot_be_fulfilled_as_asked_is_refused() {
    let ca = InternalCa::start().await;
    let acme = account(&ca, "host/shop").await;
    let too_long = json!({ "identifiers": [{ "type": "dns", "value": NAME }], "notAfter": "2100-01-01T00:00:00Z" });
    assert_problem(&acme.post(acme.endpoint("newOrder"), &too_long.to_string()).await, "malformed");

    let order = ready_order(&acme.order(NAME, None).await);
    let chain = acme.complete(&order, &Csr::new(&[NAME])).await;
    assert_problem(&acme.order("other.corp.example", Some(&chain)).await, "malformed");
    ready_order(&acme.order(NAME, Some(&chain)).await);

    let authorization = order["authorizations"][0].as_str().unwrap();
    acme.post(authorization, r#"{"status": "deactivated"}"#).await.assert_status(StatusCode::OK);
    assert_eq!(acme.post_as_get(authorization).await.json()["status"], "deactivated");
}

#[tokio::test]
async fn accounts_and_methods_follow_rfc_8555() {
    let ca = InternalCa::start().await;
    let acme = account(&ca, "host/shop").await;
    let (url, new_nonce) = (acme.account_url(), acme.endpoint("newNonce"));
    assert!(acme.post_as_get(new_nonce).await.status.is_success());
    acme.post_as_get(&new_nonce.replace("new-nonce", "directory"))
        .await
        .assert_status(StatusCode::OK);
    ca.client.get(acme.path(url)).send().await.assert_status(StatusCode::METHOD_NOT_ALLOWED);

    let order = acme.order(NAME, None).await;
    let orders =
        acme.post_as_get(acme.post_as_get(url).await.json()["orders"].as_str().unwrap()).await;
    assert_eq!(orders.json()["orders"], json!([order.header("location")]));
    for contact in ["mailto:", "mailto:a@corp.example,b@corp.example"] {
        assert_problem(
            &acme.post(url, &json!({ "contact": [contact] }).to_string()).await,
            "invalidContact",
        );
    }

    let fresh = ca.client.get(acme.path(new_nonce)).send().await;
    let header =
        json!({ "alg": "HS256", "kid": url, "nonce": fresh.header("replay-nonce"), "url": url })
            .to_string();
    let jws =
        json!({ "protected": URL_SAFE_NO_PAD.encode(header), "payload": "", "signature": "AA" });
    let request = ca.client.post(acme.path(url)).body(&jws.to_string());
    let refused = request.header("content-type", "application/jose+json").send().await;
    assert_problem(&refused, "badSignatureAlgorithm");
    assert!(refused.json()["algorithms"].as_array().unwrap().contains(&json!("ES256")));
}

#[tokio::test]
async fn bindings_and_accounts_are_listed_and_revoked_on_the_command_line() {
    let ca = InternalCa::start().await;
    let cli = async |line: &str| ca.cluster.admin_cli(&line.split(' ').collect::<Vec<_>>()).await;
    let (shop, signer) = (account(&ca, "host/shop").await, account(&ca, "host/signer").await);
    let unused = binding(&ca, "host/shop").await;
    let (id, kid) =
        (shop.account_url().rsplit('/').next().unwrap(), unused["kid"].as_str().unwrap());
    for (list, revoke, id) in [("accounts", "deactivate", id), ("bindings", "revoke-binding", kid)]
    {
        assert!(cli(&format!("cert acme {list}")).await.assert_success().contains(id));
        assert!(
            !cli(&format!("cert acme {list} --host signer")).await.assert_success().contains(id)
        );
        cli(&format!("cert acme {list} --host typo")).await.assert_exit_code(6);
        cli(&format!("cert acme {revoke} typo")).await.assert_exit_code(6);
        cli(&format!("cert acme {revoke} {id}")).await.assert_success();
    }
    assert_problem(&shop.order(NAME, None).await, "unauthorized");
    assert_problem(&unregistered(&ca).await.register(Some(&unused)).await, "unauthorized");

    let rotated = cli("host rotate-api-key signer").await;
    assert_eq!(rotated.assert_success().lines().count(), 1);
    assert!(rotated.stderr.contains("ACME accounts"), "{}", rotated.stderr);
    assert_problem(&signer.order(NAME, None).await, "accountDoesNotExist");
}

fn bindings_path() -> String {
    format!("/acme/{ACCOUNT}/bindings")
}

async fn binding(ca: &InternalCa, host: &str) -> Value {
    let response = ca.login(host).await.post(&bindings_path()).send().await;
    response.assert_status(StatusCode::CREATED).json()
}

async fn unregistered(ca: &InternalCa) -> AcmeClient {
    AcmeClient::new(&ca.client, &format!("/acme/{ACCOUNT}/internal/web/directory")).await
}

/// A client with a new account that is bound to `host`.
pub(super) async fn account(ca: &InternalCa, host: &str) -> AcmeClient {
    let mut acme = unregistered(ca).await;
    acme.register(Some(&binding(ca, host).await)).await.assert_status(StatusCode::CREATED);
    acme
}

#[track_caller]
fn ready_order(response: &Response) -> Value {
    let order = response.assert_status(StatusCode::CREATED).json();
    assert_eq!(order["status"], "ready");
    order
}

#[track_caller]
fn assert_problem(response: &Response, kind: &str) {
    assert!(response.status.is_client_error(), "{response:?}");
    assert_eq!(response.json()["type"], format!("urn:ietf:params:acme:error:{kind}"));
}
