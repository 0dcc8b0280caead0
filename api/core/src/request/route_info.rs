//! Describes a route: method, pattern, authentication, and its names in audit records and metrics.

use std::fmt;

use conclave_domain::types::id::ResourceKind;
use http::Method;

use crate::settings::Settings;

/// The media type of the v2 API.
pub const V2_MEDIA_TYPE: &str = "application/x.secretsmgr.v2beta+json";

/// Which credential a route needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Auth {
    /// None. One that is sent is ignored, and the request is not audited.
    Open,
    /// The request exchanges a proof of identity, which its handler passes to the verifier.
    Login,
    /// The credential may be missing, but one that is sent must be valid.
    Optional,
    /// A valid credential of the route's protocol.
    Token,
}

/// How recent the view of a request must be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Barrier {
    /// A voter confirms its view with the leader, and fails without one.
    Strict,
    /// As [`Barrier::Strict`], but without a leader the local view is used.
    BestEffort,
    /// As [`Barrier::Strict`], but a standby first tries the write without a barrier, and the leader checks the command's
    /// [premise](crate::ports::Premise). Any other outcome is discarded, and the handler runs again after a barrier. The
    /// handler must have no effect before it proposes its only command.
    Deferred,
    /// The local view, for public data and for routes that are needed most when there is no leader.
    Local,
}

impl Barrier {
    /// The barrier of a route that does not name one.
    pub const fn default_for(auth: Auth) -> Self {
        match auth {
            Auth::Open => Self::Local,
            Auth::Login | Auth::Optional | Auth::Token => Self::Strict,
        }
    }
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
    /// Prometheus metrics.
    Metrics,
}

impl Feature {
    /// Whether the settings enable it.
    pub fn is_enabled(self, settings: &Settings) -> bool {
        match self {
            Self::HostFactories => settings.host_factories_enabled,
            Self::DynamicSecrets => settings.dynamic_secrets_enabled,
            Self::Seeds => !settings.seed_accounts.is_empty(),
            Self::Console => settings.console.enabled,
            Self::Metrics => settings.metrics,
        }
    }
}

/// Whether a route changes anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Reads only.
    Read,
    /// As [`Access::Read`], with work that grows with the stored data. Only a few such requests run at a
    /// time, outside the threads that serve other requests.
    Scan,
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
    /// Which credential it needs.
    pub auth: Auth,
    /// How recent its view must be.
    pub barrier: Barrier,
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
    pub fn is_status(&self) -> bool {
        let lists_policy =
            matches!(self.name, "authenticators.list" | "authn.oidc_providers" | "vault.oidc_url");
        self.auth == Auth::Open && self.message_id == "status" && !lists_policy
    }
}
