//! The built-in authenticators, and the checks that every login passes.

use std::collections::BTreeSet;
use std::sync::Arc;

use arc_swap::ArcSwap;
use conclave_api_core::authenticator_names::{self as names, DEFAULT, LDAP};
use conclave_api_core::console::session::Session;
use conclave_api_core::console::session_key::KEY_BYTES_MAX;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_api_core::request::response::into_wiped_bytes;
use conclave_api_core::settings::Clouds;
use conclave_domain::access::rbac::Subject;
use conclave_domain::rules::mfa::is_trusted;
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, ResourceId, ResourceKind, RoleId};
use conclave_outbound::client::OutboundClient;
use zeroize::Zeroizing;

use super::attempt::{Attempt, AuthnOutcome, Denied, authorize_login, role_from_login};
use super::authenticator::Authenticator;
use super::oidc::{self, code_flow};
use super::verifier::Verifier;
use super::{api_key, azure, cert, gcp, iam, jwt, k8s, key_cache, ldap};

/// The built-in authenticators.
pub struct Registry {
    authenticators: Vec<Arc<dyn Authenticator>>,
    /// The authenticators that the settings enable.
    enabled: Arc<ArcSwap<Vec<String>>>,
    /// The part of `authn-oidc` that lists providers.
    pub oidc_code_flow: Arc<code_flow::OidcCodeFlow>,
    /// The part of `authn-k8s` that writes certificates into pods.
    k8s: Arc<k8s::K8sAuthenticator>,
    /// The verifier of all credentials.
    pub verifier: Arc<Verifier>,
}

impl Registry {
    /// Creates all authenticators. `enabled` names the enabled ones; if empty, only the default one
    /// is.
    pub fn new(enabled: &[String], outbound: &Arc<OutboundClient>, clouds: &Clouds) -> Self {
        let keys = Arc::new(key_cache::KeyCache::new(outbound.clone()));
        let codes = Arc::new(code_flow::OidcCodeFlow::new(keys.clone(), outbound.clone()));
        let k8s = Arc::new(k8s::K8sAuthenticator::new(outbound.clone()));
        let ldap = Arc::new(ldap::LdapAuthenticator::new(outbound.clone()));
        let names = Arc::<ArcSwap<Vec<String>>>::default();
        let verifier = Arc::new(Verifier::new(ldap.clone(), names.clone()));
        let authenticators: Vec<Arc<dyn Authenticator>> = vec![
            Arc::new(api_key::ApiKeyAuthenticator(verifier.clone())),
            Arc::new(cert::CertAuthenticator::new(keys.clone())),
            Arc::new(jwt::JwtAuthenticator::new(keys.clone(), outbound.clone())),
            Arc::new(oidc::OidcAuthenticator::new(keys.clone(), codes.clone())),
            Arc::new(azure::AzureAuthenticator::new(keys.clone())),
            Arc::new(gcp::GcpAuthenticator::new(keys, clouds)),
            Arc::new(iam::IamAuthenticator::new(outbound.clone(), clouds)),
            k8s.clone(),
            ldap,
        ];
        let registry =
            Self { authenticators, enabled: names, oidc_code_flow: codes, k8s, verifier };
        registry.set_enabled(enabled);
        registry
    }

    /// Enables the authenticators that the settings name, or only the default one if they name
    /// none.
    pub fn set_enabled(&self, active: &[String]) {
        let mut enabled = active.to_vec();
        if enabled.is_empty() {
            enabled.push(DEFAULT.to_owned());
        }
        self.enabled.store(Arc::new(enabled));
    }

