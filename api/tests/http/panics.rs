//! A handler that panics: the client gets 500, and the audit log says what was tried.

use axum::body::Body;
use http::{Method, Request, StatusCode};

use super::harness::TestServer;

const PATH: &str = "/secrets/demo/variable/x";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn panicking_handler_returns_500_and_leaves_an_audit_record() {
    let server = TestServer::new();
    server.load_policy("demo", "- !variable x\n").await;
    assert!(server.send_as("demo/admin", &Method::POST, PATH, "1").await.status.is_success());
    let token = server.auth_header("demo/admin").await;
    // Whoever needs a lock that somebody held in a panic, panics too.
    let consensus = server.consensus.clone();
    let poisoning = std::thread::spawn(move || {
        let _held = (consensus.last_proposal.lock(), consensus.read_barrier_fails.lock());
        panic!("poisons the locks of the test's consensus");
    });
    assert!(poisoning.join().is_err());
    for (method, operation) in [(Method::POST, "update"), (Method::GET, "fetch")] {
        let before = server.audit_records().len();
        let request = Request::builder().method(method).uri(PATH).header("authorization", &token);
        // Not sent by the harness, which accepts only documented responses.
        let request = request.body(Body::from("2")).unwrap();
        let reply = server.send_unchecked(request).await;
        assert_eq!(reply.status(), StatusCode::INTERNAL_SERVER_ERROR, "{operation}");
        let records = server.audit_records().split_off(before);
        let record = records.iter().find(|record| record["operation"] == operation);
        let record = record.unwrap_or_else(|| panic!("{operation}: {records:?}"));
        assert_eq!(record["result"], "failure");
        let subject = &record["subject"];
        assert!(subject["resource"] == "demo:variable:x" || subject["path"] == PATH, "{record}");
    }
}
