//! A minimal ACME client: it registers an account and signs requests.

use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::fixture::{Fixture, HOME};
use crate::harness::Reply;

const ORIGIN: &str = "https://localhost";

pub(super) struct AcmeClient {
    key: EcdsaKeyPair,
    /// The ID of its account.
    pub(super) id: String,
}

fn new_key() -> EcdsaKeyPair {
    EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap()
}

fn jws(header: &Value, payload: &str, sign: impl Fn(&[u8]) -> Vec<u8>) -> Value {
    let [protected, payload] =
        [&header.to_string(), payload].map(|text| URL_SAFE_NO_PAD.encode(text));
    let signature = URL_SAFE_NO_PAD.encode(sign(format!("{protected}.{payload}").as_bytes()));
    json!({ "protected": protected, "payload": payload, "signature": signature })
}

impl AcmeClient {
    pub(super) fn unregistered() -> Self {
        Self { key: new_key(), id: "unknown".to_owned() }
    }

    /// Registers for the host `app` of an account.
    pub(super) async fn register(fixture: &Fixture<'_>, account: &str) -> Self {
        let (admin, uri) =
            (format!("{account}/admin"), format!("/acme/{account}/bindings?host=app"));
        let binding = fixture.server.send_as(&admin, &Method::POST, &uri, "").await.json();
        let mut client = Self::unregistered();
        let reply = client.register_with(fixture, account, &binding).await;
        assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
        client
    }

    pub(super) async fn register_with(
        &mut self,
        fixture: &Fixture<'_>,
        account: &str,
        binding: &Value,
    ) -> Reply {
        let mac_key = URL_SAFE_NO_PAD.decode(binding["hmac_key"].as_str().unwrap()).unwrap();
        let mac_key = hmac::Key::new(hmac::HMAC_SHA256, &mac_key);
        let path = format!("/acme/{account}/internal/web/new-account");
        let header =
            json!({ "alg": "HS256", "kid": binding["kid"], "url": format!("{ORIGIN}{path}") });
        let sign = |text: &[u8]| hmac::sign(&mac_key, text).as_ref().to_vec();
        let payload =
            json!({ "externalAccountBinding": jws(&header, &self.jwk().to_string(), sign) });
        let reply = self.post(fixture, HOME, &path, &payload.to_string()).await;
        if reply.status == StatusCode::CREATED {
            reply.header("location").rsplit('/').next().unwrap().clone_into(&mut self.id);
        }
        reply
    }

    pub(super) fn replace_key(&mut self) {
        self.key = new_key();
    }

    pub(super) async fn deactivate(&self, fixture: &Fixture<'_>) -> Reply {
        let path = format!("/acme/demo/internal/web/account/{}", self.id);
        self.post(fixture, HOME, &path, r#"{"status": "deactivated"}"#).await
    }

    pub(super) async fn send_example(
        &self,
        fixture: &Fixture<'_>,
        from: &str,
        route: &str,
        path: &str,
    ) -> Reply {
        let path = path.replace("/account/1", &format!("/account/{}", self.id));
        let payload =
            if route == "acme.new_account" { r#"{"onlyReturnExisting": true}"# } else { "" };
        self.post(fixture, from, &path, payload).await
    }

    fn jwk(&self) -> Value {
        let point = self.key.public_key().as_ref();
        let [x, y] = [&point[1..33], &point[33..]].map(|half| URL_SAFE_NO_PAD.encode(half));
        json!({ "kty": "EC", "crv": "P-256", "x": x, "y": y })
    }

    async fn post(&self, fixture: &Fixture<'_>, from: &str, path: &str, payload: &str) -> Reply {
        let base = path.split_inclusive('/').take(5).collect::<String>();
        let nonce = fixture.send(from, &Method::GET, &format!("{base}new-nonce"), &[], "").await;
        let mut header = json!({
            "alg": "ES256", "nonce": nonce.header("replay-nonce"), "url": format!("{ORIGIN}{path}"),
        });
        if path.ends_with("/new-account") {
            header["jwk"] = self.jwk();
        } else {
            header["kid"] = format!("{ORIGIN}{base}account/{}", self.id).into();
        }
        let sign =
            |text: &[u8]| self.key.sign(&SystemRandom::new(), text).unwrap().as_ref().to_vec();
        let headers = [("content-type", "application/jose+json")];
        let body = jws(&header, payload, sign).to_string();
        fixture.send(from, &Method::POST, path, &headers, body).await
    }
}
