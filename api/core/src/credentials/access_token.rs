//! The format of access tokens: RS256 with RSA-2048, in Conjur's three-field envelope or as a
//! compact JWT.
//!
//! ```text
//! {"protected":"<b64url>","payload":"<b64url>","signature":"<b64url>"}      envelope, padded
//!  protected = {"alg":"RS256","kid":"<hex SHA-256 of the SubjectPublicKeyInfo>"}
//!  payload   = {"iat":N,"sub":"<login>","exp":N[,"aud":"/v1"][,"cidr":[…]][,"groups":["<id>",…]]}
//!  signature = RS256 over protected "." payload
//! ```
//! A child token, and a token from a session key, also has `"parents":["<hex revocation id>",…]`. Releases that cannot
//! check these refuse it.
//! The same holds for `"inc":N,"key":N`, the [`Provenance`], which tokens have once all members know it.
//! A token that was obtained with a secret ID has `"sid":"<accessor>"`, and so have its children.
//! A Vault token and its children name their [`LoginSource`] in `"via"`, once all members know that claim.
//! A token from a login with a second factor has `"mfa":true`.
//! The tokens of a rehearsal have `"rehearsal":true`. It has the signing keys of its original, which refuses that claim.
//!
//! Both texts are padded with spaces to a multiple of three bytes, so that base64 needs no padding
//! and the envelope's signature is also valid for the compact JWT. The payload contains no byte
//! that becomes `-` or `_` in base64, because the Go client decodes it with the standard alphabet.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::net::IpAddr;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeyPair as RsaKeyPair;
use aws_lc_rs::signature::{ParsedPublicKey, RSA_PKCS1_SHA256};
use conclave_domain::access::rbac::Subject;
use conclave_domain::model::lease::{LoginMethod, TokenId, TokenLogin};
use conclave_domain::model::pki::acme::records::SpentId;
use conclave_domain::model::records::Credential;
use conclave_domain::model::secret_id::{Accessor, SecretIdKey};
use conclave_domain::rules::mfa;
use conclave_domain::state::State;
use conclave_domain::types::digest::{hex, sha256, unhex};
use conclave_domain::types::id::{AccountName, Id, ResourceKind, RoleId};
use conclave_domain::types::time::Timestamp;
use conclave_outbound::rehearsal;
use http::StatusCode;
use ipnet::IpNet;
use serde_json::Value;

use crate::credentials::login_source::LoginSource;
use crate::error::ApiError;
use crate::wire::base64;

/// Claims that a token may have.
const CLAIMS: [&str; 14] = [
    "inc", "key", "iat", "exp", "sub", "cidr", "groups", "iss", "aud", "jti", "parents", "sid",
    "via", "mfa",
];
/// Lifetime in seconds of a token without `exp`.
const LIFE_WITHOUT_EXPIRY: i64 = 480;
/// Length of an RSA-2048 signature, in bytes.
const SIGNATURE_BYTES: usize = 256;

/// Why a token is refused. The response texts are Conjur's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenError {
    /// There is no token.
    Missing,
    /// It cannot be decoded.
    Malformed,
    /// Unknown key, bad signature, expired, or the wrong algorithm.
    Invalid,
    /// It has unknown claims.
    UnrecognizedClaims,
    /// The client's address is outside the token's `cidr`.
    Address,
}

impl From<TokenError> for ApiError {
    fn from(error: TokenError) -> Self {
        let unauthorized = |text| Self::Text(StatusCode::UNAUTHORIZED, text);
        match error {
            TokenError::Missing => unauthorized("Authorization missing"),
            TokenError::Malformed => unauthorized("Malformed authorization token"),
            TokenError::Invalid => unauthorized("Unauthorized: Invalid token"),
            TokenError::UnrecognizedClaims => unauthorized("token contains unrecognized claims"),
            TokenError::Address => Self::Text(StatusCode::FORBIDDEN, "IP address rejected"),
        }
    }
}

