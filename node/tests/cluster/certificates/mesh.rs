//! A cluster with a service mesh, and the requests that Consul's clients send.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use reqwest::StatusCode;
use serde_json::{Value, json};

use super::pki::{Chain, Csr, Verifier};
use crate::fixture::{Client, DevCluster, Response};

const POLICY: &str = "
- !host web
- !webservice conjur/connect/ca/web
- !permit {role: !host web, privileges: [issue], resource: !webservice conjur/connect/ca/web}
- !host db
- !webservice conjur/connect/ca/db
- !permit {role: !host db, privileges: [sign], resource: !webservice conjur/connect/ca/db}
- !permit {role: !host db, privileges: [read], resource: !webservice conjur/connect/ca/web}
";
pub(super) const ROOTS: &str = "/v1/connect/ca/roots";

/// A cluster with Connect enabled, and Consul clients for the roles in [`POLICY`].
pub(super) struct Mesh {
    pub(super) cluster: DevCluster,
    pub(super) trust_domain: String,
    pub(super) anonymous: Client,
    pub(super) admin: Client,
    pub(super) web: Client,
    pub(super) db: Client,
}

impl Mesh {
    pub(super) async fn start() -> Self {
        let cluster = DevCluster::start().await;
        let anonymous = cluster.leader().await.client().clone();
        anonymous.get(ROOTS).wait_for_status(StatusCode::OK).await;
        let roots = anonymous.get(ROOTS).send().await.json();
        let keys = cluster.admin().await.load_policy(POLICY).await;
        let with_token = |login: &str, api_key: &str| {
            let token = format!("key.{}", URL_SAFE_NO_PAD.encode(format!("{login}:{api_key}")));
            anonymous.with_header("x-consul-token", &token)
        };
        Self {
            trust_domain: roots["TrustDomain"].as_str().unwrap().to_owned(),
            admin: with_token("admin", cluster.admin_key()),
            web: with_token("host/web", &keys["host/web"]),
            db: with_token("host/db", &keys["host/db"]),
            anonymous,
            cluster,
        }
    }

    pub(super) fn spiffe_id(&self, service: &str) -> String {
        format!("spiffe://{}/ns/default/dc/dc1/svc/{service}", self.trust_domain)
    }

    pub(super) async fn roots(&self) -> Vec<Value> {
        let response = self.anonymous.get(ROOTS).send().await;
        response.assert_status(StatusCode::OK).json()["Roots"].as_array().unwrap().clone()
    }

    pub(super) async fn active_root(&self) -> String {
        let roots = self.roots().await;
        let active = roots.iter().find(|root| root["Active"] == true).unwrap();
        active["RootCert"].as_str().unwrap().to_owned()
    }

    /// A peer that trusts all published roots.
    pub(super) async fn verifier(&self) -> Verifier {
        let roots = self.roots().await;
        let pem: String = roots.iter().map(|root| root["RootCert"].as_str().unwrap()).collect();
        Verifier::new(&pem)
    }

    pub(super) async fn crl(&self) -> Vec<u8> {
        let response = self.anonymous.get("/v1/connect/ca/crl").send().await;
        response.assert_status(StatusCode::OK).body.clone()
    }

    /// Asks what the proxy of the service `db` asks for each connection.
    pub(super) async fn may_call_db(&self, caller: &Chain) -> bool {
        let request = self.admin.post("/v1/agent/connect/authorize").json(&json!({
            "Target": "db",
            "ClientCertURI": caller.names()[0],
            "ClientCertSerial": caller.serial(),
        }));
        request.send().await.assert_status(StatusCode::OK).json()["Authorized"].as_bool().unwrap()
    }
}

pub(super) async fn leaf_response(client: &Client, service: &str) -> Response {
    client.get(&format!("/v1/agent/connect/ca/leaf/{service}")).send().await
}

pub(super) async fn leaf(client: &Client, service: &str) -> Chain {
    let document = leaf_response(client, service).await.assert_status(StatusCode::OK).json();
    chain(&document, document["PrivateKeyPEM"].as_str().unwrap())
}

pub(super) async fn sign(client: &Client, csr: &Csr) -> Response {
    client.post("/v1/connect/ca/sign").json(&json!({ "CSR": csr.pem() })).send().await
}

pub(super) async fn signed_chain(client: &Client, csr: &Csr) -> Chain {
    chain(&sign(client, csr).await.assert_status(StatusCode::OK).json(), &csr.key_pem)
}

pub(super) async fn revoke(client: &Client, chain: &Chain) -> Response {
    let revocation = json!({ "SerialNumber": chain.serial(), "Reason": 1 });
    client.put("/v1/connect/ca/revoke").json(&revocation).send().await
}

fn chain(document: &Value, key_pem: &str) -> Chain {
    let chain = Chain::new(document["CertPEM"].as_str().unwrap(), key_pem);
    assert_eq!(document["SerialNumber"], chain.serial());
    chain
}
