//! `/review`: what it says about each role, which permits it calls unused, and when it refuses to.

use std::time::Duration;

use conclave_api_core::ports::Clock;
use conclave_api_core::wire::base64;
use conclave_api_core::wire::time::milliseconds;
use conclave_domain::model::audit::{AuditCheckpoint, gap_text};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::identity::IdentityCommand;
use conclave_domain::model::records::{ClusterMember, Digest, JoinToken};
use conclave_domain::types::id::{AccountName, Id};
use http::Method;
use serde_json::{Value, json};

use crate::harness::totp::App;
use crate::harness::{TestServer, only_member, token_header};
use crate::jwt;
use crate::mocks::issuer::keys;

const DAY: Duration = Duration::from_hours(24);
const PASSWORD: &str = "Correct-Horse-9-Battery";
const POLICY: &str = "
- [!user auditor, !user carol, !host web, !group staff, !group readers, !webservice conjur/audit]
- &own [!variable single, !variable batch, !variable idle]
- !policy {id: kv, annotations: {kv/version: '2'}}
- !grant {role: !group staff, member: !user carol}
- !grant {role: !group readers, members: [!group staff, !host web]}
- !permit {role: !user auditor, privilege: read, resource: !webservice conjur/audit}
- !permit {role: !user carol, privileges: [read, execute], resources: *own}
- !permit {role: !group readers, privileges: [read, execute, update], resource: !folder shop}
- !permit {role: !host web, privilege: execute, resource: !folder kv/app}
- !permit {role: !host web, privilege: execute, resource: !folder kv/other}
";
const WEB: &str = "host/web";

