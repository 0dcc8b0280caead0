//! A directory that fails, is silent or is set up wrongly; TLS; the reuse of connections.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::ports::Secret;
use conclave_api_core::settings::LdapDefaults;
use http::StatusCode;
use tokio::time::Instant;

use super::{LdapFixture, OUTBOUND_TIME_MAX, REQUEST_TIME_MAX, service_policy};
use crate::harness::pki::ca_and_server_certificate;
use crate::mocks::ClosedPort;
use crate::slapd::{SEARCHER_PASSWORD, Slapd};
use crate::tcp_relay::TcpRelay;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn directory_failures_are_reported_differently_from_wrong_passwords() {
    let fixture = LdapFixture::new().await;
    let good = "alice-Secret1!";
    let (start_tls, tls) = (fixture.slapd.start_tls_url(), fixture.slapd.tls_url());
    let closed = ClosedPort::new();
    let nowhere = format!("ldap://{}", closed.address());
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let silent_at = format!("ldap://localhost:{}", silent.local_addr().unwrap().port());
    let as_ip = start_tls.replace("localhost", "127.0.0.1");
    let with = |uri: &str| [("uri".to_owned(), uri.to_owned())].to_vec();
    let also = |uri: &str, name: &str, value: &str| {
        [with(uri), vec![(name.to_owned(), value.to_owned())]].concat()
    };
    for (service, annotations, password, status, reason) in [
        ("down", with(&nowhere), SEARCHER_PASSWORD, 502, "refused"),
        ("slow", with(&silent_at), SEARCHER_PASSWORD, 504, "no response within"),
        ("searcher", with(&start_tls), "wrong", 502, "search user cannot log in (49)"),
        ("base", also(&start_tls, "base_dn", "dc=nowhere"), SEARCHER_PASSWORD, 502, "returned 32"),
        ("as-ip", with(&as_ip), SEARCHER_PASSWORD, 502, "certificate"),
        ("no-base", also(&start_tls, "base_dn", ""), SEARCHER_PASSWORD, 401, "base_dn is not set"),
        ("no-server", with(""), SEARCHER_PASSWORD, 401, "neither uri nor host"),
        ("no-url", with("localhost"), SEARCHER_PASSWORD, 401, "must start with ldap://"),
        (
            "filter",
            also(&start_tls, "filter_template", "(uid=x)"),
            SEARCHER_PASSWORD,
            401,
            "has no %s",
        ),
        (
            "filters",
            also(&start_tls, "filter_template", "(|(uid=%s)(cn=%s))"),
            SEARCHER_PASSWORD,
            401,
            "set login_attribute",
        ),
        (
            "broken",
            also(&start_tls, "filter_template", "(uid=%s"),
            SEARCHER_PASSWORD,
            401,
            "filter is not valid",
        ),
        (
            "plain",
            also(&start_tls, "connect_type", "plain"),
            SEARCHER_PASSWORD,
            401,
            "unencrypted connections are not allowed",
        ),
        ("type", also(&start_tls, "connect_type", "x"), SEARCHER_PASSWORD, 401, "connect_type"),
    ] {
        let annotations: Vec<(&str, &str)> =
            annotations.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        fixture.add_service(service, &annotations, password).await;
        let began = Instant::now();
        let reply = fixture.login(service, "alice", good).await;
        fixture.server.assert_refused(service, &reply, status, reason);
        assert!(began.elapsed() < REQUEST_TIME_MAX, "{service}: {:?}", began.elapsed());
        // An unknown user gets the same response.
        let reply = fixture.login(service, "nobody", good).await;
        assert_eq!(reply.status.as_u16(), status, "{service}");
        let reply = fixture.server.authenticator_status(&format!("authn-ldap/{service}")).await;
        assert_eq!(reply.status.as_u16(), 500, "{service}");
        assert!(reply.text().contains(reason), "{service}: {}", reply.text());
    }
    // A CA that did not issue the server's certificate.
    let other = ca_and_server_certificate().0;
    for (service, uri) in [("ca-start-tls", &start_tls), ("ca-tls", &tls)] {
        fixture.add_service(service, &[("uri", uri)], SEARCHER_PASSWORD).await;
        fixture.set_variable(service, "tls-ca-cert", &other).await;
        let reply = fixture.login(service, "alice", good).await;
        fixture.server.assert_refused(service, &reply, 502, "certificate");
    }
    // The second server is used if the first one fails, and is then tried first.
    for (service, first) in [("over-down", &nowhere), ("over-slow", &silent_at)] {
        let both = format!("{first} {start_tls}");
        fixture.add_service(service, &[("uri", &both)], SEARCHER_PASSWORD).await;
        let reply = fixture.login(service, "alice", good).await;
        assert_eq!(reply.status, StatusCode::OK, "{service}: {}", fixture.server.last_record());
        let began = Instant::now();
        let reply = fixture.login(service, "alice", good).await;
        assert_eq!(reply.status, StatusCode::OK, "{service}");
        assert!(began.elapsed() < OUTBOUND_TIME_MAX, "{service}: {:?}", began.elapsed());
        let reply = fixture.login(service, "alice", "wrong").await;
        fixture.server.assert_refused(service, &reply, 401, "rejected the password (49)");
    }
    // The directory hangs and recovers.
    fixture.slapd.signal("STOP");
    let began = Instant::now();
    let reply = fixture.login("corp", "alice", good).await;
    fixture.server.assert_refused("stopped", &reply, 504, "no response within");
    assert!(began.elapsed() < REQUEST_TIME_MAX, "{:?}", began.elapsed());
    fixture.slapd.signal("CONT");
    assert_eq!(fixture.login("corp", "alice", good).await.status, StatusCode::OK);
    // The status of a working service.
    let reply = fixture.server.authenticator_status("authn-ldap/corp").await;
    assert_eq!(reply.text(), "{\"status\":\"ok\"}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ldap_without_tls_needs_both_policy_and_settings() {
    let slapd = tokio::task::spawn_blocking(Slapd::start).await.unwrap();
    let fixture =
        LdapFixture::with_directory(slapd, |settings| settings.ldap.plain_allowed = true).await;
    let uri = fixture.slapd.start_tls_url();
    let plain = [("uri", uri.as_str()), ("connect_type", "plain")];
    fixture.add_service("plain", &plain, SEARCHER_PASSWORD).await;
    let reply = fixture.login("plain", "alice", "alice-Secret1!").await;
    assert_eq!(reply.status, StatusCode::OK, "{}", fixture.server.last_record());
    assert_eq!(fixture.slapd.log().matches(" STARTTLS").count(), 0);
    // `plain_allowed` alone does not turn TLS off.
    fixture.add_service("silent", &[("uri", uri.as_str())], SEARCHER_PASSWORD).await;
    let reply = fixture.login("silent", "alice", "alice-Secret1!").await;
    assert_eq!(reply.status, StatusCode::OK, "{}", fixture.server.last_record());
    assert!(fixture.slapd.log().matches(" STARTTLS").count() > 0, "{}", fixture.slapd.log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_directory_does_not_block_logins_at_other_directories() {
    let fixture = LdapFixture::new().await;
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let uri = format!("ldap://localhost:{}", silent.local_addr().unwrap().port());
    fixture.add_service("silent", &[("uri", &uri)], SEARCHER_PASSWORD).await;
    let waiting = (0..100).map(|_| fixture.login("silent", "alice", "alice-Secret1!"));
    let others = async {
        for _ in 0..20 {
            let reply = fixture.login("corp", "alice", "alice-Secret1!").await;
            assert_eq!(reply.status, StatusCode::OK, "{}", reply.text());
        }
    };
    let (replies, ()) = tokio::join!(futures::future::join_all(waiting), others);
    let count = |status| replies.iter().filter(|reply| reply.status == status).count();
    let (slow, refused) =
        (count(StatusCode::GATEWAY_TIMEOUT), count(StatusCode::SERVICE_UNAVAILABLE));
    assert_eq!(slow + refused, 100);
    assert!(slow >= 64 && refused >= 1, "{slow} timed out, {refused} got 503");
}

/// The settings apply to services without annotations of their own, and the password in the
/// settings is sent only to the server in the settings.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_replace_missing_annotations_only_for_their_own_ldap_server() {
    let slapd = tokio::task::spawn_blocking(Slapd::start).await.unwrap();
    let uri = slapd.start_tls_url();
    let fixture = LdapFixture::with_directory(slapd, |settings| {
        let secret = Secret::new(SEARCHER_PASSWORD.as_bytes().to_vec());
        settings.ldap = LdapDefaults {
            uri: Some(uri.clone()),
            base: Some("dc=example,dc=org".to_owned()),
            bind_dn: Some("cn=searcher,dc=example,dc=org".to_owned()),
            bind_password: Some(Arc::new(secret)),
            filter: Some(
                "(&(objectClass=posixAccount)(uid=%s)(!(employeeType=disabled)))".to_owned(),
            ),
            plain_allowed: false,
        };
    })
    .await;
    let port = fixture.slapd.plain_port.to_string();
    for (name, annotations) in [
        ("environment", vec![("connect_type", "tls")]),
        ("uri", vec![("uri", uri.as_str())]),
        ("host", vec![("host", "localhost"), ("port", port.as_str())]),
    ] {
        fixture
            .server
            .load_policy("demo", &service_policy(name, &annotations, &["tls-ca-cert"]))
            .await;
        fixture.set_variable(name, "tls-ca-cert", &fixture.slapd.ca_pem).await;
        fixture.enable_service(name).await;
        let reply = fixture.login(name, "alice", "alice-Secret1!").await;
        if name == "environment" {
            assert_eq!(reply.status, StatusCode::OK, "{}", fixture.server.last_record());
            let reply = fixture.login(name, "locked", "locked-Secret1!").await;
            fixture.server.assert_refused(name, &reply, 401, "no entry");
        } else {
            fixture.server.assert_refused(name, &reply, 401, "bind-password is not");
        }
    }
    // A server named in policy takes precedence over the one in the settings.
    let closed = ClosedPort::new();
    let port = closed.number().to_string();
    let own = [("host", "localhost"), ("port", port.as_str())];
    fixture
        .server
        .load_policy("demo", &service_policy("own", &own, &["tls-ca-cert", "bind-password"]))
        .await;
    fixture.set_variable("own", "tls-ca-cert", &fixture.slapd.ca_pem).await;
    fixture.set_variable("own", "bind-password", SEARCHER_PASSWORD).await;
    fixture.enable_service("own").await;
    let reply = fixture.login("own", "alice", "alice-Secret1!").await;
    let address = closed.address();
    fixture.server.assert_refused("the server that policy names", &reply, 502, &address);
}

/// A connection that was idle for this long is checked before it is used.
const IDLE_BEFORE_CHECK: Duration = Duration::from_millis(1100);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ldap_connections_are_reused_and_replaced_when_lost() {
    // A first login also looks the user up at any other service, whose binds would be counted too.
    let slapd = tokio::task::spawn_blocking(Slapd::start).await.unwrap();
    let fixture = LdapFixture::with_directory(slapd, |_| {}).await;
    let relay = TcpRelay::start(fixture.slapd.plain_port).await;
    let uri = format!("ldap://localhost:{}", relay.port);
    fixture.add_service("kept", &[("uri", &uri)], SEARCHER_PASSWORD).await;
    let logs_in = async |login: &str| {
        let reply = fixture.login("kept", login, &format!("{login}-Secret1!")).await;
        assert_eq!(reply.status, StatusCode::OK, "{login}: {}", fixture.server.last_record());
    };
    // The search user logs in once per connection, and again only after the connection was idle.
    let before = fixture.slapd.searcher_bind_count();
    let mut searcher_binds = 1;
    for _ in 0..5 {
        let began = Instant::now();
        logs_in("alice").await;
        logs_in("bob").await;
        let reply = fixture.login("kept", "alice", "bob-Secret1!").await;
        fixture.server.assert_refused("wrong password", &reply, 401, "rejected the password (49)");
        let reply = fixture.login("kept", "absent", "x").await;
        fixture.server.assert_refused("no entry", &reply, 401, "no entry");
        if began.elapsed() > IDLE_BEFORE_CHECK / 3 {
            searcher_binds += 8;
        }
    }
    let found = fixture.slapd.searcher_bind_count() - before;
    assert!((1..=searcher_binds).contains(&found), "{found}");
    // One connection for searches, one to check passwords.
    assert_eq!(relay.connection_count(), 2);
    // After a search with several entries the connection is closed, since unread entries could be
    // taken for the next result.
    let reply = fixture.login("kept", "twin", "twin-Secret1!").await;
    fixture.server.assert_refused("several entries", &reply, 401, "multiple entries");
    logs_in("alice").await;
    assert_eq!(relay.connection_count(), 3);
    // The server closes the connections: they are replaced and no login fails.
    relay.disconnect_all();
    logs_in("alice").await;
    assert_eq!(relay.connection_count(), 5);
    // Idle connections are checked first, because a firewall may have dropped them silently.
    tokio::time::sleep(IDLE_BEFORE_CHECK).await;
    logs_in("bob").await;
    assert_eq!(relay.connection_count(), 5);
    relay.stall_all();
    tokio::time::sleep(IDLE_BEFORE_CHECK).await;
    logs_in("bob").await;
    assert_eq!(relay.connection_count(), 7);
    // Concurrent logins use two connections each; some of them are kept.
    futures::future::join_all((0..12).map(|_| logs_in("alice"))).await;
    let most = relay.connection_count();
    assert!((8..=31).contains(&most), "{most}");
    logs_in("bob").await;
    assert_eq!(relay.connection_count(), most);
    // No login fails, either, when all connections are closed at once.
    relay.disconnect_all();
    futures::future::join_all((0..12).map(|_| logs_in("alice"))).await;
    // After a change of the CA or of the search user's password, old connections are not used.
    fixture.set_variable("kept", "tls-ca-cert", &ca_and_server_certificate().0).await;
    let reply = fixture.login("kept", "alice", "alice-Secret1!").await;
    fixture.server.assert_refused("another CA", &reply, 502, "certificate");
    fixture.set_variable("kept", "tls-ca-cert", &fixture.slapd.ca_pem).await;
    fixture.set_variable("kept", "bind-password", "wrong").await;
    let reply = fixture.login("kept", "alice", "alice-Secret1!").await;
    fixture.server.assert_refused(
        "another password of the searcher",
        &reply,
        502,
        "search user cannot log in (49)",
    );
}
