//! Verifies signed tokens (JWT, RFC 7519) of other issuers: the signature by a key of the issuer
//! and an allowed algorithm, then times, issuer and audience. Pure: keys and time are passed in.
//!
//! Keys that a token itself names (`jku`, `jwk`, `x5u`, `x5c`) are ignored.

use std::borrow::Cow;

use conclave_api_core::wire::base64;
use conclave_domain::types::time::Timestamp;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde_json::{Map, Value};

/// Largest token that is read, in bytes.
pub const TOKEN_BYTES_MAX: usize = 32 << 10;
/// Limit of keys in one set.
const KEYS_MAX: usize = 128;
/// How far the issuer's clock may be ahead, in seconds, for `nbf` and `iat`.
const CLOCK_SKEW_SECONDS_MAX: f64 = 10.0;
/// Algorithms for RSA keys.
const RSA_ALGORITHMS: [Algorithm; 6] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
];
/// Algorithms for the other keys, by type and curve.
const CURVE_ALGORITHMS: [(&str, &str, Algorithm); 3] = [
    ("EC", "P-256", Algorithm::ES256),
    ("EC", "P-384", Algorithm::ES384),
    ("OKP", "Ed25519", Algorithm::EdDSA),
];

/// The claims of a token.
pub(crate) type Claims = Map<String, Value>;

/// Why a token is not valid. The text starts with its code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum JwtError {
    /// The token has expired.
    Expired,
    /// Anything else.
    Invalid(Cow<'static, str>),
}

impl JwtError {
    pub(crate) fn new(reason: impl Into<Cow<'static, str>>) -> Self {
        Self::Invalid(reason.into())
    }
}

/// Which of the issuer's keys can verify a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyChoice {
    /// Those that its header names, as in Conjur.
    ById,
    /// All of them, as with Vault's static keys, which have no IDs.
    Any,
}

/// A well-formed token whose signature is not verified yet.
pub(crate) struct UnverifiedToken<'a> {
    text: &'a str,
    /// The id of the key that signed it (`kid`). It can be empty with [`KeyChoice::Any`].
    pub(crate) key_id: String,
    choice: KeyChoice,
    algorithm: Algorithm,
}

impl<'a> UnverifiedToken<'a> {
    /// Checks the form and the header.
    pub(crate) fn parse(text: &'a str, choice: KeyChoice) -> Result<Self, JwtError> {
        check_form(text)?;
        let header = jsonwebtoken::decode_header(text).map_err(|_| header_error(text))?;
        let is_taken = RSA_ALGORITHMS.contains(&header.alg)
            || CURVE_ALGORITHMS.iter().any(|(_, _, algorithm)| *algorithm == header.alg);
        if !is_taken {
            let reason = format!("CONJ00035E Tokens signed with {:?} are not accepted", header.alg);
            return Err(JwtError::new(reason));
        }
        // Critical header fields must be understood, and none is supported.
        if header.crit.is_some() || header.enc.is_some() || header.zip.is_some() {
            return Err(JwtError::new("CONJ00035E The token's header has unsupported fields"));
        }
        let key_id = header.kid.unwrap_or_default();
        if key_id.is_empty() && choice == KeyChoice::ById {
            return Err(JwtError::new("CONJ00035E The token's header has no key ID (kid)"));
        }
        Ok(Self { text, key_id, choice, algorithm: header.alg })
    }

    /// The claims without a verified signature, only to explain why a token is refused.
    pub(crate) fn unverified_claims(&self) -> Option<Claims> {
        unverified_claims(self.text).ok()
    }

    /// The claims, if one of the chosen keys verifies the signature.
    pub(crate) fn verify(&self, keys: &KeySet) -> Result<Claims, JwtError> {
        let mut validation = Validation::new(self.algorithm);
        // `check` validates the claims, with the caller's clock.
        validation.required_spec_claims.clear();
        validation.validate_exp = false;
        validation.validate_nbf = false;
        validation.validate_aud = false;
        let is_chosen =
            |key: &&VerificationKey| self.choice == KeyChoice::Any || key.id == self.key_id;
        let mut chosen = keys.keys.iter().filter(is_chosen).peekable();
        if chosen.peek().is_none() {
            return Err(JwtError::new("CONJ00035E The issuer has no key with the token's kid"));
        }
        let mut is_too_short = false;
        for key in chosen.filter(|key| key.algorithms.contains(&self.algorithm)) {
            is_too_short |= key.is_too_short;
            if let Ok(token) = jsonwebtoken::decode::<Claims>(self.text, &key.verifier, &validation)
            {
                return Ok(token.claims);
            }
        }
        Err(JwtError::new(if is_too_short {
            "CONJ00035E The token's signature cannot be verified, and the issuer has an RSA key of \
             fewer than 2048 bits; replace that key"
        } else {
            "CONJ00035E The token's signature or claims cannot be verified"
        }))
    }
}

