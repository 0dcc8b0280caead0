//! Conclave does not lock accounts of the directory with passwords that cannot work.

use std::collections::HashSet;

use futures::future::join_all;
use http::{Method, StatusCode};
use ldap3::Mod;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};

use super::LdapFixture;
use crate::slapd::{SEARCHER_PASSWORD, Slapd, attribute_sets};

const PASSWORD: &str = "alice-Secret1!";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_search_password_is_sent_once_until_its_variable_changes() {
    let fixture = LdapFixture::new().await;
    fixture.set_variable("corp", "bind-password", "next-4711").await;
    for reply in join_all((0..12).map(|_| fixture.login("corp", "alice", PASSWORD))).await {
        assert_eq!(reply.status, StatusCode::BAD_GATEWAY);
    }
    let status = fixture.server.authenticator_status("authn-ldap/corp").await.text();
    assert_eq!(fixture.slapd.searcher_bind_count(), 1);
    assert!(status.contains("lockout") && status.contains("bind-password"), "{status}");

    let change = vec![Mod::Replace("userPassword", HashSet::from(["next-4711"]))];
    let mut root = fixture.slapd.connect_as_root().await;
    root.modify("cn=searcher,dc=example,dc=org", change).await.unwrap().success().unwrap();
    fixture.set_variable("corp", "bind-password", "other").await;
    fixture.set_variable("corp", "bind-password", "next-4711").await;
    assert_eq!(fixture.login("corp", "alice", PASSWORD).await.status, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replaced_api_key_is_not_sent_to_the_directory() {
    let fixture = LdapFixture::new().await;
    let uri = fixture.slapd.start_tls_url();
    fixture
        .add_service("named", &[("uri", &uri), ("login_attribute", "uid")], SEARCHER_PASSWORD)
        .await;
    let old = fixture.server.api_key("demo/alice");
    let rotate = "/authn/demo/api_key?role=user:alice";
    let new = fixture.server.send_as("demo/admin", &Method::PUT, rotate, "").await.text();
    for (service, login) in [("corp", "alice"), ("corp", "Alice"), ("named", "alice")] {
        for key in [old.clone(), format!("{old}\n"), format!("{old}123456")] {
            let reply = fixture.authenticate(service, login, &key).await;
            assert_eq!(reply.status, StatusCode::UNAUTHORIZED);
        }
        assert_eq!(fixture.login(service, login, &old).await.status, StatusCode::UNAUTHORIZED);
        assert_eq!(fixture.authenticate(service, login, &new).await.status, StatusCode::OK);
    }
    assert_eq!(fixture.login("corp", "alice", PASSWORD).await.status, StatusCode::OK);
    let bind = "BIND dn=\"cn=alice,ou=people,dc=example,dc=org\" method=";
    assert_eq!(fixture.slapd.log().matches(bind).count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejection_that_arrives_after_the_request_has_timed_out_still_counts() {
    let slapd = tokio::task::spawn_blocking(Slapd::start).await.unwrap();
    let fixture =
        LdapFixture::with_directory(slapd, |settings| settings.ldap.plain_allowed = true).await;
    let url = fixture.slapd.start_tls_url();
    let (host, port) = url.trim_end_matches('/').rsplit_once(':').unwrap();
    let port: u16 = port.parse().unwrap();
    let relay = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let uri = format!("{host}:{}", relay.local_addr().unwrap().port());
    fixture.add_service("slow", &[("uri", &uri), ("connect_type", "plain")], "wrong").await;

    let login = || fixture.login("slow", "alice", PASSWORD);
    assert_eq!(login().await.status, StatusCode::GATEWAY_TIMEOUT);
    let mut client = relay.accept().await.unwrap().0;
    let mut server = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    copy_bidirectional(&mut client, &mut server).await.ok();
    // The relay forwards nothing more, so only the recorded rejection can prevent another timeout.
    assert_eq!(login().await.status, StatusCode::BAD_GATEWAY);
    assert_eq!(fixture.slapd.searcher_bind_count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn password_login_clears_an_elapsed_lockout() {
    let (fixture, dn) = (LdapFixture::new().await, "cn=brief,dc=example,dc=org");
    let mut policy = attribute_sets(&[
        ("cn", "brief"),
        ("pwdAttribute", "userPassword"),
        ("pwdLockout", "TRUE"),
        ("pwdLockoutDuration", "60"),
    ]);
    policy.push(("objectClass".to_owned(), ["device", "pwdPolicy"].map(str::to_owned).into()));
    fixture.slapd.connect_as_root().await.add(dn, policy).await.unwrap().success().unwrap();
    fixture.set_attribute("alice", "pwdPolicySubentry", &[dn]).await;
    fixture.set_attribute("alice", "pwdAccountLockedTime", &["20231114000000Z"]).await;
    assert_eq!(fixture.authenticate_by_key("alice").await.status, StatusCode::UNAUTHORIZED);
    assert_eq!(fixture.login("corp", "alice", PASSWORD).await.status, StatusCode::OK);
    assert_eq!(fixture.authenticate_by_key("alice").await.status, StatusCode::OK);
}
