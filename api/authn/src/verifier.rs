//! Verifies every kind of credential, on the view of its request.
//!
//! Each kind only proves who the caller is. The rules that follow are the same for all: the staleness
//! limit, the [`Conditions`] on the role, the directory's confirmation, and the second factor. Plain access tokens are
//! exempt from key rotation and `restricted_to`, as in Conjur, and have a later staleness limit: they were
//! checked when they were issued, and expire soon. Sessions and long-lived tokens do not, so their login must still
//! be allowed.

use std::sync::Arc;

use arc_swap::ArcSwap;
use conclave_api_core::acme::jws::{Jws, PublicKey};
use conclave_api_core::acme::problem::problem;
use conclave_api_core::authenticator_names::{self as names, LDAP};
use conclave_api_core::console::session::Session;
use conclave_api_core::console::ways::{PASSWORD, ways_in, webservice};
use conclave_api_core::credentials::access_token::{TokenError, VerifiedToken};
use conclave_api_core::credentials::api_keys::{api_key_digest, matches_digest};
use conclave_api_core::credentials::invitation::Invitation;
use conclave_api_core::credentials::login_source::LoginSource;
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::RaftRole;
use conclave_api_core::quota::Client;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::{
    Basis, Conditions, Credential, NO_SECOND_FACTOR, REPLACED,
};
use conclave_api_core::settings::TOKEN_SECONDS_MAX;
use conclave_api_types::mfa::PROVIDER_NOT_TRUSTED;
use conclave_domain::access::admission::{authenticator_type, authenticators};
use conclave_domain::access::control::is_mapped_by;
use conclave_domain::access::rbac::{Subject, is_allowed};
use conclave_domain::model::derived::{Kind, Source};
use conclave_domain::model::edge::EdgePhase;
use conclave_domain::model::pki::acme::records::AcmeId;
use conclave_domain::model::records::Digest;
use conclave_domain::model::secret_id::{
    AUTH_PATH_ANNOTATION, ROLE_ID_ANNOTATION, SecretIdDigest, SecretIdKey,
};
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, Id, ResourceId, ResourceKind, RoleId};
use conclave_domain::types::time::Timestamp;
use http::StatusCode;
use zeroize::Zeroizing;

use super::attempt::{Attempt, Denied, authorize_login};
use super::ldap::{LdapAuthenticator, Proof};
use super::mfa::{self, PasswordChecked};

const INVALID_CREDENTIALS: &str = "CONJ00002E Invalid credentials";
/// Longest password that is hashed, in bytes: 128 characters of at most four bytes each.
const PASSWORD_BYTES_MAX: usize = 512;

/// Verifies credentials.
pub struct Verifier {
    ldap: Arc<LdapAuthenticator>,
    /// The authenticators that the settings enable.
    enabled: Arc<ArcSwap<Vec<String>>>,
}

/// Who a credential names, and what it depends on.
type Identity = (Arc<VerifiedToken>, Basis);

impl Verifier {
    pub(super) fn new(ldap: Arc<LdapAuthenticator>, enabled: Arc<ArcSwap<Vec<String>>>) -> Self {
        Self { ldap, enabled }
    }

