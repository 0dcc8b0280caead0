//! A mock identity provider: signing keys, and an HTTPS server that can answer slowly or wrongly.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::KeyPair as _;
use aws_lc_rs::signature::{
    RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512, RsaEncoding, RsaKeyPair,
};
use axum::Router;
use axum::body::Body;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{Request, Response, StatusCode};
use rustls::sign::CertifiedKey;
use serde_json::{Value, json};

use super::{HttpsServer, serve_https_with};
use crate::harness::pki::ca_and_server_certificate;

/// A key that signs tokens.
pub(crate) struct SigningKey {
    pub(crate) id: &'static str,
    pair: RsaKeyPair,
}

impl SigningKey {
    /// The public key, as in a JWKS document.
    pub(crate) fn jwk(&self) -> Value {
        let n = URL_SAFE_NO_PAD.encode(self.modulus());
        json!({"kty": "RSA", "use": "sig", "kid": self.id, "n": n, "e": "AQAB"})
    }

    /// The modulus, for tests that misuse it as an HMAC key.
    pub(crate) fn modulus(&self) -> Vec<u8> {
        // PKCS#1: two headers and a zero byte, 256 bytes of modulus, and the exponent 65537.
        let der = self.pair.public_key().as_ref();
        assert_eq!((der.len(), &der[265..]), (270, &[2, 3, 1, 0, 1][..]));
        der[9..265].to_vec()
    }

    /// A token with this header and these claims, signed with the header's algorithm.
    pub(crate) fn sign(&self, header: &Value, claims: &Value) -> String {
        self.sign_raw_claims(header, &claims.to_string())
    }

    /// Like [`SigningKey::sign`], with the claims as raw text.
    pub(crate) fn sign_raw_claims(&self, header: &Value, claims: &str) -> String {
        let message = signing_input(header, claims);
        let how: &'static dyn RsaEncoding = match header["alg"].as_str() {
            Some("RS384") => &RSA_PKCS1_SHA384,
            Some("RS512") => &RSA_PKCS1_SHA512,
            _ => &RSA_PKCS1_SHA256,
        };
        let mut signature = vec![0; self.pair.public_modulus_len()];
        let random = aws_lc_rs::rand::SystemRandom::new();
        self.pair.sign(how, &random, message.as_bytes(), &mut signature).unwrap();
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    /// A token of this key with these claims.
    pub(crate) fn token(&self, claims: &Value) -> String {
        self.sign(&json!({"alg": "RS256", "typ": "JWT", "kid": self.id}), claims)
    }
}

/// Header and claims of a token, without the signature.
pub(crate) fn signing_input(header: &Value, claims: &str) -> String {
    let encode = |text: &str| URL_SAFE_NO_PAD.encode(text);
    format!("{}.{}", encode(&header.to_string()), encode(claims))
}

/// Three keys: the current one, the next one, and one of another issuer. They are slow to generate,
/// so all tests share them.
pub(crate) fn keys() -> &'static [SigningKey; 3] {
    static KEYS: OnceLock<[SigningKey; 3]> = OnceLock::new();
    KEYS.get_or_init(|| {
        ["first", "second", "foreign"]
            .map(|id| SigningKey { id, pair: RsaKeyPair::generate(KeySize::Rsa2048).unwrap() })
    })
}

/// The response at a path.
#[derive(Clone)]
pub(crate) enum MockResponse {
    Json(Value),
    Status(u16),
    Redirect(String),
    Oversized(usize),
    Compressed,
    Delayed(Duration, Value),
    Computed(ResponseFn),
    /// Only for requests that accept this media type.
    IfAccepted(&'static str, Value),
}

/// Computes status and document from the `Authorization` header and the body of a request.
pub(crate) type ResponseFn = Arc<dyn Fn(&str, &str) -> (u16, Value) + Send + Sync>;

/// A running server.
pub(crate) struct MockIssuer {
    pub(crate) address: SocketAddr,
    /// `https://localhost:port`.
    pub(crate) url: String,
    /// The CA of its certificate, as PEM.
    pub(crate) ca_pem: String,
    responses: Arc<Mutex<HashMap<String, MockResponse>>>,
    request_counts: Arc<Mutex<HashMap<String, usize>>>,
    _stop: tokio::sync::oneshot::Sender<()>,
}

impl MockIssuer {
    pub(crate) async fn start() -> Self {
        Self::with_certificate(ca_and_server_certificate()).await
    }

