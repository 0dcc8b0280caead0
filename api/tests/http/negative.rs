//! Requests that must be refused, listed in `tables/negative.txt`, and refusals that must not
//! differ in content or cost.

use std::collections::HashMap;

use http::Method;

use crate::harness::request_text::{authorization, expand_placeholders};
use crate::harness::{Reply, TestServer, basic_header};
use crate::mocks::sts::MockSts;

/// A secret value that must never appear in a refusal.
const CANARY: &str = "canary-4711";
/// The same for the credentials of an issuer.
const ISSUER_SECRET: &str = "canary4711+canary4711+canary4711+canary4";

const POLICY: &str = r#"
- !user nobody
- !user
  id: reader
  public_keys: ["ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI laptop"]
- !user executor
- !user updater
- !user creator
- !user changer
- !user owner
- !group team
- !variable secret
- !policy
  id: app
  owner: !user owner
  body:
  - !variable pw
  - !variable empty
  - !variable {id: theirs, owner: !group /team}
  - !host web
  - !host {id: fenced, restricted_to: [10.1.0.0/16]}
  - !webservice
  - !layer machines
  - !group crew
  - !policy inner
  - !host-factory {id: hf, layers: [!layer machines]}
  - !permit {role: !user /reader, privileges: [read], resources: [!variable pw, !host web, !group crew, !host-factory hf]}
  - !permit {role: !user /executor, privileges: [execute], resources: [!variable pw, !variable empty]}
  - !permit {role: !user /updater, privileges: [update], resource: !variable pw}
- !permit {role: !user reader, privileges: [read], resource: !policy app}
- !permit {role: !user creator, privileges: [create], resource: !policy app}
- !permit {role: !user changer, privileges: [update], resource: !policy app}
"#;

const ISSUERS_POLICY: &str = "
- !permit {role: !user reader, privileges: [read], resource: !policy conjur/issuers}
- !permit {role: !user creator, privileges: [create], resource: !policy conjur/issuers}
- !permit {role: !user executor, privileges: [use], resource: !policy conjur/issuers/aws}
- !variable {id: data/dynamic/x, annotations: {dynamic/issuer: aws}}
- !permit {role: !user executor, privileges: [execute], resource: !variable data/dynamic/x}
- !permit {role: !user updater, privileges: [update], resource: !variable data/dynamic/x}
- !policy
  id: data/own
  body:
  - !permit {role: !user /executor, privileges: [create], resource: !policy}
  - !permit {role: !user /creator, privileges: [create], resource: !policy}
";

async fn start_server(sts: &MockSts) -> TestServer {
    let server = TestServer::with_settings(|settings| {
        settings.failures_max = u32::MAX;
        settings.request_time_max = std::time::Duration::from_mins(1);
        settings.clouds.sts_uri = Some(sts.url.clone());
    });
    server.load_policy("demo", POLICY).await;
    let issuer = format!(
        r#"{{"id": "aws", "type": "aws", "max_ttl": 3000, "data":
           {{"access_key_id": "AKIAIOSFODNN7EXAMPLE", "secret_access_key": "{ISSUER_SECRET}"}}}}"#
    );
    let reply = server.send_as("demo/admin", &Method::POST, "/issuers/demo", issuer).await;
    assert_eq!(reply.status, 201, "{}", reply.text());
    server.load_policy("demo", ISSUERS_POLICY).await;
    for variable in ["app%2Fpw", "app%2Ftheirs", "secret"] {
        let uri = format!("/secrets/demo/variable/{variable}");
        let reply = server.send_as("demo/admin", &Method::POST, &uri, CANARY).await;
        assert_eq!(reply.status, 201, "{}", reply.text());
    }
    let password = basic_header("reader", &server.api_key("demo/reader"));
    let headers = [("authorization", password.as_str())];
    let reply =
        server.send(&Method::PUT, "/authn/demo/password", &headers, "Correct-HORSE-1").await;
    assert_eq!(reply.status, 204, "{}", reply.text());
    for (name, cidr) in [("hf", ""), ("hf-fenced", "&cidr[]=10.1.0.0/16")] {
        let uri = format!(
            "/host_factory_tokens?host_factory=demo:host_factory:app/hf&expiration=2050-12-31{cidr}"
        );
        let reply = server.send_as("demo/admin", &Method::POST, &uri, "").await;
        let token = reply.json()[0]["token"].as_str().unwrap().to_owned();
        server.api_keys.lock().unwrap().insert(name.to_owned(), token);
    }
    server
}

