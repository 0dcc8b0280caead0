//! The directory also governs the single sign-on of its users, while the provider still vouches for them.

use http::Method;
use serde_json::json;

use super::LdapFixture;
use super::changes::RECHECK;
use crate::harness::NOW;
use crate::mocks::ClosedPort;
use crate::mocks::issuer::{MockIssuer, keys};
use crate::slapd::SEARCHER_PASSWORD;

const POLICY: &str = "
- !policy people
- !policy
  id: conjur/authn-oidc/idp
  body:
  - !webservice {annotations: {oidc/create-users-in: people}}
  - [!variable provider-uri, !variable ca-cert, !variable id-token-user-property, !variable groups-claim]
  - !group groups/staff
  - !permit {roles: [!group /everybody, !group groups/staff], privilege: authenticate, resource: !webservice}
";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sign_on_needs_an_entry_unless_the_user_is_local_or_was_created_by_the_provider() {
    let (fixture, provider) = (LdapFixture::new().await, MockIssuer::start().await);
    let server = &fixture.server;
    provider.publish_keys(&[&keys()[0]]);
    server.update_root(POLICY).await;
    for (name, value) in [
        ("provider-uri", provider.url.as_str()),
        ("ca-cert", provider.ca_pem.as_str()),
        ("id-token-user-property", "sub"),
        ("groups-claim", "groups"),
    ] {
        server.set_variable(&format!("conjur/authn-oidc/idp/{name}"), value).await;
    }
    server.succeed_as("admin", Method::PATCH, "/authn-oidc/idp/demo", "enabled=true").await;
    let sign_on = async |name: &str| {
        let claims = json!({
            "iss": provider.url, "sub": name, "aud": "idp", "iat": NOW, "exp": NOW + 900, "groups": ["staff"],
        });
        let body = format!("id_token={}", keys()[0].token(&claims));
        server.post_form("/authn-oidc/idp/demo/authenticate", body).await
    };

    assert_eq!(sign_on("alice").await.status, 200, "{}", server.last_record());
    server.assert_refused("never bound", &sign_on("absent").await, 401, "local_users");
    fixture.change_setting("local_users", "absent").await;
    assert_eq!(sign_on("absent").await.status, 200);

    assert_eq!(sign_on("guest").await.status, 200, "{}", server.last_record());
    for statement in ["grant", "revoke"] {
        let text = format!("- !{statement} {{role: !group everybody, member: !user guest@people}}");
        server.update_root(&text).await;
        assert_eq!(sign_on("guest").await.status, 200, "{statement}");
    }

    let (uri, closed) = (fixture.slapd.start_tls_url(), ClosedPort::new());
    let without_bob = [("uri", uri.as_str()), ("base_dn", "ou=others,dc=example,dc=org")];
    fixture.add_service("other", &without_bob, SEARCHER_PASSWORD).await;
    fixture.change_setting("uri", &format!("ldap://{}", closed.address())).await;
    server.clock.advance(RECHECK);
    assert_eq!(sign_on("alice").await.status, 200, "bound to the directory that is down");
    // Nothing shows that bob is not a former user of the directory that responds.
    fixture.change_setting("on_outage", "allow").await;
    assert_eq!(sign_on("bob").await.status, 401);
    assert_eq!(fixture.authenticate_by_key("bob").await.status, 401);
}
