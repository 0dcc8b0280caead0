//! The example in `node/docs/login/ldap.md`.

use http::StatusCode;

use crate::harness::TestServer;
use crate::harness::example::Example;
use crate::slapd::{SEARCHER_PASSWORD, Slapd};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn directory_user_logs_in_as_documented() {
    let slapd = tokio::task::spawn_blocking(Slapd::start).await.unwrap();
    let server = TestServer::with_outbound_calls(|_| {});
    let mut example = Example::read("ldap.md", None);
    for (documented, tested) in [
        ("ldap://ldap1.example.com ldap://ldap2.example.com", slapd.start_tls_url().as_str()),
        ("dc=example,dc=com", "dc=example,dc=org"),
        ("cn=conclave,", "cn=searcher,"),
    ] {
        assert!(example.policy.contains(documented), "{documented}");
        example.policy = example.policy.replace(documented, tested);
    }
    let values = [("bind-password", SEARCHER_PASSWORD), ("tls-ca-cert", slapd.ca_pem.as_str())];
    example.run(&server, &values).await;
    let reply = server.post_form(&example.login, "alice-Secret1!").await;
    server.assert_logged_in("the documented login", &reply, "demo:user:alice");
    let reply = server.post_form(&example.login, "wrong").await;
    assert_eq!(reply.status, StatusCode::UNAUTHORIZED);
}
