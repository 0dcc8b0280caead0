//! Entries of the directory: user names from an attribute, referrals, entries without a name, and
//! differences in case.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http::{Method, StatusCode};
use ldap3::Mod;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::LdapFixture;
use crate::harness::{Reply, TestServer};
use crate::slapd::SEARCHER_PASSWORD;

const BY_MAIL: &str = "(&(objectClass=posixAccount)(mail=%s)(!(employeeType=disabled)))";

impl LdapFixture {
    /// A service whose users log in with their mail address.
    async fn with_mail_login(name: &str, more: &[(&str, &str)]) -> Self {
        let fixture = Self::new().await;
        for (person, mails) in [
            ("alice", &["alice.cooper@example.org"][..]),
            ("bob", &["bob@example.org", "robert@example.org"]),
            ("admin", &["root@example.org"]),
            ("unentitled", &["u@example.org"]),
            ("fenced", &["f@example.org"]),
            ("keyless", &["k@example.org"]),
            ("many 7", &["nobody.here@example.org"]),
            ("locked", &["both@example.org"]),
            ("twin one", &["both@example.org"]),
        ] {
            fixture.set_attribute(person, "mail", mails).await;
        }
        let uri = fixture.slapd.start_tls_url();
        let usual =
            [("uri", uri.as_str()), ("filter_template", BY_MAIL), ("login_attribute", "UID")];
        let all: Vec<(&str, &str)> = usual.iter().chain(more).copied().collect();
        fixture.add_service(name, &all, SEARCHER_PASSWORD).await;
        fixture
    }

    /// Replaces the values of an attribute of a user's entry.
    pub(super) async fn set_attribute(&self, person: &str, attribute: &str, values: &[&str]) {
        let dn = format!("cn={person},ou=people,dc=example,dc=org");
        let change = Mod::Replace(attribute, values.iter().copied().collect::<HashSet<_>>());
        self.slapd
            .connect_as_root()
            .await
            .modify(&dn, vec![change])
            .await
            .unwrap()
            .success()
            .unwrap();
    }

