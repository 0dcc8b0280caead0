//! Tests that the secrets from before `keys rotate-all` are listed until the documented commands replace them.

use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::acme;
use super::company::Company;
use super::internal_ca::InternalCa;
use crate::fixture::{ACCOUNT, DevCluster, Node, Output, conclave, run, wait_for};

const PASSWORD: &str = "Correct-Horse-42";
const POLICY: &str = "
- !user carol
- !variable secret
- !variable url
- !policy conjur/issuers
- !layer apps
- !host-factory {id: factory, layers: [!layer apps]}
- !webservice {id: conjur/company/ca, annotations: {ca/signed-by: outside}}
- !policy
  id: gateway
  annotations: {certificate/profile: internal/web, certificate/names: shop.corp.example}
  body: [!variable tls.crt, !variable tls.key, !variable ca.crt]
- !permit {role: !policy gateway, privileges: [issue], resource: !webservice conjur/internal/ca/web}
";
const SHORT_REFRESH: &str =
    "- !webservice {id: conjur/internal/ca, annotations: {ca/refresh-hint: PT1S}}";

/// Someone who has access to the only node, and the API key of `admin`.
struct Operator<'a> {
    cluster: &'a DevCluster,
    node: &'a Node,
    admin_key: String,
}

impl<'a> Operator<'a> {
    fn new(cluster: &'a DevCluster) -> Self {
        Self { cluster, node: &cluster.nodes()[0], admin_key: cluster.admin_key().to_owned() }
    }

    async fn run(&self, line: &str) -> Output {
        let mut command = conclave(&self.cluster.path(""));
        command.args(line.split(' '));
        command.env("CONCLAVE_CONFIG", self.node.path("conclave.toml"));
        command.env("CONJUR_APPLIANCE_URL", self.node.client().url());
        command.env("CONJUR_CERT_FILE", self.cluster.path("root.pem"));
        command.envs([("CONJUR_ACCOUNT", ACCOUNT), ("CONJUR_AUTHN_LOGIN", "admin")]);
        command.env("CONJUR_AUTHN_API_KEY", &self.admin_key);
        run(command).await
    }

    async fn ok(&self, line: &str) -> String {
        self.run(line).await.assert_success().to_owned()
    }

    async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} --output json")).await).unwrap()
    }

    async fn exposed(&self, kind: &str) -> Value {
        self.json(&format!("keys exposed --kind {kind}")).await["kinds"][0].clone()
    }

    async fn wait_until_cleared(&self, kind: &str) {
        wait_for(kind, async || {
            let group = self.exposed(kind).await;
            group.is_null().then_some(()).ok_or(group)
        })
        .await;
    }

    /// Runs the command that the list suggests.
    async fn remedy(&self, kind: &str) {
        let group = self.exposed(kind).await;
        assert!(group.is_object(), "{kind} is not listed");
        let remedy = group["remedy"].as_str().unwrap().strip_prefix("conclave ").unwrap();
        for item in group["items"].as_array().unwrap() {
            self.ok(&remedy.replace("ID", item["id"].as_str().unwrap())).await;
        }
        self.wait_until_cleared(kind).await;
    }

    async fn certify(&self, company: &Company, request: &str, import: &str) {
        let chain = self.cluster.write("chain.pem", company.sign(&self.ok(request).await, |_| {}));
        self.ok(&format!("{import} --chain {chain}")).await;
    }
}

fn issuer_data(letter: &str) -> Value {
    json!({"access_key_id": "AKIAIOSFODNN7EXAMPLE", "secret_access_key": letter.repeat(40)})
}

