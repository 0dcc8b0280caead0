//! Health checks of this node and of others, metrics, and a sealed node.

use axum::body::Body;
use conclave_api_core::ports::RaftRole;
use conclave_api_core::settings::HealthyRoles;
use http::{Method, Request, StatusCode};

use crate::harness::{TestServer, local_peer};

const POLICY: &str = "- !variable x\n- !group g\n- !user bob\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn remote_health_answers_for_cluster_members_only() {
    let server = TestServer::new();
    let of = async |member: &str| {
        let path = format!("/remote_health/{member}");
        let reply = server.send(&Method::GET, &path, &[], "").await;
        (reply.status, reply.header("conjur-health").to_owned(), reply.text())
    };
    let (status, word, text) = of("n1").await;
    assert_eq!((status, &*word), (StatusCode::OK, "OK"), "{text}");
    assert!(text.contains("\"role\":\"leader\""), "{text}");
    let (status, word, text) = of("n2").await;
    assert_eq!((status, &*word), (StatusCode::BAD_GATEWAY, "NOT OK"));
    assert_eq!(text, r#"{"ok":false,"role":"standby"}"#);
    let (status, _, text) = of("n3").await;
    assert_eq!(status, StatusCode::BAD_GATEWAY);
    assert!(!text.contains("10.0.0.3"), "the response must not show addresses: {text}");
    for stranger in ["n4", "127.0.0.1", "localhost:22", "n2%2F", "%00"] {
        let (status, ..) = of(stranger).await;
        assert!(matches!(status, StatusCode::NOT_FOUND | StatusCode::BAD_REQUEST), "{stranger}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_check_succeeds_for_the_configured_node_roles_only() {
    let leader_only =
        HealthyRoles { leader: true, standby: false, follower: false, passive: false };
    let server = TestServer::with_settings(|settings| settings.health_ok_for = leader_only);
    let ask = async |path: &str| {
        let request = Request::get(path).body(Body::empty()).unwrap();
        server.health_service.call(request, local_peer()).await.status()
    };
    let health = async || server.send(&Method::GET, "/health", &[], "").await;
    assert_eq!(health().await.status, StatusCode::OK);
    assert_eq!(ask("/health").await, StatusCode::OK);
    assert_eq!(ask("/health/leader").await, StatusCode::OK);

    *server.consensus.role.lock().unwrap() = RaftRole::Standby;
    let reply = health().await;
    assert_eq!(reply.status, StatusCode::BAD_GATEWAY);
    assert_eq!(
        reply.json()["ready"],
        true,
        "a standby is ready, although the check looks for a leader"
    );
    assert_eq!(ask("/health").await, StatusCode::BAD_GATEWAY);
    assert_eq!(ask("/health/ready").await, StatusCode::OK);
    assert_eq!(ask("/health/leader").await, StatusCode::SERVICE_UNAVAILABLE);
    for hidden in ["/", "/info", "/metrics", "/whoami", "/remote_health/n1", "/health/"] {
        assert_eq!(ask(hidden).await, StatusCode::NOT_FOUND, "{hidden} is not for plain HTTP");
    }
    server.app.drain();
    assert_eq!(
        ask("/health/ready").await,
        StatusCode::NOT_FOUND,
        "a draining node differs from an unhealthy one"
    );
    assert_eq!(ask("/health").await, StatusCode::BAD_GATEWAY);
    server.app.cancel_drain();
    assert_eq!(ask("/health/ready").await, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_without_a_quorum_is_not_ready() {
    let server = TestServer::new();
    for (age_ms, status) in [(900, StatusCode::OK), (1_100, StatusCode::SERVICE_UNAVAILABLE)] {
        *server.consensus.age.lock().unwrap() = Some(std::time::Duration::from_millis(age_ms));
        let reply = server.send(&Method::GET, "/health/ready", &[], "").await;
        assert_eq!(reply.status, status, "{}", reply.text());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voter_stays_ready_during_an_election_but_not_once_it_is_isolated() {
    let server = TestServer::new();
    for role in [RaftRole::Candidate, RaftRole::Standby] {
        *server.consensus.role.lock().unwrap() = role;
        for (age_ms, is_ready) in [(2_000, true), (4_000, false)] {
            *server.consensus.age.lock().unwrap() = Some(std::time::Duration::from_millis(age_ms));
            let ready = server.send(&Method::GET, "/health/ready", &[], "").await;
            assert_eq!(ready.status == StatusCode::OK, is_ready, "{role:?} after {age_ms} ms");
            let health = server.send(&Method::GET, "/health", &[], "").await.json();
            assert_eq!(
                (&health["ok"], &health["degraded"]),
                (&is_ready.into(), &(!is_ready).into())
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disabled_metrics_route_gets_404() {
    let server = TestServer::with_settings(|settings| settings.metrics = false);
    let reply = server.send(&Method::GET, "/metrics", &[], "").await;
    assert_eq!(
        (reply.status, reply.text()),
        (StatusCode::UNAUTHORIZED, "Authorization missing".to_owned())
    );
    let reply = server.send_as("demo/admin", &Method::GET, "/metrics", "").await;
    assert_eq!(reply.status, StatusCode::NOT_FOUND);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sealed_node_refuses_writes_and_reports_it_in_health() {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    let token = server.auth_header("demo/admin").await;
    server.cipher.store(None);
    let headers = [("authorization", token.as_str())];
    let reply = server.send(&Method::POST, "/secrets/demo/variable/x", &headers, "one").await;
    assert_eq!(reply.status, StatusCode::SERVICE_UNAVAILABLE);
    let reply = server.send(&Method::GET, "/health", &[], "").await;
    assert_eq!((reply.status, &reply.json()["sealed"]), (StatusCode::BAD_GATEWAY, &true.into()));
}
