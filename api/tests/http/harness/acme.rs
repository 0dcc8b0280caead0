//! A minimal ACME client: it registers an account and signs requests.

use std::sync::Arc;

use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::{Reply, TestServer};

/// The address that clients register from.
const HOME: &str = "10.1.0.1";
const ORIGIN: &str = "https://localhost";

pub(crate) struct AcmeClient {
    key: EcdsaKeyPair,
    /// The ID of its account.
    pub(crate) id: String,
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
    pub(crate) fn unregistered() -> Self {
        Self { key: new_key(), id: "unknown".to_owned() }
    }

    /// Registers for the host `app` of an account.
    pub(crate) async fn register(server: &TestServer, account: &str) -> Self {
        let (admin, uri) =
            (format!("{account}/admin"), format!("/acme/{account}/bindings?host=app"));
        let binding = server.send_as(&admin, &Method::POST, &uri, "").await.json();
        let mut client = Self::unregistered();
        let reply = client.register_with(server, account, &binding).await;
        assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
        client
    }

    pub(crate) async fn register_with(
        &mut self,
        server: &TestServer,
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
        let reply = self.post(server, HOME, &path, &payload.to_string()).await;
        if reply.status == StatusCode::CREATED {
            reply.header("location").rsplit('/').next().unwrap().clone_into(&mut self.id);
        }
        reply
    }

    pub(crate) fn replace_key(&mut self) {
        self.key = new_key();
    }

    pub(crate) async fn deactivate(&self, server: &TestServer) -> Reply {
        let path = format!("/acme/demo/internal/web/account/{}", self.id);
        self.post(server, HOME, &path, r#"{"status": "deactivated"}"#).await
    }

    pub(crate) async fn send_example(
        &self,
        server: &TestServer,
        from: &str,
        route: &str,
        path: &str,
    ) -> Reply {
        let path = path.replace("/account/1", &format!("/account/{}", self.id));
        let payload =
            if route == "acme.new_account" { r#"{"onlyReturnExisting": true}"# } else { "" };
        self.post(server, from, &path, payload).await
    }

    fn jwk(&self) -> Value {
        let point = self.key.public_key().as_ref();
        let [x, y] = [&point[1..33], &point[33..]].map(|half| URL_SAFE_NO_PAD.encode(half));
        json!({ "kty": "EC", "crv": "P-256", "x": x, "y": y })
    }

    async fn post(&self, server: &TestServer, from: &str, path: &str, payload: &str) -> Reply {
        let base = path.split_inclusive('/').take(5).collect::<String>();
        let uri = format!("{base}new-nonce");
        let nonce = server.send_unlisted(from, Arc::default(), &Method::GET, &uri, &[], "").await;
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
        server.send_unlisted(from, Arc::default(), &Method::POST, path, &headers, body).await
    }
}
