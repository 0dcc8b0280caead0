//! `authn-ldap`: checks passwords with an LDAP directory. A login returns the role's API key; the
//! key also works to authenticate.
//!
//! For unknown users and refused addresses, the directory is only searched and gets no password. So
//! response times reveal little, and strangers cannot lock accounts.
//!
//! A user's name is the login as the directory entry spells it, since most directories accept
//! `Alice` for `alice`. The webservice can name another attribute with the user's name
//! ([`LOGIN_ATTRIBUTE_ANNOTATION`]).
//!
//! The credentials of its users only work while the directory has them,
//! whichever authenticator is used ([`recheck`]).

mod annotations;
mod directories;
mod jurisdiction;
mod mapped_groups;
mod recheck;

use std::sync::Arc;

use conclave_domain::access::rbac;
use conclave_domain::model::records::Digest;
use conclave_domain::rules::mfa::required_group;
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceId, RoleId};
use conclave_domain::types::time::Timestamp;
use conclave_outbound::ldap::account::AccountState;
use futures::future::BoxFuture;
use serde_json::Value;
use zeroize::Zeroizing;

pub(super) use self::annotations::user_from_login;
pub(super) use self::jurisdiction::Proof;
use conclave_api_core::authenticator_names::LDAP;
use conclave_api_core::console::session_key;
use conclave_api_core::credentials::address_rules::{ORIGIN_NOT_ALLOWED, is_address_allowed};
use conclave_api_core::credentials::api_keys::matches_digest;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_types::api_key_form::looks_like_api_key;
use conclave_outbound::client::OutboundClient;
use conclave_outbound::ldap::binding::Binding;
use conclave_outbound::ldap::client::{
    DirectoryQuery, LdapClient, QueryOutcome, compact_filter, validate_template,
};
use conclave_outbound::ldap::pool::ConnectionPool;

use self::annotations::{
    GROUP_BASE_DN_ANNOTATION, LOGIN_ATTRIBUTE_ANNOTATION, directory_login, group_base_dn, is_blank,
    is_valid_login, user_from_directory, validate_annotations,
};
use self::directories::{
    Directories, INVALID_CONFIG, INVALID_CREDENTIALS, binding_of, directory_unavailable,
    invalid_credentials, read_client,
};
use self::recheck::UserRecheck;
use super::attempt::{Attempt, AuthnOutcome, Denied, StatusError};
use super::authenticator::Authenticator;
use super::binding;
use super::dry_run::LoginDryRun;
use super::mfa::{PasswordChecked, totp, without_code};

/// Largest body that is read, in bytes.
const PASSWORD_BYTES_MAX: usize = 1024;
/// A login that nobody has, for the status check.
const TEST_LOGIN: &str = "conclave-status-check";

pub(crate) struct LdapAuthenticator {
    directories: Arc<Directories>,
    /// Whether the directory still has the users of API keys.
    pub(crate) recheck: UserRecheck,
}

impl LdapAuthenticator {
    pub(crate) fn new(outbound: Arc<OutboundClient>) -> Self {
        let directories = Arc::new(Directories::new(outbound));
        Self { recheck: UserRecheck::new(directories.clone()), directories }
    }

    /// Checks that the directory of a service still has a user; returns the user's groups.
    pub(super) async fn confirm_user(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
        role: &RoleId,
    ) -> Result<Vec<RoleId>, Denied> {
        let name = call
            .with_unauthenticated_view(|view| Ok(directory_login(view.state, webservice, role)))?;
        let name = name.ok_or(Denied::new(INVALID_CREDENTIALS))?;
        let outcome = self.directories.find_user(call, webservice, role, &name).await?;
        if !matches!(outcome, QueryOutcome::Account(_, AccountState::Active)) {
            return Err(invalid_credentials(&outcome));
        }
        self.load_groups(call, webservice, role).await?;
        Ok(std::mem::take(&mut call.token_groups))
    }
}