    /// A server with this certificate, and with the PEM text that its clients are to trust.
    pub(crate) async fn with_certificate(tls: (String, Arc<CertifiedKey>)) -> Self {
        let responses: Arc<Mutex<HashMap<String, MockResponse>>> = Arc::default();
        let request_counts: Arc<Mutex<HashMap<String, usize>>> = Arc::default();
        let (known, counted) = (responses.clone(), request_counts.clone());
        let router = Router::new().fallback(move |request: Request<Body>| {
            let path = request.uri().path().to_owned();
            *counted.lock().unwrap().entry(path.clone()).or_default() += 1;
            let response = known.lock().unwrap().get(&path).cloned();
            build_response(request, response)
        });
        let HttpsServer { address, url, ca_pem, stop } = serve_https_with(router, tls).await;
        Self { address, url, ca_pem, responses, request_counts, _stop: stop }
    }

    /// Sets the response at a path.
    pub(crate) fn set_response(&self, path: &str, response: MockResponse) {
        self.responses.lock().unwrap().insert(path.to_owned(), response);
    }

    /// Publishes these keys at `/keys`, and the provider metadata that points there.
    pub(crate) fn publish_keys(&self, keys: &[&SigningKey]) {
        let keys: Vec<Value> = keys.iter().map(|key| key.jwk()).collect();
        self.set_response("/keys", MockResponse::Json(json!({"keys": keys})));
        self.set_response(
            "/.well-known/openid-configuration",
            MockResponse::Json(
                json!({"issuer": self.url, "jwks_uri": format!("{}/keys", self.url)}),
            ),
        );
    }

    /// How many requests a path got.
    pub(crate) fn request_count(&self, path: &str) -> usize {
        self.request_counts.lock().unwrap().get(path).copied().unwrap_or_default()
    }
}

async fn build_response(
    request: Request<Body>,
    mock_response: Option<MockResponse>,
) -> Response<Body> {
    let of = |status: u16, body: Body| {
        Response::builder().status(StatusCode::from_u16(status).unwrap()).body(body).unwrap()
    };
    match mock_response {
        None => of(404, Body::empty()),
        Some(MockResponse::Json(value)) => of(200, Body::from(value.to_string())),
        Some(MockResponse::Status(status)) => of(status, Body::from("{}")),
        Some(MockResponse::Redirect(to)) => {
            let mut response = of(302, Body::empty());
            response.headers_mut().insert("location", to.parse().unwrap());
            response
        }
        Some(MockResponse::IfAccepted(kind, value)) => {
            let accepted = request.headers().get("accept").and_then(|value| value.to_str().ok());
            if accepted.is_some_and(|accepted| accepted.contains(kind)) {
                of(200, Body::from(value.to_string()))
            } else {
                of(406, Body::empty())
            }
        }
        Some(MockResponse::Oversized(bytes)) => of(200, Body::from(vec![b' '; bytes])),
        Some(MockResponse::Compressed) => {
            let mut response = of(200, Body::from("{}"));
            response.headers_mut().insert("content-encoding", "gzip".parse().unwrap());
            response
        }
        Some(MockResponse::Computed(judge)) => {
            let header = request.headers().get("authorization").cloned();
            let body = axum::body::to_bytes(request.into_body(), 1 << 16).await.unwrap();
            let header = header.as_ref().map_or("", |value| value.to_str().unwrap());
            let (status, value) = judge(header, std::str::from_utf8(&body).unwrap());
            of(status, Body::from(value.to_string()))
        }
        Some(MockResponse::Delayed(pause, value)) => {
            tokio::time::sleep(pause).await;
            of(200, Body::from(value.to_string()))
        }
    }
}
