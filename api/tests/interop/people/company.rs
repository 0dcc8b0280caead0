//! A server with the company's policy, and the requests that people send to it. The user `it` is the delegate: it owns
//! the authenticator `wiki`, whose provider confirms any name.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conclave_api_core::settings::TOKEN_SECONDS_MAX;
use conclave_api_core::wire::base64::decode_url;
use conclave_domain::types::id::Id;
use conclave_domain::types::time::Clock as _;
use http::Method;
use serde_json::{Value, json};

use super::directory::BASE;
use super::model::User;
use super::steps::{NAMES, REMOVALS};
use crate::harness::totp::{App, ENROLLMENT};
use crate::harness::{NOW, Reply, TestServer, basic_header, token_header};
use crate::mocks::issuer::{MockIssuer, keys};
use crate::slapd::SEARCHER_PASSWORD;

pub(super) const MAPPED_GROUP: &str = "conjur/authn-ldap/corp/groups/leads";
const ROOT: &str = "/policies/demo/policy/root";
const WIKI: &str = "/policies/demo/policy/conjur%2Fauthn-oidc%2Fwiki";
/// Longer than the clock advances during the life of a server.
const TOKEN_SECONDS: u32 = 30 * 24 * 3600;

const POLICY: &str = "
- [!variable secrets/0, !variable secrets/1, !variable secrets/leads, !group managers]
- !user {id: it, owner: !group managers}
- !policy {id: conjur/authn-oidc/wiki, owner: !user it}
";
const WIKI_POLICY: &str = "
- !webservice {annotations: {mfa/trusted: false}}
- [!variable provider-uri, !variable ca-cert, !variable id-token-user-property, !group users]
- !permit {role: !group users, privilege: authenticate, resource: !webservice}
";

/// Declares an LDAP authenticator or a profile of LDAP Sync.
async fn add_ldap_service(
    server: &TestServer,
    id: &str,
    prefix: &str,
    url: &str,
    more: &[(&str, &str)],
) {
    let searcher = format!("cn=searcher,{BASE}");
    let common = [
        ("uri", url),
        ("connect_type", "plain"),
        ("base_dn", BASE),
        ("bind_dn", searcher.as_str()),
    ];
    let mut policy =
        format!("- !variable {id}/bind-password\n- !webservice\n  id: {id}\n  annotations:\n");
    policy.extend(
        common.iter().chain(more).map(|(name, value)| format!("    {prefix}/{name}: '{value}'\n")),
    );
    server.load_policy("demo", &policy).await;
    server.set_variable(&format!("{id}/bind-password"), SEARCHER_PASSWORD).await;
}

/// `None` for a refusal. Any other error fails the test.
fn accepted(reply: Reply) -> Option<Reply> {
    assert!(
        matches!(reply.status.as_u16(), 200 | 201 | 401 | 403),
        "{}: {}",
        reply.status,
        reply.text()
    );
    reply.status.is_success().then_some(reply)
}

pub(super) struct Company {
    pub(super) server: TestServer,
    admin_header: String,
    delegate_header: String,
    id_tokens: BTreeMap<&'static str, String>,
    has_wiki_changed: bool,
    logged_in_at: i64,
}

impl Company {
    pub(super) async fn new(level: u32, url: &str, provider: &MockIssuer) -> Self {
        let server = TestServer::at_level(level, |settings| {
            settings.failures_max = u32::MAX;
            settings.request_time_max = Duration::from_mins(2);
            settings.outbound_time_max = Duration::from_mins(1);
            settings.outbound_networks = vec!["127.0.0.0/8".parse().unwrap()];
            settings.ldap.plain_allowed = true;
            settings.user_token_seconds = TOKEN_SECONDS_MAX;
        });
        // Admits the node, whose audit records travel with the load of a sync.
        server.append_audit_records(&[]);
        server.load_policy("demo", POLICY).await;
        let expiry = NOW + i64::from(TOKEN_SECONDS);
        let id_tokens = NAMES.map(|name| {
            let claims =
                json!({"iss": provider.url, "sub": name, "aud": "wiki", "iat": NOW, "exp": expiry});
            (name, keys()[0].token(&claims))
        });
        let admin_header = server.auth_header("demo/admin").await;
        let delegate_header = server.auth_header("demo/it").await;
        let company = Self {
            server,
            admin_header,
            delegate_header,
            id_tokens: id_tokens.into(),
            has_wiki_changed: false,
            logged_in_at: NOW,
        };
        company.connect_directory(url).await;
        company.connect_provider(provider).await;
        company
    }

    async fn connect_directory(&self, url: &str) {
        let settings = [("filter_template", "(uid=%s)"), ("group_base_dn", BASE)];
        add_ldap_service(&self.server, "conjur/authn-ldap/corp", "ldap-authn", url, &settings)
            .await;
        self.administer(&Method::PATCH, "/authn-ldap/corp/demo", "enabled=true").await;
        for removal in REMOVALS {
            let id = format!("conjur/ldap-sync/{removal}");
            let settings = [
                ("removal", removal),
                ("branch", "root"),
                ("user_filter", "(uid=*)"),
                ("group_filter", "(cn=staff)"),
            ];
            add_ldap_service(&self.server, &id, "ldap-sync", url, &settings).await;
        }
    }