/// A caller: the content of a token whose signature is valid, or the same for another credential.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedToken {
    /// The account whose key signed it.
    pub account: AccountName,
    /// The role: the account with the token's `sub`.
    pub role: RoleId,
    /// The role's id as text.
    pub role_text: String,
    /// The token's `sub`, unchanged.
    pub subject: String,
    /// The incarnation of the role that it was issued to.
    pub incarnation: Option<Timestamp>,
    /// When the API key that the role had at the login was created.
    pub(crate) key_created_at: Option<Timestamp>,
    /// The key that signed it.
    pub(crate) key_id: String,
    /// When it was issued, in seconds.
    pub issued_at: i64,
    /// When it expires, in seconds; it is invalid from this second on.
    pub expires_at: i64,
    /// Its `exp`, which is earlier than `expires_at` once it has been extended.
    pub signed_expires_at: i64,
    /// Addresses it may come from; empty means any.
    pub cidr: Vec<IpNet>,
    /// Groups that an identity provider asserts for the role, while the token lives.
    pub groups: Vec<RoleId>,
    /// The part of the API that it is for; without one, all of it.
    pub audience: Option<String>,
    /// Its `jti`; see [`token_id`].
    pub id: Option<String>,
    /// The id under which the log records its revocation; `None` if it cannot be revoked by itself.
    pub revocation_id: Option<SpentId>,
    /// For a child token, the revocation ids of the tokens that it descends from.
    pub parents: Option<Vec<SpentId>>,
    /// The secret ID of the login, whose revocation invalidates the token.
    pub secret_id: Option<Accessor>,
    /// What the login through Vault's API or the console was made with.
    pub source: Option<LoginSource>,
    /// Whether the login had a second factor.
    pub has_second_factor: bool,
}

/// The id of a token that ends with its role's API key: a random part, and a digest of that and the key.
pub fn token_id(random: &str, credential: &Credential) -> String {
    let digest = sha256(&[random.as_bytes(), &credential.api_key_digest.0].concat());
    format!("{random}.{}", hex(&digest[..16]))
}

impl VerifiedToken {
    /// A caller that has no token; `None` if its account does not exist.
    pub fn of_role(state: &State, role: &RoleId) -> Option<Self> {
        Some(Self {
            account: role.account().clone(),
            role: role.clone(),
            role_text: role.to_string(),
            subject: role.to_login(),
            incarnation: state.incarnation(role),
            key_created_at: None,
            key_id: state.account(role.account())?.signing_key.id.clone(),
            issued_at: 0,
            expires_at: i64::MAX,
            signed_expires_at: i64::MAX,
            cidr: Vec::new(),
            groups: Vec::new(),
            audience: None,
            id: None,
            revocation_id: None,
            parents: None,
            secret_id: None,
            source: None,
            has_second_factor: false,
        })
    }

    /// The ids of which any, once revoked, invalidates the token.
    pub fn revocation_ids(&self) -> impl Iterator<Item = &SpentId> {
        self.parents.iter().flatten().chain(&self.revocation_id)
    }

    /// The id under which the log may extend it. Only a token from a login through Vault's API has one.
    pub fn extension_id(&self) -> Option<TokenId> {
        self.vault_id().filter(|_| self.parents.is_none())
    }

    /// The id of a token from a login through Vault's API, or of a child of one.
    pub fn vault_id(&self) -> Option<TokenId> {
        self.revocation_id.as_ref().filter(|_| self.audience.is_some()).map(|id| TokenId(id.value))
    }

    /// The token that a new lease keeps alive. Leases taken during an extension do not count, or a token could
    /// live forever.
    pub fn lease_token(&self, now: Timestamp) -> Option<TokenId> {
        self.extension_id().filter(|_| now.seconds() < self.signed_expires_at)
    }