    /// The caller that a credential names, with the conditions that any later view must meet.
    pub async fn verify(
        &self,
        call: &mut RequestContext,
        credential: &Credential,
    ) -> Result<(Arc<VerifiedToken>, Conditions), Denied> {
        let version = call.version();
        let state = version.view().state;
        if matches!(credential, Credential::Token { .. }) {
            call.check_token_staleness()?;
        } else {
            call.check_staleness()?;
        }
        let (mut caller, basis) = match credential {
            Credential::Token { header, accepts_audience, account } => {
                let (token, basis) =
                    identify_token(call, state, header, *accepts_audience, account.as_ref())?;
                let usual =
                    call.services.settings().vault_token_seconds.min(TOKEN_SECONDS_MAX).into();
                if token.needs_login_check(usual) && !self.is_login_allowed(state, &token) {
                    let reason = "the login that returned the token is no longer allowed";
                    let denied = Denied::with_refusal(TokenError::Invalid.into(), reason);
                    return Err(denied.for_role(&token.role));
                }
                (token, basis)
            }
            Credential::ApiKey { account, login, key } => identify_key(state, account, login, key)?,
            Credential::Password { account, login, password } => {
                identify_password(call, state, account, login, password).await?
            }
            Credential::SecretId { key, path } => identify_secret_id(state, key, path, call.now)?,
            Credential::Session(session) => {
                self.identify_session(call, state, session, Kind::ConsoleSession)?
            }
            Credential::SessionKey(session) => {
                self.identify_session(call, state, session, Kind::SessionKey)?
            }
            Credential::Ticket(session) => {
                self.identify_session(call, state, session, Kind::LoginTicket)?
            }
            Credential::Invitation(invitation) => identify_invitation(call, state, invitation)?,
            Credential::AcmeAccount { id, request } => identify_acme_account(state, id, request)?,
            Credential::Edge { host, key, is_seed } => {
                identify_edge(state, host, key, is_seed.then_some(call.now))?
            }
            Credential::Proven { role, .. } => (identify_proven(call, state, role)?, Basis::None),
        };
        let is_token = matches!(credential, Credential::Token { .. });
        let is_access_token = is_token && caller.audience.is_none();
        if is_token && !is_access_token {
            call.check_staleness().map_err(|error| Denied::from(error).for_role(&caller.role))?;
        }
        let conditions =
            Conditions { basis, address: (!is_access_token).then_some(call.client_ip) };
        conditions.check_first_factor(state, &caller).map_err(|(response, reason)| {
            Denied::with_refusal(response, reason).for_role(&caller.role)
        })?;
        if !is_access_token && caller.role.kind() == ResourceKind::User {
            // Boxed, or every request would carry room for a call of a directory.
            let confirmed =
                Box::pin(self.confirm_with_directory(call, credential, &mut caller)).await;
            confirmed.map_err(|denied| denied.for_role(&caller.role))?;
        }
        if caller.lacks_second_factor(state) {
            let continued =
                Box::pin(continue_login(call, state, credential, &conditions, &mut caller)).await;
            continued.map_err(|denied| denied.for_role(&caller.role))?;
        }
        Ok((caller, conditions))
    }

    /// The role that a credential names, if its signature shows that the cluster has issued it.
    pub fn signed_role(call: &mut RequestContext, credential: &Credential) -> Option<RoleId> {
        if let Credential::Session(session) = credential {
            return session.role.parse().ok();
        }
        let Credential::Token { header, .. } = credential else { return None };
        let version = call.version();
        check_token(call, version.view().state, header).ok().map(|token| token.role.clone())
    }

    /// Whether the role could still log in as it did for this token. A token that names no source passes, because only
    /// its leases can extend it, and they end.
    pub fn is_login_allowed(&self, state: &State, token: &VerifiedToken) -> bool {
        let Some(source) = &token.source else { return true };
        match source {
            LoginSource::Key => true,
            LoginSource::Password(_) => LoginSource::password(state, &token.role) == *source,
            LoginSource::Authenticator { webservice, .. } => {
                self.may_use(state, token.as_subject(), webservice)
            }
        }
    }

    /// Whether an authenticator is enabled, and the role may log in through it.
    fn may_use(&self, state: &State, subject: Subject<'_>, service: &ResourceId) -> bool {
        names::is_enabled(&self.enabled.load(), state, service)
            && authorize_login(state, subject, service, None).is_ok()
    }

    fn identify_session(
        &self,
        call: &RequestContext,
        state: &State,
        session: &Session,
        kind: Kind,
    ) -> Result<Identity, Denied> {
        let role: RoleId = session.role.parse().map_err(|_| Denied::new(INVALID_CREDENTIALS))?;
        let refused = |reason| Denied::new(reason).for_role(&role);
        if session.seconds_left(call.now) <= 0 || session.is_postdated(call.now) {
            return Err(refused("the session has expired"));
        }
        let cipher = call.services.cipher()?;
        let stored = state.credential(&role).filter(|stored| session.is_based_on(&cipher, stored));
        let stored = stored.ok_or_else(|| refused(REPLACED))?;
        let caller = session.caller(state, &role).ok_or_else(|| refused(INVALID_CREDENTIALS))?;
        let own = webservice(role.account(), &session.way);
        if own.is_some_and(|own| !self.may_use(state, caller.as_subject(), &own))
            || kind == Kind::ConsoleSession
                && !self.is_login_method_open(call, state, &role, session)
        {
            return Err(refused("the session's login method is no longer available to the role"));
        }
        Ok((Arc::new(caller), Basis::of(kind, stored)))
    }

