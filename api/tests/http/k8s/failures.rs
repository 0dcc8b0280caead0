//! A Kubernetes API that fails, is slow or is overloaded; a follower; clients that fail too often.

use std::time::Duration;

use http::StatusCode;
use serde_json::json;

use super::fixture::{K8sFixture, certificate_request, pod_object};
use crate::harness::pki::issue_certificate;
use crate::mocks::kubernetes::ExecFault;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kubernetes_api_errors_refuse_logins_and_certificates() {
    let fixture = K8sFixture::new().await;
    let chain =
        fixture.obtain_certificate("host/apps/deployed", "web-1", "authenticator").await.chain;
    let login = "host/apps/deployed";
    for kind in ["pods", "replicasets", "deployments"] {
        fixture.cluster.set_behavior(|behavior| behavior.forbidden = [kind].into());
        fixture.server.assert_refused(
            kind,
            &fixture.authenticate(&chain, login).await,
            502,
            "returned 403",
        );
        fixture.server.assert_refused(
            kind,
            &fixture.inject_certificate_for_host("deployed", "web-1").await,
            502,
            "returned 403",
        );
    }
    fixture.cluster.set_behavior(|behavior| behavior.forbidden = ["apis"].into());
    let reply = fixture.server.authenticator_status("authn-k8s/dev").await;
    assert!(reply.text().contains("returned 403"), "{}", reply.text());
    fixture.cluster.set_behavior(|behavior| behavior.forbidden = ["pods/exec"].into());
    let reply = fixture.inject_certificate_for_host("deployed", "web-1").await;
    fixture.server.assert_refused("no right to run commands", &reply, 502, "CONJ00071E");
    fixture.cluster.set_behavior(|behavior| behavior.forbidden.clear());
    let another = pod_object("web-1", &json!([])).to_string().replace("shop", "other");
    for (what, answer, reason) in [
        ("an error", (500, "{}".to_owned()), "returned 500"),
        ("a redirect", (302, "{}".to_owned()), "returned 302"),
        ("something else", (200, "<html>".to_owned()), "response is not valid"),
        ("a list", (200, "[]".to_owned()), "response is not valid"),
        ("another pod", (200, another), "a different pod"),
        ("too much", (200, " ".repeat(3 << 20)), "too large"),
    ] {
        fixture.cluster.set_behavior(|behavior| behavior.fixed_response = Some(answer));
        fixture.server.assert_refused(
            what,
            &fixture.authenticate(&chain, login).await,
            502,
            reason,
        );
        fixture.server.assert_refused(
            what,
            &fixture.inject_certificate_for_host("deployed", "web-1").await,
            502,
            reason,
        );
    }
    fixture.cluster.set_behavior(|behavior| behavior.fixed_response = None);
    for (fault, status, reason) in [
        (ExecFault::RejectsHandshake(500), 502, "CONJ00071E"),
        (ExecFault::RejectsHandshake(401), 502, "CONJ00071E"),
        (ExecFault::RejectsHandshake(404), 401, "CONJ00071E"),
        (ExecFault::RejectsHandshake(400), 401, "CONJ00071E"),
        (ExecFault::UnknownStream, 401, "CONJ00073E"),
        (ExecFault::OversizedMessage, 502, "CONJ00072E"),
        (ExecFault::Disconnects, 502, "CONJ00072E"),
        (ExecFault::NoExitStatus, 502, "CONJ00072E"),
        (ExecFault::MissingShell, 401, "executable file not found"),
    ] {
        fixture.cluster.set_behavior(|behavior| behavior.exec_fault = Some(fault));
        let reply = fixture.inject_certificate_for_host("deployed", "web-1").await;
        fixture.server.assert_refused(&format!("{fault:?}"), &reply, status, reason);
    }
    for status in [429, 503] {
        let fault = ExecFault::RejectsHandshake(status);
        fixture.cluster.set_behavior(|behavior| behavior.exec_fault = Some(fault));
        let reply = fixture.inject_certificate_for_host("deployed", "web-1").await;
        assert_eq!(reply.status, StatusCode::SERVICE_UNAVAILABLE, "{status}");
    }
    fixture.cluster.set_behavior(|behavior| behavior.exec_fault = None);
    // A directory exists where the certificate file belongs, or its parent directory is missing.
    let file = fixture.certificate_path("web-1", "authenticator");
    std::fs::create_dir(&file).unwrap();
    let reply = fixture.inject_certificate_for_host("deployed", "web-1").await;
    fixture.server.assert_refused("a directory in its place", &reply, 401, "CONJ00072E");
    std::fs::remove_dir(&file).unwrap();
    // Removes temporary files of interrupted commands, too.
    std::fs::remove_dir_all(file.parent().unwrap()).unwrap();
    let reply = fixture.inject_certificate_for_host("deployed", "web-1").await;
    fixture.server.assert_refused("no directory", &reply, 401, "CONJ00034E");
    assert_eq!(fixture.authenticate(&chain, login).await.status, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_kubernetes_api_times_out_with_504() {
    let fixture = K8sFixture::with(|settings, _| {
        settings.outbound_time_max = Duration::from_millis(1500);
        settings.kubernetes.exec_time_max = Duration::from_millis(1500);
    })
    .await;
    let chain =
        issue_certificate(&fixture.ca, &certificate_request("host.apps.web", "shop", "web-1"));
    fixture.cluster.set_behavior(|behavior| behavior.exec_fault = Some(ExecFault::Hangs));
    let reply = fixture.inject_certificate_for_host("web", "web-1").await;
    fixture.server.assert_refused("a command that hangs", &reply, 401, "CONJ00033E");
    fixture.cluster.set_behavior(|behavior| {
        behavior.exec_fault = None;
        behavior.delay = Some(Duration::from_mins(1));
    });
    let (shown, injection) = tokio::join!(
        fixture.authenticate(&chain, "host/apps/web"),
        fixture.inject_certificate_for_host("web", "web-1"),
    );
    assert_eq!((shown.status.as_u16(), injection.status.as_u16()), (504, 504));
    let messages =
        fixture.server.audit_records().split_off(fixture.server.audit_records().len() - 2);
    for record in messages {
        let message = record["message"].as_str().unwrap();
        assert!(message.contains("no response within 1.5s"), "{message}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn login_gets_503_when_too_many_wait_for_kubernetes() {
    let fixture = K8sFixture::new().await;
    let chain = fixture.obtain_certificate("host/apps/web", "web-1", "authenticator").await.chain;
    fixture.cluster.set_behavior(|behavior| behavior.delay = Some(Duration::from_secs(1)));
    let together = (0..80).map(|_| fixture.authenticate(&chain, "host/apps/web"));
    let replies = futures::future::join_all(together).await;
    fixture.server.assert_overloaded(&replies, 16, "waiting for Kubernetes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_issues_certificates_and_logs_pods_in_without_a_leader() {
    let fixture = K8sFixture::new().await;
    fixture.server.become_follower_without_leader();
    let chain =
        fixture.obtain_certificate("host/apps/deployed", "web-1", "authenticator").await.chain;
    let reply = fixture.authenticate(&chain, "host/apps/deployed").await;
    assert_eq!(reply.status, StatusCode::OK);
    *fixture.server.consensus.age.lock().unwrap() = Some(Duration::from_hours(1));
    let reply = fixture.inject_certificate_for_host("deployed", "web-1").await;
    assert_eq!(reply.status, StatusCode::SERVICE_UNAVAILABLE, "the state is too stale for logins");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_failures_get_429_and_an_ambiguous_account_is_refused() {
    let fixture = K8sFixture::with(|settings, _| settings.failures_max = 3).await;
    for _ in 0..3 {
        let reply = fixture.inject_certificate_for_host("web", "gone").await;
        fixture.server.assert_refused("gone", &reply, 401, "CONJ00024E");
    }
    let reply = fixture.inject_certificate_for_host("web", "web-1").await;
    fixture.server.assert_refused("too often", &reply, 429, "too many");
    let reply = fixture.inject_certificate_for_host("general", "web-1").await;
    assert_eq!(reply.status, StatusCode::ACCEPTED, "other hosts are not limited");
    for _ in 0..3 {
        let reply = fixture.inject_certificate("host.apps", "nonsense").await;
        fixture.server.assert_refused("nonsense", &reply, 401, "CONJ00022E");
    }
    let reply = fixture.inject_certificate_for_host("general", "web-1").await;
    fixture.server.assert_refused("too much nonsense", &reply, 429, "too many");

    let twin = "- !policy\n  id: conjur/authn-k8s/dev\n  body:\n  - !webservice\n";
    let fixture = K8sFixture::new().await;
    fixture.server.load_policy("other", twin).await;
    let reply = fixture.inject_certificate_for_host("web", "web-1").await;
    fixture.server.assert_refused("two accounts", &reply, 401, "CONJ00008E");
    let fixture = K8sFixture::with(|settings, _| {
        settings.kubernetes.account =
            Some(conclave_domain::types::id::AccountName::new("demo").unwrap());
    })
    .await;
    fixture.server.load_policy("other", twin).await;
    assert_eq!(
        fixture.inject_certificate_for_host("web", "web-1").await.status,
        StatusCode::ACCEPTED
    );
}
