//! Who may add variables to a path, and what adding one does. Writes to KV paths and to folders share these rules.

use super::convention;
use super::paths::{deletes_like_vault, mount, mount_policy, variables};
use crate::access::folder::nearest_policy;
use crate::access::rbac::{Subject, admin_role, holds, is_allowed, is_allowed_throughout};
use crate::model::annotation;
use crate::model::event::Event;
use crate::model::feature_level::{FOLDERS, VAULT_MIGRATION};
use crate::model::issuer::DYNAMIC_PREFIX;
use crate::model::kv::KvPath;
use crate::model::outcome::{Rejection, reason};
use crate::model::pki::records::CaId;
use crate::model::records::{Fingerprint, NewValue, Version};
use crate::rules::pki::policy::annotations::Annotations;
use crate::state::{CERTIFICATE_ANNOTATION, State};
use crate::types::id::{ResourceId, ResourceKind};

/// Maximum length of a key that a write adds.
pub const KEY_BYTES_MAX: usize = 512;
/// The parts of `read` and `update` that can be permitted separately where [`has_narrow_privileges`] holds.
pub const NARROW_PRIVILEGES: [&str; 7] =
    ["list", "metadata", "write", "patch", "delete", "destroy", "manage"];
const PARTS_OF_UPDATE: [&str; 5] = ["write", "patch", "delete", "destroy", "manage"];
/// The settings of authenticators, issuers and CAs are below this path.
const SETTINGS_PREFIX: &str = "conjur/";
const CA_VARIABLE_ANNOTATIONS: [&str; 3] = [
    annotation::CA_PRIVATE_KEY,
    annotation::CA_PRIVATE_KEY_PASSWORD,
    annotation::CA_CERTIFICATE_CHAIN,
];

/// Whether the [`NARROW_PRIVILEGES`] have a meaning in a path. Elsewhere, they are custom privileges.
pub fn has_narrow_privileges(state: &State, path: &KvPath) -> bool {
    state.feature_level() >= VAULT_MIGRATION && deletes_like_vault(state, path)
}

/// Whether a subject may add keys to a path.
pub fn may_add_keys(state: &State, subject: Subject<'_>, path: &KvPath) -> bool {
    Place::of(state, path).allows_adding(subject)
}

/// Whether a subject would get a privilege on a key that is added to a path, or could permit itself by a policy load.
/// This does not depend on the keys that exist.
pub fn is_covered(state: &State, subject: Subject<'_>, privilege: &str, path: &KvPath) -> bool {
    let place = Place::of(state, path);
    is_allowed(state, subject, privilege, &path.folder())
        || holds(state, subject, &place.owner_of_new_keys())
        || is_allowed(state, subject, "create", &place.policy)
        || place.is_mounted && convention::is_member(state, subject, &place.policy)
}

/// Whether a subject may change anything in a path.
pub fn may_write(state: &State, subject: Subject<'_>, path: &KvPath) -> bool {
    may_add_keys(state, subject, path)
        || PARTS_OF_UPDATE.into_iter().any(|one| may_change(state, subject, one, path))
}

/// Whether a subject has `update`, or the given part of it, on the folder or on any variable of a path.
pub fn may_change(state: &State, subject: Subject<'_>, privilege: &str, path: &KvPath) -> bool {
    let place = Place::of(state, path);
    place.allows(subject, privilege, &path.folder())
        || variables(state, path).any(|(_, id)| place.allows(subject, privilege, id))
}

/// Whether a subject may send a patch to a path. The checks on each key come in addition.
pub fn may_patch(state: &State, subject: Subject<'_>, path: &KvPath) -> bool {
    Place::of(state, path).allows_managing(subject, "patch")
}

/// Whether a subject has `read` or the given privilege in a path, or may add keys to its whole policy. Always true
/// unless [`has_narrow_privileges`] holds, because elsewhere it is enough to see the path.
pub fn may_inspect(state: &State, subject: Subject<'_>, privilege: &str, path: &KvPath) -> bool {
    let holds = |id: &ResourceId| {
        is_allowed(state, subject, privilege, id) || is_allowed(state, subject, "read", id)
    };
    let place = Place::of(state, path);
    !place.has_narrow_privileges
        || holds(&path.folder())
        || variables(state, path).any(|(_, id)| holds(id))
        || is_allowed(state, subject, "create", &place.policy)
        || convention::is_writer(state, subject, &place.policy)
}