impl Authenticator for LdapAuthenticator {
    fn name(&self) -> &'static str {
        LDAP
    }

    fn authenticate<'a>(
        &'a self,
        call: &'a mut RequestContext,
        attempt: &'a Attempt,
    ) -> BoxFuture<'a, AuthnOutcome> {
        Box::pin(async move {
            let password = match call.take_body(PASSWORD_BYTES_MAX).await {
                Ok(password) => password,
                Err(ApiError::BodyTooLarge { .. }) => {
                    return AuthnOutcome::Denied(Denied::new(INVALID_CREDENTIALS));
                }
                Err(refusal) => return AuthnOutcome::Denied(refusal.into()),
            };
            self.verify_with_groups(call, attempt, &password).await.into()
        })
    }

    fn login<'a>(
        &'a self,
        call: &'a mut RequestContext,
        attempt: &'a Attempt,
        password: Zeroizing<Vec<u8>>,
    ) -> BoxFuture<'a, AuthnOutcome> {
        Box::pin(async move {
            // An API key has no groups, but one of them may be the reason not to return the key.
            let required = attempt
                .account
                .as_ref()
                .and_then(|account| required_group(call.version().view().state, account));
            let verified = match required {
                Some(_) => self.verify_with_groups(call, attempt, &password).await,
                None => self.verify_and_bind(call, attempt, &password).await,
            };
            let governed = |role| {
                recheck::check_key_is_governed(call, &attempt.webservice()?, &role).map(|()| role)
            };
            verified.and_then(governed).into()
        })
    }

    /// The token is the user's password.
    fn dry_run<'a>(
        &'a self,
        call: &'a mut RequestContext,
        attempt: &'a Attempt,
        password: &'a str,
        report: &'a mut LoginDryRun,
    ) -> BoxFuture<'a, Option<()>> {
        Box::pin(async move {
            let webservice = report.record("service", attempt.webservice())?;
            let status = self.check_servers(call, &webservice).await;
            report.record("directory", status.map_err(|error| Denied::new(error.message)))?;
            let verified = async {
                let role = self.verify_password(call, attempt, password.as_bytes()).await?;
                self.recheck.dry_run(call, &webservice, &role).await.map(|()| role)
            };
            let role = report.record("password", verified.await)?;
            let mapping = mapped_groups::find(&self.directories, call, &webservice, &role).await;
            let withheld = mapping
                .iter()
                .flat_map(|one| &one.withheld)
                .map(|(_, reason)| format!("not mapped: {reason}"));
            let withheld = withheld.reduce(|all, one| format!("{all}; {one}")).map(Value::String);
            report.record_with_value(
                "groups",
                withheld.as_ref(),
                mapping.and_then(|mapping| mapping.assign(call, &role)),
            );
            report.check_role(call, &webservice, Ok(role)).map(drop)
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

impl LdapAuthenticator {
    async fn check_status(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
    ) -> Result<(), StatusError> {
        if let Some(reason) = call
            .with_unauthenticated_view(|view| Ok(validate_annotations(view.state, webservice)))
            .map_err(Denied::from)?
        {
            return Err(Denied::new(format!("{INVALID_CONFIG}: {reason}")).into());
        }
        self.check_servers(call, webservice).await
    }

    /// Checks each server by itself, so that a broken one is found before it is needed.
    async fn check_servers(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
    ) -> Result<(), StatusError> {
        let mut directory = read_client(call, webservice)?;
        let groups =
            call.with_unauthenticated_view(|view| Ok(group_base_dn(view.state, webservice)));
        let groups = groups.map_err(Denied::from)?;
        for server in std::mem::take(&mut directory.servers) {
            directory.servers = vec![server];
            let question = DirectoryQuery::FindLogin { login: TEST_LOGIN };
            let (_, answer) = directory
                .query(&self.directories.outbound, &ConnectionPool::default(), 0, &question)
                .await;
            answer.map_err(|error| Denied::new(directory_unavailable(&error)))?;
            let Some(base) = &groups else { continue };
            let people = std::mem::replace(&mut directory.base_dn, base.clone());
            let (_, answer) = directory
                .query(&self.directories.outbound, &ConnectionPool::default(), 0, &question)
                .await;
            directory.base_dn = people;
            answer.map_err(|error| {
                Denied::new(format!(
                    "{GROUP_BASE_DN_ANNOTATION} = {base:?}: {}",
                    directory_unavailable(&error)
                ))
            })?;
        }
        Ok(())
    }

    async fn verify_with_groups(
        &self,
        call: &mut RequestContext,
        attempt: &Attempt,
        password: &[u8],
    ) -> Result<RoleId, Denied> {
        let role = self.verify_and_bind(call, attempt, password).await?;
        let Err(denied) = self.load_groups(call, &attempt.webservice()?, &role).await else {
            return Ok(role);
        };
        // An API key can also work without the directory, but then without groups.
        let person = LdapUser::read(call, role)?;
        if !person.is_api_key(password) {
            return Err(denied.for_role(&person.role));
        }
        tracing::warn!(role = ?person.role, why = ?denied.reason, "authn.groups");
        Ok(person.role)
    }

    async fn verify_and_bind(
        &self,
        call: &mut RequestContext,
        attempt: &Attempt,
        password: &[u8],
    ) -> Result<RoleId, Denied> {
        let role = self.verify_password(call, attempt, password).await?;
        if call.extensions.get::<PasswordChecked>().is_some() {
            self.recheck.accept(call, &attempt.webservice()?, &role).await?;
        }
        Ok(role)
    }

    async fn verify_password(
        &self,
        call: &mut RequestContext,
        attempt: &Attempt,
        password: &[u8],
    ) -> Result<RoleId, Denied> {
        let webservice = attempt.webservice()?;
        let login = attempt.login.as_deref().unwrap_or_default();
        let is_called = |state: &State| {
            let attribute = state.annotation(&webservice, LOGIN_ATTRIBUTE_ANNOTATION);
            attribute.is_some_and(|attribute| !attribute.value.trim().is_empty())
        };
        if call.with_unauthenticated_view(|view| Ok(is_called(view.state)))? {
            return self.verify_by_login_attribute(call, &webservice, login, password).await;
        }
        let role = user_from_login(call.version().view().state, &webservice, login)
            .ok_or(Denied::new("CONJ00007E The login does not identify a user"))?;
        refuse_admin(&role)?;
        let name = call.with_unauthenticated_view(|view| {
            Ok(directory_login(view.state, &webservice, &role))
        })?;
        let name = name.ok_or_else(|| {
            Denied::new("CONJ00007E The user is not in the directory's policy branch")
        })?;
        let person = LdapUser::read(call, role)?;
        let text = validate_credentials(&name, without_code(call, person.has_totp, password));
        let text = text.map_err(|no| no.for_role(&person.role))?;
        if person.denied_reason.is_none() && person.is_api_key(password) {
            return Ok(person.role);
        }
        let directory = read_client(call, &webservice)?;
        let binding = &binding_of(call, &webservice, &person.role);
        let question = if person.denied_reason.is_none() && refuse_api_key(password).is_ok() {
            DirectoryQuery::CheckPassword { login: &name, password: text, binding, now: call.now }
        } else {
            DirectoryQuery::FindLogin { login: &name }
        };
        let answer = self.directories.query(&webservice, &directory, &question).await?;
        if let Some(role) = find_canonical_user(call, &webservice, &name, &answer)?
            && role != person.role
        {
            let person = LdapUser::read(call, role)?;
            return self.verify_canonical_login(call, &webservice, person, password, answer).await;
        }
        let role = person.into_role()?;
        refuse_api_key(password).map_err(|denied| denied.for_role(&role))?;
        role_from_outcome(call, role, &answer)
    }

    /// Sets the groups of a user, if the service says where they are.
    async fn load_groups(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
        role: &RoleId,
    ) -> Result<(), Denied> {
        let mapping = mapped_groups::find(&self.directories, call, webservice, role).await?;
        for (group, id) in &mapping.unbound {
            binding::bind(call, webservice, group, Some(id.clone())).await?;
        }
        mapping.assign(call, role)
    }

    /// As [`LdapAuthenticator::verify_password`], if the directory spells the login differently and
    /// policy has a user of that name.
    async fn verify_canonical_login(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
        person: LdapUser,
        password: &[u8],
        answer: QueryOutcome,
    ) -> Result<RoleId, Denied> {
        if person.denied_reason.is_none() && person.is_api_key(password) {
            return Ok(person.role);
        }
        let (has_totp, role) = (person.has_totp, person.into_role()?);
        refuse_api_key(password).map_err(|denied| denied.for_role(&role))?;
        // If policy also has a user with the typed name, the password was checked only against that user's binding.
        let (QueryOutcome::Found(Some(login)) | QueryOutcome::Authenticated(Some(login))) = answer
        else {
            return role_from_outcome(call, role, &answer);
        };
        let text = validate_credentials(&login, without_code(call, has_totp, password))?;
        let binding = &binding_of(call, webservice, &role);
        let question =
            DirectoryQuery::CheckPassword { login: &login, password: text, binding, now: call.now };
        let directory = read_client(call, webservice)?;
        let answer = self.directories.query(webservice, &directory, &question).await?;
        role_from_outcome(call, role, &answer)
    }

    /// As [`LdapAuthenticator::verify_password`], if an attribute of the entry holds the user's
    /// name.
    async fn verify_by_login_attribute(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
        login: &str,
        password: &[u8],
    ) -> Result<RoleId, Denied> {
        validate_credentials(login, password)?;
        // With an API key, users may use their own name.
        if let Some(role) = user_from_login(call.version().view().state, webservice, login)
            && role != rbac::admin_role(webservice.account())
        {
            let person = LdapUser::read(call, role)?;
            if person.denied_reason.is_none() && person.is_api_key(password) {
                return Ok(person.role);
            }
        }
        let login = &annotations::search_term(call.version().view().state, webservice, login);
        let directory = read_client(call, webservice)?;
        let found = match self
            .directories
            .query(webservice, &directory, &DirectoryQuery::FindLogin { login })
            .await?
        {
            QueryOutcome::Found(found) | QueryOutcome::Authenticated(found) => {
                found.unwrap_or_default()
            }
            QueryOutcome::Groups(_) | QueryOutcome::Account(..) => String::new(),
            QueryOutcome::Rejected(why) => {
                return Err(Denied::new(format!("CONJ00002E Invalid credentials: {why}")));
            }
        };
        let role = call.with_unauthenticated_view(|view| {
            Ok(user_from_directory(view.state, webservice, &found))
        })?;
        let role = role.ok_or_else(|| {
            Denied::new("CONJ00007E The directory entry does not have a valid username")
        })?;
        refuse_admin(&role)?;
        let person = LdapUser::read(call, role)?;
        if person.denied_reason.is_none() && person.is_api_key(password) {
            return Ok(person.role);
        }
        let text = validate_credentials(login, without_code(call, person.has_totp, password))?;
        let role = person.into_role()?;
        refuse_api_key(password).map_err(|denied| denied.for_role(&role))?;
        let binding = &binding_of(call, webservice, &role);
        let question =
            DirectoryQuery::CheckPassword { login, password: text, binding, now: call.now };
        let answer = self.directories.query(webservice, &directory, &question).await?;
        // Between the two requests the entry may have been given to another user.
        if matches!(&answer, QueryOutcome::Authenticated(again) if again.as_deref() != Some(found.as_str()))
        {
            return Err(Denied::new(INVALID_CREDENTIALS).for_role(&role));
        }
        role_from_outcome(call, role, &answer)
    }
}

/// The role, if the result of a password check allows it.
fn role_from_outcome(
    call: &mut RequestContext,
    role: RoleId,
    answer: &QueryOutcome,
) -> Result<RoleId, Denied> {
    if !matches!(answer, QueryOutcome::Authenticated(_)) {
        return Err(invalid_credentials(answer).for_role(&role));
    }
    call.extensions.insert(PasswordChecked);
    Ok(role)
}

/// Checks a password with a directory that no service uses yet; returns the login as the entry
/// spells it.
///
/// # Errors
/// Why the login would fail.
pub async fn test_ldap_password(
    outbound: &OutboundClient,
    mut directory: LdapClient,
    login: &str,
    password: &str,
    now: Timestamp,
) -> Result<String, String> {
    directory.filter_template = compact_filter(&directory.filter_template);
    if let Some(reason) = validate_template(&directory.filter_template, false) {
        return Err(reason.to_owned());
    }
    let password = refuse_api_key(password.as_bytes())
        .and_then(|()| validate_credentials(login, password.as_bytes()))
        .map_err(|denied| denied.reason.into_owned())?;
    let query = DirectoryQuery::CheckPassword { login, password, binding: &Binding::Unbound, now };
    let (_, outcome) = directory.query(outbound, &ConnectionPool::default(), 0, &query).await;
    match outcome.map_err(|error| directory_unavailable(&error))? {
        QueryOutcome::Authenticated(name) => Ok(name.unwrap_or_else(|| login.to_owned())),
        QueryOutcome::Rejected(reason) => Err(reason),
        QueryOutcome::Found(_) | QueryOutcome::Groups(_) | QueryOutcome::Account(..) => {
            Err(INVALID_CREDENTIALS.to_owned())
        }
    }
}

/// A user who tries to log in.
struct LdapUser {
    role: RoleId,
    /// SHA-256 of the API key; `None` for an unknown user.
    api_key_digest: Option<Digest>,
    /// Why the user may not log in, whatever the password.
    denied_reason: Option<String>,
    has_totp: bool,
}

impl LdapUser {
    fn read(call: &mut RequestContext, role: RoleId) -> Result<Self, Denied> {
        let from = call.client_ip;
        let credential =
            call.with_unauthenticated_view(|view| Ok(view.state.credential(&role).cloned()))?;
        let refused = match &credential {
            None => Some(format!("CONJ00007E '{role}' not found")),
            Some(one) if one.is_disabled() => Some("the user is disabled".to_owned()),
            Some(one) if !is_address_allowed(one, from) => Some(ORIGIN_NOT_ALLOWED.to_owned()),
            Some(_) => None,
        };
        Ok(Self {
            role,
            has_totp: credential.as_ref().is_some_and(|one| one.totp().is_some()),
            api_key_digest: credential.map(|one| one.api_key_digest),
            denied_reason: refused,
        })
    }

    /// Whether a password is the API key. Unknown users are compared, too, so that it takes as
    /// long.
    fn is_api_key(&self, password: &[u8]) -> bool {
        matches_digest(password, &self.api_key_digest.unwrap_or(Digest([0; 32])))
            && self.api_key_digest.is_some()
    }

    /// The role, if it may log in.
    fn into_role(self) -> Result<RoleId, Denied> {
        match self.denied_reason {
            Some(reason) => Err(Denied::new(reason).for_role(&self.role)),
            None => Ok(self.role),
        }
    }
}

/// The user that the directory names, if policy has it and it is not the typed one.
fn find_canonical_user(
    call: &mut RequestContext,
    webservice: &ResourceId,
    typed: &str,
    answer: &QueryOutcome,
) -> Result<Option<RoleId>, Denied> {
    let (QueryOutcome::Authenticated(Some(login)) | QueryOutcome::Found(Some(login))) = answer
    else {
        return Ok(None);
    };
    if login == typed {
        return Ok(None);
    }
    let role = call.with_unauthenticated_view(|view| {
        let role = user_from_directory(view.state, webservice, login);
        Ok(role.filter(|role| view.state.role(role).is_some()))
    })?;
    role.map(|role| refuse_admin(&role).map(|()| role)).transpose()
}

fn refuse_admin(role: &RoleId) -> Result<(), Denied> {
    if *role == rbac::admin_role(role.account()) {
        let reason = "CONJ00017E Admin user is not allowed to authenticate with LDAP";
        return Err(Denied::new(reason));
    }
    Ok(())
}

/// A client that repeats a replaced key would lock its user out of the directory. It may append a one-time code.
fn refuse_api_key(password: &[u8]) -> Result<(), Denied> {
    let password = password.trim_ascii();
    let (key, code) = password.split_at(password.len().saturating_sub(totp::DIGITS));
    if looks_like_api_key(password)
        || looks_like_api_key(key) && code.iter().all(u8::is_ascii_digit)
    {
        return Err(Denied::new(
            "CONJ00002E Invalid credentials: the password has the form of an API key, so it was not \
             sent to the directory; log in again with the directory password",
        ));
    }
    Ok(())
}

/// The password as text, if a directory can check it together with this login.
fn validate_credentials<'a>(login: &str, password: &'a [u8]) -> Result<&'a str, Denied> {
    if !is_valid_login(login) {
        return Err(Denied::new("CONJ00002E Invalid credentials: not a valid login"));
    }
    let text = std::str::from_utf8(password).unwrap_or_default();
    // A client would otherwise lock its user out of the directory with a key that is no longer valid.
    if session_key::looks_like_key(text) {
        return Err(Denied::new("CONJ00002E Invalid credentials: a session key is not a password"));
    }
    // Directories accept an empty password as an anonymous login.
    if text.trim_matches(is_blank).is_empty() {
        return Err(Denied::new("CONJ00002E Invalid credentials: no password"));
    }
    Ok(text)
}
