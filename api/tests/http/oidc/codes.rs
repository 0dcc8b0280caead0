//! Logins with authorization codes: the list of providers, logins that succeed, and everything that
//! is refused.

use std::time::Duration;

use aws_lc_rs::digest;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::{OidcCodeFixture, REDIRECT, parse_query, token_endpoint_response};
use crate::harness::{NOW, Reply};
use crate::mocks::issuer::{MockIssuer, MockResponse, keys};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn login_url_from_the_provider_list_leads_to_a_token() {
    let fixture = OidcCodeFixture::new().await;
    let all = fixture.providers().await;
    // Services for ID tokens only, and disabled ones, are not listed.
    let [entry] = &all[..] else { panic!("{all:?}") };
    assert_eq!(
        (&entry["service_id"], &entry["name"], &entry["type"]),
        (&json!("idp"), &json!("idp"), &json!("authn-oidc"))
    );
    let uri = entry["redirect_uri"].as_str().unwrap();
    let (address, query) = uri.split_once('?').unwrap();
    assert_eq!(address, format!("{}/auth", fixture.issuer.url));
    assert!(uri.contains("scope=openid%20email%20profile&"), "{uri}");
    let query = parse_query(query);
    for (name, value) in [
        ("client_id", "conclave app"),
        ("response_type", "code"),
        ("scope", "openid email profile"),
        ("code_challenge_method", "S256"),
        ("redirect_uri", REDIRECT),
        ("nonce", entry["nonce"].as_str().unwrap()),
        ("state", entry["state"].as_str().unwrap()),
    ] {
        assert_eq!(query[name], value, "{name}");
    }
    let is_hex = |text: &str| text.len() == 50 && text.bytes().all(|b| b.is_ascii_hexdigit());
    for name in ["nonce", "code_verifier", "state"] {
        assert!(is_hex(entry[name].as_str().unwrap()), "{name}");
    }
    let verifier = entry["code_verifier"].as_str().unwrap();
    let proof = digest::digest(&digest::SHA256, verifier.as_bytes());
    assert_eq!(query["code_challenge"], URL_SAFE_NO_PAD.encode(proof));
    assert!(!uri.contains(verifier), "the URL contains the verifier");
    // Every request gets new values.
    let again = fixture.providers().await.remove(0);
    for name in ["nonce", "code_verifier", "state"] {
        assert_ne!(entry[name], again[name], "{name}");
    }

    let reply = fixture.log_in_with_claims(&json!({})).await;
    let record = fixture.server.last_record();
    assert_eq!(reply.status, StatusCode::OK, "{record}");
    assert_eq!(record["user"], "demo:user:alice");
    // One hour by default.
    let life = |reply: &Reply| {
        let payload = reply.json()["payload"].as_str().unwrap().to_owned();
        let payload: Value = serde_json::from_slice(
            &URL_SAFE_NO_PAD
                .decode(payload.trim_end_matches('=').replace('+', "-").replace('/', "_"))
                .unwrap(),
        )
        .unwrap();
        payload["exp"].as_i64().unwrap() - payload["iat"].as_i64().unwrap()
    };
    assert_eq!(life(&reply), 3600);
    fixture.set_variable("idp", "token-ttl", "PT2H30M").await;
    fixture.set_variable("idp", "name", "Acme").await;
    fixture.set_variable("idp", "provider-scope", "groups").await;
    let several = json!({"aud": ["other", "conclave app"], "azp": "conclave app"});
    let reply = fixture.log_in_with_claims(&several).await;
    assert_eq!((reply.status, life(&reply)), (StatusCode::OK, 9000));
    let entry = fixture.providers().await.remove(0);
    assert_eq!(entry["name"], "Acme");
    assert!(entry["redirect_uri"].as_str().unwrap().contains("openid%20email%20profile%20groups&"));
    // On a follower that did not start the login: no state is stored for it.
    let login = fixture.start_login().await;
    fixture.log_in_at_provider("good-code", &login, &json!({}));
    fixture.server.become_follower_without_leader();
    let reply = fixture.authenticate_with_code("good-code", &login.nonce, &login.verifier).await;
    assert_eq!(reply.status, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_codes_nonces_and_verifiers_are_refused() {
    let fixture = OidcCodeFixture::new().await;
    check_parameters(&fixture).await;
    check_codes_and_verifiers(&fixture).await;
    check_nonces_and_states(&fixture).await;
    check_claims(&fixture).await;
    check_paths(&fixture).await;
    check_provider_responses(&fixture).await;
    check_login_time(&fixture).await;
    // A provider without a token endpoint.
    let lost = fixture.start_login().await;
    fixture.set_variable("idp", "provider-uri", &format!("{}/elsewhere", fixture.issuer.url)).await;
    let reply = fixture.authenticate_with_code("good-code", &lost.nonce, &lost.verifier).await;
    fixture.server.assert_refused("no provider", &reply, 401, "CONJ00011E");
    fixture.server.assert_refused_logins_at_least(71);
}

/// Requests without all parameters do not reach the provider.
async fn check_parameters(fixture: &OidcCodeFixture) {
    let path = "/authn-oidc/idp/demo/authenticate";
    for (what, query) in [
        ("nothing", ""),
        ("no code", "?nonce=x&code_verifier=y"),
        ("an empty code", "?code=&nonce=x&code_verifier=y"),
        ("no nonce", "?code=x&code_verifier=y"),
        ("a blank nonce", "?code=x&nonce=%20&code_verifier=y"),
        ("no verifier", "?code=x&nonce=y"),
        ("an empty verifier", "?code=x&nonce=y&code_verifier="),
    ] {
        let reply = fixture.get(&format!("{path}{query}")).await;
        fixture.server.assert_refused(what, &reply, 400, "CONJ00009E");
    }
    let reply =
        fixture.get(&format!("{path}?code={}&nonce=x&code_verifier=y", "x".repeat(5000))).await;
    fixture.server.assert_refused("a very long code", &reply, 400, "CONJ00009E");
    assert_eq!(fixture.issuer.request_count("/token"), 0);
}

/// A code counts only with the verifier of its own login.
async fn check_codes_and_verifiers(fixture: &OidcCodeFixture) {
    let login = fixture.start_login().await;
    let reply = fixture.authenticate_with_code("never-given", &login.nonce, &login.verifier).await;
    fixture.server.assert_refused("an unknown code", &reply, 400, "CONJ00133E");
    let other = fixture.start_login().await;
    for (what, verifier) in [
        ("another's verifier", other.verifier.as_str()),
        ("the challenge for the verifier", &login.challenge),
        ("the nonce for the verifier", &login.nonce),
        ("part of the verifier", &login.verifier[..49]),
        ("one of the client's own", "x"),
    ] {
        fixture.log_in_at_provider("good-code", &login, &json!({}));
        let reply = fixture.authenticate_with_code("good-code", &login.nonce, verifier).await;
        fixture.server.assert_refused(
            what,
            &reply,
            400,
            "CONJ00133E The code cannot be exchanged: the server returned 400",
        );
        // The verifier is also checked if the provider does not check it.
        let claims = json!({
            "iss": fixture.issuer.url, "aud": "conclave app", "exp": NOW + 300,
            "nonce": login.nonce, "preferred_username": "alice",
        });
        fixture.issuer.set_response(
            "/token",
            MockResponse::Json(json!({"id_token": keys()[0].token(&claims)})),
        );
        let reply = fixture.authenticate_with_code("good-code", &login.nonce, verifier).await;
        fixture.server.assert_refused(what, &reply, 400, "the code verifier does not match");
        fixture.issuer.set_response("/token", token_endpoint_response(&fixture.codes));
    }
}

/// A code counts only with nonce and state of its own login, and only once.
async fn check_nonces_and_states(fixture: &OidcCodeFixture) {
    let login = fixture.start_login().await;
    let other = fixture.start_login().await;
    fixture.log_in_at_provider("good-code", &login, &json!({}));
    let reply = fixture.authenticate_with_code("good-code", &other.nonce, &login.verifier).await;
    fixture.server.assert_refused(
        "another's nonce",
        &reply,
        401,
        "CONJ00130E The token's nonce does not match",
    );
    fixture.log_in_at_provider("good-code", &login, &json!({}));
    let requests_before = fixture.issuer.request_count("/token");
    let flipped = |at: usize| {
        let mut digits = login.nonce.clone().into_bytes();
        digits[at] = if digits[at] == b'0' { b'1' } else { b'0' };
        String::from_utf8(digits).unwrap()
    };
    for (what, nonce) in [
        ("a nonce of the client's own", "0123456789".repeat(5)),
        ("a nonce that lives longer", flipped(7)),
        ("a nonce with other random bytes", flipped(20)),
        ("a nonce with another tag", flipped(49)),
        ("a nonce in capitals", login.nonce.to_uppercase()),
        ("a nonce that is cut off", login.nonce[..48].to_owned()),
        ("a nonce with more behind it", format!("{}00", login.nonce)),
        ("a nonce that is none", "é".repeat(25)),
    ] {
        let reply = fixture.authenticate_with_code("good-code", &nonce, &login.verifier).await;
        fixture.server.assert_refused(
            what,
            &reply,
            401,
            "CONJ00130E The nonce was not issued by this cluster",
        );
    }
    for (what, state) in
        [("another's state", other.state.as_str()), ("an empty state", ""), ("a state", "x")]
    {
        let reply = fixture.authenticate_with_state(&login, state).await;
        fixture.server.assert_refused(
            what,
            &reply,
            401,
            "CONJ00130E The state parameter does not match",
        );
    }
    // Another service with the same provider and client.
    fixture.configure_service("twin").await;
    let all = fixture.providers().await;
    let twin = all.iter().find(|entry| entry["service_id"] == "twin").unwrap();
    let of = |name: &str| twin[name].as_str().unwrap();
    let reply = fixture.authenticate_with_code("good-code", of("nonce"), of("code_verifier")).await;
    fixture.server.assert_refused("a nonce of another service", &reply, 401, "for this service");
    assert_eq!(
        fixture.issuer.request_count("/token"),
        requests_before,
        "the provider was called for an invalid login"
    );
    assert_eq!(fixture.authenticate_with_state(&login, &login.state).await.status, StatusCode::OK);
    let reply = fixture.authenticate_with_code("good-code", &login.nonce, &login.verifier).await;
    fixture.server.assert_refused("a code a second time", &reply, 400, "CONJ00133E");
}

async fn check_claims(fixture: &OidcCodeFixture) {
    let other = fixture.start_login().await;
    for (what, changes, status, reason) in [
        ("no nonce", json!({"nonce": null}), 401, "nonce does not match"),
        ("a nonce in a list", json!({"nonce": ["x"]}), 401, "nonce does not match"),
        ("an empty nonce", json!({"nonce": ""}), 401, "nonce does not match"),
        (
            "another's nonce",
            json!({"nonce": other.nonce}),
            401,
            "CONJ00130E The token's nonce does not match",
        ),
        ("another audience", json!({"aud": "other"}), 401, "expected audience"),
        ("no audience", json!({"aud": null}), 401, "CONJ00091E"),
        ("several audiences", json!({"aud": ["conclave app", "other"]}), 401, "different client"),
        ("another party", json!({"azp": "other"}), 401, "different client"),
        ("a party that is a list", json!({"azp": ["conclave app"]}), 401, "different client"),
        ("another issuer", json!({"iss": "https://evil.example"}), 401, "configured issuer"),
        ("expired", json!({"exp": NOW - 1}), 401, "CONJ00016E"),
        ("no exp", json!({"exp": null}), 401, "CONJ00091E"),
        ("of tomorrow", json!({"iat": NOW + 86400}), 401, "is in the future"),
        ("no login", json!({"preferred_username": null}), 401, "CONJ00013E"),
        ("an empty login", json!({"preferred_username": " "}), 401, "CONJ00013E"),
        ("a login in a list", json!({"preferred_username": ["alice"]}), 401, "CONJ00013E"),
        ("admin", json!({"preferred_username": "admin"}), 401, "CONJ00017E"),
        ("nobody", json!({"preferred_username": "nobody"}), 400, "CONJ00007E"),
        ("a group", json!({"preferred_username": "group/x"}), 400, "CONJ00007E"),
        ("a host", json!({"preferred_username": "host/job"}), 400, "CONJ00007E"),
        ("from elsewhere", json!({"preferred_username": "fenced"}), 401, "CONJ00003E"),
        ("not entitled", json!({"preferred_username": "unentitled"}), 403, "CONJ00006E"),
    ] {
        let reply = fixture.log_in_with_claims(&changes).await;
        fixture.server.assert_refused(what, &reply, status, reason);
    }
}

async fn check_paths(fixture: &OidcCodeFixture) {
    for (what, path, status, reason) in [
        (
            "not in force",
            "/authn-oidc/off/demo/authenticate?code=x&nonce=y&code_verifier=z",
            400,
            "CONJ00004E",
        ),
        (
            "for tokens only",
            "/authn-oidc/tokens/demo/authenticate?code=x&nonce=y&code_verifier=z",
            401,
            "CONJ00036E",
        ),
        (
            "no account",
            "/authn-oidc/idp/nowhere/authenticate?code=x&nonce=y&code_verifier=z",
            401,
            "CONJ00008E",
        ),
        (
            "another account",
            "/authn-oidc/idp/other/authenticate?code=x&nonce=y&code_verifier=z",
            401,
            "CONJ00005E",
        ),
    ] {
        let reply = fixture.get(path).await;
        fixture.server.assert_refused(what, &reply, status, reason);
    }
}

/// Responses of the provider that are errors or no valid token.
async fn check_provider_responses(fixture: &OidcCodeFixture) {
    let login = fixture.start_login().await;
    // Other responses of the provider.
    let token = |text: &str| MockResponse::Json(json!({"id_token": text}));
    let foreign = keys()[2]
        .sign(&json!({"alg": "RS256", "kid": "first"}), &json!({"iss": fixture.issuer.url}));
    let elsewhere = MockIssuer::start().await;
    let redirect = MockResponse::Redirect(format!("{}/token", elsewhere.url));
    for (says, status, reason) in [
        // The provider does not know the client.
        (MockResponse::Status(401), 400, "the server returned 401"),
        (MockResponse::Status(429), 503, "the server returned 429"),
        (MockResponse::Status(500), 502, "the server returned 500"),
        (redirect, 502, "the server returned 302"),
        (MockResponse::Json(json!([])), 502, "no ID token"),
        (MockResponse::Json(json!({"id_token": 1})), 502, "no ID token"),
        (MockResponse::Json(json!({"access_token": "x"})), 502, "no ID token"),
        (MockResponse::Oversized(300 << 10), 502, "too large"),
        (token("x"), 401, "CONJ00077E"),
        (token(""), 401, "CONJ00085E"),
        (token(&foreign), 401, "CONJ00035E"),
        (MockResponse::Delayed(Duration::from_secs(10), json!({})), 504, "no response within"),
    ] {
        fixture.issuer.set_response("/token", says);
        let reply =
            fixture.authenticate_with_code("good-code", &login.nonce, &login.verifier).await;
        fixture.server.assert_refused(reason, &reply, status, reason);
    }
    assert_eq!(elsewhere.request_count("/token"), 0, "a redirect was followed");
}

/// A login may take up to fifteen minutes.
async fn check_login_time(fixture: &OidcCodeFixture) {
    let late = fixture.start_login().await;
    fixture.log_in_at_provider("good-code", &late, &json!({"exp": NOW + 3600}));
    fixture.issuer.set_response("/token", token_endpoint_response(&fixture.codes));
    fixture.server.clock.advance(Duration::from_mins(15));
    let reply = fixture.authenticate_with_code("good-code", &late.nonce, &late.verifier).await;
    fixture.server.assert_refused(
        "a nonce of long ago",
        &reply,
        401,
        "CONJ00130E The nonce has expired",
    );
    let timely = fixture.start_login().await;
    fixture.log_in_at_provider("good-code", &timely, &json!({"exp": NOW + 3600}));
    fixture.server.clock.advance(Duration::from_secs(15 * 60 - 1));
    let reply = fixture.authenticate_with_code("good-code", &timely.nonce, &timely.verifier).await;
    assert_eq!(reply.status, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn login_gets_503_when_too_many_wait_for_an_oidc_provider() {
    let fixture = OidcCodeFixture::new().await;
    let login = fixture.start_login().await;
    fixture.issuer.set_response("/token", MockResponse::Delayed(Duration::from_secs(1), json!({})));
    let together =
        (0..80).map(|_| fixture.authenticate_with_code("a-code", &login.nonce, &login.verifier));
    let replies = futures::future::join_all(together).await;
    // On a busy machine, an admitted exchange times out before it gets the invalid response.
    let refused = |reply: &&Reply| matches!(reply.status.as_u16(), 502 | 504);
    assert_eq!(replies.iter().filter(refused).count(), 64);
    fixture.server.assert_overloaded(&replies, 16, "waiting for providers");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn misconfigured_oidc_provider_is_not_listed_and_is_reported_in_status() {
    let fixture = OidcCodeFixture::new().await;
    let status = async || fixture.server.authenticator_status("authn-oidc/idp").await.text();
    assert_eq!(status().await, "{\"status\":\"ok\"}");
    assert_eq!(fixture.providers().await.len(), 1);
    for (variable, bad, good, part) in [
        ("token-ttl", "PT6H", "PT1H", "token-ttl"),
        ("token-ttl", "an hour", "PT1H", "token-ttl"),
        ("redirect-uri", "/callback", REDIRECT, "redirect-uri"),
        ("claim-mapping", "1\t2", "preferred_username", "claim-mapping"),
        ("response-type", "token", "code", "response-type"),
        ("provider-uri", "http://localhost", fixture.issuer.url.as_str(), "https://"),
    ] {
        fixture.set_variable("idp", variable, bad).await;
        let text = status().await;
        assert!(text.contains(part), "{variable}: {text}");
        assert_eq!(fixture.providers().await, Vec::<Value>::new(), "{variable}");
        fixture.set_variable("idp", variable, good).await;
        assert_eq!(fixture.providers().await.len(), 1, "{variable}");
    }
    // Providers without a usable authorization endpoint or with another issuer.
    for changes in [
        json!({"authorization_endpoint": null}),
        json!({"authorization_endpoint": "http://localhost/auth"}),
        json!({"authorization_endpoint": "javascript:alert(1)"}),
        json!({"issuer": "https://evil.example"}),
    ] {
        let fixture = OidcCodeFixture::new().await;
        fixture.set_provider_metadata(&changes);
        assert_eq!(fixture.providers().await, Vec::<Value>::new(), "{changes}");
    }
    let reply = fixture.server.send(&Method::GET, "/authn-oidc/nowhere/providers", &[], "").await;
    assert_eq!((reply.status, reply.text().as_str()), (StatusCode::OK, "[]"));
}