    /// Refuses to derive a lease or a child from a token whose password has been replaced. The token itself may remain
    /// valid until it expires.
    pub fn check_password_is_current(&self, state: &State) -> Result<(), ApiError> {
        match &self.source {
            Some(source @ LoginSource::Password(_))
                if *source != LoginSource::password(state, &self.role) =>
            {
                let reason = "the password has changed since the login";
                Err(ApiError::credential(ApiError::UNAUTHENTICATED, reason))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Its login, for the leases that end with it. The token and its password must be valid in this state.
    pub fn login(&self, state: &State) -> TokenLogin {
        let method = match (self.secret_id, &self.source) {
            (Some(accessor), _) => LoginMethod::SecretId(accessor),
            (None, Some(LoginSource::Authenticator { webservice, .. })) => {
                LoginMethod::Authenticator(Box::new(webservice.clone()))
            }
            (None, Some(LoginSource::Password(_))) => LoginMethod::Password,
            (None, Some(LoginSource::Key) | None) => LoginMethod::ApiKey,
        };
        TokenLogin::new(state, self.as_subject(), method, self.has_second_factor)
    }

    /// When it expires in a state that has extended it, in seconds.
    pub fn extended_until(&self, state: &State) -> Option<i64> {
        let until = state.leases().token_extension(self.extension_id()?)?.seconds();
        (until > self.expires_at).then_some(until)
    }

    /// Whether it is valid only while its login is allowed: it was issued for more than the usual number of seconds,
    /// has been extended, or is a child. A child does not record the lifetime of its parents.
    pub fn needs_login_check(&self, usual_seconds: i64) -> bool {
        self.parents.is_some()
            || self.expires_at > self.signed_expires_at
            || self.signed_expires_at.saturating_sub(self.issued_at) > usual_seconds
    }

    /// Whether the role had this API key when the token was issued.
    pub fn is_based_on(&self, credential: &Credential) -> bool {
        match self.id.as_deref().and_then(|id| Some((id, id.split_once('.')?.0))) {
            Some((id, random)) => id == token_id(random, credential),
            None => match self.key_created_at {
                Some(created_at) => created_at == credential.rotated_at,
                // Tokens of earlier releases have neither.
                None => self.issued_at >= credential.rotated_at.seconds(),
            },
        }
    }

    /// Whether it was issued to a role of the same name that has been deleted since.
    pub(crate) fn is_of_earlier_incarnation(&self, state: &State) -> bool {
        state.incarnation(&self.role).is_some_and(|current| match self.incarnation {
            Some(claimed) => claimed != current,
            // It was issued before the upgrade. Callers without a token have no time of issue.
            None => (1..current.seconds()).contains(&self.issued_at),
        })
    }

    /// Whether it was obtained with a secret ID that no longer exists.
    pub(crate) fn is_of_revoked_secret_id(&self, state: &State) -> bool {
        self.secret_id.is_some_and(|accessor| {
            state.secret_ids().get(&SecretIdKey { host: self.role.clone(), accessor }).is_none()
        })
    }

    /// Whether its role needs a second factor that the login did not have.
    pub fn lacks_second_factor(&self, state: &State) -> bool {
        self.role.kind() == ResourceKind::User
            && !self.has_second_factor
            && mfa::is_required(state, self.as_subject())
    }

    /// The subject for permission checks.
    pub fn as_subject(&self) -> Subject<'_> {
        Subject { role: &self.role, groups: &self.groups }
    }

    /// Checks expiry and address, at every use.
    pub fn check_expiry_and_address(&self, now: Timestamp, from: IpAddr) -> Result<(), TokenError> {
        // A token from a fast clock would otherwise live longer by as much as that clock was ahead.
        let is_postdated = Timestamp(self.issued_at.saturating_mul(1000)).is_postdated(now);
        if is_postdated || now.seconds() >= self.expires_at {
            return Err(TokenError::Invalid);
        }
        if !self.cidr.is_empty() && !self.cidr.iter().any(|range| range.contains(&from)) {
            return Err(TokenError::Address);
        }
        Ok(())
    }

    /// Whether the key that signed the token is still its account's key.
    pub(crate) fn is_signing_key_active(&self, state: &State) -> bool {
        state.account(&self.account).is_some_and(|account| account.signing_key.id == self.key_id)
    }
}

/// The three parts of a token, decoded.
pub(super) struct TokenParts {
    protected: Vec<u8>,
    pub(super) payload: Vec<u8>,
    signature: Vec<u8>,
}

impl TokenParts {
    /// From `Authorization: Token token="<base64 of the envelope>"`.
    pub(super) fn from_envelope_header(encoded: &[u8]) -> Result<Self, TokenError> {
        let text = base64::decode_lenient(encoded).ok_or(TokenError::Malformed)?;
        let document: HashMap<String, Value> =
            serde_json::from_slice(&text).map_err(|_not_json| TokenError::Malformed)?;
        let part = |name: &str| {
            let text = document.get(name).and_then(Value::as_str).ok_or(TokenError::Invalid)?;
            base64::decode_url(text).ok_or(TokenError::Invalid)
        };
        if document.len() != 3 {
            return Err(TokenError::Invalid);
        }
        Ok(Self {
            protected: part("protected")?,
            payload: part("payload")?,
            signature: part("signature")?,
        })
    }

    /// From `Authorization: Bearer <compact JWT>`.
    pub(super) fn from_compact(text: &[u8]) -> Result<Self, TokenError> {
        let text = std::str::from_utf8(text).map_err(|_foreign| TokenError::Malformed)?;
        let mut parts = text.split('.');
        let mut part = || {
            let text = parts.next().ok_or(TokenError::Malformed)?;
            base64::decode_url(text).ok_or(TokenError::Malformed)
        };
        let decoded = Self { protected: part()?, payload: part()?, signature: part()? };
        if parts.next().is_some() { Err(TokenError::Malformed) } else { Ok(decoded) }
    }

    /// The key id in the header, if the header is one that this server writes.
    pub(super) fn key_id(&self) -> Result<String, TokenError> {
        let header: HashMap<String, Value> =
            serde_json::from_slice(&self.protected).map_err(|_not_json| TokenError::Invalid)?;
        // Only RS256 is accepted, and the key is chosen by its id alone: never by `jwk`, `jku` or
        // `x5u`.
        let only_known = header.keys().all(|name| matches!(name.as_str(), "alg" | "kid" | "typ"));
        if !only_known || header.get("alg").and_then(Value::as_str) != Some("RS256") {
            return Err(TokenError::Invalid);
        }
        let id = header.get("kid").and_then(Value::as_str).ok_or(TokenError::Invalid)?;
        Ok(id.to_owned())
    }

    fn signed_text(&self) -> String {
        format!("{}.{}", base64::encode_url(&self.protected), base64::encode_url(&self.payload))
    }

    /// The same for every form of a token, since it leaves out the signature.
    pub(super) fn revocation_id(&self, account: AccountName) -> SpentId {
        let mut value = [0; 16];
        value.copy_from_slice(&sha256(self.signed_text().as_bytes())[..16]);
        SpentId { account, value }
    }

    /// Verifies the signature over both parts, encoded again.
    pub(super) fn is_signed_by(&self, key: &ParsedPublicKey) -> bool {
        self.signature.len() == SIGNATURE_BYTES
            && key.verify_sig(self.signed_text().as_bytes(), &self.signature).is_ok()
    }
}

/// A token in an `Authorization` header.
pub(super) enum PresentedToken<'a> {
    Envelope(&'a [u8]),
    Compact(&'a [u8]),
}

/// Finds the token in the header; `None` for other schemes.
pub(super) fn parse_authorization(header: &[u8]) -> Option<PresentedToken<'_>> {
    let scheme_end = header.iter().position(u8::is_ascii_whitespace)?;
    let (scheme, rest) = header.split_at(scheme_end);
    let rest = rest.trim_ascii();
    if scheme.eq_ignore_ascii_case(b"bearer") {
        return Some(PresentedToken::Compact(rest));
    }
    if scheme != b"Token" {
        return None;
    }
    let quoted = rest.strip_prefix(b"token=\"")?;
    let end = memchr::memchr(b'"', quoted)?;
    Some(PresentedToken::Envelope(quoted[..end].trim_ascii()))
}

/// Whether a header has a token, in either form.
pub fn is_token(header: &[u8]) -> bool {
    parse_authorization(header).is_some()
}

/// A new token in both forms.
#[derive(Debug)]
pub struct IssuedToken {
    /// The envelope's JSON.
    pub envelope: String,
    /// The compact JWT.
    pub compact: String,
}

/// The incarnations of a role and of its API key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Provenance {
    incarnation: Timestamp,
    key_created_at: Timestamp,
}

impl Provenance {
    /// `None` if [`State::incarnation`] is.
    pub fn of(state: &State, role: &RoleId) -> Option<Self> {
        let key_created_at = state.credential(role).map_or_default(|key| key.rotated_at);
        Some(Self { incarnation: state.incarnation(role)?, key_created_at })
    }
}

/// Optional restrictions and groups of a token.
#[derive(Debug, Clone, Copy, Default)]
pub struct TokenRestrictions<'a> {
    /// What it is issued to.
    pub provenance: Option<Provenance>,
    /// Addresses it may come from; empty means any.
    pub cidr: &'a [IpNet],
    /// Groups that its role belongs to while it lives.
    pub groups: &'a [RoleId],
    /// The part of the API that it is for, and an id that no other token has, so that it can be given
    /// back alone.
    pub audience: Option<(&'a str, &'a str)>,
    /// For a child token, the revocation ids of the tokens that it descends from.
    pub parents: Option<&'a [SpentId]>,
    /// The secret ID of the login.
    pub secret_id: Option<Accessor>,
    /// What the login through Vault's API was made with.
    pub source: Option<&'a LoginSource>,
    /// Whether the login had a second factor.
    pub has_second_factor: bool,
}

