//! Users and groups whose entries a run does not find, and those that it holds back.

use conclave_api::ldap_sync::{has_held_ldap_records, run_ldap_sync};
use conclave_domain::types::id::ResourceId;
use http::Method;

use super::changes::ssh_key;
use super::identity::{BRANCH, SECRET};
use super::{BASE_LDIF, LdapSyncFixture, person_ldif, small_directory_ldif};

const RUN: &str = "/ldap-sync/demo/corp";
const DAN: &str = "demo:user:dan@ldap-sync-corp";

impl LdapSyncFixture {
    /// It has no authenticator, so only a run can end an API key.
    async fn imported(ldif: String, settings: &[(&str, &str)]) -> Self {
        let fixture = Self::new(Some(ldif)).await;
        fixture.add_profile("corp", settings).await;
        fixture.run_sync("corp").await;
        fixture
    }

    pub(super) async fn expect_run(&self, removed: u64, held: u64) {
        let run = self.run_sync("corp").await;
        assert!(run["removed"] == removed && run["held"] == held, "{removed}, {held}: {run}");
        assert_eq!(self.run_sync("corp").await["outcome"], "unchanged");
    }

    async fn has_note(&self, id: &str) -> bool {
        let draft = self.preview_sync("corp").await;
        draft["notes"].as_array().unwrap().iter().any(|note| note["what"] == id)
    }

    async fn rebind(&self, id: &str) {
        self.send_for_json(&Method::POST, &format!("{RUN}?rebind_only={id}")).await;
    }

