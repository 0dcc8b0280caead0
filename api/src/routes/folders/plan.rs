//! Turns the input of a change into a command, and into the result for each key. A dry run uses the same plan.

use std::collections::{BTreeMap, BTreeSet};

use conclave_api_core::error::ApiError;
use conclave_api_core::request::secret_value::seal_value;
use conclave_api_types::folders::{KeyAction, KeyChange};
use conclave_domain::model::kv::Descriptions;
use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::records::{NewValue, SecretVersion, Version};
use conclave_domain::rules::folder_write::{self, FolderWrite};
use conclave_domain::types::id::ResourceId;

use super::audit::{Activity, REFUSED_MAX};
use super::input::{Existing, Input, Notes, Request};
use super::names::{display, listed, relative};
use super::reader::{Reader, Value, Values};

/// Most bytes of all values in one change. With the longest IDs, it still fits into a log entry.
const WRITTEN_BYTES_MAX: usize = 8 << 20;

/// The version that a command has added to each variable.
pub(super) type AddedVersions = BTreeMap<ResourceId, Version>;

pub(super) struct Plan {
    /// Each key with its variable, and with the version that it had when the plan was made.
    pub(super) keys: Vec<(ResourceId, KeyChange)>,
    /// It has no values if there is nothing to change.
    pub(super) write: FolderWrite,
    pub(super) descriptions: Option<Descriptions>,
    pub(super) warnings: Vec<String>,
}

impl Plan {
    fn empty(folder: &ResourceId, existing: Existing) -> Self {
        let (folder, overwrite) = (folder.clone(), existing == Existing::Overwrite);
        let write =
            FolderWrite { folder, values: BTreeMap::new(), overwrite, unchanged: BTreeMap::new() };
        Self { keys: Vec::new(), write, descriptions: None, warnings: Vec::new() }
    }

    pub(super) fn new(
        reader: &mut Reader<'_>,
        folder: &ResourceId,
        input: Input,
        is_dry_run: bool,
    ) -> Result<Self, ApiError> {
        let Input { request, existing, notes, descriptions } = input;
        let mut plan = Self { descriptions, ..Self::empty(folder, existing) };
        match request {
            Request::Set(by_name) => {
                plan.set(reader, Values { by_name, warnings: Vec::new() }, existing, &notes)?;
            }
            Request::Copy(sources) => {
                let values = open_sources(reader, &sources)?;
                plan.set(reader, values, existing, &notes)?;
            }
            Request::CopyFolder(source) => {
                let values = reader.open_folder(&source, Activity::Copy)?;
                plan.set(reader, values, existing, &notes)?;
            }
            Request::Delete(names) => plan.delete(names, &notes)?,
        }
        let verdict = plan.check(reader, is_dry_run);
        if !is_dry_run {
            plan.record(reader, if verdict.is_ok() { usize::MAX } else { REFUSED_MAX });
        }
        verdict.map(|()| plan)
    }

    /// The result of a request that the log has already applied. Planning it again would mistake its own changes for
    /// conflicts.
    pub(super) fn repeated(
        reader: &Reader<'_>,
        folder: &ResourceId,
        input: Input,
        added: &AddedVersions,
    ) -> Result<Self, ApiError> {
        let Input { request, existing, notes, .. } = input;
        let is_deletion = matches!(request, Request::Delete(_));
        let names: BTreeSet<String> = match request {
            Request::Set(values) => values.into_keys().collect(),
            Request::Copy(sources) => {
                let copied = sources.into_iter().filter(|(_, source)| !reader.is_dynamic(source));
                copied.map(|(name, _)| name).collect()
            }
            Request::CopyFolder(_) => {
                added.keys().filter_map(|id| relative(folder, id)).map(str::to_owned).collect()
            }
            Request::Delete(names) => names,
        };
        let mut plan = Self::empty(folder, existing);
        for name in names {
            let id = folder_write::variable(folder, &name)?;
            let current = reader.current(&id).filter(|_| reader.is_visible(&id));
            let current = current.map(|(version, _)| version.0);
            let (action, version) = match added.get(&id) {
                _ if is_deletion => (KeyAction::Deleted, None),
                Some(version) if had_value(reader, &id, *version) => {
                    (KeyAction::Changed, Some(version.0))
                }
                Some(version) => (KeyAction::Added, Some(version.0)),
                None if existing == Existing::Skip => (KeyAction::Skipped, current),
                None if reader.is_allowed("execute", &id) => (KeyAction::Unchanged, current),
                None => (KeyAction::Changed, current),
            };
            plan.keys.push((id, notes.describe(&name, action, version)));
        }
        Ok(plan)
    }