/// Header and payload as JSON, each padded to a multiple of three bytes.
pub fn header_and_payload(
    key_id: &str,
    login: &str,
    (issued_at, expires_at): (i64, i64),
    bounds: &TokenRestrictions<'_>,
) -> (Vec<u8>, Vec<u8>) {
    let protected = format!("{{\"alg\":\"RS256\",\"kid\":\"{key_id}\"}}");
    let mut payload = format!("{{\"iat\":{issued_at},\"sub\":\"");
    escape(login, &mut payload);
    let _infallible = write!(payload, "\",\"exp\":{expires_at}");
    if rehearsal::is_active() {
        payload.push_str(",\"rehearsal\":true");
    }
    if let Some(Provenance { incarnation, key_created_at }) = bounds.provenance {
        let _infallible =
            write!(payload, ",\"inc\":{},\"key\":{}", incarnation.0, key_created_at.0);
    }
    if let Some((audience, id)) = bounds.audience {
        payload.push_str(",\"aud\":\"");
        escape(audience, &mut payload);
        payload.push_str("\",\"jti\":\"");
        escape(id, &mut payload);
        payload.push('"');
    }
    if let Some(parents) = bounds.parents {
        let ids: Value = parents.iter().map(|id| hex(&id.value)).collect();
        let _infallible = write!(payload, ",\"parents\":{ids}");
    }
    if let Some(accessor) = bounds.secret_id {
        let _infallible = write!(payload, ",\"sid\":\"{accessor}\"");
    }
    if let Some(source) = bounds.source {
        payload.push_str(",\"via\":\"");
        escape(&source.to_string(), &mut payload);
        payload.push('"');
    }
    if bounds.has_second_factor {
        payload.push_str(",\"mfa\":true");
    }
    for (at, range) in bounds.cidr.iter().enumerate() {
        let start = if at == 0 { ",\"cidr\":[" } else { "," };
        let _infallible = write!(payload, "{start}\"{range}\"");
    }
    payload.push_str(if bounds.cidr.is_empty() { "" } else { "]" });
    for (at, group) in bounds.groups.iter().enumerate() {
        payload.push_str(if at == 0 { ",\"groups\":[\"" } else { ",\"" });
        escape(group.identifier(), &mut payload);
        payload.push('"');
    }
    payload.push_str(if bounds.groups.is_empty() { "}" } else { "]}" });
    (pad_json(protected), pad_json(payload))
}

