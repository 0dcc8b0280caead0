//! Warnings about permits that give more or less access than their author probably intends.
//!
//! Only new permits, denials and deleted policies cause them. They name and count only what the author can see before
//! or after the load. The work for a permit is limited, however many secrets a folder or policy has.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet, HashSet};

use conclave_domain::access::folder;
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::model::event::Event;
use conclave_domain::model::kv::KvPath;
use conclave_domain::model::records::PermissionKey;
use conclave_domain::preview::access_change::Preview;
use conclave_domain::rules::kv;
use conclave_domain::rules::kv::convention::word;
use conclave_domain::state::{CERTIFICATE_ANNOTATION, State};
use conclave_domain::types::budget::Budget;
use conclave_domain::types::folder_scope::Scope;
use conclave_domain::types::id::{ResourceId, ResourceKind, RoleId};

use super::resolve::{Deletion, DesiredState};
use super::warning_list::WarningList;

/// Where the keys of CAs and the settings of authenticators are.
const SYSTEM_PATH: &str = "conjur";
/// Most secrets that are counted for one warning.
const COUNTED_MAX: usize = 1000;
/// Most folders below denied ones that are examined for one load.
const SUBFOLDERS_MAX: usize = 10_000;

type Privileges<'a> = BTreeSet<&'a str>;

/// The warnings for the planned changes of a load, the most serious first.
pub(super) fn of_load(
    before: &State,
    actor: Subject<'_>,
    changes: &[Event],
    desired: &DesiredState,
) -> Vec<String> {
    let mut added = BTreeMap::<(&ResourceId, &RoleId), Privileges<'_>>::new();
    for change in changes {
        if let Event::PermissionAdded { key, .. } = change
            && (matches!(key.resource.kind(), ResourceKind::Folder | ResourceKind::Policy)
                || key.privilege == "create")
        {
            added.entry((&key.resource, &key.role)).or_default().insert(&key.privilege);
        }
    }
    let load =
        Load { before, actor, changes, declared: &desired.folder_permits, after: OnceCell::new() };
    let mut warnings = WarningList::default();
    let adds_folders = added.keys().any(|(id, _)| id.kind() == ResourceKind::Folder);
    let denied = desired.deletions.iter().filter_map(|deletion| {
        let Deletion::Permission(key) = deletion else { return None };
        (adds_folders || before.folders(key.resource.account()).next().is_some()).then_some(key)
    });
    load.check_deleted_policies(&mut warnings);
    load.check_denials(denied, &mut warnings);
    for ((resource, role), privileges) in &added {
        load.check_reach(resource, role, privileges, &mut warnings);
    }
    for ((resource, role), privileges) in &added {
        load.check_effect(resource, role, privileges, &mut warnings);
    }
    warnings.into_texts("warnings about permits")
}

struct Load<'a> {
    before: &'a State,
    actor: Subject<'a>,
    changes: &'a [Event],
    /// The folder permits in the text.
    declared: &'a HashSet<PermissionKey>,
    after: OnceCell<State>,
}

