//! Reads the variables of folders from one view. Every value that it opens gets an audit record, even if the request
//! then fails: an error can also reveal whether two values are equal.

use std::collections::BTreeMap;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::{Cipher, Secret, View};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::secret_value::open_value;
use conclave_api_core::settings::Settings;
use conclave_domain::access::rbac::{self, Permit, Subject};
use conclave_domain::model::records::{SecretVersion, Version};
use conclave_domain::rules::kv::KEYS_MAX;
use conclave_domain::state::State;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::ResourceId;

use super::audit::{self, Activity, REFUSED_MAX};
use super::names::{display, listed, quoted, relative};
use crate::dynamic::variable::is_dynamic;

/// Most keys of a folder that one request reads. They come from one view, and each gets an audit record.
pub(crate) const READ_KEYS_MAX: usize = 20_000;
/// Most bytes of all values that one request opens.
const OPENED_BYTES_MAX: usize = 32 << 20;

pub(super) struct Value {
    pub(super) bytes: Secret,
    /// Whether Vault's clients see a number, a Boolean or a nested value instead of a string.
    pub(super) is_json: bool,
}

/// The values of several variables by name, and warnings about the variables that have none.
pub(super) struct Values {
    pub(super) by_name: BTreeMap<String, Value>,
    pub(super) warnings: Vec<String>,
}

pub(super) struct Reader<'a> {
    pub(super) state: &'a State,
    pub(super) caller: Subject<'a>,
    pub(super) budget: Budget<'a>,
    pub(super) cipher: &'a Cipher,
    view: &'a View<'a>,
    settings: &'a Settings,
    opened_bytes: usize,
    activities: Vec<(Activity, ResourceId)>,
}