const MALFORMED: &str = "CONJ00077E The request does not contain a well-formed JWT";

/// Accepts only the compact form, so that no other parser can find different claims in the text.
fn check_form(text: &str) -> Result<(), JwtError> {
    if text.is_empty() {
        return Err(JwtError::new("CONJ00085E The token is empty"));
    }
    let is_part = |part: &str| {
        let is_one = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        !part.is_empty() && part.bytes().all(is_one)
    };
    if text.split('.').count() != 3 || !text.split('.').all(is_part) {
        return Err(JwtError::new(MALFORMED));
    }
    Ok(())
}

/// The claims of a token. They prove nothing until the token is verified.
pub(crate) fn unverified_claims(text: &str) -> Result<Claims, JwtError> {
    check_form(text)?;
    let bytes = text.split('.').nth(1).and_then(base64::decode_url);
    let claims = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    claims.ok_or(JwtError::new(MALFORMED))
}

/// The required issuer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExpectedIssuer<'a> {
    Named(&'a str),
    /// The provider that the keys are from, by its own name for itself.
    Provider,
    /// Any issuer whose keys verify the token.
    Any,
}

/// Why a header cannot be decoded: usually an unknown algorithm.
fn header_error(token: &str) -> JwtError {
    let header = token.split('.').next().and_then(base64::decode_url);
    let header: Option<Value> = header.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    let algorithm = header.as_ref().and_then(|header| header.get("alg")?.as_str());
    match algorithm {
        Some(name) => {
            JwtError::new(format!("CONJ00035E Tokens signed with {name:?} are not accepted"))
        }
        None => JwtError::new("CONJ00035E The token's header cannot be decoded"),
    }
}

/// What the registered claims of a token must be.
pub(crate) struct ExpectedClaims<'a> {
    pub(crate) issuer: ExpectedIssuer<'a>,
    /// Whether a token without an issuer is refused.
    pub(crate) issuer_required: bool,
    /// The required audience, or a list separated by commas; `None` accepts every audience.
    pub(crate) audience: Option<&'a str>,
    /// The current time.
    pub(crate) now: Timestamp,
}

impl ExpectedClaims<'_> {
    /// Checks all of them.
    pub(crate) fn check(&self, claims: &Claims) -> Result<(), JwtError> {
        self.check_each(claims).into_iter().try_for_each(|(_claim, outcome)| outcome)
    }

    /// The result of each claim, in the order of the checks.
    pub(crate) fn check_each(&self, claims: &Claims) -> [(&'static str, Result<(), JwtError>); 5] {
        [
            ("exp", self.check_expiry(claims)),
            ("nbf", self.check_not_in_future("nbf", claims)),
            ("iat", self.check_not_in_future("iat", claims)),
            ("iss", self.check_issuer(claims)),
            ("aud", self.check_audience(claims)),
        ]
    }

    fn now_seconds(&self) -> f64 {
        #[expect(clippy::cast_precision_loss, reason = "milliseconds of this age fit a double")]
        let now = self.now.0 as f64 / 1000.0;
        now
    }

    fn check_expiry(&self, claims: &Claims) -> Result<(), JwtError> {
        let expires = numeric_date(claims, "exp")?.ok_or_else(|| missing_claim("exp"))?;
        if self.now_seconds() >= expires { Err(JwtError::Expired) } else { Ok(()) }
    }

    fn check_not_in_future(&self, name: &str, claims: &Claims) -> Result<(), JwtError> {
        let latest = self.now_seconds() + CLOCK_SKEW_SECONDS_MAX;
        if numeric_date(claims, name)?.is_some_and(|at| at > latest) {
            return Err(JwtError::new(format!("CONJ00035E The claim '{name}' is in the future")));
        }
        Ok(())
    }

    fn check_issuer(&self, claims: &Claims) -> Result<(), JwtError> {
        match (claims.get("iss"), self.issuer) {
            (_, ExpectedIssuer::Any) => Ok(()),
            (Some(Value::String(issuer)), ExpectedIssuer::Named(named)) if issuer == named => {
                Ok(())
            }
            (Some(_), _) => Err(JwtError::new(
                "CONJ00035E The token issuer does not match the configured issuer",
            )),
            (None, _) if self.issuer_required => Err(missing_claim("iss")),
            (None, _) => Ok(()),
        }
    }

    fn check_audience(&self, claims: &Claims) -> Result<(), JwtError> {
        let Some(audience) = self.audience else { return Ok(()) };
        let is_one =
            |one: &str| one == audience || audience.split(',').any(|part| part.trim() == one);
        let is_meant = match claims.get("aud") {
            None => return Err(missing_claim("aud")),
            Some(Value::String(one)) => is_one(one),
            Some(Value::Array(all)) => all.iter().filter_map(Value::as_str).any(is_one),
            Some(_) => false,
        };
        if is_meant {
            Ok(())
        } else {
            Err(JwtError::new("CONJ00035E The token audience does not match the expected audience"))
        }
    }
}

