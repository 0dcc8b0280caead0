//! Identities, credentials and authenticators.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::field::SecretText;

/// How a session key begins. No API key contains a period.
pub const SESSION_KEY_PREFIX: &str = "session.";

/// The proof of a login in the web console, on behalf of another client.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct LoginCode {
    /// The code that the console has passed to the client.
    pub code: SecretText,
    /// The text whose SHA-256 digest the client has sent to the console as the challenge.
    pub code_verifier: SecretText,
}

/// A key that `authenticate` accepts in place of the API key, until it expires or is revoked.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct IssuedSessionKey {
    /// The login of its role.
    pub login: String,
    /// The key.
    pub session_key: SecretText,
    /// The time at which it expires.
    pub expires_at: String,
}

/// A new account.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Account {
    /// The name.
    pub id: String,
    /// The API key of the account administrator.
    pub api_key: SecretText,
}

/// The names of authenticators.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Authenticators {
    /// The authenticators declared in policy.
    pub configured: BTreeSet<String>,
    /// The authenticators that accept logins.
    pub enabled: BTreeSet<String>,
    /// The built-in authenticators.
    pub installed: Vec<String>,
}

/// A new host factory token.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct HostFactoryToken {
    /// The expiration time.
    pub expiration: String,
    /// The networks from which the token can be used. An empty list allows all networks.
    pub cidr: Vec<String>,
    /// The token.
    pub token: SecretText,
    /// The number of remaining uses, if the token has a use limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uses_left: Option<u32>,
}

/// The creation time of an API key.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct KeyAge {
    /// The ID of the role.
    pub role: String,
    /// The creation time.
    pub timestamp: String,
}

/// An OIDC provider and the parameters required to start a login.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Provider {
    /// The PKCE code verifier.
    pub code_verifier: String,
    /// The name to display.
    pub name: String,
    /// The nonce that the ID token must contain.
    pub nonce: String,
    /// The URL to open in a browser.
    pub redirect_uri: String,
    /// The service ID of the authenticator.
    pub service_id: String,
    /// The value that the provider must send back.
    pub state: Option<String>,
    /// Always `authn-oidc`.
    pub r#type: String,
}

/// The status of an authenticator.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    /// The error message, if the check failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// `ok` or `error`.
    pub status: String,
}

/// The caller of a request.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct WhoAmI {
    /// The account.
    pub account: String,
    /// The address of the client.
    pub client_ip: String,
    /// The groups supplied by the identity provider.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// When the access token was issued.
    pub token_issued_at: String,
    /// The `User-Agent` header of the request.
    pub user_agent: Option<String>,
    /// The login name.
    pub username: String,
}
