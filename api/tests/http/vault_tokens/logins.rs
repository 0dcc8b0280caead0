//! A token ends when its login is no longer allowed.

use std::time::Duration;

use conclave_domain::model::cluster::ClusterCommand;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::effect::Row;
use conclave_domain::model::feature_level;
use conclave_domain::model::records::{ClusterMember, Digest, JoinToken, MemberRole};
use conclave_domain::types::time::Clock;
use http::Method;
use serde_json::json;

use super::fixture::{Fixture, WEBSERVICE, client_token};
use crate::harness::{basic_header, only_member};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn periodic_token_and_its_children_end_when_the_authenticator_no_longer_admits_the_role() {
    for change in ["deny", "disable", "recreate"] {
        let fixture = Fixture::with_jwt_service().await;
        assert_eq!(fixture.set_period("100").await, 201);
        let (extended, by_key) = (fixture.log_in_with_jwt().await, fixture.log_in().await);
        for token in [&extended, &by_key] {
            assert_eq!(fixture.renew_after(30, token).await, Some(100));
        }
        fixture.0.clock.advance(Duration::from_secs(45));
        let child = fixture.child(&extended, json!({})).await;
        let fresh = fixture.log_in_with_jwt().await;
        assert_eq!(fixture.ttl(&child).await, Some(25));
        match change {
            "deny" => fixture.change_privilege("deny").await,
            "disable" => fixture.set_enabled(false).await,
            _ => {
                let delete = format!("- !delete {{record: {WEBSERVICE}}}");
                assert_eq!(fixture.update_policy(delete).await, 201);
                assert_eq!(fixture.ttl(&extended).await, None);
                fixture.create_webservice().await;
                let new = fixture.log_in_with_jwt().await;
                assert_eq!(fixture.renew_after(10, &new).await, Some(100));
            }
        }
        assert_eq!(fixture.renew_after(0, &extended).await, None, "{change}");
        assert_eq!(fixture.ttl(&child).await, None, "{change}");
        assert_eq!(fixture.ttl(&fresh).await, None, "{change}");
        assert_eq!(fixture.renew_after(0, &by_key).await, Some(100), "{change}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_first_period_ends_when_the_login_is_no_longer_allowed() {
    let fixture = Fixture::with_jwt_service().await;
    assert_eq!(fixture.set_period("86400").await, 201);
    let token = fixture.log_in_with_jwt().await;
    assert_eq!(fixture.ttl(&token).await, Some(86400));
    let child = fixture.child(&token, json!({"ttl": "60s"})).await;
    assert_eq!(fixture.ttl(&child).await, Some(60));
    fixture.change_privilege("deny").await;
    assert_eq!(fixture.ttl(&token).await, None);
    assert_eq!(fixture.ttl(&child).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_does_not_sustain_a_token_whose_login_is_no_longer_allowed() {
    // From that level, the other token would be refused at once.
    let fixture = Fixture::at_level(feature_level::LOGIN_EPOCHS - 1).await.with_jwt().await;
    let (extended, other) = (fixture.log_in_with_jwt().await, fixture.log_in_with_jwt().await);
    fixture.lease(&extended).await;
    fixture.lease(&other).await;
    assert_eq!(fixture.renew_after(400, &extended).await, Some(600));
    fixture.change_privilege("deny").await;
    assert_eq!(fixture.renew_after(0, &extended).await, None);
    assert_eq!(fixture.renew_after(0, &other).await, Some(200));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn periodic_token_ends_with_the_password_of_its_login() {
    const PASSWORD: &str = "Correct-Horse-99-Battery";
    let fixture = Fixture::new().await;
    let periodic = "- !user {id: alice, annotations: {vault/token-period: 100}}";
    assert_eq!(fixture.update_policy(periodic.into()).await, 201);
    let headers = [("authorization", &*basic_header("alice", &fixture.0.api_key("demo/alice")))];
    let path = "/authn/demo/password";
    assert_eq!(fixture.0.send(&Method::PUT, path, &headers, PASSWORD).await.status, 204);
    let login = fixture.post("", "userpass/login/alice", json!({"password": PASSWORD})).await;
    let token = client_token(&login);
    assert_eq!(fixture.renew_after(50, &token).await, Some(100));
    let changed = fixture.0.send(&Method::PUT, path, &headers, "Another-Horse-77-Battery").await;
    assert_eq!(changed.status, 204);
    assert_eq!(fixture.renew_after(0, &token).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_stays_invalid_when_its_login_is_allowed_again() {
    let permit =
        |role| format!("{{role: {role}, privilege: authenticate, resource: {WEBSERVICE}}}");
    let (own, of_group) = (permit("!host web"), permit("!group outer"));
    let grant = "{role: !group outer, member: !group inner}";
    let owner = |role| format!("- !webservice {{id: conjur/authn-jwt/ci, owner: {role}}}");
    let groups = format!(
        "- !group outer\n- !group inner\n- !grant {grant}\n- !grant {{role: !group inner, member: !host web}}"
    );
    let by_group = format!("- !permit {of_group}\n- !deny {own}");
    let by_owner = format!("{}\n- !deny {own}", owner("!group outer"));
    let bound = |value| format!("- !host {{id: web, annotations: {{authn-jwt/ci/ns: {value}}}}}");
    for (setup, revocation) in [
        (&groups, format!("- !deny {own}")),
        (&groups, format!("- !delete {{record: {WEBSERVICE}}}")),
        (&groups, bound("test")),
        (&by_group, format!("- !deny {of_group}")),
        (&by_group, format!("- !revoke {grant}")),
        (&by_group, "- !delete {record: !group inner}".to_owned()),
        (&by_group, "- !delete {record: !group outer}".to_owned()),
        (&by_owner, owner("!user admin")),
    ] {
        let fixture = Fixture::with_jwt_service().await;
        let token = fixture.log_in_with_jwt().await;
        for text in [&groups, setup] {
            assert_eq!(fixture.update_policy(text.clone()).await, 201);
        }
        assert_eq!(fixture.ttl(&token).await, Some(600), "{setup}");
        assert_eq!(fixture.update_policy(revocation.clone()).await, 201);
        assert_eq!(fixture.ttl(&token).await, None, "{revocation}");
        fixture.undo_last_change().await;
        let new = fixture.log_in_with_jwt().await;
        assert_eq!(fixture.ttl(&token).await, None, "{revocation}");
        assert_eq!(fixture.ttl(&new).await, Some(600), "{revocation}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_disabling_of_an_authenticator_ends_its_tokens() {
    let fixture = Fixture::with_jwt_service().await;
    for _ in 0..2 {
        let token = fixture.log_in_with_jwt().await;
        fixture.set_enabled(true).await;
        assert_eq!(fixture.ttl(&token).await, Some(600));
        fixture.set_enabled(false).await;
        fixture.set_enabled(true).await;
        assert_eq!(fixture.ttl(&token).await, None);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_end_once_no_setting_enables_their_authenticator() {
    let fixture = Fixture::with_jwt_service().await;
    let token = fixture.log_in_with_jwt().await;
    let store = |names: &str| {
        let changes = [("api.authenticators".to_owned(), Some(names.to_owned()))].into();
        let command = ClusterCommand::ChangeSettings { changes, by: None };
        fixture.0.propose(Actor::Node, Command::Cluster(command));
    };
    store(r#"["authn-jwt/ci","authn-jwt/other"]"#);
    fixture.set_enabled(false).await;
    store(r#"["authn-jwt/ci"]"#);
    assert_eq!(fixture.ttl(&token).await, Some(600));
    store("[]");
    fixture.set_enabled(true).await;
    assert_eq!(fixture.ttl(&token).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_outlast_a_restore_only_if_the_new_file_enables_their_authenticator() {
    let fixture = Fixture::with_jwt_service().await;
    let token = fixture.log_in_with_jwt().await;
    let restore = |node: u64, names: &str| {
        let file = [("api.authenticators".to_owned(), names.to_owned())].into();
        let record = Command::Cluster(ClusterCommand::RecordFiles([(node, file)].into()));
        // An interrupted restore is repeated.
        let refound = Command::RefoundCluster { node, member: only_member() };
        for command in [refound.clone(), refound, record] {
            fixture.0.propose(Actor::Node, command);
        }
    };
    restore(100, r#"["authn-jwt/ci"]"#);
    fixture.set_enabled(false).await;
    restore(200, r#"["authn-jwt/ci"]"#);
    assert_eq!(fixture.ttl(&token).await, Some(600));
    restore(300, "[]");
    fixture.set_enabled(true).await;
    assert_eq!(fixture.ttl(&token).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_end_with_the_last_member_whose_file_enables_their_authenticator() {
    let fixture = Fixture::with_jwt_service().await;
    let token = fixture.log_in_with_jwt().await;
    let member = only_member();
    let other = ClusterMember { name: "n2".to_owned(), node_key: [2; 32], ..member.clone() };
    let join_token = JoinToken {
        name: other.name.clone(),
        role: MemberRole::Voter,
        expires_at: fixture.0.clock.now().after(Duration::from_mins(1)),
        cidr: Vec::new(),
    };
    let digest = Digest([3; 32]);
    let file = [("api.authenticators".to_owned(), r#"["authn-jwt/ci"]"#.to_owned())].into();
    for command in [
        Command::AdmitMember { token: None, member },
        Command::IssueJoinToken { digest, token: join_token },
        Command::AdmitMember { token: Some(digest), member: other },
    ] {
        fixture.0.propose(Actor::Node, command);
    }
    let node = fixture.0.state.read(|view| *view.state.cluster_members().keys().last().unwrap());
    let record = ClusterCommand::RecordFiles([(node, file)].into());
    fixture.0.propose(Actor::Node, Command::Cluster(record));
    fixture.set_enabled(false).await;
    assert_eq!(fixture.ttl(&token).await, Some(600));
    fixture.0.propose(Actor::Node, Command::RemoveMemberNode { node });
    assert_eq!(fixture.ttl(&token).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_bound_ends_tokens_unless_it_only_allows_more() {
    let fixture = Fixture::with_jwt_service().await;
    for (name, value, survives) in [
        ("authn-jwt-match/ci/ns", r#"["prod"]"#, false),
        ("authn-jwt-match/ci/ns", r#"["test", "prod"]"#, true),
        ("authn-jwt-match/ci/ns", r#"["prod","test"]"#, true),
        ("authn-jwt-match/other/ns", r#"["test"]"#, true),
        ("description", "Web server", true),
        ("authn-jwt-match/ci/ns", r#"["prod", "dev"]"#, false),
        ("authn-jwt-match/ci/ns", "none", false),
    ] {
        let token = fixture.log_in_with_jwt().await;
        let text = format!("- !host {{id: web, annotations: {{{name}: '{value}'}}}}");
        assert_eq!(fixture.update_policy(text).await, 201);
        assert_eq!(fixture.ttl(&token).await.is_some(), survives, "{name}: {value}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocations_of_logins_are_deleted_with_their_role_or_authenticator() {
    for (record, left) in [("!host web", 1), (WEBSERVICE, 0)] {
        let fixture = Fixture::with_jwt_service().await;
        let count = || {
            let rows = fixture.0.state.read(|view| view.state.rows());
            rows.iter().filter(|row| matches!(row, Row::LoginRevocation(..))).count()
        };
        fixture.change_privilege("deny").await;
        assert_eq!(count(), 2);
        assert_eq!(fixture.update_policy(format!("- !delete {{record: {record}}}")).await, 201);
        assert_eq!(count(), left, "{record}");
    }
}
