//! Reads the secrets that a mount in Conclave has, and compares them with those of the source.

use std::collections::{BTreeMap, BTreeSet};

use conclave_common::exit::{Exit, Failure};
use futures::stream::{self, StreamExt};

use super::contents::Contents;
use super::kv_api::MountApi;
use super::kv_model::{KvMount, KvSecret, KvVersion, Settings, includes};
use crate::api::kv_value::KvValue;
use crate::commands::import::send::{CHUNK_SIZE, IN_FLIGHT};
use crate::session::Session;
use crate::terminal::output::shell_word;
use crate::terminal::progress::Progress;

#[derive(Default)]
pub(super) struct Copies {
    /// By path, for the secrets of the source.
    pub(super) secrets: BTreeMap<String, KvSecret>,
    /// The paths that cannot be read completely, with the reasons. Writing them could remove keys.
    pub(super) unreadable: BTreeMap<String, String>,
    /// The paths that the source does not have.
    others: BTreeSet<String>,
    /// Whether the source also lacks a deleted secret that is not listed.
    has_unlisted_others: bool,
    /// Those of the mount; `None` if they are unknown or the import does not set them.
    pub(super) settings: Option<Settings>,
}

/// Requests only what exists, because any other read would be audited as a failure.
pub(super) async fn read(
    session: &mut Session,
    mount: &KvMount,
    target: &Contents,
) -> Result<Copies, Failure> {
    session.renew().await?;
    let token = session.token.to_base64();
    let mut listed = MountApi::of_target(session, &token, mount).list(&mut Vec::new()).await?;
    let prefix = format!("{}/", mount.name);
    // A mount without Vault's way of deleting does not list a deleted secret, although it has a version.
    let unlisted: BTreeSet<&str> = (target.records.iter())
        .filter(|(_, record)| !record.version_numbers.is_empty())
        .filter(|_| mount.is_versioned && !mount.has_vault_deletion)
        .filter_map(|(id, _)| Some(id.identifier.strip_prefix(&prefix)?.rsplit_once('/')?.0))
        .collect();
    let paths = mount.secrets.iter().map(|secret| secret.path.as_str());
    let paths: Vec<&str> =
        paths.filter(|path| listed.remove(*path) || unlisted.contains(path)).collect();
    let has_unlisted_others =
        paths.iter().filter(|path| unlisted.contains(**path)).count() < unlisted.len();
    let mut copies = Copies { others: listed, has_unlisted_others, ..Copies::default() };
    if mount.settings_to_copy().is_some() {
        match MountApi::of_target(session, &token, mount).config().await {
            Ok(config) => copies.settings = Some(config.unwrap_or_default().settings()),
            Err(failure) if failure.exit == Exit::Unavailable => return Err(failure),
            // The attempt to write the settings reports it.
            Err(_) => {}
        }
    }
    let mut progress = Progress::new("secrets", paths.len());
    for chunk in paths.chunks(CHUNK_SIZE) {
        session.renew().await?;
        let token = session.token.to_base64();
        let api = MountApi::of_target(session, &token, mount);
        let mut responses = stream::iter(chunk)
            .map(async |path| ((*path).to_owned(), Box::pin(read_secret(&api, path)).await))
            .buffered(IN_FLIGHT);
        while let Some((path, response)) = responses.next().await {
            match response {
                Ok(secret) => {
                    copies.secrets.insert(path, secret);
                }
                Err(failure) if matches!(failure.exit, Exit::Refused | Exit::Forbidden) => {
                    copies.unreadable.insert(path, failure.to_string());
                }
                Err(failure) => return Err(failure),
            }
            progress.advance(1);
        }
    }
    progress.finish();
    Ok(copies)
}

async fn read_secret(api: &MountApi<'_>, path: &str) -> Result<KvSecret, Failure> {
    let mut secret = KvSecret { path: path.to_owned(), ..KvSecret::default() };
    let mut readable = Vec::new();
    if api.is_versioned {
        let metadata = api.metadata(path).await?.unwrap_or_default();
        secret.settings = Some(metadata.settings());
        secret.custom_metadata = metadata.custom_metadata.unwrap_or_default();
        for (number, state) in metadata.versions.unwrap_or_default() {
            if !state.destroyed && state.deletion_time.is_empty() {
                readable.push(Some(number));
            }
            let gone = if state.destroyed { KvVersion::Destroyed } else { KvVersion::Deleted };
            secret.versions.insert(number, gone);
        }
    } else {
        readable.push(None);
    }
    for number in readable {
        let Some(fetched) = api.read(path, number).await? else { continue };
        let is_current = number.is_none_or(|number| number == secret.current_number());
        if let Some(warning) = fetched.warning.filter(|_| is_current) {
            return Err(Failure::new(Exit::Refused, warning));
        }
        secret.versions.insert(fetched.metadata.version, fetched.content);
    }
    Ok(secret)
}

