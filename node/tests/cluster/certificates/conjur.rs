//! Tests of certificates through Conjur's route `/ca/…/sign` and the routes under `/certificates`.

use reqwest::StatusCode;

use super::internal_ca::InternalCa;
use super::pki::{Chain, Csr, Rejected};
use crate::fixture::{ACCOUNT, Client, Response};

#[tokio::test]
async fn host_gets_renews_and_revokes_a_certificate_for_its_own_id() {
    let ca = InternalCa::start().await;
    let shop = ca.login("host/shop").await;
    let verifier = ca.verifier().await;

    // The names come from the host's ID, regardless of what the CSR asks for.
    let first = issue(&ca, &shop, &Csr::new(&["other.corp.example"]), "P1D").await;
    assert_eq!(first.names(), ["shop", "spiffe://conjur/dev/internal/host/shop"]);
    assert_eq!(first.hours_left(), 24);
    verifier.assert_valid_server(&first, "shop");
    assert_eq!(verifier.verify_client(&first), Ok(()));

    let renewed = issue(&ca, &shop, &Csr::new(&[]), "P1Y").await;
    assert_ne!(renewed.serial(), first.serial());
    assert_eq!(renewed.hours_left(), 30 * 24, "the TTL is capped at the CA's maximum");
    verifier.assert_valid_server(&renewed, "shop");
    verifier.with_crl(&ca.crl().await).assert_valid_server(&first, "shop");

    revoke(&shop, &first).await.assert_status(StatusCode::NO_CONTENT);
    let verifier = verifier.with_crl(&ca.crl().await);
    assert_eq!(verifier.verify_server(&first, "shop"), Err(Rejected::Revoked));
    assert_eq!(verifier.verify_client(&first), Err(Rejected::Revoked));
    verifier.assert_valid_server(&renewed, "shop");
    assert_eq!(ca.inventory_entry(&first).await["state"], "Revoked");
    assert_eq!(ca.inventory_entry(&renewed).await["state"], "Ready");
}

#[tokio::test]
async fn signing_and_revoking_need_their_privileges() {
    let ca = InternalCa::start().await;
    let auditor = ca.login("host/auditor").await;
    let csr = Csr::new(&[]);

    sign(&ca.client, &csr, "P1D").await.assert_status(StatusCode::UNAUTHORIZED);
    sign(&auditor, &csr, "P1D").await.assert_status(StatusCode::FORBIDDEN);
    // The privilege on a profile does not extend to the CA.
    sign(&ca.login("host/signer").await, &csr, "P1D").await.assert_status(StatusCode::FORBIDDEN);
    // Only hosts get certificates, even though `admin` owns the CA.
    sign(&ca.admin, &csr, "P1D").await.assert_status(StatusCode::FORBIDDEN);
    assert_eq!(ca.issued_count().await, 0);

    let chain = issue(&ca, &ca.login("host/shop").await, &csr, "P1D").await;
    assert_eq!(ca.issued_count().await, 1);
    let verifier = ca.verifier().await;
    revoke(&auditor, &chain).await.assert_status(StatusCode::FORBIDDEN);
    verifier.with_crl(&ca.crl().await).assert_valid_server(&chain, "shop");

    let grant = "- !permit
      role: !host auditor
      privileges: [revoke]
      resource: !webservice conjur/internal/ca";
    ca.admin.load_policy(grant).await;
    revoke(&auditor, &chain).await.assert_status(StatusCode::NO_CONTENT);
    let verifier = verifier.with_crl(&ca.crl().await);
    assert_eq!(verifier.verify_server(&chain, "shop"), Err(Rejected::Revoked));
}

async fn sign(client: &Client, csr: &Csr, ttl: &str) -> Response {
    let request = client.post(&format!("/ca/{ACCOUNT}/internal/sign"));
    request.form(&[("csr", &csr.pem()), ("ttl", ttl)]).send().await
}

/// Conjur's route returns only the leaf, so the host appends the published intermediates.
async fn issue(ca: &InternalCa, host: &Client, csr: &Csr, ttl: &str) -> Chain {
    let document = sign(host, csr, ttl).await.assert_status(StatusCode::CREATED).json();
    let (intermediates, _) = ca.intermediates_and_root().await;
    let leaf = document["certificate"].as_str().unwrap();
    Chain::new(&format!("{leaf}{intermediates}"), &csr.key_pem)
}

async fn revoke(client: &Client, chain: &Chain) -> Response {
    let path = format!("/certificates/{ACCOUNT}/{}/revoke", chain.serial());
    client.post(&path).form(&[("reason", "1")]).send().await
}
