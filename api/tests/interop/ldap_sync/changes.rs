//! What a sync changes: users, groups, special characters in names, SSH keys, and users who are
//! gone.

use std::collections::HashSet;

use base64::Engine as _;
use http::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::{LdapSyncFixture, small_directory_ldif};
use crate::harness::basic_header;
use crate::slapd::{GROUP_COUNT, NUMBERED_USERS};

/// An Ed25519 SSH key with a comment.
pub(super) fn ssh_key(body: &str, comment: &str) -> String {
    let bytes = [&11_u32.to_be_bytes(), &b"ssh-ed25519"[..], body.as_bytes()].concat();
    format!("ssh-ed25519 {} {comment}", base64::engine::general_purpose::STANDARD.encode(bytes))
}

impl LdapSyncFixture {
    /// Replaces the SSH keys of a user in the directory.
    pub(super) async fn set_directory_ssh_keys(&self, person: &str, keys: &[&str]) {
        let dn = format!("uid={person},dc=example,dc=org");
        let class = ldap3::Mod::Add("objectClass", HashSet::from(["extensibleObject"]));
        let mut root = self.slapd.connect_as_root().await;
        // The entry may have the class already.
        let _is_one = root.modify(&dn, vec![class]).await.unwrap();
        let keys = ldap3::Mod::Replace("sshPublicKey", keys.iter().copied().collect());
        root.modify(&dn, vec![keys]).await.unwrap().success().unwrap();
    }

