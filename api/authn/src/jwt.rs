//! `authn-jwt`: logs in with a signed token (JWT) of an issuer that the service's variables name.
//!
//! A claim of the token names the host, or the path does. In both cases annotations of the host say
//! which other claims the token must have, so a path alone proves nothing. Kubernetes can also be
//! asked whether the pod of a token still exists, and that review can replace the issuer's keys.

use std::sync::Arc;

use conclave_api_core::request::context::RequestContext;
use conclave_api_core::wire::query::secret_form_value;
use conclave_domain::edge::JWT_SETTINGS;
use conclave_domain::model::annotation;
use conclave_domain::types::id::{ResourceId, RoleId};
use conclave_outbound::client::{OutboundClient, Target, parse_ca_certs};
use futures::future::BoxFuture;
use serde_json::Value;

use super::attempt::{
    Attempt, AuthnOutcome, Denied, StatusError, annotations_with_prefix, authorize_login,
    role_from_login,
};
use super::authenticator::Authenticator;
use super::claim_rules::{ClaimBound, ClaimPath, ClaimRules};
use super::dry_run::LoginDryRun;
use super::jwt_verification::{
    Claims, ExpectedClaims, ExpectedIssuer, KeyChoice, KeySet, TOKEN_BYTES_MAX, UnverifiedToken,
};
use super::k8s::service_account_token;
use super::k8s::token_review::{ReviewMode, ReviewRequest, TokenReviewer};
use super::key_cache::{KeyCache, KeySource, SourceKind};
use super::variables::Variables;
use super::{groups, spiffe};

const NAME: &str = "authn-jwt";
/// The name of the route at which Vault's clients log in.
const VAULT_LOGIN: &str = "vault.login";
const KEY_SOURCES: [&str; 4] = ["jwks-uri", "provider-uri", "public-keys", "bundle-uri"];

pub(crate) struct JwtAuthenticator {
    key_cache: Arc<KeyCache>,
    reviewer: TokenReviewer,
}

impl JwtAuthenticator {
    pub(crate) fn new(keys: Arc<KeyCache>, outbound: Arc<OutboundClient>) -> Self {
        Self { key_cache: keys, reviewer: TokenReviewer::new(outbound) }
    }
}

impl Authenticator for JwtAuthenticator {
    fn name(&self) -> &'static str {
        NAME
    }

    fn authenticate<'a>(
        &'a self,
        call: &'a mut RequestContext,
        attempt: &'a Attempt,
    ) -> BoxFuture<'a, AuthnOutcome> {
        Box::pin(async move { AuthnOutcome::from(self.check(call, attempt).await) })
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
            let service = report.record("configuration", JwtConfig::read(call, &webservice))?;
            let expected = service.expected(call);
            let claims = match &service.keys {
                JwtKeys::Static(keys) => {
                    let choice = static_key_choice(names_vault_role(attempt));
                    report.check_token_with_keys(keys, choice, token, &expected)?
                }
                JwtKeys::Fetched(source) => {
                    report
                        .check_token(&self.key_cache, &webservice, source, token, &expected)
                        .await?
                }
                JwtKeys::Cluster => {
                    let claims =
                        report.record("token", service_account_token::unreviewed_claims(token))?;
                    for (name, outcome) in service_account_token::check_each(&expected, &claims) {
                        report.record_with_value(name, claims.get(name), outcome);
                    }
                    // A forged token must not reveal what policy says about hosts.
                    let audience = own_audiences(&claims);
                    let reviewed =
                        self.review(call, &webservice, audience.as_deref(), token, &claims).await;
                    report.record("token_review", reviewed)?;
                    claims
                }
            };
            let role =
                report.check_role(call, &webservice, service.role_from_token(attempt, &claims))?;
            let required = report.record("annotations", RoleClaims::read(call, attempt, &role))?;
            if service.needs_annotations() || !required.is_empty() {
                report.check_annotations(
                    &claims,
                    service.claim_rules.check_each(&claims, &required.values(), &required.bounds),
                );
            }
            let groups = service.groups_claim.as_ref();
            report.record(
                "groups",
                groups::set_groups_from_claim(call, &webservice, groups, &claims),
            )?;
            if matches!(service.keys, JwtKeys::Cluster) {
                return Some(());
            }
            if report.record("token_review", TokenReviewer::is_enabled(call, &webservice))? {
                let audience = service.review_audience(&required, &claims);
                let reviewed =
                    self.review(call, &webservice, audience.as_deref(), token, &claims).await;
                report.record("token_review", reviewed)?;
            } else if let Err(denied) = service.check_audience_is_bound(&required, &claims) {
                report.record_with_value("aud", claims.get("aud"), Err::<(), _>(denied));
            }
            Some(())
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

