//! Login attempts and their outcomes.

use std::borrow::Cow;
use std::net::IpAddr;

use conclave_api_core::authenticator_names::{full_name, webservice};
use conclave_api_core::credentials::address_rules::{ORIGIN_NOT_ALLOWED, is_address_allowed};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::disabled_reason;
use conclave_domain::access::admission::is_admitted;
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::model::records::Credential;
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, Id, ResourceId, ResourceKind, RoleId};
use conclave_outbound::client::Outage;
use http::StatusCode;

use super::jwt_verification::JwtError;

/// Recorded as the user when a login names a role that does not exist.
pub const UNKNOWN_ROLE: &str = "not-found";

/// A login attempt, as the request path describes it.
#[derive(Debug, Clone)]
pub struct Attempt {
    /// `authn`, `authn-jwt`, …
    pub authenticator: String,
    /// The service, for authenticators that have several.
    pub service: Option<String>,
    /// The account, if the path names one.
    pub account: Option<AccountName>,
    /// The login, if the path or the request names one.
    pub login: Option<String>,
}

impl Attempt {
    /// `authn-x` or `authn-x/service`.
    pub fn full_name(&self) -> String {
        full_name(&self.authenticator, self.service.as_deref())
    }

    /// The account, which every login needs.
    pub(crate) fn account(&self) -> Result<&AccountName, Denied> {
        self.account.as_ref().ok_or_else(|| Denied::new("CONJ00008E No account was specified"))
    }

    /// The webservice of the authenticator.
    pub(crate) fn webservice(&self) -> Result<ResourceId, Denied> {
        let service = self.service.as_deref();
        webservice(self.account()?, &self.authenticator, service).ok_or_else(|| {
            Denied::new(format!("CONJ00005E Webservice '{}' not found", self.full_name()))
        })
    }
}

/// What an authenticator decides about an attempt.
pub enum AuthnOutcome {
    /// The attempt is for another authenticator.
    NotHandled,
    /// The login is denied.
    Denied(Denied),
    /// The client is this role.
    Authenticated(RoleId),
}

impl From<Result<RoleId, Denied>> for AuthnOutcome {
    fn from(result: Result<RoleId, Denied>) -> Self {
        match result {
            Ok(role) => Self::Authenticated(role),
            Err(denied) => Self::Denied(denied),
        }
    }
}

/// Why a login was denied: the response, and the reason, which the client does not get.
#[derive(Debug, Clone)]
pub struct Denied {
    /// What the client is told.
    pub refusal: ApiError,
    /// For the audit record and the log.
    pub reason: Cow<'static, str>,
    /// The role that the client claimed to be, if known.
    pub claimed_role: Option<Box<RoleId>>,
}

impl Denied {
    /// Denies with a plain 401, which tells the client nothing.
    pub(crate) fn new(reason: impl Into<Cow<'static, str>>) -> Self {
        Self::with_refusal(ApiError::UNAUTHENTICATED, reason)
    }

    /// Denies with another response.
    pub(crate) fn with_refusal(refusal: ApiError, reason: impl Into<Cow<'static, str>>) -> Self {
        Self { refusal, reason: reason.into(), claimed_role: None }
    }

    /// Reports the outage of another server instead, if there is one. Clients then retry, and the login
    /// does not count as failed.
    pub(crate) fn or_outage(self, outage: Option<Outage>) -> Self {
        let refusal = match outage {
            None => return self,
            Some(Outage::Busy) => ApiError::unavailable(
                "the server that verifies this login is temporarily unavailable; try again later",
            ),
            Some(outage @ (Outage::Failed | Outage::TimedOut)) => ApiError::Empty(outage.status()),
        };
        Self { refusal, ..self }
    }

    /// Too many requests wait for a server already.
    pub(crate) fn overloaded(server: &str) -> Self {
        let refusal = ApiError::unavailable(format!("too many requests are waiting for {server}"));
        Self::with_refusal(refusal, format!("Too many requests are waiting for {server}"))
    }

    /// A required field is missing in the request body.
    pub(crate) fn field_missing(name: &str) -> Self {
        let refusal = ApiError::Empty(StatusCode::BAD_REQUEST);
        Self::with_refusal(
            refusal,
            format!("CONJ00009E Field '{name}' is missing or empty in request body"),
        )
    }

    /// Adds the role that the client claimed to be.
    pub(crate) fn for_role(mut self, role: &RoleId) -> Self {
        self.claimed_role = Some(Box::new(role.clone()));
        self
    }
}

impl From<ApiError> for Denied {
    fn from(refusal: ApiError) -> Self {
        let reason = refusal.reason().into_owned();
        Self::with_refusal(refusal, reason)
    }
}

/// Only expired tokens get a text of their own: the client can simply fetch a new one.
const TOKEN_EXPIRED: &str = "CONJ00016E Token expired";

