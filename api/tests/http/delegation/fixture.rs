//! A server with the delegated authenticator `authn-oidc/wiki`, and its provider.

use std::time::Duration;

use conclave_domain::model::feature_level::NEWEST;
use http::Method;
use serde_json::json;

use crate::harness::{NOW, TestServer};
use crate::mocks::issuer::{MockIssuer, keys};

pub(super) const BRANCH: &str = "/policies/demo/policy/conjur/authn-oidc/wiki";
pub(super) const SERVICE: &str = "
- !webservice
- [!variable provider-uri, !variable id-token-user-property, !variable ca-cert, !group users]
- !permit {role: !group users, privilege: authenticate, resource: !webservice }
";
pub(super) const GRANT_IN_BRANCH: &str = "- !grant {role: !group users, member: !user /lead}";
pub(super) const GRANT_IN_ROOT: &str =
    "- !grant {role: !group conjur/authn-oidc/wiki/users, member: !user lead}";
const ROOT: &str = "
- [!user it, !user lead, !user boss, !host app, !layer empty, !group conjur/mfa/required]
- !grant {role: !user admin, member: !user boss}
- !policy {id: conjur/authn-oidc/wiki, owner: !user it}
- !group {id: prod, annotations: {access/max-ttl: PT4H}}
- !permit {role: !user it, privilege: request, resource: !group prod}
- !permit {role: !user lead, privilege: approve, resource: !group prod}
";

pub(super) struct Wiki {
    pub(super) server: TestServer,
    pub(super) issuer: MockIssuer,
}

impl Wiki {
    pub(super) async fn new() -> Self {
        Self::at_level(NEWEST).await
    }

    pub(super) async fn at_level(level: u32) -> Self {
        let issuer = MockIssuer::start().await;
        issuer.publish_keys(&[&keys()[0]]);
        let server = TestServer::at_level(level, |settings| {
            settings.authenticators = vec!["authn-oidc/wiki".to_owned()];
            settings.outbound_networks = vec!["127.0.0.0/8".parse().unwrap()];
            settings.request_time_max = Duration::from_mins(1);
        });
        server.load_policy("demo", ROOT).await;
        server.succeed_as("it", Method::PUT, BRANCH, SERVICE).await;
        for (name, value) in [
            ("provider-uri", issuer.url.as_str()),
            ("id-token-user-property", "sub"),
            ("ca-cert", issuer.ca_pem.as_str()),
        ] {
            server.set_variable(&format!("conjur/authn-oidc/wiki/{name}"), value).await;
        }
        Self { server, issuer }
    }

    pub(super) async fn status(&self, login: &str, method: Method, uri: &str, body: &str) -> u16 {
        self.server
            .send_as(&format!("demo/{login}"), &method, uri, body.to_owned())
            .await
            .status
            .as_u16()
    }

    /// Updates the authenticator's policy.
    pub(super) async fn update(&self, login: &str, text: &str) -> u16 {
        self.status(login, Method::PATCH, BRANCH, text).await
    }

    pub(super) async fn log_in(&self, login: &str) -> u16 {
        let claims = json!({ "iss": self.issuer.url, "aud": "wiki", "sub": login, "iat": NOW, "exp": NOW + 300 });
        let body = format!("id_token={}", keys()[0].token(&claims));
        self.server.post_form("/authn-oidc/wiki/demo/authenticate", body).await.status.as_u16()
    }
}
