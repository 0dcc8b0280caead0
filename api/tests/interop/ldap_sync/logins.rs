//! Users that LDAP Sync has created log in with `authn-ldap`.

use http::{Method, StatusCode};
use serde_json::json;

use super::{LdapSyncFixture, small_directory_ldif};
use crate::harness::TestServer;
use crate::slapd::SEARCHER_PASSWORD;

/// The members of `ops` may log in.
pub(super) async fn start_with_service() -> LdapSyncFixture {
    let fixture = LdapSyncFixture::new(Some(small_directory_ldif())).await;
    fixture.add_profile("corp", &[]).await;
    fixture.run_sync("corp").await;
    add_service(&fixture).await;
    fixture
}

pub(super) async fn add_service(fixture: &LdapSyncFixture) {
    let server = &fixture.server;
    let service = format!(
        "- !policy
  id: conjur/authn-ldap/corp
  body:
  - !webservice
    annotations:
      ldap-authn/uri: {}
      ldap-authn/base_dn: dc=example,dc=org
      ldap-authn/bind_dn: cn=searcher,dc=example,dc=org
      ldap-authn/branch: ldap-sync/corp
      ldap-authn/api_key_recheck: PT0S
  - !variable bind-password
  - !variable tls-ca-cert
  - !permit {{role: !group /ldap-sync/corp/ops, privileges: [authenticate], resource: !webservice}}
",
        fixture.slapd.start_tls_url()
    );
    server.load_policy("demo", &service).await;
    server.set_variable("conjur/authn-ldap/corp/bind-password", SEARCHER_PASSWORD).await;
    server.set_variable("conjur/authn-ldap/corp/tls-ca-cert", &fixture.slapd.ca_pem).await;
    fixture.send(&Method::PATCH, "/authn-ldap/corp/demo", "enabled=true").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn run_does_not_revive_the_api_key_of_a_deleted_user() {
    let fixture = start_with_service().await;
    let server = &fixture.server;
    fixture.send(&Method::POST, "/policies/demo/policy/ldap-sync%2Fcorp", "- !user local").await;
    // A run after the deletion would disable both users, and hide a missing recheck.
    fixture.set_directory_members("ops", &["uid=ann"]).await;
    fixture.run_sync("corp").await;
    fixture.delete_entry("uid=dan").await;
    fixture.delete_entry("uid=ben").await;
    for (user, status) in [("dan", 401), ("ben", 401), ("ann", 200), ("cat", 200), ("local", 200)] {
        let rotate = format!("/authn/demo/api_key?role=user:{user}%40ldap-sync-corp");
        let key = fixture.send(&Method::PUT, &rotate, "").await;
        assert_eq!(key.status, StatusCode::OK, "{user}");
        let uri = format!("/authn/demo/{user}%40ldap-sync-corp/authenticate");
        assert_eq!(
            server.send(&Method::POST, &uri, &[], key.text()).await.status,
            status,
            "{user}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runs_do_not_repeat_a_rejected_search_password() {
    let fixture = start_with_service().await;
    let before = fixture.slapd.searcher_bind_count();
    for (attempts, password) in [(1, "wrong"), (2, "also wrong")] {
        fixture.server.set_variable("conjur/ldap-sync/corp/bind-password", password).await;
        for _ in 0..3 {
            let reply = fixture.send(&Method::POST, "/ldap-sync/demo/corp", "").await;
            assert_eq!(reply.status, StatusCode::BAD_GATEWAY);
        }
        assert_eq!(fixture.slapd.searcher_bind_count(), before + attempts);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn synchronized_user_logs_in_with_the_name_in_the_directory_or_the_full_id() {
    let fixture = start_with_service().await;
    let server = &fixture.server;
    check_logins(server).await;
    let by_attribute = "- !webservice {id: conjur/authn-ldap/corp, owner: !policy conjur/authn-ldap/corp, \
                        annotations: {ldap-authn/login_attribute: uid}}";
    let reply = fixture.send(&Method::PATCH, "/policies/demo/policy/root", by_attribute).await;
    assert_eq!(reply.status, StatusCode::CREATED);
    check_logins(server).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn login_to_an_unsaved_profile_is_named_by_the_login_attribute() {
    let fixture = LdapSyncFixture::new(Some(small_directory_ldif())).await;
    let request = json!({
        "settings": {
            "uri": fixture.slapd.start_tls_url(),
            "base_dn": "dc=example,dc=org",
            "bind_dn": "cn=searcher,dc=example,dc=org",
        },
        "bind_password": SEARCHER_PASSWORD,
        "tls_ca_cert": fixture.slapd.ca_pem,
        "login": {
            "filter_template": "(mail=%s)",
            "login_attribute": "uid",
            "username": "ann@example.org",
            "password": "ann-Secret1!",
        },
    });
    let reply =
        fixture.send(&Method::POST, "/ldap-sync/demo/corp/test", &request.to_string()).await;
    assert_eq!(reply.json()["user"]["name"], "ann", "{}", reply.text());
}

async fn check_logins(server: &TestServer) {
    for login in ["ann", "ann%40ldap-sync-corp"] {
        let uri = format!("/authn-ldap/corp/demo/{login}/authenticate");
        let reply = server.send(&Method::POST, &uri, &[], "ann-Secret1!").await;
        server.assert_logged_in(login, &reply, "demo:user:ann@ldap-sync-corp");
        let message = server.last_record()["message"].take();
        assert!(
            message.as_str().unwrap().starts_with("demo:user:ann@ldap-sync-corp "),
            "{message}"
        );
        let reply = server.send(&Method::POST, &uri, &[], "dan-Secret1!").await;
        assert_eq!(reply.status, StatusCode::UNAUTHORIZED);
    }
}
