//! Tests of certificates that a policy declares and the cluster keeps in variables.

use reqwest::{Method, StatusCode};

use super::internal_ca::{InternalCa, NAME};
use super::pki::{Chain, Rejected, Verifier};
use crate::fixture::{ACCOUNT, Client, wait_for};

const DECLARATION: &str = "
- !policy
  id: gateway
  annotations: {certificate/profile: internal/web, certificate/names: shop.corp.example}
  body:
  - &files [!variable tls.crt, !variable tls.key, !variable ca.crt]
  - !permit {role: !host /shop, privileges: [read, execute], resources: *files}
";
const PERMIT: &str = "
- !permit {role: !policy gateway, privileges: [issue], resource: !webservice conjur/internal/ca/web}
";

#[tokio::test]
async fn certificate_is_issued_into_variables_reissued_and_replaced_after_revocation() {
    let ca = InternalCa::start().await;
    ca.admin.load_policy(&format!("{DECLARATION}{PERMIT}")).await;
    let consumer = ca.login("host/shop").await;

    let first = next_certificate(&consumer, None).await;
    assert_eq!(first.names(), [NAME]);
    assert_eq!(first.hours_left(), 2 * 24);
    let verifier = Verifier::new(&consumer.secret("gateway/ca.crt").await);
    verifier.assert_valid_server(&first, NAME);
    ca.verifier().await.assert_valid_server(&first, NAME);

    ca.cluster.admin_cli(&["cert", "reissue", "gateway"]).await.assert_success();
    let reissued = next_certificate(&consumer, Some(&first)).await;
    verifier.assert_valid_server(&reissued, NAME);

    let revoke = ["cert", "revoke", &reissued.serial(), "--reason", "1"];
    ca.cluster.admin_cli(&revoke).await.assert_success();
    let replacement = next_certificate(&consumer, Some(&reissued)).await;
    assert_ne!(replacement.leaf().public_key(), reissued.leaf().public_key());
    let verifier = verifier.with_crl(&ca.crl().await);
    assert_eq!(verifier.verify_server(&reissued, NAME), Err(Rejected::Revoked));
    verifier.assert_valid_server(&replacement, NAME);
    // Reissuing does not revoke the previous certificate, so consumers can switch at their own pace.
    verifier.assert_valid_server(&first, NAME);

    let destroy = ["variable", "destroy", "gateway/tls.key", "--yes"];
    ca.cluster.admin_cli(&destroy).await.assert_success();
    let rekeyed = next_certificate(&consumer, Some(&replacement)).await;
    assert_ne!(rekeyed.leaf().public_key(), replacement.leaf().public_key());
}

#[tokio::test]
async fn lifetime_is_capped_at_the_maximum_of_the_ca() {
    let ca = InternalCa::start().await;
    let profile = "- !webservice {id: conjur/internal/ca/long, annotations: {ca/dns: .corp.example, ca/ttl: P90D}}";
    ca.admin.load_policy(&format!("{profile}{DECLARATION}{PERMIT}").replace("/web", "/long")).await;
    assert_eq!(next_certificate(&ca.login("host/shop").await, None).await.hours_left(), 30 * 24);
}

#[tokio::test]
async fn issuing_reissuing_and_revoking_need_their_privileges() {
    let ca = InternalCa::start().await;
    ca.admin.load_policy(DECLARATION).await;
    let consumer = ca.login("host/shop").await;

    wait_for("the declaration fails", async || {
        let inventory = ca.admin.get(&format!("/certificates/{ACCOUNT}")).send().await;
        let document = inventory.assert_status(StatusCode::OK).json();
        let mut entries = document["certificates"].as_array().unwrap().iter();
        let has_failed =
            entries.any(|entry| entry["policy"] == "gateway" && entry["state"] == "Failed");
        has_failed.then_some(()).ok_or(inventory)
    })
    .await;
    let key = consumer.secret_request(Method::GET, "gateway/tls.key").send().await;
    key.assert_status(StatusCode::NOT_FOUND);

    ca.admin.load_policy(PERMIT).await;
    let chain = next_certificate(&consumer, None).await;
    for path in ["gateway/renew".to_owned(), format!("{}/revoke", chain.serial())] {
        let response = consumer.post(&format!("/certificates/{ACCOUNT}/{path}")).send().await;
        // The consumer sees neither the policy nor the certificate's record.
        response.assert_status(StatusCode::NOT_FOUND);
    }
    ca.verifier().await.with_crl(&ca.crl().await).assert_valid_server(&chain, NAME);
}

#[tokio::test]
async fn reader_of_a_profile_sees_how_many_consumers_there_are_but_not_who() {
    let ca = InternalCa::start().await;
    ca.admin.load_policy(&format!("{DECLARATION}{PERMIT}")).await;
    next_certificate(&ca.login("host/shop").await, None).await;
    let path = format!("/certificates/{ACCOUNT}");
    let for_admin = ca.admin.get(&path).send().await;
    assert!(for_admin.text().contains("host:shop") && for_admin.text().contains("gateway"));

    let for_auditor = ca.login("host/auditor").await.get(&path).send().await;
    let text = for_auditor.assert_status(StatusCode::OK).text();
    assert!(!text.contains("host:shop") && !text.contains("gateway"), "{text}");
    let inventory = for_auditor.json();
    let mut entries = inventory["certificates"].as_array().unwrap().iter();
    assert!(entries.any(|entry| entry["consumer_count"].as_u64() > Some(0)), "{inventory}");

    // The filter does not reveal a hidden policy, and a visible policy reveals its certificate.
    let permit = "- !permit {role: !host shop, privileges: [read], resource: !policy gateway}";
    ca.admin.load_policy(permit).await;
    for (login, count) in [("host/auditor", 0), ("host/shop", 1)] {
        let found = ca.login(login).await.get(&format!("{path}?policy=gateway")).send().await;
        assert_eq!(found.json()["certificates"].as_array().unwrap().len(), count, "{login}");
    }
}

/// Waits until the variables hold a certificate with another serial number than `previous`. Certificate and key are
/// read in one batch, so they must always match.
async fn next_certificate(consumer: &Client, previous: Option<&Chain>) -> Chain {
    let [certificate, key] =
        ["tls.crt", "tls.key"].map(|file| format!("{ACCOUNT}:variable:gateway/{file}"));
    let batch = consumer.get(&format!("/secrets?variable_ids={certificate},{key}"));
    wait_for("a new certificate is issued", async || {
        let response = batch.send().await;
        if response.status != StatusCode::OK {
            return Err(format!("{response:?}"));
        }
        let files = response.json();
        let chain =
            Chain::new(files[&certificate].as_str().unwrap(), files[&key].as_str().unwrap());
        if previous.is_some_and(|previous| previous.serial() == chain.serial()) {
            return Err(format!("the serial number is still {}", chain.serial()));
        }
        Ok(chain)
    })
    .await
}
