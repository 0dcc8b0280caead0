//! The roles that an authenticator has bound to entries of its directory or provider.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The bindings of an authenticator, as far as the caller can see their roles.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct AuthenticatorBindings {
    /// One page, sorted by role.
    pub bindings: Vec<RoleBinding>,
    /// The number of bindings on all pages.
    pub count: usize,
    /// Null if the authenticator has been deleted, or is hidden from the caller.
    pub review: Option<AuthenticatorReview>,
}

/// A user or mapped group that is bound to an entry.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RoleBinding {
    /// The full ID of the role.
    pub role: String,
    /// The stable ID of the entry. Null if it has none, if LDAP Sync keeps it, or if the next login is to record it.
    pub id: Option<String>,
    /// Whether the authenticator has created the user.
    pub created_at_login: bool,
}

/// Who controls an authenticator, and which of its rules an upgrade has relaxed.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct AuthenticatorReview {
    /// The roles that can configure it, apart from the account's administrators.
    pub delegates: RoleExcerpt,
    /// The roles as which a delegate can log in, by a grant in a policy that does not govern them.
    pub unconfirmed_admissions: RoleExcerpt,
    /// Whether it is delegated, and has `mfa/trusted` from a policy that does not govern second factors.
    pub unconfirmed_trust: bool,
    /// The roles whose first login a restore has held back, after the first `offset` of them.
    pub held: RoleExcerpt,
    /// The annotations that an upgrade has set, and that no policy has stated since.
    pub exceptions: Vec<UpgradeException>,
    /// The policy update that ends all exceptions.
    pub remedy: Option<ExceptionRemedy>,
}

/// Up to 1,000 roles.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RoleExcerpt {
    /// Their full IDs.
    pub roles: Vec<String>,
    /// The number of roles that are hidden from the caller, or beyond the limit.
    pub omitted: usize,
}

/// An annotation that preserves the behavior of an earlier release.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct UpgradeException {
    /// Its name.
    pub annotation: String,
    /// Its current value.
    pub value: String,
    /// The value that ends the exception.
    pub recommended: String,
}

/// A policy text to load in update mode.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ExceptionRemedy {
    /// The policy to update, without the account and the kind.
    pub branch: String,
    /// The text.
    pub policy: String,
}

/// The bindings to change. Specify either `role` or `all`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct BindingSelection {
    /// One user or group, as `ACCOUNT:KIND:ID` or `KIND:ID`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// Whether to change all bindings of the authenticator.
    #[serde(default)]
    pub all: bool,
}

/// The result of rebinding, unbinding or confirming.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ChangedBindings {
    /// The number of bindings that were changed. It is 0 for a repetition with the same idempotency key.
    pub changed: usize,
}