impl From<JwtError> for Denied {
    fn from(fault: JwtError) -> Self {
        match fault {
            JwtError::Expired => {
                Self::with_refusal(ApiError::Unauthorized(TOKEN_EXPIRED), TOKEN_EXPIRED)
            }
            JwtError::Invalid(reason) => Self::new(reason),
        }
    }
}

/// Why an authenticator cannot be used as it is configured.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatusError {
    /// The status of the response.
    pub status: StatusCode,
    /// The class of error in Conjur's words, without its leading `Errors::`.
    pub class: &'static str,
    /// Code and text.
    pub message: String,
}

impl From<Denied> for StatusError {
    fn from(denied: Denied) -> Self {
        let class = match denied.reason.get(..10) {
            Some("CONJ00036E") => "Conjur::RequiredResourceMissing",
            Some("CONJ00037E") => "Conjur::RequiredSecretMissing",
            Some("CONJ00011E") => "Authentication::OAuth::ProviderDiscoveryFailed",
            Some("CONJ00042E") => "Authentication::AuthnK8s::InvalidApiUrl",
            Some("CONJ00043E" | "CONJ00154E") => "Authentication::AuthnK8s::InvalidApiCert",
            Some("CONJ00153E") => "Authentication::AuthnK8s::InvalidServiceAccountToken",
            Some("CONJ00155E") => "Authentication::AuthnK8s::InvalidSigningCert",
            Some("CONJ00156E") => "Authentication::AuthnK8s::InvalidSigningKey",
            Some("CONJ00087E") => "Authentication::AuthnJwt::FetchJwksKeysFailed",
            _ => "Authentication::Security::AuthenticatorNotUsable",
        };
        let status = StatusCode::INTERNAL_SERVER_ERROR;
        Self { status, class, message: denied.reason.into_owned() }
    }
}

/// Checks that a role exists, may use the authenticator, and has an allowed address.
pub(super) fn authorize_login<'a>(
    state: &State,
    subject: impl Into<Subject<'a>>,
    webservice: &ResourceId,
    client_ip: Option<IpAddr>,
) -> Result<(), Denied> {
    let subject = subject.into();
    let role = subject.role;
    let is_address_refused =
        |from| state.credential(role).is_some_and(|one| !is_address_allowed(one, from));
    let denied = if state.role(role).is_none() {
        Denied::new(format!("CONJ00007E '{role}' not found"))
    } else if !is_admitted(state, subject, webservice) {
        let advice = if rbac::is_allowed(state, subject, "authenticate", webservice) {
            "; ownership of a delegated authenticator and mapped groups do not admit a declared role, so grant it the privilege"
        } else {
            ""
        };
        let reason = format!(
            "CONJ00006E '{role}' does not have 'authenticate' privilege on {webservice}{advice}"
        );
        Denied::with_refusal(ApiError::FORBIDDEN, reason)
    } else if client_ip.is_some() && state.credential(role).is_some_and(Credential::is_disabled) {
        Denied::new(disabled_reason(role))
    } else if client_ip.is_some_and(is_address_refused) {
        Denied::new(ORIGIN_NOT_ALLOWED)
    } else {
        return Ok(());
    };
    Err(denied.for_role(role))
}

/// The annotations of a role whose names start with `prefix`, without that prefix.
pub(super) fn annotations_with_prefix(
    call: &mut RequestContext,
    role: &RoleId,
    prefix: &str,
) -> Result<Vec<(String, String)>, Denied> {
    let found = call.with_unauthenticated_view(|view| {
        if view.state.role(role).is_none() {
            return Ok(None);
        }
        let annotations = view.state.annotations(role).filter_map(|(name, annotation)| {
            Some((name.strip_prefix(prefix)?.to_owned(), annotation.value.clone()))
        });
        Ok(Some(annotations.collect()))
    })?;
    found.ok_or_else(|| Denied::new(format!("CONJ00007E '{role}' not found")).for_role(role))
}

/// The user or host that a login names.
pub(super) fn role_from_login(account: &AccountName, login: &str) -> Result<RoleId, Denied> {
    let role = Id::from_login(account, login).ok();
    role.filter(|role| matches!(role.kind(), ResourceKind::User | ResourceKind::Host))
        .ok_or_else(|| Denied::new("CONJ00007E The login is neither a user nor a host"))
}

/// The host that a login names. Cloud machines log in as hosts, never as users.
pub(super) fn host_from_login(account: &AccountName, login: &str) -> Result<RoleId, Denied> {
    let role = Id::from_login(account, login).ok();
    role.filter(|role| role.kind() == ResourceKind::Host)
        .ok_or_else(|| Denied::new("CONJ00007E The login does not identify a host"))
}