    /// Whether the console still offers the login method of a session.
    fn is_login_method_open(
        &self,
        call: &RequestContext,
        state: &State,
        role: &RoleId,
        session: &Session,
    ) -> bool {
        let (enabled, account) = (self.enabled.load(), role.account());
        let is_enabled = |service: &ResourceId| names::is_enabled(&enabled, state, service);
        let configured = &call.services.settings().console.log_in;
        let open = ways_in(state, account, configured, is_enabled);
        // Enabling a directory closes the other methods. Its administrators keep their sessions, so that
        // they can repair or disable it.
        let administers = |way: &String| {
            webservice(account, way).is_some_and(|one| is_allowed(state, role, "update", &one))
        };
        session.is_new(call.now)
            || open.contains(&session.way)
            || configured.is_empty() && open.iter().all(administers)
    }

    /// Asks the directory whether it still has the user, where that is required and not cached.
    async fn confirm_with_directory(
        &self,
        call: &mut RequestContext,
        credential: &Credential,
        caller: &mut Arc<VerifiedToken>,
    ) -> Result<(), Denied> {
        let proof = match credential {
            Credential::Session(session)
            | Credential::SessionKey(session)
            | Credential::Ticket(session) => {
                let mut way = session.way.split('/');
                if way.next() == Some(LDAP) {
                    let groups =
                        self.directory_groups(call, session, way.next(), &caller.role).await?;
                    Arc::make_mut(caller).groups = groups;
                }
                if session.way == PASSWORD { Proof::Stored } else { Proof::External }
            }
            Credential::Proven { may_be_api_key: false, .. } => Proof::External,
            Credential::Token { .. } => match &caller.source {
                Some(LoginSource::Authenticator { .. }) => Proof::ExternalToken,
                Some(LoginSource::Key | LoginSource::Password(_)) | None => Proof::Stored,
            },
            Credential::AcmeAccount { .. }
            | Credential::SecretId { .. }
            | Credential::Edge { .. }
            | Credential::Proven { .. }
            | Credential::ApiKey { .. }
            | Credential::Password { .. }
            | Credential::Invitation(_) => Proof::Stored,
        };
        self.ldap.recheck.check(call, &caller.role, proof, &self.enabled.load_full()).await
    }

    /// Those of a user's mapped groups that their directories still confirm; `None` if the user has left. An OpenID
    /// provider cannot be asked, so its groups remain.
    ///
    /// # Errors
    /// When a directory is unavailable.
    pub async fn confirmed_groups(
        &self,
        call: &mut RequestContext,
        user: &RoleId,
        groups: &[RoleId],
    ) -> Result<Option<Vec<RoleId>>, ApiError> {
        let confirming = async {
            self.ldap.recheck.check(call, user, Proof::Recorded, &self.enabled.load_full()).await?;
            let (version, mut confirmed) = (call.version(), Vec::new());
            for service in authenticators(version.view().state, user.account()) {
                let mut mapped: Vec<_> =
                    groups.iter().filter(|group| is_mapped_by(group, service)).cloned().collect();
                if authenticator_type(service) == Some(LDAP) && !mapped.is_empty() {
                    let current = self.ldap.confirm_user(call, service, user).await?;
                    mapped.retain(|group| current.contains(group));
                }
                confirmed.append(&mut mapped);
            }
            Ok::<_, Denied>(confirmed)
        };
        match confirming.await {
            Ok(confirmed) => Ok(Some(confirmed)),
            Err(denied) if denied.reason.starts_with(INVALID_CREDENTIALS) => Ok(None),
            Err(denied) if denied.refusal == ApiError::UNAUTHENTICATED => {
                Err(explain_directory_error(ApiError::Empty(StatusCode::BAD_GATEWAY)))
            }
            Err(denied) => Err(explain_directory_error(denied.refusal)),
        }
    }

