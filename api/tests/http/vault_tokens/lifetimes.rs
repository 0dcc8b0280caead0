//! Password logins, lifetimes, child tokens and revocation.

use std::time::Duration;

use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::feature_level;
use conclave_domain::model::lease::LeaseCommand;
use conclave_domain::model::pki::acme::command::AcmeCommand;
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::types::id::AccountName;
use conclave_domain::types::time::Clock;
use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::fixture::{Fixture, client_token};
use crate::harness::basic_header;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn password_login_needs_the_exact_password_and_ends_with_the_api_key() {
    const PASSWORD: &str = "Correct-Horse-99-Battery";
    let fixture = Fixture::new().await;
    let headers = [("authorization", &*basic_header("alice", &fixture.0.api_key("demo/alice")))];
    let reply = fixture.0.send(&Method::PUT, "/authn/demo/password", &headers, PASSWORD).await;
    assert_eq!(reply.status, StatusCode::NO_CONTENT);
    for (path, password) in [
        ("userpass/login/alice", &*format!("{PASSWORD} ")),
        ("userpass/login/nobody", PASSWORD),
        ("ldap/login/alice", PASSWORD),
    ] {
        let reply = fixture.post("", path, json!({"password": password})).await;
        assert_eq!(reply.status, StatusCode::BAD_REQUEST, "{path}");
        assert_eq!(reply.json(), json!({"errors": ["invalid username or password"]}));
    }
    let token = client_token(
        &fixture.post("", "userpass/login/alice", json!({"password": PASSWORD})).await,
    );
    assert_eq!(fixture.ttl(&token).await, Some(600));
    assert!(
        fixture.0.send(&Method::PUT, "/authn/demo/api_key", &headers, "").await.status.is_success()
    );
    assert_eq!(fixture.ttl(&token).await, None);
    assert!(!format!("{:?}", fixture.0.audit_records()).contains(PASSWORD));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn child_token_has_the_shortest_ttl_and_is_not_stored() {
    let fixture = Fixture::new().await;
    let (parent, index) = (fixture.log_in().await, fixture.0.state.applied_index());
    fixture.0.clock.advance(Duration::from_secs(100));
    for (fields, ttl) in [
        (json!({"ttl": "0s", "policies": []}), 500),
        (json!({"ttl": "9h"}), 500),
        (json!({"ttl": 90}), 90),
        (json!({"ttl": "2m", "explicit_max_ttl": "1m"}), 60),
    ] {
        assert_eq!(fixture.ttl(&fixture.child(&parent, fields).await).await, Some(ttl));
    }
    for fields in [json!({"policies": ["default"]}), json!({"num_uses": 1}), json!({"ttl": "x"})] {
        let reply = fixture.post(&parent, "token/create", fields).await;
        assert_eq!(reply.status, StatusCode::BAD_REQUEST);
    }
    assert_eq!(fixture.0.state.applied_index(), index);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoking_a_token_ends_its_descendants_but_not_its_ancestors() {
    let fixture = Fixture::new().await;
    let mut chain = vec![fixture.log_in().await];
    for parent in 0..8 {
        chain.push(fixture.child(&chain[parent], json!({})).await);
    }
    let too_deep = fixture.post(&chain[8], "token/create", json!({})).await;
    assert_eq!(too_deep.status, StatusCode::BAD_REQUEST);
    for revoked in [4, 0] {
        fixture.revoke(&chain[revoked]).await;
        for (depth, token) in chain.iter().enumerate() {
            assert_eq!(fixture.ttl(token).await.is_some(), depth < revoked, "{depth}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewals_extend_a_token_up_to_the_maximum_of_its_role() {
    for fixture in [Fixture::new().await, Fixture::upgraded().await] {
        assert_eq!(fixture.annotate("vault/token-ttl: 100, vault/token-max-ttl: 1000").await, 201);
        let token = fixture.log_in().await;
        assert_eq!(fixture.ttl(&token).await, Some(100));
        assert_eq!(fixture.ttl(&fixture.child(&token, json!({})).await).await, Some(100));
        assert_eq!(fixture.renew_after(99, &token).await, Some(100));
        assert_eq!(fixture.renew_by("15m", &token).await, (900, false));
        assert_eq!(fixture.renew_by("10s", &token).await, (900, false));
        assert_eq!(fixture.renew_by("2h", &token).await, (901, true));
        let index = fixture.0.state.applied_index();
        assert_eq!(fixture.renew_after(900, &token).await, Some(1));
        assert_eq!(fixture.renew_after(1, &token).await, None);
        assert_eq!(fixture.0.state.applied_index(), index);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn maximum_limits_the_first_ttl_a_period_and_a_token_with_a_lease() {
    let fixture = Fixture::upgraded().await;
    for annotations in ["vault/token-max-ttl: 60", "vault/token-period: 100"] {
        assert_eq!(fixture.annotate(annotations).await, 201);
        let token = fixture.log_in().await;
        fixture.lease(&token).await;
        assert_eq!(fixture.ttl(&token).await, Some(60));
        assert_eq!(fixture.renew_after(50, &token).await, Some(10));
    }
    assert_eq!(fixture.annotate("vault/token-period: none, vault/token-max-ttl: none").await, 201);
    assert_eq!(fixture.renew_by("100d", &fixture.log_in().await).await, (8_640_000, false));
    for invalid in ["vault/token-ttl: none", "vault/token-ttl: 1h", "vault/token-max-ttl: 0"] {
        assert_eq!(fixture.annotate(invalid).await, 422, "{invalid}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn maximum_also_limits_an_access_token() {
    let fixture = Fixture::new().await;
    assert_eq!(fixture.annotate("vault/token-max-ttl: 60").await, 201);
    let header = fixture.0.auth_header("demo/host/web").await;
    for (seconds, status) in [(59, 200), (1, 401)] {
        fixture.0.clock.advance(Duration::from_secs(seconds));
        let reply =
            fixture.0.send(&Method::GET, "/whoami", &[("authorization", &header)], "").await;
        assert_eq!(reply.status, status);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn enrolled_host_can_lengthen_its_tokens_only_if_its_factory_allows_it() {
    let fixture = Fixture::new().await;
    let factory = |allowed: &str| {
        format!(
            "- !layer l\n- !host-factory {{id: hf, layers: !layer l, annotations: {{host-factory/allowed-annotations: {allowed}}}}}"
        )
    };
    assert_eq!(fixture.update_policy(factory("other")).await, 201);
    for (name, annotation, value, ttl_if_not_allowed) in
        [("long", "vault/token-ttl", 9000, 600), ("short", "vault/token-max-ttl", 60, 60)]
    {
        let host = json!({"host_factory": "hf", "annotations": {annotation: value.to_string()}, "restricted_to": []});
        let uri = format!("/enrolled-hosts/demo/host/{name}");
        let created = fixture.0.send_as("demo/admin", &Method::POST, &uri, host.to_string()).await;
        let login =
            json!({"role_id": format!("host/{name}"), "secret_id": created.json()["api_key"]});
        for (allowed, ttl) in [("other", ttl_if_not_allowed), (annotation, value)] {
            assert_eq!(fixture.update_policy(factory(allowed)).await, 201);
            let token = client_token(&fixture.post("", "approle/login", login.clone()).await);
            assert_eq!(fixture.ttl(&token).await, Some(ttl), "{name} {allowed}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn default_maximum_applies_to_hosts_but_not_to_users() {
    let fixture = Fixture::new().await;
    assert_eq!(fixture.renew_by("100d", &fixture.log_in().await).await, (32 * 86_400, true));
    let key = json!({"password": fixture.0.api_key("demo/alice")});
    let token = client_token(&fixture.post("", "userpass/login/alice", key).await);
    assert_eq!(fixture.renew_by("1h", &token).await, (600, true));
    let longer = "- !user {id: alice, annotations: {vault/token-max-ttl: 28800}}";
    assert_eq!(fixture.update_policy(longer.into()).await, 201);
    assert_eq!(fixture.renew_by("1h", &token).await, (3600, false));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_that_name_a_token_serve_only_the_callers_own() {
    let fixture = Fixture::new().await;
    let (token, other) = (fixture.log_in().await, fixture.log_in().await);
    let found = fixture.post(&token, "token/lookup", json!({ "token": token })).await.json();
    let accessor = json!({ "accessor": found["data"]["accessor"] });
    assert!(found["data"]["issue_time"].is_string(), "{found}");
    for path in ["token/lookup", "token/renew", "token/revoke"] {
        assert_eq!(fixture.post(&other, path, json!({ "token": token })).await.status, 403);
        assert_eq!(fixture.post(&other, path, json!({})).await.status, 400);
    }
    assert_eq!(fixture.post(&other, "token/revoke-accessor", accessor.clone()).await.status, 403);
    fixture.post(&token, "token/renew", json!({ "token": token, "increment": 900 })).await;
    assert_eq!([fixture.ttl(&token).await, fixture.ttl(&other).await], [Some(900), Some(600)]);
    assert_eq!(fixture.post(&token, "token/revoke-accessor", accessor).await.status, 204);
    assert_eq!(fixture.post(&other, "token/revoke", json!({ "token": other })).await.status, 204);
    assert_eq!([fixture.ttl(&token).await, fixture.ttl(&other).await], [None, None]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_an_upgrade_a_token_is_extended_only_while_a_lease_from_its_first_ttl_is_active() {
    let fixture = Fixture::upgraded().await;
    let (token, idle) = (fixture.log_in().await, fixture.log_in().await);
    let child = fixture.child(&token, json!({})).await;
    let first = fixture.lease(&token).await;
    fixture.lease(&child).await;
    let index = fixture.0.state.applied_index();
    assert_eq!(fixture.renew_after(300, &token).await, Some(300));
    assert_eq!(fixture.renew_after(100, &idle).await, Some(200));
    assert_eq!(fixture.renew_after(0, &child).await, Some(200));
    assert_eq!(fixture.0.state.applied_index(), index);
    for seconds in [0, 599, 301] {
        assert_eq!(fixture.renew_after(seconds, &token).await, Some(600));
    }
    assert_eq!(fixture.ttl(&child).await, None);
    fixture.lease(&token).await;
    fixture.0.propose(Actor::Node, fixture.lease_command(LeaseCommand::Revoke(vec![first])));
    assert_eq!(fixture.renew_after(400, &token).await, Some(200));
    assert_eq!(fixture.renew_after(200, &token).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn extended_token_ends_by_expiry_revocation_or_key_rotation() {
    let fixture = Fixture::new().await;
    let tokens = [fixture.log_in().await, fixture.log_in().await, fixture.log_in().await];
    fixture.0.clock.advance(Duration::from_secs(500));
    for token in &tokens {
        assert_eq!(fixture.renew_after(0, token).await, Some(600));
    }
    let [expired, revoked, rotated] = &tokens;
    assert_eq!(fixture.renew_after(400, rotated).await, Some(600));
    fixture.revoke(revoked).await;
    assert_eq!(fixture.renew_after(0, revoked).await, None);
    assert_eq!(fixture.renew_after(200, expired).await, None);
    let rotate = "/authn/demo/api_key?role=host:web";
    assert!(fixture.0.send_as("demo/admin", &Method::PUT, rotate, "").await.status.is_success());
    assert_eq!(fixture.renew_after(0, rotated).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocation_outlasts_an_extension_that_it_did_not_see() {
    let fixture = Fixture::new().await;
    let (server, text) = (&fixture.0, fixture.log_in().await);
    let lease = fixture.lease(&text).await;
    let lease = server.state.read(|view| view.state.leases().get(lease).cloned()).unwrap();
    server.clock.advance(Duration::from_secs(500));
    let (token, until) = (lease.token.unwrap(), server.clock.now().after(Duration::from_mins(10)));
    let extension = fixture.lease_command(LeaseCommand::ExtendToken { token, until });
    let extension = server.envelope(Actor::Role(lease.holder), extension);
    server.consensus.commit_first.lock().unwrap().push(extension);
    fixture.revoke(&text).await;
    assert_eq!(server.state.read(|view| view.state.leases().token_extension(token)), Some(until));

    server.clock.advance(Duration::from_secs(599));
    let sweep = AcmeCommand::Sweep { account: AccountName::new("demo").unwrap() };
    server.propose(Actor::Node, Command::ServiceCa(CaCommand::Acme(Box::new(sweep))));
    assert_eq!(fixture.ttl(&text).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_only_follower_warns_that_it_cannot_extend_a_token() {
    let fixture = Fixture::new().await;
    let token = fixture.log_in().await;
    fixture.0.become_follower_without_leader();
    assert_eq!(fixture.renew_after(400, &token).await, Some(200));
    let reply = fixture.post(&token, "token/renew-self", json!({})).await;
    assert!(reply.json()["warnings"][0].is_string());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn body_of_null_has_no_fields() {
    let fixture = Fixture::new().await;
    let token = fixture.log_in().await;
    for (path, status) in [("renew-self", 200), ("create", 200), ("revoke-self", 204)] {
        let reply = fixture.post(&token, &format!("token/{path}"), Value::Null).await;
        assert_eq!(reply.status, status, "{path}: {}", reply.text());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn periodic_token_lives_while_it_is_renewed_and_reports_its_true_ttl() {
    let fixture = Fixture::new().await;
    assert_eq!(fixture.set_period("1000").await, 201);
    let (token, abandoned) = (fixture.log_in().await, fixture.log_in().await);
    let child = fixture.child(&token, json!({})).await;
    for (token, ttl, period) in [(&token, 1000, json!(1000)), (&child, 600, Value::Null)] {
        let found =
            fixture.send(&Method::GET, token, "auth/token/lookup-self", String::new()).await.json();
        assert_eq!(json!([found["data"]["ttl"], found["data"]["period"]]), json!([ttl, period]));
    }
    let index = fixture.0.state.applied_index();
    assert_eq!(fixture.renew_after(59, &token).await, Some(941));
    assert_eq!(fixture.renew_after(1, &child).await, Some(540));
    assert_eq!(fixture.0.state.applied_index(), index);
    assert_eq!(fixture.renew_after(0, &abandoned).await, Some(1000));
    for seconds in [0, 999, 999, 60] {
        assert_eq!(fixture.renew_after(seconds, &token).await, Some(1000));
    }
    assert_eq!(fixture.renew_after(0, &abandoned).await, None);
    assert_eq!(fixture.extended_tokens().len(), 1);

    assert_eq!(fixture.annotate("vault/token-period: none, vault/token-max-ttl: 600").await, 201);
    assert_eq!(fixture.renew_after(900, &token).await, Some(100));
    assert_eq!(fixture.renew_after(100, &token).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn periodic_token_ends_with_the_credentials_of_its_role() {
    let fixture = Fixture::new().await;
    assert_eq!(fixture.set_period("100").await, 201);
    let token = fixture.log_in().await;
    assert_eq!(fixture.renew_after(50, &token).await, Some(100));
    let rotate = "/authn/demo/api_key?role=host:web";
    assert!(fixture.0.send_as("demo/admin", &Method::PUT, rotate, "").await.status.is_success());
    assert_eq!(fixture.renew_after(50, &token).await, None);

    assert_eq!(
        fixture
            .update_policy("- !user {id: alice, annotations: {vault/token-period: 100}}".into())
            .await,
        201
    );
    let key = json!({"password": fixture.0.api_key("demo/alice")});
    let token = client_token(&fixture.post("", "userpass/login/alice", key).await);
    assert_eq!(fixture.renew_after(50, &token).await, Some(100));
    assert_eq!(fixture.update_policy("- !delete {record: !user alice}".into()).await, 201);
    assert_eq!(fixture.renew_after(50, &token).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn periodic_token_of_a_disabled_role_is_refused_even_after_it_is_enabled() {
    let fixture = Fixture::new().await;
    let restrict = |range: &str| format!("- !host {{id: web, restricted_to: [{range}]}}");
    assert_eq!(fixture.set_period("100").await, 201);
    let token = fixture.log_in().await;
    assert_eq!(fixture.renew_after(50, &token).await, Some(100));
    assert_eq!(fixture.update_policy(restrict("0.0.0.0/32")).await, 201);
    assert_eq!(fixture.renew_after(60, &token).await, None);
    assert_eq!(fixture.update_policy(restrict("0.0.0.0/0")).await, 201);
    assert_eq!(fixture.ttl(&token).await, None);
    assert_eq!(fixture.ttl(&fixture.log_in().await).await, Some(100));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocation_of_a_periodic_token_outlasts_extensions_before_and_after_it() {
    const DAY: Duration = Duration::from_hours(24);
    let fixture = Fixture::new().await;
    assert_eq!(fixture.set_period("100").await, 201);
    let (server, text) = (&fixture.0, fixture.log_in().await);
    assert_eq!(fixture.renew_after(50, &text).await, Some(100));
    let (token, now) = (fixture.extended_tokens()[0], server.clock.now());
    let extension = |until| {
        let command = fixture.lease_command(LeaseCommand::ExtendToken { token, until });
        server.envelope(Actor::Role("demo:host:web".parse().unwrap()), command)
    };
    server.consensus.commit_first.lock().unwrap().push(extension(now.after(DAY)));
    fixture.revoke(&text).await;
    let _refused = server.consensus.commit(extension(now.after(DAY * 2)));
    let until = server.state.read(|view| view.state.leases().token_extension(token));
    assert_eq!(until, Some(now.after(DAY)));

    server.clock.advance(Duration::from_hours(23));
    let sweep = AcmeCommand::Sweep { account: AccountName::new("demo").unwrap() };
    server.propose(Actor::Node, Command::ServiceCa(CaCommand::Acme(Box::new(sweep))));
    assert_eq!(fixture.ttl(&text).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn period_must_be_valid_and_applies_after_the_upgrade() {
    let fixture = Fixture::at_level(feature_level::VAULT_MIGRATION - 1).await;
    for value in ["", "0", "1h", "2764801"] {
        assert_eq!(fixture.set_period(value).await, 422, "{value}");
    }
    let group = "- !group {id: all, annotations: {vault/token-period: 60}}";
    assert_eq!(fixture.update_policy(group.into()).await, 422);
    assert_eq!(fixture.set_period("2764800").await, 201);
    let token = fixture.log_in().await;
    assert_eq!(fixture.renew_after(400, &token).await, Some(200));
    fixture.0.upgrade();
    // This token does not name its source.
    assert_eq!(fixture.renew_after(0, &token).await, Some(200));
    let token = fixture.log_in().await;
    assert_eq!(fixture.renew_after(400, &token).await, Some(2_764_800));
}
