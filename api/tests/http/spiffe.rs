//! SPIFFE ids at `authn-cert` and `authn-jwt`, with a bundle endpoint whose trust domain rotates
//! its CAs.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use http::Method;
use serde_json::{Value, json};

use super::cert::params_with_uri_sans;
use crate::harness::authenticators::with_changes;
use crate::harness::pki::{CertificateChain, TestCa, create_ca, issue_certificate};
use crate::harness::{NOW, Reply, TestServer};
use crate::mocks::issuer::{MockIssuer, MockResponse, signing_input};

/// The host whose SPIFFE id ends in `billing/web`.
const WEB: &str = "demo:host:mesh/billing/web";
const POLICY: &str = "
- !policy
  id: mesh
  body:
  - !host billing/web
  - !host {id: billing/picky, annotations: {authn-jwt/mesh/team: blue}}
- !policy
  id: conjur/authn-cert/mesh
  body:
  - !webservice
  - !webservice status
  - !variable bundle-uri
  - !variable ca-cert
  - !variable trust-domain
  - !variable identity-path
- !policy
  id: conjur/authn-jwt/mesh
  body:
  - !webservice
  - !webservice status
  - !variable bundle-uri
  - !variable ca-cert
  - !variable trust-domain
  - !variable identity-path
  - !variable audience
- !permit
  roles: [!host mesh/billing/web, !host mesh/billing/picky]
  privileges: [read, authenticate]
  resources: [!webservice conjur/authn-cert/mesh, !webservice conjur/authn-jwt/mesh]
";

/// A key that signs JWT-SVIDs.
struct JwtSvidKey {
    id: &'static str,
    pair: EcdsaKeyPair,
}

impl JwtSvidKey {
    fn new(id: &'static str) -> Self {
        let curve = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let document = EcdsaKeyPair::generate_pkcs8(curve, &SystemRandom::new()).unwrap();
        Self { id, pair: EcdsaKeyPair::from_pkcs8(curve, document.as_ref()).unwrap() }
    }

    fn jwk(&self) -> Value {
        let point = self.pair.public_key().as_ref();
        let encode = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        let (x, y) = (encode(&point[1..33]), encode(&point[33..]));
        json!({"use": "jwt-svid", "kty": "EC", "kid": self.id, "crv": "P-256", "x": x, "y": y})
    }