/// Where the issuer's keys come from.
enum JwtKeys {
    /// The variable `public-keys`.
    Static(KeySet),
    /// A URL.
    Fetched(KeySource),
    /// Nowhere: the Kubernetes cluster verifies each token.
    Cluster,
}

/// What names the host.
enum IdentitySource {
    /// A claim of the token.
    Claim(ClaimPath),
    /// The SPIFFE id in `sub`, in this trust domain.
    SpiffeId(String),
    /// The request path.
    Path,
}

/// The configuration of a service, from its variables.
struct JwtConfig {
    keys: JwtKeys,
    /// The required issuer, if it is configured or follows from the URL of the keys.
    issuer: Option<String>,
    audience: Option<String>,
    identity: IdentitySource,
    identity_path: String,
    claim_rules: ClaimRules,
    /// The claim with the user's groups.
    groups_claim: Option<ClaimPath>,
}

impl JwtConfig {
    fn read(call: &mut RequestContext, webservice: &ResourceId) -> Result<Self, Denied> {
        let variables = Variables::read(call, webservice, &JWT_SETTINGS)?;
        let declares_keys =
            variables.has("ca-cert") || KEY_SOURCES.iter().any(|name| variables.has(name));
        // An invalid annotation is reported by the review itself.
        let mode = TokenReviewer::mode(call, webservice).ok();
        let (keys, host) = if mode == Some(ReviewMode::InsteadOfKeys) {
            if declares_keys {
                return Err(Denied::new(
                    "CONJ00122E A service with 'authn-jwt/token_review: only' cannot have a key \
                     source or 'ca-cert': remove the variable, or set the annotation to true",
                ));
            }
            (JwtKeys::Cluster, None)
        } else {
            read_keys(&variables)?
        };
        let issuer = variables.optional("issuer")?.map(str::to_owned).or(host);
        let kind = match &keys {
            JwtKeys::Static(_) => Some(SourceKind::Jwks),
            JwtKeys::Fetched(source) => Some(source.kind),
            JwtKeys::Cluster => None,
        };
        if issuer.is_none() && kind == Some(SourceKind::Jwks) {
            let reason = "CONJ00078E Set 'issuer': it cannot be derived from the key source";
            return Err(Denied::new(reason));
        }
        let audience = variables.optional("audience")?.map(str::to_owned);
        let identity = identity_source(&variables)?;
        if kind == Some(SourceKind::TrustBundle)
            && !matches!(&identity, IdentitySource::SpiffeId(_))
        {
            return Err(Denied::new("CONJ00079E 'bundle-uri' requires 'trust-domain'"));
        }
        if matches!(&identity, IdentitySource::SpiffeId(_)) && audience.is_none() {
            let reason = "CONJ00079E 'trust-domain' requires 'audience', because workloads can obtain tokens \
             for any audience";
            return Err(Denied::new(reason));
        }
        // Only a claim is relative to the path.
        let identity_path = match &identity {
            IdentitySource::Path => None,
            IdentitySource::Claim(_) | IdentitySource::SpiffeId(_) => {
                variables.optional("identity-path")?
            }
        };
        let rules = ClaimRules::parse(
            variables.optional("enforced-claims")?,
            variables.optional("claim-patterns")?,
            variables.optional("claim-aliases")?,
        )?;
        Ok(Self {
            keys,
            issuer,
            audience,
            identity,
            identity_path: identity_path.unwrap_or_default().to_owned(),
            claim_rules: rules,
            groups_claim: groups::groups_claim(&variables)?,
        })
    }

