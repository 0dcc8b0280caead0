//! Finds the mounts in which a caller has a privilege, without reading their secrets.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use conclave_api_core::settings::Settings;
use conclave_domain::access::rbac::{
    Subject, is_allowed, is_visible, root_policy, sample_of_reach,
};
use conclave_domain::model::issuer::DYNAMIC_PREFIX;
use conclave_domain::model::kv::KvPath;
use conclave_domain::rules::kv::{self, BUILT_IN_MOUNT};
use conclave_domain::state::State;
use conclave_domain::types::budget::{Budget, Exhausted};
use conclave_domain::types::id::{Id, ResourceKind};

use super::resolve::is_system_path;
use crate::dynamic::variable::is_dynamic;

/// Most permits of one role that are examined. A role with more has usually received them for the keys of one mount.
const PERMITS_MAX: usize = 1000;

/// The names. A mount with a shorter name can hide one of them.
pub(super) fn names<'a>(
    state: &'a State,
    settings: &Settings,
    caller: Subject<'_>,
    budget: Budget<'_>,
) -> Result<BTreeSet<&'a str>, Exhausted> {
    let account = caller.role.account();
    let mut names = key_value_mounts(state, caller, budget)?;
    for (id, _) in state.resources(Some(account), Some(ResourceKind::Webservice)) {
        budget.check()?;
        let ca = id.identifier().strip_prefix("conjur/").and_then(|rest| {
            rest.strip_suffix("/ca").or_else(|| rest.rsplit_once("/ca/").map(|(ca, _)| ca))
        });
        names.extend(ca.filter(|_| is_visible(state, caller, id)));
    }
    for id in state.variables_from(account, DYNAMIC_PREFIX) {
        budget.check()?;
        let Some(path) = id.identifier().strip_prefix(DYNAMIC_PREFIX) else { break };
        if is_dynamic(settings, state, id) && is_allowed(state, caller, "execute", id) {
            names.extend(path.rsplit_once('/').map(|(mount, _)| mount));
        }
    }
    for id in state.resources_with_rotator().filter(|id| id.account() == account) {
        budget.check()?;
        let role = id.identifier().strip_suffix("/password");
        let mount = role.and_then(|role| role.rsplit_once('/')).map(|(mount, _)| mount);
        names.extend(mount.filter(|_| is_allowed(state, caller, "execute", id)));
    }
    names.retain(|name| !is_system_path(name));
    Ok(names)
}

fn key_value_mounts<'a>(
    state: &'a State,
    caller: Subject<'_>,
    budget: Budget<'_>,
) -> Result<BTreeSet<&'a str>, Exhausted> {
    let account = caller.role.account();
    let kinds = [ResourceKind::Variable, ResourceKind::Folder, ResourceKind::Policy];
    // This reads every role that the caller holds, which an administrator can do without.
    let reached = LazyCell::new(|| {
        let ids =
            sample_of_reach(state, caller, PERMITS_MAX).take_while(|_| budget.check().is_ok());
        let ids = ids.filter(|id| id.account() == account && kinds.contains(&id.kind()));
        ids.map(Id::identifier).collect::<BTreeSet<_>>()
    });
    let mut names = BTreeSet::new();
    if is_visible(state, caller, &root_policy(account)) || !reached.is_empty() {
        names.insert(BUILT_IN_MOUNT);
    }
    for policy in state.kv_mount_policies().filter(|id| id.account() == account) {
        budget.check()?;
        let name = policy.identifier();
        let Ok(path) = KvPath::new(account, name) else { continue };
        let prefix = format!("{name}/");
        if is_visible(state, caller, &path.folder())
            || kv::may_add_keys(state, caller, &path)
            || reached.range(prefix.as_str()..).next().is_some_and(|id| id.starts_with(&prefix))
        {
            names.insert(name);
        }
    }
    budget.check()?;
    Ok(names)
}
