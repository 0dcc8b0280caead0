//! The event stream and its long poll.

use std::time::Duration;

use axum::body::Body;
use conclave_api_core::capacity::{Client, Lane, Share};
use conclave_api_core::outage::Outage;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::feature_level::JOURNAL;
use conclave_domain::model::site::SiteCommand;
use futures::FutureExt as _;
use http::{Method, Request};
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpSocket;

use crate::harness::console::{self, PAGE};
use crate::harness::{Reply, TestServer};

const ADMIN: &str = "demo/admin";
const AUDITOR: &str = "demo/auditor";
const WEB: &str = "demo/host/web";
const POLICY: &str = "
- !user auditor
- !webservice conjur/audit
- !permit {role: !user auditor, privilege: read, resource: !webservice conjur/audit}
- !host web
- !group readers
- !variable app/a
- !variable apple
- !permit {role: !host web, privilege: execute, resource: !variable app/a}
- !permit {role: !group readers, privilege: read, resource: !variable apple}
";

async fn start() -> TestServer {
    let server = TestServer::with_settings(|settings| settings.waiting_per_client_max = 4);
    server.load_policy("demo", POLICY).await;
    server
}

async fn patch(server: &TestServer, text: &str) {
    let reply =
        server.send_as(ADMIN, &Method::PATCH, "/policies/demo/policy/root", text.to_owned()).await;
    assert_eq!(reply.status, 201, "{}", reply.text());
}

fn variables(prefix: &str, count: usize) -> String {
    (0..count).map(|number| format!("- !variable {prefix}/{number}")).collect::<Vec<_>>().join("\n")
}

fn cursor(index: u64) -> String {
    format!("01234567.{index}")
}

async fn poll(server: &TestServer, who: &str, query: &str) -> Reply {
    let token = server.auth_header(who).await;
    let headers = [("authorization", token.as_str()), ("accept", "application/json")];
    server.send(&Method::GET, &format!("/events?{query}"), &headers, "").await
}

/// The data of all `change` messages after an index.
async fn changes(server: &TestServer, who: &str, after: u64) -> Vec<Value> {
    let query = format!("after={after}&until={}", server.state.applied_index());
    let mut messages = Stream::open(server, who, &query).await.rest().await;
    assert_eq!(messages.pop().unwrap()["data"]["reason"], "until");
    messages.iter().filter(|one| one["event"] == "change").map(|one| one["data"].clone()).collect()
}

struct Stream {
    body: Body,
    text: String,
}

impl Stream {
    async fn open(server: &TestServer, who: &str, query: &str) -> Self {
        let token = server.auth_header(who).await;
        Self::request(server, &format!("/events?{query}"), &[("authorization", &token)]).await
    }

    async fn request(server: &TestServer, uri: &str, headers: &[(&str, &str)]) -> Self {
        let request = headers
            .iter()
            .fold(Request::get(uri), |request, (name, value)| request.header(*name, *value));
        let response = server.send_unchecked(request.body(Body::empty()).unwrap()).await;
        assert_eq!(response.status(), 200);
        assert_eq!(response.headers()["content-type"], "text/event-stream");
        let mut stream = Self { body: response.into_body(), text: String::new() };
        stream.expect("progress").await;
        stream
    }

    async fn next(&mut self) -> Option<Value> {
        while !self.text.contains("\n\n") {
            let data = self.body.frame().await?.unwrap().into_data().unwrap();
            self.text += str::from_utf8(&data).unwrap();
        }
        let text: String = self.text.drain(..self.text.find("\n\n").unwrap() + 2).collect();
        let mut message: Value = text.lines().filter_map(|line| line.split_once(": ")).collect();
        message["data"] = message["data"].as_str().unwrap().parse().unwrap();
        Some(message)
    }

    async fn expect(&mut self, event: &str) -> Value {
        let message = self.next().await.unwrap();
        assert_eq!(message["event"], event, "{message}");
        message
    }

