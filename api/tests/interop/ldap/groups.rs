//! Groups of a directory, which a login with `authn-ldap` puts into the access token.

use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::LdapFixture;
use crate::harness::token_header;
use crate::slapd::{SEARCHER_PASSWORD, attribute_sets};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ldap_groups_grant_rights_to_password_and_api_key_logins() {
    let fixture = LdapFixture::new().await;
    let base = "ou=teams,dc=example,dc=org";
    let mut root = fixture.slapd.connect_as_root().await;
    for (dn, attributes) in [
        (base.to_owned(), vec![("objectClass", "organizationalUnit"), ("ou", "teams")]),
        (
            format!("cn=ops,{base}"),
            vec![
                ("objectClass", "groupOfNames"),
                ("cn", "ops"),
                ("member", "cn=alice,ou=people,dc=example,dc=org"),
            ],
        ),
        (
            format!("cn=eng,{base}"),
            vec![
                ("objectClass", "posixGroup"),
                ("cn", "eng"),
                ("gidNumber", "7"),
                ("memberUid", "alice"),
            ],
        ),
    ] {
        root.add(&dn, attribute_sets(&attributes)).await.unwrap().success().unwrap();
    }
    let uri = fixture.slapd.start_tls_url();
    fixture
        .add_service("teams", &[("uri", &uri), ("group_base_dn", base)], SEARCHER_PASSWORD)
        .await;
    let policy = "
- !policy {id: conjur/authn-ldap/teams, body: [!group groups/ops, !group groups/eng, !group groups/idle]}
- !variable runbook
- !permit {role: !group conjur/authn-ldap/teams/groups/ops, privileges: [read, execute], resource: !variable runbook}
";
    fixture.server.load_policy("demo", policy).await;
    let path = "/secrets/demo/variable/runbook";
    fixture.server.send_as("demo/admin", &Method::POST, path, "call alice").await;
    let who = async |login: &str, password: &str| {
        let reply = fixture.authenticate("teams", login, password).await;
        assert_eq!(reply.status, StatusCode::OK, "{}", fixture.server.last_record());
        let token = token_header(&reply.body);
        let headers = [("authorization", token.as_str())];
        let who = fixture.server.send(&Method::GET, "/whoami", &headers, "").await.json();
        let read = fixture.server.send(&Method::GET, path, &headers, "").await;
        (who["groups"].clone(), read.status)
    };
    let (ops, eng) = ("conjur/authn-ldap/teams/groups/ops", "conjur/authn-ldap/teams/groups/eng");
    fixture.server.refound(1);
    fixture.server.release_binding("authn-ldap/teams", "confirm", "user:alice").await;
    assert_eq!(who("alice", "alice-Secret1!").await.0, Value::Null, "a restore holds them back");
    fixture
        .server
        .succeed_as("admin", Method::POST, "/authn-ldap/teams/demo/confirm", r#"{"all":true}"#)
        .await;
    let key = fixture.server.api_key("demo/alice");
    for password in ["alice-Secret1!", key.as_str()] {
        assert_eq!(who("alice", password).await, (json!([eng, ops]), StatusCode::OK));
    }
    assert_eq!(who("bob", "bob-Secret1!").await, (Value::Null, StatusCode::NOT_FOUND));

    // The directory returns at most 100 entries at a time, and `ops` is now the last of 122 groups.
    root.delete(&format!("cn=ops,{base}")).await.unwrap().success().unwrap();
    for name in (0..120).map(|number| format!("team{number}")).chain(["ops".to_owned()]) {
        let member = "cn=alice,ou=people,dc=example,dc=org";
        let attributes =
            attribute_sets(&[("objectClass", "groupOfNames"), ("cn", &name), ("member", member)]);
        root.add(&format!("cn={name},{base}"), attributes).await.unwrap().success().unwrap();
    }
    assert_eq!(who("alice", "alice-Secret1!").await, (json!([eng]), StatusCode::NOT_FOUND));
    fixture.server.release_binding("authn-ldap/teams", "rebind", &format!("group:{ops}")).await;
    assert_eq!(who("alice", "alice-Secret1!").await, (json!([eng, ops]), StatusCode::OK));
}
