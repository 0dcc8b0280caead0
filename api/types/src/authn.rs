//! Identities, credentials and authenticators.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::field::SecretText;

/// A new account.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Account {
    /// Its name.
    pub id: String,
    /// The API key of its administrator.
    pub api_key: SecretText,
}

/// The names of authenticators.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Authenticators {
    /// Those that policy declares.
    pub configured: BTreeSet<String>,
    /// Those that accept logins.
    pub enabled: BTreeSet<String>,
    /// Those that are built in.
    pub installed: Vec<String>,
}

/// A new token of a host factory.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct HostFactoryToken {
    /// When it expires.
    pub expiration: String,
    /// The networks from which it can be used. Empty means any.
    pub cidr: Vec<String>,
    /// The token.
    pub token: SecretText,
    /// How often it can be used, if that is limited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uses_left: Option<u32>,
}

/// When an API key was created.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct KeyAge {
    /// The ID of the role.
    pub role: String,
    /// The time.
    pub timestamp: String,
}

/// An OpenID provider, with what a client needs to start a login there.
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

/// Whether an authenticator is usable.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    /// What is wrong with it.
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
    /// The groups that an identity provider has added.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// When the access token was issued.
    pub token_issued_at: String,
    /// The `User-Agent` header of the request.
    pub user_agent: Option<String>,
    /// The login.
    pub username: String,
}