struct RefusedCase<'a> {
    line: usize,
    text: &'a str,
    status: u16,
    method: Method,
    uri: String,
    credentials: &'a str,
    headers: Vec<(String, String)>,
    peer: String,
    body: Vec<u8>,
    expected_text: Option<&'a str>,
}

/// Replaces the escapes in a body.
fn unescape(text: &str) -> Vec<u8> {
    let mut out = Vec::new();
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        if byte != b'\\' {
            out.push(byte);
            continue;
        }
        out.push(match bytes.next().unwrap() {
            b'n' => b'\n',
            b't' => b'\t',
            b'0' => 0,
            b'\\' => b'\\',
            b'x' => {
                let digits = [bytes.next().unwrap(), bytes.next().unwrap()];
                u8::from_str_radix(std::str::from_utf8(&digits).unwrap(), 16).unwrap()
            }
            other => panic!("unknown escape \\{}", char::from(other)),
        });
    }
    out
}

fn parse_case<'a>(server: &TestServer, line: usize, text: &'a str) -> RefusedCase<'a> {
    let (rest, expected_text) = match text.rsplit_once(" => ") {
        Some((rest, expected_text)) => (rest, Some(expected_text)),
        None => (text, None),
    };
    let (rest, body) = rest.split_once(" < ").unwrap_or((rest, ""));
    let block = rest.match_indices(" {").find(|(at, _)| !rest[at + 2..].starts_with('{'));
    let (request, block) = match block {
        Some((at, _)) => (&rest[..at], rest[at + 2..].strip_suffix('}').unwrap()),
        None => (rest, ""),
    };
    let mut headers: Vec<(String, String)> = block
        .split("; ")
        .filter(|pair| !pair.is_empty())
        .map(|pair| {
            let (name, value) = pair.split_once(':').unwrap();
            (name.to_owned(), expand_placeholders(server, value.trim()))
        })
        .collect();
    let peer = headers.iter().position(|(name, _)| name == "peer");
    let peer = peer.map_or("192.0.2.7".to_owned(), |at| headers.remove(at).1);
    let mut words = request.splitn(4, ' ');
    RefusedCase {
        line,
        text,
        status: words.next().unwrap().parse().unwrap(),
        method: words.next().unwrap().parse().unwrap(),
        uri: expand_placeholders(server, words.next().unwrap()),
        credentials: words.next().unwrap_or_default(),
        headers,
        peer,
        body: unescape(&expand_placeholders(server, body)),
        expected_text,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn listed_requests_are_refused_and_recorded_and_change_nothing() {
    let sts = MockSts::start().await;
    let server = start_server(&sts).await;
    let mut known_credentials = HashMap::new();
    let mut problems = Vec::new();
    let mut count = 0;
    let table = include_str!("tables/negative.txt");
    for (at, line) in table.lines().enumerate() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        count += 1;
        let case = parse_case(&server, at + 1, line);
        // A login changes nothing either, but it leaves a record.
        if !known_credentials.contains_key(case.credentials) {
            let header = authorization(&server, case.credentials).await;
            known_credentials.insert(case.credentials, header);
        }
        let header = known_credentials[case.credentials].as_deref();
        let mut headers: Vec<(&str, &str)> =
            case.headers.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        headers.extend(header.map(|value| ("authorization", value)));
        let before = server.state.state_hash().unwrap().hash;
        let records = server.spooled().len();
        let reply = server
            .send_from(&case.peer, &case.method, &case.uri, &headers, case.body.clone())
            .await;
        let fresh = server.audit_records_after(records);
        let mut problem = |what: String| {
            let text: String = case.text.chars().take(160).collect();
            problems.push(format!("negative.txt:{}: {text}\n    {what}", case.line));
        };
        let shown: String = reply.text().chars().take(300).collect();
        if reply.status != case.status {
            problem(format!("got {} {shown}", reply.status));
        }
        if let Some(expected) = case.expected_text
            && !reply.text().contains(expected)
        {
            problem(format!("wanted {expected:?}, got {shown}"));
        }
        if reply.text().contains(ISSUER_SECRET) || format!("{fresh:?}").contains(ISSUER_SECRET) {
            problem("shows an issuer's credentials".to_owned());
        }
        if reply.text().contains(CANARY) || format!("{:?}", reply.headers).contains(CANARY) {
            problem("shows the canary".to_owned());
        }
        if reply.headers.keys().any(|name| name.as_str().contains("evil")) {
            problem(format!("a header was injected: {:?}", reply.headers));
        }
        if server.state.state_hash().unwrap().hash != before {
            problem("the state has changed".to_owned());
        }
        // Requests without a route, or that cannot be parsed, are only logged, not audited.
        let (path, query) = case.uri.split_once('?').unwrap_or((&case.uri, ""));
        let routed = conclave_api::router::route_name(&case.method, path, query).is_some();
        let unread = case.status == 414 || case.status == 400 && fresh.is_empty();
        if routed && !unread && fresh.is_empty() {
            problem("left no record".to_owned());
        }
        if fresh.iter().any(|record| record["result"] != "failure") {
            problem(format!("recorded as {fresh:?}"));
        }
        if format!("{fresh:?}").contains(CANARY) && !case.text.contains(CANARY) {
            problem("the canary is in the record".to_owned());
        }
    }
    assert!(count >= 150, "{count} cases");
    assert!(problems.is_empty(), "{} of {count}:\n{}", problems.len(), problems.join("\n"));
}