/// Whether a subject may write or patch the metadata and settings of a path.
pub fn may_write_metadata(
    state: &State,
    subject: Subject<'_>,
    path: &KvPath,
    is_patch: bool,
) -> bool {
    let (place, privilege) = (Place::of(state, path), if is_patch { "update" } else { "manage" });
    place.allows_adding(subject) && place.allows_managing(subject, privilege)
}

/// Whether a subject may read the settings of the mount that has this path.
pub fn may_read_settings(state: &State, subject: Subject<'_>, mount: &KvPath) -> bool {
    is_allowed_throughout(state, subject, "read", &mount.folder())
        || mount_policy(state, mount).is_some_and(|id| is_allowed(state, subject, "read", &id))
        || has_narrow_privileges(state, mount)
            && is_allowed(state, subject, "metadata", &mount.folder())
        || may_configure(state, subject, mount)
}

/// Whether a subject may change the settings of the mount that has this path.
pub fn may_configure(state: &State, subject: Subject<'_>, mount: &KvPath) -> bool {
    let on_folder =
        |privilege: &str| is_allowed_throughout(state, subject, privilege, &mount.folder());
    mount_policy(state, mount).is_some_and(|policy| is_allowed(state, subject, "update", &policy))
        || on_folder("create")
            && (on_folder("update") || on_folder("manage") && has_narrow_privileges(state, mount))
}

/// Whether an undo may bring back, or delete again, a variable for a subject that cannot load policy. The variable
/// may have been declared since, and the server may have begun to use its path.
pub(crate) fn may_restore(state: &State, subject: Subject<'_>, id: &ResourceId) -> bool {
    (state.resource(id).is_none() || is_allowed(state, subject, "update", id))
        && KvPath::of(id)
            .is_some_and(|(path, _)| Place::of(state, &path).require_unmanaged().is_ok())
        && !controls_foreign_ca(state, subject, id)
}

/// Whether a write can add a key with this name.
pub fn is_valid_key(key: &str) -> bool {
    !matches!(key, "" | "." | "..") && !key.contains(['/', '\0']) && key.len() <= KEY_BYTES_MAX
}

/// The beginning of a name, for a rejection.
pub(crate) fn shown(name: &str) -> String {
    name.chars().take(64).flat_map(char::escape_default).collect()
}

/// Sets or removes the value of a variable; `None` if that changes nothing.
pub(crate) fn set_value(
    state: &State,
    id: &ResourceId,
    value: Option<&NewValue>,
    as_version: Option<u32>,
) -> Option<Event> {
    let fingerprint = value.map_or(Fingerprint::REMOVED, |value| value.fingerprint);
    let (next, is_unchanged) = state.next_secret_version(id, fingerprint);
    let version = as_version.map_or(next, |number| next.max(Version(number)));
    let value = value.map(|value| value.sealed.clone());
    (!is_unchanged || version > next).then(|| Event::SecretVersionAdded {
        resource: id.clone(),
        version,
        fingerprint,
        value,
    })
}

/// A path with its nearest policy, which need not be in a mount.
pub(crate) struct Place<'a> {
    state: &'a State,
    path: &'a KvPath,
    policy: ResourceId,
    pub(crate) is_mounted: bool,
    has_narrow_privileges: bool,
}

impl<'a> Place<'a> {
    pub(crate) fn of(state: &'a State, path: &'a KvPath) -> Self {
        let policy = nearest_policy(state, &path.folder());
        let is_mounted = mount(state, path.account(), path.as_str()).is_some();
        let has_narrow_privileges = has_narrow_privileges(state, path);
        Self { state, path, policy, is_mounted, has_narrow_privileges }
    }

    /// Whether a subject has `update`, or the given part of it, on a variable or folder.
    pub(super) fn allows(&self, subject: Subject<'_>, privilege: &str, id: &ResourceId) -> bool {
        is_allowed(self.state, subject, "update", id)
            || self.has_narrow_privileges && is_allowed(self.state, subject, privilege, id)
    }

