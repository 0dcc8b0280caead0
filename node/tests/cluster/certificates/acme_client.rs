//! A minimal ACME client (RFC 8555) that signs its requests with ES256.

use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use reqwest::{Method, StatusCode};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::pki::{Chain, Csr};
use crate::fixture::{Client, Response};

pub(super) struct AcmeClient {
    client: Client,
    directory: Value,
    key: EcdsaKeyPair,
    /// Until the client has an account, its requests carry the public key instead.
    account_url: Option<String>,
}

impl AcmeClient {
    /// A client with a new key and no account.
    pub(super) async fn new(client: &Client, directory_path: &str) -> Self {
        let response = client.get(directory_path).send().await;
        Self {
            client: client.clone(),
            directory: response.assert_status(StatusCode::OK).json(),
            key: EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap(),
            account_url: None,
        }
    }

    pub(super) fn account_url(&self) -> &str {
        self.account_url.as_deref().unwrap()
    }

    /// Signs with the key of a certificate, which is sufficient to revoke that certificate.
    pub(super) fn with_certificate_key(self, key_pem: &str) -> Self {
        let der = PrivatePkcs8KeyDer::from_pem_slice(key_pem.as_bytes()).unwrap();
        let key =
            EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, der.secret_pkcs8_der());
        Self { key: key.unwrap(), account_url: None, ..self }
    }

    /// Creates an account. `binding` holds the `kid` and `hmac_key` of an external account binding.
    pub(super) async fn register(&mut self, binding: Option<&Value>) -> Response {
        let url = self.endpoint("newAccount");
        let mut account = json!({ "termsOfServiceAgreed": true });
        if let Some(binding) = binding {
            let secret = URL_SAFE_NO_PAD.decode(binding["hmac_key"].as_str().unwrap()).unwrap();
            let key = hmac::Key::new(hmac::HMAC_SHA256, &secret);
            let header = json!({ "alg": "HS256", "kid": binding["kid"], "url": url });
            account["externalAccountBinding"] =
                jws(&header, &self.jwk().to_string(), |input| hmac::sign(&key, input));
        }
        let response = self.post(url, &account.to_string()).await;
        if response.status.is_success() {
            self.account_url = Some(response.header("location").to_owned());
        }
        response
    }

    /// Orders a certificate for `name`, optionally as the renewal of another one (RFC 9773).
    pub(super) async fn order(&self, name: &str, replaces: Option<&Chain>) -> Response {
        let mut order = json!({ "identifiers": [{ "type": "dns", "value": name }] });
        if let Some(chain) = replaces {
            order["replaces"] = certificate_id(chain).into();
        }
        self.post(self.endpoint("newOrder"), &order.to_string()).await
    }

    pub(super) async fn finalize(&self, order: &Value, csr: &Csr) -> Response {
        let payload = json!({ "csr": URL_SAFE_NO_PAD.encode(csr.der()) });
        self.post(order["finalize"].as_str().unwrap(), &payload.to_string()).await
    }

    /// Finalizes an order that is ready, and downloads its certificate.
    pub(super) async fn complete(&self, order: &Value, csr: &Csr) -> Chain {
        let order = self.finalize(order, csr).await.assert_status(StatusCode::OK).json();
        assert_eq!(order["status"], "valid");
        let response = self.post_as_get(order["certificate"].as_str().unwrap()).await;
        Chain::new(response.assert_status(StatusCode::OK).text(), &csr.key_pem)
    }

    pub(super) async fn revoke(&self, chain: &Chain) -> Response {
        let certificate = URL_SAFE_NO_PAD.encode(chain.leaf_der());
        let payload = json!({ "certificate": certificate, "reason": 1 });
        self.post(self.endpoint("revokeCert"), &payload.to_string()).await
    }

    /// The start of the renewal window that the server suggests (RFC 9773).
    pub(super) async fn renewal_time(&self, chain: &Chain) -> OffsetDateTime {
        let url = format!("{}/{}", self.endpoint("renewalInfo"), certificate_id(chain));
        let response = self.client.get(self.path(&url)).send().await;
        let info = response.assert_status(StatusCode::OK).json();
        OffsetDateTime::parse(info["suggestedWindow"]["start"].as_str().unwrap(), &Rfc3339).unwrap()
    }

    pub(super) async fn post_as_get(&self, url: &str) -> Response {
        self.post(url, "").await
    }

    pub(super) async fn post(&self, url: &str, payload: &str) -> Response {
        let new_nonce = self.path(self.endpoint("newNonce"));
        let response = self.client.request(Method::HEAD, new_nonce).send().await;
        let nonce = response.header("replay-nonce");
        let mut header = json!({ "alg": "ES256", "nonce": nonce, "url": url });
        match &self.account_url {
            Some(account_url) => header["kid"] = account_url.as_str().into(),
            None => header["jwk"] = self.jwk(),
        }
        let body =
            jws(&header, payload, |input| self.key.sign(&SystemRandom::new(), input).unwrap());
        let request = self.client.post(self.path(url)).body(&body.to_string());
        request.header("content-type", "application/jose+json").send().await
    }

    pub(super) fn endpoint(&self, name: &str) -> &str {
        self.directory[name].as_str().unwrap()
    }

    pub(super) fn path<'a>(&self, url: &'a str) -> &'a str {
        url.strip_prefix(self.client.url()).unwrap_or_else(|| panic!("{url} is on another server"))
    }

    fn jwk(&self) -> Value {
        // An uncompressed point is the byte 4 followed by both coordinates.
        let (x, y) = self.key.public_key().as_ref()[1..].split_at(32);
        let (x, y) = (URL_SAFE_NO_PAD.encode(x), URL_SAFE_NO_PAD.encode(y));
        json!({ "kty": "EC", "crv": "P-256", "x": x, "y": y })
    }
}

/// The identifier of a certificate in RFC 9773.
pub(super) fn certificate_id(chain: &Chain) -> String {
    let key_id = URL_SAFE_NO_PAD.encode(chain.authority_key_id());
    format!("{key_id}.{}", URL_SAFE_NO_PAD.encode(chain.leaf().raw_serial()))
}

/// A JSON Web Signature in the flattened serialization.
fn jws<S: AsRef<[u8]>>(header: &Value, payload: &str, sign: impl FnOnce(&[u8]) -> S) -> Value {
    let protected = URL_SAFE_NO_PAD.encode(header.to_string());
    let payload = URL_SAFE_NO_PAD.encode(payload);
    let signature = URL_SAFE_NO_PAD.encode(sign(format!("{protected}.{payload}").as_bytes()));
    json!({ "protected": protected, "payload": payload, "signature": signature })
}
