//! LDAP Sync and logins with Samba as a domain controller. Provisioning is slow, so all cases share one domain.

use std::collections::HashSet;

use http::Method;
use ldap3::{Ldap, Mod, Scope, SearchEntry};

use super::identity::BRANCH;
use super::logins::add_service;
use super::{BASE_LDIF, LdapSyncFixture};
use crate::samba::{ADMIN, ADMIN_PASSWORD, Samba};
use crate::slapd::attribute_sets;

const PASSWORD: &str = "correct-Horse-1";
const PEOPLE: &str = "(objectCategory=person)(objectClass=user)";
const DOMAIN_USERS: &str = "513";

struct Domain {
    fixture: LdapSyncFixture,
    admin: Ldap,
}

fn dn(name: &str) -> String {
    format!("CN={name},CN=Users,DC=example,DC=org")
}

impl Domain {
    async fn add_user(&mut self, name: &str) {
        let password: String =
            format!("\"{PASSWORD}\"").chars().flat_map(|one| [one, '\0']).collect();
        let attributes = [
            ("objectClass", "user"),
            ("sAMAccountName", name),
            ("userAccountControl", "512"),
            ("unicodePwd", &password),
        ];
        self.admin.add(&dn(name), attribute_sets(&attributes)).await.unwrap().success().unwrap();
    }

    async fn add_group(&mut self, group: &str, member: &str) {
        let attributes = attribute_sets(&[("objectClass", "group"), ("member", &dn(member))]);
        self.admin.add(group, attributes).await.unwrap().success().unwrap();
    }

    async fn set(&mut self, name: &str, attribute: &str, value: &str) {
        let change = vec![Mod::Replace(attribute, HashSet::from([value]))];
        self.admin.modify(&dn(name), change).await.unwrap().success().unwrap();
    }

    async fn connect(samba: &Samba) -> Self {
        let fixture = LdapSyncFixture::new(Some(BASE_LDIF.to_owned())).await;
        let mut domain = Self { fixture, admin: samba.connect_as_admin().await };
        for name in ["ann", "ben"] {
            domain.add_user(name).await;
        }
        domain.add_group(&dn("ops"), "ann").await;
        let fixture = &domain.fixture;
        let set_variables = async |service: &str| {
            for (name, value) in [("bind-password", ADMIN_PASSWORD), ("tls-ca-cert", &samba.ca_pem)]
            {
                fixture.server.set_variable(&format!("conjur/{service}/corp/{name}"), value).await;
            }
        };
        let users = format!("(&{PEOPLE})");
        let settings = [
            ("uri", samba.url.as_str()),
            ("bind_dn", ADMIN),
            ("user_filter", &users),
            ("group_filter", "(objectClass=group)"),
            ("user_attribute_mapping/name", "sAMAccountName"),
            ("removal", "disable"),
        ];
        fixture.add_profile("corp", &settings).await;
        set_variables("ldap-sync").await;
        fixture.run_sync("corp").await;
        add_service(fixture).await;
        set_variables("authn-ldap").await;
        let service = format!(
            "- !webservice
  id: conjur/authn-ldap/corp
  owner: !policy conjur/authn-ldap/corp
  annotations:
    ldap-authn/uri: {}
    ldap-authn/bind_dn: {ADMIN}
    ldap-authn/filter_template: (&{PEOPLE}(sAMAccountName=%s))
- !permit
  role: !group ldap-sync/corp/Domain Users
  privilege: authenticate
  resource: !webservice conjur/authn-ldap/corp",
            samba.url
        );
        fixture.update("/policies/demo/policy/root", &service).await;
        domain
    }

