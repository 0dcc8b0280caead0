//! With the default settings, the directory governs every credential of a user that policy declares.

use std::time::Duration;

use http::Method;
use serde_json::{Value, json};

use self::Verdict::{Refused, Unavailable, Works};
use super::LdapFixture;
use super::changes::{RECHECK, person};
use crate::harness::{Reply, basic_header, console};
use crate::mocks::ClosedPort;
use crate::slapd::SEARCHER_PASSWORD;

const PASSWORD: &str = "alice-Secret1!";
const LOCAL_PASSWORD: &str = "Correct-Horse-9-Battery";
const LOCKED_AT: &str = "pwdAccountLockedTime";

#[derive(Debug, Clone, Copy, PartialEq)]
enum Verdict {
    Works,
    Refused,
    Unavailable,
}

impl Verdict {
    fn of(reply: &Reply) -> Self {
        match reply.status.as_u16() {
            200 => Works,
            401 | 403 => Refused,
            502..=504 => Unavailable,
            status => panic!("{status}: {}", reply.text()),
        }
    }
}

/// Everything that `alice` can keep after a login.
struct Credentials<'a> {
    fixture: &'a LdapFixture,
    session_key: String,
    cookie: String,
    local_token: String,
    directory_token: String,
}

impl<'a> Credentials<'a> {
    async fn obtain(fixture: &'a LdapFixture) -> Self {
        let server = &fixture.server;
        let basic = basic_header("alice", &fixture.login("corp", "alice", PASSWORD).await.text());
        let headers = [("authorization", basic.as_str())];
        let reply =
            server.send(&Method::PUT, "/authn/demo/password", &headers, LOCAL_PASSWORD).await;
        assert_eq!(reply.status, 204);
        let mut login = console::login_for_code("alice", PASSWORD);
        login["service"] = "corp".into();
        let session = console::log_in(server, &login).await;
        let code = console::redemption(session.json()["login_code"].as_str().unwrap());
        let redeemed =
            server.send(&Method::POST, "/authn/demo/session_key", &[], code).await.json();
        let vault_token = async |path: &str, password: &str| {
            let body = server.post_vault_auth(path, &json!({ "password": password })).await.json();
            body["auth"]["client_token"].as_str().unwrap().to_owned()
        };
        let credentials = Self {
            fixture,
            session_key: redeemed["session_key"].as_str().unwrap().to_owned(),
            cookie: console::cookie(&session),
            local_token: vault_token("userpass/login/alice", LOCAL_PASSWORD).await,
            directory_token: vault_token("corp/login/alice", PASSWORD).await,
        };
        assert_eq!(credentials.try_all().await, [Works; 6]);
        credentials
    }