    fn set(
        &mut self,
        reader: &mut Reader<'_>,
        values: Values,
        existing: Existing,
        notes: &Notes,
    ) -> Result<(), ApiError> {
        self.warnings = values.warnings;
        let mut written_bytes = 0;
        for (name, value) in values.by_name {
            reader.budget.check()?;
            let id = folder_write::variable(&self.write.folder, &name)?;
            let (action, version) = action_for(reader, &id, &value, existing)?;
            self.keys.push((id.clone(), notes.describe(&name, action, version)));
            if action == KeyAction::Unchanged
                && let Some((_, record)) = reader.current(&id)
            {
                self.write.unchanged.insert(name.clone(), record.fingerprint);
            }
            if !matches!(action, KeyAction::Added | KeyAction::Changed) {
                continue;
            }
            written_bytes += value.bytes.len();
            if written_bytes > WRITTEN_BYTES_MAX {
                return Err(ApiError::Unprocessable(format!(
                    "the change writes more than {} MiB of values; split it into several requests",
                    WRITTEN_BYTES_MAX >> 20
                )));
            }
            let (sealed, fingerprint) = seal_value(reader.cipher, &id, &value.bytes)?;
            let fingerprint = if value.is_json { fingerprint.for_json() } else { fingerprint };
            self.write.values.insert(name, Some(NewValue { sealed, fingerprint }));
        }
        Ok(())
    }

    fn delete(&mut self, names: BTreeSet<String>, notes: &Notes) -> Result<(), ApiError> {
        for name in names {
            let id = folder_write::variable(&self.write.folder, &name)?;
            self.keys.push((id, notes.describe(&name, KeyAction::Deleted, None)));
            self.write.values.insert(name, None);
        }
        Ok(())
    }

    fn with_action(&self, action: KeyAction) -> impl Iterator<Item = &(ResourceId, KeyChange)> {
        self.keys.iter().filter(move |(_, key)| key.action == action)
    }

    /// Makes the decision that the log will make, so that a refused request is never proposed.
    fn check(&mut self, reader: &Reader<'_>, is_dry_run: bool) -> Result<(), ApiError> {
        let (state, caller, write) = (reader.state, reader.caller, &self.write);
        if let Some((id, _)) =
            self.with_action(KeyAction::Deleted).find(|(id, _)| !reader.is_visible(id))
        {
            return Err(ApiError::not_found(id));
        }
        if !write.values.is_empty() {
            folder_write::decide(state, caller, write)
                .map_err(|rejection| refusal(&write.folder, rejection))?;
            self.warnings.extend(folder_write::warnings(state, caller, write));
            self.warnings.extend(self.lost_permits(reader));
        }
        match listed(self.with_action(KeyAction::Conflict).map(|(_, key)| key.name.as_str())) {
            Some(names) if !is_dry_run => Err(ApiError::ValueExists(format!(
                "the folder {} already has a value for {names}; choose whether to overwrite or skip \
                 existing values",
                display(&self.write.folder)
            ))),
            Some(_) => Ok(()),
            None => {
                let described = self.descriptions.as_ref();
                described.map(|all| folder_write::describe(state, write, all)).transpose()?;
                Ok(())
            }
        }
    }