/// A reply without the headers that differ between equal requests.
type ComparableReply = (u16, Vec<(String, Vec<u8>)>, Vec<u8>);

fn comparable(reply: &Reply) -> ComparableReply {
    let mut headers: Vec<_> = reply
        .headers
        .iter()
        .filter(|(name, _)| !["x-request-id", "x-conclave-index", "date"].contains(&name.as_str()))
        .map(|(name, value)| (name.to_string(), value.as_bytes().to_vec()))
        .collect();
    headers.sort();
    (reply.status.as_u16(), headers, reply.body.clone())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unknown_role_and_wrong_key_get_the_same_response() {
    let sts = MockSts::start().await;
    let server = start_server(&sts).await;
    let attempts = async |uris: &[&str], body: &'static str| {
        let mut replies = Vec::new();
        for uri in uris {
            replies.push(comparable(&server.send(&Method::POST, uri, &[], body).await));
        }
        assert!(replies.windows(2).all(|pair| pair[0] == pair[1]), "{uris:?}: {replies:?}");
    };
    let uris = [
        "/authn/demo/reader/authenticate",
        "/authn/demo/ghost/authenticate",
        "/authn/nowhere/reader/authenticate",
        "/authn/demo/group%2Fteam/authenticate",
        "/authn/demo/host%2Fapp%2Ffenced/authenticate",
        "/authn-jwt/nothing/demo/reader/authenticate",
    ];
    attempts(&uris, "wrong").await;
    attempts(&uris, "").await;
    // The right key from a forbidden address gets the same response as a wrong key.
    let key = server.api_key("demo/host/app/fenced");
    let right = server.send(&Method::POST, uris[4], &[], key).await;
    assert_eq!(
        comparable(&right),
        comparable(&server.send(&Method::POST, uris[4], &[], "wrong").await)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unknown_user_and_wrong_password_cost_one_hash_each() {
    // The hashing queue has no room, so a login that needs a hash gets 503.
    let server = TestServer::with_settings(|settings| settings.hashing_queue_max = 0);
    server.load_policy("demo", "- !user reader\n- !group team\n- !host h\n").await;
    let login = async |account: &str, who: &str, password: &str| {
        let header = basic_header(who, password);
        let uri = format!("/authn/{account}/login");
        server.send(&Method::GET, &uri, &[("authorization", &header)], "").await.status.as_u16()
    };
    for (account, who) in [
        ("demo", "reader"),
        ("demo", "ghost"),
        ("nowhere", "reader"),
        ("demo", "group/team"),
        ("demo", "group/ghost"),
        ("demo", "nokind/x"),
        ("demo", "host/h"),
        ("demo", "admin"),
    ] {
        assert_eq!(login(account, who, "Wrong-PASSWORD-1").await, 503, "{account}/{who}");
        // A text that is too long for a password needs no hash.
        assert_eq!(login(account, who, &"x".repeat(513)).await, 401, "{account}/{who}");
    }
    assert_eq!(login("demo", "reader", &server.api_key("demo/reader")).await, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn policy_dry_run_redacts_what_the_caller_may_not_see() {
    let sts = MockSts::start().await;
    let server = start_server(&sts).await;
    let body = "- !group fresh\n- !grant {role: !group fresh, member: !group /team}\n\
                - !permit {role: !group /team, privilege: read, resource: !variable pw}\n";
    let uri = "/policies/demo/policy/app?dryRun=true";
    let reply = server.send_as("demo/creator", &Method::POST, uri, body).await;
    assert_eq!(reply.status, 200, "{}", reply.text());
    for hidden in ["demo:group:team", "demo:variable:app/pw", "demo:user:owner", CANARY] {
        assert!(!reply.text().contains(hidden), "shows {hidden}: {}", reply.text());
    }
    assert!(reply.text().contains("[REDACTED]"), "{}", reply.text());
    // Admin sees all ids, and the dry run has changed nothing.
    let reply = server.send_as("demo/admin", &Method::POST, uri, body).await;
    assert!(reply.text().contains("demo:group:team"), "{}", reply.text());
    assert!(!reply.text().contains("REDACTED"), "{}", reply.text());
    let reply = server.send_as("demo/admin", &Method::GET, "/resources/demo/group/app%2Ffresh", "");
    assert_eq!(reply.await.status, 404);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_mime_type_cannot_inject_headers() {
    let server = TestServer::new();
    let policy = "- !variable {id: a, mime_type: \"text/html\\r\\nset-cookie: a=b\"}\n\
                  - !variable {id: b, mime_type: text/plain}\n";
    server.load_policy("demo", policy).await;
    for (name, media) in [("a", "application/octet-stream"), ("b", "text/plain")] {
        let uri = format!("/secrets/demo/variable/{name}");
        server.send_as("demo/admin", &Method::POST, &uri, "<script>").await;
        let reply = server.send_as("demo/admin", &Method::GET, &uri, "").await;
        assert_eq!(reply.header("content-type"), media);
        assert_eq!(reply.header("set-cookie"), "");
        assert_eq!(reply.header("x-content-type-options"), "nosniff");
        assert_eq!(reply.header("content-disposition"), "attachment");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsafe_request_ids_are_replaced() {
    let server = TestServer::new();
    let long = "a".repeat(256);
    for id in ["", "a b", "a\tb", "\"]\u{e9}", long.as_str()] {
        let reply = server.send(&Method::GET, "/whoami", &[("x-request-id", id)], "").await;
        let request_id = reply.header("x-request-id");
        assert!(request_id != id && request_id.len() == 36, "{id:?} became {request_id:?}");
    }
    let reply = server.send(&Method::GET, "/whoami", &[("x-request-id", "mine-1")], "").await;
    assert_eq!(reply.header("x-request-id"), "mine-1");
    assert_eq!(server.audit_records().pop().unwrap()["request_id"], "mine-1");
}

#[tokio::test]
async fn media_type_of_a_secret_may_have_characters_outside_ascii() {
    let server = TestServer::new();
    let (path, media_type) = ("/secrets/demo/variable/v", "text/plain; name=caf\u{e9}");
    server.load_policy("demo", &format!("- !variable {{id: v, mime_type: '{media_type}'}}")).await;
    server.send_as("demo/admin", &Method::POST, path, "value").await;
    let reply = server.send_as("demo/admin", &Method::GET, path, "").await;
    assert_eq!(reply.headers["content-type"].as_bytes(), media_type.as_bytes());
}
