//! An imported user or group stands for one directory entry, whatever happens to its name.

use std::collections::HashSet;

use http::{Method, StatusCode};
use ldap3::Mod;

use super::changes::ssh_key;
use super::logins::{add_service, start_with_service};
use super::{BASE_LDIF, LdapSyncFixture, group_ldif, person_ldif, small_directory_ldif};
use crate::harness::{Reply, basic_header};
use crate::slapd::Slapd;

pub(super) const BRANCH: &str = "/policies/demo/policy/ldap-sync%2Fcorp";
pub(super) const SECRET: &str = "- !variable pay\n- !permit {role: !user dan@ldap-sync-corp, privilege: execute, resource: !variable pay}";

impl LdapSyncFixture {
    pub(super) async fn log_in(&self, name: &str, password: &str) -> Reply {
        let header = basic_header(name, password);
        self.server
            .send(
                &Method::GET,
                "/authn-ldap/corp/demo/login",
                &[("authorization", header.as_str())],
                "",
            )
            .await
    }

    pub(super) async fn api_key(&self, name: &str, password: &str) -> String {
        let reply = self.log_in(name, password).await;
        assert_eq!(reply.status, StatusCode::OK, "{}", self.server.last_record());
        reply.text()
    }

    pub(super) async fn use_key(&self, user: &str, key: &str) -> Reply {
        let uri = format!("/authn/demo/{user}%40ldap-sync-corp/authenticate");
        self.server.send(&Method::POST, &uri, &[], key.to_owned()).await
    }

    pub(super) async fn update(&self, uri: &str, body: &str) {
        let reply = self.send(&Method::PATCH, uri, body).await;
        assert!(reply.status.is_success(), "{}", reply.text());
    }

    pub(super) async fn hire(&self, rdn: &str, uid: &str) {
        let person: &[(&str, &[&str])] = &[
            ("objectClass", &["inetOrgPerson", "posixAccount"]),
            ("uid", &[uid]),
            ("cn", &["new"]),
            ("sn", &["x"]),
            ("uidNumber", &["99"]),
            ("gidNumber", &["1"]),
            ("homeDirectory", &["/"]),
            ("userPassword", &["new-Secret1!"]),
        ];
        self.add_entry(rdn, person).await;
    }

    pub(super) async fn set_attribute(&self, rdn: &str, name: &str, values: &[&str]) {
        let change = Mod::Replace(name, values.iter().copied().collect::<HashSet<_>>());
        let mut root = self.slapd.connect_as_root().await;
        root.modify(&format!("{rdn},dc=example,dc=org"), vec![change])
            .await
            .unwrap()
            .success()
            .unwrap();
    }

    pub(super) async fn dan_has_the_secret(&self) -> bool {
        let uri = "/resources/demo/variable/pay?permitted_roles=true&privilege=execute";
        self.send_for_json(&Method::GET, uri).await.to_string().contains("dan@")
    }