    /// Warns of deleted permits that the caller's own undo would leave out.
    fn lost_permits(&self, reader: &Reader<'_>) -> Option<String> {
        let has_foreign_permit = |id: &ResourceId| {
            let mut policies =
                reader.state.permissions(id).into_iter().filter_map(|(_, row)| row.policy);
            policies.any(|policy| !reader.is_allowed("update", &policy))
        };
        let affected =
            self.with_action(KeyAction::Deleted).filter(|(id, _)| has_foreign_permit(id));
        let names = listed(affected.map(|(_, key)| key.name.as_str()))?;
        Some(format!(
            "Deleting {names} also deletes the permits that a policy declares on it. Only a role that can \
             update that policy can restore them with an undo."
        ))
    }

    fn record(&self, reader: &mut Reader<'_>, count_max: usize) {
        let changes = self.keys.iter().filter_map(|(id, key)| match key.action {
            KeyAction::Added | KeyAction::Changed | KeyAction::Conflict => {
                Some((Activity::Update, id))
            }
            KeyAction::Deleted => Some((Activity::Delete, id)),
            KeyAction::Unchanged | KeyAction::Skipped => None,
        });
        for (activity, id) in changes.take(count_max) {
            reader.record(activity, id);
        }
    }
}

/// Explains a concurrent change, and a missing privilege, which other routes report without a body.
pub(super) fn refusal(folder: &ResourceId, rejection: Rejection) -> ApiError {
    if matches!(rejection, Rejection::Stale { .. }) {
        return ApiError::ConcurrentChange(format!(
            "nothing was written, because another request changed the folder {} at the same time; \
             try again",
            display(folder)
        ));
    }
    let Rejection::Forbidden { privilege, resource, .. } = &rejection else {
        return rejection.into();
    };
    ApiError::MissingPrivilege(format!(
        "you do not have the {privilege} privilege on {}; ask an administrator for write access to \
         the folder {}",
        display(resource),
        display(folder)
    ))
}

fn open_sources(
    reader: &mut Reader<'_>,
    sources: &BTreeMap<String, ResourceId>,
) -> Result<Values, ApiError> {
    let is_missing = |id: &&ResourceId| {
        !reader.is_visible(id) || reader.current(id).is_none() && !reader.is_dynamic(id)
    };
    if let Some(id) = sources.values().find(is_missing) {
        reader.record(Activity::Copy, id);
        return Err(ApiError::secret_missing(id));
    }
    let keys: Vec<_> = sources.iter().map(|(name, id)| (name.as_str(), id)).collect();
    reader.open_all(&keys, Activity::Copy)
}

/// The action for a new value, and the current version. An invisible variable is treated like a missing one.
fn action_for(
    reader: &mut Reader<'_>,
    id: &ResourceId,
    value: &Value,
    existing: Existing,
) -> Result<(KeyAction, Option<u32>), ApiError> {
    if !reader.is_visible(id) {
        return Ok((KeyAction::Added, None));
    }
    let (version, is_dynamic) =
        (reader.current(id).map(|(version, _)| version.0), reader.is_dynamic(id));
    if existing == Existing::Skip && (version.is_some() || is_dynamic) {
        return Ok((KeyAction::Skipped, version));
    }
    if is_dynamic {
        return Err(ApiError::Unprocessable(format!(
            "{} is a dynamic secret, which cannot store a value; omit this key",
            display(id)
        )));
    }
    let permit = reader.permit_to_open(id);
    let stored = permit.map(|permit| reader.open(&permit, Activity::Compare)).transpose()?;
    let action = if version.is_none() {
        KeyAction::Added
    } else if stored.is_some_and(|stored| stored.bytes.matches(value.bytes.expose_secret())) {
        KeyAction::Unchanged
    } else if existing == Existing::Overwrite {
        KeyAction::Changed
    } else {
        KeyAction::Conflict
    };
    Ok((action, version))
}

/// Whether the variable had a value before this version was added.
fn had_value(reader: &Reader<'_>, id: &ResourceId, version: Version) -> bool {
    let versions = reader.state.secret(id).map(|secret| &secret.versions);
    let before = versions.and_then(|all| all.get(&Version(version.0.saturating_sub(1))));
    before.map_or(version.0 > 1, SecretVersion::has_value)
}
