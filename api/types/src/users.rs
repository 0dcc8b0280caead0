//! Users who join and leave.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::field::SecretText;

/// The state that a user or host is to have.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, JsonSchema)]
pub struct UserChange {
    /// If true, the role cannot log in, and all of its tokens and sessions end.
    pub disabled: bool,
}

/// The state of a user or host after a change.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct UserStatus {
    /// The ID of the user or host.
    pub role: String,
    /// Whether it is disabled.
    pub disabled: bool,
    /// Whether `restricted_to` allows no address, which also disables it.
    pub disabled_by_policy: bool,
}

/// A new invitation.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct IssuedInvitation {
    /// The ID of the user.
    pub role: String,
    /// The invitation. The console accepts it at `/ui/#/invitation/INVITATION`.
    pub invitation: SecretText,
    /// The time at which it expires.
    pub expires_at: String,
    /// Whether the web console refuses local passwords, as it does by default once LDAP is enabled.
    #[serde(default)]
    pub console_refuses_password: bool,
}

/// An invitation, and the password that its user has chosen.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct InvitationAcceptance {
    /// The invitation.
    pub invitation: SecretText,
    /// The first password.
    pub password: SecretText,
}

/// The user who has accepted an invitation.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct InvitedUser {
    /// The account.
    pub account: String,
    /// The name with which the user logs in.
    pub login: String,
}

/// What a user may still know, according to one section of the audit trail.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct OffboardingPage {
    /// The secrets that have not changed since. Another page can repeat one.
    pub items: Vec<KnownSecret>,
    /// The variables that were deleted without evidence of a rotation. Their values may still be valid elsewhere.
    #[serde(default)]
    pub deleted_variables: Vec<KnownSecret>,
    /// The rotated variables whose earlier value is no longer stored, so that its copies cannot be found.
    #[serde(default)]
    pub untraced_variables: Vec<KnownSecret>,
    /// Whether other variables with the same values are omitted, because the caller cannot update the root policy.
    #[serde(default)]
    pub omits_copies: bool,
    /// On the first page, the visible roles whose current credentials this user has issued or reset.
    #[serde(default)]
    pub roles_to_review: Vec<String>,
    /// On the first page, the visible webservices of the authenticators that this user controls.
    #[serde(default)]
    pub authenticators_to_review: Vec<String>,
    /// On the first page, the groups whose webhook this user has configured. It keeps sending to the user's receiver.
    #[serde(default)]
    pub webhooks_to_replace: Vec<String>,
    /// The enabled users whose password this user could have chosen, with their invitation or API key.
    pub users_to_verify: Vec<String>,
    /// The value of `before` for the next page, or null if this is the last one.
    pub next: Option<u64>,
    /// Whether records in this section were lost, or may have been in a restore or promotion.
    pub has_gaps: bool,
    /// On the first page, the number of members that may have audit records that have not reached the trail.
    #[serde(default)]
    pub late_members: usize,
    /// On the last page, the time of the oldest retained record, if the user existed before it.
    pub audited_since: Option<String>,
}

/// A secret that a user has seen.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct KnownSecret {
    /// What it is.
    pub kind: KnownSecretKind,
    /// The ID of its variable, host, user or host factory.
    pub id: String,
    /// When the user last saw it.
    pub seen_at: String,
}

/// The kind of a secret that a user has seen. Credentials come first, because they give access to variables.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum KnownSecretKind {
    /// Tokens of a host factory.
    HostFactoryToken,
    /// Secret IDs of a host.
    SecretId,
    /// The API key or the invitation of another user.
    UserApiKey,
    /// The API key of a host.
    HostApiKey,
    /// The value of a variable.
    Variable,
}
