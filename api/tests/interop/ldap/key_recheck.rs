//! API keys of LDAP users: after a user is disabled in the directory, the key is refused within the
//! time that the webservice sets.

use std::collections::HashSet;
use std::time::Duration;

use http::{Method, StatusCode};
use ldap3::Mod;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::LdapFixture;
use crate::harness::Reply;
use crate::harness::authenticators::with_defaults;
use crate::slapd::SEARCHER_PASSWORD;

const ENABLED_USERS_FILTER: &str =
    "(&(objectClass=posixAccount)(uid=%s)(!(employeeType=disabled)))";

/// The time between two checks of a user, as the webservice sets it.
const RECHECK: Duration = Duration::from_mins(5);

impl LdapFixture {
    /// A service that checks whether its users still exist.
    pub(crate) async fn with_key_recheck(name: &str, more: &[(&str, &str)]) -> Self {
        let fixture = Self::new().await;
        let uri = fixture.slapd.start_tls_url();
        let defaults = [
            ("uri", uri.as_str()),
            ("filter_template", ENABLED_USERS_FILTER),
            ("api_key_recheck", "PT5M"),
        ];
        let all = with_defaults(more, &defaults);
        fixture.add_service(name, &all, SEARCHER_PASSWORD).await;
        fixture
    }

    /// Authenticates with the API key at the default authenticator.
    pub(super) async fn authenticate_by_key(&self, login: &str) -> Reply {
        let key = self.server.api_key(&format!("demo/{login}"));
        let login = utf8_percent_encode(login, NON_ALPHANUMERIC);
        self.server
            .send(&Method::POST, &format!("/authn/demo/{login}/authenticate"), &[], key)
            .await
    }

