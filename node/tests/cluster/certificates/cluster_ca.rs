//! Tests of the cluster's own certificates under a company's CA.

use std::fs;

use reqwest::StatusCode;
use serde_json::Value;

use super::company::{Company, permit};
use crate::fixture::{Client, DevCluster, LOOPBACK_NAMES, Machine, Node, wait_for, wait_until};

const EXIT_NEEDS_ATTENTION: i32 = 2;
const EXIT_REFUSED: i32 = 7;

#[tokio::test]
async fn name_outside_the_constraints_is_reported_and_names_can_be_removed() {
    let cluster = CompanyCluster::start(|_| "conclave.internal".to_owned()).await;
    let (node, client) = (cluster.node(), cluster.client(&cluster.company_root));
    let names = async || entry(node, "cluster").await["names"].to_string();

    let original = cluster.add_name("lb.corp.example").await;
    wait_for("the name is added", async || {
        names().await.contains("lb.corp").then_some(()).ok_or(())
    })
    .await;
    let removal = ["cert", "remove-name", "lb.corp.example"];
    assert!(node.operator_cli(&removal).await.stderr.contains("tls.names"));
    cluster.configure(&original).await;
    node.operator_cli(&removal).await.assert_success();
    assert!(!names().await.contains("lb.corp"));

    cluster.add_name("lb.other.example").await;
    let failed = wait_for_state(node, "cluster", "Failed").await;
    assert!(failed["reason"].as_str().unwrap().contains("lb.other.example"), "{failed}");
    node.operator_cli(&["cert", "list"]).await.assert_exit_code(EXIT_NEEDS_ATTENTION);
    client.get("/health/ready").wait_for_status(StatusCode::OK).await;

    cluster.configure(&original).await;
    node.operator_cli(&["cert", "renew"]).await.assert_success();
    node.operator_cli(&["cert", "list"]).await.assert_success();
}

#[tokio::test]
async fn node_stops_serving_an_imported_certificate_when_it_expires() {
    let (dev, company) = (DevCluster::builder().voters(1).start().await, Company::new());
    let node = &dev.nodes()[0];
    let key = rcgen::KeyPair::generate().unwrap();
    let params = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    let chain = company.sign(&params.serialize_request(&key).unwrap().pem().unwrap(), |params| {
        params.not_after = time::OffsetDateTime::now_utc() + time::Duration::seconds(10);
    });
    let [file, company_root, own_root] =
        ["web.pem", "company.pem", "own.pem"].map(|name| dev.path(name));
    fs::write(&file, chain + &key.serialize_pem()).unwrap();
    fs::write(&company_root, company.root.pem()).unwrap();
    fs::write(
        &own_root,
        node.operator_cli(&["cluster", "cert", "export-ca"]).await.assert_success(),
    )
    .unwrap();
    let import = ["cluster", "cert", "import", "web", "--chain", file.to_str().unwrap()];
    node.operator_cli(&import).await.assert_success();

    let url = node.client().url().replace("127.0.0.1", "localhost");
    for root in [company_root, own_root] {
        Client::new(&url, &root).get("/health/ready").wait_for_status(StatusCode::OK).await;
    }
}

#[tokio::test]
async fn certificate_that_is_imported_under_the_name_of_a_removed_one_is_served() {
    let dev = DevCluster::builder().voters(1).followers(1).start().await;
    let (voter, follower) = (&dev.nodes()[0], dev.follower());
    let url = follower.client().url().replace("127.0.0.1", "localhost");
    let import = async |company: &Company| {
        let key = rcgen::KeyPair::generate().unwrap();
        let params = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
        let chain = company.sign(&params.serialize_request(&key).unwrap().pem().unwrap(), |_| {});
        let file = dev.write("web.pem", chain + &key.serialize_pem());
        voter
            .operator_cli(&["cluster", "cert", "import", "web", "--chain", &file])
            .await
            .assert_success();
    };
    let wait_until_served = async |company: &Company| {
        let client = Client::new(&url, dev.write("company.pem", company.root.pem()).as_ref());
        client.get("/health/live").wait_for_status(StatusCode::OK).await;
    };
    let is_loaded = async || entry(voter, "edge/web").await["consumers"][1]["loaded"] == true;
    let (old, new) = (Company::new(), Company::new());
    import(&old).await;
    wait_until_served(&old).await;
    wait_until("the follower has reported it", is_loaded).await;

    // The follower never sees the state without the certificate.
    follower.pause().await;
    voter.operator_cli(&["cluster", "cert", "remove", "edge/web"]).await.assert_success();
    import(&new).await;
    assert!(!is_loaded().await);
    follower.resume();
    wait_until_served(&new).await;
    wait_until("the follower has reported it", is_loaded).await;
}

