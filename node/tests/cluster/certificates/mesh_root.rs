//! Tests of the configuration of the mesh's CA, and of roots that an operator provides.

use rcgen::{BasicConstraints, IsCa, SanType};
use reqwest::StatusCode;
use serde_json::{Value, json};

use super::company::Company;
use super::mesh::{Mesh, ROOTS, leaf};
use super::pki::Verifier;
use crate::fixture::{ACCOUNT, LOOPBACK_NAMES, Machine, Output, Response};

const CONFIGURATION: &str = "/v1/connect/ca/configuration";

fn company_root(trust_domain: &str, path_length: BasicConstraints) -> Company {
    Company::with(|params| {
        params.is_ca = IsCa::Ca(path_length);
        params.subject_alt_names =
            vec![SanType::URI(format!("spiffe://{trust_domain}").try_into().unwrap())];
    })
}

async fn configure(mesh: &Mesh, config: Value) -> Response {
    mesh.admin
        .put(CONFIGURATION)
        .json(&json!({ "Provider": "consul", "Config": config }))
        .send()
        .await
}

async fn set_root(mesh: &Mesh, root: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Output {
    let (root, key) = (mesh.cluster.write("set.crt", root), mesh.cluster.write("set.key", key));
    mesh.cluster
        .admin_cli(&["connect", "ca", "set-root", "--root-cert", &root, "--private-key", &key])
        .await
}

#[tokio::test]
async fn empty_or_truncated_file_changes_nothing_and_der_is_read() {
    let mesh = Mesh::start().await;
    let (before, company) =
        (mesh.roots().await, company_root(&mesh.trust_domain, BasicConstraints::Unconstrained));
    let (root, key) = (company.root.pem(), company.key.serialize_pem());
    let truncated = format!("{root}{}", &root[..200]);
    for (root, key) in [("", key.as_str()), (&root, ""), ("", ""), (&truncated, &key)] {
        set_root(&mesh, root, key).await.assert_exit_code(1);
    }
    configure(&mesh, json!({ "RootCert": "", "PrivateKey": key }))
        .await
        .assert_status(StatusCode::BAD_REQUEST);
    assert_eq!(mesh.roots().await, before);

    set_root(&mesh, company.root.der(), format!("{root}{key}")).await.assert_success();
    assert_eq!(Verifier::new(&root).verify_client(&leaf(&mesh.web, "web").await), Ok(()));
}

#[tokio::test]
async fn private_key_beside_the_root_is_not_published() {
    let mesh = Mesh::start().await;
    let company = company_root(&mesh.trust_domain, BasicConstraints::Unconstrained);
    let (root, key) = (company.root.pem(), company.key.serialize_pem());
    let with_key = format!("{root}  {}", key.replace('\n', "\n  "));
    configure(&mesh, json!({ "RootCert": with_key, "PrivateKey": key }))
        .await
        .assert_status(StatusCode::OK);

    assert_eq!(mesh.active_root().await, root);
    let shown = mesh.admin.get(CONFIGURATION).send().await;
    assert!(!shown.text().contains("PRIVATE KEY"), "{shown:?}");
}

#[tokio::test]
async fn change_that_exceeds_the_path_length_of_a_trusted_root_is_refused() {
    let mesh = Mesh::start().await;
    let company = company_root(&mesh.trust_domain, BasicConstraints::Constrained(1));
    set_root(&mesh, company.root.pem(), company.key.serialize_pem()).await.assert_success();
    let generated = configure(&mesh, json!({})).await;
    assert!(generated.assert_status(StatusCode::OK).header("warning").contains("PrivateKey"));
    let before = mesh.roots().await;

    mesh.cluster.admin_cli(&["connect", "ca", "rotate"]).await.assert_exit_code(1);
    assert_eq!(mesh.roots().await, before);
    assert_eq!(
        Verifier::new(&company.root.pem()).verify_client(&leaf(&mesh.web, "web").await),
        Ok(())
    );
}

#[tokio::test]
async fn unknown_setting_is_refused_with_the_nearest_name() {
    let mesh = Mesh::start().await;
    let refused = configure(&mesh, json!({ "LeafCertTLL": "2h" })).await;
    assert!(refused.assert_status(StatusCode::BAD_REQUEST).text().contains("LeafCertTTL"));
    configure(&mesh, json!({ "leaf-cert-ttl": "2h", "RotationPeriod": "2160h" }))
        .await
        .assert_status(StatusCode::OK);
    assert_eq!(leaf(&mesh.web, "web").await.hours_left(), 2);
}

#[tokio::test]
async fn root_in_the_configuration_file_is_the_first_root() {
    let company = company_root(
        "36cb52cd-4058-f811-0432-6798a240c5d3.consul",
        BasicConstraints::Unconstrained,
    );
    let (root, key) = (company.root.pem(), company.key.serialize_pem());
    let machine = Machine::new(&format!(
        "{LOOPBACK_NAMES}
        [connect]
        enabled = true
        account = '{ACCOUNT}'
        ca_provider = 'consul'
        [connect.ca_config]
        root_cert = {root:?}
        private_key = {key:?}"
    ));
    machine.cli(&["cluster", "init", "--account", ACCOUNT]).await.assert_success();
    let _server = machine.start();
    let request = machine.client(&machine.path("data/tls/root.pem")).get(ROOTS);
    request.wait_for_status(StatusCode::OK).await;
    let roots = request.send().await.json()["Roots"].take();
    assert_eq!((roots.as_array().unwrap().len(), &roots[0]["RootCert"]), (1, &json!(root)));
}

#[tokio::test]
async fn watcher_is_answered_at_once_after_a_restore() {
    let mesh = Mesh::start().await;
    mesh.cluster.back_up().await;
    mesh.cluster.admin_cli(&["connect", "ca", "rotate"]).await.assert_success();
    let later = mesh.anonymous.get(ROOTS).send().await;

    let machine = Machine::new(&format!("{LOOPBACK_NAMES}\n[connect]\naccount = '{ACCOUNT}'"));
    machine.restore(&mesh.cluster).await.assert_success();
    let _server = machine.start();
    let watch = format!("{ROOTS}?wait=10m&index={}", later.header("x-consul-index"));
    let restored = machine.client(&mesh.cluster.path("root.pem")).get(&watch).send().await;
    assert_ne!(
        restored.assert_status(StatusCode::OK).json()["ActiveRootID"],
        later.json()["ActiveRootID"]
    );
}