    pub(crate) async fn set_disabled(&self, person: &str, is_disabled: bool) {
        let value = if is_disabled { "disabled" } else { "staff" };
        let dn = format!("cn={person},ou=people,dc=example,dc=org");
        let change = Mod::Replace("employeeType", HashSet::from([value]));
        self.slapd
            .connect_as_root()
            .await
            .modify(&dn, vec![change])
            .await
            .unwrap()
            .success()
            .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn api_key_of_a_user_disabled_in_the_directory_is_refused() {
    let fixture = LdapFixture::with_key_recheck("people", &[]).await;
    let ok = |what: &str, reply: &Reply| {
        assert_eq!(
            reply.status,
            StatusCode::OK,
            "{what}: {}",
            fixture.server.audit_records().len()
        );
    };
    ok("alice", &fixture.authenticate_by_key("alice").await);
    ok("bob", &fixture.authenticate_by_key("bob").await);
    fixture.set_disabled("alice", true).await;
    // The result of a check is valid for this long.
    fixture.server.clock.advance(RECHECK / 2);
    ok("alice, by the word of before", &fixture.authenticate_by_key("alice").await);
    fixture.server.clock.advance(RECHECK / 2);
    let reply = fixture.authenticate_by_key("alice").await;
    fixture.server.assert_refused(
        "disabled",
        &reply,
        401,
        "the directory has no entry for the user",
    );
    ok("bob, who is still there", &fixture.authenticate_by_key("bob").await);
    // The LDAP authenticator refuses the user as well, by API key and by password.
    let key = fixture.server.api_key("demo/alice");
    for (what, proof) in [("key", key.as_str()), ("password", "alice-Secret1!")] {
        let reply = fixture.authenticate("people", "alice", proof).await;
        fixture.server.assert_refused(what, &reply, 401, "the directory has no entry for the user");
    }
    // So does another LDAP authenticator, for which the API key would be enough.
    let reply = fixture.authenticate("corp", "alice", &key).await;
    fixture.server.assert_refused(
        "key elsewhere",
        &reply,
        401,
        "the directory has no entry for the user",
    );
    // Roles that need no entry in the directory are not checked: admin, hosts, and users who never had
    // the privilege.
    ok("admin", &fixture.authenticate_by_key("admin").await);
    ok("a machine", &fixture.authenticate_by_key("host/machine").await);
    ok("no person of the service", &fixture.authenticate_by_key("unentitled").await);
    // A user who is enabled again has the same API key.
    fixture.set_disabled("alice", false).await;
    ok("alice again", &fixture.authenticate_by_key("alice").await);

    // On a follower without a leader.
    fixture.set_disabled("bob", true).await;
    fixture.server.become_follower_without_leader();
    fixture.server.clock.advance(RECHECK);
    let reply = fixture.authenticate_by_key("bob").await;
    fixture.server.assert_refused(
        "disabled, at a follower",
        &reply,
        401,
        "the directory has no entry for the user",
    );
    ok("alice, at a follower", &fixture.authenticate_by_key("alice").await);

    // A directory that does not answer confirms nobody, and the error says so.
    fixture.slapd.signal("STOP");
    ok("by the word of before", &fixture.authenticate_by_key("alice").await);
    fixture.server.clock.advance(RECHECK);
    let reply = fixture.authenticate_by_key("alice").await;
    fixture.server.assert_refused("silent", &reply, 504, "no response within");
    fixture.slapd.signal("CONT");
    ok("when it speaks again", &fixture.authenticate_by_key("alice").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn api_key_needs_its_user_in_one_directory_and_a_valid_recheck_setting() {
    let fixture = LdapFixture::with_key_recheck("people", &[]).await;
    let uri = fixture.slapd.start_tls_url();
    // Two directories on one server, with different search bases.
    fixture
        .add_service(
            "others",
            &[
                ("uri", &uri),
                ("base_dn", "ou=others,dc=example,dc=org"),
                ("api_key_recheck", "PT0S"),
            ],
            SEARCHER_PASSWORD,
        )
        .await;
    assert_eq!(fixture.authenticate_by_key("alice").await.status, StatusCode::OK);
    let reply = fixture.authenticate_by_key("absent").await;
    fixture.server.assert_refused(
        "in neither",
        &reply,
        401,
        "the directory has no entry for the user",
    );
    fixture
        .add_service("typo", &[("uri", &uri), ("api_key_recheck", "5 minutes")], SEARCHER_PASSWORD)
        .await;
    assert_eq!(fixture.authenticate_by_key("alice").await.status, StatusCode::OK);
    let reply = fixture.server.authenticator_status("authn-ldap/typo").await;
    assert!(reply.text().contains("api_key_recheck = \\\"5 minutes\\\""), "{}", reply.text());

    let only = LdapFixture::with_key_recheck("typo", &[("api_key_recheck", "PT5")]).await;
    let reply = only.authenticate_by_key("alice").await;
    only.server.assert_refused("no duration", &reply, 401, "use a value such as PT5M");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn branch_suffix_is_removed_before_the_directory_is_searched() {
    let fixture = LdapFixture::with_key_recheck("people", &[("branch", "ldap-sync/corp")]).await;
    let reply = fixture.server.authenticator_status("authn-ldap/people").await;
    assert!(reply.text().contains("ldap-sync/corp\\\" is not a policy"), "{}", reply.text());
    let policy = "
- !policy
  id: ldap-sync/corp
  body:
  - !user alice
  - !user locked
- !grant
  role: !group everybody
  members: [!user alice@ldap-sync-corp, !user locked@ldap-sync-corp]
";
    fixture.server.load_policy("demo", policy).await;
    let reply = fixture.server.authenticator_status("authn-ldap/people").await;
    assert_eq!(reply.text(), "{\"status\":\"ok\"}");
    let alice = "alice@ldap-sync-corp";
    let good = "alice-Secret1!";
    let reply = fixture.login("people", alice, good).await;
    assert_eq!(reply.text(), fixture.server.api_key("demo/alice@ldap-sync-corp"));
    assert_eq!(fixture.authenticate("people", alice, good).await.status, StatusCode::OK);
    assert_eq!(fixture.authenticate_by_key(alice).await.status, StatusCode::OK);
    let reply = fixture.authenticate_by_key("locked@ldap-sync-corp").await;
    fixture.server.assert_refused(
        "disabled",
        &reply,
        401,
        "the directory has no entry for the user",
    );
    // Users of the same name outside the branch are different users.
    for other in ["@ldap-sync-corp", "bob", "alice@apps"] {
        let reply = fixture.authenticate("people", other, good).await;
        let is_refused = reply.status == StatusCode::UNAUTHORIZED;
        assert!(is_refused, "{other}: {}", reply.status);
    }
    let reply = fixture.authenticate("people", "alice", good).await;
    fixture.server.assert_logged_in(
        "by the directory name",
        &reply,
        "demo:user:alice@ldap-sync-corp",
    );
    // Their API keys are not checked, either.
    fixture.change_setting("local_users", "absent").await;
    assert_eq!(fixture.authenticate_by_key("absent").await.status, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_who_loses_the_privilege_is_still_checked_but_a_local_user_is_not() {
    let fixture = LdapFixture::with_key_recheck("people", &[]).await;
    let update = async |policy: &'static str| {
        let uri = "/policies/demo/policy/root";
        let reply = fixture.server.send_as("demo/admin", &Method::PATCH, uri, policy).await;
        assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
    };
    fixture.server.load_policy("demo", "- !user local").await;
    update("- !revoke {role: !group everybody, members: [!user alice, !user bob, !user absent]}")
        .await;
    fixture.set_disabled("alice", true).await;
    for (user, status) in [("alice", 401), ("absent", 401), ("bob", 401), ("local", 200)] {
        assert_eq!(fixture.authenticate_by_key(user).await.status, status, "{user}");
    }
    update(
        "- !webservice {id: conjur/authn-ldap/people, owner: !policy conjur/authn-ldap/people, \
         annotations: {ldap-authn/local_users: 'ali, absent'}}",
    )
    .await;
    fixture.change_setting("local_users", "absent").await;
    for (user, status) in [("alice", 401), ("absent", 200)] {
        assert_eq!(fixture.authenticate_by_key(user).await.status, status, "{user}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn login_at_another_service_does_not_lift_a_configured_check() {
    let fixture = LdapFixture::with_key_recheck("people", &[]).await;
    assert_eq!(fixture.login("corp", "alice", "alice-Secret1!").await.status, 200);
    fixture.set_disabled("alice", true).await;
    fixture.server.clock.advance(RECHECK);
    assert_eq!(fixture.authenticate_by_key("alice").await.status, 401);
}