/// The keys that only the copy has, and that a write must preserve. There are none if the copy's current version
/// came from Vault, which has then removed them in a later version.
pub(super) fn own_keys<'a>(
    mount: &KvMount,
    source: &KvSecret,
    copy: &'a KvSecret,
) -> BTreeMap<&'a String, &'a KvValue> {
    let original = source.versions.get(&copy.current_number()).filter(|_| mount.is_versioned);
    if original.is_some_and(|one| one.fields().is_none() || one.fields() == copy.current()) {
        return BTreeMap::new();
    }
    let keys = copy.current().into_iter().flatten();
    keys.filter(|(key, _)| source.current().is_none_or(|fields| !fields.contains_key(*key)))
        .collect()
}

/// The current version of a versioned copy, if it did not come from the source.
pub(super) fn own_version(source: &KvSecret, copy: &KvSecret) -> Option<u32> {
    let number = copy.current_number();
    let original = source.versions.get(&number).and_then(KvVersion::fields);
    let differs =
        original.zip(copy.current()).is_some_and(|(fields, copied)| !includes(copied, fields));
    (number > source.current_number() || differs).then_some(number)
}

/// Whether an import leaves the secrets alone that were changed in Conclave.
pub(super) fn is_protected(mount: &KvMount) -> bool {
    mount.is_versioned && mount.has_vault_deletion
}

fn reset(path: &str) -> String {
    format!(
        "to copy the secret again, delete all of its versions in Conclave with \
         `vault kv metadata delete {}`",
        shell_word(path)
    )
}

/// The value may have leaked, so the first advice must not bring it back.
fn withdrawn(state: &str, command: &str, number: u32, path: &str) -> String {
    format!(
        "it is {state} in Conclave, but readable in Vault; if that was intended, run `vault kv \
         {command} -versions={number} {}` in Vault too, because a new copy would contain it",
        shell_word(path)
    )
}

impl Copies {
    /// The version written in Conclave because of which the secret is not imported.
    pub(super) fn kept_version(&self, mount: &KvMount, source: &KvSecret) -> Option<u32> {
        own_version(source, self.secrets.get(&source.path)?).filter(|_| is_protected(mount))
    }

    /// Whether the mount may have versions that the source does not have.
    pub(super) fn has_own_data(&self, mount: &KvMount) -> bool {
        let is_changed = |source: &KvSecret| {
            self.secrets.get(&source.path).is_some_and(|copy| own_version(source, copy).is_some())
        };
        !self.others.is_empty()
            || self.has_unlisted_others
            || !self.unreadable.is_empty()
            || mount.secrets.iter().any(is_changed)
    }

    /// The versions that were deleted in Vault before an import could copy them.
    pub(super) fn lost_contents(&self, mount: &KvMount) -> Vec<String> {
        let mut found = Vec::new();
        for source in mount.secrets.iter().filter(|_| is_protected(mount)) {
            let copy = self.secrets.get(&source.path);
            for (number, version) in &source.versions {
                let has_content = match copy.and_then(|copy| copy.versions.get(number)) {
                    Some(KvVersion::Readable(fields)) => !fields.is_empty(),
                    Some(KvVersion::Deleted) => true,
                    Some(KvVersion::Destroyed) | None => false,
                };
                if *version == KvVersion::Deleted && !has_content {
                    found.push(format!(
                        "content of version {number} of {}/{}: the version is deleted, so it cannot \
                         be read and is imported as destroyed; to keep it, undelete it in Vault \
                         before the first import",
                        mount.name, source.path
                    ));
                }
            }
        }
        found
    }