    async fn expect_end(mut self, reason: &str) {
        assert_eq!(self.expect("end").await["data"]["reason"], reason);
        assert_eq!(self.next().await, None);
    }

    async fn rest(mut self) -> Vec<Value> {
        let mut messages = Vec::new();
        while let Some(message) = self.next().await {
            messages.push(message);
        }
        messages
    }
}

#[tokio::test]
async fn write_wakes_each_kind_of_watcher_and_carries_no_value() {
    let server = start().await;
    let mut streams = Vec::new();
    for (who, query) in [(WEB, ""), (ADMIN, "prefix=app"), (ADMIN, "resource=variable:app/a")] {
        streams.push(Stream::open(&server, who, query).await);
    }
    let mut auditor = Stream::open(&server, AUDITOR, "event=secret-version-added").await;
    for version in 1..=3 {
        for id in ["apple", "app/a"] {
            server.set_variable(id, &format!("canary-{version}")).await;
            assert_eq!(auditor.expect("change").await["data"]["role"], "demo:user:admin");
        }
        for stream in &mut streams {
            let message = stream.expect("change").await;
            assert_eq!(message["id"], cursor(server.state.applied_index()));
            let event = json!({"event": "secret-version-added", "resource": "demo:variable:app/a", "version": version});
            assert_eq!(message["data"]["events"], json!([event]));
        }
    }
    let records = server.audit_records();
    assert_eq!(records.iter().filter(|record| record.to_string().contains("/events")).count(), 4);
}

#[tokio::test]
async fn load_is_one_message_which_is_truncated_if_large() {
    let server = start().await;
    let after = server.state.applied_index();
    server.load_policy("demo", &variables("few", 50)).await;
    server.load_policy("demo", &variables("many", 5_000)).await;
    let [few, many] = changes(&server, AUDITOR, after).await.try_into().unwrap();
    assert_eq!(few["events"].as_array().unwrap().len(), 51);
    assert!(!few.to_string().contains("sha256"));
    assert_eq!(
        json!([many["truncated"], many["count"], many["events"]]),
        json!([true, 5_001, null])
    );
    assert!(changes(&server, WEB, after).await.is_empty());
}

/// Takes all places of a lane.
pub(crate) fn occupy(server: &TestServer, lane: Lane) -> Vec<Share> {
    let quota = server.app.capacity.scans(lane);
    let clients = (0..).map(|number: u32| Client::new(None, number.to_be_bytes().into()));
    clients.map_while(|client| quota.acquire(client).now_or_never().flatten()).collect()
}

#[tokio::test]
async fn watchers_audit_searches_and_revocations_do_not_wait_for_each_other() {
    let server = start().await;
    let after = server.state.applied_index();
    server.load_policy("demo", &variables("many", 300)).await;
    let search = |uri| server.send_as(AUDITOR, &Method::GET, uri, "");
    let searches = ["/audit?paged=true", "/audit/records", "/history"];

    let general = occupy(&server, Lane::General);
    assert_eq!(changes(&server, AUDITOR, after).await.len(), 1);
    for uri in searches {
        assert_eq!(search(uri).await.status, 200, "{uri}");
    }
    drop(general);

    let _others = [Lane::Watchers, Lane::Audit].map(|lane| occupy(&server, lane));
    patch(&server, "- !deny {role: !host web, privilege: execute, resource: !variable app/a}")
        .await;
    tokio::time::pause();
    assert_eq!(poll(&server, AUDITOR, &format!("after={after}")).await.status, 503);
    for uri in searches {
        assert_eq!(search(uri).await.status, 503, "{uri}");
    }
}

