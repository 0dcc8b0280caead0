//! Tokens of workloads (JWT-SVID), with keys that sign nothing else. A new key is in the bundle of its CA
//! an hour before it signs.

use std::time::Duration;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use conclave_api_core::pki::port::{CaError, TokenOrder};
use conclave_api_core::pki::token_key_id;
use conclave_domain::model::pki::certificate_command::CertificateCommand;
use conclave_domain::model::pki::issuance::{JwtKey, JwtKeyId};
use conclave_domain::model::pki::records::CaId;
use conclave_domain::state::State;
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_storage::seal::Secret;
use serde_json::json;

use super::spec::has_workloads;
use crate::cluster::{cipher_of, commit, of_declared};
use crate::error::failed;
use crate::port::Node;

/// How long a key signs.
const KEY_LIFE: Duration = Duration::from_hours(24 * 30);
/// How long it is in the bundle before.
const PUBLISHED_BEFORE: Duration = Duration::from_hours(1);
/// Longest life of a token, and so how long a key stays in the bundle after it has signed.
const TOKEN_LIFE_MAX: Duration = Duration::from_hours(1);

/// What is due for the keys of a CA.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum KeyStep {
    /// The key with this number.
    Add(u32),
    Remove(JwtKeyId),
}

/// The key that signs at a time: the newest whose time has come, or the first one.
fn signing_key<'a>(state: &'a State, ca: &CaId, now: Timestamp) -> Option<(u32, &'a JwtKey)> {
    let keys = || state.service_cas().jwt_keys(ca);
    keys().filter(|(_, key)| key.signs_since <= now).last().or_else(|| keys().next())
}

/// The next step, for CAs whose profiles have SPIFFE ids.
pub(crate) fn next_step(
    state: &State,
    ca: &CaId,
    now: Timestamp,
    retention_time: Timestamp,
) -> Option<KeyStep> {
    let keys: Vec<_> = state.service_cas().jwt_keys(ca).collect();
    let Some((number, newest)) = keys.last() else {
        return has_workloads(state, ca).then_some(KeyStep::Add(1));
    };
    // A key that was added while the clocks were ahead would keep its predecessor in use until then.
    if keys.len() > 1 && newest.signs_since.before(PUBLISHED_BEFORE).is_postdated(now) {
        return Some(KeyStep::Remove(JwtKeyId { ca: ca.clone(), number: *number }));
    }
    if newest.signs_since.after(KEY_LIFE) <= now {
        return Some(KeyStep::Add(number + 1));
    }
    let replaced =
        keys.windows(2).find(|pair| pair[1].1.signs_since.after(TOKEN_LIFE_MAX) < retention_time);
    replaced.map(|pair| KeyStep::Remove(JwtKeyId { ca: ca.clone(), number: pair[0].0 }))
}

pub(crate) fn has_key(node: &Node, ca: &CaId) -> bool {
    node.state().read(|view| view.state.service_cas().jwt_keys(ca).next().is_some())
}

/// Adds the next key. The first one signs at once, since nobody has a bundle yet.
pub(crate) async fn add_key(
    node: &Node,
    ca: &CaId,
    number: u32,
    now: Timestamp,
) -> Result<(), CaError> {
    let id = JwtKeyId { ca: ca.clone(), number };
    let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING)
        .map_err(|_| failed("the system random number generator failed"))?;
    let pkcs8 = pair.to_pkcs8v1().map_err(failed)?;
    let secret = Secret::new(pkcs8.as_ref().to_vec());
    let key = JwtKey {
        public_key: pair.public_key().as_ref().to_vec(),
        key: cipher_of(node)?.seal_labelled(&id.key_label(), &secret).map_err(failed)?,
        signs_since: if number == 1 { now } else { now.after(PUBLISHED_BEFORE) },
        created: LogIndex(0),
    };
    commit(node, None, of_declared(CertificateCommand::AddJwtKey { id, key })).await.map(drop)
}

/// Signs a token.
pub(crate) fn sign(node: &Node, order: &TokenOrder, now: Timestamp) -> Result<String, CaError> {
    let found = node.state().read(|view| {
        signing_key(view.state, &order.ca, now).map(|(number, key)| (number, key.clone()))
    });
    let (number, key) = found.ok_or_else(|| {
        CaError::Unavailable("the token signing key is not active yet".to_owned())
    })?;
    let id = JwtKeyId { ca: order.ca.clone(), number };
    let opened = cipher_of(node)?.open_labelled(&id.key_label(), &key.key).map_err(failed)?;
    let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, opened.expose_secret())
        .map_err(|_| failed("the token signing key is damaged"))?;
    let header = json!({ "alg": "ES256", "kid": token_key_id(&key.public_key), "typ": "JWT" });
    let part = |value: &serde_json::Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let text = format!("{}.{}", part(&header), part(&order.claims));
    let signature = pair.sign(&SystemRandom::new(), text.as_bytes());
    let signature = signature.map_err(|_| failed("cannot sign the token"))?;
    Ok(format!("{text}.{}", URL_SAFE_NO_PAD.encode(signature.as_ref())))
}
