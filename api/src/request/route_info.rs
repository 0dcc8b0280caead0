//! Describes a route: method, pattern, authentication, and its names in audit records and metrics.

use std::fmt;

use conclave_domain::id::ResourceKind;
use http::Method;

use crate::settings::Settings;

/// The media type of the v2 API.
pub(crate) const V2_MEDIA_TYPE: &str = "application/x.secretsmgr.v2beta+json";

/// Whether a route needs an access token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Auth {
    /// No token needed.
    Open,
    /// The handler decides; a token that is sent must be valid.
    Optional,
    /// Required.
    Token,
}

/// Features that can be disabled; their routes then return 404.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// Host factories and their tokens.
    HostFactories,
    /// Issuers of dynamic secrets.
    DynamicSecrets,
    /// Seeds for followers.
    Seeds,
    /// The web console.
    Console,
}

impl Feature {
    /// Whether the settings enable it.
    pub fn is_enabled(self, settings: &Settings) -> bool {
        match self {
            Self::HostFactories => settings.host_factories_enabled,
            Self::DynamicSecrets => settings.dynamic_secrets_enabled,
            Self::Seeds => !settings.seed_accounts.is_empty(),
            Self::Console => settings.console.enabled,
        }
    }
}

/// Whether a route changes anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Reads only.
    Read,
    /// As [`Access::Read`], and may wait for minutes until something changes.
    Watch,
    /// Changes the state, so followers refuse or forward it.
    Write,
    /// Changes something outside the cluster, so it runs to the end even when the client
    /// disconnects.
    ExternalEffect,
}

/// Everything about a route except its handler.
pub struct RouteInfo {
    /// The method; GET routes also serve HEAD.
    pub method: Method,
    /// The pattern of the path.
    pub pattern: &'static str,
    /// Kinds that `:kind` accepts.
    pub kinds: &'static [ResourceKind],
    /// The query parameter whose presence selects this row.
    pub selector: Option<&'static str>,
    /// Whether it needs a token.
    pub auth: Auth,
    /// Whether it writes.
    pub access: Access,
    /// The feature it belongs to, if that can be disabled.
    pub feature: Option<Feature>,
    /// The message id of its audit records.
    pub message_id: &'static str,
    /// Its operation in audit records.
    pub operation: &'static str,
    /// Its name in metrics and logs.
    pub name: &'static str,
}

impl fmt::Debug for RouteInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method, self.pattern)?;
        self.selector.map_or(Ok(()), |key| write!(f, "?{key}"))
    }
}

impl RouteInfo {
    /// Whether it only describes this node, such as a health check.
    pub(crate) fn is_status(&self) -> bool {
        self.auth == Auth::Open && self.message_id == "status"
    }

    /// Whether it belongs to Consul's API, whose errors are plain text.
    pub(crate) fn is_connect(&self) -> bool {
        self.pattern.starts_with("/v1/") && !self.is_vault()
    }

    /// Whether it belongs to Vault's API, whose errors are lists in JSON.
    pub(crate) fn is_vault(&self) -> bool {
        self.name.starts_with("vault.")
    }

    /// Whether it belongs to ACME, whose errors are problem documents.
    pub(crate) fn is_acme(&self) -> bool {
        self.name.starts_with("acme.")
    }

    /// Whether it belongs to the v2 API, which has its own error documents.
    pub(crate) fn is_v2(&self) -> bool {
        self.name.starts_with("v2.")
    }
}