    async fn second_group_of_a_name_never_gets_the_first(&mut self) {
        self.add_group("CN=ops,CN=Computers,DC=example,DC=org", "ben").await;
        assert_eq!(self.fixture.run_sync("corp").await["outcome"], "unchanged");
        self.admin
            .modifydn(&dn("ops"), "CN=main-ops", true, None)
            .await
            .unwrap()
            .success()
            .unwrap();
        assert_eq!(self.fixture.run_sync("corp").await["created"], 0);
        assert_eq!(
            self.fixture.group_members("ldap-sync/corp/ops").await,
            ["user:ann@ldap-sync-corp"]
        );
    }

    async fn user_stays_in_a_group_that_becomes_the_primary_one(&mut self) {
        let (group, attribute) = (dn("main-ops"), "primaryGroupToken");
        let mut found =
            self.admin.search(&group, Scope::Base, "(cn=*)", [attribute]).await.unwrap();
        let entry = SearchEntry::construct(found.0.remove(0));
        for number in [entry.attrs[attribute][0].as_str(), DOMAIN_USERS] {
            self.set("ann", "primaryGroupID", number).await;
            self.fixture.run_sync("corp").await;
            let members = self.fixture.group_members("ldap-sync/corp/ops").await;
            assert_eq!(members, ["user:ann@ldap-sync-corp"], "{number}");
        }
    }

    async fn imported_user_logs_in_with_the_settings_of_the_wizard(&mut self) {
        self.add_user("cyd").await;
        self.set("cyd", "userPrincipalName", "cyd.lee@mail.example").await;
        let enabled = format!("(&{PEOPLE}(!(userAccountControl:1.2.840.113556.1.4.803:=2)))");
        let settings =
            [("user_filter", enabled.as_str()), ("group_attribute_mapping/name", "sAMAccountName")];
        self.fixture.set_annotations("corp", &settings).await;
        self.fixture.run_sync("corp").await;
        let service = format!(
            "- !webservice
  annotations:
    ldap-authn/filter_template: (&{enabled}(|(sAMAccountName=%s)(userPrincipalName=%s)))
    ldap-authn/login_attribute: sAMAccountName
    ldap-authn/domains: EXAMPLE
  id: conjur/authn-ldap/corp
  owner: !policy conjur/authn-ldap/corp
- !permit {{role: !group ldap-sync/corp/Domain Users, privilege: authenticate, resource: !webservice conjur/authn-ldap/corp}}"
        );
        self.fixture.update("/policies/demo/policy/root", &service).await;
        let key = self.fixture.api_key("cyd", PASSWORD).await;
        for login in ["EXAMPLE\\cyd", "cyd.lee@mail.example"] {
            assert_eq!(self.fixture.api_key(login, PASSWORD).await, key, "{login}");
        }
        self.set("cyd", "userAccountControl", "514").await;
        assert_eq!(self.fixture.use_key("cyd", &key).await.status, 401);
    }

    async fn user_follows_its_guid_and_not_its_name(&mut self) {
        let ann = self.fixture.api_key("ann", PASSWORD).await;
        let ben = self.fixture.api_key("ben", PASSWORD).await;
        self.set("ann", "sAMAccountName", "Ann").await;
        self.admin.delete(&dn("ben")).await.unwrap().success().unwrap();
        self.add_user("ben").await;
        assert_eq!(self.fixture.log_in("ben", PASSWORD).await.status, 401);
        self.fixture.run_sync("corp").await;
        assert_eq!(self.fixture.api_key("Ann", PASSWORD).await, ann);
        assert_ne!(self.fixture.api_key("ben", PASSWORD).await, ben);
        assert_eq!(self.fixture.use_key("ben", &ben).await.status, 401);
    }

