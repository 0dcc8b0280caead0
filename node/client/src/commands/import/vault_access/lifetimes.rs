//! Calculates the lifetimes that Vault gives to tokens and leases.

use conclave_domain::model::annotation::value::{NONE, PERIOD_SECONDS_MAX, TOKEN_TTL_SECONDS_MAX};
use conclave_domain::model::annotation::{
    VAULT_TOKEN_MAX_TTL, VAULT_TOKEN_PERIOD, VAULT_TOKEN_TTL,
};
use serde_json::Value;

use super::document::Annotations;
use super::inventory::{Tuning, number, text};

const SECONDS_MAX: u64 = TOKEN_TTL_SECONDS_MAX as u64;

/// The TTL and the maximum of a role with these settings, of which 0 stands for the mount's.
pub(super) fn effective(tuning: &Tuning, ttl: u64, max: u64) -> (u64, u64) {
    let max = lower(tuning.max_ttl, max);
    (if ttl > 0 { ttl } else { tuning.default_ttl }.min(max), max)
}

/// A limit of 0 does not apply.
fn lower(seconds: u64, limit: u64) -> u64 {
    if limit > 0 { seconds.min(limit) } else { seconds }
}

/// The lifetime of a role's tokens, in seconds.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TokenLifetime {
    ttl: u64,
    max: Option<u64>,
    is_periodic: bool,
}

impl TokenLifetime {
    pub(super) fn of(role: &Value, tuning: &Tuning) -> Self {
        // Roles from before Vault 1.2 have the fields without the prefix.
        let setting = |name: &str| match number(role, &format!("token_{name}")) {
            0 => number(role, name),
            seconds => seconds,
        };
        let (period, explicit_max) = (setting("period"), setting("explicit_max_ttl"));
        let requested = if period > 0 { period } else { setting("ttl") };
        let (ttl, max) = effective(tuning, requested, setting("max_ttl"));
        let ttl = lower(ttl, explicit_max);
        if is_batch(role, tuning) {
            Self { ttl, max: Some(ttl), is_periodic: false }
        } else if period > 0 {
            Self { ttl, max: (explicit_max > 0).then_some(explicit_max), is_periodic: true }
        } else {
            Self { ttl, max: Some(lower(max, explicit_max)), is_periodic: false }
        }
    }

    /// All three are always written, because an update keeps the annotations that a file omits.
    pub(super) fn annotations(&self) -> Annotations {
        let ttl = self.ttl.min(self.ttl_max());
        let (max, period) =
            (self.max.map(|max| max.min(SECONDS_MAX)), self.is_periodic.then_some(ttl));
        [(VAULT_TOKEN_TTL, Some(ttl)), (VAULT_TOKEN_MAX_TTL, max), (VAULT_TOKEN_PERIOD, period)]
            .map(|(name, seconds)| {
                (name.to_owned(), seconds.map_or_else(|| NONE.to_owned(), |one| one.to_string()))
            })
            .into()
    }

    /// How the annotations differ from it, if they do.
    pub(super) fn reduction(&self) -> Option<String> {
        let limit = if self.ttl > self.ttl_max() {
            Some(("TTL", self.ttl_max()))
        } else {
            (self.max > Some(SECONDS_MAX)).then_some(("maximum TTL", SECONDS_MAX))
        };
        limit.map(|(what, limit)| format!("the {what} of its tokens is reduced to {limit} seconds"))
    }

    fn ttl_max(&self) -> u64 {
        if self.is_periodic { PERIOD_SECONDS_MAX.into() } else { SECONDS_MAX }
    }
}

/// A mount either forces a type, or has a default for the roles that choose none.
fn is_batch(role: &Value, tuning: &Tuning) -> bool {
    match (tuning.token_type.as_str(), text(role, "token_type")) {
        ("service", _) | ("default-batch", "service") => false,
        ("batch" | "default-batch", _) | (_, "batch") => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn written(role: &Value, default_ttl: u64, max_ttl: u64, token_type: &str) -> String {
        let tuning = Tuning { default_ttl, max_ttl, token_type: token_type.to_owned() };
        let found = TokenLifetime::of(role, &tuning).annotations();
        [VAULT_TOKEN_TTL, VAULT_TOKEN_MAX_TTL, VAULT_TOKEN_PERIOD]
            .map(|name| found[name].as_str())
            .join(" ")
    }

    #[test]
    fn the_shortest_limit_applies() {
        for (role, expected) in [
            (json!({}), "600 7200 none"),
            (json!({"ttl": 10}), "10 7200 none"),
            (json!({"token_ttl": 9000, "token_max_ttl": 9999}), "7200 7200 none"),
            (json!({"token_max_ttl": 300}), "300 300 none"),
            (json!({"token_explicit_max_ttl": 60}), "60 60 none"),
            (json!({"token_explicit_max_ttl": 9999}), "600 7200 none"),
            (json!({"token_ttl": 10, "token_period": 100}), "100 none 100"),
            (json!({"token_period": 9000}), "7200 none 7200"),
            (json!({"token_period": 900, "token_max_ttl": 300}), "300 none 300"),
            (json!({"token_period": 100, "token_explicit_max_ttl": 9999}), "100 9999 100"),
            (json!({"token_period": 100, "token_explicit_max_ttl": 60}), "60 60 60"),
        ] {
            assert_eq!(written(&role, 600, 7200, "default-service"), expected, "{role}");
        }
    }

    #[test]
    fn batch_tokens_are_not_extended() {
        for (mount, role, expected) in [
            ("default-service", "batch", "600 600 none"),
            ("default-batch", "default", "600 600 none"),
            ("batch", "service", "600 600 none"),
            ("default-batch", "service", "600 7200 none"),
            ("service", "batch", "600 7200 none"),
        ] {
            assert_eq!(written(&json!({"token_type": role}), 600, 7200, mount), expected);
        }
    }

    #[test]
    fn limits_of_conclave_only_shorten_a_role() {
        let role = json!({"token_period": 9_000_000});
        assert_eq!(written(&role, 1, u64::MAX, ""), "2764800 none 2764800");
        assert_eq!(written(&json!({}), 1, u64::MAX, ""), "1 315360000 none");
    }
}
