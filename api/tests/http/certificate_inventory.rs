//! `/certificates`: listing the inventory while the log is being applied.

use std::fmt::Write as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use conclave_domain::model::audit::AuditTexts;
use conclave_domain::model::command::{Actor, Command};
use http::{Method, StatusCode};
use serde_json::json;

use crate::harness::TestServer;

const DECLARATIONS: usize = 20;
const READERS: usize = 4;
const BATCHES: u64 = 300;
const BATCH_RECORDS: u64 = 20;
/// Far more than the test needs on a busy machine.
const DEADLOCK_TIMEOUT: Duration = Duration::from_mins(2);

fn policy() -> String {
    let mut text = "- !host web\n".to_owned();
    for number in 0..DECLARATIONS {
        write!(
            text,
            "- !policy
  id: tls-{number}
  annotations: {{certificate/profile: corp/web, certificate/names: web.example.com}}
  body:
  - [!variable tls.crt, !variable tls.key, !variable ca.crt]
  - !permit {{role: !host /web, privileges: [read, execute], resource: !variable tls.key}}
"
        )
        .unwrap();
    }
    text
}

/// Applies batches of records in which the host fetches a key, as the audit job of a node does.
fn append_fetches(server: &TestServer) {
    let record = json!({
        "at": "2026-11-22T05:28:00.000Z", "request_id": "r", "priority": 86, "msgid": "fetch",
        "operation": "fetch", "result": "success", "user": "demo:host:web",
        "subject": {"resource": "demo:variable:tls-0/tls.key"}, "client_ip": "::1", "message": "m",
    });
    let records: Vec<String> = (0..BATCH_RECORDS).map(|_| record.to_string()).collect();
    server.append_audit_records(&records);
    for batch in 1..BATCHES {
        let (first, texts) = (1 + batch * BATCH_RECORDS, AuditTexts::compressed(&records));
        server.propose(Actor::Node, Command::ChainAudit { node: 1, first, lost: 0, texts });
    }
}

async fn list_while_appending() {
    let server = TestServer::with_settings(|settings| settings.request_time_max = DEADLOCK_TIMEOUT);
    server.load_policy("demo", &policy()).await;
    let list = async |server: &TestServer| {
        let reply = server.send_as("demo/admin", &Method::GET, "/certificates/demo", "").await;
        assert_eq!(reply.status, StatusCode::OK, "{}", reply.text());
        reply.json()
    };
    let is_done = AtomicBool::new(false);
    let runtime = tokio::runtime::Handle::current();
    thread::scope(|threads| {
        for _ in 0..READERS {
            threads.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    runtime.block_on(list(&server));
                }
            });
        }
        append_fetches(&server);
        is_done.store(true, Ordering::Relaxed);
    });
    let rows = list(&server).await["certificates"].take();
    assert_eq!(rows.as_array().unwrap().len(), DECLARATIONS);
    let fetched = rows.as_array().unwrap().iter().find(|row| row["policy"] == "tls-0").unwrap();
    assert_eq!(fetched["consumers"][0]["fetched_at"], "2026-11-22T05:28:00Z", "{fetched}");
}

#[tokio::test]
async fn first_listing_shows_the_fetches_of_a_certificate_that_is_still_being_issued() {
    let server = TestServer::new();
    server.load_policy("demo", &policy()).await;
    append_fetches(&server);
    let reply = server.send_as("demo/admin", &Method::GET, "/certificates/demo", "").await;
    assert!(reply.text().contains(r#""fetched_at":"2026-11-22T05:28:00Z""#), "{}", reply.text());
}

#[test]
fn listing_certificates_does_not_deadlock_with_apply() {
    // Deadlocked threads cannot be joined, so the test only waits for a message from them.
    let (finish, finished) = mpsc::channel();
    thread::spawn(move || {
        tokio::runtime::Runtime::new().unwrap().block_on(list_while_appending());
        finish.send(())
    });
    assert_eq!(finished.recv_timeout(DEADLOCK_TIMEOUT), Ok(()));
}
