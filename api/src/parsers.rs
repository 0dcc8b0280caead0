//! The parsers of requests with plain arguments and results, for the fuzz targets in `node/fuzz`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use conclave_api_core::acme::jws::{Jws, PublicKey};
use conclave_api_core::credentials::access_token::{self, TokenRestrictions, VerifiedToken};
use conclave_api_core::credentials::token_service::TokenService;
use conclave_api_core::request::body_params;
use conclave_api_core::wire::query::{self, Query};
use conclave_api_core::wire::{json, path};
use conclave_api_types::file_writer::{Format, Style};
use conclave_domain::types::id::{AccountName, RoleId};
use conclave_domain::types::time::Timestamp;
use ipnet::IpNet;
use serde_json::{Map, Value};

use crate::routes::edge::record::Reporter;
use crate::routes::vault::aws_login;
use crate::secret_files::read::{format_of, read};

/// The names and values in a query or form; `None` if there are too many.
pub fn query_pairs(text: &str) -> Option<Vec<(String, String)>> {
    let query = Query::parse(text);
    query.check_size().ok()?;
    Some(query.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

/// The items of a comma-separated parameter.
pub fn query_items(text: &str, name: &str) -> Vec<String> {
    Query::parse(text).items(name)
}

/// A secret value of a form.
pub fn secret_form_value(form: &[u8], name: &str) -> Option<String> {
    query::secret_form_value(form, name).map(|value| value.to_string())
}

/// The decoded segments of a path.
pub fn path_segments(text: &str) -> Option<Vec<String>> {
    path::split(text).into_iter().map(|segment| Some(path::decode(segment)?.into_owned())).collect()
}

/// The names and values in a JSON body that is read as a form; `None` if it exceeds a limit.
pub fn json_pairs(body: &Value) -> Option<Vec<(String, String)>> {
    let mut pairs = Vec::new();
    body_params::flatten("", body, 0, &mut pairs).ok()?;
    Some(pairs)
}

/// A value as it is written in responses.
pub fn json_response(value: &Value) -> Vec<u8> {
    json::to_vec(value)
}

/// The keys and values of a file in the format that its name selects.
pub fn read_secret_file(
    name: &str,
    expands: bool,
    bytes: &[u8],
) -> Option<BTreeMap<String, String>> {
    let entries = read(name, format_of(name), expands, bytes).ok()?.into_iter();
    Some(entries.map(|(key, entry)| (key, entry.value.as_str().to_owned())).collect())
}

/// An export in dotenv format; `None` if that omits a key.
pub fn write_dotenv(values: &BTreeMap<String, String>) -> Option<String> {
    write_secret_file(Format::Dotenv, values)
}

/// An export in JSON format.
pub fn write_json(values: &BTreeMap<String, String>) -> Option<String> {
    write_secret_file(Format::Json, values)
}

fn write_secret_file(format: Format, values: &BTreeMap<String, String>) -> Option<String> {
    let pairs = values.iter().map(|(key, value)| (key.as_str(), value.as_bytes()));
    let written = format.write(Style::Plain, pairs);
    (written.count == values.len()).then(|| written.text.as_str().to_owned())
}

/// The audit record of an edge, as a member adds it to the chain.
pub fn edge_record(edge: &RoleId, text: &str, now: Timestamp) -> String {
    Reporter { edge, member: "member".to_owned(), times: Timestamp(0)..=now }.rewrite(1, text)
}

/// The host that is asked to verify the fields of Vault's AWS login; `None` if they are refused before that.
pub fn aws_login_destination(fields: Map<String, Value>, now: Timestamp) -> Option<String> {
    let request = aws_login::signed_request(&fields.into()).ok()??;
    conclave_authn::destination_of_post(&request.headers, now)
}

/// The claims of an access token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claims {
    /// The role that it stands for.
    pub role: RoleId,
    /// When it was issued and when it expires, in seconds.
    pub lifetime: (i64, i64),
    /// Addresses it may come from.
    pub cidr: Vec<IpNet>,
    /// Groups that an identity provider asserts.
    pub groups: Vec<RoleId>,
    /// Its audience and id, if it has both.
    pub audience: Option<(String, String)>,
}

impl Claims {
    fn of(token: VerifiedToken) -> Self {
        Self {
            role: token.role,
            lifetime: (token.issued_at, token.expires_at),
            cidr: token.cidr,
            groups: token.groups,
            audience: token.audience.zip(token.id),
        }
    }

    /// Parses a payload, without a signature.
    pub fn parse(payload: &[u8], account: AccountName) -> Option<Self> {
        access_token::parse_claims(payload, account, String::new()).ok().map(Self::of)
    }

    /// Verifies an `Authorization` header. `key` is the account's public key, in DER.
    pub fn verify(
        header: &[u8],
        account: AccountName,
        key: &[u8],
        now: Timestamp,
        from: IpAddr,
    ) -> Option<Self> {
        let tokens = TokenService::new(0, 0).ok()?;
        let token = tokens.check_signature(header, now, |_| Some((account, key.to_vec()))).ok()?;
        token.check_expiry_and_address(now, from).ok()?;
        Some(Self::of(VerifiedToken::clone(&token)))
    }

    /// The payload of a token with these claims.
    pub fn payload(&self) -> Vec<u8> {
        let audience = self.audience.as_ref().map(|(name, id)| (name.as_str(), id.as_str()));
        let restrictions = TokenRestrictions {
            cidr: &self.cidr,
            groups: &self.groups,
            audience,
            ..TokenRestrictions::default()
        };
        access_token::header_and_payload("", &self.role.to_login(), self.lifetime, &restrictions).1
    }
}

/// A signed request of ACME.
pub struct SignedRequest(Jws);

impl SignedRequest {
    /// Parses a body, without verifying it.
    pub fn parse(body: &[u8]) -> Option<Self> {
        Jws::parse(body).ok().map(Self)
    }

    /// The key in its header.
    pub fn jwk(&self) -> Option<&Value> {
        self.0.header.jwk.as_ref()
    }

    /// Whether the signature is by this key.
    pub fn is_signed_by(&self, key: &AcmeKey) -> bool {
        self.0.verify(&key.0).is_ok()
    }

    /// Whether the signature is a MAC with this key.
    pub fn has_mac_by(&self, key: &[u8]) -> bool {
        self.0.verify_mac(key).is_ok()
    }
}

/// The public key of an ACME account.
pub struct AcmeKey(PublicKey);

impl AcmeKey {
    /// Parses a JSON Web Key.
    pub fn parse(jwk: &Value) -> Option<Self> {
        PublicKey::from_jwk(jwk).ok().map(Self)
    }

    /// The JSON Web Key as the state has it.
    pub fn stored(&self) -> &str {
        &self.0.stored.jwk
    }

    /// The key in the form of certificates.
    pub fn der(&self) -> &[u8] {
        &self.0.der
    }
}