    /// Names of all built-in authenticators, sorted.
    pub fn installed(&self) -> Vec<&'static str> {
        let mut names: Vec<_> = self.authenticators.iter().map(|known| known.name()).collect();
        names.sort_unstable();
        names
    }

    /// Finds a built-in authenticator.
    pub fn find(&self, name: &str) -> Option<Arc<dyn Authenticator>> {
        self.authenticators.iter().find(|known| known.name() == name).cloned()
    }

    /// Names of the enabled authenticators, with their services, sorted.
    pub fn enabled(&self, state: &State) -> BTreeSet<String> {
        names::all_enabled(&self.enabled.load(), state)
    }

    /// Whether an enabled authenticator uses TLS client certificates.
    pub fn needs_client_certificates(&self, state: &State) -> bool {
        names::needs_client_certificates(&self.enabled.load(), state)
    }

    /// The webservices of one authenticator that exist in an account and are enabled.
    pub fn enabled_services(
        &self,
        state: &State,
        account: &AccountName,
        authenticator: &str,
    ) -> Vec<ResourceId> {
        let mut services =
            names::enabled_services(&self.enabled.load(), state, account, authenticator);
        services.extend(names::webservice(account, authenticator, None));
        services.retain(|one| state.resource(one).is_some() && self.is_enabled(state, one));
        services
    }

    /// Whether the authenticator of a webservice is enabled.
    pub fn is_enabled(&self, state: &State, webservice: &ResourceId) -> bool {
        names::is_enabled(&self.enabled.load(), state, webservice)
    }

    /// Authenticates a login attempt with the authenticator that it names. The default one needs no
    /// webservice and is always enabled.
    pub async fn authenticate(
        &self,
        call: &mut RequestContext,
        attempt: &Attempt,
    ) -> Result<RoleId, Denied> {
        check_at_edge(call, attempt)?;
        let authenticator = self.authenticator_for(attempt)?;
        if authenticator.name() == DEFAULT {
            return into_role(attempt, authenticator.authenticate(call, attempt).await);
        }
        let webservice = self.enabled_webservice(call, attempt)?;
        if authenticator.name() == LDAP
            && let Some(session) = take_session_key(call, &webservice).await?
        {
            return api_key::check_session_key(&self.verifier, call, session).await;
        }
        authorize_named_role(call, attempt, &webservice)?;
        let role = into_role(attempt, authenticator.authenticate(call, attempt).await)?;
        self.admit(call, attempt, &webservice, role).await
    }

    /// As [`Registry::authenticate`], for a login with a password.
    pub async fn login(
        &self,
        call: &mut RequestContext,
        attempt: &Attempt,
        password: Zeroizing<Vec<u8>>,
    ) -> Result<RoleId, Denied> {
        let authenticator = self.authenticator_for(attempt)?;
        let webservice = self.enabled_webservice(call, attempt)?;
        authorize_named_role(call, attempt, &webservice)?;
        let role = into_role(attempt, authenticator.login(call, attempt, password).await)?;
        self.admit(call, attempt, &webservice, role).await
    }

    /// Applies the rules for all credentials to a role that an authenticator has identified.
    async fn admit(
        &self,
        call: &mut RequestContext,
        attempt: &Attempt,
        webservice: &ResourceId,
        role: RoleId,
    ) -> Result<RoleId, Denied> {
        let version = call.version();
        let subject = Subject { role: &role, groups: &call.token_groups };
        authorize_login(version.view().state, subject, webservice, None)?;
        let may_be_api_key = attempt.authenticator == LDAP;
        call.has_second_factor = !may_be_api_key
            && role.kind() == ResourceKind::User
            && is_trusted(version.view().state, webservice);
        self.verifier
            .verify(call, &Credential::Proven { role: role.clone(), may_be_api_key })
            .await?;
        Ok(role)
    }

    /// Writes a certificate into the pod that requested it.
    pub async fn inject_certificate(
        &self,
        call: &mut RequestContext,
        attempt: &Attempt,
        injection: &k8s::CertificateInjection,
    ) -> Result<(), Denied> {
        let webservice = self.enabled_webservice(call, attempt)?;
        self.k8s.inject_certificate(call, &webservice, injection).await
    }

    /// The authenticator that an attempt names.
    fn authenticator_for(&self, attempt: &Attempt) -> Result<Arc<dyn Authenticator>, Denied> {
        self.find(&attempt.authenticator).ok_or_else(|| unsupported(attempt))
    }

    /// The webservice of an attempt's authenticator, which must be enabled.
    fn enabled_webservice(
        &self,
        call: &mut RequestContext,
        attempt: &Attempt,
    ) -> Result<ResourceId, Denied> {
        let webservice = attempt.webservice()?;
        let name = attempt.full_name();
        call.with_unauthenticated_view(|view| {
            let state = view.state;
            let account = webservice.account();
            Ok(if !self.is_enabled(state, &webservice) {
                Err(Denied::new(format!("CONJ00004E '{name}' is not enabled")))
            } else if state.account(account).is_none() {
                Err(Denied::new(format!("CONJ00008E Account '{account}' is not defined")))
            } else if state.resource(&webservice).is_none() {
                Err(Denied::new(format!("CONJ00005E Webservice '{name}' not found")))
            } else {
                Ok(webservice.clone())
            })
        })?
    }
}

