//! `/audit`: who may search the audit records of an account, and which records are found.

use std::time::Duration;

use conclave_api_core::wire::time::parse_iso8601;
use conclave_domain::model::audit::{AuditCheckpoint, gap_text};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::records::Digest;
use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::harness::{Reply, TestServer};

const POLICY: &str = "\
- !user alice
- !user bob
- !variable x
- !webservice conjur/audit
- !permit {role: !user alice, privileges: [read], resource: !webservice conjur/audit}
";

fn audit_record(user: &str, resource: &str, at: usize) -> String {
    json!({
        "at": format!("2026-11-22T05:28:{:02}.123Z", at % 60), "request_id": format!("r{at}"),
        "priority": if at.is_multiple_of(2) { 86 } else { 84 }, "msgid": "fetch",
        "operation": "fetch", "result": if at.is_multiple_of(2) { "success" } else { "failure" },
        "user": user, "subject": {"resource": resource}, "client_ip": "::1", "message": "m",
    })
    .to_string()
}

/// A server whose audit chain has these records, in this order.
async fn server_with_records(records: &[String]) -> TestServer {
    // A long search is slow in a debug build.
    let server =
        TestServer::with_settings(|settings| settings.request_time_max = Duration::from_mins(1));
    server.load_policy("demo", POLICY).await;
    server.append_audit_records(records);
    server
}