fn missing_claim(name: &str) -> JwtError {
    JwtError::new(format!("CONJ00091E The token has no claim '{name}'"))
}

fn numeric_date(claims: &Claims, name: &str) -> Result<Option<f64>, JwtError> {
    match claims.get(name) {
        None => Ok(None),
        Some(Value::Number(number)) => Ok(number.as_f64().filter(|at| at.is_finite())),
        Some(_) => Err(JwtError::new(format!("CONJ00035E The claim '{name}' is not a valid time"))),
    }
}

/// The keys of an issuer.
#[derive(Default)]
pub(crate) struct KeySet {
    keys: Vec<VerificationKey>,
}

struct VerificationKey {
    id: String,
    /// The algorithms for its type, or the one that the issuer names.
    algorithms: Vec<Algorithm>,
    verifier: DecodingKey,
    /// Whether it is an RSA key that the cryptographic library refuses for its size.
    is_too_short: bool,
}

impl KeySet {
    /// Parses a JWK set (RFC 7517). Unsupported keys are left out.
    pub(crate) fn parse(document: &[u8]) -> Result<Self, &'static str> {
        let document: Value =
            serde_json::from_slice(document).map_err(|_| "it is not valid JSON")?;
        Self::from_value(&document)
    }

    /// As [`KeySet::parse`].
    pub(crate) fn from_value(document: &Value) -> Result<Self, &'static str> {
        let keys =
            document.get("keys").and_then(Value::as_array).ok_or("the 'keys' array is missing")?;
        let is_for_signatures =
            |key: &&Value| key.get("use").is_none_or(|usage| !usage.is_string() || usage == "sig");
        let keys = Self::from_keys(keys.iter().filter(is_for_signatures));
        if keys.keys.is_empty() { Err("it has no supported signing key") } else { Ok(keys) }
    }

    /// The supported keys among these.
    pub(crate) fn from_keys<'a>(keys: impl Iterator<Item = &'a Value>) -> Self {
        Self { keys: keys.take(KEYS_MAX).filter_map(parse_key).collect() }
    }

    /// Whether there is a key with this id.
    pub(crate) fn has(&self, id: &str) -> bool {
        self.keys.iter().any(|key| key.id == id)
    }
}

fn parse_key(key: &Value) -> Option<VerificationKey> {
    let text = |name: &str| key.get(name).and_then(Value::as_str);
    let (kind, curve) = (text("kty")?, text("crv").unwrap_or_default());
    let mut algorithms = match kind {
        "RSA" => RSA_ALGORITHMS.to_vec(),
        _ => CURVE_ALGORITHMS
            .iter()
            .filter(|by| (by.0, by.1) == (kind, curve))
            .map(|by| by.2)
            .collect(),
    };
    if let Some(named) = text("alg") {
        algorithms.retain(|algorithm| {
            named == format!("{algorithm:?}") || (curve, named) == ("Ed25519", "Ed25519")
        });
    }
    algorithms.first()?;
    let verifier = match kind {
        "RSA" => DecodingKey::from_rsa_components(text("n")?, text("e")?),
        "EC" => DecodingKey::from_ec_components(text("x")?, text("y")?),
        _ => DecodingKey::from_ed_components(text("x")?),
    };
    let is_too_short = text("n").and_then(base64::decode_url).is_some_and(|n| n.len() < 2048 / 8);
    Some(VerificationKey {
        id: text("kid")?.to_owned(),
        algorithms,
        verifier: verifier.ok()?,
        is_too_short,
    })
}