    async fn inactive_accounts_are_refused_with_their_reason(&mut self) {
        let key = self.fixture.api_key("ben", PASSWORD).await;
        let expect = async |fixture: &LdapSyncFixture, reason: &str| {
            fixture.server.assert_refused(
                "password",
                &fixture.log_in("ben", PASSWORD).await,
                401,
                reason,
            );
            fixture.server.assert_refused("key", &fixture.use_key("ben", &key).await, 401, reason);
        };
        for (attribute, inactive, active, reason) in [
            ("accountExpires", "132000000000000000", "150000000000000000", "expired"),
            ("userAccountControl", "514", "512", "disabled"),
        ] {
            self.set("ben", attribute, inactive).await;
            expect(&self.fixture, reason).await;
            assert_eq!(self.fixture.run_sync("corp").await["removed"], 1);
            self.set("ben", attribute, active).await;
            self.fixture.run_sync("corp").await;
            assert_eq!(self.fixture.use_key("ben", &key).await.status, 200);
        }
        self.set("ben", "pwdLastSet", "0").await;
        let reply = self.fixture.log_in("ben", PASSWORD).await;
        self.fixture.server.assert_refused("a reset password", &reply, 401, "must be changed");
        self.set("ben", "pwdLastSet", "-1").await;
        for _ in 0..3 {
            assert_eq!(self.fixture.log_in("ben", "wrong").await.status, 401);
        }
        expect(&self.fixture, "locked").await;
        assert_eq!(self.fixture.run_sync("corp").await["outcome"], "unchanged");
    }

    async fn guard_counts_expired_accounts_but_not_disabled_ones(&mut self) {
        self.fixture.set_annotations("corp", &[("guard_percent", "0")]).await;
        for (attribute, value, status) in
            [("accountExpires", "132000000000000000", 409), ("userAccountControl", "514", 200)]
        {
            self.set("ben", attribute, value).await;
            let reply = self.fixture.send(&Method::POST, "/ldap-sync/demo/corp", "").await;
            assert_eq!(reply.status, status, "{attribute}: {}", reply.text());
        }
    }

    async fn user_outside_the_filter_is_found_by_its_guid(&mut self) {
        let filter = format!("(&{PEOPLE}(!(cn=ann)))");
        let settings =
            [("user_filter", filter.as_str()), ("removal", "keep"), ("guard_percent", "100")];
        self.fixture.set_annotations("corp", &settings).await;
        self.fixture.expect_run(0, 0).await;
        self.admin.delete(&dn("ann")).await.unwrap().success().unwrap();
        self.fixture.expect_run(1, 0).await;
    }

    async fn group_of_an_earlier_import_gains_primary_members_only_on_request(&self) {
        let fixture = &self.fixture;
        fixture.update(BRANCH, "- !delete {record: !group Domain Users}").await;
        for (annotation, is_filled) in [("profile: corp", false), ("primary-members: true", true)] {
            let group =
                format!("- !group {{id: Domain Users, annotations: {{ldap-sync/{annotation}}}}}");
            fixture.update(BRANCH, &group).await;
            for outcome in ["applied", "unchanged"] {
                assert_eq!(fixture.run_sync("corp").await["outcome"], outcome);
            }
            let members = fixture.group_members("ldap-sync/corp/Domain Users").await;
            let has = |name| members.contains(&format!("user:{name}@ldap-sync-corp"));
            // The account krbtgt is disabled, and therefore not imported.
            assert_eq!(
                ["ann", "ben", "krbtgt"].map(has),
                [is_filled, is_filled, false],
                "{members:?}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_and_groups_follow_the_domain() {
    let samba = tokio::task::spawn_blocking(Samba::start).await.unwrap();
    let mut domain = Domain::connect(&samba).await;
    domain.second_group_of_a_name_never_gets_the_first().await;
    domain.user_stays_in_a_group_that_becomes_the_primary_one().await;
    domain.user_follows_its_guid_and_not_its_name().await;
    domain.inactive_accounts_are_refused_with_their_reason().await;
    domain.group_of_an_earlier_import_gains_primary_members_only_on_request().await;
    domain.guard_counts_expired_accounts_but_not_disabled_ones().await;
    domain.user_outside_the_filter_is_found_by_its_guid().await;
    domain.imported_user_logs_in_with_the_settings_of_the_wizard().await;
}