#[tokio::test]
async fn watchers_that_are_behind_get_their_own_part_of_a_large_entry() {
    let server = start().await;
    let _keeps_decoded_entries = Stream::open(&server, WEB, "prefix=nothing").await;
    let after = server.state.applied_index();
    server.set_variable("app/a", "before").await;
    let permits = "
- !variable many/1/child
- !webservice many/1
- !permit {role: !host web, privilege: read, resources: [!variable many/1, !variable many/10]}
- !permit {role: !group readers, privilege: read, resource: !variable many/1}
- !grant {role: !group readers, member: !host web}";
    server.load_policy("demo", &(variables("many", 300) + permits)).await;
    server.set_variable("app/a", "after").await;
    let until = server.state.applied_index();
    let (one, ten, child) = ("variable:many/1", "variable:many/10", "variable:many/1/child");
    let written = "variable:app/a";
    for (who, filter, expected) in [
        (WEB, "event=resource-added&event=secret-version-added", vec![written, written, one, ten]),
        (WEB, "prefix=many&event=permission-added", vec![one, one, ten]),
        (WEB, "prefix=many/1", vec![one; 3]),
        (WEB, "resource=variable:many/2", vec![]),
        (
            AUDITOR,
            "prefix=many/1&resource=variable:many/1&resource=variable:many/10&event=resource-added",
            vec![one, child, ten, "webservice:many/1"],
        ),
    ] {
        let query = format!("after={after}&until={until}&{filter}");
        let messages = Stream::open(&server, who, &query).await.rest().await;
        let events = messages.iter().filter_map(|one| one["data"]["events"].as_array()).flatten();
        let mut ids: Vec<_> =
            events.map(|event| &event["resource"].as_str().unwrap()["demo:".len()..]).collect();
        ids.sort_unstable();
        assert_eq!(ids, expected, "{who} {filter}");
        let access_changes = messages.iter().filter(|one| one["event"] == "access-changed");
        assert_eq!(access_changes.count(), usize::from(who == WEB), "{who} {filter}");
    }
}

#[tokio::test]
async fn only_auditors_get_everything_and_other_accounts_nothing() {
    let server = start().await;
    let after = server.state.applied_index();
    server.set_variable("app/a", "x").await;
    server.set_variable("apple", "x").await;
    let [own] = changes(&server, WEB, after).await.try_into().unwrap();
    assert_eq!(own.as_object().unwrap().len(), ["index", "at", "events"].len());
    assert_eq!(changes(&server, AUDITOR, after).await.len(), 2);
    assert!(changes(&server, "other/admin", after).await.is_empty());
}

#[tokio::test]
async fn open_stream_follows_revocations_and_grants() {
    let server = start().await;
    let mut stream = Stream::open(&server, WEB, "").await;
    patch(&server, "- !deny {role: !host web, privilege: execute, resource: !variable app/a}")
        .await;
    server.set_variable("app/a", "x").await;
    stream.expect("access-changed").await;
    patch(&server, "- !grant {role: !group readers, member: !host web}").await;
    stream.expect("access-changed").await;
    for value in ["1", "2"] {
        server.set_variable("apple", value).await;
        assert_eq!(
            stream.expect("change").await["data"]["events"][0]["resource"],
            "demo:variable:apple"
        );
    }
}

#[tokio::test]
async fn open_stream_follows_the_variables_and_members_of_a_folder_permit() {
    for (folder, outside) in [
        ("shop", "shopping"),
        ("shop/prod/./*", "shop/prod/key"),
        ("shop/prod/db/.", "shop/prod/db/old/key"),
    ] {
        follow_folder_permit(folder, outside).await;
    }
}

