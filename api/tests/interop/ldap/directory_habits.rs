//! What people bring from other programs: paths of older clients, files with line ends, filters on several
//! lines, and a test before enabling.

use std::time::Duration;

use http::{Method, StatusCode};
use serde_json::json;

use super::LdapFixture;
use crate::harness::basic_header;
use crate::harness::console::{ask, cookie, log_in};
use crate::slapd::SEARCHER_PASSWORD;

const PASSWORD: &str = "alice-Secret1!";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paths_without_service_and_account_work_while_one_service_is_enabled() {
    let fixture = LdapFixture::new().await;
    let server = &fixture.server;
    let statuses = async |password: &'static str| {
        let header = basic_header("alice", password);
        let headers = [("authorization", header.as_str())];
        let login = server.send(&Method::GET, "/api/authn-ldap/users/login", &headers, "").await;
        let uri = "/api/authn-ldap/users/alice/authenticate";
        [login.status, server.send(&Method::POST, uri, &[], password).await.status]
    };
    assert_eq!(statuses(PASSWORD).await, [StatusCode::OK; 2]);
    assert_eq!(statuses("wrong").await, [StatusCode::UNAUTHORIZED; 2]);
    fixture.add_service("second", &[("uri", &fixture.slapd.tls_url())], SEARCHER_PASSWORD).await;
    assert_eq!(statuses(PASSWORD).await, [StatusCode::UNAUTHORIZED; 2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_may_have_line_ends_byte_order_marks_and_indented_filters() {
    let fixture = LdapFixture::new().await;
    let filter = "(&\n  (objectClass=posixAccount)\n  (|(uid=%s)(mail=%s))\n)\n";
    let uri = fixture.slapd.start_tls_url();
    let annotations = [("uri", &*uri), ("filter_template", filter), ("login_attribute", "uid")];
    fixture.add_service("saved", &annotations, &format!("\u{feff}{SEARCHER_PASSWORD}\r\n")).await;
    let authority = format!("\u{feff}{}", fixture.slapd.ca_pem.replace('\n', "\r\n"));
    fixture.set_variable("saved", "tls-ca-cert", &authority).await;
    let reply = fixture.login("saved", "alice", PASSWORD).await;
    assert_eq!(reply.status, StatusCode::OK, "{}", fixture.server.last_record());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disabled_service_can_be_tested_and_a_broken_one_keeps_its_administrator_signed_in() {
    let fixture = LdapFixture::new().await;
    let server = &fixture.server;
    server.send_as("demo/admin", &Method::PATCH, "/authn-ldap/corp/demo", "enabled=false").await;
    let token = server.auth_header("demo/admin").await;
    let form = [("authorization", &*token), ("content-type", "application/x-www-form-urlencoded")];
    let status = "/authn-ldap/corp/demo/status?allow_disabled=true";
    assert_eq!(server.send(&Method::GET, status, &form, "").await.status, StatusCode::OK);
    let mut reports = Vec::new();
    for password in ["alice-Secret1%21", "wrong"] {
        let body = format!("login=alice&password={password}");
        reports.push(server.send(&Method::POST, status, &form, body).await.json());
    }
    assert_eq!([&reports[0]["fits"], &reports[1]["fits"]], [true, false], "{reports:?}");
    let record = server.last_record();
    assert_eq!([&record["result"], &record["subject"]["login"]], ["failure", "alice"]);

    let session = async |login: &str| {
        let key = server.api_key(&format!("demo/{login}"));
        cookie(&log_in(server, &json!({ "login": login, "password": key })).await)
    };
    let (admin, bob) = (session("admin").await, session("bob").await);
    server.clock.advance(Duration::from_mins(10));
    fixture.set_variable("corp", "bind-password", "wrong").await;
    fixture.enable_service("corp").await;
    assert_eq!(ask(server, &admin, "/ui/api/whoami").await.status, StatusCode::OK);
    assert_eq!(ask(server, &bob, "/ui/api/whoami").await.status, StatusCode::UNAUTHORIZED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn misspelled_setting_fails_the_status_but_not_logins() {
    let fixture = LdapFixture::new().await;
    let uri = fixture.slapd.start_tls_url();
    let annotations = [("uri", &*uri), ("api_key_rechek", "PT5M")];
    fixture.add_service("typo", &annotations, SEARCHER_PASSWORD).await;
    let status = fixture.server.authenticator_status("authn-ldap/typo").await;
    assert!(status.status.is_server_error() && status.text().contains("api_key_rechek"));
    assert_eq!(fixture.login("typo", "alice", PASSWORD).await.status, StatusCode::OK);
}