    async fn connect_provider(&self, provider: &MockIssuer) {
        self.administer(&Method::PUT, WIKI, WIKI_POLICY).await;
        for (name, value) in [
            ("provider-uri", provider.url.as_str()),
            ("ca-cert", provider.ca_pem.as_str()),
            ("id-token-user-property", "sub"),
        ] {
            self.server.set_variable(&format!("conjur/authn-oidc/wiki/{name}"), value).await;
        }
        self.administer(&Method::PATCH, "/authn-oidc/wiki/demo", "enabled=true").await;
    }

    /// Deletes what a sequence has created.
    pub(super) async fn clear(&mut self) {
        let now = self.server.clock.now().seconds();
        if now - self.logged_in_at > i64::from(TOKEN_SECONDS_MAX / 2) {
            self.admin_header = self.server.auth_header("demo/admin").await;
            self.delegate_header = self.server.auth_header("demo/it").await;
            self.logged_in_at = now;
        }
        let users = NAMES.into_iter().map(|name| ("user", name));
        let records = users.chain([("group", "staff"), ("group", MAPPED_GROUP)]);
        let existing = records.filter(|(kind, id)| self.created_at(kind, id).is_some());
        let deletions: Vec<_> =
            existing.map(|(kind, id)| format!("- !delete {{record: !{kind} {id}}}")).collect();
        self.update_root(&deletions).await;
        if std::mem::take(&mut self.has_wiki_changed) {
            self.administer(&Method::PUT, WIKI, WIKI_POLICY).await;
        }
    }

    pub(super) async fn administer(&self, method: &Method, uri: &str, body: &str) {
        let reply = self.send(&self.admin_header, method, uri, body).await;
        assert!(reply.status.is_success(), "{uri} {body}: {} {}", reply.status, reply.text());
    }

    pub(super) async fn update_root(&self, statements: &[String]) {
        if !statements.is_empty() {
            self.administer(&Method::PATCH, ROOT, &statements.join("\n")).await;
        }
    }

    pub(super) async fn update_wiki(&mut self, text: &str) {
        self.has_wiki_changed = true;
        self.administer(&Method::PATCH, WIKI, text).await;
    }

    /// The load may be refused.
    pub(super) async fn update_wiki_as_delegate(&mut self, text: &str) {
        let reply = self.send(&self.delegate_header, &Method::PATCH, WIKI, text).await;
        self.has_wiki_changed |= reply.status.is_success();
        assert!(!reply.status.is_server_error(), "{text}: {}", reply.text());
    }

    pub(super) fn user(&self, name: &str) -> Option<User> {
        Some(User { name: name.to_owned(), created_at: self.created_at("user", name)? })
    }

    /// Returns the user that a password leads to, and the names of the secrets that it sees.
    pub(super) async fn log_in(
        &self,
        name: &str,
        password: String,
    ) -> Option<(User, BTreeSet<String>)> {
        let uri = format!("/authn-ldap/corp/demo/{name}/authenticate");
        let token = accepted(self.server.send(&Method::POST, &uri, &[], password).await)?;
        let payload = decode_url(token.json()["payload"].as_str().unwrap()).unwrap();
        let claims: Value = serde_json::from_slice(&payload).unwrap();
        let header = token_header(&token.body);
        let listed =
            self.send(&header, &Method::GET, "/resources/demo?kind=variable", "").await.json();
        let ids = listed.as_array().unwrap().iter().map(|one| one["id"].as_str().unwrap());
        let secrets: BTreeSet<String> = ids
            .filter_map(|id| id.strip_prefix("demo:variable:secrets/"))
            .map(str::to_owned)
            .collect();
        Some((self.user(claims["sub"].as_str().unwrap()).unwrap(), secrets))
    }

    pub(super) async fn api_key(&self, name: &str, password: &str) -> Option<String> {
        let header = basic_header(name, password);
        let reply = self.send(&header, &Method::GET, "/authn-ldap/corp/demo/login", "").await;
        Some(accepted(reply)?.text())
    }

    /// Returns the enrolled app, and a session key.
    pub(super) async fn enroll(&self, name: &str, password: &str) -> Option<(App, String)> {
        let (header, uri) = (basic_header(name, password), format!("{ENROLLMENT}?ldap=corp"));
        let app = App::of(&accepted(self.send(&header, &Method::POST, &uri, "").await)?.json());
        let reply = self.server.send(&Method::PUT, ENROLLMENT, &[], app.answer(&self.server)).await;
        let key = accepted(reply)?.json()["session_key"].as_str().unwrap().to_owned();
        Some((app, key))
    }

    pub(super) async fn accepts_key(&self, login: &str, key: &str) -> bool {
        let uri = format!("/authn/demo/{login}/authenticate");
        accepted(self.server.send(&Method::POST, &uri, &[], key.to_owned()).await).is_some()
    }

    pub(super) async fn accepts_delegate_as(&self, login: &str) -> bool {
        let body = format!("id_token={}", self.id_tokens[login]);
        accepted(self.server.post_form("/authn-oidc/wiki/demo/authenticate", body).await).is_some()
    }

    async fn send(&self, header: &str, method: &Method, uri: &str, body: &str) -> Reply {
        self.server.send(method, uri, &[("authorization", header)], body.to_owned()).await
    }

    fn created_at(&self, kind: &str, id: &str) -> Option<i64> {
        let id: Id = format!("demo:{kind}:{id}").parse().unwrap();
        self.server.state.read(|view| view.state.resource(&id).map(|record| record.created_at.0))
    }
}
