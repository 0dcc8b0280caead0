//! `authn-azure`: logs in with a token that Azure issues to a managed identity or an application.
//! Annotations of the host in the path say which one.
//!
//! Tokens for Microsoft's own services name the Azure resource (`xms_mirid`). Tokens for other
//! applications only have the object and application id of the identity.

use std::collections::BTreeMap;
use std::sync::Arc;

use conclave_api_core::request::context::RequestContext;
use conclave_api_core::wire::query::secret_form_value;
use conclave_domain::model::annotation::{self, short_name};
use conclave_domain::types::id::{ResourceId, RoleId};
use futures::future::BoxFuture;
use serde_json::Value;

use super::attempt::{
    Attempt, AuthnOutcome, Denied, StatusError, annotations_with_prefix, host_from_login,
};
use super::authenticator::Authenticator;
use super::cloud_attributes::{CloudAttribute, check_attributes};
use super::dry_run::LoginDryRun;
use super::jwt_verification::{Claims, ExpectedClaims, ExpectedIssuer, TOKEN_BYTES_MAX};
use super::key_cache::{KeyCache, KeySource};
use super::variables::Variables;

const NAME: &str = "authn-azure";
const VARIABLES: [&str; 3] = ["provider-uri", "ca-cert", "audience"];
const SUBSCRIPTION_ID: &str = short_name(annotation::AZURE_SUBSCRIPTION_ID);
const RESOURCE_GROUP: &str = short_name(annotation::AZURE_RESOURCE_GROUP);
const USER_ASSIGNED_IDENTITY: &str = short_name(annotation::AZURE_USER_ASSIGNED_IDENTITY);
const SYSTEM_ASSIGNED_IDENTITY: &str = short_name(annotation::AZURE_SYSTEM_ASSIGNED_IDENTITY);
const OBJECT_ID: &str = short_name(annotation::AZURE_OBJECT_ID);
const APPLICATION_ID: &str = short_name(annotation::AZURE_APPLICATION_ID);
const TENANT_ID: &str = short_name(annotation::AZURE_TENANT_ID);

pub(crate) struct AzureAuthenticator {
    key_cache: Arc<KeyCache>,
}

impl AzureAuthenticator {
    pub(crate) fn new(keys: Arc<KeyCache>) -> Self {
        Self { key_cache: keys }
    }

    async fn check_status(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
    ) -> Result<(), StatusError> {
        let service = AzureConfig::read(call, webservice)?;
        self.key_cache.check_provider(webservice, &service.source).await
    }

    async fn check(&self, call: &mut RequestContext, attempt: &Attempt) -> Result<RoleId, Denied> {
        let webservice = attempt.webservice()?;
        let role =
            host_from_login(attempt.account()?, attempt.login.as_deref().unwrap_or_default())?;
        let service = AzureConfig::read(call, &webservice)?;
        let body = call.take_body(TOKEN_BYTES_MAX).await?;
        let token = secret_form_value(&body, "jwt").ok_or_else(|| Denied::field_missing("jwt"))?;
        let expected = service.expected(call);
        let claims =
            self.key_cache.verify_token(&webservice, &service.source, &token, &expected).await?;
        let annotations = annotations_with_prefix(call, &role, annotation::AZURE_PREFIX)?;
        let required =
            required_attributes(annotations, attempt.service.as_deref().unwrap_or_default());
        check_identity(&required, &claims).map_err(|denied| denied.for_role(&role))?;
        Ok(role)
    }
}

