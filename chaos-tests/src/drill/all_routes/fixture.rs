//! The data that the routes work on, and the credentials of the callers.

use std::sync::Arc;

use http::Method;
use serde_json::json;

use super::request::RouteRequest;
use crate::node_client::{Asked, Identity, NodeClient};
use crate::process::cluster::{ACCOUNT, Cluster};
use crate::process::command::HarnessError;

/// Variables in the policy `wide`: the largest batch.
pub(super) const VARIABLES: usize = 1_000;
/// Members of the group `wide/staff`.
const MEMBERS: usize = 200;
/// Nested groups in the policy `deep`, just below the default limit.
const DEPTH: usize = 95;
/// Words in the annotation of the variable `large`.
const WORDS: usize = 9_000;

/// Routes that give certificates or tokens to hosts.
const HOST_ROUTES: [&str; 6] =
    ["ca.sign", "spiffe.token", "vault.sign", "vault.issue", "connect.sign", "connect.leaf"];

const POLICY: &str = "\
- !user bob
- !user eve
- !host app/web
- !host worker
- !group g
- !layer l
- !variable x
- !host-factory {id: hf, layers: [!layer l]}
- !policy sandbox
- !policy {id: secret, annotations: {kv/version: '2'}, body: [!variable app/a]}
- !policy conjur/authn-jwt
- !policy conjur/issuers
- !webservice conjur/audit
- !webservice conjur/cluster
- !webservice conjur/seed-generation
- !webservice conjur/connect/ca/web
- !policy
  id: conjur/internal/ca
  body:
  - !webservice
  - !webservice
    id: web
    annotations: {ca/dns: .corp.example, ca/uri: 'spiffe://corp.example/{host}'}
- !permit
  role: !host app/web
  privileges: [read, sign, issue]
  resources:
  - !webservice conjur/internal/ca
  - !webservice conjur/internal/ca/web
  - !webservice conjur/connect/ca/web
";

/// Who sends a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Caller {
    /// The administrator, or a permitted host where a route needs one.
    Privileged,
    /// A host with a few privileges.
    Limited,
    /// A user without privileges.
    Unprivileged,
    Anonymous,
}

pub(super) const CALLERS: [Caller; 3] =
    [Caller::Privileged, Caller::Unprivileged, Caller::Anonymous];

