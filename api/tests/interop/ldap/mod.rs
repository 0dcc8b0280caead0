//! `authn-ldap` with a real OpenLDAP server: who may log in, and who is refused and why.

mod active_directory;
mod changes;
mod console;
mod credentials;
mod directory_habits;
mod entries;
mod example;
mod failures;
mod groups;
mod key_recheck;
mod lockout;
mod names;
mod sign_on;

use std::time::Duration;

use conclave_api::Settings;
use http::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use crate::harness::authenticators::with_defaults;
use crate::harness::{Reply, TestServer, basic_header};
use crate::slapd::{GROUP_COUNT, NUMBERED_USERS, SEARCHER_PASSWORD, Slapd};

/// Time limits for the directory and for a whole request, far enough apart to see which one ended a
/// request.
const OUTBOUND_TIME_MAX: Duration = Duration::from_secs(3);
const REQUEST_TIME_MAX: Duration = Duration::from_secs(20);

pub(super) struct LdapFixture {
    pub(super) server: TestServer,
    pub(super) slapd: Slapd,
}

const USERS_POLICY: &str = "
- !user alice
- !user bob
- !user {id: fenced, restricted_to: [10.1.0.0/16]}
- !user unentitled
- !user locked
- !user keyless
- !user twin
- !user 'star*'
- !user jane.doe
- !user zoë
- !user '*'
- !user 'alice)(uid=*'
- !user absent
- !user 'ali*'
- !user ' alice'
- !user alice@apps
- !host machine
- !group everybody
- !grant
  role: !group everybody
  members: [!user alice, !user bob, !user fenced, !user locked, !user keyless, !user twin,
    !user 'star*', !user jane.doe, !user zoë, !user '*', !user 'alice)(uid=*', !user absent,
    !user 'ali*', !user ' alice', !user alice@apps, !host machine, !user admin]
";

/// The policy of a service, with these annotations on its webservice.
fn service_policy(name: &str, annotations: &[(&str, &str)], variables: &[&str]) -> String {
    let annotations: Vec<String> = annotations
        .iter()
        .map(|(name, value)| format!("      ldap-authn/{name}: {}\n", Value::from(*value)))
        .collect();
    let variables: Vec<String> =
        variables.iter().map(|name| format!("  - !variable {name}\n")).collect();
    format!(
        "- !policy\n  id: conjur/authn-ldap/{name}\n  body:\n  - !webservice\n    annotations:\n\
         {}  - !webservice status\n{}  - !permit {{role: !group /everybody, privileges: [read, \
         authenticate], resource: !webservice}}\n",
        annotations.join(""),
        variables.join("")
    )
}

impl LdapFixture {
    pub(super) async fn new() -> Self {
        let slapd = tokio::task::spawn_blocking(Slapd::start).await.unwrap();
        let fixture = Self::with_directory(slapd, |_| {}).await;
        fixture
            .add_service("corp", &[("uri", &fixture.slapd.start_tls_url())], SEARCHER_PASSWORD)
            .await;
        fixture
    }

    /// A server without services.
    async fn with_directory(slapd: Slapd, adjust: impl FnOnce(&mut Settings)) -> Self {
        let server = TestServer::with_outbound_calls(|settings| {
            settings.request_time_max = REQUEST_TIME_MAX;
            settings.outbound_time_max = OUTBOUND_TIME_MAX;
            adjust(settings);
        })
        .with_secrets(&["Secret1!", SEARCHER_PASSWORD]);
        server.load_policy("demo", USERS_POLICY).await;
        Self { server, slapd }
    }

    /// Adds and enables a service; `more` replaces or adds annotations, and removes empty ones.
    pub(super) async fn add_service(&self, name: &str, more: &[(&str, &str)], password: &str) {
        let defaults =
            [("base_dn", "dc=example,dc=org"), ("bind_dn", "cn=searcher,dc=example,dc=org")];
        let mut all = with_defaults(more, &defaults);
        all.retain(|(_, value)| !value.is_empty());
        let policy = service_policy(name, &all, &["bind-password", "tls-ca-cert"]);
        self.server.load_policy("demo", &policy).await;
        self.set_variable(name, "bind-password", password).await;
        self.set_variable(name, "tls-ca-cert", &self.slapd.ca_pem).await;
        self.enable_service(name).await;
    }

    async fn enable_service(&self, name: &str) {
        let path = format!("/authn-ldap/{name}/demo");
        let reply = self.server.send_as("demo/admin", &Method::PATCH, &path, "enabled=true").await;
        assert_eq!(reply.status, StatusCode::NO_CONTENT, "{}", reply.text());
    }

