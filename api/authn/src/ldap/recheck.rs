//! Checks that the users of API keys are still in the directory, for the services that require it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conclave_api_core::authenticator_names::{LDAP, enabled_services};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::access::rbac;
use conclave_domain::model::records::LoginKey;
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceId, ResourceKind, RoleId};
use conclave_outbound::ldap::client::QueryOutcome;

use super::annotations::{
    LOCAL_USERS_ANNOTATION, RECHECK_ANNOTATION, directory_login, is_imported, is_local_user,
    parse_recheck,
};
use super::directories::{Directories, INVALID_CONFIG};
use crate::attempt::Denied;

/// Limit of cached checks; beyond it the cache is cleared.
const RECHECK_CACHE_MAX: usize = 100_000;

/// Remembers which users the directories had, and when.
pub(crate) struct UserRecheck {
    directories: Arc<Directories>,
    /// When a service's directory last had a user, in seconds.
    cache: Mutex<HashMap<(ResourceId, RoleId), i64>>,
}

impl UserRecheck {
    pub(super) fn new(directories: Arc<Directories>) -> Self {
        Self { directories, cache: Mutex::default() }
    }

    /// Checks that a user with an API key is still in the directory, for the services that require
    /// it. `enabled` names the authenticators that the settings enable.
    ///
    /// One of the services that the user may use is enough. A user who may use none needs all of them, so that
    /// losing a privilege never adds access.
    ///
    /// If the last check is too old and the directory is unavailable, the user is refused.
    pub(crate) async fn check(
        &self,
        call: &mut RequestContext,
        role: &RoleId,
        enabled: &[String],
    ) -> Result<(), Denied> {
        if role.kind() != ResourceKind::User || *role == rbac::admin_role(role.account()) {
            return Ok(());
        }
        let services = call
            .with_unauthenticated_view(|view| Ok(services_to_recheck(view.state, role, enabled)))?;
        let (usable, others): (Vec<_>, Vec<_>) = services.into_iter().partition(|one| one.may_use);
        if usable.is_empty() {
            for service in others {
                let checked = self.check_at_service(call, role, &service).await;
                checked.map_err(|denied| denied.for_role(role))?;
            }
        }
        let mut verdict = Ok(());
        for service in usable {
            match self.check_at_service(call, role, &service).await {
                Ok(()) => return Ok(()),
                // An unavailable directory is reported first, since it may be the one that has the
                // user.
                Err(denied) => {
                    let is_trouble = denied.refusal != ApiError::UNAUTHENTICATED;
                    if is_trouble || verdict.is_ok() {
                        verdict = Err(denied.for_role(role));
                    }
                }
            }
        }
        verdict
    }

    /// Checks that the directory of a service has a user, or had recently.
    async fn check_at_service(
        &self,
        call: &mut RequestContext,
        role: &RoleId,
        service: &RecheckService,
    ) -> Result<(), Denied> {
        let RecheckService { webservice, login, recheck, .. } = service;
        let recheck = parse_recheck(recheck)
            .map_err(|reason| Denied::new(format!("{INVALID_CONFIG}: {reason}")))?;
        let key = (webservice.clone(), role.clone());
        let checked_at = self.lock_cache().get(&key).copied();
        if checked_at.is_some_and(|checked_at| is_recent(checked_at, call.now.seconds(), recheck)) {
            return Ok(());
        }
        match self.directories.find_user(call, webservice, role, login).await? {
            QueryOutcome::Found(_) | QueryOutcome::Authenticated(_) | QueryOutcome::Groups(_) => {
                self.cache_user(webservice, role, call.now.seconds());
                Ok(())
            }
            QueryOutcome::Rejected(reason) => {
                self.lock_cache().remove(&key);
                let reason = format!(
                    "CONJ00002E Invalid credentials: API key refused, {reason}; if this is a local \
                     user, list it in {LOCAL_USERS_ANNOTATION} of {webservice}"
                );
                Err(Denied::new(reason))
            }
        }
    }

    fn lock_cache(&self) -> MutexGuard<'_, HashMap<(ResourceId, RoleId), i64>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn cache_user(&self, webservice: &ResourceId, role: &RoleId, now: i64) {
        let mut cache = self.lock_cache();
        if cache.len() >= RECHECK_CACHE_MAX {
            cache.clear();
        }
        cache.insert((webservice.clone(), role.clone()), now);
    }
}

/// Whether a check still counts. One from the future does not: the clock was set back.
fn is_recent(checked_at: i64, now: i64, recheck: Duration) -> bool {
    u64::try_from(now - checked_at).is_ok_and(|age| age < recheck.as_secs())
}

/// A service whose directory must still have a user.
struct RecheckService {
    webservice: ResourceId,
    /// The user's login in that directory.
    login: String,
    /// How long a check counts, as written in the annotation.
    recheck: String,
    /// Whether the user has the privilege `authenticate`.
    may_use: bool,
}

/// The enabled services that require a check of a user: those in whose branch the user is, if the user may use them,
/// once could, or was imported. Any other user is a local one.
fn services_to_recheck(state: &State, role: &RoleId, enabled: &[String]) -> Vec<RecheckService> {
    let all = enabled_services(enabled, state, role.account(), LDAP);
    let concerned =
        all.into_iter().filter_map(|webservice| {
            let recheck =
                state.annotation(&webservice, RECHECK_ANNOTATION)?.value.trim().to_owned();
            let login = directory_login(state, &webservice, role)?;
            let may_use = rbac::is_allowed(state, role, "authenticate", &webservice);
            let key = LoginKey { subject: role.clone(), webservice: webservice.clone() };
            let is_of_directory = may_use
                || state.login_revocation(&key).is_some()
                || is_imported(state, &webservice, role);
            (is_of_directory && !is_local_user(state, &webservice, role))
                .then_some(RecheckService { webservice, login, recheck, may_use })
        });
    concerned.collect()
}
