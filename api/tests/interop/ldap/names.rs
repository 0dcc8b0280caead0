//! Reused, changed and duplicate names of the users and mapped groups that policy declares.

use http::Method;
use serde_json::json;

use super::LdapFixture;
use super::changes::{RECHECK, person};
use crate::harness::token_header;
use crate::slapd::{SEARCHER_PASSWORD, attribute_sets};

const PASSWORD: &str = "alice-Secret1!";
const DELETION: &str = "- !delete {record: !user alice}";
const LEADS: &str = "conjur/authn-ldap/corp/groups/leads";

/// The statuses for the directory password of `alice`, and for her first API key.
async fn logins(fixture: &LdapFixture) -> [u16; 2] {
    let replies = [
        fixture.login("corp", "alice", PASSWORD).await,
        fixture.authenticate_by_key("alice").await,
    ];
    replies.map(|reply| reply.status.as_u16())
}

async fn reuse_name_after_a_login(fixture: &LdapFixture) {
    assert_eq!(logins(fixture).await, [200, 200]);
    fixture.reuse_name("alice").await;
    assert_eq!(fixture.login("corp", "alice", PASSWORD).await.status, 401);
    fixture.server.clock.advance(RECHECK);
    assert_eq!(logins(fixture).await, [401, 401]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reused_name_needs_a_new_user() {
    let fixture = LdapFixture::new().await;
    reuse_name_after_a_login(&fixture).await;
    fixture.server.update_root(DELETION).await;
    fixture
        .server
        .update_root("- !user alice\n- !grant {role: !group everybody, member: !user alice}")
        .await;
    assert_eq!(logins(&fixture).await, [200, 401]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reused_name_is_refused_by_a_second_service_of_the_directory() {
    let fixture = LdapFixture::new().await;
    fixture.add_service("second", &[("uri", &fixture.slapd.tls_url())], SEARCHER_PASSWORD).await;
    reuse_name_after_a_login(&fixture).await;
    assert_eq!(fixture.login("second", "alice", PASSWORD).await.status, 401);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn configured_attribute_decides_whether_a_new_entry_is_the_same_person() {
    let fixture = LdapFixture::new().await;
    fixture.change_setting("id_attribute", "description").await;
    for (number, status) in [("E-17", 200), ("E-17", 200), ("E-18", 401)] {
        fixture.reuse_name("alice").await;
        fixture.set_attribute("alice", "description", &[number]).await;
        fixture.server.clock.advance(RECHECK);
        assert_eq!(logins(&fixture).await, [status; 2], "{number}");
    }
    fixture.change_setting("id_attribute", "none").await;
    assert_eq!(logins(&fixture).await, [200, 200]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn binding_survives_an_undone_deletion_until_the_user_is_rebound() {
    let fixture = LdapFixture::new().await;
    let server = &fixture.server;
    reuse_name_after_a_login(&fixture).await;
    server.update_root(DELETION).await;
    let undo = format!("/undo/demo/{}", server.state.applied_index());
    server.succeed_as("admin", Method::POST, &undo, "").await;
    assert_eq!(logins(&fixture).await, [401, 401]);
    server.release_binding("authn-ldap/corp", "rebind", "user:alice").await;
    reuse_name_after_a_login(&fixture).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renamed_entry_is_held_back_while_its_former_user_exists() {
    let fixture = LdapFixture::new().await;
    assert_eq!(logins(&fixture).await, [200, 200]);
    fixture.set_attribute("alice", "uid", &["absent"]).await;
    fixture.server.clock.advance(RECHECK);
    assert_eq!(logins(&fixture).await, [401, 401]);
    let reply = fixture.login("corp", "absent", PASSWORD).await;
    fixture.server.assert_refused("the new name", &reply, 401, "demo:user:alice");
    let (uri, body) = ("/authn-ldap/corp/demo/status", format!("login=absent&password={PASSWORD}"));
    let dry_run = fixture.server.succeed_as("admin", Method::POST, uri, &body).await;
    assert!(dry_run.json()["fits"] == false && dry_run.text().contains("demo:user:alice"));
    fixture.server.update_root(DELETION).await;
    assert_eq!(fixture.login("corp", "absent", PASSWORD).await.status, 200);
}

/// The users whose logins have the mapped group.
async fn leads(fixture: &LdapFixture) -> Vec<&'static str> {
    let mut found = Vec::new();
    for user in ["alice", "bob"] {
        let reply = fixture.authenticate("corp", user, &format!("{user}-Secret1!")).await;
        assert_eq!(reply.status, 200, "{}", fixture.server.last_record());
        let token = token_header(&reply.body);
        let who =
            fixture.server.send(&Method::GET, "/whoami", &[("authorization", &token)], "").await;
        found.extend((who.json()["groups"] == json!([LEADS])).then_some(user));
    }
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mapped_group_follows_one_entry_and_is_withheld_from_its_namesakes() {
    let fixture = LdapFixture::new().await;
    let (real, namesake) =
        ("cn=Leads,ou=groups,dc=example,dc=org", "cn=leads,ou=others,dc=example,dc=org");
    let add = async |dn: &str, name: &str, member: &str| {
        let attributes = attribute_sets(&[
            ("objectClass", "groupOfNames"),
            ("cn", name),
            ("member", &person(member)),
        ]);
        fixture.slapd.connect_as_root().await.add(dn, attributes).await.unwrap().success().unwrap();
    };
    fixture.change_setting("group_base_dn", "dc=example,dc=org").await;
    fixture.server.update_root(&format!("- !group {LEADS}")).await;
    add(real, "Leads", "alice").await;
    add(namesake, "leads", "bob").await;
    assert!(leads(&fixture).await.is_empty(), "a duplicate before the first use");
    fixture.remove_entry(namesake).await;
    assert_eq!(leads(&fixture).await, ["alice"], "another case");
    add(namesake, "leads", "bob").await;
    assert_eq!(leads(&fixture).await, ["alice"], "a duplicate after the first use");
    let mut root = fixture.slapd.connect_as_root().await;
    root.modifydn(real, "cn=chiefs", true, None).await.unwrap().success().unwrap();
    for (matching, user) in [("name", "bob"), ("id", "alice")] {
        fixture.change_setting("group_matching", matching).await;
        assert_eq!(leads(&fixture).await, [user], "renamed, and matched by {matching}");
    }

    let required = "!group conjur/mfa/required";
    fixture
        .server
        .update_root(&format!(
            "- {required}\n- !grant {{role: {required}, member: !group {LEADS}}}"
        ))
        .await;
    let reply = fixture.login("corp", "bob", "bob-Secret1!").await;
    fixture.server.assert_refused(
        "the withheld group requires a factor",
        &reply,
        401,
        "CONJ00079E",
    );
}
