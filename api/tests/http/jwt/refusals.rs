//! Tokens and requests that are refused.

use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::{JwtFixture, claims_with, first_key, start_fixture, valid_claims};
use crate::harness::{NOW, TestServer};
use crate::mocks::issuer::{keys, signing_input};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_jwts_are_refused_with_the_reason_in_the_audit_record() {
    let fixture = start_fixture().await;
    check_forms(&fixture).await;
    check_signatures(&fixture).await;
    check_claims(&fixture).await;
    check_paths(&fixture).await;
    fixture.server.assert_refused_logins_at_least(138);
}

/// Tokens and requests of another form.
async fn check_forms(fixture: &JwtFixture) {
    let header = json!({"alg": "RS256", "kid": "first"});
    let good_token = first_key().token(&valid_claims());
    let parts: Vec<&str> = good_token.split('.').collect();
    let [head, body, signature] = parts[..] else { panic!("no three parts") };
    for (what, token, reason) in [
        ("one part", head.to_owned(), "CONJ00077E"),
        ("two parts", format!("{head}.{body}"), "CONJ00077E"),
        ("four parts", format!("{good_token}.x"), "CONJ00077E"),
        ("empty signature", format!("{head}.{body}."), "CONJ00077E"),
        ("empty claims", format!("{head}..{signature}"), "CONJ00077E"),
        ("empty header", format!(".{body}.{signature}"), "CONJ00077E"),
        ("padding", format!("{head}=.{body}.{signature}"), "CONJ00077E"),
        ("standard base64", format!("{head}.{body}.%2F%2B"), "CONJ00077E"),
        ("space inside", format!("{head}. {body}.{signature}"), "CONJ00077E"),
        ("NUL inside", format!("{head}.%00{body}.{signature}"), "CONJ00077E"),
        ("header is no JSON", format!("YWJj.{body}.{signature}"), "CONJ00035E"),
        ("header is a list", format!("W10.{body}.{signature}"), "CONJ00035E"),
        ("claims are no JSON", first_key().sign_raw_claims(&header, "abc"), "CONJ00035E"),
        ("claims are a list", first_key().sign_raw_claims(&header, "[]"), "CONJ00035E"),
        ("claims are empty", first_key().sign_raw_claims(&header, "{}"), "CONJ00091E"),
    ] {
        let reply = fixture.try_token("ci", &token).await;
        fixture.server.assert_refused(what, &reply, 401, reason);
    }
    for (what, body) in [
        ("no body", ""),
        ("another field", "token=x"),
        ("an empty field", "jwt="),
        ("a blank field", "jwt=%20"),
        ("JSON", "{\"jwt\": \"x\"}"),
        ("the field without a value", "jwt"),
    ] {
        let reply = fixture.server.post_form("/authn-jwt/ci/demo/authenticate", body).await;
        fixture.server.assert_refused(what, &reply, 400, "CONJ00009E");
    }
    let long = format!("jwt={}", "x".repeat(33 << 10));
    let reply = fixture.server.post_form("/authn-jwt/ci/demo/authenticate", long).await;
    fixture.server.assert_refused("too long a form", &reply, 413, "");
}