    async fn disable_entry(&self, rdn: &str) {
        self.set_attribute(rdn, "pwdAccountLockedTime", &["000001010000Z"]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kept_user_is_disabled_once_its_entry_is_inactive_or_deleted() {
    let fixture =
        LdapSyncFixture::imported(small_directory_ldif(), &[("import_public_keys", "true")]).await;
    fixture.server.load_policy("demo", SECRET).await;
    fixture.set_directory_ssh_keys("dan", &[&ssh_key("laptop", "laptop")]).await;
    let rotate = "/authn/demo/api_key?role=user:dan%40ldap-sync-corp";
    let key = fixture.send(&Method::PUT, rotate, "").await.text();
    let expect = async |filter: &str, is_disabled: bool| {
        fixture.set_annotations("corp", &[("user_filter", filter)]).await;
        fixture.expect_run(u64::from(is_disabled), 0).await;
        assert_eq!(fixture.use_key("dan", &key).await.status, if is_disabled { 401 } else { 200 });
        assert_eq!(fixture.public_keys("dan@ldap-sync-corp").await.is_empty(), is_disabled);
        assert!(fixture.dan_has_the_secret().await);
    };
    let (all, others) = ("(uid=*)", "(&(uid=*)(!(uid=dan)))");
    expect(all, false).await;
    expect(others, false).await;
    fixture.disable_entry("uid=dan").await;
    expect(others, true).await;
    fixture.set_attribute("uid=dan", "pwdAccountLockedTime", &[]).await;
    expect(all, false).await;
    fixture.delete_entry("uid=dan").await;
    expect(all, true).await;
    fixture
        .server
        .succeed_as("admin", Method::PATCH, "/policies/demo/policy/ldap-sync%2Fcorp", "- !user dan")
        .await;
    expect(all, true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_outside_the_base_are_not_deleted_and_the_guard_counts_those_that_are() {
    let staff = "ou=staff,dc=example,dc=org";
    let mut ldif =
        format!("{BASE_LDIF}dn: {staff}\nobjectClass: organizationalUnit\nou: staff\n\n");
    ldif.push_str(&person_ldif("ann", 1).replace("dc=example,dc=org", staff));
    // They need several searches.
    ldif.extend((0..150).map(|number| person_ldif(&format!("u{number}"), 1)));
    let fixture = LdapSyncFixture::imported(ldif, &[("guard_percent", "1")]).await;
    fixture.set_annotations("corp", &[("user_base_dn", staff)]).await;
    fixture.expect_run(0, 0).await;
    fixture.delete_entry("uid=u0").await;
    fixture.delete_entry("uid=u99").await;
    assert_eq!(fixture.send(&Method::POST, RUN, "").await.status, 409);
    let run = fixture.send_for_json(&Method::POST, &format!("{RUN}?force=true")).await;
    assert_eq!(run["removed"], 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn name_is_not_reused_while_its_first_entry_exists() {
    let filter = ("user_filter", "(&(uid=*)(!(uid=ex-*)))");
    let fixture = LdapSyncFixture::imported(small_directory_ldif(), &[filter]).await;
    fixture.server.load_policy("demo", SECRET).await;
    fixture.rename_entry("uid=dan", "uid=ex-dan").await;
    fixture.hire("uid=dan", "dan").await;
    let profile: ResourceId = "demo:webservice:conjur/ldap-sync/corp".parse().unwrap();
    run_ldap_sync(&fixture.server.app, &profile).await;
    assert_eq!(fixture.history("corp").await[0]["held"], 1);
    assert!(has_held_ldap_records(&fixture.server.app));
    assert!(fixture.has_note(DAN).await && fixture.is_skipped("uid=dan").await);
    let run = fixture.send_for_json(&Method::POST, &format!("{RUN}?rebind=true")).await;
    assert_eq!(run["outcome"], "unchanged");

    fixture.set_annotations("corp", &[("removal", "delete")]).await;
    fixture.expect_run(1, 1).await;
    assert!(fixture.dan_has_the_secret().await);
    fixture.delete_entry("uid=ex-dan").await;
    fixture.expect_run(1, 0).await;
    assert!(!fixture.dan_has_the_secret().await && !has_held_ldap_records(&fixture.server.app));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn id_that_cannot_be_searched_proves_no_deletion() {
    // The schema has no equality rule for it.
    let attribute = "facsimileTelephoneNumber";
    let fixture = LdapSyncFixture::imported(small_directory_ldif(), &[]).await;
    fixture.set_attribute("uid=ann", attribute, &["1"]).await;
    fixture.set_attribute("uid=dan", attribute, &["2"]).await;
    fixture.set_annotations("corp", &[("id_attribute", attribute)]).await;
    fixture.run_sync("corp").await;
    fixture.set_annotations("corp", &[("user_filter", "(&(uid=*)(!(uid=dan)))")]).await;
    fixture.expect_run(0, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_without_an_id_are_disabled_with_their_entries_even_if_held() {
    let fixture = LdapSyncFixture::imported(small_directory_ldif(), &[]).await;
    for name in ["ben", "cat", "dan"] {
        let user = format!("- !user {{id: {name}, annotations: {{ldap-sync/upstream-id: none}}}}");
        fixture.update(BRANCH, &user).await;
    }
    fixture.set_attribute("uid=cat", "uid", &["cat", "kat"]).await;
    fixture.set_annotations("corp", &[("user_filter", "(|(uid=ann)(uid=cat))")]).await;
    fixture.expect_run(0, 1).await;
    fixture.disable_entry("uid=cat").await;
    fixture.delete_entry("uid=dan").await;
    fixture.expect_run(2, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_whom_an_administrator_disabled_is_not_replaced() {
    let fixture = LdapSyncFixture::imported(small_directory_ldif(), &[("removal", "delete")]).await;
    fixture.update("/users/demo/dan%40ldap-sync-corp", r#"{"disabled": true}"#).await;
    fixture.delete_entry("uid=dan").await;
    assert!(fixture.has_note(DAN).await);
    fixture.hire("uid=dan", "dan").await;
    fixture.expect_run(1, 1).await;
    assert!(fixture.has_note(DAN).await && fixture.is_skipped("uid=dan").await);
    fixture.update(BRANCH, "- !delete {record: !user dan}").await;
    assert_eq!(fixture.run_sync("corp").await["created"], 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn group_that_requires_a_second_factor_is_not_replaced() {
    let fixture = LdapSyncFixture::imported(small_directory_ldif(), &[]).await;
    let required = "- !group conjur/mfa/required\n\
                    - !grant {role: !group conjur/mfa/required, member: !group ldap-sync/corp/devs}";
    fixture.server.load_policy("demo", required).await;
    let (devs, leads) = ("ldap-sync/corp/devs", "ldap-sync/corp/leads");
    let members = async || [fixture.group_members(devs).await, fixture.group_members(leads).await];
    let before = members().await;
    // The cycle of groups is not part of this case.
    fixture.set_directory_members("ring", &["uid=nobody"]).await;
    fixture.delete_entry("cn=leads").await;
    let group: &[(&str, &[&str])] =
        &[("objectClass", &["groupOfNames"]), ("member", &["uid=dan,dc=example,dc=org"])];
    fixture.add_entry("cn=leads", group).await;
    for removal in ["keep", "disable", "delete"] {
        fixture.set_annotations("corp", &[("removal", removal)]).await;
        fixture.expect_run(0, 1).await;
        assert_eq!(members().await, before, "{removal}");
    }
    let id = format!("demo:group:{leads}");
    assert!(fixture.has_note(&id).await);
    fixture.rebind(&id).await;
    fixture.expect_run(0, 0).await;
    assert_eq!(fixture.group_members(leads).await, ["user:dan@ldap-sync-corp"]);
}