/// Appends a text to a JSON string, escaping everything that JSON or the standard base64 alphabet
/// cannot take.
fn escape(text: &str, json: &mut String) {
    for unit in text.encode_utf16() {
        match u8::try_from(unit).ok().filter(u8::is_ascii).map(char::from) {
            Some(plain)
                if plain.is_ascii_alphanumeric()
                    || " !#$%'()*+,-./:;=@[]^_`{|}".contains(plain) =>
            {
                json.push(plain);
            }
            _ => {
                let _infallible = write!(json, "\\u{unit:04x}");
            }
        }
    }
}

/// Pads a JSON object with spaces before its closing brace.
fn pad_json(mut text: String) -> Vec<u8> {
    text.pop();
    while text.len() % 3 != 2 {
        text.push(' ');
    }
    text.push('}');
    text.into_bytes()
}

pub(super) fn sign(signer: &RsaKeyPair, protected: &[u8], payload: &[u8]) -> Option<IssuedToken> {
    let mut message = String::with_capacity(1024);
    base64::encode_url_padded(protected, &mut message);
    let dot = message.len();
    message.push('.');
    base64::encode_url_padded(payload, &mut message);
    let mut signature = vec![0; signer.public_modulus_len()];
    signer
        .sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), message.as_bytes(), &mut signature)
        .ok()?;
    let mut padded = String::new();
    base64::encode_url_padded(&signature, &mut padded);
    let envelope = format!(
        "{{\"protected\":\"{}\",\"payload\":\"{}\",\"signature\":\"{padded}\"}}",
        &message[..dot],
        &message[dot + 1..],
    );
    let compact = format!("{message}.{}", padded.trim_end_matches('='));
    Some(IssuedToken { envelope, compact })
}

