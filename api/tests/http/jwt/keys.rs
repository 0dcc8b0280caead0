//! The issuer's signing keys: when they are fetched, and key servers that fail or must not be
//! called.

use std::time::Duration;

use http::StatusCode;
use rcgen::{CertificateParams, IsCa, KeyPair, date_time_ymd};
use serde_json::{Value, json};

use super::{JwtFixture, claims_with, first_key, service_policy, start_fixture, valid_claims};
use crate::harness::TestServer;
use crate::harness::authenticators::outage_status;
use crate::harness::pki::{TestCa, certified_key, create_ca_with, create_intermediate};
use crate::mocks::issuer::{MockIssuer, MockResponse, keys};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signing_keys_are_cached_and_fetched_again_for_unknown_key_ids() {
    let fixture = start_fixture().await;
    let [_, second, foreign] = keys();
    // Concurrent logins share one fetch.
    let token = first_key().token(&valid_claims());
    let together = (0..20).map(|_| fixture.try_token("ci", &token));
    for reply in futures::future::join_all(together).await {
        assert_eq!(reply.status, StatusCode::OK);
    }
    assert_eq!(fixture.issuer.request_count("/keys"), 1);
    // An unknown key id triggers a new fetch.
    fixture.issuer.publish_keys(&[first_key(), second]);
    fixture.assert_logs_in("ci", &second.token(&valid_claims())).await;
    assert_eq!(fixture.issuer.request_count("/keys"), 2);
    // Fetches for unknown key ids are limited, and known keys keep working.
    for at in 0..30 {
        let header = json!({"alg": "RS256", "kid": format!("made-up-{at}")});
        let reply = fixture.try_token("ci", &foreign.sign(&header, &valid_claims())).await;
        fixture.server.assert_refused("a made-up key", &reply, 401, "no key with the token's kid");
    }
    assert_eq!(fixture.issuer.request_count("/keys"), 10);
    fixture.assert_logs_in("ci", &first_key().token(&valid_claims())).await;
    // After a change of `jwks-uri`, only the keys at the new address count.
    fixture.issuer.set_response("/moved", MockResponse::Json(json!({"keys": [foreign.jwk()]})));
    fixture.set_variable("ci", "jwks-uri", &format!("{}/moved", fixture.issuer.url)).await;
    fixture.assert_logs_in("ci", &foreign.token(&valid_claims())).await;
    let reply = fixture.try_token("ci", &first_key().token(&valid_claims())).await;
    fixture.server.assert_refused("a key of before", &reply, 401, "no key with the token's kid");
}

