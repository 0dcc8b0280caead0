//! Opens stored values and private keys, and seals new values.
//!
//! Whatever is opened for a client needs a [`Permit`]. The server's own settings need none, and are
//! confined to the branch that holds them. Clippy forbids other modules of this crate to open anything.
#![expect(clippy::disallowed_methods, reason = "this is the module that opens values")]

use conclave_domain::access::rbac::{Permit, Subject, is_allowed};
use conclave_domain::model::journal::{MovedValue, MovedValues};
use conclave_domain::model::pki::records::LeafId;
use conclave_domain::model::records::{Digest, Fingerprint, IssuerKey, NewValue, Sealed, Version};
use conclave_domain::rules::secret_move::Pair;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{ResourceId, ResourceKind};
use conclave_policy::dynamic::ISSUER_ANNOTATION;

use crate::credentials::api_keys::matches_digest;
use crate::credentials::seal_labels::{host_factory_token_label, issuer_label};
use crate::error::ApiError;
use crate::ports::{Cipher, Secret, View};
use crate::wire::json::SecretJson;

/// The branch whose variables configure authenticators and LDAP Sync.
const SETTINGS_BRANCH: &str = "conjur/";
/// Most bytes of ciphertext in one move. With the longest IDs, it still fits into a log entry.
const MOVED_BYTES_MAX: usize = 8 << 20;

/// A version of the permitted variable, or its newest; `None` when it does not exist.
pub fn open_value(
    view: &View<'_>,
    cipher: &Cipher,
    permit: &Permit,
    version: Option<Version>,
) -> Result<Option<Secret>, ApiError> {
    require(permit.privilege() == "execute", permit.resource())?;
    open(view, cipher, permit.resource(), version)
}

/// The private key of a service's certificate.
pub fn open_leaf_key(
    view: &View<'_>,
    cipher: &Cipher,
    permit: &Permit,
    id: &LeafId,
) -> Result<Secret, ApiError> {
    let covering = [id.ca.resource(), id.ca.profile_resource(&id.profile)];
    let is_covered = covering.iter().flatten().any(|resource| resource == permit.resource());
    require(permit.privilege() == "issue" && is_covered, permit.resource())?;
    let leaf = view.state.service_cas().leaf(id).ok_or(ApiError::NOT_FOUND)?;
    let key = cipher.open_labelled(&id.key_label(), &leaf.key);
    key.map_err(|fault| {
        ApiError::Internal(format!("cannot decrypt the key of {}: {fault}", id.profile))
    })
}

/// A token of the permitted host factory; `None` when it does not exist or cannot be opened.
pub fn open_host_factory_token(
    view: &View<'_>,
    cipher: &Cipher,
    permit: &Permit,
    digest: &Digest,
) -> Option<Secret> {
    let factory = permit.resource();
    let token = view.state.host_factory_token(digest).filter(|token| token.factory == *factory)?;
    require(matches!(permit.privilege(), "execute" | "update"), factory).ok()?;
    match cipher.open_labelled(&host_factory_token_label(factory), &token.sealed) {
        Ok(token) => Some(token).filter(|token| matches_digest(token.expose_secret(), digest)),
        Err(error) => {
            tracing::error!(%factory, %error, "host_factory.token cannot be decrypted");
            None
        }
    }
}

/// A version of a variable that the server itself uses, or its newest.
pub fn open_setting(
    view: &View<'_>,
    cipher: &Cipher,
    variable: &ResourceId,
    version: Option<Version>,
) -> Result<Option<Secret>, ApiError> {
    require(variable.identifier().starts_with(SETTINGS_BRANCH), variable)?;
    open(view, cipher, variable, version)
}

/// The number of the version that [`open_setting`] opens by default.
pub fn setting_version(view: &View<'_>, variable: &ResourceId) -> Option<Version> {
    view.state.secret(variable)?.versions.last_key_value().map(|(version, _)| *version)
}

/// One part of an AWS issuer's access key, such as `access_key_id`, for the permitted variable of that issuer.
/// `None` when the issuer refers to a variable that has no value.
pub fn open_issuer_field(
    view: &View<'_>,
    cipher: &Cipher,
    permit: &Permit,
    key: &IssuerKey,
    field: &str,
) -> Result<Option<Secret>, ApiError> {
    let named = view.state.annotation(permit.resource(), ISSUER_ANNOTATION);
    let is_its_issuer = named.is_some_and(|name| name.value == key.issuer);
    require(permit.privilege() == "execute" && is_its_issuer, permit.resource())?;
    let (issuer, label) = (view.state.issuer(key).ok_or(ApiError::NOT_FOUND)?, issuer_label(key));
    let data = cipher
        .open_labelled(&label, &issuer.data)
        .map_err(|fault| ApiError::Internal(format!("cannot decrypt the {label}: {fault}")))?;
    let data = SecretJson(serde_json::from_slice(data.expose_secret()).unwrap_or_default());
    if let Some(literal) = data.0[field].as_str() {
        return Ok(Some(Secret::new(literal.as_bytes().to_vec())));
    }
    // Whoever stored the reference had `execute` on the variable.
    let identifier = data.0[format!("{field}_secret_ref")]["id"].as_str().unwrap_or_default();
    let variable = ResourceId::new(key.account.clone(), ResourceKind::Variable, identifier);
    variable.map_or(Ok(None), |variable| open(view, cipher, &variable, None))
}

