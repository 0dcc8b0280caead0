//! Lets a directory govern all credentials of its users: they work only while the user's entry exists and is active.
//!
//! A login that finds a user's entry binds the two. The binding outlasts the user's privileges and the authenticator, so
//! losing either never adds access. A restore can lose a binding, so a user who has been granted `authenticate` is
//! presumed to be the directory's even without one. A refusal changes nothing in the state, so neither an outage nor a
//! wrong filter revokes anything for good.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conclave_api_core::authenticator_names::{LDAP, enabled_services};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::access::admission::{authenticator_type, is_admitted};
use conclave_domain::access::rbac;
use conclave_domain::model::annotation::LDAP_ON_OUTAGE;
use conclave_domain::model::feature_level::IDENTITIES;
use conclave_domain::rules::identity::setting;
use conclave_domain::types::id::{ResourceId, ResourceKind, RoleId};
use conclave_domain::types::time::Timestamp;
use conclave_outbound::ldap::account::AccountState;
use conclave_outbound::ldap::client::QueryOutcome;

use super::annotations::{LOCAL_USERS_ANNOTATION, directory_login};
use super::directories::{
    Directories, INVALID_CONFIG, INVALID_CREDENTIALS, IdSource, invalid_credentials,
};
use super::jurisdiction::{Proof, Service};
use crate::attempt::Denied;
use crate::binding;

/// Limit of cached checks; beyond it the cache is cleared.
const RECHECK_CACHE_MAX: usize = 100_000;
/// How long a user who does not depend on an unavailable directory is spared its timeout.
const OUTAGE_INTERVAL: Duration = Duration::from_secs(30);

/// What a directory has said about a user.
#[derive(Clone)]
enum Finding {
    Active,
    /// The user's entry cannot be used.
    Refused(Denied),
    /// No entry is known to be the user's.
    Missing(Denied),
    Unavailable(Denied),
}

/// A service, a user, and when that user was created.
type CacheKey = (ResourceId, RoleId, Option<Timestamp>);

/// Remembers what the directories have said, and when.
pub(crate) struct UserRecheck {
    directories: Arc<Directories>,
    cache: Mutex<HashMap<CacheKey, (i64, Finding)>>,
}

impl UserRecheck {
    pub(super) fn new(directories: Arc<Directories>) -> Self {
        Self { directories, cache: Mutex::default() }
    }

    /// Checks a user with its directories. `enabled` names the authenticators that the settings enable.
    pub(crate) async fn check(
        &self,
        call: &mut RequestContext,
        role: &RoleId,
        proof: Proof,
        enabled: &[String],
    ) -> Result<(), Denied> {
        if role.kind() != ResourceKind::User || *role == rbac::admin_role(role.account()) {
            return Ok(());
        }
        let version = call.version();
        let state = version.view().state;
        let bound = state
            .bindings(role)
            .map(|(one, _)| one)
            .filter(|one| authenticator_type(one) == Some(LDAP));
        let all: BTreeSet<_> =
            bound.cloned().chain(enabled_services(enabled, state, role.account(), LDAP)).collect();
        let services: Vec<_> =
            all.into_iter().filter_map(|one| Service::of(state, one, role, proof)).collect();
        let (bound, mut others): (Vec<_>, Vec<_>) =
            services.into_iter().partition(|one| one.is_bound);
        if bound.is_empty() {
            presume_entry(&mut others);
        } else {
            // A login at a lenient service must not lift the check that another one asks for.
            others.retain(|one| {
                one.may_use && one.is_configured && !bound.iter().any(|own| own.is_configured)
            });
        }
        self.check_bound(call, role, &bound, proof)
            .await
            .map_err(|denied| denied.for_role(role))?;
        self.check_unbound(call, role, others).await.map_err(|denied| denied.for_role(role))
    }

    /// No directory of the user may object, or a leaver could keep access with a directory of their own.
    async fn check_bound(
        &self,
        call: &mut RequestContext,
        role: &RoleId,
        services: &[Service],
        proof: Proof,
    ) -> Result<(), Denied> {
        if proof == Proof::Stored
            && let [Service { webservice, .. }, ..] = services
            && !services.iter().any(|one| one.may_use)
        {
            return Err(Denied::new(format!(
                "{INVALID_CREDENTIALS}: the user belongs to the directory of {webservice}, and can no longer log in \
                 through it; to make it a local user, run `conclave authenticator unbind`"
            )));
        }
        for service in services {
            match self.ask(call, role, service).await {
                Finding::Active => {}
                Finding::Unavailable(_) if service.tolerates_outage() => {}
                Finding::Refused(denied)
                | Finding::Missing(denied)
                | Finding::Unavailable(denied) => return Err(denied),
            }
        }
        Ok(())
    }