    async fn directory_groups(
        &self,
        call: &mut RequestContext,
        session: &Session,
        service: Option<&str>,
        role: &RoleId,
    ) -> Result<Vec<RoleId>, Denied> {
        if let Some(groups) = call.services.directory_checks.groups(&session.id, call.now) {
            return Ok(groups);
        }
        let (service, account) = (service.map(str::to_owned), Some(role.account().clone()));
        let attempt = Attempt { authenticator: LDAP.to_owned(), service, account, login: None };
        let groups =
            self.ldap.confirm_user(call, &attempt.webservice()?, role).await.map_err(|denied| {
                Denied { refusal: explain_directory_error(denied.refusal), ..denied }
            })?;
        call.services.directory_checks.record(&session.id, groups.clone(), call.now);
        Ok(groups)
    }
}

/// Refuses a caller who lacks a second factor, unless the credential is a step on the way to one.
async fn continue_login(
    call: &mut RequestContext,
    state: &State,
    credential: &Credential,
    conditions: &Conditions,
    caller: &mut Arc<VerifiedToken>,
) -> Result<(), Denied> {
    if matches!(credential, Credential::Invitation(_) | Credential::Ticket(_)) {
        return Ok(());
    }
    let is_password = matches!(credential, Credential::Password { .. } | Credential::Proven { .. })
        && call.extensions.get::<PasswordChecked>().is_some();
    match state.credential(&caller.role).filter(|_| is_password) {
        Some(stored) => Ok(mfa::follow_password(call, stored, Arc::make_mut(caller)).await?),
        None if matches!(credential, Credential::Proven { may_be_api_key: false, .. })
            && call.principal.is_none() =>
        {
            Err(Denied::with_refusal(
                ApiError::Unauthorized(PROVIDER_NOT_TRUSTED),
                NO_SECOND_FACTOR,
            ))
        }
        None => Err(Denied::with_refusal(conditions.refusal(), NO_SECOND_FACTOR)),
    }
}

/// Conjur's clients get an empty response when a directory fails; the console shows a sentence.
pub fn explain_directory_error(error: ApiError) -> ApiError {
    explain_gateway_error("the directory", error)
}

/// As [`explain_directory_error`], for a server that verifies tokens or certificates.
pub fn explain_provider_error(error: ApiError) -> ApiError {
    explain_gateway_error("the identity provider", error)
}

fn explain_gateway_error(server: &str, error: ApiError) -> ApiError {
    if matches!(error, ApiError::Empty(StatusCode::BAD_GATEWAY | StatusCode::GATEWAY_TIMEOUT)) {
        return ApiError::unavailable(format!(
            "{server} is unreachable or misconfigured; an administrator can run `conclave \
             authenticator status` for the cause, or `conclave authenticator disable`"
        ));
    }
    error
}

fn caller_of(state: &State, role: &RoleId) -> Result<Arc<VerifiedToken>, Denied> {
    let caller = VerifiedToken::of_role(state, role).map(Arc::new);
    caller.ok_or_else(|| Denied::new(format!("CONJ00007E '{role}' not found")))
}

fn identify_proven(
    call: &RequestContext,
    state: &State,
    role: &RoleId,
) -> Result<Arc<VerifiedToken>, Denied> {
    let mut caller = caller_of(state, role)?;
    let claims = Arc::make_mut(&mut caller);
    claims.groups.clone_from(&call.token_groups);
    claims.has_second_factor = call.has_second_factor;
    Ok(caller)
}

/// Checks signature, expiry and address. The returned token expires when its extension does.
fn check_token(
    call: &RequestContext,
    state: &State,
    header: &[u8],
) -> Result<Arc<VerifiedToken>, TokenError> {
    let mut token = call.services.tokens.check_signature(header, call.now, |key_id| {
        let (name, account) = state.account_by_key_id(key_id)?;
        Some((name.clone(), account.signing_key.public.clone()))
    })?;
    if let Some(expires_at) = token.extended_until(state) {
        Arc::make_mut(&mut token).expires_at = expires_at;
    }
    token.check_expiry_and_address(call.now, call.client_ip)?;
    Ok(token)
}

