//! Maps the groups of a directory to those of its authenticator.
//!
//! A common name is unique only within its organizational unit. A mapped group is therefore bound to the one entry that
//! has its name when it is first used, and follows that entry from then on.

use std::collections::HashMap;

use conclave_api_core::request::context::RequestContext;
use conclave_domain::access::rbac::Subject;
use conclave_domain::model::annotation::LDAP_GROUP_MATCHING;
use conclave_domain::model::feature_level::IDENTITIES;
use conclave_domain::rules::holds;
use conclave_domain::rules::identity::setting;
use conclave_domain::rules::mfa::is_required;
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceId, ResourceKind, RoleId};
use conclave_outbound::ldap::client::{DirectoryGroup, DirectoryQuery, LdapClient, QueryOutcome};

use super::annotations::{directory_login, group_base_dn};
use super::directories::{
    Directories, INVALID_CONFIG, binding_of, invalid_credentials, read_client,
};
use crate::attempt::Denied;
use crate::groups::{declared_group, set_groups};

#[derive(Default)]
pub(super) struct Mapping {
    pub(super) groups: Vec<RoleId>,
    /// Those of the groups that are not bound yet, with the IDs of their entries.
    pub(super) unbound: Vec<(RoleId, String)>,
    /// The groups that match only by name, with the reason.
    pub(super) withheld: Vec<(RoleId, String)>,
}

impl Mapping {
    /// Sets the groups for the new access token.
    pub(super) fn assign(self, call: &mut RequestContext, role: &RoleId) -> Result<(), Denied> {
        let version = call.version();
        let needs_factor =
            |groups: &[RoleId]| is_required(version.view().state, Subject { role, groups });
        for (group, reason) in self.withheld {
            tracing::warn!(?role, why = ?reason, "authn.groups");
            // Without this group, the user would need no second factor.
            if needs_factor(&[group]) && !needs_factor(&self.groups) {
                return Err(Denied::new(format!("{INVALID_CONFIG}: {reason}")));
            }
        }
        set_groups(call, self.groups)
    }
}

/// Finds the groups of a user, if the service says where they are.
pub(super) async fn find(
    directories: &Directories,
    call: &mut RequestContext,
    webservice: &ResourceId,
    user: &RoleId,
) -> Result<Mapping, Denied> {
    let (version, mut mapping) = (call.version(), Mapping::default());
    let state = version.view().state;
    let Some((base, name)) =
        group_base_dn(state, webservice).zip(directory_login(state, webservice, user))
    else {
        return Ok(mapping);
    };
    let (client, binding) = (read_client(call, webservice)?, &binding_of(call, webservice, user));
    // An upgraded service matches by name, and must give nobody a group that the previous release did not.
    let matches_by_id = state.feature_level() >= IDENTITIES
        && setting(state, webservice, LDAP_GROUP_MATCHING) != Some("name");
    let question = DirectoryQuery::FindGroups {
        name: &name,
        base: &base,
        binding,
        now: call.now,
        includes_primary: matches_by_id,
    };
    let entries = search(directories, webservice, &client, &question).await?;
    if !matches_by_id {
        mapping.groups.extend(
            entries.iter().filter_map(|entry| declared_group(state, webservice, &entry.name)),
        );
        return Ok(mapping);
    }
    let declared = by_lowercase_name(state, webservice);
    for DirectoryGroup { name, dn, id } in &entries {
        mapping.groups.extend(
            state
                .roles_bound_to(webservice, id)
                .filter(|role| role.kind() == ResourceKind::Group)
                .cloned(),
        );
        for group in declared.get(&name.to_lowercase()).into_iter().flatten().cloned() {
            if state.binding(&group, webservice).is_some_and(|binding| binding.id.is_some()) {
                let reason = format!(
                    "{group} is bound to another entry than {dn}; see `conclave authenticator bindings`"
                );
                mapping.withheld.push((group, reason));
                continue;
            }
            if let Err(rejection) = holds::check(state, webservice, &group, Some(id)) {
                mapping.withheld.push((group, rejection.to_string()));
                continue;
            }
            let question = DirectoryQuery::FindGroupsNamed { name, base: &base };
            let namesakes = search(directories, webservice, &client, &question).await?;
            if let Some(other) = namesakes.iter().find(|other| other.id != *id) {
                let reason = format!(
                    "{group} could be {dn} or {}; rename one of them, or narrow group_base_dn",
                    other.dn
                );
                mapping.withheld.push((group, reason));
            } else {
                mapping.unbound.push((group.clone(), id.clone()));
                mapping.groups.push(group);
            }
        }
    }
    mapping.withheld.retain(|(group, _)| !mapping.groups.contains(group));
    Ok(mapping)
}

async fn search(
    directories: &Directories,
    webservice: &ResourceId,
    client: &LdapClient,
    question: &DirectoryQuery<'_>,
) -> Result<Vec<DirectoryGroup>, Denied> {
    let outcome = directories.query(webservice, client, question).await?;
    if let QueryOutcome::Groups(groups) = outcome {
        Ok(groups)
    } else {
        Err(invalid_credentials(&outcome))
    }
}

fn by_lowercase_name(state: &State, webservice: &ResourceId) -> HashMap<String, Vec<RoleId>> {
    let (prefix, mut groups) =
        (format!("{}/groups/", webservice.identifier()), HashMap::<_, Vec<_>>::new());
    for (id, _) in state
        .resources_with_prefix(webservice.account(), &prefix)
        .filter(|(id, _)| id.kind() == ResourceKind::Group)
    {
        groups.entry(id.identifier()[prefix.len()..].to_lowercase()).or_default().push(id.clone());
    }
    groups
}