async fn follow_folder_permit(folder: &str, outside: &str) {
    let server = start().await;
    let permit =
        format!("- !permit {{role: !group readers, privilege: read, resource: !folder {folder}}}");
    patch(&server, &permit).await;
    let mut streams = Vec::new();
    for query in ["", "resource=folder:shop/prod/"] {
        streams.push(Stream::open(&server, WEB, query).await);
    }
    let mut expect = async |message: &str, event: Option<&str>| {
        for stream in &mut streams {
            assert_eq!(stream.expect(message).await["data"]["events"][0]["event"].as_str(), event);
        }
    };
    patch(&server, "- !grant {role: !group readers, member: !host web}").await;
    expect("access-changed", None).await;
    patch(&server, &format!("- [!variable shop/prod/db/key, !variable {outside}]")).await;
    expect("change", Some("resource-added")).await;
    for value in ["1", "2"] {
        server.set_variable(outside, value).await;
        server.set_variable("shop/prod/db/key", value).await;
        expect("change", Some("secret-version-added")).await;
    }
    patch(&server, "- !delete {record: !variable shop/prod/db/key}").await;
    expect("access-changed", None).await;
    patch(&server, "- !revoke {role: !group readers, member: !host web}").await;
    expect("access-changed", None).await;
}

#[tokio::test]
async fn folder_permit_is_one_event_for_those_who_see_the_folder() {
    let server = start().await;
    let reader = "
- !policy zoo/3
- !permit {role: !host web, privilege: read, resources: [!policy zoo/3, !folder web/logs]}";
    server.load_policy("demo", reader).await;
    let after = server.state.applied_index();
    let permits = "
- !permit {role: !host web, privilege: read, resource: !folder web}
- !permit {role: !group readers, privilege: read, resources: [!folder web/logs, !folder app]}";
    // With so many folders, only those on the watcher's own paths are checked.
    let many: Vec<_> = (0..80).map(|number| format!("!folder zoo/{number}")).collect();
    let many = many.join(", ");
    let many =
        format!("- !permit {{role: !group readers, privilege: read, resources: [{many}]}}\n");
    server.load_policy("demo", &(many + &variables("app", 40) + permits)).await;
    let until = server.state.applied_index();
    for (who, filter, expected) in [
        (WEB, "", vec!["web", "web/logs", "zoo/3"]),
        (WEB, "prefix=app", vec![]),
        (AUDITOR, "prefix=web/cache", vec!["web"]),
        (AUDITOR, "resource=variable:app/a", vec!["app"]),
        (AUDITOR, "resource=folder:web&resource=folder:web/logs", vec!["web", "web/logs"]),
    ] {
        let query = format!("after={after}&until={until}&event=permission-added&{filter}");
        let messages = Stream::open(&server, who, &query).await.rest().await;
        let events = messages.iter().filter_map(|one| one["data"]["events"].as_array()).flatten();
        let mut paths: Vec<_> = events
            .map(|event| event["resource"].as_str().unwrap().strip_prefix("demo:folder:").unwrap())
            .collect();
        paths.sort_unstable();
        assert_eq!(paths, expected, "{who} {filter}");
    }
}

#[tokio::test]
async fn deletion_lists_its_grants_and_only_the_last_message_has_the_cursor() {
    let server = start().await;
    let mut admin = Stream::open(&server, ADMIN, "event=permission-removed").await;
    let mut web = Stream::open(&server, WEB, "prefix=nothing").await;
    patch(&server, "- !delete {record: !variable app/a}").await;
    let change = admin.expect("change").await;
    assert_eq!(change["data"]["events"].as_array().unwrap().len(), 1);
    assert_eq!(change["data"]["events"][0]["role"], "demo:host:web");
    assert_eq!(change["id"], Value::Null);
    for stream in [&mut admin, &mut web] {
        assert_eq!(
            stream.expect("access-changed").await["id"],
            cursor(server.state.applied_index())
        );
    }
}

#[tokio::test]
async fn progress_moves_the_cursor_of_an_idle_stream() {
    let server = start().await;
    let mut stream = Stream::open(&server, WEB, "").await;
    server.set_variable("apple", "x").await;
    tokio::time::pause();
    assert_eq!(stream.expect("progress").await["id"], cursor(server.state.applied_index()));
}