/// Everything in it is older than the default period.
async fn start() -> TestServer {
    let server = TestServer::with_settings(|settings| {
        settings.vault_account = AccountName::new("demo").ok();
        settings.request_time_max = Duration::from_mins(1);
    });
    server.load_policy("demo", POLICY).await;
    for name in ["single", "batch", "idle"] {
        let uri = format!("/secrets/demo/variable/{name}");
        server.succeed_as("admin", Method::POST, &uri, "value").await;
    }
    for folder in ["shop/prod", "kv/app", "kv/other"] {
        let uri = format!("/folders/demo/{folder}");
        server.succeed_as("admin", Method::POST, &uri, r#"{"values":{"KEY":"value"}}"#).await;
    }
    get(&server, "carol", "/secrets/demo/variable/idle").await;
    server.clock.advance(100 * DAY);
    server
}

async fn get(server: &TestServer, login: &str, uri: &str) {
    server.succeed_as(login, Method::GET, uri, "").await;
}

/// The pages of a review by this user.
async fn pages(server: &TestServer, login: &str, days: u32) -> Vec<Value> {
    let first = format!("/review/demo?unused_for={}", (days * DAY).as_secs());
    let mut pages = vec![server.report_as(login, &first).await];
    while let Some(next) = pages.last().unwrap()["next"].as_str() {
        pages.push(server.report_as(login, &format!("{first}&cursor={next}")).await);
    }
    pages
}

fn roles(pages: &[Value]) -> impl Iterator<Item = &Value> {
    pages.iter().flat_map(|page| page["roles"].as_array().unwrap())
}

async fn review_of(server: &TestServer, role: &str, days: u32) -> Value {
    let pages = pages(server, "auditor", days).await;
    roles(&pages).find(|one| one["role"] == format!("demo:{role}")).unwrap().clone()
}

/// The permits that are not known to be used, as `RESOURCE PRIVILEGES VERDICT`.
fn verdicts(role: &Value) -> Vec<String> {
    let permits = ["unused_permits", "unknown_permits"].map(|list| role[list].as_array().unwrap());
    let text = |permit: &Value| {
        let verdict = permit["reason"].as_str().unwrap_or("unused");
        let text = format!("{} {} {verdict}", permit["resource"], permit["privileges"]);
        text.replace(['"', '[', ']'], "").replace("demo:", "")
    };
    let mut verdicts: Vec<_> = permits.into_iter().flatten().map(text).collect();
    verdicts.sort();
    verdicts
}

async fn verdict_on_idle(server: &TestServer, days: u32) -> String {
    let verdicts = verdicts(&review_of(server, "user:carol", days).await);
    let found = verdicts.iter().find_map(|one| one.strip_prefix("variable:idle execute,read "));
    found.unwrap().to_owned()
}

fn record(server: &TestServer, (msgid, operation): (&str, &str), subject: &Value) -> String {
    json!({
        "at": milliseconds(server.clock.now()), "request_id": "r", "priority": 86, "msgid": msgid,
        "operation": operation, "result": "success", "user": (msgid != "cluster").then_some("demo:user:carol"), "subject": subject,
        "client_ip": "::1", "message": "m",
    })
    .to_string()
}

fn read_of(server: &TestServer, name: &str) -> String {
    record(server, ("fetch", "fetch"), &json!({"resource": format!("demo:variable:{name}")}))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_way_to_read_or_write_counts_as_use_of_the_permits_that_allow_it() {
    let server = start().await;
    get(&server, "carol", "/secrets/demo/variable/single").await;
    get(&server, "carol", "/secrets?variable_ids=demo:variable:batch").await;
    get(&server, "carol", "/folder-exports/demo/shop/prod").await;
    let key = format!("{WEB}:{}", server.api_key("demo/host/web"));
    let token = format!("key.{}", base64::encode_url(key.as_bytes()));
    let read = server.send(&Method::GET, "/v1/kv/data/app", &[("x-vault-token", &token)], "").await;
    assert_eq!(read.status, 200);
    server.succeed_as(WEB, Method::POST, "/secrets/demo/variable/shop/prod/KEY", "new").await;

    let carol = review_of(&server, "user:carol", 90).await;
    assert_eq!(
        verdicts(&carol),
        ["folder:shop update unused", "variable:idle execute,read unused"]
    );
    assert_eq!(carol["unused_permits"][0]["granted_to"], "demo:group:readers");
    assert_eq!(carol["groups"], json!(["demo:group:readers", "demo:group:staff"]));
    assert_eq!(
        verdicts(&review_of(&server, "host:web", 90).await),
        ["folder:kv/other execute unused", "folder:shop execute unused"]
    );
    // The period now includes the first read, and begins when the account was created.
    let longer = verdicts(&review_of(&server, "user:carol", 100).await);
    assert_eq!(longer, ["folder:shop update unused"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn use_that_no_record_attributes_to_a_permit_is_unknown() {
    let server = start().await;
    let policy =
        "- !permit {role: !host web, privileges: [connect, approve], resource: !group staff}";
    server.update_root(policy).await;
    let of_web = async || verdicts(&review_of(&server, "host:web", 90).await);
    let has = |verdicts: &[String], one: &str| {
        assert!(verdicts.contains(&one.to_owned()), "{verdicts:?}");
    };
    let idle = of_web().await;
    has(&idle, "group:staff approve unused");
    has(&idle, "group:staff connect not-attributable");

    get(&server, WEB, "/resources/demo/group/staff?check=true&privilege=connect").await;
    let checked = of_web().await;
    assert!(!checked.iter().any(|one| one.contains("connect")), "{checked:?}");
    has(&checked, "folder:shop read not-attributable");
    has(&checked, "folder:shop execute,update unused");

    let header = server.auth_header("demo/host/web").await;
    let headers = [("authorization", &*header), ("if-none-match", "*")];
    let uri = "/secrets?variable_ids=demo:variable:kv/other/KEY";
    assert_eq!(server.send(&Method::GET, uri, &headers, "").await.status, 304);
    has(&of_web().await, "folder:kv/other execute not-attributable");

    let uri = "/secrets/demo/variable/idle?version=9";
    assert_eq!(server.send_as("demo/carol", &Method::GET, uri, "").await.status, 404);
    assert_eq!(verdict_on_idle(&server, 90).await, "not-attributable");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_unused_while_the_trail_is_too_short_or_lacks_records() {
    let server = start().await;
    assert_eq!(verdict_on_idle(&server, 90).await, "unused");
    let older = verdicts(&review_of(&server, "host:web", 101).await);
    assert!(older.len() == 3 && older.iter().all(|one| one.ends_with("too-recent")), "{older:?}");

    let removal =
        |reachable| record(&server, ("cluster", "remove-member"), &json!({"reachable": reachable}));
    server.append_audit_records(&[removal("true")]);
    assert_eq!(verdict_on_idle(&server, 90).await, "unused");
    for loss in ["gap", "removal", "restore", "expiry", "segment"] {
        match loss {
            "gap" => server.append_audit_records(&[gap_text(1, 1, 2), read_of(&server, "single")]),
            "removal" => server.append_audit_records(&[removal("false")]),
            "restore" => {
                server.append_audit_records(&[record(&server, ("cluster", "restore"), &json!({}))]);
            }
            "expiry" => expire_earlier_records(&server),
            _ => lose_newest_segment(&server),
        }
        server.clock.advance(2 * DAY);
        assert_eq!(verdict_on_idle(&server, 3).await, "missing-records", "{loss}");
        assert_eq!(verdict_on_idle(&server, 1).await, "unused", "{loss}");
        let web = review_of(&server, "host:web", 1).await;
        assert_eq!(
            (&web["last_login"], &web["may_have_later_login"]),
            (&Value::Null, &json!(true))
        );
        server.clock.advance(2 * DAY);
        assert_eq!(verdict_on_idle(&server, 3).await, "unused", "{loss}");
    }

    let member = ClusterMember { name: "n3".to_owned(), node_key: [3; 32], ..only_member() };
    let (digest, expires_at) = (Digest([3; 32]), server.clock.now().after(DAY));
    let token =
        JoinToken { name: member.name.clone(), role: member.role, expires_at, cidr: Vec::new() };
    server.propose(Actor::Node, Command::IssueJoinToken { digest, token });
    server.propose(Actor::Node, Command::AdmitMember { token: Some(digest), member });
    assert_eq!(pages(&server, "auditor", 1).await[0]["late_members"], 1);
    assert_eq!(verdict_on_idle(&server, 1).await, "missing-records");
}

fn expire_earlier_records(server: &TestServer) {
    server.append_audit_records(&[read_of(server, "single")]);
    let (number, hash) = (server.state.read(|view| view.state.audit_head().last), Digest([0; 32]));
    let at = server.clock.now();
    let checkpoint = AuditCheckpoint { number, hash, at, key: [0; 32], signature: [0; 64] };
    server.propose(Actor::Node, Command::CheckpointAudit { checkpoint });
    server.propose(Actor::Node, Command::TrimAudit { first: number, base: hash });
}

fn lose_newest_segment(server: &TestServer) {
    server.append_audit_records(&vec![read_of(server, "single"); 9000]);
    while server.state.compact_audit_chain().unwrap() {}
    let datadir = server.state.datadir();
    let group = datadir.segments_dir().join(format!("{:020}", 0));
    let newest = datadir.disk().list_dir(&group).unwrap().into_iter().max().unwrap();
    datadir.disk().remove(&group.join(newest)).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn roles_have_their_state_source_factors_and_last_login() {
    let server = start().await;
    let policy = "
- [!user late, !user fresh, !user gone, !user sam, !layer l, !webservice conjur/authn-oidc/idp]
- !host-factory {id: hf, layers: !layer l}";
    server.load_policy("demo", policy).await;
    let invite = async |user: &str| {
        server
            .succeed_as("admin", Method::POST, &format!("/invitations/demo/{user}"), "")
            .await
            .json()
    };
    invite("late").await;
    server.clock.advance(3 * DAY);
    invite("fresh").await;
    let accepted = json!({"invitation": invite("sam").await["invitation"], "password": PASSWORD});
    assert_eq!(
        server.send(&Method::POST, "/invitations", &[], accepted.to_string()).await.status,
        200
    );
    let app = App::of(&App::begin(&server, "sam", PASSWORD).await.json());
    assert_eq!(
        server.send(&Method::PUT, "/authn/demo/enrollment", &[], app.answer(&server)).await.status,
        200
    );
    server.succeed_as("admin", Method::PATCH, "/users/demo/gone", r#"{"disabled":true}"#).await;
    let tokens = "/host_factory_tokens?host_factory=demo:host_factory:hf&expiration=2050-12-31";
    let token =
        server.succeed_as("admin", Method::POST, tokens, "").await.json()[0]["token"].take();
    let header = format!("Token token={token}");
    server
        .send(&Method::POST, "/host_factories/hosts?id=till", &[("authorization", &header)], "")
        .await;
    let role: Id = "demo:user:gone".parse().unwrap();
    let created_at = server.state.read(|view| view.state.resource(&role).unwrap().created_at);
    let bind = IdentityCommand::Bind { role, created_at, id: Some("subject".to_owned()) };
    let webservice = "demo:webservice:conjur/authn-oidc/idp".parse().unwrap();
    server.propose(Actor::Node, Command::Identity(webservice, bind));

    let pages = pages(&server, "auditor", 90).await;
    let summary = |one: &Value| {
        let text =
            format!("{} {} {} {}", one["role"], one["state"], one["sources"], one["factors"]);
        text.replace(['"', '[', ']'], "").trim_end().to_owned()
    };
    assert_eq!(
        roles(&pages).map(summary).collect::<Vec<_>>(),
        [
            "demo:host:till active {kind:host-factory,name:hf}",
            "demo:host:web active",
            "demo:user:admin active",
            "demo:user:auditor active",
            "demo:user:carol active",
            "demo:user:fresh invited",
            "demo:user:gone disabled {kind:provider,name:authn-oidc/idp}",
            "demo:user:late invitation-expired",
            "demo:user:sam active  totp",
        ]
    );
    let carol = review_of(&server, "user:carol", 90).await;
    let logged_in_at = milliseconds(server.clock.now().before(103 * DAY));
    assert_eq!(
        (&carol["last_login"], &carol["may_have_later_login"]),
        (&json!(logged_in_at), &json!(false))
    );

    assert_eq!(carol["last_request"], carol["last_login"]);

    server.update_root("- !delete {record: !user carol}").await;
    server.update_root("- !user carol").await;
    assert_eq!(review_of(&server, "user:carol", 90).await["last_login"], Value::Null);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_of_the_last_login_are_listed_with_their_permits() {
    let fixture = jwt::start_fixture().await;
    let server = &fixture.server;
    let policy = "
- [!user auditor, !webservice conjur/audit, !variable unread, !group admins]
- !permit {role: !user auditor, privilege: read, resource: !webservice conjur/audit}
- !policy {id: conjur/authn-jwt/ci, body: [!variable groups-claim, !group 'groups/a,b', !group groups/ops]}
- !grant {role: !group admins, member: !group conjur/authn-jwt/ci/groups/ops}
- !permit {role: !group admins, privilege: execute, resource: !variable unread}";
    server.load_policy("demo", policy).await;
    fixture.set_variable("ci", "groups-claim", "groups").await;
    let review_after_login = async |groups: Value| {
        server.clock.advance(Duration::from_secs(2));
        let token = keys()[0].token(&jwt::claims_with(&json!({ "groups": groups })));
        let header = token_header(&fixture.try_token("ci", &token).await.body);
        assert_eq!(
            server.send(&Method::GET, "/whoami", &[("authorization", &header)], "").await.status,
            200
        );
        let pages = [server.report_as("auditor", "/review/demo?unused_for=1").await];
        roles(&pages).find(|one| one["role"] == "demo:host:apps/web").unwrap().clone()
    };
    let member = review_after_login(json!(["a,b", "ops"])).await;
    let mapped = ["admins", "conjur/authn-jwt/ci/groups/a,b", "conjur/authn-jwt/ci/groups/ops"];
    assert_eq!(member["mapped_groups"], json!(mapped.map(|name| format!("demo:group:{name}"))));
    let unused = "variable:unread execute unused".to_owned();
    assert!(verdicts(&member).contains(&unused), "{member}");
    assert!(
        !verdicts(&member)
            .iter()
            .any(|one| one.starts_with("webservice:conjur/authn-jwt/ci authenticate"))
    );
    let former = review_after_login(json!([])).await;
    assert!(
        former["mapped_groups"] == json!([]) && !verdicts(&former).contains(&unused),
        "{former}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_trail_is_read_once_in_sections_and_many_roles_are_paged() {
    let server = start().await;
    let hosts: Vec<_> = (0..1000).map(|number| format!("!host h{number}")).collect();
    server.load_policy("demo", &format!("[{}]", hosts.join(","))).await;
    server.append_audit_records(&vec![read_of(&server, "single"); 50_000]);
    server.append_audit_records(&[read_of(&server, "idle")]);
    let pages = pages(&server, "auditor", 90).await;
    let counts: Vec<_> = pages.iter().map(|page| page["roles"].as_array().unwrap().len()).collect();
    assert_eq!(counts, [0, 1000, 4]);
    assert_eq!(pages[0]["records_read"], 50_000);
    assert_eq!(pages[1]["records_read"], pages[1]["record_count"]);
    assert_eq!(
        verdicts(roles(&pages).last().unwrap()),
        ["folder:shop execute,read,update unused", "variable:batch execute,read unused"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn review_is_for_auditors_of_the_account_and_refuses_invalid_parameters() {
    let server = start().await;
    for (who, uri, status) in [
        ("demo/carol", "/review/demo", 404),
        ("other/admin", "/review/demo", 403),
        ("demo/auditor", "/review/other", 403),
        ("demo/auditor", "/review/demo?unused_for=0", 422),
        ("demo/auditor", "/review/demo?unused_for=90d", 422),
        ("demo/auditor", "/review/demo?cursor=7", 422),
        ("demo/auditor", "/review/demo?cursor=-9223372036854775808.0.0.other:user:a", 200),
        ("demo/auditor", "/review/demo?cursor=1.18446744073709551615.0.", 503),
    ] {
        assert_eq!(server.send_as(who, &Method::GET, uri, "").await.status, status, "{who} {uri}");
    }
    let foreign = "[!variable hidden, !permit {role: !user {account: demo, id: /carol}, privilege: execute, resource: !variable hidden}]";
    server.load_policy("other", foreign).await;
    assert!(!json!(pages(&server, "auditor", 90).await).to_string().contains("other:"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn use_follows_a_permit_that_has_moved_with_its_folder() {
    let server = start().await;
    get(&server, WEB, "/secrets/demo/variable/shop/prod/KEY").await;
    server
        .succeed_as("admin", Method::POST, "/moves/demo", r#"{"from":"shop/","to":"store/"}"#)
        .await;
    let verdicts = verdicts(&review_of(&server, "host:web", 90).await);
    assert_eq!(verdicts[2..], ["folder:store update unused"]);
}