    async fn set_variable(&self, service: &str, variable: &str, value: &str) {
        self.server.set_variable(&format!("conjur/authn-ldap/{service}/{variable}"), value).await;
    }

    pub(super) async fn login(&self, service: &str, login: &str, password: &str) -> Reply {
        let path = format!("/authn-ldap/{service}/demo/login");
        let header = basic_header(login, password);
        self.server.send(&Method::GET, &path, &[("authorization", &header)], "").await
    }

    pub(super) async fn authenticate(&self, service: &str, login: &str, password: &str) -> Reply {
        let login = utf8_percent_encode(login, NON_ALPHANUMERIC);
        let path = format!("/authn-ldap/{service}/demo/{login}/authenticate");
        self.server.send(&Method::POST, &path, &[], password.to_owned()).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn directory_users_log_in_and_authenticate() {
    let fixture = LdapFixture::new().await;
    for (login, password) in [
        ("alice", "alice-Secret1!"),
        ("user/alice", "alice-Secret1!"),
        ("star*", "star-Secret1!"),
        ("jane.doe", "jane-Secret1!"),
        ("zoë", "zoe-Secret1!"),
    ] {
        let reply = fixture.login("corp", login, password).await;
        assert_eq!(reply.status, StatusCode::OK, "{login}: {}", fixture.server.last_record());
        let id = login.strip_prefix("user/").unwrap_or(login);
        assert_eq!(reply.text(), fixture.server.api_key(&format!("demo/{id}")), "{login}");
        let reply = fixture.authenticate("corp", login, password).await;
        assert_eq!(reply.status, StatusCode::OK, "{login}: {}", fixture.server.last_record());
    }
    let record = fixture.server.last_record();
    let message = record["message"].as_str().unwrap();
    assert!(
        message.contains("successfully authenticated with authenticator authn-ldap service corp"),
        "{message}"
    );
    // The API key works, too, and needs no directory until the next check.
    let key = fixture.server.api_key("demo/alice");
    fixture.slapd.signal("STOP");
    let reply = fixture.authenticate("corp", "alice", &key).await;
    assert_eq!(reply.status, StatusCode::OK);
    fixture.slapd.signal("CONT");
    // With TLS from the start, and with host and port in separate annotations.
    fixture.add_service("tls", &[("uri", &fixture.slapd.tls_url())], SEARCHER_PASSWORD).await;
    assert_eq!(fixture.login("tls", "alice", "alice-Secret1!").await.status, StatusCode::OK);
    let port = fixture.slapd.tls_port.to_string();
    let apart = [("host", "localhost"), ("port", port.as_str()), ("connect_type", "ssl")];
    fixture.add_service("apart", &apart, SEARCHER_PASSWORD).await;
    assert_eq!(fixture.login("apart", "alice", "alice-Secret1!").await.status, StatusCode::OK);
    // One of two thousand users logs in as soon as policy has the user; groups of the same name do
    // not matter.
    fixture
        .server
        .load_policy(
            "demo",
            "- !user many1999\n- !grant {role: !group everybody, member: !user many1999}\n",
        )
        .await;
    assert_eq!(fixture.login("corp", "many1999", "many-Secret1!").await.status, StatusCode::OK);
    fixture.slapd.assert_entry_counts(NUMBERED_USERS, GROUP_COUNT);
    // A password that was reset is refused, and the next user of the pooled connection is not affected.
    fixture.slapd.mark_password_reset("cn=many 1999,ou=people,dc=example,dc=org").await;
    let reply = fixture.login("corp", "many1999", "many-Secret1!").await;
    fixture.server.assert_refused("a reset password", &reply, 401, "pwdReset");
    // On a follower without a leader.
    fixture.server.become_follower_without_leader();
    assert_eq!(fixture.login("corp", "alice", "alice-Secret1!").await.status, StatusCode::OK);
    let reply = fixture.authenticate("corp", "bob", "bob-Secret1!").await;
    assert_eq!(reply.status, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_passwords_and_unknown_users_are_refused_by_authn_ldap() {
    let fixture = LdapFixture::new().await;
    let narrow = "(&(objectClass=posixAccount)(uid=%s)(!(employeeType=disabled)))";
    let uri = fixture.slapd.start_tls_url();
    fixture
        .add_service("narrow", &[("uri", &uri), ("filter_template", narrow)], SEARCHER_PASSWORD)
        .await;
    let good = "alice-Secret1!";
    for (service, login, password, reason) in [
        ("corp", "alice", "wrong", "rejected the password (49)"),
        ("corp", "alice", "Alice-Secret1!", "rejected the password (49)"),
        ("corp", "alice", "alice-Secret1! ", "rejected the password (49)"),
        ("corp", "alice", "bob-Secret1!", "rejected the password (49)"),
        ("corp", "alice", "alice-Secret1!\0", "rejected the password (49)"),
        ("corp", "alice", "", "no password"),
        ("corp", "alice", " ", "no password"),
        ("corp", "alice", "\t\r\n", "no password"),
        ("corp", "alice", "\0", "no password"),
        ("corp", "alice", "\u{a0}", "no password"),
        ("corp", "keyless", "x", "rejected the password"),
        ("corp", "keyless", "", "no password"),
        ("corp", "absent", good, "no entry"),
        ("corp", "nobody", good, "CONJ00007E"),
        ("corp", "twin", "twin-Secret1!", "multiple entries"),
        ("corp", "*", good, "no entry"),
        ("corp", "ali*", good, "no entry"),
        ("corp", "alice)(uid=*", good, "no entry"),
        ("corp", " alice", good, "not a valid login"),
        ("corp", "alice@apps", good, "no entry"),
        ("corp", "*)(objectClass=*", good, "CONJ00007E"),
        ("corp", "alice)(|(uid=*", good, "CONJ00007E"),
        ("corp", "\\2a", good, "CONJ00007E"),
        ("corp", "alice\0", good, "CONJ00007E"),
        ("corp", "many1", "many-Secret1!", "CONJ00007E"),
        ("corp", "admin", "admin-Secret1!", "CONJ00017E"),
        ("corp", "user/admin", "admin-Secret1!", "CONJ00017E"),
        ("corp", "host/machine", good, "CONJ00007E"),
        ("corp", "group/everybody", good, "CONJ00007E"),
        ("corp", "", good, "CONJ00007E"),
        ("narrow", "locked", "locked-Secret1!", "no entry"),
        ("none", "alice", good, "CONJ00004E"),
    ] {
        let what = format!("{service} {login:?} {password:?}");
        let reply = fixture.login(service, login, password).await;
        fixture.server.assert_refused(&format!("login {what}"), &reply, 401, reason);
        // Such a login cannot be put into a path.
        if !login.is_empty() && !login.contains('\0') {
            let reply = fixture.authenticate(service, login, password).await;
            fixture.server.assert_refused(&format!("authenticate {what}"), &reply, 401, reason);
        }
    }
    // A user without the privilege gets 403 whatever the password, and the directory is not asked.
    let reply = fixture.login("corp", "unentitled", "unentitled-Secret1!").await;
    fixture.server.assert_refused("not entitled", &reply, 403, "CONJ00006E");
    let reply = fixture.authenticate("corp", "unentitled", "unentitled-Secret1!").await;
    fixture.server.assert_refused("not entitled", &reply, 403, "CONJ00006E");
    let reply = fixture.login("corp", "unentitled", "wrong").await;
    fixture.server.assert_refused("not entitled, and wrong", &reply, 403, "CONJ00006E");
    // `restricted_to` guards both the access token and the API key.
    let reply = fixture.authenticate("corp", "fenced", "fenced-Secret1!").await;
    fixture.server.assert_refused("from elsewhere", &reply, 401, "CONJ00003E");
    let reply = fixture.login("corp", "fenced", "fenced-Secret1!").await;
    fixture.server.assert_refused("from elsewhere", &reply, 401, "CONJ00003E");
    // Nothing that long can be a password or an API key.
    let long = "x".repeat(1025);
    let reply = fixture.authenticate("corp", "alice", &long).await;
    fixture.server.assert_refused("a long password", &reply, 401, "CONJ00002E");
    let path = "/authn/demo/alice/authenticate";
    let reply = fixture.server.send(&Method::POST, path, &[], long).await;
    fixture.server.assert_refused("a long key", &reply, 401, "CONJ00002E");
    // Without HTTP Basic there are no credentials.
    let path = "/authn-ldap/corp/demo/login";
    for header in ["", "Basic", "Basic !!!", "Bearer x", "Token token=\"x\""] {
        let reply = fixture.server.send(&Method::GET, path, &[("authorization", header)], "").await;
        assert_eq!(reply.status, StatusCode::UNAUTHORIZED, "{header:?}");
    }
    fixture.server.assert_refused_logins_at_least(71);
}