fn identify_token(
    call: &RequestContext,
    state: &State,
    header: &[u8],
    accepts_audience: bool,
    account: Option<&AccountName>,
) -> Result<Identity, Denied> {
    let token = check_token(call, state, header).map_err(|error| {
        // A joining node does not have all accounts yet, so it cannot tell that a token is invalid.
        if error == TokenError::Invalid && call.services.proposer.role() == RaftRole::Joining {
            ApiError::unavailable("this node is still joining; use another node")
        } else {
            error.into()
        }
    })?;
    let refused =
        |reason| Denied::with_refusal(TokenError::Invalid.into(), reason).for_role(&token.role);
    if account.is_some_and(|account| *account != token.account) {
        return Err(refused("the token belongs to another account"));
    }
    let kind = if token.audience.is_none() { Kind::AccessToken } else { Kind::VaultToken };
    if kind == Kind::VaultToken && !accepts_audience {
        return Err(refused("the token is only valid for the Vault and Consul APIs"));
    }
    if !kind.ends_with(Source::ApiKey) {
        return Ok((token, Basis::None));
    }
    let stored = state.credential(&token.role).filter(|stored| token.is_based_on(stored));
    let basis = Basis::of(kind, stored.ok_or_else(|| refused(REPLACED))?);
    Ok((token, basis))
}

/// For an unknown role the key is compared with a digest that no key has, so that it takes the same steps.
fn identify_key(
    state: &State,
    account: &AccountName,
    login: &str,
    key: &[u8],
) -> Result<Identity, Denied> {
    let role = Id::from_login(account, login).ok();
    let stored = role.as_ref().and_then(|role| state.credential(role));
    let digest = stored.map_or(Digest([0; 32]), |stored| stored.api_key_digest);
    let is_right = matches_digest(key, &digest) && !key.is_empty();
    match (role, stored) {
        (Some(role), Some(_)) if is_right => Ok((caller_of(state, &role)?, Basis::ApiKey(digest))),
        (Some(role), Some(_)) => Err(Denied::new(INVALID_CREDENTIALS).for_role(&role)),
        (Some(role), None) => Err(Denied::new(format!("CONJ00007E '{role}' not found"))),
        (None, _) => Err(Denied::new(INVALID_CREDENTIALS)),
    }
}

/// `seed_at` is the current time if the key must be the token of a seed.
fn identify_edge(
    state: &State,
    host: &RoleId,
    key: &[u8],
    seed_at: Option<Timestamp>,
) -> Result<Identity, Denied> {
    let edge = state.edge(host);
    let digest = edge.map_or(Digest([0; 32]), |edge| edge.key);
    let edge = edge.filter(|_| matches_digest(key, &digest));
    let edge = edge.ok_or_else(|| Denied::new(INVALID_CREDENTIALS))?;
    if seed_at.map_or(edge.phase == EdgePhase::Joined, |now| edge.is_invited(now)) {
        return Ok((caller_of(state, host)?, Basis::Edge(digest)));
    }
    Err(Denied::new("the edge has been revoked, or its seed has expired").for_role(host))
}

/// The registration that an AppRole login refers to; `None` if it can only be a login with an API key.
///
/// Whoever owns a host chooses its role ID and its secret IDs. So that a copy of another host's credentials neither
/// captures nor blocks its logins, an API key comes first, and then the oldest registration, even if it has expired.
/// One for another path is returned only to be refused with that reason.
pub fn find_secret_id(
    state: &State,
    account: &AccountName,
    role_id: &str,
    secret_id: &str,
    path: &str,
) -> Option<SecretIdKey> {
    if identify_key(state, account, role_id, secret_id.as_bytes()).is_ok() {
        return None;
    }
    let registered = state.secret_ids().with_digest(&SecretIdDigest::of(account, secret_id));
    let keys = registered.into_iter().map(|(key, _)| key);
    keys.filter(|key| has_role_id(state, &key.host, role_id))
        .min_by_key(|key| other_auth_path(state, &key.host, path).is_some())
        .cloned()
}

