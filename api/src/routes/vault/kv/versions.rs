//! The versions and metadata of a path as one caller sees them: invisible keys leave no trace.

use std::borrow::Cow;
use std::collections::BTreeMap;

use conclave_api_core::error::ApiError;
use conclave_api_core::wire::time::milliseconds;
use conclave_domain::access::rbac::{Subject, is_allowed, is_visible};
use conclave_domain::model::annotation;
use conclave_domain::model::kv::{KvHistory, KvPath, KvVersion};
use conclave_domain::model::records::{SecretVersion, Version};
use conclave_domain::rules::kv;
use conclave_domain::state::State;
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::Timestamp;
use serde::Serialize;

pub(super) type CustomMetadata = BTreeMap<String, String>;

#[derive(Serialize)]
pub(super) struct VersionState {
    created_time: String,
    /// Empty unless the version is deleted.
    deletion_time: String,
    destroyed: bool,
}

impl VersionState {
    pub(super) fn readable(created_at: Timestamp) -> Self {
        Self {
            created_time: milliseconds(created_at),
            deletion_time: String::new(),
            destroyed: false,
        }
    }
}

/// What reads and writes report about their version.
#[derive(Serialize)]
pub(super) struct VersionMetadata {
    pub(super) version: u32,
    #[serde(flatten)]
    pub(super) state: VersionState,
    pub(super) custom_metadata: Option<CustomMetadata>,
}

#[derive(Clone, Copy)]
pub(super) struct SeenPath<'a> {
    pub(super) state: &'a State,
    pub(super) caller: Subject<'a>,
    pub(super) path: &'a KvPath,
}

impl<'a> SeenPath<'a> {
    pub(super) fn sees(self, id: &ResourceId) -> bool {
        is_visible(self.state, self.caller, id)
    }

    /// The visible keys that have a value now.
    pub(super) fn keys(self) -> impl Iterator<Item = (&'a str, &'a ResourceId)> {
        kv::keys(self.state, self.path)
            .map(|(key, id, ..)| (key, id))
            .filter(move |(_, id)| self.sees(id))
    }

    /// The visible variables that have or had a value.
    pub(super) fn variables(self) -> impl Iterator<Item = &'a ResourceId> {
        let all = kv::variables(self.state, self.path).map(|(_, id)| id);
        all.filter(move |id| self.state.secret(id).is_some() && self.sees(id))
    }

    /// Whether the caller may know about keys that have no variable.
    pub(super) fn sees_all_keys(self) -> bool {
        let folder = self.path.folder();
        let on_folder = |privilege: &str| is_allowed(self.state, self.caller, privilege, &folder);
        on_folder("read")
            || kv::may_add_keys(self.state, self.caller, self.path)
            || kv::has_narrow_privileges(self.state, self.path)
                && ["execute", "update"].into_iter().chain(kv::NARROW_PRIVILEGES).any(on_folder)
    }

    /// The history, for a request that reveals a part of it and requires this privilege.
    pub(super) fn history_for(self, privilege: &str) -> Result<Cow<'a, KvHistory>, ApiError> {
        let history = self.history()?;
        let is_permitted = kv::may_inspect(self.state, self.caller, privilege, self.path);
        is_permitted.then_some(history).ok_or(ApiError::FORBIDDEN)
    }

    pub(super) fn history(self) -> Result<Cow<'a, KvHistory>, ApiError> {
        let is_known = self.variables().next().is_some() || self.sees_all_keys();
        kv::history(self.state, self.path).filter(|_| is_known).ok_or(ApiError::NOT_FOUND)
    }

    /// `None` if the value has been deleted or destroyed.
    pub(super) fn record(self, id: &ResourceId, version: Version) -> Option<&'a SecretVersion> {
        self.state.secret(id)?.versions.get(&version).filter(|record| record.is_readable())
    }

    /// Whether a version has been neither deleted nor destroyed as a whole.
    pub(super) fn is_live(self, number: u32) -> bool {
        self.state.kv_lifecycle(self.path).is_none_or(|lifecycle| lifecycle.is_live(number))
    }

    pub(super) fn is_empty_secret(self, number: u32) -> bool {
        self.state.kv_lifecycle(self.path).is_some_and(|one| one.is_empty_secret(number))
    }

    pub(super) fn state_of(self, history: &KvHistory, version: &KvVersion) -> VersionState {
        let (number, lifecycle) = (version.number, self.state.kv_lifecycle(self.path));
        let keys = kv::keys_at(self.state, self.path, history, number);
        let mut keys = keys.filter(|(_, id, _)| self.sees(id)).peekable();
        let mut state = VersionState::readable(version.created_at);
        if keys.peek().is_some() {
            state.destroyed = keys.all(|(_, id, version)| {
                let record = self.state.secret(id).and_then(|one| one.versions.get(&version));
                !record.is_some_and(SecretVersion::is_stored)
            });
        } else if !lifecycle.is_some_and(|one| one.empty.contains(&number)) {
            state.deletion_time.clone_from(&state.created_time);
        }
        if let Some(deleted_at) = lifecycle.and_then(|one| one.deleted.get(&number)) {
            state.deletion_time = milliseconds(*deleted_at);
        }
        state.destroyed |= lifecycle.is_some_and(|one| one.destroyed.contains(&number));
        state
    }

    pub(super) fn metadata_of(self, history: &KvHistory, version: &KvVersion) -> VersionMetadata {
        let (state, custom_metadata) = (self.state_of(history, version), self.custom_metadata());
        VersionMetadata { version: version.number, state, custom_metadata }
    }

    /// `None` if it is empty.
    pub(super) fn custom_metadata(self) -> Option<CustomMetadata> {
        let stored =
            self.state.kv_history(self.path).and_then(|history| history.custom_metadata.clone());
        Some(stored.unwrap_or_else(|| self.imported_metadata())).filter(|all| !all.is_empty())
    }

    /// Annotations can be far larger than what a client may store, so the rest is left out.
    fn imported_metadata(self) -> CustomMetadata {
        let (mut metadata, mut bytes) = (CustomMetadata::new(), 0);
        for (_, id) in kv::variables(self.state, self.path) {
            for (name, annotation) in self.state.annotations(id) {
                let size = name.len() + annotation.value.len();
                if let Some(name) = name.strip_prefix(annotation::VAULT_PREFIX)
                    && !metadata.contains_key(name)
                    && bytes + size <= kv::METADATA_BYTES_MAX
                    && self.sees(id)
                {
                    metadata.insert(name.to_owned(), annotation.value.clone());
                    bytes += size;
                }
            }
        }
        metadata
    }
}