    /// What remains readable in Conclave although Vault does not have it, because an import deletes nothing.
    pub(super) fn only_here(&self, mount: &KvMount) -> Vec<String> {
        let name = &mount.name;
        let mut found = Vec::new();
        for path in &self.others {
            let command = if mount.is_versioned { "metadata delete" } else { "delete" };
            found.push(format!(
                "secret {name}/{path}: if it was deleted in Vault, delete it in Conclave with \
                 `vault kv {command} {}`",
                shell_word(&format!("{name}/{path}"))
            ));
        }
        for source in &mount.secrets {
            let Some(copy) = self.secrets.get(&source.path) else { continue };
            let path = format!("{name}/{}", source.path);
            let word = shell_word(&path);
            if !is_copied(mount, source) && copy.current().is_some() {
                found.push(format!(
                    "secret {path}: it is deleted or empty in Vault; delete it in Conclave with \
                     `vault kv delete {word}`"
                ));
            }
            let keys = own_keys(mount, source, copy).into_keys();
            found.extend(keys.map(|key| format!("variable:{path}/{key}")));
            let names = copy.custom_metadata.keys();
            let names = names.filter(|key| !source.custom_metadata.contains_key(*key));
            found.extend(names.map(|key| format!("custom metadata {key} of {path}")));
            // The import itself removes a version without keys.
            for (number, _) in copy.readable().filter(|(_, fields)| !fields.is_empty()) {
                let (state, command) = match source.versions.get(&number) {
                    Some(KvVersion::Deleted) => ("is deleted", "delete"),
                    Some(KvVersion::Destroyed) => ("is destroyed", "destroy"),
                    None if number > source.current_number() => ("does not exist", "delete"),
                    Some(KvVersion::Readable(_)) | None => continue,
                };
                let condition = if mount.has_vault_deletion {
                    ""
                } else {
                    ", after you set kv/deletion on the mount"
                };
                found.push(format!(
                    "version {number} of {path}: it {state} in Vault, but is readable in Conclave; to \
                     remove it, use `vault kv {command} -versions={number} {word}`{condition}"
                ));
            }
        }
        found
    }

    /// What of the source an import cannot write, because the target has something else in its place.
    pub(super) fn conflicts(&self, mount: &KvMount) -> Vec<String> {
        let name = &mount.name;
        let unreadable = self.unreadable.iter().map(|(path, reason)| {
            format!("{name}/{path}: the existing secret cannot be read completely: {reason}")
        });
        let mut found: Vec<String> = unreadable.collect();
        for source in mount.secrets.iter().filter(|one| mount.is_versioned && is_copied(mount, one))
        {
            let Some(copy) = self.secrets.get(&source.path) else { continue };
            let path = format!("{name}/{}", source.path);
            if let Some(number) = self.kept_version(mount, source) {
                found.push(format!(
                    "secret {path}: it is left unchanged, because Vault does not have the version \
                     {number} that Conclave has; if Conclave's value is correct, no action is \
                     needed; {}",
                    reset(&path)
                ));
                continue;
            }
            for (number, fields) in source.readable() {
                let reason = match copy.versions.get(&number) {
                    None if number > copy.current_number() => continue,
                    None => "it is missing in Conclave".to_owned(),
                    Some(KvVersion::Deleted) => withdrawn("deleted", "delete", number, &path),
                    Some(KvVersion::Destroyed) => withdrawn("destroyed", "destroy", number, &path),
                    Some(KvVersion::Readable(copied)) if includes(copied, fields) => continue,
                    Some(KvVersion::Readable(_)) => {
                        "clients that request this version receive a different value from Conclave"
                            .to_owned()
                    }
                };
                found.push(format!("version {number} of {path}: {reason}; {}", reset(&path)));
            }
        }
        found
    }

    /// What of the source is missing or different after an import. The copy may have more.
    pub(super) fn differences(&self, mount: &KvMount) -> Vec<String> {
        let mut found = self.conflicts(mount);
        for source in mount.secrets.iter().filter(|one| is_copied(mount, one)) {
            if self.kept_version(mount, source).is_some() {
                continue;
            }
            let path = format!("{}/{}", mount.name, source.path);
            let Some(copy) = self.secrets.get(&source.path) else {
                if !self.unreadable.contains_key(&source.path) {
                    found.push(format!("secret {path} is missing"));
                }
                continue;
            };
            for (key, value) in source.current().into_iter().flatten() {
                if copy.current().and_then(|fields| fields.get(key)) != Some(value) {
                    found.push(format!("value of variable:{path}/{key}"));
                }
            }
            let current = source.current_number();
            if copy.current_number() < current {
                found.push(format!("version {current} of {path}: it is missing in Conclave"));
            }
            if !has_metadata_of(copy, source) {
                found.push(format!("metadata of {path}"));
            }
        }
        found
    }
}

/// Whether the mount in Conclave can hold the secret.
pub(super) fn is_copied(mount: &KvMount, secret: &KvSecret) -> bool {
    secret.current().is_some() || is_protected(mount)
}

pub(super) fn has_metadata_of(copy: &KvSecret, source: &KvSecret) -> bool {
    includes(&copy.custom_metadata, &source.custom_metadata)
        && source.settings.is_none_or(|settings| settings == copy.settings.unwrap_or_default())
}
