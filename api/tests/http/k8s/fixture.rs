//! A server with `authn-k8s`, its hosts, and a mock cluster with their pods.

use std::path::PathBuf;
use std::time::Duration;

use http::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, SanType};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::json;

use crate::harness::pki::{CertificateChain, TestCa, create_ca, uri_san};
use crate::harness::{Reply, TestServer};
use crate::mocks::kubernetes::MockKubernetes;

/// The certificate requests that clients make, valid or not.
pub(super) type CertificateRequest = CertificateParams;

pub(super) fn pod_spiffe_san(namespace: &str, pod: &str) -> SanType {
    uri_san(&format!("spiffe://cluster.local/namespace/{namespace}/podname/{pod}"))
}

/// A request as the client in a pod makes it: a common name and the SPIFFE id of the pod.
pub(super) fn certificate_request(name: &str, namespace: &str, pod: &str) -> CertificateRequest {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.subject_alt_names = vec![pod_spiffe_san(namespace, pod)];
    params
}

pub(super) fn request_pem(request: &CertificateRequest) -> String {
    request.serialize_request(&KeyPair::generate().unwrap()).unwrap().pem().unwrap()
}

pub(super) const POLICY: &str = "
- !policy
  id: apps
  body:
  - !host {id: web, annotations: {authn-k8s/dev/namespace: shop}}
  - !host {id: general, annotations: {authn-k8s/namespace: shop, authn-k8s/other/namespace: x}}
  - !host
    id: first
    annotations: {authn-k8s/namespace: elsewhere, authn-k8s/dev/namespace: shop}
  - !host
    id: labelled
    annotations: {authn-k8s/dev/namespace-label-selector: 'team=shop, example.com/env==prod'}
  - !host
    id: wrong-label
    annotations: {authn-k8s/dev/namespace-label-selector: 'team=shop,example.com/env=test'}
  - !host
    id: deployed
    annotations: {authn-k8s/dev/namespace: shop, authn-k8s/dev/deployment: web}
  - !host
    id: deployed-other
    annotations: {authn-k8s/dev/namespace: shop, authn-k8s/dev/deployment: other}
  - !host
    id: stateful
    annotations: {authn-k8s/dev/namespace: shop, authn-k8s/dev/stateful-set: db}
  - !host
    id: configured
    annotations: {authn-k8s/dev/namespace: shop, authn-k8s/dev/deployment-config: old}
  - !host
    id: account
    annotations: {authn-k8s/dev/namespace: shop, authn-k8s/dev/service-account: web-sa}
  - !host
    id: account-other
    annotations: {authn-k8s/dev/namespace: shop, authn-k8s/dev/service-account: other-sa}
  - !host
    id: pod
    annotations: {authn-k8s/dev/namespace: shop, authn-k8s/dev/pod: web-1}
  - !host
    id: all
    annotations:
      authn-k8s/dev/namespace: shop
      authn-k8s/dev/deployment: web
      authn-k8s/dev/service-account: web-sa
      authn-k8s/dev/pod: web-1
      authn-k8s/dev/authentication-container-name: helper
  - !host
    id: contained
    annotations:
      authn-k8s/dev/namespace: shop
      kubernetes/authentication-container-name: helper
  - !host
    id: no-container
    annotations:
      authn-k8s/dev/namespace: shop
      authn-k8s/dev/authentication-container-name: missing
  - !host
    id: begun
    annotations:
      authn-k8s/dev/namespace: shop
      authn-k8s/dev/authentication-container-name: setup
  - !host
    id: both-namespaces
    annotations:
      authn-k8s/dev/namespace: shop
      authn-k8s/namespace-label-selector: team=shop
  - !host {id: no-namespace, annotations: {authn-k8s/dev/pod: web-1}}
  - !host
    id: two-makers
    annotations:
      authn-k8s/dev/namespace: shop
      authn-k8s/dev/deployment: web
      authn-k8s/dev/stateful-set: db
  - !host
    id: strange
    annotations: {authn-k8s/dev/namespace: shop, authn-k8s/dev/colour: red}
  - !host
    id: bad-selector
    annotations: {authn-k8s/dev/namespace-label-selector: 'team!=shop'}
  - !host
    id: path
    annotations: {authn-k8s/dev/namespace: shop, authn-k8s/dev/deployment: ../pods/web-1}
  - !host plain
  - !host {id: dotted.one, annotations: {authn-k8s/dev/namespace: shop}}
  - !host
    id: fenced
    restricted_to: [10.1.0.0/16]
    annotations: {authn-k8s/dev/namespace: shop}
  - !host {id: unentitled, annotations: {authn-k8s/dev/namespace: shop}}
  - !host shop/deployment/web
  - !host shop/deployment/other
  - !host shop/stateful_set/db
  - !host shop/deployment_config/old
  - !host shop/service_account/web-sa
  - !host shop/pod/web-1
  - !host shop/*/*
  - !host elsewhere/*/*
  - !host shop/colour/web
  - !user person
