//! `GET /folders/{account}/{path}`: lists the variables and subfolders that the caller can see. It skips over the
//! contents of subfolders, so their size does not matter.

use std::collections::BTreeSet;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time;
use conclave_api_types::folders::{Folder, FolderKey};
use conclave_domain::access::{folder, rbac};
use conclave_domain::model::feature_level;
use conclave_domain::rules::folder_write;
use conclave_domain::types::id::{Id, ResourceId, ResourceKind, RoleId};

use super::audit::{self, Activity};
use super::names::{folder_in_url, relative};
use super::reader::{self, Reader};

const PAGE_KEYS_MAX: u32 = 1000;
const SUBFOLDERS_MAX: usize = 1000;
/// If none of this many variables of a subfolder is visible, the caller's own resources are searched instead.
const SAMPLE_VARIABLES: usize = 64;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let folder = folder_in_url(call)?;
    audit::add_event(call, Activity::ListFolder, &folder);
    call.require_whole(&folder, false)?;
    let limit = call.number("limit", 0..=PAGE_KEYS_MAX)?.unwrap_or(PAGE_KEYS_MAX) as usize;
    let offset = call.number("offset", 0..=u32::MAX)?.unwrap_or(0) as usize;
    let only = call.query.value("key").map(str::to_owned);
    let search = call.query.value("search").map(str::to_lowercase);
    let mut listing = reader::read(call, |reader| {
        let Contents { mut keys, subfolders } = Contents::of(reader, &folder, only.as_deref())?;
        if let Some(search) = &search {
            keys.retain(|(name, _)| name.to_lowercase().contains(search));
        }
        let page = keys.iter().skip(offset).take(limit);
        Ok(Folder {
            id: folder.to_text(),
            can_create: folder_write::may_create(reader.state, reader.caller, &folder),
            can_share: can_share(reader, &folder),
            keys: page.map(|(name, id)| describe(reader, name, id)).collect(),
            count: keys.len(),
            folders: subfolders.into_iter().take(SUBFOLDERS_MAX + 1).collect(),
        })
    })?;
    if listing.folders.len() > SUBFOLDERS_MAX {
        listing.folders.truncate(SUBFOLDERS_MAX);
        call.warn(format!("only the first {SUBFOLDERS_MAX} subfolders are listed"));
    }
    Ok(ApiResponse::json(&listing))
}

fn describe(reader: &Reader<'_>, name: &str, id: &ResourceId) -> FolderKey {
    let current = reader.current(id);
    let policy = reader.state.resource(id).and_then(|variable| variable.policy.as_ref());
    FolderKey {
        name: name.to_owned(),
        version: current.map(|(version, _)| version.0),
        updated_at: current.map(|(_, record)| time::with_offset(record.created_at)),
        can_read: reader.is_allowed("execute", id),
        can_update: reader.is_allowed("update", id),
        is_dynamic: reader.is_dynamic(id),
        policy: policy.map(Id::to_text),
    }
}

fn can_share(reader: &Reader<'_>, folder: &ResourceId) -> bool {
    let account = folder.account();
    let paths = std::iter::once(folder.clone()).chain(folder::ancestors(folder));
    let mut policies = paths
        .filter_map(|path| Id::new(account.clone(), ResourceKind::Policy, path.identifier()).ok())
        .chain([rbac::root_policy(account)]);
    reader.state.feature_level() >= feature_level::FOLDERS
        && policies.any(|policy| reader.is_allowed("create", &policy))
}

#[derive(Default)]
pub(super) struct Contents<'a> {
    pub(super) keys: Vec<(&'a str, &'a ResourceId)>,
    pub(super) subfolders: BTreeSet<String>,
}

impl<'a> Contents<'a> {
    /// With `only`, just the variable and the subfolder of that name.
    pub(super) fn of(
        reader: &Reader<'a>,
        folder: &ResourceId,
        only: Option<&str>,
    ) -> Result<Self, ApiError> {
        let from = |name: &str| {
            let first = [folder.identifier(), "/", name].concat();
            let following = reader.state.variables_from(folder.account(), &first);
            following.map_while(move |id| Some((relative(folder, id)?, id)))
        };
        let (mut contents, mut candidates) = (Self::default(), Vec::new());
        if let Some(only) = only {
            contents.keys.extend(from(only).next().filter(|(name, _)| *name == only));
            candidates.push(only);
        } else {
            let mut variables = from("");
            while let Some((name, id)) = variables.next() {
                reader.budget.check()?;
                if let Some((subfolder, _)) = name.split_once('/') {
                    candidates.push(subfolder);
                    // `0` is the character after `/`.
                    variables = from(&[subfolder, "0"].concat());
                } else {
                    contents.keys.push((name, id));
                }
            }
        }
        contents.keys.retain(|(_, id)| reader.is_visible(id));
        let mut is_complete = true;
        for subfolder in candidates {
            reader.budget.check()?;
            let prefix = [subfolder, "/"].concat();
            let mut inside = from(&prefix).take_while(|(name, _)| name.starts_with(&prefix));
            if inside.by_ref().take(SAMPLE_VARIABLES).any(|(_, id)| reader.is_visible(id)) {
                contents.subfolders.insert(subfolder.to_owned());
            } else {
                is_complete &= inside.next().is_none();
            }
        }
        if !is_complete {
            contents.add_reachable(reader, folder)?;
        }
        for inner in reader.state.folders_in(folder) {
            reader.budget.check()?;
            let mut privileges =
                folder::PRIVILEGES.iter().chain(&conclave_domain::rules::kv::NARROW_PRIVILEGES);
            if privileges.any(|privilege| reader.is_allowed(privilege, inner)) {
                contents.subfolders.extend(subfolder_of(folder, inner).map(str::to_owned));
            }
        }
        contents.subfolders.retain(|name| {
            !matches!(name.as_str(), "" | "." | "..") && only.is_none_or(|only| only == name)
        });
        Ok(contents)
    }

    /// Adds the subfolders that contain something that the caller owns or has a permit on.
    fn add_reachable(&mut self, reader: &Reader<'_>, folder: &ResourceId) -> Result<(), ApiError> {
        let (state, caller) = (reader.state, reader.caller);
        let own = caller.groups.iter().chain([caller.role]);
        let roles: BTreeSet<RoleId> = own.flat_map(|role| rbac::held_roles(state, role)).collect();
        for role in &roles {
            reader.budget.check()?;
            let permitted =
                state.permissions_of_role(role).into_iter().map(|(key, _)| key.resource);
            for id in permitted.chain(state.owned_resources(role)) {
                self.subfolders.extend(subfolder_of(folder, &id).map(str::to_owned));
            }
        }
        Ok(())
    }
}

/// The direct subfolder of `folder` that is `id` or contains it.
fn subfolder_of<'a>(folder: &ResourceId, id: &'a ResourceId) -> Option<&'a str> {
    let name = relative(folder, id).filter(|_| folder::covers(folder, id))?;
    let first = name.split_once('/').map(|(first, _)| first);
    first.or((id.kind() == ResourceKind::Folder).then_some(name))
}
