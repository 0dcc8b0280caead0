//! The trait that all authenticators implement.

use conclave_api_core::request::context::RequestContext;
use conclave_domain::types::id::ResourceId;
use futures::future::BoxFuture;
use zeroize::Zeroizing;

use super::attempt::{Attempt, AuthnOutcome, Denied, StatusError};
use super::dry_run::LoginDryRun;

/// One way to log in.
pub trait Authenticator: Send + Sync + 'static {
    /// Its name in paths, settings and audit records.
    fn name(&self) -> &'static str;

    /// Authenticates a login attempt; reads the request's body or headers as needed. Except for the
    /// default authenticator, the caller has checked that it is enabled and that its webservice
    /// exists, and checks afterwards that the role may use it.
    fn authenticate<'a>(
        &'a self,
        call: &'a mut RequestContext,
        attempt: &'a Attempt,
    ) -> BoxFuture<'a, AuthnOutcome>;

    /// Checks a login with a password, for which the client gets the role's API key. Only
    /// authenticators with passwords support it. The attempt has a login; the caller makes the same
    /// checks as for [`Authenticator::authenticate`].
    fn login<'a>(
        &'a self,
        _call: &'a mut RequestContext,
        _attempt: &'a Attempt,
        _password: Zeroizing<Vec<u8>>,
    ) -> BoxFuture<'a, AuthnOutcome> {
        let reason = "CONJ00001E This authenticator does not support login";
        Box::pin(async move { AuthnOutcome::Denied(Denied::new(reason)) })
    }

    /// Runs every check of a login with a token and reports each, or none if it takes no tokens.
    /// Returns `None` when a check failed that others depend on.
    fn dry_run<'a>(
        &'a self,
        _call: &'a mut RequestContext,
        _attempt: &'a Attempt,
        _token: &'a str,
        _report: &'a mut LoginDryRun,
    ) -> BoxFuture<'a, Option<()>> {
        Box::pin(async { None })
    }

    /// Checks the configuration of a webservice, beyond the checks that are the same for all.
    fn status<'a>(
        &'a self,
        _call: &'a mut RequestContext,
        _webservice: &'a ResourceId,
    ) -> BoxFuture<'a, Result<(), StatusError>> {
        Box::pin(async { Ok(()) })
    }
}