    /// What the registered claims of a token must be.
    fn expected(&self, call: &RequestContext) -> ExpectedClaims<'_> {
        let issuer = match (&self.issuer, &self.keys) {
            (Some(issuer), _) => ExpectedIssuer::Named(issuer),
            (None, JwtKeys::Fetched(source)) if source.kind == SourceKind::TrustBundle => {
                ExpectedIssuer::Any
            }
            (None, JwtKeys::Cluster) => ExpectedIssuer::Any,
            (None, _) => ExpectedIssuer::Provider,
        };
        ExpectedClaims {
            issuer,
            issuer_required: !call.services.settings().jwt_missing_issuer_ignored,
            audience: self.audience.as_deref(),
            now: call.now,
        }
    }

    /// Whether the host needs annotations. A SPIFFE id is proof enough without them.
    fn needs_annotations(&self) -> bool {
        !matches!(self.identity, IdentitySource::SpiffeId(_))
            || self.claim_rules.has_enforced_claims()
    }

    /// The audiences for which the cluster reviews a token; `None` for the cluster itself.
    fn review_audience(&self, required: &RoleClaims, claims: &Claims) -> Option<String> {
        let accepts_own = required.bounds_audience() || matches!(self.keys, JwtKeys::Cluster);
        self.audience.clone().or_else(|| own_audiences(claims).filter(|_| accepts_own))
    }

    /// As in Vault, a role with bounds does not accept a token for an audience that nobody checks.
    fn check_audience_is_bound(
        &self,
        required: &RoleClaims,
        claims: &Claims,
    ) -> Result<(), Denied> {
        let is_checked = self.audience.is_some() || required.bounds_audience();
        if is_checked || required.bounds.is_empty() || !claims.contains_key("aud") {
            return Ok(());
        }
        Err(Denied::new(
            "CONJ00035E The token has an audience, but none is expected: set the variable \
             'audience', or add an authn-jwt-match annotation for 'aud' to the role",
        ))
    }

    /// The role that the token or the path names.
    fn role_from_token(&self, attempt: &Attempt, claims: &Claims) -> Result<RoleId, Denied> {
        let account = attempt.account()?;
        let (name, trust_domain) = match (&self.identity, attempt.login.as_deref()) {
            (IdentitySource::Claim(name), None) => (name.clone(), None),
            (IdentitySource::SpiffeId(domain), None) => (ClaimPath::subject(), Some(domain)),
            (IdentitySource::Path, Some(login)) => return role_from_login(account, login),
            (_, Some(_)) => {
                return Err(Denied::new(
                    "CONJ00098E The role must be specified by a token claim or in the URL path, \
                     but not both",
                ));
            }
            (IdentitySource::Path, None) => {
                return Err(Denied::new(
                    "CONJ00098E The role must be specified by a token claim or in the URL path",
                ));
            }
        };
        let value = name.find(claims).ok_or(Denied::new(
            "CONJ00081E The token is missing the claim that identifies the role",
        ))?;
        let value = value.as_str().map(str::trim).filter(|value| !value.is_empty());
        let mut value = value
            .ok_or(Denied::new("CONJ00082E The claim that identifies the role is not a string"))?;
        if let Some(trust_domain) = trust_domain {
            value = spiffe::path_in_trust_domain(value, trust_domain)?;
        }
        let path = self.identity_path.trim().trim_matches('/');
        if path.is_empty() {
            role_from_login(account, &format!("host/{value}"))
        } else {
            role_from_login(account, &format!("host/{path}/{value}"))
        }
    }
}

/// The claims that a host's annotations require at a service.
struct RoleClaims {
    values: Vec<(String, String)>,
    bounds: Vec<ClaimBound>,
}

impl RoleClaims {
    fn read(call: &mut RequestContext, attempt: &Attempt, role: &RoleId) -> Result<Self, Denied> {
        let service = attempt.service.as_deref().unwrap_or_default();
        let values = annotations_with_prefix(call, role, &format!("{NAME}/{service}/"))?;
        let prefix = format!("{}{service}/", annotation::JWT_MATCH_PREFIX);
        let mut bounds = Vec::new();
        for (claim, value) in annotations_with_prefix(call, role, &prefix)? {
            if value == annotation::value::NONE {
                continue;
            }
            let bound = ClaimBound::parse(&prefix, &claim, &value);
            bounds.push(bound.map_err(|denied| denied.for_role(role))?);
        }
        Ok(Self { values, bounds })
    }

    fn is_empty(&self) -> bool {
        self.values.is_empty() && self.bounds.is_empty()
    }

    fn values(&self) -> Vec<(&str, &str)> {
        self.values.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect()
    }

    fn bounds_audience(&self) -> bool {
        self.bounds.iter().any(ClaimBound::is_for_audience)
    }
}

fn static_key_choice(is_vault_login: bool) -> KeyChoice {
    if is_vault_login { KeyChoice::Any } else { KeyChoice::ById }
}