    /// The API key, the local password, its Vault token, the other Vault token, the session key and the console session.
    async fn try_all(&self) -> [Verdict; 6] {
        let server = &self.fixture.server;
        let basic = basic_header("alice", LOCAL_PASSWORD);
        let look_up = async |token: &str| {
            let headers = [("x-vault-namespace", "demo"), ("x-vault-token", token)];
            console::send(
                server,
                &Method::GET,
                "/v1/auth/token/lookup-self",
                &headers,
                &Value::Null,
            )
            .await
        };
        let replies = [
            self.fixture.authenticate_by_key("alice").await,
            server.send(&Method::GET, "/authn/demo/login", &[("authorization", &basic)], "").await,
            look_up(&self.local_token).await,
            look_up(&self.directory_token).await,
            server
                .send(
                    &Method::POST,
                    "/authn/demo/alice/authenticate",
                    &[],
                    self.session_key.clone(),
                )
                .await,
            console::ask(server, &self.cookie, "/ui/api/whoami").await,
        ];
        replies.each_ref().map(Verdict::of)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_ends_every_credential_within_five_minutes_until_it_is_lifted() {
    let fixture = LdapFixture::new().await;
    let credentials = Credentials::obtain(&fixture).await;
    for time in ["20231114000000Z", "000001010000Z"] {
        fixture.set_attribute("alice", LOCKED_AT, &[time]).await;
        fixture.server.clock.advance(RECHECK);
        assert_eq!(credentials.try_all().await, [Refused; 6], "{time}");
        fixture.set_attribute("alice", LOCKED_AT, &[]).await;
        assert_eq!(credentials.try_all().await, [Works; 6], "{time}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inactive_account_is_refused_even_if_the_directory_accepts_its_password() {
    let fixture = LdapFixture::new().await;
    let credentials = Credentials::obtain(&fixture).await;
    fixture.server.clock.advance(RECHECK);
    let (past, future) = ("20231114000000Z", "20991231000000Z");
    fixture.allow_any_attribute("alice").await;
    fixture.set_attribute("alice", "passwordRetryCount", &["3"]).await;
    for (attribute, inactive, active) in [
        ("shadowExpire", "1", Some("99999")),
        ("accountUnlockTime", future, None),
        ("accountUnlockTime", "19700101000000Z", Some(past)),
        ("pwdEndTime", past, Some(future)),
        ("pwdStartTime", future, Some(past)),
        (LOCKED_AT, past, None),
        (LOCKED_AT, "000001010000Z", None),
    ] {
        fixture.set_attribute("alice", attribute, &[inactive]).await;
        assert_eq!(fixture.login("corp", "alice", PASSWORD).await.status, 401, "{attribute}");
        assert_eq!(credentials.try_all().await, [Refused; 6], "{attribute}: {inactive}");
        fixture.set_attribute("alice", attribute, active.as_slice()).await;
    }
    assert_eq!(credentials.try_all().await, [Works; 6]);
    assert_eq!(fixture.login("corp", "alice", PASSWORD).await.status, 200);
    fixture.set_attribute("alice", "shadowExpire", &["1"]).await;
    fixture.change_setting("shadow_expire", "ignore").await;
    assert_eq!(fixture.login("corp", "alice", PASSWORD).await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_logins_lock_an_account_by_its_kerberos_policy() {
    let fixture = LdapFixture::new().await;
    fixture.allow_any_attribute("alice").await;
    // This entry serves as the policy.
    fixture.allow_any_attribute("bob").await;
    for (entry, attribute, value, status) in [
        ("alice", "krbPwdPolicyReference", &*person("bob"), 200),
        ("alice", "krbLastFailedAuth", "20200102000000Z", 200),
        ("alice", "krbLoginFailedCount", "2", 200),
        ("bob", "krbPwdMaxFailure", "3", 200),
        ("alice", "krbLoginFailedCount", "3", 401),
        ("bob", "krbPwdLockoutDuration", "600", 200),
        ("bob", "krbPwdLockoutDuration", "3000000000", 401),
        ("alice", "krbLastAdminUnlock", "20200103000000Z", 200),
        ("alice", "krbLastFailedAuth", "20991231000000Z", 401),
        ("alice", "krbPwdPolicyReference", &person("hidden"), 200),
        ("alice", "krbLoginFailedCount", "6", 401),
    ] {
        fixture.set_attribute(entry, attribute, &[value]).await;
        fixture.server.clock.advance(RECHECK);
        assert_eq!(
            fixture.authenticate_by_key("alice").await.status,
            status,
            "{attribute}: {value}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_gives_an_unbound_user_to_no_namesake() {
    let fixture = LdapFixture::new().await;
    let status = async |user: &str| fixture.authenticate_by_key(user).await.status;
    assert_eq!(status("bob").await, 200);
    fixture.reuse_name("alice").await;
    fixture.server.refound(1);
    fixture.server.clock.advance(RECHECK);
    assert_eq!(fixture.login("corp", "alice", PASSWORD).await.status, 401);
    assert_eq!([status("alice").await, status("bob").await], [401, 200]);
    fixture.server.release_binding("authn-ldap/corp", "confirm", "user:alice").await;
    assert_eq!(fixture.login("corp", "alice", PASSWORD).await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaving_the_login_group_ends_every_credential_at_once() {
    let fixture = LdapFixture::new().await;
    let credentials = Credentials::obtain(&fixture).await;
    fixture.server.update_root("- !revoke {role: !group everybody, member: !user alice}").await;
    assert_eq!(credentials.try_all().await, [Refused; 6]);
    fixture.server.update_root("- !grant {role: !group everybody, member: !user alice}").await;
    assert_eq!(credentials.try_all().await, [Works, Works, Works, Refused, Refused, Refused]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disabling_or_deleting_the_authenticator_revives_nothing() {
    let fixture = LdapFixture::new().await;
    let (server, credentials) = (&fixture.server, Credentials::obtain(&fixture).await);
    fixture.remove_entry(&person("alice")).await;
    server.clock.advance(RECHECK);
    assert_eq!(credentials.try_all().await, [Refused; 6]);
    server.succeed_as("admin", Method::PATCH, "/authn-ldap/corp/demo", "enabled=false").await;
    assert_eq!(credentials.try_all().await, [Refused; 6]);
    let reply = server.update_root("- !delete {record: !policy conjur/authn-ldap/corp}").await;
    assert!(reply.json()["warnings"].to_string().contains("authenticator unbind"));
    assert_eq!(credentials.try_all().await, [Refused; 6]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outage_revokes_nothing_and_can_be_tolerated() {
    let (fixture, closed) = (LdapFixture::new().await, ClosedPort::new());
    let credentials = Credentials::obtain(&fixture).await;
    fixture.set_attribute("bob", LOCKED_AT, &["000001010000Z"]).await;
    assert_eq!(fixture.authenticate_by_key("bob").await.status, 401);
    fixture.change_setting("local_users", "absent").await;
    fixture.change_setting("uri", &format!("ldap://{}", closed.address())).await;
    fixture.server.clock.advance(Duration::from_mins(8));
    assert_eq!(credentials.try_all().await, [Unavailable; 6]);
    let body = json!({ "password": LOCAL_PASSWORD });
    assert_eq!(fixture.server.post_vault_auth("userpass/login/alice", &body).await.status, 503);
    assert_eq!(fixture.authenticate_by_key("absent").await.status, 200, "a local user");

    fixture.change_setting("on_outage", "allow").await;
    assert_eq!(credentials.try_all().await, [Works, Works, Works, Works, Unavailable, Unavailable]);
    assert_eq!(fixture.authenticate_by_key("bob").await.status, 401);
    assert_eq!(fixture.login("corp", "alice", PASSWORD).await.status, 502);

    fixture.change_setting("on_outage", "deny").await;
    fixture.change_setting("uri", &fixture.slapd.start_tls_url()).await;
    assert_eq!(credentials.try_all().await, [Works; 6]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn directory_governs_a_user_whose_binding_is_lost() {
    let fixture = LdapFixture::new().await;
    let (server, credentials) = (&fixture.server, Credentials::obtain(&fixture).await);
    // This is the state of a backup from before the first login.
    server.release_binding("authn-ldap/corp", "unbind", "user:alice").await;
    fixture.remove_entry(&person("alice")).await;
    server.clock.advance(Duration::from_mins(8));
    assert_eq!(credentials.try_all().await, [Refused; 6]);
    server
        .update_root("- !revoke {role: !group everybody, members: [!user alice, !user bob]}")
        .await;
    assert_eq!(credentials.try_all().await, [Refused; 6]);
    assert_eq!(fixture.authenticate_by_key("bob").await.status, 401, "never bound");
    server.release_binding("authn-ldap/corp", "unbind", "user:bob").await;
    assert_eq!(fixture.authenticate_by_key("bob").await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retiring_a_service_makes_unbound_users_local_only_on_request() {
    for (uri, body) in [
        ("/authn-ldap/corp/demo", "enabled=false"),
        ("/policies/demo/policy/root", "- !delete {record: !policy conjur/authn-ldap/corp}"),
    ] {
        let fixture = LdapFixture::new().await;
        fixture.server.succeed_as("admin", Method::PATCH, uri, body).await;
        assert_eq!(fixture.authenticate_by_key("absent").await.status, 401, "{body}");
        fixture.server.release_binding("authn-ldap/corp", "unbind", "user:absent").await;
        assert_eq!(fixture.authenticate_by_key("absent").await.status, 200, "{body}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn demotion_and_a_second_directory_lock_nobody_out() {
    let fixture = LdapFixture::new().await;
    fixture.server.load_policy("demo", "- !user boss").await;
    fixture.server.update_root("- !revoke {role: !group everybody, member: !user admin}").await;
    for statement in ["grant", "revoke"] {
        fixture
            .server
            .update_root(&format!("- !{statement} {{role: !user admin, member: !user boss}}"))
            .await;
        assert_eq!(fixture.authenticate_by_key("boss").await.status, 200, "{statement}");
    }
    fixture.change_setting("unbound_users", "local").await;
    let uri = fixture.slapd.start_tls_url();
    fixture
        .add_service(
            "new",
            &[("uri", &uri), ("base_dn", "ou=others,dc=example,dc=org")],
            SEARCHER_PASSWORD,
        )
        .await;
    assert_eq!(fixture.authenticate_by_key("bob").await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unbound_users_can_be_treated_as_local() {
    let fixture = LdapFixture::new().await;
    fixture.change_setting("unbound_users", "local").await;
    let status = async |user: &str| fixture.authenticate_by_key(user).await.status;
    assert_eq!([status("absent").await, status("bob").await], [200, 200]);
    fixture.remove_entry(&person("bob")).await;
    fixture.server.clock.advance(RECHECK);
    assert_eq!([status("absent").await, status("bob").await], [200, 401]);
    fixture.server.release_binding("authn-ldap/corp", "unbind", "user:bob").await;
    assert_eq!(status("bob").await, 200);
}