/// Parses the claims of a token whose signature is valid.
pub fn parse_claims(
    payload: &[u8],
    account: AccountName,
    key_id: String,
) -> Result<VerifiedToken, TokenError> {
    let claims: serde_json::Map<String, Value> =
        serde_json::from_slice(payload).map_err(|_not_json| TokenError::Invalid)?;
    let is_known =
        |name: &str| CLAIMS.contains(&name) || name == "rehearsal" && rehearsal::is_active();
    if claims.keys().any(|name| !is_known(name)) {
        return Err(TokenError::UnrecognizedClaims);
    }
    let issued_at = claims.get("iat").and_then(Value::as_i64).ok_or(TokenError::Invalid)?;
    let expires_at = match claims.get("exp") {
        Some(value) => value.as_i64().ok_or(TokenError::Invalid)?,
        None => issued_at.saturating_add(LIFE_WITHOUT_EXPIRY),
    };
    let subject = claims.get("sub").and_then(Value::as_str).ok_or(TokenError::Invalid)?;
    let cidr = parse_list(claims.get("cidr"), parse_range)?.unwrap_or_default();
    // An empty list would mean "any address", which is not what the token says.
    if claims.contains_key("cidr") && cidr.is_empty() {
        return Err(TokenError::Invalid);
    }
    let role = Id::from_login(&account, subject).map_err(|_no_role| TokenError::Invalid)?;
    let group = |id: &str| Id::new(account.clone(), ResourceKind::Group, id).ok();
    let groups = parse_list(claims.get("groups"), group)?.unwrap_or_default();
    let parent = |id: &str| Some(SpentId { account: account.clone(), value: unhex(id)? });
    let parents = parse_list(claims.get("parents"), parent)?;
    let accessor =
        |claim: &Value| claim.as_str().and_then(Accessor::parse).ok_or(TokenError::Invalid);
    let secret_id = claims.get("sid").map(accessor).transpose()?;
    let parse_source = |claim: &Value| {
        let source = claim.as_str().and_then(|text| LoginSource::parse(&account, text));
        source.ok_or(TokenError::Invalid)
    };
    let source = claims.get("via").map(parse_source).transpose()?;
    let time = |name| {
        claims.get(name).map(|value| value.as_i64().map(Timestamp).ok_or(TokenError::Invalid))
    };
    Ok(VerifiedToken {
        incarnation: time("inc").transpose()?,
        key_created_at: time("key").transpose()?,
        role_text: role.to_string(),
        account,
        role,
        subject: subject.to_owned(),
        key_id,
        issued_at,
        expires_at,
        signed_expires_at: expires_at,
        cidr,
        groups,
        audience: claims.get("aud").and_then(Value::as_str).map(str::to_owned),
        id: claims.get("jti").and_then(Value::as_str).map(str::to_owned),
        revocation_id: None,
        parents,
        secret_id,
        source,
        has_second_factor: claims.get("mfa") == Some(&Value::Bool(true)),
    })
}

/// Parses an optional claim that is a list of strings.
fn parse_list<T>(
    claim: Option<&Value>,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<Vec<T>>, TokenError> {
    let items = |list: &Value| -> Option<Vec<T>> {
        list.as_array()?.iter().map(|item| parse(item.as_str()?)).collect()
    };
    claim.map(|list| items(list).ok_or(TokenError::Invalid)).transpose()
}

fn parse_range(text: &str) -> Option<IpNet> {
    text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}
