//! `authn-jwt` with an issuer that publishes its keys over HTTPS: valid tokens log in; everything
//! else is refused, with the reason in the audit log and not in the response.

mod dry_run;
mod keys;
mod logins;
mod refusals;
mod token_review;
mod vault_roles;

use conclave_api_core::settings::Settings;
use http::StatusCode;
use serde_json::{Value, json};

use crate::harness::authenticators::with_changes;
use crate::harness::pki::ca_and_server_certificate;
use crate::harness::{NOW, Reply, TestServer};
use crate::mocks::issuer::{MockIssuer, SigningKey, keys};

/// A service of `authn-jwt` with its variables, and a group that may use it.
fn service_policy(name: &str, variables: &[(&str, &str)]) -> String {
    let declared: Vec<String> =
        variables.iter().map(|(name, _)| format!("  - !variable {name}\n")).collect();
    format!(
        "- !policy\n  id: conjur/authn-jwt/{name}\n  body:\n  - !webservice\n  - !webservice status\n\
         {}  - !group apps\n  - !permit {{role: !group apps, privileges: [read, authenticate], \
         resource: !webservice}}\n- !grant {{role: !group conjur/authn-jwt/{name}/apps, \
         members: [!host apps/web, !host apps/fenced, !host apps/plain, !user robot]}}\n",
        declared.join("")
    )
}

const ROLES: &str = "
- !policy
  id: apps
  body:
  - !host
    id: web
    annotations:
      authn-jwt/ci/ns: prod
      authn-jwt/by-host/ns: prod
      authn-jwt/ci/kubernetes.io/namespace: web
      authn-jwt/url/ns: prod
      authn-jwt/provider/ns: prod
      authn-jwt/given/ns: prod
      authn-jwt/enforcing/ns: prod
      authn-jwt/aliased/where: prod
      authn-jwt/by-real-name/ns: prod
      authn-jwt/aud/ns: prod
      authn-jwt/no-path/ns: prod
      authn-jwt/nested/a/b/c: deep
      authn-jwt/ns: everybody
  - !host
    id: fenced
    restricted_to: [10.1.0.0/16]
    annotations: {authn-jwt/ci/ns: prod}
  - !host plain
  - !host
    id: unentitled
    annotations: {authn-jwt/ci/ns: prod}
- !host
  id: root-host
  annotations: {authn-jwt/no-path/ns: prod}
- !user
  id: robot
  annotations: {authn-jwt/url/ns: prod}
";

/// A server and the issuer that its services trust.
pub(super) struct JwtFixture {
    pub(super) server: TestServer,
    pub(super) issuer: MockIssuer,
}

pub(super) async fn start_fixture() -> JwtFixture {
    start_fixture_with(|_settings| {}).await
}

pub(super) async fn start_fixture_with(adjust: impl FnOnce(&mut Settings)) -> JwtFixture {
    let issuer = MockIssuer::start().await;
    issuer.publish_keys(&[&keys()[0]]);
    let all = services(&issuer);
    let server = TestServer::with_outbound_calls(|settings| {
        settings.authenticators = all.iter().map(|(name, _)| format!("authn-jwt/{name}")).collect();
        adjust(settings);
    });
    let fixture = JwtFixture { server, issuer };
    let mut policy: String =
        all.iter().map(|(name, values)| service_policy(name, values)).collect();
    policy.insert_str(0, ROLES);
    policy.push_str(
        "- !grant {role: !group conjur/authn-jwt/no-path/apps, member: !host root-host}\n",
    );
    fixture.server.load_policy("demo", &policy).await;
    for (name, values) in all {
        for (variable, value) in values.into_iter().filter(|(_, value)| !value.is_empty()) {
            fixture.set_variable(name, variable, value).await;
        }
    }
    fixture
}

