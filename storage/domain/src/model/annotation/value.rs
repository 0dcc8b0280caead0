//! The parsers and limits that the table shares with the features. The log decides by most of them, so a change of what
//! they accept needs a feature level.

use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;
use serde_json::Value;

use crate::model::pki::names::SubjectName;
use crate::types::duration;

/// Turns a token period, a maximum TTL or a claim bound off, because a policy update cannot remove an annotation.
pub const NONE: &str = "none";
/// The longest token period in seconds: 32 days, which is Vault's default limit.
pub const PERIOD_SECONDS_MAX: u32 = 32 * 86_400;
/// The longest TTL of a Vault token in seconds: ten years.
pub const TOKEN_TTL_SECONDS_MAX: u32 = 3650 * 86_400;
/// The claim with the audience of a JWT.
pub const AUDIENCE: &str = "aud";
/// The claim with the issuer of a JWT.
pub const ISSUER: &str = "iss";
/// The registered claims of a JWT that do not identify the client.
pub const NON_IDENTITY_CLAIMS: [&str; 6] = [ISSUER, "exp", "nbf", "iat", "jti", AUDIENCE];
/// The shortest TTL of a lease.
pub const LEASE_SECONDS_MIN: u32 = 5;
/// The longest TTL of a lease.
pub const LEASE_SECONDS_MAX: u32 = 32 * 86_400;
/// The most leases that a variable can allow.
pub const LEASES_MAX: u32 = 1_000_000;

pub(crate) const APPROVALS_MAX: u8 = 10;
/// Where a URI pattern has the ID of the host.
pub(crate) const HOST: &str = "{host}";

/// Parses the period of a role's Vault tokens.
pub fn parse_token_period(text: &str) -> Option<u32> {
    text.parse().ok().filter(|seconds| (1..=PERIOD_SECONDS_MAX).contains(seconds))
}

/// Parses the TTL or the maximum TTL of a role's Vault tokens.
pub fn parse_token_ttl(text: &str) -> Option<u32> {
    text.parse().ok().filter(|seconds| (1..=TOKEN_TTL_SECONDS_MAX).contains(seconds))
}

/// Parses the AWS principals that may log in as a host: a JSON array of ARNs, each of which can end with `*`.
pub fn aws_principals(text: &str) -> Option<Vec<String>> {
    let is_item = |item: &String| {
        let fixed = item.strip_suffix('*').unwrap_or(item);
        fixed.starts_with("arn:") && !fixed.contains('*')
    };
    let items: Vec<String> = serde_json::from_str(text).ok()?;
    items.iter().all(is_item).then_some(items)
}

/// Parses the values that a role allows for a claim: a JSON array of patterns, integers and booleans.
pub fn claim_values(text: &str) -> Option<Vec<Value>> {
    let is_item = |item: &Value| item.is_string() || item.is_boolean() || item.is_i64();
    let items: Vec<Value> = serde_json::from_str(text).ok()?;
    (!items.is_empty() && items.iter().all(is_item)).then_some(items)
}

/// Whether a text can be the name of a claim.
pub fn is_claim_name(text: &str) -> bool {
    !text.is_empty() && text.trim() == text && !text.contains(char::is_control)
}

/// Parses the interval of a schedule.
pub fn interval(text: &str) -> Option<Duration> {
    duration::parse(text).filter(|interval| !interval.is_zero())
}

/// Parses the interval between two rotations of a password.
pub fn rotation_interval(text: &str) -> Option<Duration> {
    interval(text).filter(|interval| *interval <= Duration::from_hours(24 * 3660))
}

pub(crate) fn ca_duration(text: &str) -> Option<Duration> {
    interval(text).filter(|interval| *interval <= Duration::from_hours(24 * 36_525))
}

pub(crate) fn membership_ttl(text: &str) -> Option<Duration> {
    duration::parse(text).or_else(|| duration::parse_go(text))
}

/// The items of a list that is separated by spaces or commas.
pub fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split([' ', ',', '\n', '\t']).filter(|word| !word.is_empty())
}

pub(crate) fn dns_pattern(word: &str) -> Option<String> {
    let name = word.to_ascii_lowercase();
    let bare = SubjectName::Dns(name.strip_prefix('.').unwrap_or(&name).to_owned());
    (!name.starts_with('*') && bare.is_valid()).then_some(name)
}

pub(crate) fn is_uri_pattern(word: &str) -> bool {
    let plain = word.replace(HOST, "host");
    let plain = plain.strip_suffix("/*").unwrap_or(&plain);
    SubjectName::Uri(plain.to_owned()).is_valid()
}

pub(crate) fn network(word: &str) -> Option<IpNet> {
    word.parse::<IpNet>().ok().or_else(|| word.parse::<IpAddr>().ok().map(IpNet::from))
}

/// Whether two names are equal if `-` and `_` are taken as the same.
pub(crate) fn is_same_ca_name(one: &str, other: &str) -> bool {
    let unified = |byte: u8| if byte == b'_' { b'-' } else { byte };
    one.bytes().map(unified).eq(other.bytes().map(unified))
}