    fn assert_logged_in_as_alice(&self, what: &str, reply: &Reply) {
        self.server.assert_logged_in(what, reply, "demo:user:alice");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_name_is_read_from_the_login_attribute() {
    let fixture = LdapFixture::with_mail_login("mail", &[("api_key_recheck", "PT0S")]).await;
    let status = fixture.server.authenticator_status("authn-ldap/mail").await;
    assert_eq!(status.text(), "{\"status\":\"ok\"}");
    let (alice, good) = ("alice.cooper@example.org", "alice-Secret1!");
    let reply = fixture.login("mail", alice, good).await;
    fixture.assert_logged_in_as_alice("login", &reply);
    let key = fixture.server.api_key("demo/alice");
    assert_eq!(reply.text(), key);
    // By mail address or user name, with the password or the API key.
    fixture.assert_logged_in_as_alice("password", &fixture.authenticate("mail", alice, good).await);
    fixture.assert_logged_in_as_alice("key", &fixture.authenticate("mail", alice, &key).await);
    fixture.assert_logged_in_as_alice(
        "key by her name",
        &fixture.authenticate("mail", "alice", &key).await,
    );
    for (what, login, password, reason) in [
        ("her name with her password", "alice", good, "no entry for the user"),
        ("another's password", alice, "bob-Secret1!", "rejected the password"),
        (
            "another's key",
            alice,
            fixture.server.api_key("demo/bob").as_str(),
            "not sent to the directory",
        ),
        ("no password", alice, "", "no password"),
        ("a blank", alice, " ", "no password"),
        ("a login with an edge", " alice.cooper@example.org", good, "not a valid login"),
        ("a star", "*", good, "no entry for the user"),
        ("a filter", "x)(uid=alice", good, "no entry for the user"),
        ("nobody", "nobody@example.org", good, "no entry for the user"),
        ("several", "both@example.org", "locked-Secret1!", "CONJ00002E"),
        ("admin", "root@example.org", "admin-Secret1!", "CONJ00017E"),
        ("nobody here", "nobody.here@example.org", "many-Secret1!", "'demo:user:many7' not found"),
        ("without a password there", "k@example.org", "x", "rejected the password"),
    ] {
        let reply = fixture.authenticate("mail", login, password).await;
        fixture.server.assert_refused(what, &reply, 401, reason);
        let reply = fixture.login("mail", login, password).await;
        assert_eq!(reply.status, StatusCode::UNAUTHORIZED, "{what}");
    }
    let reply = fixture.authenticate("mail", "f@example.org", "fenced-Secret1!").await;
    fixture.server.assert_refused("from elsewhere", &reply, 401, "CONJ00003E");
    let reply = fixture.authenticate("mail", "u@example.org", "unentitled-Secret1!").await;
    fixture.server.assert_refused("not entitled", &reply, 403, "CONJ00006E");
    // The attribute must have exactly one value.
    fixture.set_attribute("alice", "uid", &["alice", "bob"]).await;
    let reply = fixture.authenticate("mail", alice, good).await;
    fixture.server.assert_refused("two names", &reply, 401, "several values of UID");
    fixture.set_attribute("alice", "uid", &["alice"]).await;
    fixture.assert_logged_in_as_alice("one name", &fixture.authenticate("mail", alice, good).await);

    // The check whether the owner of an API key still exists uses the same attribute.
    let by_key = async || {
        fixture.server.send(&Method::POST, "/authn/demo/alice/authenticate", &[], key.clone()).await
    };
    fixture.assert_logged_in_as_alice("the key at authn", &by_key().await);
    fixture.set_attribute("alice", "employeeType", &["disabled"]).await;
    fixture.server.assert_refused("disabled", &by_key().await, 401, "no entry for the user");
    let reply = fixture.authenticate("mail", alice, good).await;
    fixture.server.assert_refused("disabled", &reply, 401, "no entry for the user");
    fixture.set_attribute("alice", "employeeType", &[]).await;
    // On a follower without a leader.
    fixture.server.become_follower_without_leader();
    fixture.assert_logged_in_as_alice("at a follower", &fixture.login("mail", alice, good).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_or_missing_login_attribute_refuses_the_login() {
    let fixture = LdapFixture::with_mail_login("mail", &[]).await;
    let uri = fixture.slapd.start_tls_url();
    for (service, attribute, part) in [
        ("space", "u id", "login_attribute must be an attribute"),
        ("filter", "uid)(cn", "login_attribute must be an attribute"),
        ("absent", "description", "has no description"),
    ] {
        let all = [("uri", &*uri), ("filter_template", BY_MAIL), ("login_attribute", attribute)];
        fixture.add_service(service, &all, SEARCHER_PASSWORD).await;
        let reply = fixture.login(service, "alice.cooper@example.org", "alice-Secret1!").await;
        fixture.server.assert_refused(attribute, &reply, 401, part);
        let status = fixture.server.authenticator_status(&format!("authn-ldap/{service}")).await;
        assert_eq!(status.text().contains(part), attribute != "description", "{}", status.text());
    }
    // Users of a policy branch have its suffix.
    let branch = [("branch", "ldap-sync/corp")];
    let fixture = LdapFixture::with_mail_login("mail", &branch).await;
    let policy = "- !policy {id: ldap-sync/corp, body: [!user alice ]}\n\
        - !grant {role: !group everybody, member: !user alice@ldap-sync-corp}\n";
    fixture.server.load_policy("demo", policy).await;
    let reply = fixture.login("mail", "alice.cooper@example.org", "alice-Secret1!").await;
    assert_eq!(reply.text(), fixture.server.api_key("demo/alice@ldap-sync-corp"));
    let key = fixture.server.api_key("demo/alice");
    let reply = fixture.authenticate("mail", "alice", &key).await;
    fixture.server.assert_refused("of no branch", &reply, 401, "no entry for the user");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ldap_referrals_are_not_followed() {
    let fixture = LdapFixture::new().await;
    let elsewhere = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("ldap://{}/ou=people,dc=example,dc=com", elsewhere.local_addr().unwrap());
    let attributes = vec![
        ("objectClass", HashSet::from(["referral", "extensibleObject"])),
        ("ou", HashSet::from(["elsewhere"])),
        ("ref", HashSet::from([url.as_str()])),
    ];
    let dn = "ou=elsewhere,dc=example,dc=org";
    fixture.slapd.connect_as_root().await.add(dn, attributes).await.unwrap().success().unwrap();
    // The search returns an entry and a referral, which is not followed.
    let reply = fixture.login("corp", "alice", "alice-Secret1!").await;
    assert_eq!(reply.text(), fixture.server.api_key("demo/alice"));
    let reply = fixture.login("corp", "absent", "absent-Secret1!").await;
    fixture.server.assert_refused(
        "only elsewhere",
        &reply,
        401,
        "the directory has no entry for the user",
    );
    // If the search base itself is a referral, the directory cannot answer.
    let uri = fixture.slapd.start_tls_url();
    fixture.add_service("beyond", &[("uri", &uri), ("base_dn", dn)], SEARCHER_PASSWORD).await;
    let reply = fixture.login("beyond", "alice", "alice-Secret1!").await;
    fixture.server.assert_refused(
        "all elsewhere",
        &reply,
        502,
        "the directory returned 10 for the user search",
    );
    let connection = tokio::time::timeout(Duration::ZERO, elsewhere.accept()).await;
    assert!(connection.is_err(), "a referral was followed");
}

/// An LDAP server that finds one entry without a DN and accepts any password. Returns its port and
/// the number of password checks.
async fn start_ldap_server_with_nameless_entry() -> (u16, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let tried = Arc::new(AtomicUsize::new(0));
    let counted = tried.clone();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let counted = counted.clone();
            tokio::spawn(async move {
                let mut buffer = [0; 4096];
                while let Ok(count @ 1..) = stream.read(&mut buffer).await {
                    // A sequence: length, message id, operation (RFC 4511, 4.1.1).
                    let long = usize::from(buffer[1] & 0x7f) * usize::from(buffer[1] >> 7);
                    let [2, 1, number, wanted] = buffer[2 + long..6 + long] else {
                        panic!("{:?}", &buffer[..count]);
                    };
                    let done = |tag| vec![0x30, 12, 2, 1, number, tag, 7, 10, 1, 0, 4, 0, 4, 0];
                    let answer = match wanted {
                        0x60 => {
                            counted.fetch_add(1, Ordering::Relaxed);
                            done(0x61)
                        }
                        0x63 => {
                            let entry = vec![0x30, 9, 2, 1, number, 0x64, 4, 4, 0, 0x30, 0];
                            [entry, done(0x65)].concat()
                        }
                        _ => return,
                    };
                    stream.write_all(&answer).await.unwrap();
                }
            });
        }
    });
    (port, tried)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ldap_entry_without_a_dn_is_refused_without_trying_the_password() {
    let (port, tried) = start_ldap_server_with_nameless_entry().await;
    let server = TestServer::with_outbound_calls(|settings| settings.ldap.plain_allowed = true);
    let policy = format!(
        "- !user alice\n- !policy\n  id: conjur/authn-ldap/odd\n  body:\n  - !webservice\n    annotations:\n      \
         ldap-authn/uri: ldap://localhost:{port}\n      ldap-authn/connect_type: plain\n      \
         ldap-authn/base_dn: dc=example,dc=org\n  - !permit {{role: !user /alice, privilege: authenticate, \
         resource: !webservice}}\n"
    );
    server.load_policy("demo", &policy).await;
    server.send_as("demo/admin", &Method::PATCH, "/authn-ldap/odd/demo", "enabled=true").await;
    let path = "/authn-ldap/odd/demo/alice/authenticate";
    let reply = server.send(&Method::POST, path, &[], "whatever").await;
    assert_eq!((reply.status, reply.text().as_str()), (StatusCode::UNAUTHORIZED, ""));
    let message = server.audit_records().pop().unwrap()["message"].as_str().unwrap().to_owned();
    assert!(message.contains("the user's directory entry has no name"), "{message}");
    assert_eq!(tried.load(Ordering::Relaxed), 0, "a password was sent for an entry without a DN");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn login_in_another_case_finds_the_user_as_the_directory_spells_it() {
    let fixture = LdapFixture::new().await;
    let good = "alice-Secret1!";
    fixture.assert_logged_in_as_alice("Alice", &fixture.authenticate("corp", "Alice", good).await);
    let reply = fixture.login("corp", "ALICE", good).await;
    fixture.assert_logged_in_as_alice("ALICE", &reply);
    assert_eq!(reply.text(), fixture.server.api_key("demo/alice"));
    fixture.assert_logged_in_as_alice(
        "her key",
        &fixture.authenticate("corp", "Alice", &reply.text()).await,
    );
    for (login, password, reason) in [
        ("Alice", "bob-Secret1!", "rejected the password"),
        ("ABSENT", good, "'demo:user:ABSENT' not found"),
        ("Admin", "admin-Secret1!", "CONJ00017E"),
    ] {
        let reply = fixture.authenticate("corp", login, password).await;
        fixture.server.assert_refused(login, &reply, 401, reason);
    }
    let reply = fixture.authenticate("corp", "Fenced", "fenced-Secret1!").await;
    fixture.server.assert_refused("from elsewhere", &reply, 401, "CONJ00003E");
    // If two users differ only in case, the one spelled as in the directory is meant.
    let both = "- !user Alice\n- !grant {role: !group everybody, member: !user Alice}\n";
    fixture.server.load_policy("demo", both).await;
    fixture.assert_logged_in_as_alice("both", &fixture.authenticate("corp", "Alice", good).await);
    // A user whose name differs from the directory's only in case stays the same user.
    fixture.set_attribute("bob", "uid", &["BOB"]).await;
    let reply = fixture.authenticate("corp", "bob", "bob-Secret1!").await;
    assert_eq!(reply.status, StatusCode::OK);
    assert_eq!(fixture.server.last_record()["user"], "demo:user:bob");
}
