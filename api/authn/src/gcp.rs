//! `authn-gcp`: logs in with an identity token that Google issues to a machine or service account.
//! The token's audience names the host.
//!
//! Anyone with a Google project can get tokens for any audience, so annotations of the host must
//! name the project or service account.

use std::sync::Arc;

use conclave_api_core::request::context::RequestContext;
use conclave_api_core::settings::Clouds;
use conclave_api_core::wire::query::secret_form_value;
use conclave_domain::model::annotation::{self, short_name};
use conclave_domain::types::id::{AccountName, ResourceId, RoleId};
use futures::future::BoxFuture;
use serde_json::Value;

use super::attempt::{
    Attempt, AuthnOutcome, Denied, StatusError, annotations_with_prefix, host_from_login,
};
use super::authenticator::Authenticator;
use super::cloud_attributes::check_attributes;
use super::dry_run::LoginDryRun;
use super::jwt_verification::{Claims, ExpectedClaims, ExpectedIssuer, TOKEN_BYTES_MAX};
use super::key_cache::{KeyCache, KeySource, SourceKind};

const NAME: &str = "authn-gcp";
/// The host needs one of these. An instance name alone proves nothing, since any project can use
/// it.
const IDENTITY_ANNOTATIONS: [&str; 3] = [
    short_name(annotation::GCP_PROJECT_ID),
    short_name(annotation::GCP_SERVICE_ACCOUNT_ID),
    short_name(annotation::GCP_SERVICE_ACCOUNT_EMAIL),
];

pub(crate) struct GcpAuthenticator {
    key_cache: Arc<KeyCache>,
    source: KeySource,
}

impl GcpAuthenticator {
    pub(crate) fn new(keys: Arc<KeyCache>, clouds: &Clouds) -> Self {
        let uri = clouds.google_uri.clone();
        let source = KeySource {
            uri,
            kind: SourceKind::OidcProvider,
            authorities: clouds.authorities.clone(),
        };
        Self { key_cache: keys, source }
    }

    async fn check(&self, call: &mut RequestContext, attempt: &Attempt) -> Result<RoleId, Denied> {
        let account = attempt.account()?;
        let webservice = attempt.webservice()?;
        let body = call.take_body(TOKEN_BYTES_MAX).await?;
        let token = secret_form_value(&body, "jwt").ok_or_else(|| Denied::field_missing("jwt"))?;
        let expected = expected_claims(call);
        let claims =
            self.key_cache.verify_token(&webservice, &self.source, &token, &expected).await?;
        let role = host_from_audience(account, &claims)?;
        let required = annotations_with_prefix(call, &role, annotation::GCP_PREFIX)?;
        check_identity(&required, &claims).map_err(|denied| denied.for_role(&role))?;
        Ok(role)
    }
}

impl Authenticator for GcpAuthenticator {
    fn name(&self) -> &'static str {
        NAME
    }

    fn authenticate<'a>(
        &'a self,
        call: &'a mut RequestContext,
        attempt: &'a Attempt,
    ) -> BoxFuture<'a, AuthnOutcome> {
        Box::pin(async move {
            // There is only one service, and the token names the host.
            if attempt.service.is_some() || attempt.login.is_some() {
                return AuthnOutcome::NotHandled;
            }
            AuthnOutcome::from(self.check(call, attempt).await)
        })
    }

    fn dry_run<'a>(
        &'a self,
        call: &'a mut RequestContext,
        attempt: &'a Attempt,
        token: &'a str,
        report: &'a mut LoginDryRun,
    ) -> BoxFuture<'a, Option<()>> {
        Box::pin(async move {
            let webservice = report.record("service", attempt.webservice())?;
            let expected = expected_claims(call);
            let claims = report
                .check_token(&self.key_cache, &webservice, &self.source, token, &expected)
                .await?;
            let named = attempt.account().and_then(|account| host_from_audience(account, &claims));
            let role = report.check_role(call, &webservice, named)?;
            let required = report.record(
                "annotations",
                annotations_with_prefix(call, &role, annotation::GCP_PREFIX),
            )?;
            report.record("machine", check_identity(&required, &claims))
        })
    }

    fn status<'a>(
        &'a self,
        _call: &'a mut RequestContext,
        webservice: &'a ResourceId,
    ) -> BoxFuture<'a, Result<(), StatusError>> {
        Box::pin(self.key_cache.check_provider(webservice, &self.source))
    }
}

/// What the registered claims must be. The audience is checked separately.
fn expected_claims(call: &RequestContext) -> ExpectedClaims<'static> {
    ExpectedClaims {
        issuer: ExpectedIssuer::Provider,
        issuer_required: true,
        audience: None,
        now: call.now,
    }
}

/// The host that a token is for: its audience is `conjur/ACCOUNT/host/ID`, where the part after the
/// account may be percent-encoded.
fn host_from_audience(account: &AccountName, claims: &Claims) -> Result<RoleId, Denied> {
    let invalid = || Denied::new("CONJ00067E The token's audience is not conjur/ACCOUNT/host/ID");
    let audience = match claims.get("aud") {
        Some(Value::String(audience)) => audience,
        Some(_) => return Err(invalid()),
        None => return Err(Denied::new("CONJ00070E The token has no claim 'aud'")),
    };
    let rest = audience.strip_prefix("conjur/").ok_or_else(invalid)?;
    let (named, login) = rest.split_once('/').ok_or_else(invalid)?;
    if named != account.as_str() {
        return Err(Denied::new("CONJ00068E The token's audience specifies a different account"));
    }
    let login = percent_encoding::percent_decode_str(login).decode_utf8().map_err(|_| invalid())?;
    if !login.starts_with("host/") {
        return Err(invalid());
    }
    host_from_login(account, &login)
}

/// Checks a token against the host's annotations.
fn check_identity(required: &[(String, String)], claims: &Claims) -> Result<(), Denied> {
    if !required.iter().any(|(name, _)| IDENTITY_ANNOTATIONS.contains(&name.as_str())) {
        let reason = format!(
            "CONJ00057E The host must have at least one of the annotations {}",
            IDENTITY_ANNOTATIONS.join(", ")
        );
        return Err(Denied::new(reason));
    }
    let text = |name: &str| claims.get(name).and_then(Value::as_str);
    // Only tokens of machines have this claim, not those of functions and service accounts.
    let machine = claims.get("google").and_then(|google| google.get("compute_engine"));
    let of_machine = |name: &str| machine?.get(name)?.as_str();
    // An address that Google has not verified could be anyone's.
    let is_verified = claims.get("email_verified") == Some(&Value::Bool(true));
    let facts = [
        (short_name(annotation::GCP_PROJECT_ID), of_machine("project_id")),
        (short_name(annotation::GCP_INSTANCE_NAME), of_machine("instance_name")),
        (short_name(annotation::GCP_SERVICE_ACCOUNT_ID), text("sub")),
        (short_name(annotation::GCP_SERVICE_ACCOUNT_EMAIL), text("email").filter(|_| is_verified)),
    ];
    check_attributes(required, &facts, |found, value| found == value)
}
