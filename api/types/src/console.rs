//! Sessions of the web console, and the changes that its pages wait for.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::field::{Omitted, SecretText};
use crate::mfa::FactorPrompt;

/// The changes since a cursor.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Changes {
    /// The value of `after` for the next request.
    pub cursor: String,
    /// Any of `audit`, `certificates`, `cluster` and `policy`.
    pub topics: Vec<String>,
}

/// A folder on which the user holds a permit.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ConsoleFolder {
    /// Whether the user can add secrets to it.
    pub can_create: bool,
    /// The path, without a trailing slash.
    pub path: String,
}

/// The login methods available to a browser without a session.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ConsoleLoginMethods {
    /// The account.
    pub account: String,
    /// The URL of the leader, or the value of `reads.voters_url`.
    pub leader_url: Option<String>,
    /// Whether this node accepts writes.
    pub takes_writes: bool,
    /// The available methods.
    pub ways: Vec<LoginMethod>,
}

/// The result of logging out.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ConsoleLogOut {
    /// Whether the session was invalidated on the server, including any copies of its cookie.
    pub is_recorded: bool,
    /// The reason that the session could not be invalidated.
    pub reason: Option<String>,
}

/// The result of authenticating again during a session.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ConsoleReauthentication {
    /// Seconds until the proof expires.
    pub expires_in: i64,
    /// If the login had a `code_challenge`, the code that a client can exchange for a session key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login_code: Option<String>,
    /// The value for the `X-Conclave-Reauthentication` header. It is valid only with this session.
    pub proof: SecretText,
}

/// Information about a session that is returned only on request.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ConsoleSessionDetails {
    /// The cluster's root CA certificates in PEM format.
    pub ca_certificates: String,
    /// The IDs of the groups that the user is a direct or indirect member of.
    pub groups: Vec<String>,
}

/// A redirect to an identity provider.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ConsoleRedirect {
    /// The URL of the OpenID provider.
    pub url: String,
}

/// A session.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ConsoleSession {
    /// The account.
    pub account: String,
    /// Present if the `details` parameter is specified.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub details: Option<ConsoleSessionDetails>,
    /// Seconds until the session expires.
    pub ends_in: i64,
    /// The first 100 folders on which the user holds a permit. They may be empty.
    #[serde(default)]
    pub folders: Vec<ConsoleFolder>,
    /// The URL of the leader, or the value of `reads.voters_url`.
    pub leader_url: Option<String>,
    /// The user's login name.
    pub login: String,
    /// If the login had a `code_challenge`, the code that a client can exchange for a session key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login_code: Option<String>,
    /// The ID of the user.
    pub role: String,
    /// The console pages available to the user.
    pub sees: VisiblePages,
    /// The number of requests for access that the user can approve, and has not approved yet.
    pub requests_to_approve: usize,
    /// Whether this node accepts writes.
    pub takes_writes: bool,
    /// The login method used for this session.
    pub way: String,
    /// The available login methods.
    pub ways: Vec<LoginMethod>,
}

/// A login method.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LoginMethod {
    /// The name of an OpenID provider.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Omitted<String>,
    /// The service ID of the authenticator.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// `password`, `ldap` or `oidc`.
    pub r#type: String,
}

/// The console pages available to a user.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[expect(clippy::struct_excessive_bools, reason = "one flag for each page")]
pub struct VisiblePages {
    /// The audit trail.
    pub audit: bool,
    /// Authenticators.
    pub authenticators: bool,
    /// Certificates.
    pub certificates: bool,
    /// The cluster.
    pub cluster: bool,
    /// Forms that require the `create` privilege on at least one policy.
    pub creates: bool,
    /// Users, hosts, groups and layers.
    pub identities: bool,
    /// LDAP Sync.
    pub ldap_sync: bool,
    /// Leases and issuers of dynamic secrets.
    pub leases: bool,
    /// Policies.
    pub policies: bool,
    /// Requests for temporary access.
    #[serde(default)]
    pub requests: bool,
    /// The root policy.
    pub root_policy: bool,
}

/// The response to a correct password that does not complete the login.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ConsoleFactorPrompt {
    /// What to ask the user for. The answer is the field `second_factor` of the next request.
    pub second_factor: FactorPrompt,
}