    /// A JWT-SVID as SPIRE signs it, with changes; null removes a claim.
    fn token(&self, changes: &Value) -> String {
        let claims = json!({
            "aud": ["https://secrets.example"], "exp": NOW + 300, "iat": NOW,
            "sub": "spiffe://example.org/billing/web",
        });
        let header = json!({"alg": "ES256", "kid": self.id, "typ": "JWT"});
        let text = signing_input(&header, &with_changes(claims, changes).to_string());
        let signature = self.pair.sign(&SystemRandom::new(), text.as_bytes()).unwrap();
        format!("{text}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

struct SpiffeFixture {
    server: TestServer,
    bundle_endpoint: MockIssuer,
}

impl SpiffeFixture {
    async fn new() -> Self {
        let domain = MockIssuer::start().await;
        let server = TestServer::with_outbound_calls(|settings| {
            settings.authenticators =
                vec!["authn-cert/mesh".to_owned(), "authn-jwt/mesh".to_owned()];
        });
        server.load_policy("demo", POLICY).await;
        let fixture = Self { server, bundle_endpoint: domain };
        for kind in ["authn-cert", "authn-jwt"] {
            fixture.set_variable(kind, "bundle-uri", &fixture.bundle_endpoint.url).await;
            fixture.set_variable(kind, "ca-cert", &fixture.bundle_endpoint.ca_pem).await;
            fixture.set_variable(kind, "trust-domain", "example.org").await;
            fixture.set_variable(kind, "identity-path", "mesh").await;
        }
        fixture
            .set_variable("authn-jwt", "audience", "https://other.example, https://secrets.example")
            .await;
        fixture
    }

    async fn set_variable(&self, kind: &str, variable: &str, value: &str) {
        self.server.set_variable(&format!("conjur/{kind}/mesh/{variable}"), value).await;
    }

    /// Publishes the bundle of the trust domain.
    fn publish_bundle(&self, cas: &[&TestCa], signers: &[&JwtSvidKey]) {
        let of_x509 = cas
            .iter()
            .map(|ca| json!({"use": "x509-svid", "kty": "EC", "x5c": [STANDARD.encode(ca.der())]}));
        let keys: Vec<Value> = of_x509.chain(signers.iter().map(|signer| signer.jwk())).collect();
        let bundle = json!({"keys": keys, "spiffe_sequence": 42, "spiffe_refresh_hint": 1});
        self.bundle_endpoint.set_response("/", MockResponse::Json(bundle));
    }

    async fn authenticate_with_certificate(&self, chain: &CertificateChain) -> Reply {
        let chain: Arc<[_]> = chain.clone().into();
        let path = "/authn-cert/mesh/demo/authenticate";
        self.server.send_with_certificates("192.0.2.7", chain, &Method::POST, path, &[], "").await
    }

    async fn authenticate_with_token(&self, token: &str) -> Reply {
        self.server.post_form("/authn-jwt/mesh/demo/authenticate", format!("jwt={token}")).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn x509_svids_log_in_while_the_trust_domain_rotates_its_ca() {
    let fixture = SpiffeFixture::new().await;
    let (old, new) = (create_ca("old"), create_ca("new"));
    let svid = |by: &TestCa| {
        issue_certificate(by, &params_with_uri_sans(&["spiffe://example.org/billing/web"]))
    };
    fixture.publish_bundle(&[&old], &[]);
    fixture.server.assert_logged_in(
        "the published CA",
        &fixture.authenticate_with_certificate(&svid(&old)).await,
        WEB,
    );
    fixture.server.assert_refused(
        "one that is not published",
        &fixture.authenticate_with_certificate(&svid(&new)).await,
        401,
        "is missing: add",
    );
    let elsewhere =
        issue_certificate(&old, &params_with_uri_sans(&["spiffe://other.example/billing/web"]));
    fixture.server.assert_refused(
        "another domain's id",
        &fixture.authenticate_with_certificate(&elsewhere).await,
        401,
        "another trust domain",
    );
    assert_eq!(
        fixture.server.authenticator_status("authn-cert/mesh").await.text(),
        "{\"status\":\"ok\"}"
    );

    // The first certificate of an unknown CA triggers a fetch of the bundle.
    fixture.publish_bundle(&[&new], &[]);
    fixture.server.assert_logged_in(
        "the new CA",
        &fixture.authenticate_with_certificate(&svid(&new)).await,
        WEB,
    );
    fixture.server.assert_refused(
        "the old CA",
        &fixture.authenticate_with_certificate(&svid(&old)).await,
        401,
        "is missing: add",
    );

    // With an empty bundle no certificate is trusted.
    fixture.publish_bundle(&[], &[]);
    fixture.server.assert_refused(
        "a stranger",
        &fixture.authenticate_with_certificate(&svid(&old)).await,
        401,
        "has no CA certificate",
    );
    fixture.server.assert_refused(
        "nobody",
        &fixture.authenticate_with_certificate(&svid(&new)).await,
        401,
        "has no CA certificate",
    );
    assert!(
        fixture
            .server
            .authenticator_status("authn-cert/mesh")
            .await
            .text()
            .contains("has no CA certificate")
    );
}

#[tokio::test]
async fn ca_removed_from_the_bundle_is_trusted_until_the_next_refresh() {
    let fixture = SpiffeFixture::new().await;
    let (old, new) = (create_ca("old"), create_ca("new"));
    let svid =
        issue_certificate(&old, &params_with_uri_sans(&["spiffe://example.org/billing/web"]));
    fixture.publish_bundle(&[&old], &[]);
    fixture.server.assert_logged_in(
        "published",
        &fixture.authenticate_with_certificate(&svid).await,
        WEB,
    );
    fixture.publish_bundle(&[&new], &[]);
    fixture.server.assert_logged_in(
        "published a moment ago",
        &fixture.authenticate_with_certificate(&svid).await,
        WEB,
    );
    // The bundle is fetched at most once a minute; after two minutes a login waits for a new one.
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(121)).await;
    tokio::time::resume();
    fixture.server.assert_refused(
        "published no more",
        &fixture.authenticate_with_certificate(&svid).await,
        401,
        "is missing: add",
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jwt_svids_log_in_and_invalid_ones_are_refused() {
    let fixture = SpiffeFixture::new().await;
    let (first, second) = (JwtSvidKey::new("first"), JwtSvidKey::new("second"));
    fixture.publish_bundle(&[&create_ca("any")], &[&first]);
    fixture.server.assert_logged_in(
        "a JWT-SVID",
        &fixture.authenticate_with_token(&first.token(&json!({}))).await,
        WEB,
    );
    let named = json!({"iss": "https://spire.example.org"});
    fixture.server.assert_logged_in(
        "of a server that names itself",
        &fixture.authenticate_with_token(&first.token(&named)).await,
        WEB,
    );
    assert_eq!(
        fixture.server.authenticator_status("authn-jwt/mesh").await.text(),
        "{\"status\":\"ok\"}"
    );
    for (what, changes, reason) in [
        ("for others", json!({"aud": ["https://third.example"]}), "expected audience"),
        ("for anybody", json!({"aud": null}), "CONJ00091E"),
        ("without an end", json!({"exp": null}), "CONJ00091E"),
        ("another domain's", json!({"sub": "spiffe://other.example/billing/web"}), "CONJ00082E"),
        ("no SPIFFE id", json!({"sub": "billing/web"}), "CONJ00081E"),
        ("nobody's", json!({"sub": null}), "CONJ00081E"),
        ("nobody here", json!({"sub": "spiffe://example.org/billing/db"}), "CONJ00007E"),
        ("less than wanted", json!({"sub": "spiffe://example.org/billing/picky"}), "CONJ00051E"),
    ] {
        fixture.server.assert_refused(
            what,
            &fixture.authenticate_with_token(&first.token(&changes)).await,
            401,
            reason,
        );
    }
    // The first token with an unknown key triggers a fetch of the bundle.
    fixture.publish_bundle(&[&create_ca("any")], &[&first, &second]);
    fixture.server.assert_logged_in(
        "a new key",
        &fixture.authenticate_with_token(&second.token(&json!({}))).await,
        WEB,
    );
}