/// A dry run does not say which route the client uses, but such a host exists for Vault's.
fn names_vault_role(attempt: &Attempt) -> bool {
    let roles = format!("host/conjur/{}/roles/", attempt.full_name());
    attempt.login.as_ref().is_some_and(|login| login.starts_with(&roles))
}

/// The audiences that a token names, separated by commas.
fn own_audiences(claims: &Claims) -> Option<String> {
    let claim = claims.get("aud")?;
    let items = claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice);
    let names: Vec<&str> = items.iter().filter_map(Value::as_str).collect();
    (!names.is_empty()).then(|| names.join(","))
}

impl JwtAuthenticator {
    /// Has the cluster review a token.
    async fn review(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
        audience: Option<&str>,
        token: &str,
        claims: &Claims,
    ) -> Result<(), Denied> {
        let subject = claims.get("sub").and_then(Value::as_str).unwrap_or_default();
        let question = ReviewRequest { token, audience, subject };
        self.reviewer.review(call, webservice, &question).await
    }

    async fn check_status(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
    ) -> Result<(), StatusError> {
        let service = JwtConfig::read(call, webservice)?;
        // A login with the host in its path ignores this variable, but Conjur's status does not.
        Variables::read(call, webservice, &["identity-path"])?.optional("identity-path")?;
        if let IdentitySource::Claim(claim) = &service.identity {
            claim.check_spelling().map_err(|problem| invalid_identity_claim(&problem))?;
        }
        service.claim_rules.check_spelling()?;
        if let JwtKeys::Fetched(source) = &service.keys {
            let fetched = self.key_cache.check_source(webservice, source).await;
            fetched.map_err(|reason| unusable_source(source.kind, &source.uri, &reason))?;
        }
        if TokenReviewer::is_enabled(call, webservice)? {
            self.reviewer.check_access(call, webservice).await?;
        }
        Ok(())
    }

    async fn check(&self, call: &mut RequestContext, attempt: &Attempt) -> Result<RoleId, Denied> {
        let webservice = attempt.webservice()?.clone();
        let service = JwtConfig::read(call, &webservice)?;
        let body = call.take_body(TOKEN_BYTES_MAX).await?;
        let token = secret_form_value(&body, "jwt").ok_or_else(|| Denied::field_missing("jwt"))?;
        let expected = service.expected(call);
        let claims = match &service.keys {
            JwtKeys::Static(keys) => {
                let choice = static_key_choice(call.route.name == VAULT_LOGIN);
                let claims = UnverifiedToken::parse(&token, choice)?.verify(keys)?;
                expected.check(&claims)?;
                claims
            }
            JwtKeys::Fetched(source) => {
                self.key_cache.verify_token(&webservice, source, &token, &expected).await?
            }
            JwtKeys::Cluster => {
                let claims = service_account_token::unreviewed_claims(&token)?;
                for (_claim, outcome) in service_account_token::check_each(&expected, &claims) {
                    outcome?;
                }
                claims
            }
        };
        let role = service.role_from_token(attempt, &claims)?;
        let required = RoleClaims::read(call, attempt, &role)?;
        if service.needs_annotations() || !required.is_empty() {
            let checked = service.claim_rules.check(&claims, &required.values(), &required.bounds);
            checked.map_err(|denied| denied.for_role(&role))?;
        }
        if matches!(service.keys, JwtKeys::Cluster) || TokenReviewer::is_enabled(call, &webservice)?
        {
            // Check access first: others must not cause requests to the cluster.
            let from = call.client_ip;
            call.with_unauthenticated_view(|view| {
                Ok(authorize_login(view.state, &role, &webservice, Some(from)))
            })??;
            let audience = service.review_audience(&required, &claims);
            let reviewed =
                self.review(call, &webservice, audience.as_deref(), &token, &claims).await;
            reviewed.map_err(|denied| denied.for_role(&role))?;
        } else {
            let checked = service.check_audience_is_bound(&required, &claims);
            checked.map_err(|denied| denied.for_role(&role))?;
        }
        let groups = service.groups_claim.as_ref();
        groups::set_groups_from_claim(call, &webservice, groups, &claims)?;
        Ok(role)
    }
}

