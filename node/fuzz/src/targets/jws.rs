//! Signed requests of ACME and their keys: only what was signed verifies, and stored keys can be read again.

use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use conclave_api::parsers::{AcmeKey, SignedRequest};
use serde_json::{Value, json};
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo};

use crate::seeds;
use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "jws",
    seeds,
    dictionary: include_str!("../../dictionaries/jws.json"),
    check,
    memory_bytes_max: 1 << 20,
};

const MAC_KEY: &[u8] = b"fuzz";

/// A request that was really signed.
struct Original {
    body: Value,
    /// `None` for a binding, which has a MAC.
    key: Option<AcmeKey>,
}

static ORIGINALS: LazyLock<Vec<Original>> = LazyLock::new(|| {
    let read = |body: Vec<u8>| {
        let request = SignedRequest::parse(&body).expect("a valid request");
        let key = request.jwk().map(|jwk| AcmeKey::parse(jwk).expect("a valid key"));
        let original = Original { body: serde_json::from_slice(&body).expect("JSON"), key };
        assert!(original.verifies(&request));
        original
    };
    seeds::lines(include_str!("../../seeds/signed_requests.txt")).into_iter().map(read).collect()
});

impl Original {
    /// Whether a request verifies with the key of this one.
    fn verifies(&self, request: &SignedRequest) -> bool {
        self.key
            .as_ref()
            .map_or_else(|| request.has_mac_by(MAC_KEY), |key| request.is_signed_by(key))
    }

    fn part(&self, name: &str) -> &str {
        self.body[name].as_str().expect("each part is a string")
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let body_and_header = |original: &Original| {
        let header = URL_SAFE_NO_PAD.decode(original.part("protected")).expect("base64");
        [original.body.to_string().into_bytes(), header]
    };
    ORIGINALS.iter().flat_map(body_and_header).collect()
}

/// Reads the input as a body, or else as the header of one, since changes of base64 rarely give valid JSON.
fn check(input: &[u8]) -> bool {
    check_body(input) || {
        let (protected, signature) =
            (URL_SAFE_NO_PAD.encode(input), ORIGINALS[0].part("signature"));
        check_body(json!({"protected": protected, "signature": signature}).to_string().as_bytes())
    }
}

fn check_body(body: &[u8]) -> bool {
    let Some(request) = SignedRequest::parse(body) else { return false };
    for original in ORIGINALS.iter().filter(|original| original.verifies(&request)) {
        // The parser skips unknown members, even those that a `Value` cannot hold.
        let Ok(Value::Object(sent)) = serde_json::from_slice(body) else { continue };
        for name in ["protected", "payload"] {
            let part = sent.get(name).and_then(Value::as_str).unwrap_or_default();
            assert_eq!(part, original.part(name), "a changed request verifies");
        }
    }
    if let Some(key) = request.jwk().and_then(AcmeKey::parse) {
        check_key(&key, &request);
    }
    true
}

fn check_key(key: &AcmeKey, request: &SignedRequest) {
    let stored = serde_json::from_str(key.stored()).expect("a stored key is JSON");
    let again = AcmeKey::parse(&stored).expect("a stored key can be read");
    assert_eq!((again.stored(), again.der()), (key.stored(), key.der()));
    assert_eq!(request.is_signed_by(&again), request.is_signed_by(key));
    let (rest, _) = SubjectPublicKeyInfo::from_der(key.der()).expect("the key is valid DER");
    assert!(rest.is_empty());
}
