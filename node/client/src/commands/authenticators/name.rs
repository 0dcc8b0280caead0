//! The argument that names an authenticator.

use clap::Args;

use crate::api::{HttpsClient, escape_segment};

/// Names an authenticator.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct AuthenticatorArgs {
    /// Authenticator type and service ID, such as authn-jwt/ci. For GCP, specify only authn-gcp.
    #[arg(value_name = "AUTHENTICATOR")]
    name: Option<String>,
    /// The authenticator, as an alternative to the positional argument.
    #[arg(short, long)]
    id: Option<String>,
}

impl AuthenticatorArgs {
    pub(super) fn named(name: String) -> Self {
        Self { name: Some(name), id: None }
    }

    pub(super) fn id(&self) -> &str {
        self.name.as_deref().or(self.id.as_deref()).unwrap_or_default()
    }

    pub(super) fn path(&self, api: &HttpsClient) -> String {
        // The first slash separates type and service; a service id can contain more.
        match self.id().split_once('/') {
            Some((kind, service)) => {
                format!(
                    "/{}/{}/{}",
                    escape_segment(kind),
                    escape_segment(service),
                    escape_segment(api.account())
                )
            }
            None => format!("/{}/{}", escape_segment(self.id()), escape_segment(api.account())),
        }
    }
}