impl Load<'_> {
    /// Most loads never need it.
    fn after(&self) -> &State {
        self.after.get_or_init(|| {
            // An unlimited budget is never exhausted.
            let preview = Preview::of(self.before, self.changes, Budget::UNLIMITED);
            preview.map_or_else(|_| self.before.clone(), |preview| preview.after)
        })
    }

    fn sees(&self, id: &ResourceId) -> bool {
        rbac::is_visible(self.before, self.actor, id)
            || rbac::is_visible(self.after(), self.actor, id)
    }

    /// Finds the permits on the path of a deleted policy that remain only because their folder keeps a secret.
    fn check_deleted_policies(&self, warnings: &mut WarningList) {
        let (mut deleted, mut revoked) = (BTreeSet::new(), HashSet::new());
        for change in self.changes {
            if let Event::ResourceRemoved { resource } = change {
                deleted.insert(resource);
            } else if let Event::PermissionRemoved { key } = change {
                revoked.insert(key);
            }
        }
        let mut kept = BTreeMap::<(ResourceId, RoleId), (&ResourceId, BTreeSet<String>)>::new();
        for policy in deleted.iter().copied() {
            for key in folder::permits_ending_with(self.before, policy, |_| true) {
                let ends = revoked.contains(&key) || deleted.contains(&key.role);
                if !ends && !self.declared.contains(&key) {
                    let entry = kept.entry((key.resource, key.role));
                    entry.or_insert((policy, BTreeSet::new())).1.insert(key.privilege);
                }
            }
        }
        for ((resource, role), (policy, privileges)) in kept {
            if !self.sees(&resource) {
                continue;
            }
            warnings.add(|| {
                let names: Vec<String> = privileges.iter().map(|name| word(name)).collect();
                let deleted =
                    if self.sees(policy) { policy.to_string() } else { "a policy".to_owned() };
                format!(
                    "The permit for {role} on {} remains after the deletion of {deleted}, and will \
                     cover the secrets of a later policy with the same ID. To remove it, run \
                     `conclave revoke {} {} --privilege {}` as a role that can update the branch \
                     that declared it.",
                    describe(&resource),
                    word(&role.to_string()),
                    word(&resource.to_string()),
                    names.join(","),
                )
            });
        }
    }

    /// Finds the folder permits through which a role keeps what a `!deny` is meant to remove.
    fn check_denials<'k>(
        &self,
        denied: impl Iterator<Item = &'k PermissionKey>,
        warnings: &mut WarningList,
    ) {
        let mut kept =
            BTreeMap::<(&RoleId, &ResourceId, RoleId, ResourceId, bool), Privileges<'k>>::new();
        let mut subfolders_left = SUBFOLDERS_MAX;
        for PermissionKey { resource, role, privilege } in denied {
            let (after, is_folder) = (self.after(), resource.kind() == ResourceKind::Folder);
            if !is_folder && after.resource(resource).is_none() || !self.sees(resource) {
                continue;
            }
            let permit_on =
                |id: &ResourceId| rbac::folder_permit(after, role.into(), privilege, id);
            // The keys of a denied folder are only a part of it.
            let mut above = after.folders_over(resource).filter(|id| folder::covers(id, resource));
            let mut permit = permit_on(resource).or_else(|| above.find_map(permit_on));
            if permit.is_none() && is_folder {
                let below = after.folders_in(resource).take(subfolders_left);
                // A text that denies a folder and permits a part of it narrows the access on purpose.
                let mut permits = below.inspect(|_| subfolders_left -= 1).filter_map(permit_on);
                permit = permits.find(|key| key.role != *role || !self.declared.contains(key));
            }
            if let Some(permit) = permit {
                let is_declared = self.declared.contains(&permit);
                let key = (role, resource, permit.role, permit.resource, is_declared);
                kept.entry(key).or_default().insert(privilege);
            }
        }
        for ((role, resource, holder, through, is_declared), privileges) in kept {
            warnings.add(|| {
                let part = if folder::covers(resource, &through) { "part of " } else { "" };
                let advice = if is_declared {
                    "This file declares that permit, and !deny makes no exception to it. No action is \
                     needed if the access is intended."
                } else {
                    "To end this access, revoke that permit."
                };
                format!(
                    "{role} still has {} on {part}{}, through the permit for {holder} on {}. {advice}",
                    list(privileges),
                    describe(resource),
                    describe(&through),
                )
            });
        }
    }

    /// Warns about a permit that opens more than it seems to.
    fn check_reach(
        &self,
        resource: &ResourceId,
        role: &RoleId,
        privileges: &Privileges<'_>,
        warnings: &mut WarningList,
    ) {
        if resource.kind() == ResourceKind::Folder && is_system(resource) {
            warnings.add(|| {
                format!(
                    "The permit for {role} on {} covers current and future variables under \
                     {SYSTEM_PATH}/, which contains the private keys of CAs and the settings of \
                     authenticators. Permit individual variables unless this is intended.",
                    describe(resource)
                )
            });
        }
        let loading = loading_privileges(privileges);
        // An LDAP Sync profile needs these privileges for its job.
        let is_job = role.kind() == ResourceKind::Policy && is_system(role);
        if resource.kind() == ResourceKind::Policy && !loading.is_empty() && !is_job {
            warnings.add(|| {
                let place = if resource.identifier() == "root" {
                    "the account".to_owned()
                } else {
                    format!("{}/", resource.identifier())
                };
                format!(
                    "With {} on {resource}, {role} can load policy, and can therefore give itself \
                     access to every secret in {place}{}. To allow only adding and changing \
                     secrets, permit a folder instead.",
                    list(loading),
                    describe_count(self.count_secrets(resource)),
                )
            });
        }
    }

    /// Warns about a permit that does not do what it seems to.
    fn check_effect(
        &self,
        resource: &ResourceId,
        role: &RoleId,
        privileges: &Privileges<'_>,
        warnings: &mut WarningList,
    ) {
        if resource.kind() == ResourceKind::Folder {
            self.check_folder(resource, role, privileges, warnings);
        } else if resource.kind() == ResourceKind::Variable {
            warnings.add(|| {
                let nearest = folder::ancestors(resource).next();
                format!(
                    "The create privilege of {role} on {resource} has no effect. To allow adding \
                     secrets, permit create on {} instead.",
                    nearest.as_ref().map_or_else(|| "a folder".to_owned(), describe)
                )
            });
        } else if resource.kind() == ResourceKind::Policy
            && self.is_mistaken_for_folder(resource, privileges)
        {
            warnings.add(|| {
                let intended = if resource.identifier() == "root" {
                    "a folder".to_owned()
                } else {
                    format!("the folder {}/", resource.identifier())
                };
                format!(
                    "The permit for {role} on {resource} makes no secret readable, because \
                     privileges on a policy do not extend to its records. To share the secrets, \
                     permit read and execute on {intended} instead."
                )
            });
        }
    }

    /// `execute` means nothing on a policy, but `read` also serves to view it, or the certificate that it declares.
    fn is_mistaken_for_folder(&self, policy: &ResourceId, privileges: &Privileges<'_>) -> bool {
        let has_secrets = || {
            let after = self.after();
            after.annotation(policy, CERTIFICATE_ANNOTATION).is_none()
                && secrets_in(after, policy).next().is_some_and(|id| self.sees(id))
        };
        privileges.contains("execute")
            || (privileges.iter().eq(&["read"]) && !is_system(policy) && has_secrets())
    }

    fn check_folder(
        &self,
        resource: &ResourceId,
        role: &RoleId,
        privileges: &Privileges<'_>,
        warnings: &mut WarningList,
    ) {
        let (path, permit) =
            (resource.path(), || format!("The permit for {role} on {}", describe(resource)));
        for name in privileges.iter().filter(|name| !folder::PRIVILEGES.contains(name)) {
            if kv::NARROW_PRIVILEGES.contains(name)
                && KvPath::new(resource.account(), path)
                    .is_ok_and(|path| kv::has_narrow_privileges(self.after(), &path))
            {
                continue;
            }
            warnings.add(|| {
                format!(
                    "{} has the unknown privilege '{name:.100}'. Use read, execute, update or \
                     create. In a mount with kv/deletion: vault, you can also use list, metadata, \
                     write, patch, delete, destroy and manage.",
                    permit()
                )
            });
        }
        if path.split('/').any(|segment| segment.ends_with('*') || segment == "+") {
            warnings.add(|| {
                format!(
                    "{} matches this path literally, because wildcards are not supported. A folder \
                     includes everything below it, so remove the wildcard.",
                    permit()
                )
            });
        }
        // With a scope or in a mount, the variable on the same path is a key of another secret.
        if resource.scope() == Scope::Whole
            && let Ok(id) =
                ResourceId::new(resource.account().clone(), ResourceKind::Variable, path)
            && self.before.resource(&id).is_some()
            && kv::mount(self.after(), resource.account(), path).is_none()
            && self.sees(&id)
        {
            warnings.add(|| {
                format!(
                    "{} does not cover {id}, which has the same path. To share that secret, permit \
                     the variable instead.",
                    permit()
                )
            });
        }
    }

    /// The visible secrets on the path of a policy, and whether there may be more.
    fn count_secrets(&self, policy: &ResourceId) -> (usize, bool) {
        let mut secrets = secrets_in(self.after(), policy);
        let count = secrets.by_ref().take(COUNTED_MAX).filter(|id| self.sees(id)).count();
        (count, secrets.next().is_some())
    }
}

