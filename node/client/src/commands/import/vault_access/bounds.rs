//! Translates the conditions under which a role can log in. An error says why the role must be left out.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::Value;

use super::inventory::{text, texts};
use super::pattern::matches_glob;

/// The allowed values of each claim, by its JSON pointer without the first slash.
pub(super) type Claims = BTreeMap<String, Vec<Value>>;

/// Vault rounds larger numbers in a token.
const EXACT_INTEGER_MAX: u64 = (1 << 53) - 1;

/// The claims that a bound claim cannot name.
const UNMATCHABLE: [&str; 5] = ["", "exp", "nbf", "iat", "jti"];

pub(super) const NAMESPACE: &str = "kubernetes.io/namespace";
pub(super) const SERVICE_ACCOUNT: &str = "kubernetes.io/serviceaccount/name";

/// The networks that satisfy all of the role's lists; empty if it has none.
pub(super) fn networks(role: &Value) -> Result<Vec<String>, String> {
    let mut common: Option<BTreeSet<IpNet>> = None;
    for field in ["secret_id_bound_cidrs", "token_bound_cidrs", "bound_cidrs"] {
        let mut listed = BTreeSet::new();
        for cidr in texts(role, field) {
            let parsed = cidr.parse::<IpNet>().or_else(|_| cidr.parse::<IpAddr>().map(IpNet::from));
            listed
                .insert(parsed.map_err(|_| format!("{cidr} in {field} is not a network"))?.trunc());
        }
        if !listed.is_empty() {
            common = Some(intersection(common.as_ref().unwrap_or(&listed), &listed));
        }
    }
    if common.as_ref().is_some_and(BTreeSet::is_empty) {
        return Err("its lists of bound CIDRs have no address in common".to_owned());
    }
    Ok(common.iter().flatten().map(ToString::to_string).collect())
}

fn intersection(left: &BTreeSet<IpNet>, right: &BTreeSet<IpNet>) -> BTreeSet<IpNet> {
    let is_in = |net: &IpNet, others: &BTreeSet<IpNet>| others.iter().any(|one| one.contains(net));
    left.union(right).copied().filter(|net| is_in(net, left) && is_in(net, right)).collect()
}

pub(super) fn kubernetes_claims(role: &Value) -> Result<Claims, String> {
    let mut claims = Claims::new();
    for (claim, field) in [
        (NAMESPACE, "bound_service_account_namespaces"),
        (SERVICE_ACCOUNT, "bound_service_account_names"),
    ] {
        let patterns = texts(role, field);
        if patterns.is_empty() {
            return Err(format!("{field} is empty, and selectors are not supported"));
        }
        claims.insert(claim.to_owned(), patterns.into_iter().map(Value::from).collect());
    }
    add_literals(&mut claims, "aud", optional(role, "audience"))?;
    Ok(claims)
}

/// Adds to `differences` where the bounds are stricter than Vault's.
pub(super) fn jwt_claims(role: &Value, differences: &mut Vec<String>) -> Result<Claims, String> {
    if text(role, "role_type") != "jwt" {
        return Err("it is for browser logins; set up authn-oidc instead".to_owned());
    }
    let mut claims = Claims::new();
    add_literals(&mut claims, "aud", texts(role, "bound_audiences"))?;
    add_literals(&mut claims, "sub", optional(role, "bound_subject"))?;
    let is_glob = text(role, "bound_claims_type") == "glob";
    for (name, value) in role["bound_claims"].as_object().into_iter().flatten() {
        let claim = pointer(name);
        let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        let is_expressible = !UNMATCHABLE.contains(&claim.as_str())
            && (!claims.contains_key(&claim) || ["aud", "sub"].contains(&name.as_str()))
            && !values.is_empty()
            && values.iter().all(is_comparable);
        if !is_expressible {
            return Err(format!("the bound claim {name} cannot be expressed"));
        }
        if let Some(listed) = claims.get_mut(&claim) {
            if !keep_common(listed, values, is_glob) {
                differences.push(format!("one value of {name} must satisfy both of its bounds"));
            }
            if listed.is_empty() {
                return Err(format!("its two bounds on {name} have no value in common"));
            }
        } else if claim == "aud" {
            return Err("Vault refuses its tokens unless bound_audiences is set too".to_owned());
        } else if is_glob {
            claims.insert(claim, values.to_vec());
        } else {
            add_literals(&mut claims, &claim, values.to_vec())?;
        }
    }
    if claims.is_empty() {
        return Err("it has no bound audience, subject or claim".to_owned());
    }
    // Vault refuses a token that lacks the claim for the user's name, or that has an audience without a bound.
    let claim = user_claim(role);
    if !UNMATCHABLE.contains(&claim.as_str()) && claim != "aud" {
        claims.entry(claim).or_insert_with(|| vec![Value::from("*")]);
    }
    Ok(claims)
}

/// Keeps the listed values that a second bound allows too. Returns whether that is exact: if neither bound includes the
/// other, a token with several values can satisfy them with different ones.
fn keep_common(listed: &mut Vec<Value>, second: &[Value], is_glob: bool) -> bool {
    let (count, includes_second) = (listed.len(), second.iter().all(|one| listed.contains(one)));
    listed.retain(|value| {
        second.iter().any(|one| match (one.as_str(), value.as_str()) {
            (Some(pattern), Some(value)) if is_glob => matches_glob(pattern, value),
            _ => one == value,
        })
    });
    includes_second || listed.len() == count
}

/// The key in [`Claims`] for a claim that a role names. With a leading slash, the name is a JSON pointer. Otherwise a
/// slash is part of the name.
pub(super) fn pointer(name: &str) -> String {
    name.strip_prefix('/').map_or_else(|| escape(name), str::to_owned)
}

/// The key in [`Claims`] for the claim with the user's name.
pub(super) fn user_claim(role: &Value) -> String {
    let name = text(role, "user_claim");
    if role["user_claim_json_pointer"] == true { pointer(name) } else { escape(name) }
}

/// A name as one segment of a JSON pointer.
fn escape(name: &str) -> String {
    name.replace('~', "~0").replace('/', "~1")
}

fn add_literals(
    claims: &mut Claims,
    claim: &str,
    values: Vec<impl Into<Value>>,
) -> Result<(), String> {
    let values: Vec<Value> = values.into_iter().map(Into::into).collect();
    if let Some(value) = values.iter().filter_map(Value::as_str).find(|value| value.contains('*')) {
        return Err(format!(
            "the literal * in the value {value} of {claim} would become a wildcard"
        ));
    }
    if !values.is_empty() {
        claims.insert(claim.to_owned(), values);
    }
    Ok(())
}

fn optional(role: &Value, field: &str) -> Vec<String> {
    let value = text(role, field);
    if value.is_empty() { Vec::new() } else { vec![value.to_owned()] }
}

fn is_comparable(value: &Value) -> bool {
    value.is_string()
        || value.is_boolean()
        || value.as_i64().is_some_and(|number| number.unsigned_abs() <= EXACT_INTEGER_MAX)
}