/// An edge logs in only hosts, and only by their keys or a JWT.
pub fn check_at_edge(call: &RequestContext, attempt: &Attempt) -> Result<(), ApiError> {
    // A role ID of AppRole need not be a login.
    let login = attempt.login.as_ref().filter(|_| call.route.name != "vault.login");
    if !call.services.is_edge() {
        Ok(())
    } else if ![DEFAULT, "authn-jwt"].contains(&attempt.authenticator.as_str()) {
        Err(call.services.not_at_edge("this login method"))
    } else if login.is_some_and(|login| !login.starts_with("host/")) {
        Err(call.services.not_at_edge("logins of users"))
    } else {
        Ok(())
    }
}

/// The session key in the body of a request, which a directory must never get. Any other body is put back.
///
/// The key names its role, so the login in the path can be the spelling that the user has typed.
async fn take_session_key(
    call: &mut RequestContext,
    webservice: &ResourceId,
) -> Result<Option<Session>, Denied> {
    let invalid = || Denied::new("CONJ00002E Invalid credentials");
    let body = call.take_body(KEY_BYTES_MAX).await.map_err(|error| {
        if matches!(error, ApiError::BodyTooLarge { .. }) { invalid() } else { error.into() }
    })?;
    let Some(session) = api_key::session_of(call, &body)? else {
        call.body = Some(into_wiped_bytes(body).into());
        return Ok(None);
    };
    let is_own =
        session.role.parse().is_ok_and(|role: RoleId| role.account() == webservice.account());
    if is_own { Ok(Some(session)) } else { Err(invalid()) }
}

fn into_role(attempt: &Attempt, verdict: AuthnOutcome) -> Result<RoleId, Denied> {
    match verdict {
        AuthnOutcome::Authenticated(role) => Ok(role),
        AuthnOutcome::Denied(denied) => Err(denied),
        AuthnOutcome::NotHandled => Err(unsupported(attempt)),
    }
}

fn unsupported(attempt: &Attempt) -> Denied {
    let name = &attempt.authenticator;
    Denied::new(format!("CONJ00001E Authenticator '{name}' is not supported"))
}

/// Checks the role that the path names before its proof, so that a role without access causes no
/// requests to other servers. A directory is asked even about unknown users and refused addresses,
/// so that response times reveal little ([`ldap`]).
fn authorize_named_role(
    call: &mut RequestContext,
    attempt: &Attempt,
    webservice: &ResourceId,
) -> Result<(), Denied> {
    let Some(login) = attempt.login.as_deref() else { return Ok(()) };
    // The authenticator itself refuses a login that is not a role's name.
    let Ok(role) = role_from_login(attempt.account()?, login) else { return Ok(()) };
    let (is_ldap, client_ip) = (attempt.authenticator == LDAP, Some(call.client_ip));
    call.with_unauthenticated_view(|view| {
        let in_branch = is_ldap.then(|| ldap::user_from_login(view.state, webservice, login));
        let role = in_branch.flatten().unwrap_or(role);
        Ok(match (is_ldap, view.state.role(&role)) {
            (true, None) => Ok(()),
            (true, Some(_)) => authorize_login(view.state, &role, webservice, None),
            (false, _) => authorize_login(view.state, &role, webservice, client_ip),
        })
    })?
}