fn secrets_in<'a>(state: &'a State, policy: &ResourceId) -> impl Iterator<Item = &'a ResourceId> {
    let path = policy.identifier();
    let prefix = if path == "root" { String::new() } else { format!("{path}/") };
    let variables = state.variables_from(policy.account(), &prefix);
    variables.take_while(move |id| id.identifier().starts_with(&prefix))
}

fn loading_privileges<'a>(privileges: &Privileges<'a>) -> Privileges<'a> {
    privileges.iter().copied().filter(|name| matches!(*name, "create" | "update")).collect()
}

fn is_system(id: &ResourceId) -> bool {
    id.identifier().split('/').next() == Some(SYSTEM_PATH)
}

fn describe(id: &ResourceId) -> String {
    if id.kind() == ResourceKind::Folder {
        format!("the folder {}/", id.identifier())
    } else {
        id.to_string()
    }
}

fn describe_count((count, is_capped): (usize, bool)) -> String {
    let at_least = if is_capped { "at least " } else { "" };
    match count {
        0 => String::new(),
        1 => format!(", including {at_least}1 existing secret"),
        _ => format!(", including {at_least}{count} existing secrets"),
    }
}

fn list(privileges: Privileges<'_>) -> String {
    privileges.into_iter().collect::<Vec<_>>().join(" and ")
}
