//! Large loads, deletions and undos, which are staged in several log entries.

use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::body::Body;
use conclave_api_core::credentials::signing_keys::new_signing_key;
use conclave_domain::model::command::{self, Actor, Command};
use conclave_domain::model::event::Event;
use conclave_domain::model::keys::KeyCommand;
use conclave_domain::model::stage::StageCommand;
use conclave_domain::stage;
use conclave_domain::types::id::Id;
use http::{Method, StatusCode};
use tokio::sync::oneshot;

use crate::harness::{Reply, TestServer};

const ROOT: &str = "/policies/demo/policy/root";
const BIG: &str = "/policies/demo/policy/big";
const VARIABLES: usize = 2_100;

async fn server() -> TestServer {
    let server =
        TestServer::with_settings(|settings| settings.request_time_max = Duration::from_mins(1));
    let base = "[!policy big, !user ann, !user bo, !group ops, !grant {role: !group ops, members: [!user ann]},
                 !permit {role: !group ops, privileges: [create, update], resource: !policy big}]";
    server.load_policy("demo", base).await;
    server
}

fn large_policy() -> String {
    let mut text = "- !host app\n".to_owned();
    text.extend((0..VARIABLES).map(|at| format!("- !variable v{at}\n")));
    text
}

fn id(text: &str) -> Id {
    format!("demo:{text}").parse().unwrap()
}

fn variables(server: &TestServer) -> usize {
    server
        .state
        .read(|view| view.state.resources_with_prefix(id("user:ann").account(), "big/v").count())
}

/// Also checks that no part is left.
fn was_staged(server: &TestServer) -> bool {
    assert_eq!(server.state.read(|view| view.state.staged_parts().count()), 0);
    let last = command::codec::decode(&server.consensus.last_proposal.lock().unwrap()).unwrap();
    stage::committed_by(&last).is_some()
}

/// Commits a command after the next preparation.
fn meanwhile(server: &TestServer, command: Command) {
    let entry = server.envelope(Actor::Node, command);
    server.consensus.after_preparation.lock().unwrap().push(Box::new(|_| vec![entry]));
}

fn end_tokens(server: &TestServer) -> Command {
    let account = id("user:ann").account().clone();
    let key = new_signing_key(&server.cipher.load_full().unwrap(), &account).unwrap();
    Command::Keys(KeyCommand::RotateSigningKeys(vec![(account, key)]))
}