/// A role with its login name.
struct Login(&'static str, Arc<Identity>);

pub(super) struct Fixture {
    admin: Login,
    host: Login,
    user: Login,
    factory_token: String,
    /// The serial number of a certificate of the CA `internal`.
    pub(super) serial: String,
}

impl Fixture {
    pub(super) async fn create(cluster: &Cluster) -> Result<Self, HarnessError> {
        let send = async |method: Method, path: &str, body: String| {
            let asked = Asked::new(method, path, body);
            cluster.request_leader(path, || cluster.admin.authorize(asked.clone())).await
        };
        let policy = [POLICY, &wide_policy(), &deep_policy()].concat();
        send(Method::POST, "/policies/chaos/policy/root", policy).await?;
        send(Method::POST, "/secrets/chaos/variable/x", "value".into()).await?;
        send(Method::POST, "/secrets/chaos/variable/secret/app/a", "value".into()).await?;
        send(Method::POST, "/secrets/chaos/variable/large", "v".repeat(1 << 20)).await?;
        // A load that is retried returns no API keys, but a rotation always does.
        let login = async |name, role: &str| {
            let path = format!("/authn/chaos/api_key?role={role}");
            let key = send(Method::PUT, &path, String::new()).await?.text();
            let identity = Identity::new(ACCOUNT, name, &key);
            identity.store_token(&cluster.request_leader(name, || identity.login_request()).await?);
            Ok::<_, HarnessError>(Login(name, Arc::new(identity)))
        };
        let path = "/host_factory_tokens?host_factory=chaos:host_factory:hf&expiration=2050-12-31";
        let factory_token = send(Method::POST, path, String::new()).await?.text_at("/0/token")?;
        let host = login("host/app/web", "host:app/web").await?;
        // Both are retried until the cluster has created the CA.
        send(Method::GET, "/v1/connect/ca/roots", String::new()).await?;
        let body = json!({ "common_name": "web.corp.example" }).to_string();
        let issue = host.1.with_vault_key(Asked::new(Method::POST, "/v1/internal/issue/web", body));
        let issued = cluster.request_leader("certificate", || issue.clone()).await?;
        Ok(Self {
            admin: Login("admin", Arc::clone(&cluster.admin)),
            host,
            user: login("eve", "user:eve").await?,
            factory_token,
            serial: issued.text_at("/data/serial_number")?,
        })
    }

    pub(super) fn admin_key(&self) -> &str {
        self.admin.1.expose_api_key()
    }

    /// Replaces the access tokens, which expire during a long run. A failure keeps the old token.
    pub(super) async fn renew_tokens(&self, node: &NodeClient) {
        for Login(_, identity) in [&self.admin, &self.host, &self.user] {
            if let Ok(response) = node.request(identity.login_request()).await
                && response.status.is_success()
            {
                identity.store_token(&response);
            }
        }
    }

    /// Adds the caller's credential in the form that the route takes.
    pub(super) async fn authorize(
        &self,
        request: &RouteRequest,
        caller: Caller,
        node: &NodeClient,
    ) -> Asked {
        let (asked, name) = (request.to_asked(), request.route.name);
        let login = match caller {
            Caller::Privileged if HOST_ROUTES.contains(&name) => &self.host,
            Caller::Privileged => &self.admin,
            Caller::Limited => &self.host,
            Caller::Unprivileged => &self.user,
            Caller::Anonymous => return asked,
        };
        match name {
            "host_factories.enrol" if caller == Caller::Privileged => {
                asked.with_authorization(format!("Token token=\"{}\"", self.factory_token))
            }
            // These get a token of their own, so that revoking it affects no other request.
            "vault.renew_token" | "vault.revoke_token" => asked
                .with_header("x-vault-token", login.vault_token(node).await.unwrap_or_default()),
            "authn.login" | "authn.login_service" | "authn.password" => {
                login.1.with_password(asked, login.1.expose_api_key())
            }
            _ if request.route.protocol_name() == "vault" => login.1.with_vault_key(asked),
            _ => login.1.authorize(asked),
        }
    }
}

impl Login {
    async fn vault_token(&self, node: &NodeClient) -> Option<String> {
        let body = json!({ "role_id": self.0, "secret_id": self.1.expose_api_key() });
        let login = Asked::new(Method::POST, "/v1/auth/approle/login", body.to_string());
        node.request(login).await.ok()?.text_at("/auth/client_token").ok()
    }
}

/// Many variables that `readers` may fetch, many members of `staff`, and a long annotation.
fn wide_policy() -> String {
    let words: Vec<String> = (0..WORDS).map(|at| format!("w{at}")).collect();
    let mut text = format!("- !variable {{id: large, annotations: {{a: {}}}}}\n", words.join(" "));
    text.push_str("- !policy\n  id: wide\n  body:\n  - !group readers\n  - !group staff\n");
    text.push_str("  - &variables\n");
    text.extend((0..VARIABLES).map(|at| format!("    - !variable v{at}\n")));
    text.push_str("  - &members\n");
    text.extend((0..MEMBERS).map(|at| format!("    - !host h{at}\n")));
    text.push_str("  - !grant {role: !group staff, members: *members}\n");
    text + "  - !permit {role: !group readers, privileges: [read, execute], resources: *variables}\n"
}

fn deep_policy() -> String {
    let mut text = String::from("- !policy\n  id: deep\n  body:\n  - !variable v\n");
    text.extend(nested_groups(DEPTH).lines().map(|line| format!("  {line}\n")));
    text + "  - !permit {role: !group g0, privileges: [execute], resource: !variable v}\n"
}

/// Groups `g0`, `g1` and so on, each a member of the one before.
pub(super) fn nested_groups(depth: usize) -> String {
    let groups = (0..depth).map(|at| format!("- !group g{at}\n"));
    let grant = |at| format!("- !grant {{role: !group g{}, member: !group g{at}}}\n", at - 1);
    groups.chain((1..depth).map(grant)).collect()
}