    /// One of the services that the user may use is enough, and binds the user. Without such a service, none may object.
    async fn check_unbound(
        &self,
        call: &mut RequestContext,
        role: &RoleId,
        mut services: Vec<Service>,
    ) -> Result<(), Denied> {
        services.sort_by_key(|service| (!service.may_use, !service.needs_entry));
        let (mut verdict, mut has_own) = (Ok(()), false);
        for service in services {
            if has_own && !(service.may_use && service.needs_entry) {
                break;
            }
            has_own |= service.may_use && service.needs_entry;
            match self.ask(call, role, &service).await {
                Finding::Active if service.may_use => return Ok(()),
                Finding::Active => {}
                Finding::Missing(_) if !service.needs_entry => {}
                Finding::Unavailable(_) if service.tolerates_outage() => {}
                // It may be the directory that has the user.
                Finding::Unavailable(denied) if denied.refusal != ApiError::UNAUTHENTICATED => {
                    verdict = Err(denied);
                }
                Finding::Refused(denied)
                | Finding::Missing(denied)
                | Finding::Unavailable(denied) => verdict = verdict.and(Err(denied)),
            }
        }
        verdict
    }

    /// Records that a directory has accepted a user's password, and binds the user if that is still to be done.
    pub(super) async fn accept(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
        role: &RoleId,
    ) -> Result<(), Denied> {
        let version = call.version();
        let state = version.view().state;
        let is_bound = state.binding(role, webservice).is_some_and(|one| {
            one.id.is_some() || IdSource::of(state, webservice, role) != IdSource::Authenticator
        });
        if !is_bound
            && state.feature_level() >= IDENTITIES
            && is_admitted(state, role.into(), webservice)
            && let Some(login) = directory_login(state, webservice, role)
        {
            match self.look_up(call, webservice, role, &login, true).await? {
                Finding::Refused(denied) => return Err(denied.for_role(role)),
                Finding::Missing(_) => binding::check_hold(state, webservice, role, None)?,
                Finding::Active | Finding::Unavailable(_) => {}
            }
        }
        self.remember(cache_key(call, webservice, role), call.now, Finding::Active);
        Ok(())
    }

    /// The checks of [`Self::accept`], without binding or remembering anything.
    pub(super) async fn dry_run(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
        role: &RoleId,
    ) -> Result<(), Denied> {
        let Some(login) = directory_login(call.version().view().state, webservice, role) else {
            return Ok(());
        };
        let outcome = self.directories.find_user(call, webservice, role, &login).await?;
        let QueryOutcome::Account(id, AccountState::Active) = &outcome else {
            return Err(invalid_credentials(&outcome));
        };
        let version = call.version();
        let state = version.view().state;
        if id.is_some() && IdSource::of(state, webservice, role) == IdSource::Authenticator {
            binding::check_hold(state, webservice, role, id.as_deref())?;
        }
        let former = self.former_user(call, webservice, role, id.as_deref()).await?;
        former.map_or(Ok(()), |former| Err(renamed(&former)))
    }

    /// The cache answers only in the user's favor, so a repair in the directory takes effect at once.
    async fn ask(&self, call: &mut RequestContext, role: &RoleId, service: &Service) -> Finding {
        let webservice = &service.webservice;
        let Some(login) = &service.login else { return Finding::Active };
        let interval = match &service.interval {
            Ok(interval) => *interval,
            Err(reason) => {
                return Finding::Refused(Denied::new(format!("{INVALID_CONFIG}: {reason}")));
            }
        };
        let key = cache_key(call, webservice, role);
        let last = self.lock_cache().get(&key).cloned();
        if let Some((at, finding)) = &last {
            let lifetime = match finding {
                Finding::Active => interval,
                Finding::Missing(_) if !service.needs_entry => interval,
                Finding::Unavailable(_) if service.tolerates_outage() => {
                    interval.min(OUTAGE_INTERVAL)
                }
                Finding::Refused(_) | Finding::Missing(_) | Finding::Unavailable(_) => {
                    Duration::ZERO
                }
            };
            // A check from the future does not count: the clock was set back.
            if u64::try_from(call.now.seconds() - at).is_ok_and(|age| age < lifetime.as_secs()) {
                return finding.clone();
            }
        }
        let finding = match (self.look_up(call, webservice, role, login, service.binds).await, last)
        {
            (Ok(finding), _) => finding,
            (Err(_), Some((_, known @ (Finding::Refused(_) | Finding::Missing(_)))))
                if service.tolerates_outage() =>
            {
                known
            }
            (Err(denied), _) => Finding::Unavailable(denied),
        };
        self.remember(key, call.now, finding.clone());
        finding
    }

