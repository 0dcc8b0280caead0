//! A cluster with the CA `internal`, which the tests of Conjur's routes, Vault's routes, ACME and declared
//! certificates share.

use reqwest::StatusCode;
use serde_json::Value;

use super::pki::{Chain, Verifier};
use crate::fixture::{ACCOUNT, ApiKeys, Client, DevCluster};

const POLICY: &str = "
- !policy
  id: conjur/internal/ca
  body:
  - !webservice
    annotations: {ca/max_ttl: P30D}
  - !webservice
    id: web
    annotations: {ca/dns: .corp.example, ca/ttl: P2D, ca/max_ttl: P10D}
  - !webservice
    id: workload
    annotations: {ca/uri: 'spiffe://corp.example/{host}', ca/usage: both}

- !host shop
- !permit
  role: !host shop
  privileges: [sign, issue]
  resources:
  - !webservice conjur/internal/ca
  - !webservice conjur/internal/ca/web
  - !webservice conjur/internal/ca/workload

- !host signer
- !permit {role: !host signer, privileges: [sign], resource: !webservice conjur/internal/ca/web}

- !host auditor
- !permit
  role: !host auditor
  privileges: [read]
  resources: [!webservice conjur/internal/ca, !webservice conjur/internal/ca/web]
";

/// A name that the profile `web` allows.
pub(super) const NAME: &str = "shop.corp.example";

/// The CA has the profiles `web` and `workload`. The host `shop` may get any certificate, `signer` may only have
/// CSRs signed with the profile `web`, and `auditor` may only list certificates.
pub(super) struct InternalCa {
    pub(super) cluster: DevCluster,
    /// A client that is not logged in.
    pub(super) client: Client,
    pub(super) admin: Client,
    keys: ApiKeys,
}

impl InternalCa {
    pub(super) async fn start() -> Self {
        let cluster = DevCluster::start().await;
        let client = cluster.leader().await.client().clone();
        let admin = cluster.admin().await;
        let keys = admin.load_policy(POLICY).await;
        client.get(&format!("/ca/{ACCOUNT}/internal/chain")).wait_for_status(StatusCode::OK).await;
        Self { cluster, client, admin, keys }
    }

    pub(super) fn api_key(&self, login: &str) -> &str {
        &self.keys[login]
    }

    pub(super) async fn login(&self, login: &str) -> Client {
        self.client.login(login, self.api_key(login)).await
    }

    /// The published chain as PEM, split into the intermediates and the root.
    pub(super) async fn intermediates_and_root(&self) -> (String, String) {
        let response = self.client.get(&format!("/ca/{ACCOUNT}/internal/chain")).send().await;
        let pem = response.assert_status(StatusCode::OK).text();
        let (intermediates, root) = pem.split_at(pem.rfind("-----BEGIN CERTIFICATE").unwrap());
        (intermediates.to_owned(), root.to_owned())
    }

    /// A peer that trusts only the published root.
    pub(super) async fn verifier(&self) -> Verifier {
        Verifier::new(&self.intermediates_and_root().await.1)
    }

    /// The current certificate revocation list (CRL) as DER.
    pub(super) async fn crl(&self) -> Vec<u8> {
        let response = self.client.get(&format!("/ca/{ACCOUNT}/internal/crl")).send().await;
        response.assert_status(StatusCode::OK);
        response.body
    }

    /// The entry of a certificate in the inventory.
    pub(super) async fn inventory_entry(&self, chain: &Chain) -> Value {
        let path = format!("/certificates/{ACCOUNT}/{}", chain.serial());
        self.admin.get(&path).send().await.assert_status(StatusCode::OK).json()
    }

    /// The number of certificates that hosts have received. The inventory also lists the CA's own certificate.
    pub(super) async fn issued_count(&self) -> usize {
        let response = self.admin.get(&format!("/certificates/{ACCOUNT}")).send().await;
        let inventory = response.assert_status(StatusCode::OK).json();
        let entries = inventory["certificates"].as_array().unwrap();
        entries.iter().filter(|entry| entry["host"].is_string()).count()
    }
}