/// Algorithms and keys.
async fn check_signatures(fixture: &JwtFixture) {
    let header = json!({"alg": "RS256", "kid": "first"});
    let good_token = first_key().token(&valid_claims());
    let parts: Vec<&str> = good_token.split('.').collect();
    let [head, body, signature] = parts[..] else { panic!("no three parts") };
    let none = |alg: &str| {
        signing_input(&json!({"alg": alg, "kid": "first"}), &valid_claims().to_string())
    };
    let secret = |bytes: &[u8]| {
        let text =
            signing_input(&json!({"alg": "HS256", "kid": "first"}), &valid_claims().to_string());
        let key = hmac::Key::new(hmac::HMAC_SHA256, bytes);
        let tag = URL_SAFE_NO_PAD.encode(hmac::sign(&key, text.as_bytes()));
        format!("{text}.{tag}")
    };
    let jwk_text = first_key().jwk().to_string();
    let headers = |value: Value| first_key().sign(&value, &valid_claims());
    let [_, second, foreign] = keys();
    for (what, token, reason) in [
        ("alg none, unsigned", format!("{}.", none("none")), "CONJ00077E"),
        ("alg none, signed", format!("{}.{signature}", none("none")), "CONJ00035E"),
        ("alg None", format!("{}.{signature}", none("None")), "CONJ00035E"),
        ("alg NONE", format!("{}.{signature}", none("NONE")), "CONJ00035E"),
        ("alg empty", format!("{}.{signature}", none("")), "CONJ00035E"),
        ("alg rs256", headers(json!({"alg": "rs256", "kid": "first"})), "CONJ00035E"),
        ("no alg", headers(json!({"kid": "first"})), "CONJ00035E"),
        ("alg is a number", headers(json!({"alg": 256, "kid": "first"})), "CONJ00035E"),
        ("HMAC with the modulus", secret(&first_key().modulus()), "CONJ00035E"),
        ("HMAC with the key set", secret(jwk_text.as_bytes()), "CONJ00035E"),
        ("HMAC with nothing", secret(b""), "CONJ00035E"),
        ("ES256", headers(json!({"alg": "ES256", "kid": "first"})), "CONJ00035E"),
        ("PS256", headers(json!({"alg": "PS256", "kid": "first"})), "CONJ00035E"),
        ("EdDSA", headers(json!({"alg": "EdDSA", "kid": "first"})), "CONJ00035E"),
        ("RS384 called RS256", format!("{head}.{body}.{}", headers(json!({"alg": "RS384", "kid": "first"})).split('.').nth(2).unwrap()), "CONJ00035E"),
        ("no kid", headers(json!({"alg": "RS256"})), "no key ID"),
        ("empty kid", headers(json!({"alg": "RS256", "kid": ""})), "no key ID"),
        ("kid is a number", headers(json!({"alg": "RS256", "kid": 1})), "CONJ00035E"),
        ("kid is a list", headers(json!({"alg": "RS256", "kid": ["first"]})), "CONJ00035E"),
        ("kid is a path", headers(json!({"alg": "RS256", "kid": "../../../dev/null"})), "no key with the token's kid"),
        ("kid is SQL", headers(json!({"alg": "RS256", "kid": "first' or '1'='1"})), "no key with the token's kid"),
        ("kid in other case", headers(json!({"alg": "RS256", "kid": "FIRST"})), "no key with the token's kid"),
        ("kid with NUL", headers(json!({"alg": "RS256", "kid": "first\u{0}"})), "no key with the token's kid"),
        ("foreign key, known kid", foreign.sign(&header, &valid_claims()), "CONJ00035E"),
        ("foreign key, own kid", foreign.token(&valid_claims()), "no key with the token's kid"),
        ("foreign key, own jwk", foreign.sign(&json!({"alg": "RS256", "kid": "foreign", "jwk": foreign.jwk()}), &valid_claims()), "no key with the token's kid"),
        ("foreign key, jwk for known kid", foreign.sign(&json!({"alg": "RS256", "kid": "first", "jwk": foreign.jwk()}), &valid_claims()), "CONJ00035E"),
        ("foreign key, jku", foreign.sign(&json!({"alg": "RS256", "kid": "foreign", "jku": format!("{}/evil", fixture.issuer.url)}), &valid_claims()), "no key with the token's kid"),
        ("foreign key, x5u", foreign.sign(&json!({"alg": "RS256", "kid": "foreign", "x5u": format!("{}/evil", fixture.issuer.url)}), &valid_claims()), "no key with the token's kid"),
        ("a key that is not shown yet", second.token(&valid_claims()), "no key with the token's kid"),
        ("crit", headers(json!({"alg": "RS256", "kid": "first", "crit": ["exp"]})), "CONJ00035E"),
        ("crit b64", headers(json!({"alg": "RS256", "kid": "first", "crit": ["b64"], "b64": false})), "CONJ00035E"),
        ("enc", headers(json!({"alg": "RS256", "kid": "first", "enc": "A256GCM"})), "CONJ00035E"),
        ("zip", headers(json!({"alg": "RS256", "kid": "first", "zip": "DEF"})), "CONJ00035E"),
        ("signature cut", format!("{head}.{body}.{}", &signature[..signature.len() - 4]), "CONJ00035E"),
        ("signature of zeros", format!("{head}.{body}.{}", "A".repeat(signature.len())), "CONJ00035E"),
        ("claims swapped", format!("{head}.{}.{signature}", first_key().token(&claims_with(&json!({"host": "fenced"}))).split('.').nth(1).unwrap()), "CONJ00035E"),
    ] {
        let reply = fixture.try_token("ci", &token).await;
        fixture.server.assert_refused(what, &reply, 401, reason);
    }
    assert_eq!(
        fixture.issuer.request_count("/evil"),
        0,
        "keys were fetched from where a token said"
    );
}

