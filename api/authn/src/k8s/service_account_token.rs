//! The claims of a service account token that only its cluster verifies.

use serde_json::{Value, json};

use crate::jwt_verification::{Claims, ExpectedClaims, JwtError, unverified_claims};

/// The claims of a token, which prove nothing until a `TokenReview` has confirmed the token and its subject.
///
/// Namespace and name are taken from that subject, because legacy tokens have other claims for them.
pub(crate) fn unreviewed_claims(token: &str) -> Result<Claims, JwtError> {
    let mut claims = unverified_claims(token)?;
    let subject = claims.get("sub").and_then(Value::as_str).unwrap_or_default();
    let account = subject.strip_prefix("system:serviceaccount:");
    let Some((namespace, name)) = account.and_then(|account| account.split_once(':')) else {
        return Err(JwtError::new("CONJ00035E The token's subject is not a service account"));
    };
    let (namespace, name) = (Value::from(namespace), Value::from(name));
    // Bounds read the nested claims, whereas the other annotations prefer a name with slashes.
    let mut nested = json!({"namespace": namespace, "serviceaccount": {"name": name}});
    if let Some(own) = claims.get("kubernetes.io").filter(|own| own["serviceaccount"].is_object()) {
        nested = own.clone();
        nested["namespace"] = namespace.clone();
        nested["serviceaccount"]["name"] = name.clone();
    }
    claims.insert("kubernetes.io".to_owned(), nested);
    claims.insert("kubernetes.io/namespace".to_owned(), namespace);
    claims.insert("kubernetes.io/serviceaccount/name".to_owned(), name);
    Ok(claims)
}

/// The result of each registered claim. Legacy tokens do not expire: they are valid until they are deleted.
pub(crate) fn check_each(
    expected: &ExpectedClaims<'_>,
    claims: &Claims,
) -> Vec<(&'static str, Result<(), JwtError>)> {
    let checks = expected.check_each(claims).into_iter();
    checks.filter(|(name, _)| *name != "exp" || claims.contains_key("exp")).collect()
}
