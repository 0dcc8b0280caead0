//! `authn-oidc`: logs in with an ID token of an OpenID provider. Policy names the claim with the
//! login. Authorization codes are handled by [`OidcCodeFlow`].

pub mod code_flow;
mod login_state;
mod person;
mod provider_response;
mod user_info;

use std::sync::Arc;

use conclave_api_core::request::context::RequestContext;
use conclave_api_core::wire::query::secret_form_value;
use conclave_domain::types::id::{ResourceId, RoleId};
use futures::future::BoxFuture;
use http::Method;
use zeroize::Zeroizing;

use crate::attempt::{Attempt, AuthnOutcome, Denied, StatusError};
use crate::authenticator::Authenticator;
use crate::claim_rules::ClaimPath;
use crate::dry_run::LoginDryRun;
use crate::groups;
use crate::jwt_verification::{ExpectedClaims, ExpectedIssuer, TOKEN_BYTES_MAX};
use crate::key_cache::{KeyCache, KeySource};
use crate::variables::Variables;
use code_flow::{NAME, OidcCodeFlow, VaultCallback, role_from_login_claim};
use person::Person;

const VARIABLES: [&str; 5] =
    ["provider-uri", "id-token-user-property", "ca-cert", "client-id", "groups-claim"];

pub(crate) struct OidcAuthenticator {
    key_cache: Arc<KeyCache>,
    code_flow: Arc<OidcCodeFlow>,
}

impl OidcAuthenticator {
    pub(crate) fn new(keys: Arc<KeyCache>, codes: Arc<OidcCodeFlow>) -> Self {
        Self { key_cache: keys, code_flow: codes }
    }

    async fn check_status(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
    ) -> Result<(), StatusError> {
        // A service may be configured for codes, for tokens, or for both. What is configured must
        // work.
        let names = ["claim-mapping", "id-token-user-property"];
        let declared = Variables::read(call, webservice, &names)?;
        let mut source = None;
        if declared.has("claim-mapping") {
            let service = code_flow::OidcCodeConfig::read(call, webservice)?;
            self.key_cache.check_provider(webservice, &service.source).await?;
            self.code_flow.check_client(webservice, &service).await?;
            source = Some(service.source);
        }
        if source.is_some() && !declared.has("id-token-user-property") {
            return Ok(());
        }
        let of_tokens = OidcTokenConfig::read(call, webservice)?.source;
        if source == Some(of_tokens.clone()) {
            return Ok(());
        }
        self.key_cache.check_provider(webservice, &of_tokens).await
    }

    async fn check(&self, call: &mut RequestContext, attempt: &Attempt) -> Result<RoleId, Denied> {
        let webservice = attempt.webservice()?;
        let service = OidcTokenConfig::read(call, &webservice)?;
        let body = call.take_body(TOKEN_BYTES_MAX).await?;
        let token = secret_form_value(&body, "id_token").or_else(|| bearer_token(call));
        let token = token.ok_or_else(|| Denied::field_missing("id_token"))?;
        let expected = service.expected(call);
        let claims =
            self.key_cache.verify_token(&webservice, &service.source, &token, &expected).await?;
        let role = role_from_login_claim(&service.login_claim, &claims, attempt)?;
        groups::set_groups_from_claim(call, &webservice, service.groups_claim.as_ref(), &claims)?;
        Person::find(call, &webservice, role, &claims)?.log_in(call, &webservice).await
    }
}

impl Authenticator for OidcAuthenticator {
    fn name(&self) -> &'static str {
        NAME
    }

    fn authenticate<'a>(
        &'a self,
        call: &'a mut RequestContext,
        attempt: &'a Attempt,
    ) -> BoxFuture<'a, AuthnOutcome> {
        Box::pin(async move {
            if call.method == Method::GET || call.extensions.get::<VaultCallback>().is_some() {
                return AuthnOutcome::from(self.code_flow.authenticate(call, attempt).await);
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
            let service =
                report.record("configuration", OidcTokenConfig::read(call, &webservice))?;
            let expected = service.expected(call);
            let source = &service.source;
            let claims =
                report.check_token(&self.key_cache, &webservice, source, token, &expected).await?;
            let groups = groups::set_groups_from_claim(
                call,
                &webservice,
                service.groups_claim.as_ref(),
                &claims,
            );
            let named = role_from_login_claim(&service.login_claim, &claims, attempt);
            match named.and_then(|named| Person::find(call, &webservice, named, &claims)) {
                Ok(Person::New(user, _)) => report.record_new_user(&user),
                Ok(Person::Known(role, _)) => drop(report.check_role(call, &webservice, Ok(role))),
                Err(denied) => return report.record("identity", Err(denied)),
            }
            report.record("groups", groups)
        })
    }

    fn status<'a>(
        &'a self,
        call: &'a mut RequestContext,
        webservice: &'a ResourceId,
    ) -> BoxFuture<'a, Result<(), StatusError>> {
        Box::pin(self.check_status(call, webservice))
    }
}

/// The configuration of a service, from its variables.
struct OidcTokenConfig {
    source: KeySource,
    login_claim: ClaimPath,
    /// The required audience, if it is set.
    client_id: Option<String>,
    /// The claim with the user's groups.
    groups_claim: Option<ClaimPath>,
}

impl OidcTokenConfig {
    /// What the registered claims of a token must be.
    fn expected(&self, call: &RequestContext) -> ExpectedClaims<'_> {
        ExpectedClaims {
            issuer: ExpectedIssuer::Provider,
            issuer_required: true,
            audience: self.client_id.as_deref(),
            now: call.now,
        }
    }

    fn read(call: &mut RequestContext, webservice: &ResourceId) -> Result<Self, Denied> {
        let variables = Variables::read(call, webservice, &VARIABLES)?;
        let invalid = |reason: &dyn std::fmt::Display| {
            Denied::new(format!("CONJ00011E The provider cannot be used: {reason}"))
        };
        let source = KeySource::oidc_provider(&variables)?;
        let property = ClaimPath::parse(variables.required("id-token-user-property")?.trim());
        let property =
            property.ok_or_else(|| invalid(&"id-token-user-property is not a valid claim name"))?;
        // If it is declared without a value, tokens for other clients must not be accepted.
        let client_id = variables.optional("client-id")?.map(|id| id.trim().to_owned());
        Ok(Self {
            source,
            login_claim: property,
            client_id,
            groups_claim: groups::groups_claim(&variables)?,
        })
    }
}

/// The token of `Authorization: Bearer`.
fn bearer_token(call: &RequestContext) -> Option<Zeroizing<String>> {
    let text = std::str::from_utf8(call.authorization()?).ok()?;
    let (scheme, token) = text.split_once(' ')?;
    let token = token.trim();
    (scheme.eq_ignore_ascii_case("bearer") && !token.is_empty())
        .then(|| Zeroizing::new(token.to_owned()))
}
