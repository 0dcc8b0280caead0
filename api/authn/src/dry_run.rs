//! Dry run of a login with a token, for administrators: reports every check in its order, also
//! those after a failed one.

use conclave_api_core::request::context::RequestContext;
use conclave_domain::access::rbac::Subject;
use conclave_domain::types::id::{ResourceId, RoleId};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use crate::attempt::{Denied, authorize_login};
use crate::claim_rules::AnnotationCheck;
use crate::jwt_verification::{
    Claims, ExpectedClaims, ExpectedIssuer, KeyChoice, KeySet, UnverifiedToken,
};
use crate::key_cache::{KeyCache, KeySource};

/// The report of a dry run.
#[derive(Debug, Default, Serialize, JsonSchema)]
#[schemars(rename = "Trial")]
pub struct LoginDryRun {
    /// Whether the login would succeed.
    pub fits: bool,
    /// The role, if it is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<String>,
    steps: Vec<DryRunStep>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "TrialStep")]
pub(crate) struct DryRunStep {
    /// What was checked: a claim, an annotation, or a part of the service.
    check: String,
    fits: bool,
    /// The value in the token.
    #[serde(skip_serializing_if = "Option::is_none")]
    found: Option<Value>,
    /// Why the check failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    why: Option<String>,
}

impl LoginDryRun {
    /// Records one check.
    pub(super) fn record<T>(
        &mut self,
        check: &str,
        outcome: Result<T, impl Into<Denied>>,
    ) -> Option<T> {
        self.record_with_value(check, None, outcome)
    }

    /// As [`LoginDryRun::record`], with the value in the token.
    pub(super) fn record_with_value<T>(
        &mut self,
        check: &str,
        found: Option<&Value>,
        outcome: Result<T, impl Into<Denied>>,
    ) -> Option<T> {
        let (value, why) = match outcome {
            Ok(value) => (Some(value), None),
            Err(denied) => (None, Some(denied.into().reason.into_owned())),
        };
        let (check, fits, found) = (check.to_owned(), value.is_some(), found.cloned());
        self.steps.push(DryRunStep { check, fits, found, why });
        value
    }

    /// Checks a token with the keys of a source. Claims without a valid signature are reported, but
    /// not compared with policy: a forged token must not reveal what policy says about hosts.
    pub(super) async fn check_token(
        &mut self,
        keys: &KeyCache,
        service: &ResourceId,
        source: &KeySource,
        token: &str,
        expected: &ExpectedClaims<'_>,
    ) -> Option<Claims> {
        let unverified = self.record("token", UnverifiedToken::parse(token, KeyChoice::ById))?;
        let known = keys.keys(service, source, &unverified.key_id).await;
        let known = self.record("keys", known)?;
        if expected.issuer != ExpectedIssuer::Provider {
            return self.check_signature(&unverified, &known, expected);
        }
        let provider = keys.provider_metadata(service, source).await;
        let provider = self.record("provider", provider)?;
        let expected =
            ExpectedClaims { issuer: ExpectedIssuer::Named(&provider.issuer), ..*expected };
        self.check_signature(&unverified, &known, &expected)
    }

    /// As [`LoginDryRun::check_token`], with the given keys.
    pub(super) fn check_token_with_keys(
        &mut self,
        keys: &KeySet,
        choice: KeyChoice,
        token: &str,
        expected: &ExpectedClaims<'_>,
    ) -> Option<Claims> {
        let unverified = self.record("token", UnverifiedToken::parse(token, choice))?;
        self.check_signature(&unverified, keys, expected)
    }

    fn check_signature(
        &mut self,
        token: &UnverifiedToken<'_>,
        keys: &KeySet,
        expected: &ExpectedClaims<'_>,
    ) -> Option<Claims> {
        let proven = self.record("signature", token.verify(keys));
        let claims = proven.clone().or_else(|| token.unverified_claims())?;
        for (name, outcome) in expected.check_each(&claims) {
            self.record_with_value(name, claims.get(name), outcome);
        }
        proven
    }

    /// Checks the role that a token names, and whether it may use the service. The address of the
    /// administrator does not matter.
    pub(super) fn check_role(
        &mut self,
        call: &mut RequestContext,
        service: &ResourceId,
        role: Result<RoleId, Denied>,
    ) -> Option<RoleId> {
        let role = self.record("identity", role)?;
        self.role = Some(role.to_string());
        let version = call.version();
        let subject = Subject { role: &role, groups: &call.token_groups };
        self.record("role", authorize_login(version.view().state, subject, service, None));
        Some(role)
    }

    /// Reports that a login would create its user.
    pub(super) fn record_new_user(&mut self, user: &RoleId) {
        self.role = Some(user.to_string());
        self.record("new user", Ok::<_, Denied>(()));
    }

    /// Checks each annotation against its claim.
    pub(super) fn check_annotations(
        &mut self,
        claims: &Claims,
        checks: Result<Vec<AnnotationCheck<'_>>, Denied>,
    ) {
        let checks = match checks {
            Ok(checks) => checks,
            Err(denied) => {
                self.record("annotations", Err::<(), _>(denied));
                return;
            }
        };
        for (name, outcome) in checks {
            self.record_with_value(&format!("annotation {name}"), claims.get(name), outcome);
        }
    }

    /// Completes the report; `None` if nothing was checked.
    pub fn finish(mut self) -> Option<Self> {
        self.fits = self.steps.iter().all(|step| step.fits);
        (!self.steps.is_empty()).then_some(self)
    }
}
