//! The test of an unsaved LDAP configuration. The console's tests run it against a real directory.

use std::io::ErrorKind;
use std::net::TcpListener;

use http::Method;
use serde_json::json;

use crate::harness::TestServer;

const POLICY: &str = "
- !user keeper
- !policy {id: conjur/ldap-sync/corp, owner: !user keeper, body: [!webservice , !variable bind-password]}
";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_ldap_tests_open_no_connection_and_reveal_no_password() {
    let server = TestServer::with_settings(|settings| settings.outbound_networks = Vec::new());
    server.load_policy("demo", POLICY).await;
    let stored = "/secrets/demo/variable/conjur%2Fldap-sync%2Fcorp%2Fbind-password";
    let reply = server.send_as("demo/admin", &Method::POST, stored, "canary").await;
    assert!(reply.status.is_success());
    let directory = TcpListener::bind("127.0.0.1:0").unwrap();
    directory.set_nonblocking(true).unwrap();
    let address = directory.local_addr().unwrap();
    let request = |name: &str, value: &str, password: Option<&str>| {
        let mut settings =
            json!({"uri": format!("ldap://{address}"), "base_dn": "dc=a", "bind_dn": "cn=b"});
        settings[name] = json!(value);
        json!({"settings": settings, "bind_password": password})
    };
    let (password, with_login) = (Some("canary"), format!("ldap://b:canary@{address}"));
    for (caller, body, status, reason) in [
        ("demo/keeper", request("removal", "keep", password), 403, ""),
        ("demo/admin", request("removal", "keep", None), 422, "requires a bind password"),
        ("demo/admin", request("removal", "keep", password), 502, "api.outbound_networks"),
        ("demo/admin", request("connect_type", "plain", password), 422, "ldap_plain_allowed"),
        ("demo/admin", request("user_filter", "(uid", password), 422, "not a valid filter"),
        ("demo/admin", request("filtre", "x", password), 422, "unknown setting"),
        ("demo/admin", request("uri", &with_login, password), 422, "not a valid host"),
        ("demo/admin", json!({"settings": "canary"}), 422, "body is invalid"),
    ] {
        let (path, body) = ("/ldap-sync/demo/corp/test", body.to_string());
        let reply = server.send_as(caller, &Method::POST, path, body.clone()).await;
        let text = reply.text();
        assert_eq!(reply.status.as_u16(), status, "{body}: {text}");
        assert!(text.contains(reason) && !text.contains("canary"), "{body}: {text}");
    }
    assert_eq!(directory.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    let records = format!("{:?}", server.audit_records());
    assert!(records.contains(&format!("ldap://{address}")) && !records.contains("canary"));
}