async fn load(server: &TestServer, who: &str) -> Reply {
    server.send_as(who, &Method::POST, BIG, large_policy()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_load_deletion_and_undo_are_staged_and_fully_audited() {
    let server = server().await;
    assert!(!was_staged(&server));
    let loaded = load(&server, "demo/admin").await;
    assert!(loaded.json()["created_roles"]["demo:host:big/app"]["api_key"].is_string());
    assert_eq!((was_staged(&server), variables(&server)), (true, VARIABLES));
    let is_addition = |record: &&serde_json::Value| {
        record.to_string().contains("added resource demo:variable:big/")
    };
    assert_eq!(server.audit_records().iter().filter(is_addition).count(), VARIABLES);
    server.set_variable("big/v7", "kept").await;

    let deleted =
        server.send_as("demo/admin", &Method::PATCH, ROOT, "- !delete {record: !policy big}").await;
    assert_eq!((was_staged(&server), variables(&server)), (true, 0));
    let undo = format!("/undo/demo/{}", deleted.header("x-conclave-undo"));
    let undone = server.send_as("demo/admin", &Method::POST, &undo, "").await;
    assert_eq!(undone.json()["index"], server.state.applied_index(), "{}", undone.text());
    assert_eq!((was_staged(&server), variables(&server)), (true, VARIABLES));
    let value =
        server.send_as("demo/admin", &Method::GET, "/secrets/demo/variable/big%2Fv7", "").await;
    assert_eq!(value.text(), "kept");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn role_that_loses_its_privilege_while_its_load_is_staged_is_refused() {
    let server = server().await;
    meanwhile(&server, Command::RemoveMember { role: id("group:ops"), member: id("user:ann") });
    assert_eq!(load(&server, "demo/ann").await.status, StatusCode::NOT_FOUND);
    assert_eq!((was_staged(&server), variables(&server)), (true, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_that_is_revoked_while_its_load_is_staged_loads_nothing() {
    let server = server().await;
    meanwhile(&server, end_tokens(&server));
    assert_eq!(load(&server, "demo/ann").await.status, StatusCode::UNAUTHORIZED);
    assert_eq!((was_staged(&server), variables(&server)), (false, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn load_does_not_grant_again_what_was_revoked_while_it_was_staged() {
    let server = server().await;
    meanwhile(&server, Command::RemoveMember { role: id("group:ops"), member: id("user:ann") });
    let text = large_policy() + "- !grant {role: !group ops, member: !user ann}";
    let reply = server.send_as("demo/admin", &Method::POST, ROOT, text.clone()).await;
    assert_eq!((reply.status, reply.header("retry-after")), (StatusCode::CONFLICT, ""));
    assert!(server.state.read(|view| view.state.resource(&id("variable:v0")).is_none()));
    server.load_policy("demo", &text).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn load_into_a_busy_account_is_prepared_once() {
    let server = server().await;
    let (role, member) = (id("group:ops"), id("user:bo"));
    for _ in 0..4 {
        meanwhile(&server, Command::RemoveMember { role: role.clone(), member: member.clone() });
        meanwhile(&server, Command::AddMember { role: role.clone(), member: member.clone() });
    }
    assert_eq!(load(&server, "demo/admin").await.status, StatusCode::CREATED);
    assert_eq!(server.consensus.after_preparation.lock().unwrap().len(), 7);
    assert_eq!((was_staged(&server), variables(&server)), (true, VARIABLES));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deferred_commit_is_prepared_again_and_its_credential_is_checked_again() {
    for (is_revoked, status, count) in
        [(false, StatusCode::CREATED, VARIABLES), (true, StatusCode::UNAUTHORIZED, 0)]
    {
        let server = server().await;
        meanwhile(
            &server,
            if is_revoked { end_tokens(&server) } else { Command::SweepHostFactoryTokens },
        );
        for _ in 0..4 {
            meanwhile(&server, Command::SweepHostFactoryTokens);
        }
        server.consensus.deferrals.store(4, Ordering::SeqCst);
        assert_eq!(load(&server, "demo/ann").await.status, status);
        assert!(server.consensus.after_preparation.lock().unwrap().is_empty());
        assert_eq!((was_staged(&server), variables(&server)), (!is_revoked, count));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn discarded_stage_is_staged_again_up_to_three_times() {
    for (discards, status, count) in
        [(2, StatusCode::CREATED, VARIABLES), (3, StatusCode::SERVICE_UNAVAILABLE, 0)]
    {
        let server = server().await;
        for _ in 0..discards {
            let template = command::codec::decode(
                &server.envelope(Actor::Node, Command::SweepHostFactoryTokens),
            )
            .unwrap();
            server.consensus.after_preparation.lock().unwrap().push(Box::new(move |stage| {
                let discard = template.with_body(Command::Stage(StageCommand::Discard(stage)));
                vec![command::codec::encode(&discard)]
            }));
        }
        server.consensus.lost_replies.store(1, Ordering::SeqCst);
        assert_eq!(load(&server, "demo/admin").await.status, status);
        assert_eq!((was_staged(&server), variables(&server)), (true, count));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn load_beyond_the_limit_of_a_staged_change_is_refused_like_its_dry_run() {
    let (server, name) = (server().await, "p".repeat(4_000));
    server.load_policy("demo", &format!("- !policy {name}")).await;
    let privileges: Vec<_> = (0..12_000).map(|at| format!("p{at}")).collect();
    let text = format!(
        "[!group g, !variable v, !permit {{role: !group g, privileges: [{}], resource: !variable v}}]",
        privileges.join(", ")
    );
    for query in ["", "?dryRun=true"] {
        let uri = format!("/policies/demo/policy/{name}{query}");
        let reply = server.send_as("demo/admin", &Method::POST, &uri, text.clone()).await;
        assert_eq!(reply.status, StatusCode::UNPROCESSABLE_ENTITY, "{query}");
        assert!(reply.text().contains("for one load is 128 MiB"), "{:.300}", reply.text());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletion_that_has_grown_since_its_plan_is_staged() {
    for (method, uri, text) in [
        (Method::PATCH, ROOT, "- !delete {record: !policy big}"),
        (Method::PUT, BIG, "- !group other"),
    ] {
        let (server, big) = (server().await, id("policy:big"));
        let (sub, policy) = (id("policy:big/sub"), Some(big.clone()));
        let branch = [
            Event::RoleAdded { role: sub.clone(), policy: policy.clone() },
            Event::ResourceAdded { resource: sub.clone(), owner: big.clone(), policy },
        ];
        let addition = |at| Event::ResourceAdded {
            resource: id(&format!("variable:big/v{at}")),
            owner: sub.clone(),
            policy: Some(sub.clone()),
        };
        let growth = Command::ChangeAccount {
            account: big.account().clone(),
            required_privileges: Vec::new(),
            changes: branch.into_iter().chain((0..2 * VARIABLES).map(addition)).collect(),
            based_on: server.state.read(|view| view.state.revision(big.account())).into(),
        };
        server.consensus.commit_first.lock().unwrap().push(server.envelope(Actor::Node, growth));
        assert_eq!(
            server.send_as("demo/admin", &method, uri, text).await.status,
            StatusCode::CREATED
        );
        assert_eq!((was_staged(&server), variables(&server)), (true, 0), "{method}");
    }
}

const GRANT: &str = "- !grant {role: !group ops, member: !user ann}";

fn revoke(server: &TestServer) {
    let revocation = Command::RemoveMember { role: id("group:ops"), member: id("user:ann") };
    server.propose(Actor::Node, revocation);
}

#[tokio::test]
async fn retry_does_not_grant_again_what_was_revoked_since_its_first_attempt() {
    let server = server().await;
    let before = server.state.applied_index().to_string();
    revoke(&server);
    let after = server.state.applied_index().to_string();
    let token = server.auth_header("demo/admin").await;
    for (since, text, status) in [
        (&*before, GRANT, StatusCode::CONFLICT),
        (&*before, "- !grant {role: !group ops, member: !user bo}", StatusCode::CREATED),
        // The journal does not reach back that far.
        ("0", "- !user cy", StatusCode::CONFLICT),
        ("1798761600", GRANT, StatusCode::UNPROCESSABLE_ENTITY),
        ("yesterday", GRANT, StatusCode::UNPROCESSABLE_ENTITY),
        (&*after, GRANT, StatusCode::CREATED),
    ] {
        let headers = [("authorization", &*token), ("x-conclave-retry-since", since)];
        let reply = server.send(&Method::POST, ROOT, &headers, text).await;
        assert_eq!(reply.status, status, "{since} {text}: {}", reply.text());
    }
}

#[tokio::test]
async fn load_does_not_grant_again_what_was_revoked_during_its_upload() {
    let server = server().await;
    let token = server.auth_header("demo/admin").await;
    let ((begin, is_reading), (upload, text)) = (oneshot::channel(), oneshot::channel());
    let body = Body::from_stream(futures::stream::once(async {
        begin.send(()).unwrap();
        text.await
    }));
    let headers = [("authorization", &*token)];
    let (reply, ()) = tokio::join!(server.send(&Method::POST, ROOT, &headers, body), async {
        is_reading.await.unwrap();
        revoke(&server);
        upload.send(GRANT).unwrap();
    });
    assert_eq!((reply.status, reply.header("retry-after")), (StatusCode::CONFLICT, ""));
}

#[tokio::test]
async fn overtaken_load_may_only_give_a_plain_annotation_a_third_value() {
    let server = server().await;
    let token = server.auth_header("demo/admin").await;
    let replace = async |annotations: &str, since: u64| {
        let (since, text) =
            (since.to_string(), format!("- !host {{id: h, annotations: {{{annotations}}}}}"));
        let headers = [("authorization", &*token), ("x-conclave-retry-since", &since)];
        server.send(&Method::PUT, BIG, &headers, text).await.status
    };
    assert_eq!(replace("build: a", server.state.applied_index()).await, StatusCode::CREATED);
    let began = server.state.applied_index();
    assert_eq!(replace("build: b, authn-jwt/ci/ref: main", began).await, StatusCode::CREATED);
    assert_eq!(replace("build: b", began).await, StatusCode::CONFLICT);
    assert_eq!(replace("build: a, authn-jwt/ci/ref: main", began).await, StatusCode::CONFLICT);
    assert_eq!(replace("build: c, authn-jwt/ci/ref: main", began).await, StatusCode::CREATED);
    assert_eq!(replace("build: c, authn-jwt/ci/ref: any", began).await, StatusCode::CONFLICT);

    let began = server.state.applied_index();
    assert_eq!(replace("build: c, authn-jwt/ci/ref: release", began).await, StatusCode::CREATED);
    assert_eq!(replace("authn-jwt/ci/ref: any", began).await, StatusCode::CONFLICT);
    assert_eq!(replace("build: d", began).await, StatusCode::CONFLICT);
}