#[tokio::test]
async fn unusable_cursors_and_filters_are_refused() {
    let without_journal = TestServer::at_level(JOURNAL - 1, |_| {});
    assert_eq!(poll(&without_journal, ADMIN, "").await.status, 503);
    let server = start().await;
    let oldest = server.state.applied_index();
    server.set_variable("app/a", "x").await;
    server.propose(Actor::Node, Command::ForgetHistory { before: oldest + 1 });
    for (after, reason) in [(cursor(oldest - 1), "compacted"), ("ffffffff.999".into(), "diverged")]
    {
        let reply = poll(&server, WEB, &format!("after={after}")).await;
        assert_eq!(reply.status, 410);
        assert_eq!(reply.json()["reason"], reason);
        assert_eq!(reply.json()["oldest"], cursor(oldest));
    }
    for query in [
        "after=",
        "after=x",
        "after=.1",
        "after=01234567.-1",
        "until=x",
        "event=x",
        "resource=x",
        "resource=other:variable:x",
    ] {
        assert_eq!(poll(&server, WEB, query).await.status, 422, "{query}");
    }
    assert_eq!(poll(&server, WEB, "after=999").await.status, 503);
    let (token, id) = (server.auth_header(WEB).await, cursor(oldest));
    let headers = [("authorization", token.as_str()), ("last-event-id", &id)];
    Stream::request(&server, "/events?after=0", &headers).await.expect("change").await;
}

#[tokio::test]
async fn stream_ends_when_its_caller_or_node_may_no_longer_be_used() {
    let server = start().await;
    let stream = Stream::open(&server, WEB, "").await;
    server.clock.advance(Duration::from_hours(24));
    server.set_variable("app/a", "x").await;
    stream.expect_end("token-expired").await;

    let stream = Stream::open(&server, WEB, "").await;
    patch(&server, "- !delete {record: !host web}").await;
    stream.expect_end("forbidden").await;

    let stream = Stream::open(&server, ADMIN, "").await;
    server.app.drain();
    stream.expect_end("draining").await;
    assert_eq!(poll(&server, ADMIN, "").await.status, 503);
    server.app.cancel_drain();

    let stream = Stream::open(&server, ADMIN, "").await;
    *server.consensus.age.lock().unwrap() = Some(Duration::MAX);
    tokio::time::pause();
    stream.expect_end("stale").await;
}

#[tokio::test]
async fn logout_ends_the_stream_of_a_console_session() {
    let server = start().await;
    let login = json!({"login": "admin", "password": server.api_key(ADMIN)});
    let cookie = console::cookie(&console::log_in(&server, &login).await);
    let headers = [&PAGE[..], &[("cookie", cookie.as_str())]].concat();
    let stream = Stream::request(&server, "/ui/api/events", &headers).await;
    console::send(&server, &Method::DELETE, "/ui/session", &headers, &Value::Null).await;
    server.set_variable("app/a", "x").await;
    stream.expect_end("forbidden").await;
}

#[tokio::test]
async fn long_poll_waits_for_a_change_and_ends_with_a_cursor() {
    let server = start().await;
    let first = poll(&server, WEB, "").await.json();
    let query = format!("after={}", first[0]["id"].as_str().unwrap());
    let write = async {
        server.set_variable("apple", "x").await;
        server.set_variable("app/a", "x").await;
    };
    let messages = tokio::join!(poll(&server, WEB, &query), write).0.json();
    assert_eq!(messages[0]["data"]["events"][0]["resource"], "demo:variable:app/a");
    assert_eq!(messages[1]["event"], "progress");
    assert_eq!(messages[1]["id"], cursor(server.state.applied_index()));
}