#[tokio::test]
async fn secrets_of_an_account_are_listed_until_they_are_replaced() {
    let (ca, company) = (InternalCa::start().await, Company::new());
    let mut operator = Operator::new(&ca.cluster);
    operator.node.restart_with_api_setting("dynamic_secrets_enabled = true").await;
    let update = ca.cluster.write("update.yml", SHORT_REFRESH);
    operator.ok(&format!("policy update -b root -f {update}")).await;
    let keys = ca.admin.load_policy(POLICY).await;
    for (login, key) in [("carol", &keys["carol"]), ("admin", &operator.admin_key)] {
        let change = ca.client.put(&format!("/authn/{ACCOUNT}/password")).basic_auth(login, key);
        change.body(PASSWORD).send().await.assert_status(StatusCode::NO_CONTENT);
    }
    let issuer = json!({"id": "aws", "type": "aws", "max_ttl": 900, "data": issuer_data("a")});
    ca.admin
        .post(&format!("/issuers/{ACCOUNT}"))
        .json(&issuer)
        .send()
        .await
        .assert_status(StatusCode::CREATED);
    ca.admin.secret_request(Method::GET, "gateway/tls.key").wait_for_status(StatusCode::OK).await;
    for line in [
        "variable set secret -v old",
        "variable set url -v public",
        "hostfactory tokens create factory",
        "cert acme-binding shop",
        "host secret-id add shop --generate",
        "connect ca leaf web",
        "cert ca request company",
        "keys exposed --check",
    ] {
        operator.ok(line).await;
    }
    acme::account(&ca, "host/shop").await;
    assert!(operator.ok("keys rotate-all --yes").await.contains("host-api-key"));
    operator.ok("keys rotate-root").await;
    for (line, code) in [
        ("keys exposed --check", 1),
        ("keys exposed --account typo", 6),
        ("keys dismiss variable url typo", 6),
        ("keys revoke variable url", 2),
        ("keys revoke password", 2),
        ("account reset-admin typo", 6),
    ] {
        operator.run(line).await.assert_exit_code(code);
    }

    wait_for("the status has a warning", async || {
        let status = operator.ok("cluster status --output json").await;
        status.contains("exposed-secrets").then_some(()).ok_or(status)
    })
    .await;

    let old_session = ca.cluster.admin().await;
    let reset = operator.json(&format!("account reset-admin {ACCOUNT}")).await;
    let old_key =
        std::mem::replace(&mut operator.admin_key, reset["api_key"].as_str().unwrap().to_owned());
    old_session.get("/whoami").send().await.assert_status(StatusCode::UNAUTHORIZED);
    for secret in [PASSWORD, &old_key] {
        let login = ca.client.get(&format!("/authn/{ACCOUNT}/login")).basic_auth("admin", secret);
        login.send().await.assert_status(StatusCode::UNAUTHORIZED);
    }

    let admin = ca.client.login("admin", &operator.admin_key).await;
    for letter in ["a", "b"] {
        assert_eq!(operator.exposed("issuer").await["count"], 1);
        let update = admin.request(Method::PATCH, &format!("/issuers/{ACCOUNT}/aws"));
        update
            .json(&json!({"data": issuer_data(letter)}))
            .send()
            .await
            .assert_status(StatusCode::OK);
    }
    // The first certificate is issued for the exposed CSR.
    for kind in ["csr", "external-ca"] {
        assert_eq!(operator.exposed(kind).await["count"], 1);
        operator.certify(&company, "cert ca request company", "cert ca import company").await;
    }
    operator.ok("cert ca rotate internal").await;
    let cas = operator.ok("keys exposed --kind service-ca").await;
    assert!(cas.contains("internal"), "its root is still exposed");
    for kind in [
        "host-factory-token",
        "secret-id",
        "acme-binding",
        "acme-account",
        "password",
        "user-api-key",
        "host-api-key",
        "service-root",
        "mesh-ca",
        "mesh-certificate",
        "jwt-key",
    ] {
        operator.remedy(kind).await;
    }
    operator.wait_until_cleared("service-ca").await;
    operator.wait_until_cleared("declared-certificate").await;
    operator.remedy("inactive-ca-key").await;

    operator.ok("keys dismiss variable url").await;
    for item in operator.exposed("variable").await["items"].as_array().unwrap() {
        admin.set_secret(item["id"].as_str().unwrap(), "rotated").await;
    }
    for (change, code) in
        [("set -v old", 1), ("set -v new", 0), ("restore -n 1", 1), ("set -v new", 0)]
    {
        operator.ok(&format!("variable {change} secret")).await;
        operator.run("keys exposed --check").await.assert_exit_code(code);
    }
}

#[tokio::test]
async fn keys_that_an_external_ca_has_certified_are_listed_until_they_are_replaced() {
    let (cluster, company) = (DevCluster::start().await, Company::new());
    let operator = Operator::new(&cluster);
    let certify =
        || operator.certify(&company, "cluster cert request", "cluster cert import cluster-ca");
    let import_edge = async |key: &rcgen::KeyPair| {
        let params = rcgen::CertificateParams::new(["edge.corp.example".to_owned()]).unwrap();
        let chain = company.sign(&params.serialize_request(key).unwrap().pem().unwrap(), |_| {});
        let file = cluster.write("edge.pem", chain + &key.serialize_pem());
        operator.ok(&format!("cluster cert import web --chain {file}")).await;
    };
    let edge_key = rcgen::KeyPair::generate().unwrap();
    import_edge(&edge_key).await;
    certify().await;
    wait_for("only the company's root is trusted", async || {
        let roots = operator.ok("cluster cert export-ca").await;
        (roots.matches("BEGIN").count() == 1).then_some(()).ok_or(roots)
    })
    .await;
    let prepare = "cluster cert import cluster-ca --prepare";
    operator.certify(&company, "cluster cert request", prepare).await;
    operator.ok("keys rotate-all --yes --no-wait").await;
    operator.run("cluster cert rotate-ca --activate").await.assert_exit_code(7);

    operator.remedy("csr").await;
    assert_eq!(operator.exposed("cluster-ca").await["count"], 1);
    certify().await;
    operator.wait_until_cleared("cluster-ca").await;
    for (key, code) in [(edge_key, 1), (rcgen::KeyPair::generate().unwrap(), 0)] {
        import_edge(&key).await;
        operator.run("keys exposed --kind edge-certificate --check").await.assert_exit_code(code);
    }

    for line in ["cluster cert rotate-ca", "keys rotate-all --yes --no-wait"] {
        operator.ok(line).await;
    }
    operator.remedy("prepared-root").await;
    operator.ok("keys status --wait").await;
}
