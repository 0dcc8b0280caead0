//! Credentials that this API issues and checks: access tokens, API keys and passwords.

pub mod access_token;
pub mod address_rules;
pub mod api_keys;
pub mod error;
pub mod invitation;
pub mod login_source;
pub mod passwords;
pub mod random;
pub mod resealing;
pub mod seal_labels;
pub(crate) mod signed;
pub mod signing_keys;
pub mod token_service;
pub mod webhook_secrets;