    pub(super) async fn is_skipped(&self, rdn: &str) -> bool {
        let draft = self.preview_sync("corp").await;
        draft["skipped"]
            .as_array()
            .unwrap()
            .iter()
            .any(|one| one["what"].as_str().unwrap().starts_with(rdn))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_hire_with_the_name_of_a_leaver_inherits_nothing() {
    for (removal, is_synced_between) in
        [("keep", true), ("disable", true), ("disable", false), ("delete", false)]
    {
        let fixture = start_with_service().await;
        fixture
            .set_annotations("corp", &[("removal", removal), ("import_public_keys", "true")])
            .await;
        fixture.set_directory_ssh_keys("dan", &[&ssh_key("laptop", "laptop")]).await;
        fixture
            .update(
                BRANCH,
                &format!("- !user {{id: dan, public_keys: [{}]}}", ssh_key("own", "own")),
            )
            .await;
        fixture.run_sync("corp").await;
        fixture.server.load_policy("demo", SECRET).await;
        assert_eq!(fixture.public_keys("dan@ldap-sync-corp").await.len(), 2);
        let old_key = fixture.api_key("dan", "dan-Secret1!").await;

        fixture.delete_entry("uid=dan").await;
        if is_synced_between {
            fixture.run_sync("corp").await;
        }
        fixture.hire("uid=dan", "dan").await;
        assert!(fixture.log_in("dan", "new-Secret1!").await.status.is_client_error(), "{removal}");
        assert_eq!(fixture.use_key("dan", &old_key).await.status, 401, "{removal}");
        let draft = fixture.preview_sync("corp").await;
        for shown in [&draft["removed"][0], &draft["created"][0], &draft["notes"][0]["what"]] {
            assert_eq!(shown, "demo:user:dan@ldap-sync-corp", "{draft}");
        }

        assert!(fixture.dan_has_the_secret().await);
        fixture.run_sync("corp").await;
        assert_ne!(fixture.api_key("dan", "new-Secret1!").await, old_key);
        assert_eq!(fixture.use_key("dan", &old_key).await.status, 401);
        assert!(!fixture.dan_has_the_secret().await);
        assert_eq!(fixture.public_keys("dan@ldap-sync-corp").await, [""; 0]);
        assert_eq!(fixture.run_sync("corp").await["outcome"], "unchanged");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaver_who_owns_a_secret_is_not_replaced() {
    let fixture = start_with_service().await;
    fixture
        .server
        .load_policy("demo", "- !variable {id: pay, owner: !user dan@ldap-sync-corp}")
        .await;
    fixture.delete_entry("uid=dan").await;
    fixture.hire("uid=dan", "dan").await;
    fixture.run_sync("corp").await;
    assert!(fixture.is_skipped("uid=dan").await);
    assert!(fixture.log_in("dan", "new-Secret1!").await.status.is_client_error());

    fixture.update("/policies/demo/policy/root", "- !variable {id: pay, owner: !user admin}").await;
    fixture.run_sync("corp").await;
    fixture.api_key("dan", "new-Secret1!").await;
    assert!(!fixture.dan_has_the_secret().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renamed_people_keep_their_users_and_their_blocks() {
    let fixture = start_with_service().await;
    let ann = fixture.api_key("ann", "ann-Secret1!").await;
    let dan = fixture.api_key("dan", "dan-Secret1!").await;
    for (from, to) in [("uid=ann", "uid=x"), ("uid=dan", "uid=ann"), ("uid=x", "uid=dan")] {
        fixture.rename_entry(from, to).await;
    }
    assert_eq!(fixture.log_in("ann", "dan-Secret1!").await.status, 401);
    assert_eq!(fixture.run_sync("corp").await["created"], 0);
    assert_eq!(fixture.api_key("ann", "dan-Secret1!").await, dan);
    assert_eq!(fixture.api_key("DAN", "ann-Secret1!").await, ann);
    assert_eq!(fixture.use_key("dan", &dan).await.status, 200);

    let user = "/users/demo/dan%40ldap-sync-corp";
    fixture.update(user, r#"{"disabled": true}"#).await;
    fixture.rename_entry("uid=ann", "uid=ex-dan").await;
    fixture.hire("uid=ann", "ann").await;
    fixture.set_directory_members("ops", &["uid=ex-dan", "uid=dan", "uid=ann"]).await;
    assert_eq!(fixture.run_sync("corp").await["created"], 0);
    assert_eq!(fixture.log_in("ex-dan", "dan-Secret1!").await.status, 401);
    assert!(fixture.is_skipped("uid=ann").await);
    assert_eq!(fixture.log_in("ann", "new-Secret1!").await.status, 401);
    fixture.update(user, r#"{"disabled": false}"#).await;
    assert_eq!(fixture.api_key("ex-dan", "dan-Secret1!").await, dan);

    let by_attribute = "- !webservice {id: conjur/authn-ldap/corp, owner: !policy conjur/authn-ldap/corp, \
                        annotations: {ldap-authn/login_attribute: uid}}";
    fixture.update("/policies/demo/policy/root", by_attribute).await;
    assert_eq!(fixture.api_key("dan@ldap-sync-corp", "dan-Secret1!").await, dan);

    fixture.delete_entry("uid=ex-dan").await;
    fixture.hire("uid=ex-dan", "ex-dan").await;
    fixture.run_sync("corp").await;
    assert_ne!(fixture.api_key("ex-dan", "new-Secret1!").await, dan);
    assert_eq!(fixture.run_sync("corp").await["outcome"], "unchanged");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entry_with_an_unusable_name_is_not_removed() {
    let fixture = start_with_service().await;
    fixture.set_annotations("corp", &[("removal", "delete")]).await;
    fixture.hire("cn=new", "dan").await;
    fixture.set_attribute("uid=ann", "uid", &["ann", "anna"]).await;
    assert_eq!(fixture.run_sync("corp").await["outcome"], "unchanged");
    assert!(fixture.is_skipped("cn=new").await && !fixture.is_skipped("uid=dan").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_ends_the_api_key_without_a_condition_in_the_filter() {
    let fixture = start_with_service().await;
    let key = fixture.api_key("dan", "dan-Secret1!").await;
    fixture.set_annotations("corp", &[("import_public_keys", "true")]).await;
    fixture.set_directory_ssh_keys("dan", &[&ssh_key("laptop", "laptop")]).await;
    for (lock, status, removed) in
        [(&["20231101000000Z"][..], 401, 0), (&["000001010000Z"], 401, 1), (&[], 200, 0)]
    {
        fixture.set_attribute("uid=dan", "pwdAccountLockedTime", lock).await;
        assert_eq!(fixture.run_sync("corp").await["removed"], removed, "{lock:?}");
        assert_eq!(fixture.use_key("dan", &key).await.status, status, "{lock:?}");
        assert_eq!(fixture.public_keys("dan@ldap-sync-corp").await.is_empty(), removed == 1);
        assert_eq!(fixture.run_sync("corp").await["outcome"], "unchanged");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn move_to_a_new_directory_needs_rebinding_or_a_common_attribute() {
    let mut fixture = LdapSyncFixture::new(Some(small_directory_ldif())).await;
    let no_groups = ("group_filter", "(cn=none)");
    fixture.add_profile("corp", &[]).await;
    fixture.add_profile("hr", &[no_groups, ("id_attribute", "uidNumber")]).await;
    fixture.add_profile("typo", &[("id_attribute", "uidNumbr")]).await;
    assert_eq!(fixture.send(&Method::POST, "/ldap-sync/demo/typo", "").await.status, 422);
    let new =
        tokio::task::spawn_blocking(|| Slapd::with_ldif(&small_directory_ldif())).await.unwrap();
    for name in ["corp", "hr"] {
        fixture.run_sync(name).await;
        fixture.set_annotations(name, &[("uri", &new.start_tls_url())]).await;
        fixture
            .server
            .set_variable(&format!("conjur/ldap-sync/{name}/tls-ca-cert"), &new.ca_pem)
            .await;
    }
    fixture.slapd = new;
    add_service(&fixture).await;
    let operator = "- !user op\n- !permit {role: !user op, privilege: update, resource: !webservice conjur/ldap-sync/corp}";
    fixture.server.load_policy("demo", &format!("{SECRET}\n{operator}")).await;

    assert_eq!(fixture.run_sync("hr").await["created"], 0);
    fixture.set_annotations("hr", &[("id_attribute", "entryUUID")]).await;
    assert_eq!(fixture.run_sync("hr").await["updated"], 4);
    assert_eq!(fixture.send(&Method::POST, "/ldap-sync/demo/corp", "").await.status, 409);
    let rebind = "/ldap-sync/demo/corp?rebind=true";
    assert_eq!(fixture.server.send_as("demo/op", &Method::POST, rebind, "").await.status, 403);
    assert_eq!(
        fixture.send_for_json(&Method::GET, rebind).await["notes"].as_array().unwrap().len(),
        8
    );
    assert_eq!(fixture.log_in("dan", "dan-Secret1!").await.status, 401);
    let only = "/ldap-sync/demo/corp?rebind_only=demo:user:ann@ldap-sync-corp";
    let removed = fixture.send_for_json(&Method::GET, only).await["removed"].to_string();
    assert!(removed.contains("dan@") && !removed.contains("ann@"), "{removed}");
    assert_eq!(fixture.send(&Method::GET, &only.replace("ann", "nobody"), "").await.status, 422);
    assert_eq!(fixture.send_for_json(&Method::POST, rebind).await["created"], 0);
    fixture.api_key("dan", "dan-Secret1!").await;
    assert!(fixture.dan_has_the_secret().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_without_an_id_are_bound_unless_their_entry_was_gone_and_is_new() {
    let old_entry = "uid: ben\ncreateTimestamp: 20200101000000Z\n";
    let fixture =
        LdapSyncFixture::new(Some(small_directory_ldif().replace("uid: ben\n", old_entry))).await;
    fixture.add_profile("corp", &[]).await;
    let draft = fixture.preview_sync("corp").await;
    let lines =
        draft["policy"].as_str().unwrap().lines().filter(|line| !line.contains("upstream-id"));
    fixture.update(BRANCH, &lines.collect::<Vec<_>>().join("\n")).await;
    add_service(&fixture).await;
    let ann = fixture.api_key("ann", "ann-Secret1!").await;
    let dan = fixture.api_key("dan", "dan-Secret1!").await;
    let is_bound = async |name: &str| {
        let annotations =
            fixture.annotations("user", &format!("{name}@ldap-sync-corp")).await.unwrap();
        annotations["ldap-sync/upstream-id"].as_str().is_some_and(|id| id.starts_with("entryUUID="))
    };

    fixture.delete_entry("uid=dan").await;
    fixture.set_attribute("uid=cat", "uid", &["cat", "kat"]).await;
    fixture.set_annotations("corp", &[("user_filter", "(&(uid=*)(!(uid=ben)))")]).await;
    let preview = fixture.preview_sync("corp").await;
    assert!(preview["updated"].to_string().contains("ann@"), "{preview}");
    assert!(preview["changes"].as_str().unwrap().contains("entryUUID="), "{preview}");
    fixture.run_sync("corp").await;
    assert!(is_bound("ann").await && !is_bound("ben").await);
    assert_eq!(fixture.api_key("ann", "ann-Secret1!").await, ann);
    assert!(
        fixture
            .group_members("ldap-sync/corp/leads")
            .await
            .contains(&"user:cat@ldap-sync-corp".to_owned())
    );

    fixture.hire("uid=dan", "dan").await;
    fixture.set_annotations("corp", &[("user_filter", "(uid=*)")]).await;
    fixture.run_sync("corp").await;
    assert!(is_bound("ben").await && fixture.is_skipped("uid=dan").await);
    assert_eq!(fixture.use_key("dan", &dan).await.status, 401);

    // Both are skipped, so they can lose memberships but not gain any.
    fixture.set_directory_members("leads", &["uid=dan"]).await;
    fixture.run_sync("corp").await;
    assert_eq!(fixture.group_members("ldap-sync/corp/leads").await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_that_exceed_the_size_of_a_policy_are_imported_in_several_loads() {
    let names: Vec<_> = (0..700).map(|number| format!("uid=u{number}")).collect();
    let long = format!("sn: {}\n", "x".repeat(4000));
    let mut ldif = BASE_LDIF.to_owned();
    ldif.extend(names.iter().map(|name| person_ldif(&name[4..], 1).replace("sn: x\n", &long)));
    ldif.push_str(&group_ldif("all", &names.iter().map(String::as_str).collect::<Vec<_>>()));
    let fixture = LdapSyncFixture::new(Some(ldif)).await;
    let mappings = ["a", "b", "c", "d"].map(|name| format!("user_attribute_mapping/{name}"));
    fixture.add_profile("corp", &mappings.each_ref().map(|name| (name.as_str(), "sn"))).await;
    assert_eq!(fixture.preview_sync("corp").await["created"].as_array().unwrap().len(), 701);
    let run = fixture.run_sync("corp").await;
    assert!(run["created"] == 701 && run["updated"] == 0, "{run}");
    assert_eq!(fixture.group_members("ldap-sync/corp/all").await.len(), 700);
    assert_eq!(fixture.run_sync("corp").await["outcome"], "unchanged");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn name_alone_gives_no_login_as_a_bound_user() {
    let fixture = start_with_service().await;
    fixture.hire("cn=new", "eve").await;
    fixture.run_sync("corp").await;
    fixture.set_attribute("cn=new", "uid", &["ann"]).await;
    assert_eq!(fixture.run_sync("corp").await["outcome"], "unchanged");

    fixture
        .update(BRANCH, "- !user {id: dan, annotations: {ldap-sync/upstream-id: objectGUID=1}}")
        .await;
    assert_eq!(fixture.log_in("dan", "dan-Secret1!").await.status, 401);
}