/// Claims that are invalid or do not match the annotations of the host.
async fn check_claims(fixture: &JwtFixture) {
    // Claims.
    for (what, service, changes, reason) in [
        ("expired", "ci", json!({"exp": NOW - 1}), "CONJ00016E"),
        ("expires now", "ci", json!({"exp": NOW}), "CONJ00016E"),
        ("expired long ago", "ci", json!({"exp": 1}), "CONJ00016E"),
        ("expired before all time", "ci", json!({"exp": -1}), "CONJ00016E"),
        ("expired by a fraction", "ci", json!({"exp": 1_699_999_999.5}), "CONJ00016E"),
        ("no exp", "ci", json!({"exp": null}), "CONJ00091E"),
        ("exp is text", "ci", json!({"exp": format!("{}", NOW + 300)}), "CONJ00035E"),
        ("exp is a list", "ci", json!({"exp": [NOW + 300]}), "CONJ00035E"),
        ("exp is true", "ci", json!({"exp": true}), "CONJ00035E"),
        ("early", "ci", json!({"nbf": NOW + 60}), "'nbf' is in the future"),
        ("nbf is text", "ci", json!({"nbf": "soon"}), "'nbf' is not a valid time"),
        ("issued tomorrow", "ci", json!({"iat": NOW + 86400}), "'iat' is in the future"),
        ("iat is text", "ci", json!({"iat": "now"}), "'iat' is not a valid time"),
        ("no iss", "ci", json!({"iss": null}), "CONJ00091E"),
        ("another iss", "ci", json!({"iss": "https://evil.example"}), "configured issuer"),
        ("iss with a slash", "ci", json!({"iss": "https://idp.example/"}), "configured issuer"),
        ("iss in other case", "ci", json!({"iss": "https://IDP.example"}), "configured issuer"),
        ("iss is a list", "ci", json!({"iss": ["https://idp.example"]}), "configured issuer"),
        ("iss is a number", "ci", json!({"iss": 1}), "configured issuer"),
        ("iss is empty", "ci", json!({"iss": ""}), "configured issuer"),
        (
            "iss of the provider",
            "provider",
            json!({"iss": "https://idp.example"}),
            "configured issuer",
        ),
        ("no aud", "aud", json!({"aud": null}), "CONJ00091E"),
        ("another aud", "aud", json!({"aud": "conjur"}), "expected audience"),
        ("aud of others", "aud", json!({"aud": ["a", "b"]}), "expected audience"),
        ("aud is empty", "aud", json!({"aud": []}), "expected audience"),
        ("aud is an object", "aud", json!({"aud": {"conclave": true}}), "expected audience"),
        ("aud is a prefix", "aud", json!({"aud": "conclave-x"}), "expected audience"),
        ("aud inside a list", "aud", json!({"aud": [["conclave"]]}), "expected audience"),
        ("nobody", "ci", json!({"host": null}), "CONJ00081E"),
        ("host is empty", "ci", json!({"host": ""}), "CONJ00082E"),
        ("host is blank", "ci", json!({"host": " "}), "CONJ00082E"),
        ("host is a number", "ci", json!({"host": 7}), "CONJ00082E"),
        ("host is a list", "ci", json!({"host": ["web"]}), "CONJ00082E"),
        ("host is an object", "ci", json!({"host": {"web": 1}}), "CONJ00082E"),
        ("no such host", "ci", json!({"host": "nobody"}), "CONJ00007E"),
        ("host above its path", "ci", json!({"host": "../root-host"}), "CONJ00007E"),
        ("host with its path", "ci", json!({"host": "apps/web"}), "CONJ00007E"),
        ("host of the root", "ci", json!({"host": "root-host"}), "CONJ00007E"),
        ("admin", "ci", json!({"host": "admin"}), "CONJ00007E"),
        ("a path that ends early", "no-path", json!({"names": {"of": "root-host"}}), "CONJ00081E"),
        (
            "a path through a list",
            "no-path",
            json!({"names": {"of": [{"host": "root-host"}]}}),
            "CONJ00081E",
        ),
        (
            "claims in place of the path",
            "no-path",
            json!({"names": null, "host": "root-host"}),
            "CONJ00081E",
        ),
        ("a host without annotations", "ci", json!({"host": "plain"}), "CONJ00099E"),
        ("another namespace", "ci", json!({"ns": "dev"}), "CONJ00049E"),
        ("namespace in other case", "ci", json!({"ns": "PROD"}), "CONJ00049E"),
        ("namespace with a space", "ci", json!({"ns": "prod "}), "CONJ00049E"),
        ("namespace in a list", "ci", json!({"ns": ["prod"]}), "CONJ00049E"),
        ("no namespace", "ci", json!({"ns": null}), "CONJ00051E"),
        ("another inner value", "ci", json!({"kubernetes.io": {"namespace": "x"}}), "CONJ00049E"),
        ("inner value absent", "ci", json!({"kubernetes.io": {}}), "CONJ00051E"),
        (
            "inner value elsewhere",
            "ci",
            json!({"kubernetes.io": null, "namespace": "web"}),
            "CONJ00051E",
        ),
        ("deep value absent", "nested", json!({"a": {"b": "c"}}), "CONJ00051E"),
        ("an enforced claim without annotation", "enforcing", json!({"ref": "main"}), "CONJ00057E"),
        ("an alias for another value", "aliased", json!({"ns": "dev"}), "CONJ00049E"),
        ("the alias as a claim", "aliased", json!({"ns": null, "where": "prod"}), "CONJ00051E"),
        ("annotated by its real name", "by-real-name", json!({}), "CONJ00104E"),
        ("from elsewhere", "ci", json!({"host": "fenced"}), "CONJ00003E"),
    ] {
        let reply = fixture.try_token(service, &first_key().token(&claims_with(&changes))).await;
        fixture.server.assert_refused(what, &reply, 401, reason);
    }
    // A valid token of a host without the privilege.
    let token = first_key().token(&claims_with(&json!({"host": "unentitled"})));
    let reply = fixture.try_token("ci", &token).await;
    fixture.server.assert_refused("not entitled", &reply, 403, "CONJ00006E");
}