/// An SSH public key, which anyone may read.
pub fn open_public_key(
    view: &View<'_>,
    cipher: &Cipher,
    key: &ResourceId,
) -> Result<Option<Secret>, ApiError> {
    require(key.kind() == ResourceKind::PublicKey, key)?;
    open(view, cipher, key, None)
}

fn require(is_allowed: bool, resource: &ResourceId) -> Result<(), ApiError> {
    if is_allowed {
        Ok(())
    } else {
        Err(ApiError::Internal(format!(
            "a handler tried to decrypt {resource} without authorization"
        )))
    }
}

fn open(
    view: &View<'_>,
    cipher: &Cipher,
    resource: &ResourceId,
    version: Option<Version>,
) -> Result<Option<Secret>, ApiError> {
    let Some(versions) = view.state.secret(resource).map(|secret| &secret.versions) else {
        return Ok(None);
    };
    let current = versions.last_key_value().filter(|(_, record)| record.has_value());
    let version = version.or(current.map(|(version, _)| *version));
    let Some(version) = version.filter(|version| versions.contains_key(version)) else {
        return Ok(None);
    };
    let failed = |fault: &dyn std::fmt::Display| {
        ApiError::Internal(format!("cannot read the value of {resource}: {fault}"))
    };
    let sealed = view.secret_value(resource, version).map_err(|fault| failed(&fault))?;
    sealed.map(|sealed| cipher.open(resource, &sealed).map_err(|fault| failed(&fault))).transpose()
}

/// Seals a new value of a resource. The fingerprint tells whether the value changes.
pub fn seal_value(
    cipher: &Cipher,
    resource: &ResourceId,
    secret: &Secret,
) -> Result<(Sealed, Fingerprint), ApiError> {
    let sealed = cipher.seal(resource, secret).map_err(|fault| {
        ApiError::Internal(format!("cannot encrypt the value of {resource}: {fault}"))
    })?;
    Ok((sealed, cipher.fingerprint(resource, secret)))
}

/// Seals all stored versions of secrets for the variables to which they move. The caller receives none of the values.
pub fn seal_moved_values(
    view: &View<'_>,
    cipher: &Cipher,
    caller: Subject<'_>,
    pairs: &[Pair],
    budget: Budget<'_>,
) -> Result<MovedValues, ApiError> {
    let (mut values, mut bytes) = (MovedValues::new(), 0);
    for (from, to) in pairs {
        require(is_allowed(view.state, caller, "execute", from), from)?;
        let failed = |fault: &dyn std::fmt::Display| {
            ApiError::Internal(format!("cannot read the value of {from}: {fault}"))
        };
        let moved = values.entry(from.clone()).or_default();
        let versions = view.state.secret(from).into_iter().flat_map(|one| one.versions.iter());
        for (&version, record) in versions {
            budget.check()?;
            let Some(old) = view.stored_value(from, version).map_err(|fault| failed(&fault))?
            else {
                continue;
            };
            bytes += old.0.len();
            if bytes > MOVED_BYTES_MAX {
                return Err(ApiError::Unprocessable(format!(
                    "the secrets have more than {} MiB of values in all of their versions; move \
                     fewer secrets at a time, or destroy old versions",
                    MOVED_BYTES_MAX >> 20
                )));
            }
            let secret = cipher.open(from, &old).map_err(|fault| failed(&fault))?;
            let (sealed, fingerprint) = seal_value(cipher, to, &secret)?;
            let value = NewValue { sealed, fingerprint };
            moved.insert(version, MovedValue { read: record.fingerprint, value });
        }
    }
    Ok(values)
}

/// A keyed digest that is the same for equal values, even of different variables; `None` if the value cannot be read.
/// A client who learns the result of a comparison can test guesses.
pub fn comparable(cipher: &Cipher, variable: &ResourceId, sealed: &Sealed) -> Option<[u8; 32]> {
    let value = cipher.open(variable, sealed).ok()?;
    Some(*cipher.hmac_tag("compare values", &[value.expose_secret()]))
}

/// As [`comparable`], for a stored version. That includes a deleted one, because it can be restored.
pub fn comparable_version(
    view: &View<'_>,
    cipher: &Cipher,
    variable: &ResourceId,
    version: Version,
) -> Option<[u8; 32]> {
    comparable(cipher, variable, &view.stored_value(variable, version).ok()??)
}