    /// The public keys of a user as anybody can read them, without the suffixes that the sync adds.
    pub(super) async fn public_keys(&self, user: &str) -> Vec<String> {
        let user = utf8_percent_encode(user, NON_ALPHANUMERIC);
        let reply = self.send(&Method::GET, &format!("/public_keys/demo/user/{user}"), "").await;
        let text = reply.text();
        let lines = text.lines().filter(|line| !line.is_empty());
        let mut keys: Vec<String> = lines
            .map(|line| line.rsplit_once("-ldap-").map_or(line, |(key, _)| key).to_owned())
            .collect();
        keys.sort();
        keys
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ssh_keys_are_added_and_removed_as_in_the_directory() {
    let fixture = LdapSyncFixture::new(Some(small_directory_ldif())).await;
    let all = [("guard_percent", "100"), ("removal", "disable"), ("import_public_keys", "true")];
    fixture.add_profile("corp", &all).await;
    let ann = "ann@ldap-sync-corp";
    let (laptop, desk) = (ssh_key("laptop", "laptop"), ssh_key("desk", "desk"));
    fixture.set_directory_ssh_keys("ann", &[&laptop, &desk, "no key at all"]).await;
    let skipped = fixture.preview_sync("corp").await["skipped"].to_string();
    assert_eq!(fixture.run_sync("corp").await["outcome"], "applied");
    assert!(skipped.contains("a value of sshPublicKey was skipped"), "{skipped}");
    assert_eq!(fixture.public_keys(ann).await, [desk.clone(), laptop.clone()]);
    assert_eq!(fixture.run_sync("corp").await["outcome"], "unchanged");
    // One key is replaced under the same comment, one is removed, and one comes from policy.
    let own = format!(
        "- !user\n  id: ann\n  annotations: {{note: own}}\n  public_keys:\n  - {}\n",
        ssh_key("own", "own")
    );
    let path = "/policies/demo/policy/ldap-sync%2Fcorp";
    assert_eq!(fixture.send(&Method::PATCH, path, &own).await.status, StatusCode::CREATED);
    let renewed = ssh_key("renewed", "laptop");
    fixture.set_directory_ssh_keys("ann", &[&renewed]).await;
    let draft = fixture.preview_sync("corp").await;
    assert_eq!(draft["changes"].as_str().unwrap().matches("kind: public_key").count(), 2);
    assert_eq!(fixture.run_sync("corp").await["outcome"], "applied");
    assert_eq!(fixture.public_keys(ann).await, [ssh_key("own", "own"), renewed.clone()]);
    assert_eq!(fixture.run_sync("corp").await["outcome"], "unchanged");
    // A disabled user publishes no keys and gets them back with the entry.
    let filter = ("user_filter", "(&(objectClass=posixAccount)(!(uid=ann)))");
    fixture.set_annotations("corp", &[filter]).await;
    assert_eq!(fixture.run_sync("corp").await["outcome"], "applied");
    assert_eq!(fixture.public_keys(ann).await, [""; 0]);
    assert_eq!(fixture.run_sync("corp").await["outcome"], "unchanged");
    fixture.set_annotations("corp", &[("user_filter", "(objectClass=posixAccount)")]).await;
    assert_eq!(fixture.run_sync("corp").await["outcome"], "applied");
    assert_eq!(fixture.public_keys(ann).await, [ssh_key("own", "own"), renewed.clone()]);
    // A profile that does not import keys leaves them unchanged.
    fixture.set_annotations("corp", &[("import_public_keys", "false")]).await;
    fixture.set_directory_ssh_keys("ann", &[]).await;
    assert_eq!(fixture.run_sync("corp").await["outcome"], "unchanged");
    assert_eq!(fixture.public_keys(ann).await.len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whole_directory_is_imported_in_pages_and_a_second_run_changes_nothing() {
    let fixture = LdapSyncFixture::new(None).await;
    fixture.add_profile("corp", &[("page_size", "100"), ("guard_percent", "1")]).await;
    // Preview, sync and history need privileges.
    fixture.server.load_policy("demo", "- !user nosy").await;
    for (method, path, status) in [
        (Method::GET, "/ldap-sync/demo/corp", 404),
        (Method::POST, "/ldap-sync/demo/corp", 404),
        (Method::GET, "/ldap-sync/demo/corp/runs", 404),
    ] {
        let reply = fixture.server.send_as("demo/nosy", &method, path, "").await;
        assert_eq!(reply.status.as_u16(), status, "{method} {path}");
    }
    let draft = fixture.preview_sync("corp").await;
    assert_eq!((draft["people"].as_u64(), draft["groups"].as_u64()), (Some(2010), Some(300)));
    assert_eq!(draft["created"].as_array().unwrap().len(), NUMBERED_USERS + 10 + GROUP_COUNT);
    assert_eq!(draft["guard"], Value::Null);
    let skipped: Vec<&str> = draft["skipped"]
        .as_array()
        .unwrap()
        .iter()
        .map(|one| one["reason"].as_str().unwrap())
        .collect();
    assert_eq!(skipped.len(), 3, "{skipped:?}");
    assert!(skipped[0].contains("2 entries have the uid \"twin\""), "{skipped:?}");
    assert!(skipped[2].contains("would create a cycle"), "{skipped:?}");
    assert_eq!(draft["policy"], draft["changes"]);
    assert_eq!(fixture.annotations("user", "alice@ldap-sync-corp").await, None);
    // Special characters in names are kept.
    let run = fixture.run_sync("corp").await;
    assert_eq!(run["outcome"], "applied", "{run}");
    assert_eq!(run["created"].as_u64(), Some(2310));
    for (id, dn) in [
        ("star*", "cn=Star * and (bracket),ou=people,dc=example,dc=org"),
        ("zoë", "cn=Zoë Ümlaut,ou=people,dc=example,dc=org"),
    ] {
        let annotations =
            fixture.annotations("user", &format!("{id}@ldap-sync-corp")).await.unwrap();
        assert_eq!(annotations["ldap-sync/upstream-dn"], dn);
        assert_eq!(annotations["ldap-sync/profile"], "corp");
    }
    let members = fixture.group_members("ldap-sync/corp/group 1").await;
    assert_eq!(members.len(), 21, "{members:?}");
    assert!(members.contains(&"group:ldap-sync/corp/group 2".to_owned()));
    assert!(members.contains(&"user:many7@ldap-sync-corp".to_owned()));
    let again = fixture.run_sync("corp").await;
    assert_eq!((&again["outcome"], &again["policy_version"]), (&"unchanged".into(), &Value::Null));
    let draft = fixture.preview_sync("corp").await;
    assert_eq!(draft["changes"], "");
    let outcomes: Vec<Value> =
        fixture.history("corp").await.iter().map(|run| run["outcome"].clone()).collect();
    assert_eq!(outcomes, ["unchanged", "applied"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_gone_from_the_directory_is_kept_disabled_or_deleted_as_configured() {
    let fixture = LdapSyncFixture::new(Some(small_directory_ldif())).await;
    let guard = ("guard_percent", "100");
    let mail = ("user_attribute_mapping/mail", "mail");
    fixture.add_profile("kept", &[guard, mail, ("import_uid_numbers", "true")]).await;
    fixture.add_profile("off", &[guard, ("removal", "disable")]).await;
    fixture.add_profile("gone", &[guard, ("removal", "delete")]).await;
    for profile in ["kept", "off", "gone"] {
        assert_eq!(fixture.run_sync(profile).await["created"].as_u64(), Some(8), "{profile}");
    }
    let ann = fixture.annotations("user", "ann@ldap-sync-kept").await.unwrap();
    assert_eq!(
        (&ann["ldap-sync/mail"], &ann["conjur/uidnumber"]),
        (&"ann@example.org".into(), &"1".into())
    );
    // The cycle of groups is broken at one place, which is reported.
    assert_eq!(fixture.group_members("ldap-sync/kept/ring").await, Vec::<String>::new());
    let leads = fixture.group_members("ldap-sync/kept/leads").await;
    assert_eq!(leads, ["group:ldap-sync/kept/ring", "user:cat@ldap-sync-kept"]);
    // Members that were added by policy stay.
    fixture
        .server
        .load_policy(
            "demo",
            "- !host robot\n- !grant {role: !group ldap-sync/off/ops, member: !host robot}",
        )
        .await;
    let key = {
        let reply =
            fixture.send(&Method::PUT, "/authn/demo/api_key?role=user:dan@ldap-sync-off", "").await;
        assert_eq!(reply.status, StatusCode::OK);
        reply.text()
    };
    let dan = async || {
        let path = "/authn/demo/dan%40ldap-sync-off/authenticate";
        fixture.server.send(&Method::POST, path, &[], key.clone()).await.status
    };
    let header = basic_header("dan@ldap-sync-off", &key);
    let login = async || {
        let basic = [("authorization", header.as_str())];
        fixture.server.send(&Method::GET, "/authn/demo/login", &basic, "").await.status
    };
    assert_eq!((dan().await, login().await), (StatusCode::OK, StatusCode::OK));
    let path = "/authn/demo/dan%40ldap-sync-off/authenticate";
    let base64 = [("accept-encoding", "base64")];
    let reply = fixture.server.send(&Method::POST, path, &base64, key.clone()).await;
    let token = format!("Token token=\"{}\"", reply.text());
    let whoami = async || {
        let token = [("authorization", token.as_str())];
        let reply = fixture.server.send(&Method::GET, "/whoami", &token, "").await;
        (reply.status, reply.text())
    };
    assert_eq!(whoami().await.0, StatusCode::OK);
    // In the directory: dan is removed, ops is replaced by sre, and in devs ben is replaced by cat.
    fixture.set_directory_members("ops", &["uid=ann"]).await;
    fixture.delete_entry("uid=dan").await;
    fixture.delete_entry("cn=ops").await;
    let sre: &[(&str, &[&str])] =
        &[("objectClass", &["groupOfNames"]), ("member", &["uid=ann,dc=example,dc=org"])];
    fixture.add_entry("cn=sre", sre).await;
    fixture.set_directory_members("devs", &["uid=ann", "uid=cat", "cn=leads"]).await;
    let kept = fixture.run_sync("kept").await;
    assert_eq!((kept["created"].as_u64(), kept["removed"].as_u64()), (Some(1), Some(1)), "{kept}");
    assert!(fixture.annotations("user", "dan@ldap-sync-kept").await.is_some());
    assert_eq!(
        fixture.group_members("ldap-sync/kept/devs").await,
        ["group:ldap-sync/kept/leads", "user:ann@ldap-sync-kept", "user:cat@ldap-sync-kept"]
    );
    let off = fixture.run_sync("off").await;
    assert_eq!((off["created"].as_u64(), off["removed"].as_u64()), (Some(1), Some(2)), "{off}");
    let user = fixture.annotations("user", "dan@ldap-sync-off").await.unwrap();
    assert_eq!(user["ldap-sync/disabled"], "true");
    let refused = (StatusCode::UNAUTHORIZED, StatusCode::UNAUTHORIZED);
    assert_eq!((dan().await, login().await), refused);
    // Access tokens issued before are refused, too.
    let void = (StatusCode::UNAUTHORIZED, "Unauthorized: Invalid token".to_owned());
    assert_eq!(whoami().await, void);
    assert_eq!(fixture.group_members("ldap-sync/off/ops").await, ["host:robot"]);
    assert_eq!(fixture.run_sync("off").await["outcome"], "unchanged");
    let gone = fixture.run_sync("gone").await;
    assert_eq!((gone["created"].as_u64(), gone["removed"].as_u64()), (Some(1), Some(2)), "{gone}");
    assert_eq!(fixture.annotations("user", "dan@ldap-sync-gone").await, None);
    assert_eq!(fixture.annotations("group", "ldap-sync/gone/ops").await, None);
    assert_eq!(fixture.group_members("ldap-sync/gone/sre").await, ["user:ann@ldap-sync-gone"]);
    assert_eq!(fixture.run_sync("gone").await["outcome"], "unchanged");
    // dan returns with a new entry, and can log in again once the user is bound to it.
    let person: &[(&str, &[&str])] = &[
        ("objectClass", &["inetOrgPerson", "posixAccount"]),
        ("uid", &["dan"]),
        ("cn", &["x"]),
        ("sn", &["x"]),
        ("uidNumber", &["4"]),
        ("gidNumber", &["1"]),
        ("homeDirectory", &["/"]),
    ];
    fixture.add_entry("uid=dan", person).await;
    let run = fixture.send_for_json(&Method::POST, "/ldap-sync/demo/off?rebind=true").await;
    assert_eq!(run["outcome"], "applied");
    assert_eq!((dan().await, login().await), (StatusCode::OK, StatusCode::OK));
    assert_eq!(fixture.run_sync("off").await["outcome"], "unchanged");
}
