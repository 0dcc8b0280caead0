//! Users that LDAP Sync has created log in with `authn-ldap`.

use http::{Method, StatusCode};

use super::{LdapSyncFixture, small_directory_ldif};
use crate::harness::TestServer;
use crate::slapd::SEARCHER_PASSWORD;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn synchronized_user_logs_in_with_the_name_in_the_directory_or_the_full_id() {
    let fixture = LdapSyncFixture::new(Some(small_directory_ldif())).await;
    let server = &fixture.server;
    fixture.add_profile("corp", &[]).await;
    fixture.run_sync("corp").await;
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

    check_logins(server).await;
    let by_attribute = "- !webservice {id: conjur/authn-ldap/corp, owner: !policy conjur/authn-ldap/corp, \
                        annotations: {ldap-authn/login_attribute: uid}}";
    let reply = fixture.send(&Method::PATCH, "/policies/demo/policy/root", by_attribute).await;
    assert_eq!(reply.status, StatusCode::CREATED);
    check_logins(server).await;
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