/// What names the host, by the variables.
fn identity_source(variables: &Variables) -> Result<IdentitySource, Denied> {
    let claim = variables.optional("token-app-property")?;
    let trust_domain = variables.optional("trust-domain")?;
    match (claim, trust_domain) {
        (None, None) => Ok(IdentitySource::Path),
        (Some(text), None) => ClaimPath::parse(text.trim())
            .map(IdentitySource::Claim)
            .ok_or_else(|| invalid_identity_claim("it is not a valid claim name")),
        (None, Some(domain)) => Ok(IdentitySource::SpiffeId(domain.trim().to_owned())),
        (Some(_), Some(_)) => {
            Err(Denied::new("CONJ00117E Set either token-app-property or trust-domain, not both"))
        }
    }
}

fn invalid_identity_claim(problem: &str) -> Denied {
    Denied::new(format!("CONJ00117E Failed to parse 'token-app-property' value. Error: {problem}"))
}

/// Why no keys come from a URL. The URL is not repeated if it may contain a password.
fn unusable_source(kind: SourceKind, uri: &str, reason: &dyn std::fmt::Display) -> Denied {
    let uri = if uri.contains('@') { "[REDACTED]" } else { uri };
    Denied::new(if kind == SourceKind::OidcProvider {
        format!(
            "CONJ00011E Failed to discover Identity Provider (Provider URI: '{uri}'). Reason: {reason}"
        )
    } else {
        format!("CONJ00087E Failed to fetch JWKS from '{uri}'. Reason: {reason}")
    })
}

/// The name of the one variable that supplies the keys.
fn key_source_name(variables: &Variables) -> Result<&'static str, Denied> {
    let mut filled = KEY_SOURCES.into_iter().filter(|name| variables.non_empty(name).is_some());
    let problem = match (filled.next(), filled.next()) {
        (Some(name), None) => return Ok(name),
        (Some(first), Some(second)) => {
            format!("{first} and {second} cannot be defined simultaneously")
        }
        (None, _) => {
            for name in KEY_SOURCES {
                variables.optional(name)?;
            }
            "One of the following must be defined: jwks-uri, public-keys, or provider-uri; for \
             SPIFFE, define bundle-uri"
                .to_owned()
        }
    };
    Err(Denied::new(format!("CONJ00122E Invalid signing key settings: {problem}")))
}

/// The one source of keys, and the issuer that follows from the URL of a key set.
fn read_keys(variables: &Variables) -> Result<(JwtKeys, Option<String>), Denied> {
    let name = key_source_name(variables)?;
    let value = variables.required(name)?.trim();
    let authorities = variables.optional("ca-cert")?;
    if name == "public-keys" {
        if authorities.is_some() {
            return Err(Denied::new("CONJ00122E ca-cert cannot be used with public-keys"));
        }
        return Ok((JwtKeys::Static(parse_public_keys(value)?), None));
    }
    let kind = match name {
        "provider-uri" => SourceKind::OidcProvider,
        "bundle-uri" => SourceKind::TrustBundle,
        _ => SourceKind::Jwks,
    };
    let target = Target::parse(value).map_err(|error| unusable_source(kind, value, &error))?;
    if let Some(pem) = authorities {
        parse_ca_certs(pem).map_err(|error| {
            Denied::new(format!("CONJ00079E 'ca-cert' cannot be used: {error}"))
        })?;
    }
    let issuer = (kind == SourceKind::Jwks).then_some(target.host);
    let source =
        KeySource { uri: value.to_owned(), kind, authorities: authorities.map(str::to_owned) };
    Ok((JwtKeys::Fetched(source), issuer))
}

/// The keys in `public-keys`.
fn parse_public_keys(text: &str) -> Result<KeySet, Denied> {
    let invalid =
        |reason: &str| Denied::new(format!("CONJ00120E Failed to parse 'public-keys': {reason}"));
    let document: Value =
        serde_json::from_str(text).map_err(|_| invalid("it is not valid JSON"))?;
    let kind = document.get("type").and_then(Value::as_str).unwrap_or_default();
    let value = &document["value"];
    let wrong_type =
        format!("Type '{kind}' is not a valid public-keys type. Valid types are: jwks");
    let checks = [
        (kind.is_empty(), "Type can't be blank"),
        (value.is_null(), "Value can't be blank"),
        (kind != "jwks", wrong_type.as_str()),
    ];
    let problems: Vec<_> =
        checks.into_iter().filter_map(|(fails, text)| fails.then_some(text)).collect();
    match problems.as_slice() {
        [] => KeySet::from_value(value).map_err(invalid),
        [only] => Err(invalid(only)),
        [first @ .., last] => Err(invalid(&format!("{}, and {last}", first.join(", ")))),
    }
}