    /// Whether a subject may delete a path or change its metadata. The checks on each key come in addition, but a path
    /// can have no keys.
    pub(super) fn allows_managing(&self, subject: Subject<'_>, privilege: &str) -> bool {
        may_change(self.state, subject, privilege, self.path)
            || if self.has_narrow_privileges {
                is_allowed(self.state, subject, "update", &self.policy)
                    || convention::is_writer(self.state, subject, &self.policy)
            } else {
                self.allows_adding(subject)
            }
    }

    pub(crate) fn allows_adding(&self, subject: Subject<'_>) -> bool {
        let state = self.state;
        state.role(subject.role).is_some()
            && (is_allowed(state, subject, "create", &self.policy)
                || is_allowed(state, subject, "create", &self.path.folder())
                || self.is_mounted && convention::is_writer(state, subject, &self.policy))
    }

    /// Whether a subject may change a key whose variable, and with it the permits, has been deleted.
    pub(super) fn allows_changing_deleted(&self, subject: Subject<'_>, privilege: &str) -> bool {
        is_allowed(self.state, subject, "update", &self.policy)
            || self.allows(subject, privilege, &self.path.folder())
    }

    /// The owner that a declaration in the nearest policy would give a variable.
    fn owner_of_new_keys(&self) -> ResourceId {
        let is_root = self.policy.identifier() == "root";
        if is_root { admin_role(self.path.account()) } else { self.policy.clone() }
    }

    pub(crate) fn add_variable(
        &self,
        actor: Subject<'_>,
        id: &ResourceId,
    ) -> Result<Vec<Event>, Rejection> {
        if self.state.feature_level() >= FOLDERS && controls_foreign_ca(self.state, actor, id) {
            return Err(Rejection::Invalid(reason::variable_of_ca(id)));
        }
        let owner = self.owner_of_new_keys();
        let mut events = vec![Event::ResourceAdded { resource: id.clone(), owner, policy: None }];
        if self.is_mounted {
            events.extend(convention::permits(self.state, &self.policy, id));
        }
        Ok(events)
    }

    /// Checks a write that adds or removes keys, or that gives a variable without a value one.
    pub(crate) fn check_change(
        &self,
        changes_keys: bool,
        fills_variable: bool,
    ) -> Result<(), Rejection> {
        if changes_keys || fills_variable && self.is_below(DYNAMIC_PREFIX) {
            self.require_unmanaged()?;
        }
        Ok(())
    }

    /// In some paths the server gives keys a meaning: a new `ca-cert`, for example, would redirect a rotation.
    pub(crate) fn require_unmanaged(&self) -> Result<(), Rejection> {
        let state = self.state;
        let reason = if self.is_below(SETTINGS_PREFIX) {
            reason::path_has_settings()
        } else if self.is_below(DYNAMIC_PREFIX) {
            reason::path_is_dynamic()
        } else if self.policy.identifier() == self.path.as_str()
            && state.annotation(&self.policy, CERTIFICATE_ANNOTATION).is_some()
        {
            reason::path_is_certificate()
        } else if state.has_rotated_key(self.path) {
            reason::path_is_rotated()
        } else {
            return Ok(());
        };
        Err(Rejection::Invalid(reason))
    }

    fn is_below(&self, prefix: &str) -> bool {
        [self.path.as_str(), "/"].concat().starts_with(prefix)
    }
}

/// Whether a CA that the subject may not change takes its key or chain from a variable.
pub(crate) fn controls_foreign_ca(
    state: &State,
    subject: Subject<'_>,
    variable: &ResourceId,
) -> bool {
    cas_using(state, variable).any(|ca| !is_allowed(state, subject, "update", ca))
}

/// The webservices of the CAs that take their key or chain from a variable, which can be in any path.
pub(crate) fn cas_using<'a>(
    state: &'a State,
    variable: &'a ResourceId,
) -> impl Iterator<Item = &'a ResourceId> {
    state
        .ids_with_prefix(variable.account(), ResourceKind::Webservice, SETTINGS_PREFIX)
        .filter(|id| CaId::of_webservice(id).is_some())
        .filter(move |ca| {
            let annotations = Annotations::of(state, ca);
            CA_VARIABLE_ANNOTATIONS
                .iter()
                .any(|name| annotations.text(name) == Some(variable.identifier()))
        })
}