#[tokio::test]
async fn restore_works_when_the_ca_permits_only_the_name_of_the_old_cluster() {
    let cluster = CompanyCluster::start(|id| format!("{id}.conclave.internal")).await;
    cluster.dev.back_up().await;

    let outside = Machine::new(r#"names = ["lb.other.example"]"#);
    let refused = outside.restore(&cluster.dev).await;
    assert!(refused.stderr.contains("lb.other.example"), "{}", refused.stderr);
    assert!(!outside.path("data/node.json").exists());

    let (first, second) = (Machine::new(LOOPBACK_NAMES), Machine::new(LOOPBACK_NAMES));
    first.restore(&cluster.dev).await.assert_success();
    let _first = first.start();
    let roots = cluster.dev.path("company.pem");
    first.client(&roots).get("/health/ready").wait_for_status(StatusCode::OK).await;

    let seed = cluster.dev.path("second.seed");
    let seed = seed.to_str().unwrap();
    first
        .cli(&[
            "cluster",
            "seed",
            "--name",
            &second.name(),
            "--role",
            "follower",
            "--group",
            "127.0.0.1",
            "--out",
            seed,
        ])
        .await
        .assert_success();
    let config = fs::read_to_string(second.path("conclave.toml")).unwrap();
    fs::write(
        second.path("conclave.toml"),
        config.replace("[api]", "[api]\nurl = 'https://a.other.example'"),
    )
    .unwrap();
    assert!(
        second.cli(&["cluster", "join", "--seed", seed]).await.stderr.contains("a.other.example")
    );
    fs::write(second.path("conclave.toml"), config).unwrap();
    second.cli(&["cluster", "join", "--seed", seed]).await.assert_success();
    let _second = second.start();
    second.client(&roots).get("/health/ready").wait_for_status(StatusCode::OK).await;
}

#[tokio::test]
async fn recovery_works_when_the_ca_permits_only_the_name_of_the_old_cluster() {
    let dev = DevCluster::builder().voters(3).start().await;
    let cluster = CompanyCluster::adopt(dev, |id| format!("{id}.conclave.internal")).await;
    let survivor = cluster.node();
    for node in cluster.dev.nodes() {
        node.kill().await;
    }
    survivor.recover(&cluster_id(survivor)).await.assert_success();
    survivor.enable();
    let client = cluster.client(&cluster.company_root);
    client.get("/health/ready").wait_for_status(StatusCode::OK).await;
}

#[tokio::test]
async fn root_that_cannot_be_cross_signed_is_not_used_until_it_is_activated() {
    let cluster = CompanyCluster::start(|_| "conclave.internal".to_owned()).await;
    let node = cluster.node();
    for _ in 0..2 {
        node.operator_cli(&["cert", "rotate-ca"]).await.assert_success();
        assert_eq!(wait_for_state(node, "root", "Prepared").await["revision"], 3);
    }
    // The leader acts on this request only after any step of the rotation that is due.
    node.operator_cli(&["cert", "renew"]).await.assert_success();
    wait_for_state(node, "cluster", "Ready").await;
    cluster
        .client(&cluster.company_root)
        .get("/health/ready")
        .wait_for_status(StatusCode::OK)
        .await;

    let new_root = entry(node, "root").await["pem"].as_str().unwrap().to_owned();
    let exported = node.operator_cli(&["cert", "export-ca"]).await;
    assert!(
        exported.assert_success().contains(&new_root)
            && exported.stdout.contains(&cluster.company_root)
    );
    node.operator_cli(&["cert", "rotate-ca", "--activate"]).await.assert_success();
    cluster.client(&new_root).get("/health/ready").wait_for_status(StatusCode::OK).await;
}

#[tokio::test]
async fn prepared_import_is_not_used_until_it_is_activated() {
    let (dev, company) = (DevCluster::builder().voters(1).start().await, Company::new());
    let node = &dev.nodes()[0];
    let prepare = async || {
        let csr = node.operator_cli(&["cert", "request"]).await.assert_success().to_owned();
        let chain = dev.write("chain.pem", company.sign(&csr, |_| {}));
        let import = ["cert", "import", "cluster-ca", "--prepare", "--chain", &chain];
        node.operator_cli(&import).await.assert_success();
    };
    let roots = async || node.operator_cli(&["cert", "export-ca"]).await.stdout;
    let own_root = roots().await;

    // A new CSR discards the prepared CA, whose key it replaces.
    prepare().await;
    node.operator_cli(&["cert", "request"]).await.assert_success();
    assert_eq!(roots().await, own_root);
    node.operator_cli(&["cert", "rotate-ca", "--activate"]).await.assert_exit_code(EXIT_REFUSED);

    prepare().await;
    // The leader acts on this request only after any step of a rotation that is due.
    node.operator_cli(&["cert", "renew"]).await.assert_success();
    assert_eq!(entry(node, "request/prepared-ca").await["state"], "Prepared");
    assert_eq!(entry(node, "cluster-ca").await["origin"], "internal");
    assert_eq!(roots().await.matches("BEGIN").count(), 2);

    node.operator_cli(&["cert", "rotate-ca", "--activate"]).await.assert_success();
    let client =
        Client::new(node.client().url(), dev.write("company.pem", company.root.pem()).as_ref());
    client.get("/health/ready").wait_for_status(StatusCode::OK).await;
    wait_for("the request and the prepared CA are removed", async || {
        let listed = node.operator_cli(&["cert", "list"]).await.stdout;
        (!listed.contains("request/")).then_some(()).ok_or(listed)
    })
    .await;
}

/// A cluster whose CA may issue only for `corp.example`, `localhost` and one name for its peers.
struct CompanyCluster {
    dev: DevCluster,
    company_root: String,
}

impl CompanyCluster {
    async fn start(peer_domain: impl Fn(&str) -> String) -> Self {
        Self::adopt(DevCluster::start().await, peer_domain).await
    }

    async fn adopt(dev: DevCluster, peer_domain: impl Fn(&str) -> String) -> Self {
        let (node, company) = (&dev.nodes()[0], Company::new());
        let peers = peer_domain(&cluster_id(node));
        let csr = node.operator_cli(&["cert", "request"]).await.assert_success().to_owned();
        let import = async |domains: &[&str]| {
            let chain =
                dev.write("chain.pem", company.sign(&csr, |params| permit(params, domains)));
            node.operator_cli(&["cert", "import", "cluster-ca", "--chain", &chain]).await
        };
        assert!(import(&["corp.example", "localhost"]).await.stderr.contains("conclave.internal"));
        import(&["corp.example", "localhost", &peers]).await.assert_success();
        wait_for("the old root is retired", async || {
            let roots = node.operator_cli(&["cert", "export-ca"]).await.stdout;
            (roots.trim() == company.root.pem().trim()).then_some(()).ok_or(roots)
        })
        .await;
        dev.write("company.pem", company.root.pem());
        Self { company_root: company.root.pem(), dev }
    }

    fn node(&self) -> &Node {
        &self.dev.nodes()[0]
    }

    fn client(&self, root: &str) -> Client {
        Client::new(self.node().client().url(), self.dev.write("trusted.pem", root).as_ref())
    }

    /// Adds a name to `tls.names`, and returns the previous configuration.
    async fn add_name(&self, name: &str) -> String {
        let original = fs::read_to_string(self.node().path("conclave.toml")).unwrap();
        self.configure(&original.replace("names = [", &format!("names = [\"{name}\","))).await;
        original
    }

    async fn configure(&self, config: &str) {
        fs::write(self.node().path("conclave.toml"), config).unwrap();
        self.node().operator_cli(&["config", "reload"]).await.assert_success();
    }
}

fn cluster_id(node: &Node) -> String {
    let identity: Value =
        serde_json::from_slice(&fs::read(node.path("data/node.json")).unwrap()).unwrap();
    identity["cluster_id"].as_str().unwrap().to_owned()
}

async fn entry(node: &Node, name: &str) -> Value {
    serde_json::from_str(
        node.operator_cli(&["cert", "show", name, "--output", "json"]).await.assert_success(),
    )
    .unwrap()
}

/// Waits until a certificate is in this state, and the node has loaded it.
async fn wait_for_state(node: &Node, name: &str, state: &str) -> Value {
    wait_for(state, async || {
        let entry = entry(node, name).await;
        if entry["state"] == state && entry["consumers"][0]["loaded"] == true {
            Ok(entry)
        } else {
            Err(entry)
        }
    })
    .await
}