async fn stay_idle(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

#[tokio::test]
async fn withdrawn_key_is_refused_by_the_first_login_after_an_idle_period() {
    let (fixture, idle) = (start_fixture().await, Duration::from_mins(11));
    let token = first_key().token(&valid_claims());
    fixture.assert_logs_in("ci", &token).await;
    // The cached keys outlast an outage, which does not exempt later logins from waiting.
    fixture.issuer.set_response("/keys", MockResponse::Status(503));
    stay_idle(idle).await;
    fixture.assert_logs_in("ci", &token).await;
    fixture.assert_logs_in("ci", &token).await;
    assert_eq!(fixture.issuer.request_count("/keys"), 2);
    // An unknown key may be the issuer's new one.
    let reply = fixture.try_token("ci", &keys()[1].token(&valid_claims())).await;
    assert_eq!(reply.status, StatusCode::SERVICE_UNAVAILABLE);

    fixture.issuer.publish_keys(&[&keys()[1]]);
    stay_idle(idle).await;
    let reply = fixture.try_token("ci", &token).await;
    fixture.server.assert_refused("a withdrawn key", &reply, 401, "no key with the token's kid");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_server_is_trusted_only_below_a_valid_ca_or_with_a_configured_certificate() {
    let fixture = start_fixture().await;
    let for_host = |host: &str| CertificateParams::new(vec![host.to_owned()]).unwrap();
    let create = |change: &dyn Fn(&mut CertificateParams)| {
        create_ca_with("configured", KeyPair::generate().unwrap(), change)
    };
    let below = |ca: &TestCa| {
        let key = KeyPair::generate().unwrap();
        certified_key(for_host("localhost").signed_by(&key, ca).unwrap().der(), &key)
    };
    let pinned = |own: TestCa| (own.pem(), certified_key(own.der(), own.key()));
    let expired = create(&|params| params.not_after = date_time_ymd(2020, 1, 1));
    let no_ca = create(&|params| params.is_ca = IsCa::ExplicitNoCa);
    let between = create_intermediate(&expired, "between", |_| {});
    let names = for_host("localhost").subject_alt_names;
    for (tls, reason) in [
        (pinned(create(&|params| *params = for_host("localhost"))), None),
        (pinned(create(&|params| params.subject_alt_names.clone_from(&names))), None),
        ((between.pem(), below(&between)), None),
        (pinned(create(&|params| *params = for_host("other.example"))), Some("not valid for name")),
        ((expired.pem(), below(&expired)), Some("CN=configured expired")),
        ((between.pem() + &expired.pem(), below(&between)), Some("CN=configured expired")),
        ((no_ca.pem(), below(&no_ca)), Some("CN=configured is not a CA")),
    ] {
        let issuer = MockIssuer::with_certificate(tls).await;
        issuer.publish_keys(&[first_key()]);
        fixture.set_variable("ci", "jwks-uri", &format!("{}/keys", issuer.url)).await;
        fixture.set_variable("ci", "ca-cert", &issuer.ca_pem).await;
        let reply = fixture.try_token("ci", &first_key().token(&valid_claims())).await;
        match reason {
            None => assert_eq!(reply.status, StatusCode::OK, "{}", fixture.server.last_record()),
            Some(reason) => fixture.server.assert_refused(reason, &reply, 502, reason),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_key_server_responses_refuse_logins_without_delay() {
    let fixture = start_fixture().await;
    let elsewhere = MockIssuer::start().await;
    elsewhere.publish_keys(&[first_key()]);
    let token = first_key().token(&valid_claims());
    let set = json!({"keys": [first_key().jwk()]});
    let with_key = |change: Value| {
        let mut key = first_key().jwk();
        for (name, value) in change.as_object().unwrap() {
            key[name] = value.clone();
        }
        MockResponse::Json(json!({"keys": [key]}))
    };
    let away = format!("{}/keys", elsewhere.url);
    for (at, (says, reason)) in [
        (MockResponse::Status(404), "the server returned 404"),
        (MockResponse::Status(500), "the server returned 500"),
        (MockResponse::Status(204), "the server returned 204"),
        (MockResponse::Redirect(away), "the server returned 302"),
        (MockResponse::Redirect("/keys".to_owned()), "the server returned 302"),
        (MockResponse::Oversized(600 << 10), "too large"),
        (MockResponse::Compressed, "compressed"),
        (MockResponse::Json(json!([])), "'keys' array is missing"),
        (MockResponse::Json(json!({"keys": "x"})), "'keys' array is missing"),
        (MockResponse::Json(json!({"keys": []})), "no supported signing key"),
        (with_key(json!({"kty": "oct", "k": "AAAA"})), "no supported signing key"),
        (with_key(json!({"use": "enc"})), "no supported signing key"),
        (with_key(json!({"alg": "HS256"})), "no supported signing key"),
        (with_key(json!({"alg": "RSA-OAEP"})), "no supported signing key"),
        (with_key(json!({"kid": null})), "no supported signing key"),
        (with_key(json!({"n": "!"})), "no supported signing key"),
        (with_key(json!({"kid": "other"})), "no key with the token's kid"),
        (with_key(json!({"alg": "RS512"})), "cannot be verified"),
        (with_key(json!({"n": "____".repeat(43)})), "2048 bits"),
        (MockResponse::Delayed(Duration::from_secs(30), set), "no response within"),
    ]
    .into_iter()
    .enumerate()
    {
        // Each response has its own address, because after a failure the server waits before it
        // asks again.
        let path = format!("/keys-{at}");
        fixture.issuer.set_response(&path, says);
        fixture.set_variable("ci", "jwks-uri", &format!("{}{path}", fixture.issuer.url)).await;
        let reply = fixture.try_token("ci", &token).await;
        fixture.server.assert_refused(reason, &reply, outage_status(reason).unwrap_or(401), reason);
    }
    assert_eq!(elsewhere.request_count("/keys"), 0, "a redirect was followed");
    // After a failure the address is not asked again for a while, and logins fail at once.
    let before = fixture.issuer.request_count("/keys-19");
    for _ in 0..5 {
        let reply = fixture.try_token("ci", &token).await;
        fixture.server.assert_refused("meanwhile", &reply, 504, "CONJ00087E");
    }
    assert!(fixture.issuer.request_count("/keys-19") <= before + 1);

    // The metadata must name the provider's own issuer, and where its keys are.
    let provider = |at: usize| format!("{}/provider-{at}", fixture.issuer.url);
    for (at, (document, reason)) in [
        (
            json!({"issuer": "https://evil.example", "jwks_uri": "https://evil.example"}),
            "a different issuer",
        ),
        (json!({"jwks_uri": "https://evil.example"}), "a different issuer"),
        (json!({"issuer": provider(2)}), "has no jwks_uri"),
        (json!({"issuer": provider(3), "jwks_uri": "http://localhost/keys"}), "https://"),
    ]
    .into_iter()
    .enumerate()
    {
        let path = format!("/provider-{at}/.well-known/openid-configuration");
        fixture.issuer.set_response(&path, MockResponse::Json(document));
        fixture.set_variable("provider", "provider-uri", &provider(at)).await;
        let token = first_key().token(&claims_with(&json!({"iss": provider(at)})));
        let reply = fixture.try_token("provider", &token).await;
        fixture.server.assert_refused(reason, &reply, 401, reason);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metadata_address_named_by_a_provider_is_never_called() {
    let fixture = start_fixture().await;
    let provider = &fixture.issuer.url;
    let document = json!({"issuer": provider, "jwks_uri": "https://169.254.169.254/keys"});
    fixture.issuer.set_response("/.well-known/openid-configuration", MockResponse::Json(document));
    let token = first_key().token(&claims_with(&json!({"iss": provider})));
    let reply = fixture.try_token("provider", &token).await;
    fixture.server.assert_refused(
        "keys at a metadata address",
        &reply,
        401,
        "api.outbound_networks",
    );
}

const ROLES_CI: &str = "
- !policy
  id: apps
  body:
  - !host {id: web, annotations: {authn-jwt/ci/ns: prod}}
  - !host fenced
  - !host plain
- !user robot
";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jwks_uri_in_a_local_network_is_never_called() {
    let issuer = MockIssuer::start().await;
    issuer.publish_keys(&[first_key()]);
    // The default settings.
    let server = TestServer::with_settings(|settings| {
        settings.authenticators = vec!["authn-jwt/ci".to_owned()];
        settings.outbound_time_max = Duration::from_secs(1);
    });
    let fixture = JwtFixture { server, issuer };
    let values = [("jwks-uri", ""), ("issuer", ""), ("token-app-property", "")];
    fixture
        .server
        .load_policy("demo", &format!("{ROLES_CI}{}", service_policy("ci", &values)))
        .await;
    fixture.set_variable("ci", "issuer", "https://idp.example").await;
    fixture.set_variable("ci", "token-app-property", "host").await;
    let port = fixture.issuer.address.port();
    for address in [
        format!("https://localhost:{port}/keys"),
        format!("https://127.0.0.1:{port}/keys"),
        format!("https://127.1.1.1:{port}/keys"),
        format!("https://[::1]:{port}/keys"),
        format!("https://[::ffff:127.0.0.1]:{port}/keys"),
        "https://0.0.0.0/keys".to_owned(),
        "https://169.254.169.254/latest/meta-data".to_owned(),
        "https://[fe80::1]/keys".to_owned(),
        "https://[fd00:ec2::254]/keys".to_owned(),
    ] {
        fixture.set_variable("ci", "jwks-uri", &address).await;
        let reply = fixture.try_token("ci", &first_key().token(&valid_claims())).await;
        fixture.server.assert_refused(&address, &reply, 401, "api.outbound_networks");
    }
    assert_eq!(fixture.issuer.request_count("/keys"), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn login_gets_503_when_too_many_wait_for_signing_keys() {
    // The delayed keys must arrive before the timeout, also on a busy machine.
    let fixture =
        super::start_fixture_with(|settings| settings.outbound_time_max = Duration::from_secs(15))
            .await;
    let slow = MockResponse::Delayed(Duration::from_secs(1), json!({"keys": [first_key().jwk()]}));
    fixture.issuer.set_response("/keys", slow);
    let token = first_key().token(&valid_claims());
    // At most 128 may wait.
    let together = (0..140).map(|_| fixture.try_token("ci", &token));
    let replies = futures::future::join_all(together).await;
    assert_eq!(replies.iter().filter(|reply| reply.status == StatusCode::OK).count(), 128);
    fixture.server.assert_overloaded(&replies, 12, "CONJ00044E");
    assert_eq!(fixture.issuer.request_count("/keys"), 1);
}