/// Paths, for a service that takes the host from the token, and for one that takes it from the
/// path.
async fn check_paths(fixture: &JwtFixture) {
    let good_token = first_key().token(&valid_claims());
    for (what, path, reason) in [
        ("both tell", "/authn-jwt/ci/demo/host%2Fapps%2Fweb/authenticate", "CONJ00098E"),
        ("neither tells", "/authn-jwt/url/demo/authenticate", "CONJ00098E"),
        (
            "a group",
            "/authn-jwt/url/demo/group%2Fconjur%2Fauthn-jwt%2Furl%2Fapps/authenticate",
            "CONJ00007E",
        ),
        ("admin", "/authn-jwt/url/demo/admin/authenticate", "CONJ00099E"),
        ("another host", "/authn-jwt/url/demo/host%2Fapps%2Fplain/authenticate", "CONJ00099E"),
        ("no such host", "/authn-jwt/url/demo/host%2Fapps%2Fnobody/authenticate", "CONJ00007E"),
        ("another account", "/authn-jwt/ci/other/authenticate", "CONJ00005E"),
        ("no account", "/authn-jwt/ci/nowhere/authenticate", "CONJ00008E"),
        ("no service", "/authn-jwt/none/demo/authenticate", "CONJ00004E"),
        ("a service inside a service", "/authn-jwt/ci%2Fstatus/demo/authenticate", "CONJ00005E"),
        ("no issuer's keys", "/authn-jwt/no-source/demo/authenticate", "CONJ00122E"),
        ("two of them", "/authn-jwt/two-sources/demo/authenticate", "CONJ00122E"),
        ("keys without TLS", "/authn-jwt/plain-http/demo/authenticate", "https://"),
        ("credentials in the address", "/authn-jwt/userinfo/demo/authenticate", "credentials"),
        ("no CA", "/authn-jwt/bad-ca/demo/authenticate", "ca-cert"),
        ("keys without an issuer", "/authn-jwt/given-no-issuer/demo/authenticate", "CONJ00078E"),
        ("keys that are none", "/authn-jwt/given-broken/demo/authenticate", "CONJ00120E"),
        ("a claim that cannot be", "/authn-jwt/bad-identity/demo/authenticate", "CONJ00117E"),
        ("an alias that cannot be", "/authn-jwt/bad-alias/demo/authenticate", "CONJ00108E"),
        (
            "an enforced claim that cannot be",
            "/authn-jwt/bad-enforced/demo/authenticate",
            "CONJ00105E",
        ),
    ] {
        let reply = fixture.server.post_form(path, format!("jwt={good_token}")).await;
        fixture.server.assert_refused(what, &reply, 401, reason);
    }
    let reply = fixture.try_token("other-ca", &good_token).await;
    fixture.server.assert_refused("another CA", &reply, 502, "TLS");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_failures_get_429_for_that_client_address_only() {
    let server = TestServer::with_settings(|settings| settings.failures_max = 5);
    for _ in 0..5 {
        let reply =
            server.send(&Method::POST, "/authn-jwt/ci/demo/authenticate", &[], "jwt=a.b.c").await;
        assert_eq!(reply.status, StatusCode::UNAUTHORIZED);
    }
    let path = "/authn-jwt/ci/demo/authenticate";
    let reply = server.send(&Method::POST, path, &[], "jwt=a.b.c").await;
    assert_eq!(reply.status, StatusCode::TOO_MANY_REQUESTS);
    let reply = server.send_from("192.0.2.8", &Method::POST, path, &[], "jwt=a.b.c").await;
    assert_eq!(reply.status, StatusCode::UNAUTHORIZED);
    // One client that tries many names has to wait, too.
    for at in 0..45 {
        let path = format!("/authn/demo/user-{at}/authenticate");
        server.send(&Method::POST, &path, &[], "x").await;
    }
    let reply = server.send(&Method::POST, "/authn/demo/another/authenticate", &[], "x").await;
    assert_eq!(reply.status, StatusCode::TOO_MANY_REQUESTS);
    server.clock.advance(Duration::from_secs(11));
    let reply = server.send(&Method::POST, "/authn/demo/another/authenticate", &[], "x").await;
    assert_eq!(reply.status, StatusCode::UNAUTHORIZED);
}
