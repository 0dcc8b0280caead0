//! The variables of a service and the service account files of this node.

use conclave_api_core::settings::Kubernetes;
use http::StatusCode;
use rcgen::{KeyPair, date_time_ymd};

use super::fixture::{K8sFixture, certificate_request};
use crate::harness::pki::{
    ca_and_server_certificate, create_ca, create_ca_with, issue_certificate,
};
use crate::mocks::ClosedPort;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn misconfigured_k8s_service_refuses_logins_and_reports_it_in_status() {
    let fixture = K8sFixture::new().await;
    let chain = fixture.obtain_certificate("host/apps/web", "web-1", "authenticator").await.chain;
    let (certificate, key) = (fixture.ca.pem(), fixture.ca.key().serialize_pem());
    let expired = create_ca_with("dev", KeyPair::generate().unwrap(), |params| {
        params.not_after = date_time_ymd(2023, 11, 1);
    });
    let other = create_ca("other");
    let (foreign, _) = ca_and_server_certificate();
    let closed = ClosedPort::new();
    let nowhere = format!("https://{}", closed.address());
    for (what, variables, status, reason) in [
        ("no CA", &[("ca/cert", "nonsense")][..], 401, "CONJ00155E"),
        ("another key", &[("ca/key", &*other.key().serialize_pem())], 401, "CONJ00156E"),
        ("no key", &[("ca/key", "nonsense")], 401, "CONJ00156E"),
        ("a certificate for a key", &[("ca/key", &certificate)], 401, "CONJ00156E"),
        (
            "an expired CA",
            &[("ca/cert", &*expired.pem()), ("ca/key", &*expired.key().serialize_pem())],
            401,
            "CONJ00155E",
        ),
        ("no token", &[("kubernetes/service-account-token", "")], 401, "CONJ00153E"),
        (
            "a token of two lines",
            &[("kubernetes/service-account-token", "a\nb")],
            401,
            "CONJ00153E",
        ),
        ("another token", &[("kubernetes/service-account-token", "other")], 502, "returned 401"),
        ("no CAs", &[("kubernetes/ca-cert", "")], 401, "CONJ00043E"),
        ("invalid CAs", &[("kubernetes/ca-cert", "x")], 401, "CONJ00154E"),
        ("other CAs", &[("kubernetes/ca-cert", &foreign)], 502, "TLS"),
        ("no URL", &[("kubernetes/api-url", "")], 401, "CONJ00042E"),
        ("a URL without TLS", &[("kubernetes/api-url", "http://127.0.0.1")], 401, "CONJ00042E"),
        ("a URL with credentials", &[("kubernetes/api-url", "https://a@b")], 401, "CONJ00042E"),
        ("nobody there", &[("kubernetes/api-url", &nowhere)], 502, "refused"),
    ] {
        for (variable, value) in variables {
            fixture.declare_variable(variable, !value.is_empty()).await;
            if !value.is_empty() {
                fixture.set_variable(variable, value).await;
            }
        }
        let reply = fixture.inject_certificate_for_host("web", "web-1").await;
        fixture.server.assert_refused(what, &reply, status, reason);
        // Verifying a certificate does not need the private key of the CA.
        if !variables.iter().any(|(variable, _)| *variable == "ca/key") {
            let reply = fixture.authenticate(&chain, "host/apps/web").await;
            fixture.server.assert_refused(what, &reply, status, reason);
        }
        let reply = fixture.server.authenticator_status("authn-k8s/dev").await;
        assert_eq!(reply.status, StatusCode::INTERNAL_SERVER_ERROR, "{what}");
        assert!(reply.text().contains(reason), "{what}: {}", reply.text());
        for (variable, value) in [
            ("ca/cert", &*certificate),
            ("ca/key", &*key),
            ("kubernetes/api-url", &*fixture.cluster.url),
            ("kubernetes/ca-cert", &*fixture.cluster.ca_pem),
            ("kubernetes/service-account-token", "the-token"),
        ] {
            fixture.declare_variable(variable, true).await;
            fixture.set_variable(variable, value).await;
        }
    }
    assert_eq!(fixture.authenticate(&chain, "host/apps/web").await.status, StatusCode::OK);
    assert_eq!(
        fixture.server.authenticator_status("authn-k8s/dev").await.text(),
        "{\"status\":\"ok\"}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kubernetes_api_url_with_a_metadata_address_is_never_called() {
    let fixture = K8sFixture::new().await;
    fixture.set_variable("kubernetes/api-url", "https://169.254.169.254/latest").await;
    let reply = fixture.inject_certificate_for_host("web", "web-1").await;
    fixture.server.assert_refused("a certificate", &reply, 502, "api.outbound_networks");
    let request = certificate_request("host.apps.web", "shop", "web-1");
    let reply =
        fixture.authenticate(&issue_certificate(&fixture.ca, &request), "host/apps/web").await;
    fixture.server.assert_refused("a login", &reply, 502, "api.outbound_networks");
    let reply = fixture.server.authenticator_status("authn-k8s/dev").await;
    assert_eq!(reply.status, StatusCode::INTERNAL_SERVER_ERROR);
    assert!(reply.text().contains("api.outbound_networks"), "{}", reply.text());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn api_url_applies_in_a_pod_without_service_account_files() {
    let (dir, own_cluster) = (tempfile::tempdir().unwrap(), ClosedPort::new());
    let fixture = K8sFixture::with(|settings, _| {
        settings.kubernetes.api_url = Some(format!("https://{}", own_cluster.address()));
        settings.kubernetes.service_account = dir.path().to_owned();
    })
    .await;
    let chain = fixture.obtain_certificate("host/apps/web", "web-1", "authenticator").await.chain;
    assert_eq!(fixture.authenticate(&chain, "host/apps/web").await.status, StatusCode::OK);
    assert_eq!(fixture.server.authenticator_status("authn-k8s/dev").await.status, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn service_account_files_override_variables_and_go_only_to_their_own_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
    let fixture = K8sFixture::with(|settings, cluster| {
        settings.kubernetes = Kubernetes {
            api_url: Some(cluster.url.clone()),
            service_account: dir.path().to_owned(),
            ..settings.kubernetes.clone()
        };
    })
    .await;
    write("token", "the-token\n");
    write("ca.crt", &fixture.cluster.ca_pem);
    // The variables may have wrong values or none.
    let closed = ClosedPort::new();
    fixture.set_variable("kubernetes/api-url", &format!("https://{}", closed.address())).await;
    fixture.set_variable("kubernetes/ca-cert", "nonsense").await;
    fixture.set_variable("kubernetes/service-account-token", "other").await;
    let chain = fixture.obtain_certificate("host/apps/web", "web-1", "authenticator").await.chain;
    let login = "host/apps/web";
    assert_eq!(fixture.authenticate(&chain, login).await.status, StatusCode::OK);
    let status = fixture.server.authenticator_status("authn-k8s/dev").await;
    assert_eq!(status.status, StatusCode::INTERNAL_SERVER_ERROR);
    assert!(status.text().contains("'kubernetes/api-url' is ignored"), "{}", status.text());
    // The token is renewed while the server runs.
    fixture.cluster.set_token("renewed");
    fixture.server.assert_refused(
        "the former token",
        &fixture.authenticate(&chain, login).await,
        502,
        "returned 401",
    );
    write("token", "renewed");
    assert_eq!(fixture.authenticate(&chain, login).await.status, StatusCode::OK);
    // Without a file, the variable is used.
    std::fs::remove_file(dir.path().join("token")).unwrap();
    fixture.set_variable("kubernetes/service-account-token", "renewed").await;
    assert_eq!(fixture.authenticate(&chain, login).await.status, StatusCode::OK);
    drop(fixture);
    // Credentials from this node's own cluster are not sent to a URL from a variable.
    write("token", "the-token");
    let fixture = K8sFixture::with(|settings, _| {
        settings.kubernetes.service_account = dir.path().to_owned();
    })
    .await;
    fixture.set_variable("kubernetes/service-account-token", "other").await;
    let chain =
        issue_certificate(&fixture.ca, &certificate_request("host.apps.web", "shop", "web-1"));
    fixture.server.assert_refused(
        "elsewhere",
        &fixture.authenticate(&chain, login).await,
        502,
        "returned 401",
    );
}