fn record_numbers(reply: &Reply) -> Vec<u64> {
    assert_eq!(reply.status, StatusCode::OK, "{}", reply.text());
    let found = reply.json().as_array().unwrap().clone();
    let number = |one: &Value| one["sdata"]["meta@43868"]["number"].as_str()?.parse().ok();
    found.iter().map(|one| number(one).unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_role_and_resource_ids_assign_a_record_to_an_account() {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    let before = server.audit_records().len();
    let policy = "
- !variable {id: db, annotations: {'demo:cost-center': '1', 'demo:variable:x': '2'}}
- !group g
- !permit {role: !group g, privilege: 'demo:user:alice', resource: !variable db}
";
    server.load_policy("other", policy).await;
    for path in [
        "/resources/other?search=demo:variable:x",
        "/resources/other/variable/db?check&privilege=read&role=demo:g",
        "/roles/other/group/demo:user:alice?members",
        "/secrets/other/variable/db?version=demo:variable:x",
        // Only this request is about something in `demo`.
        "/secrets?variable_ids=demo:variable:x",
    ] {
        server.send_as("other/admin", &Method::GET, path, "").await;
    }
    let records = server.audit_records().split_off(before);
    server.append_audit_records(&records.iter().map(Value::to_string).collect::<Vec<_>>());

    let expected = [json!({"resource": "demo:variable:x"})];
    let page = server.send_as("demo/alice", &Method::GET, "/audit/records", "").await.json();
    let subjects = page["records"].as_array().unwrap().iter().map(|record| {
        serde_json::from_str::<Value>(record["text"].as_str().unwrap()).unwrap()["subject"].take()
    });
    assert_eq!(subjects.collect::<Vec<_>>(), expected);
    for path in ["/audit", "/audit/entities/demo:variable:x"] {
        let reply = server.send_as("demo/alice", &Method::GET, path, "").await;
        assert_eq!(record_numbers(&reply), [records.len() as u64], "{path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_search_filters_the_records_of_the_account() {
    let server = server_with_records(&[
        audit_record("demo:user:alice", "demo:variable:x", 1),
        audit_record("other:user:admin", "other:variable:x", 2),
        audit_record("demo:user:bob", "demo:variable:x", 3),
        audit_record("demo:user:bob", "demo:variable:y", 4),
        audit_record("demotic:user:a", "demotic:variable:x", 5),
        "{\"gap\":{\"version\":1,\"node\":7,\"from\":1,\"to\":2}}".to_owned(),
    ])
    .await;
    let ask = async |path: &str| server.send_as("demo/alice", &Method::GET, path, "").await;
    for (path, expected) in [
        ("/audit", &[4, 3, 1][..]),
        ("/audit?severity=4", &[3, 1]),
        ("/audit?facility=10;msgid=fetch&procid=r3", &[3]),
        ("/audit?subject%4043868/resource=demo:variable:x", &[3, 1]),
        ("/audit?action@43868/result=success", &[4]),
        ("/audit?limit=1&offset=1", &[3]),
        ("/audit?before=3", &[1]),
        ("/audit/resources/demo:variable:y", &[4]),
        ("/audit/entities/demo:user:bob", &[4, 3]),
        ("/audit/entities/demo%3Avariable%3Ax", &[3, 1]),
    ] {
        let reply = ask(path).await;
        assert_eq!(record_numbers(&reply), expected, "{path}");
    }
    let reply = ask("/audit?procid=r1").await;
    assert_eq!(
        reply.json()[0],
        json!({
            "facility": 10, "severity": 4, "timestamp": "2026-11-22T05:28:01.123Z",
            "appname": "conjur", "procid": "r1", "msgid": "fetch", "message": "m",
            "sdata": {
                "auth@43868": {"user": "demo:user:alice"},
                "subject@43868": {"resource": "demo:variable:x"},
                "client@43868": {"ip": "::1"},
                "action@43868": {"result": "failure", "operation": "fetch"},
                "meta@43868": {"node": "1", "sequence": "1", "number": "1"},
            },
        })
    );
    // No match, a role without records, and records of another account.
    for path in [
        "/audit?msgid=none",
        "/audit?hostname=n1",
        "/audit/roles/demo:user:bob",
        "/audit/resources/other:variable:x",
        "/audit?before=1",
    ] {
        assert_eq!(ask(path).await.status, StatusCode::NOT_FOUND, "{path}");
    }
    for path in ["/audit?limit=0", "/audit?limit=1001", "/audit?limit=x", "/audit?offset=-1"] {
        assert_eq!(ask(path).await.status, StatusCode::UNPROCESSABLE_ENTITY, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_search_needs_read_on_the_audit_webservice() {
    let server =
        server_with_records(&[audit_record("demo:user:alice", "demo:variable:x", 1)]).await;
    for (who, status) in [
        ("demo/admin", StatusCode::OK),
        ("demo/alice", StatusCode::OK),
        ("demo/bob", StatusCode::NOT_FOUND),
        ("other/admin", StatusCode::NOT_FOUND),
    ] {
        for path in ["/audit", "/audit/entities/demo:user:alice"] {
            let reply = server.send_as(who, &Method::GET, path, "").await;
            assert_eq!(reply.status, status, "{who}");
            assert_eq!(reply.text().contains("alice"), status == StatusCode::OK, "{who}");
        }
    }
    let permit =
        "- !permit {role: !user bob, privileges: [execute], resource: !webservice conjur/audit}";
    server.load_policy("demo", permit).await;
    let reply = server.send_as("demo/bob", &Method::GET, "/audit", "").await;
    assert_eq!((reply.status, reply.text().as_str()), (StatusCode::FORBIDDEN, ""));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn search_for_an_id_of_another_account_is_not_shown_to_that_account() {
    let server = TestServer::with_settings(|_| {});
    for account in ["demo", "other"] {
        server.load_policy(account, POLICY).await;
    }
    server.send_as("demo/alice", &Method::GET, "/audit?about=other:variable:x", "").await;
    server.append_audit_records(&[server.last_record().to_string()]);

    let own = server.send_as("demo/alice", &Method::GET, "/audit", "").await.json();
    assert_eq!(own[0]["sdata"]["subject@43868"]["query"], "?about=other:variable:x");
    let other = server.send_as("other/alice", &Method::GET, "/audit?paged=true", "").await.json();
    assert_eq!(other["records"], json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn account_that_is_created_again_under_a_slow_clock_sees_no_earlier_records() {
    let server = TestServer::new();
    server.load_policy("other", POLICY).await;
    let root = async |method, uri| server.send_as("!/admin", &method, uri, "").await;
    assert!(root(Method::DELETE, "/accounts/other").await.status.is_success());
    server.clock.set_back(Duration::from_secs(30));
    let created = root(Method::POST, "/accounts?id=other").await.json();
    let key = created["api_key"].as_str().unwrap().to_owned();
    server.api_keys.lock().unwrap().insert("other/admin".to_owned(), key);
    server.load_policy("other", &POLICY.replace("bob", "carol")).await;
    let mut records: Vec<_> = server.audit_records().iter().map(Value::to_string).collect();
    // A record that was still in another node's spool reaches the chain after the deletion.
    let late = records.iter().find(|record| record.contains("other:user:bob")).unwrap().clone();
    let deletion = records.iter().position(|record| record.contains(r#""remove""#)).unwrap();
    records.insert(deletion + 1, late);
    server.append_audit_records(&records);

    for path in ["/audit", "/audit/records"] {
        let text = server.send_as("other/alice", &Method::GET, path, "").await.text();
        assert!(text.contains("other:user:carol") && !text.contains("other:user:bob"), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_search_is_bounded_and_reports_where_it_stopped() {
    let mut records = vec![audit_record("demo:user:alice", "demo:variable:x", 1)];
    records.extend((2..=20_500).map(|at| audit_record("demo:user:bob", "demo:variable:x", at)));
    let server = server_with_records(&records).await;
    let ask = async |path: &str| server.send_as("demo/alice", &Method::GET, path, "").await;
    let reply = ask("/audit").await;
    assert_eq!(record_numbers(&reply), (19_501..=20_500).rev().collect::<Vec<_>>());
    assert_eq!(reply.header("x-conclave-audit-from"), "19501");
    // Older records are not reported as missing: the header says where the search stopped.
    let reply = ask("/audit?auth@43868/user=demo:user:alice").await;
    assert_eq!((record_numbers(&reply), reply.header("x-conclave-audit-from")), (vec![], "501"));
    let reply = ask("/audit?auth@43868/user=demo:user:alice&before=501").await;
    assert_eq!((record_numbers(&reply), reply.header("x-conclave-audit-from")), (vec![1], "1"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexed_search_finds_an_old_record_with_one_request() {
    let mut records = vec![audit_record("demo:host:web", "demo:variable:y", 1)];
    records.extend((2..=27_100).map(|at| audit_record("demo:user:bob", "demo:variable:x", at)));
    let server = server_with_records(&records).await;
    while server.state.compact_audit_chain().unwrap() {}
    let ask = async |path: &str| server.send_as("demo/alice", &Method::GET, path, "").await;
    for path in [
        "/audit?auth@43868/user=demo:host:web",
        "/audit?subject@43868/resource=demo:variable:y",
        "/audit?user=host/web&subject=y",
        "/audit/resources/demo:variable:y",
        "/audit/entities/demo:variable:y",
        "/audit/entities/demo:host:web",
    ] {
        assert_eq!(record_numbers(&ask(path).await), [1], "{path}");
    }
    for (query, count) in
        [("subject=variable:y", 1), ("subject=group:y", 0), ("since=2026-11-23", 0)]
    {
        let page = ask(&format!("/audit/records?{query}")).await.json();
        assert_eq!(
            (page["records"].as_array().unwrap().len(), &page["next"]),
            (count, &Value::Null),
            "{query}"
        );
    }

    let (hash, at) = (Digest([0; 32]), parse_iso8601("2026-11-23").unwrap());
    let checkpoint = AuditCheckpoint { number: 27_100, hash, at, key: [0; 32], signature: [0; 64] };
    server.propose(Actor::Node, Command::CheckpointAudit { checkpoint });
    server.propose(Actor::Node, Command::TrimAudit { first: 5, base: hash });
    for (second, has_gaps) in [(1, json!(true)), (6, Value::Null)] {
        let page = ask(&format!("/audit?paged=true&subject=y&since=2026-11-22T05:28:0{second}Z"))
            .await
            .json();
        assert_eq!((&page["records"], &page["has_gaps"]), (&json!([]), &has_gaps), "{second}");
        let page = ask(&format!("/audit/records?subject=y&since=2026-11-22T05:28:0{second}Z"))
            .await
            .json();
        assert_eq!(page["has_expired"], has_gaps, "{second}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_search_reports_gaps_only_in_its_time_range() {
    let at = parse_iso8601("2026-11-23").unwrap();
    let checkpoint =
        AuditCheckpoint { number: 1, hash: Digest([0; 32]), at, key: [0; 32], signature: [0; 64] };
    let server = server_with_records(&[gap_text(7, 1, 2), checkpoint.to_text()]).await;
    for (since, has_gaps) in [("2026-11-23", json!(true)), ("2026-11-24", Value::Null)] {
        let path = format!("/audit?paged=true&since={since}");
        let page = server.send_as("demo/alice", &Method::GET, &path, "").await.json();
        assert_eq!((&page["has_gaps"], &page["next"]), (&has_gaps, &Value::Null), "{since}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_search_filters_by_time_and_words() {
    let records: Vec<String> =
        (1..=5).map(|at| audit_record("demo:user:bob", "demo:variable:x", at)).collect();
    let server = server_with_records(&records).await;
    let search = async |query: &str| {
        server.send_as("demo/alice", &Method::GET, &format!("/audit?{query}"), "").await
    };
    let times = "since=2026-11-22T05:28:02Z&until=2026-11-22T06:28:04%2B01:00";
    assert_eq!(record_numbers(&search(times).await), [3, 2]);
    assert_eq!(record_numbers(&search("words=M+::1").await).len(), 5);
    let none = json!({"records": [], "next": null, "searched_back_to": "2026-11-22T05:28:01.123Z"});
    for query in ["words=m+other", "except=list,fetch", "since=2026-11-23"] {
        assert_eq!(search(&format!("{query}&paged=true")).await.json(), none, "{query}");
    }
    assert_eq!(search("limit=2&paged=true").await.json()["next"], 4);
    assert!(search("since=yesterday").await.text().contains("use a date or timestamp such as"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_name_the_topics_that_the_caller_may_read() {
    let own = audit_record("demo:user:bob", "demo:variable:x", 1);
    let foreign = audit_record("other:user:bob", "other:variable:x", 1);
    for (who, record, topics) in [
        ("demo/alice", own.clone(), json!(["audit"])),
        ("demo/alice", own.replace("fetch", "audit"), json!([])),
        ("demo/alice", foreign, json!([])),
    ] {
        let server = TestServer::new();
        server.load_policy("demo", POLICY).await;
        let after = async |last: &Value, wait: u8| {
            let path = format!(
                "/changes?wait={wait}&after={}",
                last["cursor"].as_str().unwrap_or_default()
            );
            server.send_as(who, &Method::GET, &path, "").await.json()
        };
        let first = after(&Value::Null, 25).await;
        server.append_audit_records(&[record]);
        let second = after(&first, 0).await;
        assert_eq!(second["topics"], topics, "{who}");
        let (third, ()) =
            tokio::join!(after(&second, 25), server.load_policy("demo", "- !variable y"));
        assert_eq!(third["topics"], json!(["policy"]));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_reveal_nothing_to_a_caller_without_privileges() {
    let server = server_with_records(&[audit_record("demo:user:bob", "demo:variable:x", 1)]).await;
    let reply = server.send_as("demo/bob", &Method::GET, "/changes?wait=0&after=0.0.0.0", "").await;
    assert_eq!(reply.json(), json!({"cursor": "0.0.0.0", "topics": []}));
}