- !policy
  id: conjur/authn-k8s/dev
  body:
  - !webservice
  - !webservice status
  - !variable ca/cert
  - !variable ca/key
  - !variable kubernetes/api-url
  - !variable kubernetes/ca-cert
  - !variable kubernetes/service-account-token
  - !group apps
  - !permit {role: !group apps, privileges: [read, authenticate], resource: !webservice}
  - !policy
    id: apps
    body:
    - !host {id: near, annotations: {authn-k8s/dev/namespace: shop}}
- !policy
  id: conjur/authn-k8s/off
  body:
  - !webservice
- !policy
  id: conjur/authn-k8s/empty
  body:
  - !webservice
- !grant
  role: !group conjur/authn-k8s/dev/apps
  members:
";

/// Hosts below `apps` that have the privilege to log in.
pub(super) const ENTITLED_HOSTS: &[&str] = &[
    "web",
    "general",
    "first",
    "labelled",
    "wrong-label",
    "deployed",
    "deployed-other",
    "stateful",
    "configured",
    "account",
    "account-other",
    "pod",
    "all",
    "contained",
    "no-container",
    "begun",
    "both-namespaces",
    "no-namespace",
    "two-makers",
    "strange",
    "bad-selector",
    "path",
    "plain",
    "dotted.one",
    "fenced",
    "shop/deployment/web",
    "shop/deployment/other",
    "shop/stateful_set/db",
    "shop/deployment_config/old",
    "shop/service_account/web-sa",
    "shop/pod/web-1",
    "shop/*/*",
    "elsewhere/*/*",
    "shop/colour/web",
];

pub(super) fn policy_text() -> String {
    let mut text = POLICY.to_owned();
    for host in ENTITLED_HOSTS {
        text.push_str("  - !host apps/");
        text.push_str(host);
        text.push('\n');
    }
    text.push_str("  - !host conjur/authn-k8s/dev/apps/near\n");
    text += "- !permit {role: !host apps/web, privileges: [authenticate], \
             resource: !webservice conjur/authn-k8s/empty}\n";
    text
}

pub(super) const PODS_PATH: &str = "/api/v1/namespaces/shop/pods";
pub(super) const APPS_PATH: &str = "/apis/apps/v1/namespaces/shop";

pub(super) fn owner_references(kind: &str, name: &str) -> serde_json::Value {
    json!([{"apiVersion": "apps/v1", "kind": kind, "name": name, "uid": format!("uid-{name}"),
        "controller": true, "blockOwnerDeletion": true}])
}

pub(super) fn kubernetes_object(name: &str, owners: &serde_json::Value) -> serde_json::Value {
    json!({"metadata": {"name": name, "namespace": "shop", "uid": format!("uid-{name}"),
        "ownerReferences": owners}})
}

pub(super) fn pod_object(name: &str, owners: &serde_json::Value) -> serde_json::Value {
    let mut pod = kubernetes_object(name, owners);
    pod["spec"] = json!({
        "serviceAccountName": "web-sa",
        "containers": [{"name": "app"}, {"name": "authenticator"}, {"name": "helper"}],
        "initContainers": [{"name": "setup"}],
    });
    pod["status"] = json!({"phase": "Running"});
    pod
}