    /// Searches for a user's entry. An inactive one is bound too, or its deletion would make the user a local one.
    async fn look_up(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
        role: &RoleId,
        login: &str,
        binds: bool,
    ) -> Result<Finding, Denied> {
        let outcome = self.directories.find_user(call, webservice, role, login).await?;
        let refusal = invalid_credentials(&outcome);
        let QueryOutcome::Account(id, account) = outcome else {
            let advice = format!(
                "if this is a local user, add {:?} to the comma-separated {LOCAL_USERS_ANNOTATION} of {webservice}",
                role.identifier()
            );
            return Ok(Finding::Missing(Denied::new(format!("{}; {advice}", refusal.reason))));
        };
        if binds {
            let id = id.filter(|_| {
                IdSource::of(call.version().view().state, webservice, role)
                    == IdSource::Authenticator
            });
            if let Some(former) = self.former_user(call, webservice, role, id.as_deref()).await? {
                return Ok(Finding::Refused(renamed(&former)));
            }
            if let Err(denied) = binding::bind(call, webservice, role, id).await {
                return Ok(Finding::Refused(denied));
            }
        }
        Ok(if account == AccountState::Active {
            Finding::Active
        } else {
            Finding::Refused(Denied::new(format!("{} of {webservice}", refusal.reason)))
        })
    }

    /// The user whose block and factors an entry would escape by its new name. An entry can also have two names at once.
    async fn former_user(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
        role: &RoleId,
        id: Option<&str>,
    ) -> Result<Option<RoleId>, Denied> {
        let version = call.version();
        let state = version.view().state;
        let users: Vec<_> =
            id.into_iter().flat_map(|id| state.roles_bound_to(webservice, id)).cloned().collect();
        if users.contains(role) {
            return Ok(None);
        }
        for user in users {
            let Some(login) = directory_login(state, webservice, &user) else { continue };
            if user.identifier().to_lowercase() == role.identifier().to_lowercase()
                || !matches!(
                    self.directories.find_user(call, webservice, &user, &login).await?,
                    QueryOutcome::Account(..)
                )
            {
                return Ok(Some(user));
            }
        }
        Ok(None)
    }

    fn lock_cache(&self) -> MutexGuard<'_, HashMap<CacheKey, (i64, Finding)>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn remember(&self, key: CacheKey, now: Timestamp, finding: Finding) {
        let mut cache = self.lock_cache();
        if cache.len() >= RECHECK_CACHE_MAX {
            cache.clear();
        }
        cache.insert(key, (now.seconds(), finding));
    }
}

/// Requires an entry at one of an unbound user's services, unless one of them asks for it anyway.
fn presume_entry(services: &mut [Service]) {
    if services.iter().any(|one| one.is_presumed)
        && !services.iter().any(|one| one.may_use && one.needs_entry)
    {
        for service in services {
            service.needs_entry |= service.binds;
        }
    }
}

/// Refuses to disclose the API key of a user who would pass for a local one, because the login could not bind it.
pub(super) fn check_key_is_governed(
    call: &mut RequestContext,
    webservice: &ResourceId,
    role: &RoleId,
) -> Result<(), Denied> {
    let version = call.version();
    let state = version.view().state;
    let is_unbound = call.extensions.get::<binding::Postponed>().is_some()
        && Service::of(state, webservice.clone(), role, Proof::Stored)
            .is_some_and(|one| !one.needs_entry && !one.is_presumed);
    if is_unbound && setting(state, webservice, LDAP_ON_OUTAGE) != Some("allow") {
        return Err(ApiError::unavailable(binding::NO_LEADER).into());
    }
    Ok(())
}

fn renamed(former: &RoleId) -> Denied {
    Denied::new(format!(
        "{INVALID_CREDENTIALS}: the entry has been renamed, and belongs to {former}; delete that user \
         if the person is to continue under the new name"
    ))
}

fn cache_key(call: &mut RequestContext, webservice: &ResourceId, role: &RoleId) -> CacheKey {
    let created_at = call.version().view().state.resource(role).map(|record| record.created_at);
    (webservice.clone(), role.clone(), created_at)
}
