//! Logins of declared users with Samba as a domain controller. Provisioning is slow, so all cases share one domain.

use std::time::Duration;

use conclave_domain::types::id::Id;
use http::Method;
use ldap3::Ldap;

use super::changes::RECHECK;
use super::{USERS_POLICY, service_policy};
use crate::harness::{Reply, TestServer, basic_header, token_header};
use crate::samba::Samba;
use crate::slapd::attribute_sets;

const PASSWORD: &str = "correct-Horse-1";
const BASE: &str = "CN=Users,DC=example,DC=org";
const BIND_PASSWORD: &str = "conjur/authn-ldap/corp/bind-password";
/// More than the domain's lockout threshold.
const ATTEMPTS: usize = 5;

struct Domain {
    server: TestServer,
    admin: Ldap,
}

fn dn(name: &str) -> String {
    format!("CN={name},{BASE}")
}

impl Domain {
    async fn connect(samba: &Samba) -> Self {
        let server = TestServer::with_outbound_calls(|settings| {
            settings.authenticators = vec!["authn-ldap/corp".to_owned()];
            settings.outbound_time_max = Duration::from_secs(10);
        });
        let searcher = dn("searcher");
        let settings = [
            ("uri", samba.url.as_str()),
            ("base_dn", BASE),
            ("bind_dn", searcher.as_str()),
            ("filter_template", "(&(objectClass=user)(sAMAccountName=%s))"),
            ("domains", "EXAMPLE example.org"),
        ];
        server.load_policy("demo", USERS_POLICY).await;
        server
            .update_root(&service_policy("corp", &settings, &["bind-password", "tls-ca-cert"]))
            .await;
        server.set_variable(BIND_PASSWORD, PASSWORD).await;
        server.set_variable("conjur/authn-ldap/corp/tls-ca-cert", &samba.ca_pem).await;
        let mut domain = Self { server, admin: samba.connect_as_admin().await };
        for name in ["searcher", "alice", "bob"] {
            domain.add_user(name).await;
        }
        domain
    }

    async fn add_user(&mut self, name: &str) {
        let password: String =
            format!("\"{PASSWORD}\"").chars().flat_map(|one| [one, '\0']).collect();
        let attributes = attribute_sets(&[
            ("objectClass", "user"),
            ("sAMAccountName", name),
            ("userPrincipalName", &format!("{name}.lee@mail.example")),
            ("userAccountControl", "512"),
            ("unicodePwd", &password),
        ]);
        self.admin.add(&dn(name), attributes).await.unwrap().success().unwrap();
    }

    async fn log_in(&self, login: &str, password: &str) -> Reply {
        let header = basic_header(login, password);
        self.server
            .send(&Method::GET, "/authn-ldap/corp/demo/login", &[("authorization", &header)], "")
            .await
    }

    async fn assert_is_alice(&self, login: &str) {
        let key = self.server.api_key("demo/alice");
        for proof in [PASSWORD, key.as_str()] {
            let reply = self.log_in(login, proof).await;
            assert_eq!(reply.text(), key, "{login}: {}", self.server.last_record());
        }
    }

    async fn only_the_own_domain_can_qualify_a_name(&self) {
        for login in ["EXAMPLE\\alice", "example\\Alice", "alice@example.org", "alice"] {
            self.assert_is_alice(login).await;
        }
        for login in ["OTHER\\alice", "alice@other.example"] {
            assert_eq!(self.log_in(login, PASSWORD).await.status, 401, "{login}");
        }
    }

    async fn principal_name_works_with_a_login_attribute(&self) {
        let settings = [
            (
                "filter_template",
                "(&(objectClass=user)(|(sAMAccountName=%s)(userPrincipalName=%s)))",
            ),
            ("login_attribute", "sAMAccountName"),
        ];
        self.server.update_root(&service_policy("corp", &settings, &[])).await;
        self.assert_is_alice("alice.lee@mail.example").await;
        self.only_the_own_domain_can_qualify_a_name().await;
    }

    async fn outdated_credentials_lock_neither_a_person_nor_the_search_account(&self) {
        self.server.succeed_as("admin", Method::PUT, "/authn/demo/api_key?role=user:bob", "").await;
        for _ in 0..ATTEMPTS {
            assert_eq!(self.log_in("bob", &self.server.api_key("demo/bob")).await.status, 401);
        }
        self.server.set_variable(BIND_PASSWORD, "outdated").await;
        for _ in 0..ATTEMPTS {
            assert_eq!(self.log_in("bob", PASSWORD).await.status, 502);
        }
        self.server.set_variable(BIND_PASSWORD, PASSWORD).await;
        // Unlike a login, the status check never uses a connection that is already bound.
        assert_eq!(self.server.authenticator_status("authn-ldap/corp").await.status, 200);
        assert_eq!(self.log_in("bob", PASSWORD).await.status, 200);
    }

    async fn primary_group_is_mapped_unless_groups_match_by_name(&self) {
        let (server, group) = (&self.server, "conjur/authn-ldap/corp/groups/Domain Users");
        server.update_root(&format!("- !group {group}")).await;
        for (matching, is_mapped) in [("name", false), ("id", true)] {
            let settings = [("group_base_dn", BASE), ("group_matching", matching)];
            server.update_root(&service_policy("corp", &settings, &[])).await;
            let uri = "/authn-ldap/corp/demo/bob/authenticate";
            let token = token_header(&server.send(&Method::POST, uri, &[], PASSWORD).await.body);
            let who = server.send(&Method::GET, "/whoami", &[("authorization", &token)], "").await;
            assert_eq!(who.status, 200);
            assert_eq!(who.json()["groups"][0] == group, is_mapped, "{matching}");
        }
    }

    async fn user_is_bound_to_its_guid(&mut self) {
        let alice: Id = "demo:user:alice".parse().unwrap();
        let id = self
            .server
            .state
            .read(|view| view.state.bindings(&alice).find_map(|(_, one)| one.id.clone()));
        assert!(id.unwrap().starts_with("objectGUID="));
        self.admin.modifydn(&dn("alice"), "CN=moved", true, None).await.unwrap().success().unwrap();
        self.assert_is_alice("alice").await;
        self.admin.delete(&dn("moved")).await.unwrap().success().unwrap();
        self.add_user("alice").await;
        self.server.clock.advance(RECHECK);
        let key = self.server.api_key("demo/alice");
        for proof in [PASSWORD, key.as_str()] {
            assert_eq!(self.log_in("EXAMPLE\\alice", proof).await.status, 401);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn declared_users_log_in_with_their_domain_accounts() {
    let samba = tokio::task::spawn_blocking(Samba::start).await.unwrap();
    let mut domain = Domain::connect(&samba).await;
    domain.only_the_own_domain_can_qualify_a_name().await;
    domain.principal_name_works_with_a_login_attribute().await;
    domain.outdated_credentials_lock_neither_a_person_nor_the_search_account().await;
    domain.user_is_bound_to_its_guid().await;
    domain.primary_group_is_mapped_unless_groups_match_by_name().await;
}