fn has_role_id(state: &State, host: &RoleId, role_id: &str) -> bool {
    let login = host.to_login();
    let annotation = state.annotation(host, ROLE_ID_ANNOTATION);
    let expected = annotation.map_or(login.as_str(), |annotation| annotation.value.trim());
    matches_digest(role_id.as_bytes(), &api_key_digest(expected.as_bytes()))
}

/// The path to which a host is bound, unless it is `path`.
fn other_auth_path<'a>(state: &'a State, host: &RoleId, path: &str) -> Option<&'a str> {
    let bound = state.annotation(host, AUTH_PATH_ANNOTATION)?.value.as_str();
    (bound != path).then_some(bound)
}

/// A new API key deletes the secret IDs, so the caller depends only on the one that it names.
fn identify_secret_id(
    state: &State,
    key: &SecretIdKey,
    path: &str,
    now: Timestamp,
) -> Result<Identity, Denied> {
    let record = state.secret_ids().get(key).ok_or_else(|| Denied::new(INVALID_CREDENTIALS))?;
    let host = &key.host;
    if let Some(bound) = other_auth_path(state, host, path) {
        let reason = format!(
            "the login used the path '{path:.100}', but the host's {AUTH_PATH_ANNOTATION} is '{bound:.100}'"
        );
        return Err(Denied::new(reason).for_role(host));
    }
    if record.is_expired(now) {
        return Err(Denied::new("the secret ID has expired").for_role(host));
    }
    let mut caller = caller_of(state, host)?;
    Arc::make_mut(&mut caller).secret_id = Some(key.accessor);
    Ok((caller, Basis::None))
}

/// Whatever is not an API key costs one password hash, whether or not the role exists and has a password.
async fn identify_password(
    call: &mut RequestContext,
    state: &State,
    account: &AccountName,
    login: &str,
    password: &Zeroizing<Vec<u8>>,
) -> Result<Identity, Denied> {
    let denied = match identify_key(state, account, login, password) {
        Ok(identity) => return Ok(identity),
        Err(denied) => denied,
    };
    if password.len() > PASSWORD_BYTES_MAX {
        // Too long for any password. Skipping the hash reveals nothing about the role.
        return Err(denied);
    }
    let role = denied.claimed_role.as_deref();
    let stored = role.and_then(|role| state.credential(role));
    let hash = stored.and_then(|stored| stored.password_hash.clone());
    let has_totp = stored.is_some_and(|stored| stored.totp().is_some());
    let password = Zeroizing::new(mfa::without_code(call, has_totp, password).to_vec());
    let is_right = call
        .services
        .passwords
        .check(Client::new(role, call.client_ip), password, hash.clone())
        .await?;
    match role.zip(stored).filter(|_| is_right) {
        Some((role, stored)) => {
            call.extensions.insert(PasswordChecked);
            Ok((caller_of(state, role)?, Basis::KeyAndPassword(stored.api_key_digest, hash)))
        }
        None => Err(denied),
    }
}

fn identify_invitation(
    call: &RequestContext,
    state: &State,
    invitation: &Invitation,
) -> Result<Identity, Denied> {
    let (role, cipher) = (&invitation.role, call.services.cipher()?);
    if call.now >= invitation.expires_at {
        return Err(Denied::new("the invitation has expired").for_role(role));
    }
    let stored = state.credential(role).filter(|stored| invitation.is_based_on(&cipher, stored));
    let stored = stored
        .ok_or_else(|| Denied::new("the invitation has been used or replaced").for_role(role))?;
    let mut caller = caller_of(state, role)?;
    Arc::make_mut(&mut caller).incarnation = invitation.incarnation;
    Ok((caller, Basis::of(Kind::Invitation, stored)))
}

fn identify_acme_account(state: &State, id: &AcmeId, request: &Jws) -> Result<Identity, Denied> {
    let account = state.service_cas().acme().account(id);
    let account =
        account.ok_or_else(|| problem(400, "accountDoesNotExist", "the account does not exist"))?;
    let verified = PublicKey::from_stored(&account.jwk).and_then(|key| request.verify(&key));
    verified.map_err(|error| Denied::from(error).for_role(&account.host))?;
    Ok((caller_of(state, &account.host)?, Basis::AcmeAccount(id.clone())))
}