#[tokio::test]
async fn client_that_never_reads_is_disconnected_and_frees_its_place() {
    let server = start().await;
    let after = server.state.applied_index();
    for load in 0..8 {
        server.load_policy("demo", &variables(&format!("{load:0200}"), 520)).await;
    }
    let [listener, client] = [(); 2].map(|()| TcpSocket::new_v4().unwrap());
    listener.set_send_buffer_size(4_096).unwrap();
    listener.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let (address, listener) = (listener.local_addr().unwrap(), listener.listen(1).unwrap());
    tokio::spawn(conclave_api::serve_plain(
        listener,
        server.service.clone(),
        std::future::pending(),
    ));
    let mut client = client.connect(address).await.unwrap();
    let token = server.auth_header(ADMIN).await;
    let request = format!(
        "GET /events?after={after} HTTP/1.1\r\nhost: localhost\r\nauthorization: {token}\r\n\r\n"
    );
    client.write_all(request.as_bytes()).await.unwrap();
    client.read_u8().await.unwrap();

    let mut others = Vec::new();
    for _ in 0..3 {
        others.push(Stream::open(&server, ADMIN, "").await);
    }
    let surplus = Request::get("/events").header("authorization", &token).body(Body::empty());
    assert_eq!(server.send_unchecked(surplus.unwrap()).await.status(), 429);
    server.set_variable("app/a", "x").await;
    others[0].expect("change").await;

    tokio::time::pause();
    for _ in 0..6 {
        for other in &mut others {
            other.next().await.unwrap();
        }
    }
    tokio::time::resume();
    Stream::open(&server, ADMIN, "").await;
    let mut received = Vec::new();
    client.read_to_end(&mut received).await.unwrap();
    assert!(!received.ends_with(b"\r\n0\r\n\r\n"), "the response was completed");
}

#[tokio::test]
async fn promotion_ends_streams_and_invalidates_the_cursors_of_the_old_timeline() {
    let server = start().await;
    let promoted = server.promoted_copy();
    let common = server.state.applied_index();
    server.set_variable("app/a", "lost").await;
    let stream = Stream::open(&server, WEB, "").await;
    server.set_outage(Some(Outage::Fenced));
    stream.expect_end("stale").await;
    server.set_outage(None);

    // Its position has the same index as the promotion.
    let stream = Stream::open(&server, WEB, "").await;
    promoted.set_variable("app/a", "new").await;
    server.install_snapshot_of(&promoted);
    stream.expect_end("diverged").await;
    let oldest = format!("abababab.{}", common + 1);
    for (after, common_index) in [
        (cursor(common), Some(common)),
        (cursor(common + 1), Some(common)),
        (common.to_string(), None),
        ((common + 2).to_string(), Some(common)),
        (format!("ffffffff.{common}"), None),
    ] {
        let reply = poll(&server, WEB, &format!("after={after}")).await;
        assert_eq!(reply.status, 410, "{after}");
        assert!(reply.text().contains("diverged") && reply.text().contains(&oldest));
        assert_eq!(reply.json()["common_index"].as_u64(), common_index, "{after}");
    }
    let messages = poll(&server, WEB, &format!("after={oldest}")).await.json();
    assert_eq!(messages[0]["event"], "change");
    assert_eq!(messages[0]["id"], format!("abababab.{}", server.state.applied_index()));
}

#[tokio::test]
async fn site_events_require_access_to_the_cluster() {
    let server = start().await;
    let mut settings = conclave_api::Settings::clone(&server.app.settings());
    settings.cluster_accounts = vec![conclave_domain::types::id::AccountName::new("demo").unwrap()];
    server.app.change_settings(settings).unwrap();
    server.load_policy("demo", "- !webservice conjur/cluster").await;
    let before = server.state.applied_index();
    server.propose(Actor::Node, Command::Sites(SiteCommand::Name("a".into())));
    assert_eq!(
        changes(&server, ADMIN, before).await[0]["events"],
        json!([{"event": "site-named", "site": "a"}])
    );
    for who in [WEB, AUDITOR] {
        assert!(changes(&server, who, before).await.is_empty(), "{who}");
    }
}