/// The services, each with the variables that it has; an empty text declares one without a value.
fn services(issuer: &MockIssuer) -> Vec<(&'static str, Vec<(&'static str, &'static str)>)> {
    // Leaked, since the texts are needed until the tests end.
    let keep = |text: String| -> &'static str { text.leak() };
    let uri = keep(format!("{}/keys", issuer.url));
    let ca = keep(issuer.ca_pem.clone());
    let at = [("jwks-uri", uri), ("ca-cert", ca), ("issuer", "https://idp.example")];
    let with = |more: &[(&'static str, &'static str)]| [&at[..], more].concat();
    let host = [("token-app-property", "host"), ("identity-path", "apps")];
    let public_keys = json!({"type": "jwks", "value": {"keys": [keys()[0].jwk()]}});
    let public_keys = keep(public_keys.to_string());
    let other_ca = keep(ca_and_server_certificate().0);
    vec![
        ("ci", with(&host)),
        ("url", with(&[])),
        ("by-host", vec![("jwks-uri", uri), ("ca-cert", ca), host[0], host[1]]),
        (
            "given-ca",
            vec![("public-keys", public_keys), ("issuer", "x"), ("ca-cert", ca), host[0], host[1]],
        ),
        ("unset", with(&[host[0], host[1], ("audience", "")])),
        (
            "provider",
            [&[("provider-uri", keep(issuer.url.clone())), ("ca-cert", ca)][..], &host].concat(),
        ),
        (
            "given",
            [&[("public-keys", public_keys), ("issuer", "https://idp.example")][..], &host]
                .concat(),
        ),
        ("enforcing", with(&[host[0], host[1], ("enforced-claims", "ns,ref")])),
        (
            "aliased",
            with(&[host[0], host[1], ("claim-aliases", "where:ns"), ("enforced-claims", "ns")]),
        ),
        ("by-real-name", with(&[host[0], host[1], ("claim-aliases", "where:ns")])),
        ("aud", with(&[host[0], host[1], ("audience", "conclave")])),
        ("no-path", with(&[("token-app-property", "names/of/host")])),
        ("nested", with(&[host[0], host[1]])),
        ("no-source", vec![("issuer", "https://idp.example")]),
        ("two-sources", with(&[("provider-uri", "https://localhost")])),
        ("plain-http", vec![("jwks-uri", "http://localhost/keys"), host[0], host[1]]),
        ("bad-ca", vec![("jwks-uri", uri), ("ca-cert", "nonsense"), host[0], host[1]]),
        ("other-ca", vec![("jwks-uri", uri), ("ca-cert", other_ca), host[0], host[1]]),
        ("given-no-issuer", vec![("public-keys", public_keys), host[0], host[1]]),
        ("given-broken", vec![("public-keys", "{}"), ("issuer", "x"), host[0], host[1]]),
        ("bad-identity", with(&[("token-app-property", "1\t2")])),
        ("bad-alias", with(&[host[0], ("claim-aliases", "where:exp")])),
        ("bad-enforced", with(&[host[0], ("enforced-claims", "iss")])),
        ("userinfo", vec![("jwks-uri", "https://a:b@localhost/keys"), host[0], host[1]]),
    ]
}

impl JwtFixture {
    pub(super) async fn set_variable(&self, service: &str, variable: &str, value: &str) {
        self.server.set_variable(&format!("conjur/authn-jwt/{service}/{variable}"), value).await;
    }

    pub(super) async fn try_token(&self, service: &str, token: &str) -> Reply {
        let path = format!("/authn-jwt/{service}/demo/authenticate");
        self.server.post_form(&path, format!("jwt={token}")).await
    }

    pub(super) async fn assert_logs_in(&self, service: &str, token: &str) {
        let reply = self.try_token(service, token).await;
        assert_eq!(reply.status, StatusCode::OK, "{service}: {}", self.server.last_record());
        assert!(reply.text().contains("\"protected\""), "{service}");
    }
}

/// The claims of a valid token.
pub(super) fn valid_claims() -> Value {
    json!({
        "iss": "https://idp.example", "aud": "conclave", "sub": "system:serviceaccount:web",
        "exp": NOW + 300, "iat": NOW, "nbf": NOW, "jti": "1", "host": "web", "ns": "prod",
        "kubernetes.io": {"namespace": "web"}, "a": {"b": {"c": "deep"}},
        "names": {"of": {"host": "root-host"}},
    })
}

/// The valid claims with changes; null removes a claim.
pub(super) fn claims_with(changes: &Value) -> Value {
    with_changes(valid_claims(), changes)
}

fn first_key() -> &'static SigningKey {
    &keys()[0]
}