/// Adds a namespace with a deployment, a stateful set, a deployment config and their pods.
pub(super) fn add_cluster_objects(cluster: &MockKubernetes) {
    let labels = json!({"team": "shop", "example.com/env": "prod"});
    cluster.put("/api/v1/namespaces/shop", json!({"metadata": {"name": "shop", "labels": labels}}));
    cluster.put(
        "/api/v1/namespaces/shop/serviceaccounts/web-sa",
        kubernetes_object("web-sa", &json!([])),
    );
    cluster.put(
        &format!("{PODS_PATH}/web-1"),
        pod_object("web-1", &owner_references("ReplicaSet", "web-rs")),
    );
    cluster.put(
        &format!("{APPS_PATH}/replicasets/web-rs"),
        kubernetes_object("web-rs", &owner_references("Deployment", "web")),
    );
    cluster.put(&format!("{APPS_PATH}/deployments/web"), kubernetes_object("web", &json!([])));
    cluster.put(&format!("{APPS_PATH}/deployments/other"), kubernetes_object("other", &json!([])));
    cluster.put(
        &format!("{PODS_PATH}/db-0"),
        pod_object("db-0", &owner_references("StatefulSet", "db")),
    );
    cluster.put(&format!("{APPS_PATH}/statefulsets/db"), kubernetes_object("db", &json!([])));
    cluster.put(
        &format!("{PODS_PATH}/old-1"),
        pod_object("old-1", &owner_references("ReplicationController", "old-rc")),
    );
    cluster.put(
        "/api/v1/namespaces/shop/replicationcontrollers/old-rc",
        kubernetes_object("old-rc", &owner_references("DeploymentConfig", "old")),
    );
    cluster.put(
        "/apis/apps.openshift.io/v1/namespaces/shop/deploymentconfigs/old",
        kubernetes_object("old", &json!([])),
    );
    cluster.put(&format!("{PODS_PATH}/lone"), pod_object("lone", &json!([])));
    for pod in ["web-1", "db-0", "old-1", "lone"] {
        for container in ["authenticator", "helper", "setup"] {
            cluster.container_dir(pod, container);
        }
    }
}

/// Splits a host id into header and common name as the client does: of four or more parts, the last
/// three go into the common name.
pub(super) fn split_host_id(login: &str) -> (String, String) {
    let parts: Vec<&str> = login.split('/').collect();
    let at = if parts.len() > 3 { parts.len() - 3 } else { parts.len() - 1 };
    (parts[..at].join("."), parts[at..].join("."))
}

pub(super) struct K8sFixture {
    pub(super) server: TestServer,
    pub(super) cluster: MockKubernetes,
    pub(super) ca: TestCa,
}

/// The client in a pod: its key and the certificate that it got.
pub(super) struct PodClient {
    pub(super) key: KeyPair,
    pub(super) chain: CertificateChain,
}

impl K8sFixture {
    pub(super) async fn new() -> Self {
        Self::with(|_, _| {}).await
    }

    pub(super) async fn with(
        adjust: impl FnOnce(&mut conclave_api::Settings, &MockKubernetes),
    ) -> Self {
        let cluster = MockKubernetes::start().await;
        add_cluster_objects(&cluster);
        let server = TestServer::with_outbound_calls(|settings| {
            settings.request_time_max = Duration::from_mins(1);
            settings.outbound_time_max = Duration::from_secs(30);
            settings.kubernetes.exec_time_max = Duration::from_secs(30);
            settings.authenticators =
                vec!["authn-k8s/dev".to_owned(), "authn-k8s/empty".to_owned()];
            adjust(settings, &cluster);
        })
        .with_secrets(&["the-token"]);
        server.load_policy("demo", &policy_text()).await;
        let fixture = Self { server, cluster, ca: create_ca("dev") };
        fixture.set_variable("ca/cert", &fixture.ca.pem()).await;
        fixture.set_variable("ca/key", &fixture.ca.key().serialize_pem()).await;
        fixture.set_variable("kubernetes/api-url", &fixture.cluster.url).await;
        fixture.set_variable("kubernetes/ca-cert", &fixture.cluster.ca_pem).await;
        fixture.set_variable("kubernetes/service-account-token", "the-token").await;
        fixture
    }

