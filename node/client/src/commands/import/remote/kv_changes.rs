//! What an import changes in a mount that already has secrets or settings, and the warnings about it.

use conclave_domain::model::records::SECRET_VERSIONS_KEPT;

use super::kv_copies::{Copies, is_protected, own_version};
use super::kv_model::{KvMount, KvSecret, Settings, includes};
use crate::terminal::output::shell_word;

/// The settings of the source, without a lower limit if that would destroy versions that only Conclave has.
pub(super) fn settings_to_write(
    mount: &KvMount,
    copies: &Copies,
    wanted: Settings,
    present: Settings,
) -> Settings {
    let limit =
        |one: Settings| if one.max_versions == 0 { SECRET_VERSIONS_KEPT } else { one.max_versions };
    if limit(wanted) < limit(present) && copies.has_own_data(mount) {
        return Settings { max_versions: present.max_versions, ..wanted };
    }
    wanted
}

/// About a `max_versions` of the source that is not applied.
pub(super) fn limit_warning(mount: &KvMount, copies: &Copies) -> Option<String> {
    let (wanted, present) = mount.settings.zip(copies.settings)?;
    (settings_to_write(mount, copies, wanted, present) != wanted).then(|| {
        let (name, limit) = (&mount.name, wanted.max_versions);
        format!(
            "max_versions of {name} is not lowered to {limit}, because that would destroy versions \
             that only Conclave has; to lower it, run `vault write {} max_versions={limit}` in Conclave",
            shell_word(&format!("{name}/config"))
        )
    })
}

/// For a mount that existed before the import.
pub(super) fn warnings(mount: &KvMount, copies: &Copies) -> Vec<String> {
    let name = &mount.name;
    let mut found = Vec::from_iter(limit_warning(mount, copies));
    if let Some((wanted, present)) = mount.settings.zip(copies.settings) {
        let next = settings_to_write(mount, copies, wanted, present);
        if next.max_versions != present.max_versions {
            let (from, to) = (present.max_versions, next.max_versions);
            found.push(format!("max_versions of {name} changes from {from} to {to}"));
        }
        if next.cas_required != present.cas_required {
            let (from, to) = (present.cas_required, next.cas_required);
            found.push(format!("cas_required of {name} changes from {from} to {to}"));
        }
    }
    for source in mount.secrets.iter().filter(|one| !copies.unreadable.contains_key(&one.path)) {
        let change = change_of(mount, source, copies.secrets.get(&source.path));
        found.extend(change.map(|change| format!("secret {name}/{}: {change}", source.path)));
    }
    found
}

/// How many secrets would lose a value for good. A version 1 mount has no history that tells which side is newer.
pub(super) fn irreversible_count(mount: &KvMount, copies: &Copies) -> usize {
    let replaces_value = |source: &&KvSecret| {
        let present = copies.secrets.get(&source.path).and_then(KvSecret::current);
        present.zip(source.current()).is_some_and(|(present, fields)| {
            fields.iter().any(|(key, value)| present.get(key).is_some_and(|own| own != value))
        })
    };
    let destroys_replaced = !mount.is_versioned && mount.has_vault_deletion;
    mount.secrets.iter().filter(|_| destroys_replaced).filter(replaces_value).count()
}

/// Describes a write that may reverse a change that was made in Conclave.
fn change_of(mount: &KvMount, source: &KvSecret, copy: Option<&KvSecret>) -> Option<&'static str> {
    const CREATED: &str =
        "it is copied from Vault, although it may have been deleted in Conclave on purpose";
    let fields = source.current()?;
    let Some(copy) = copy else { return (!mount.is_versioned).then_some(CREATED) };
    let is_continued = mount.is_versioned
        && source.current_number() > copy.current_number()
        && own_version(source, copy).is_none();
    if is_protected(mount) || is_continued {
        return None;
    }
    match copy.current() {
        None => Some(CREATED),
        Some(present) if includes(present, fields) => None,
        Some(_) if mount.has_vault_deletion => Some(
            "its values in Conclave are replaced by those in Vault, even if they are newer, and \
             cannot be recovered",
        ),
        Some(_) => {
            Some("its values in Conclave are replaced by those in Vault, even if they are newer")
        }
    }
}