/// Runs `work` on the request's view. The caller must hold a place among the scans.
pub(super) fn read<R>(
    call: &mut RequestContext,
    work: impl FnOnce(&mut Reader<'_>) -> Result<R, ApiError>,
) -> Result<R, ApiError> {
    let (cipher, settings) = (call.services.cipher()?, call.services.settings());
    let (outcome, activities) = call.with_budget(|view, caller, budget| {
        let mut reader = Reader {
            state: view.state,
            caller: caller.as_subject(),
            budget,
            cipher: &cipher,
            view,
            settings: &settings,
            opened_bytes: 0,
            activities: Vec::new(),
        };
        let outcome = work(&mut reader);
        Ok((outcome, reader.activities))
    })?;
    for (activity, id) in activities {
        audit::add_event(call, activity, &id);
    }
    outcome
}

pub(super) fn check_read_count(folder: &ResourceId, count: usize) -> Result<(), ApiError> {
    if count <= READ_KEYS_MAX {
        return Ok(());
    }
    Err(ApiError::Unprocessable(format!(
        "the folder {} contains more than {READ_KEYS_MAX} secrets; specify one of its subfolders, or \
         move some of its secrets to another folder",
        display(folder)
    )))
}

impl<'a> Reader<'a> {
    pub(super) fn record(&mut self, activity: Activity, id: &ResourceId) {
        self.activities.push((activity, id.clone()));
    }

    pub(super) fn is_visible(&self, id: &ResourceId) -> bool {
        rbac::is_visible(self.state, self.caller, id)
    }

    pub(super) fn is_allowed(&self, privilege: &str, id: &ResourceId) -> bool {
        rbac::is_allowed(self.state, self.caller, privilege, id)
    }

    pub(super) fn is_dynamic(&self, id: &ResourceId) -> bool {
        is_dynamic(self.settings, self.state, id)
    }

    /// The current version, if it has a value.
    pub(super) fn current(&self, id: &ResourceId) -> Option<(Version, &'a SecretVersion)> {
        let (version, record) = self.state.secret(id)?.versions.last_key_value()?;
        record.has_value().then_some((*version, record))
    }

    /// `None` if the variable has no value, or the caller may not read it.
    pub(super) fn permit_to_open(&self, id: &ResourceId) -> Option<Permit> {
        self.current(id)?;
        rbac::authorize(self.state, self.caller, "execute", id).ok()
    }

    /// The visible variables in a folder and its subfolders, by their relative names, for one atomic change.
    pub(super) fn keys_in(
        &self,
        folder: &ResourceId,
    ) -> Result<Vec<(&'a str, &'a ResourceId)>, ApiError> {
        let keys = self.first_keys(folder, KEYS_MAX + 1)?;
        if keys.len() <= KEYS_MAX {
            return Ok(keys);
        }
        let subfolder = keys.iter().find_map(|(name, _)| name.split_once('/'));
        let subfolders = subfolder.map(|(name, _)| {
            let example = quoted(&format!("{}/{name}/", folder.identifier()));
            format!("specify one subfolder at a time, such as {example}, or ")
        });
        Err(ApiError::Unprocessable(format!(
            "the folder {} contains more than {KEYS_MAX} secrets, which is the limit for one atomic \
             change; {}name its secrets individually, or select up to {KEYS_MAX} of them in the console",
            display(folder),
            subfolders.unwrap_or_default()
        )))
    }

    /// The same variables, for a request that only reads them.
    pub(super) fn keys_to_read(
        &self,
        folder: &ResourceId,
    ) -> Result<Vec<(&'a str, &'a ResourceId)>, ApiError> {
        let keys = self.first_keys(folder, READ_KEYS_MAX + 1)?;
        check_read_count(folder, keys.len())?;
        Ok(keys)
    }

    fn first_keys(
        &self,
        folder: &ResourceId,
        count: usize,
    ) -> Result<Vec<(&'a str, &'a ResourceId)>, ApiError> {
        let mut keys = Vec::new();
        for (id, _) in self.state.variables_in(folder) {
            self.budget.check()?;
            keys.extend(
                relative(folder, id).filter(|_| self.is_visible(id)).map(|name| (name, id)),
            );
            if keys.len() == count {
                break;
            }
        }
        Ok(keys)
    }

    pub(super) fn open(&mut self, permit: &Permit, activity: Activity) -> Result<Value, ApiError> {
        self.budget.check()?;
        let id = permit.resource();
        self.record(activity, id);
        let bytes = open_value(self.view, self.cipher, permit, None)?;
        let bytes = bytes.ok_or_else(|| ApiError::secret_missing(id))?;
        self.opened_bytes += bytes.len();
        if self.opened_bytes > OPENED_BYTES_MAX {
            return Err(ApiError::Unprocessable(format!(
                "the request reads more than {} MiB of values; specify a subfolder or fewer keys",
                OPENED_BYTES_MAX >> 20
            )));
        }
        Ok(Value { bytes, is_json: self.current(id).is_some_and(|(_, record)| record.is_json()) })
    }

    /// All values in a folder and its subfolders. A mistyped path must not look like an empty folder.
    pub(super) fn open_folder(
        &mut self,
        folder: &ResourceId,
        activity: Activity,
    ) -> Result<Values, ApiError> {
        let keys = self.keys_in(folder)?;
        if keys.is_empty() {
            return Err(ApiError::not_found(folder));
        }
        self.open_all(&keys, activity)
    }

    /// The values of visible variables, each under the name beside it. It fails unless all of them are readable.
    pub(super) fn open_all(
        &mut self,
        keys: &[(&str, &ResourceId)],
        activity: Activity,
    ) -> Result<Values, ApiError> {
        let (mut permits, mut forbidden) = (Vec::new(), Vec::new());
        let (mut dynamic, mut unset) = (Vec::new(), Vec::new());
        for &(name, id) in keys {
            if self.is_dynamic(id) {
                dynamic.push(id.identifier());
            } else if self.current(id).is_none() {
                unset.push(id.identifier());
            } else if let Some(permit) = self.permit_to_open(id) {
                permits.push((name, permit));
            } else {
                forbidden.push(id);
            }
        }
        if let Some(names) = listed(forbidden.iter().map(|id| id.identifier())) {
            for id in forbidden.iter().take(REFUSED_MAX) {
                self.record(activity, id);
            }
            return Err(ApiError::MissingPrivilege(format!(
                "you do not have the execute privilege on {names}; ask an administrator for access"
            )));
        }
        let mut by_name = BTreeMap::new();
        for (name, permit) in permits {
            by_name.insert(name.to_owned(), self.open(&permit, activity)?);
        }
        let warnings = [
            listed(dynamic).map(|names| format!("dynamic secrets are omitted: {names}")),
            listed(unset).map(|names| format!("variables without a value are omitted: {names}")),
        ];
        Ok(Values { by_name, warnings: warnings.into_iter().flatten().collect() })
    }
}