impl Authenticator for AzureAuthenticator {
    fn name(&self) -> &'static str {
        NAME
    }

    fn authenticate<'a>(
        &'a self,
        call: &'a mut RequestContext,
        attempt: &'a Attempt,
    ) -> BoxFuture<'a, AuthnOutcome> {
        Box::pin(async move {
            if attempt.service.is_none() {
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
            let service = report.record("configuration", AzureConfig::read(call, &webservice))?;
            let expected = service.expected(call);
            let source = &service.source;
            let claims =
                report.check_token(&self.key_cache, &webservice, source, token, &expected).await?;
            let login = attempt.login.as_deref().unwrap_or_default();
            let named = attempt.account().and_then(|account| host_from_login(account, login));
            let role = report.check_role(call, &webservice, named)?;
            let annotations = report.record(
                "annotations",
                annotations_with_prefix(call, &role, annotation::AZURE_PREFIX),
            )?;
            let required =
                required_attributes(annotations, attempt.service.as_deref().unwrap_or_default());
            report.record("machine", check_identity(&required, &claims))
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
struct AzureConfig {
    source: KeySource,
    /// The required audience, if it is set.
    audience: Option<String>,
}

impl AzureConfig {
    /// What the registered claims of a token must be.
    fn expected(&self, call: &RequestContext) -> ExpectedClaims<'_> {
        ExpectedClaims {
            issuer: ExpectedIssuer::Provider,
            issuer_required: true,
            audience: self.audience.as_deref(),
            now: call.now,
        }
    }

    fn read(call: &mut RequestContext, webservice: &ResourceId) -> Result<Self, Denied> {
        let variables = Variables::read(call, webservice, &VARIABLES)?;
        let source = KeySource::oidc_provider(&variables)?;
        let audience = variables.optional("audience")?.map(|text| text.trim().to_owned());
        Ok(Self { source, audience })
    }
}

/// The annotations that apply to a service: those for it alone win over those for all.
fn required_attributes(annotations: Vec<(String, String)>, service: &str) -> Vec<(String, String)> {
    let mut by_name = BTreeMap::new();
    for (name, value) in annotations {
        match name.split_once('/') {
            None => {
                by_name.entry(name).or_insert(value);
            }
            Some((of, name)) if of == service => {
                by_name.insert(name.to_owned(), value);
            }
            Some(_of_others) => {}
        }
    }
    by_name.into_iter().collect()
}

/// Checks a token against the host's annotations.
fn check_identity(required: &[(String, String)], claims: &Claims) -> Result<(), Denied> {
    let has = |name: &str| required.iter().any(|(known, _)| known == name);
    let is_one_identity = has(OBJECT_ID) || has(APPLICATION_ID);
    for name in [SUBSCRIPTION_ID, RESOURCE_GROUP] {
        if !is_one_identity && !has(name) {
            let reason = format!(
                "CONJ00057E The host must have the annotation '{name}', or either '{OBJECT_ID}' \
                 or '{APPLICATION_ID}'"
            );
            return Err(Denied::new(reason));
        }
    }
    if has(USER_ASSIGNED_IDENTITY) && has(SYSTEM_ASSIGNED_IDENTITY) {
        let reason = format!(
            "CONJ00055E Annotations '{USER_ASSIGNED_IDENTITY}' and '{SYSTEM_ASSIGNED_IDENTITY}' \
             are mutually exclusive"
        );
        return Err(Denied::new(reason));
    }
    let text =
        |name: &str| claims.get(name).and_then(Value::as_str).filter(|text| !text.is_empty());
    let resource = text("xms_mirid").map(AzureResourceId::parse).transpose()?;
    if resource.is_none() && !is_one_identity {
        let reason = format!(
            "CONJ00051E The token has no claim 'xms_mirid'; use annotation '{OBJECT_ID}' for tokens of other audiences"
        );
        return Err(Denied::new(reason));
    }
    if resource.is_none() && !is_application_token(claims) {
        return Err(Denied::new("CONJ00049E The token belongs to a user, not an application"));
    }
    let object = text("oid");
    // A system-assigned identity belongs to one machine; a user-assigned one is a resource of its
    // own.
    let (by_user, by_system) = match &resource {
        Some(resource) if resource.is_user_assigned => (Some(resource.name), None),
        Some(_) => (None, object),
        None => (None, None),
    };
    let facts: [CloudAttribute<'_>; 7] = [
        (SUBSCRIPTION_ID, resource.as_ref().map(|resource| resource.subscription)),
        (RESOURCE_GROUP, resource.as_ref().map(|resource| resource.group)),
        (USER_ASSIGNED_IDENTITY, by_user),
        (SYSTEM_ASSIGNED_IDENTITY, by_system),
        (OBJECT_ID, object),
        (APPLICATION_ID, text("appid").or_else(|| text("azp"))),
        (TENANT_ID, text("tid")),
    ];
    // Azure ignores case in all of them.
    check_attributes(required, &facts, |found, value| found.to_lowercase() == value.to_lowercase())
}

/// Whether a token was issued without a user. Tokens of users name an application, too.
fn is_application_token(claims: &Claims) -> bool {
    let is = |name: &str, value: &str| claims.get(name).and_then(Value::as_str) == Some(value);
    !claims.contains_key("scp") && !is("idtyp", "user") && claims.get("sub") == claims.get("oid")
}

/// The Azure resource that `xms_mirid` names.
#[derive(Debug, PartialEq, Eq)]
struct AzureResourceId<'a> {
    subscription: &'a str,
    group: &'a str,
    name: &'a str,
    /// Whether it is a user-assigned identity, not the machine that has a system-assigned one.
    is_user_assigned: bool,
}

impl<'a> AzureResourceId<'a> {
    /// Parses `/subscriptions/ID/resourcegroups/NAME/providers/PROVIDER/TYPE/NAME`, which types and
    /// names of nested resources may follow.
    fn parse(text: &'a str) -> Result<Self, Denied> {
        let missing = || {
            Denied::new(
                "CONJ00053E 'xms_mirid' is missing the subscription, resource group or provider",
            )
        };
        let parts: Vec<&str> = text.strip_prefix('/').unwrap_or(text).split('/').collect();
        if parts.iter().any(|part| part.is_empty()) {
            return Err(Denied::new("CONJ00052E 'xms_mirid' is not a valid resource ID"));
        }
        let [subscriptions, subscription, groups, group, providers, resource @ ..] = &parts[..]
        else {
            return Err(missing());
        };
        let is = |part: &str, name: &str| part.eq_ignore_ascii_case(name);
        if !is(subscriptions, "subscriptions")
            || !is(groups, "resourcegroups")
            || !is(providers, "providers")
        {
            return Err(missing());
        }
        let [provider, kind, name, inner @ ..] = resource else {
            return Err(Denied::new(
                "CONJ00054E 'xms_mirid' is missing the provider, type or name",
            ));
        };
        if inner.len() % 2 != 0 {
            return Err(Denied::new("CONJ00054E 'xms_mirid' has a type without a name"));
        }
        let is_shared = inner.is_empty()
            && is(provider, "Microsoft.ManagedIdentity")
            && is(kind, "userAssignedIdentities");
        Ok(Self { subscription, group, name, is_user_assigned: is_shared })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_ids_are_parsed() {
        let machine =
            "/subscriptions/s/resourcegroups/g/providers/Microsoft.Compute/virtualMachines/m";
        let read = AzureResourceId::parse(machine).unwrap();
        assert_eq!(
            read,
            AzureResourceId { subscription: "s", group: "g", name: "m", is_user_assigned: false }
        );
        for same in [
            &machine[1..],
            &machine.replace("resourcegroups", "resourceGroups"),
            &format!("{machine}/slots/blue"),
        ] {
            assert_eq!(AzureResourceId::parse(same).unwrap(), read, "{same}");
        }
        let identity = "/subscriptions/s/resourcegroups/g/providers/Microsoft.ManagedIdentity/\
                        userAssignedIdentities/i";
        assert!(AzureResourceId::parse(identity).unwrap().is_user_assigned);
        // A resource inside an identity is not that identity.
        assert!(!AzureResourceId::parse(&format!("{identity}/x/y")).unwrap().is_user_assigned);
        for (bad, code) in [
            ("x", "CONJ00053E"),
            ("/subscriptions/s", "CONJ00053E"),
            ("/subscriptions/s/resourcegroups/g", "CONJ00053E"),
            ("/resourcegroups/g/subscriptions/s/providers/p/t/n", "CONJ00053E"),
            ("/tenants/s/resourcegroups/g/providers/p/t/n", "CONJ00053E"),
            ("/subscriptions/s/resourcegroups/g/x/p/t/n", "CONJ00053E"),
            ("/subscriptions/s/resourcegroups/g/providers/p/t", "CONJ00054E"),
            ("/subscriptions/s/resourcegroups/g/providers/p/t/n/x", "CONJ00054E"),
            ("/subscriptions//resourcegroups/g/providers/p/t/n", "CONJ00052E"),
            ("//subscriptions/s/resourcegroups/g/providers/p/t/n", "CONJ00052E"),
            ("/subscriptions/s/resourcegroups/g/providers/p/t/", "CONJ00052E"),
            ("/x/subscriptions/s/resourcegroups/g/providers/p/t/n", "CONJ00053E"),
        ] {
            let reason = AzureResourceId::parse(bad).unwrap_err().reason;
            assert!(reason.starts_with(code), "{bad}: {reason}");
        }
    }
}