    pub(super) async fn set_variable(&self, variable: &str, value: &str) {
        self.server.set_variable(&format!("conjur/authn-k8s/dev/{variable}"), value).await;
    }

    /// Deletes a variable from the policy, or declares it again without a value.
    pub(super) async fn declare_variable(&self, variable: &str, exists: bool) {
        let id = format!("!variable conjur/authn-k8s/dev/{variable}");
        let text =
            if exists { format!("- {id}\n") } else { format!("- !delete {{record: {id}}}\n") };
        let uri = "/policies/demo/policy/root";
        let reply = self.server.send_as("demo/admin", &Method::PATCH, uri, text).await;
        assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
    }

    pub(super) async fn inject_certificate(&self, prefix: &str, body: impl Into<String>) -> Reply {
        self.inject_certificate_with_headers("dev", &[("host-id-prefix", prefix)], body).await
    }

    pub(super) async fn inject_certificate_with_headers(
        &self,
        service: &str,
        headers: &[(&str, &str)],
        body: impl Into<String>,
    ) -> Reply {
        let path = format!("/authn-k8s/{service}/inject_client_cert");
        self.server.send(&Method::POST, &path, headers, body.into()).await
    }

    /// Like [`K8sFixture::inject_certificate`], for a host below `apps`.
    pub(super) async fn inject_certificate_for_host(&self, host: &str, pod: &str) -> Reply {
        let (prefix, name) = split_host_id(&format!("host/apps/{host}"));
        self.inject_certificate(&prefix, request_pem(&certificate_request(&name, "shop", pod)))
            .await
    }

    pub(super) fn certificate_path(&self, pod: &str, container: &str) -> PathBuf {
        self.cluster.container_dir(pod, container).join("client.pem")
    }

    /// Requests a certificate and takes it from the container, as the client does.
    pub(super) async fn obtain_certificate(
        &self,
        login: &str,
        pod: &str,
        container: &str,
    ) -> PodClient {
        let key = KeyPair::generate().unwrap();
        let (prefix, name) = split_host_id(login);
        let body =
            certificate_request(&name, "shop", pod).serialize_request(&key).unwrap().pem().unwrap();
        let reply = self.inject_certificate(&prefix, body).await;
        let record = self.server.last_record();
        assert_eq!(reply.status, StatusCode::ACCEPTED, "{login}: {record}");
        assert_eq!(reply.text(), "");
        assert_eq!(record["operation"], "k8s-inject-client-cert");
        let user = format!("demo:host:{}", login.strip_prefix("host/").unwrap());
        assert_eq!((&record["user"], &record["result"]), (&json!(user), &json!("success")));
        // The file is complete when the response arrives, and there is no other file next to it.
        let file = self.certificate_path(pod, container);
        let text = std::fs::read(&file).unwrap();
        let dir = std::fs::read_dir(file.parent().unwrap()).unwrap();
        assert_eq!(dir.count(), 1, "{login}");
        std::fs::remove_file(&file).unwrap();
        let chain: Vec<_> =
            CertificateDer::pem_slice_iter(&text).collect::<Result<_, _>>().unwrap();
        assert_eq!(chain.len(), 1);
        PodClient { key, chain }
    }

    pub(super) async fn authenticate(
        &self,
        chain: &[CertificateDer<'static>],
        login: &str,
    ) -> Reply {
        self.authenticate_from("192.0.2.7", &[], chain, login).await
    }

    pub(super) async fn authenticate_from(
        &self,
        peer: &str,
        headers: &[(&str, &str)],
        chain: &[CertificateDer<'static>],
        login: &str,
    ) -> Reply {
        let login = utf8_percent_encode(login, NON_ALPHANUMERIC);
        let path = format!("/authn-k8s/dev/demo/{login}/authenticate");
        self.server
            .send_with_certificates(peer, chain.into(), &Method::POST, &path, headers, "")
            .await
    }
}
