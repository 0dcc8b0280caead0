//! What the URL of a key-value request refers to.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::request::route_info::Access;
use conclave_api_types::vault::NO_MOUNT;
use conclave_domain::model::kv::{KvPath, VersionAction};
use conclave_domain::rules::kv::{self, BUILT_IN_MOUNT, MountVersion};
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, ResourceId};
use serde::Serialize;

use crate::routes::vault::body::{Frame, note_wrapping, refused};
use crate::routes::vault::coverage::unserved;
use crate::routes::vault::resolve::{Engine, Mounted, resolve};

/// A path with more variables below it is examined as a scan.
const SMALL_VARIABLES_MAX: usize = 256;
const NO_ENDPOINT: &str =
    "invalid path for a version 2 mount; use MOUNT/data/PATH or MOUNT/metadata/PATH";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Endpoint {
    /// `MOUNT/PATH` in version 1.
    Unversioned,
    /// `MOUNT/data/PATH` in version 2.
    Data,
    /// `MOUNT/metadata/PATH` in version 2.
    Metadata,
    /// `MOUNT/subkeys/PATH` in version 2.
    Subkeys,
    /// `MOUNT/delete/PATH`, `MOUNT/undelete/PATH` and `MOUNT/destroy/PATH` in version 2.
    Versions(VersionAction),
    /// `MOUNT/config` in version 2.
    Config,
}

pub(super) struct Target {
    pub(super) endpoint: Endpoint,
    pub(super) mount: KvPath,
    pub(super) deletes_like_vault: bool,
    /// What the IDs of the variables begin with; it is empty or ends with a slash.
    pub(super) prefix: String,
    /// `None` at the top of a mount, which can only be listed.
    path: Option<KvPath>,
}

impl Target {
    pub(super) fn of(call: &mut RequestContext) -> Result<Self, ApiError> {
        note_wrapping(call);
        let view = call.version();
        let (account, url) = (call.account()?, checked_path(call)?);
        let Some(Mounted { name, engine: Engine::Kv(version) }) =
            resolve(view.view().state, account, url)
        else {
            return Err(unserved(call, NO_MOUNT));
        };
        let rest = url[name.len()..].trim_start_matches('/');
        let mount = KvPath::new(account, name)?;
        let deletes_like_vault = kv::deletes_like_vault(view.view().state, &mount);
        let (endpoint, rest) = match version {
            MountVersion::V1 => (Endpoint::Unversioned, rest),
            MountVersion::V2 => match split_endpoint(rest, deletes_like_vault)? {
                Some(found) => found,
                None => return Err(unserved(call, NO_ENDPOINT)),
            },
        };
        let is_write = call.route.access == Access::Write;
        if is_write && name == BUILT_IN_MOUNT {
            return Err(ApiError::MethodNotAllowed(format!(
                "the mount {name} is read-only; use `conclave secret set`, or add the annotation kv/version to a policy"
            )));
        }
        if is_write && rest.is_empty() && endpoint != Endpoint::Config {
            return Err(refused("missing path; specify a path within the mount"));
        }
        let top = if name == BUILT_IN_MOUNT { "" } else { name };
        let parts = [top, rest].into_iter().filter(|part| !part.is_empty());
        let prefix: String = parts.flat_map(|part| [part, "/"]).collect();
        let path = (!rest.is_empty()).then(|| KvPath::new(account, prefix.trim_end_matches('/')));
        Ok(Self { endpoint, mount, deletes_like_vault, prefix, path: path.transpose()? })
    }

    pub(super) fn is_small(&self, call: &mut RequestContext) -> Result<bool, ApiError> {
        call.with_view(|view, _| {
            let mut below = descendants(view.state, self.mount.account(), &self.prefix);
            Ok(below.nth(SMALL_VARIABLES_MAX).is_none())
        })
    }

    pub(super) fn path(&self) -> Result<&KvPath, ApiError> {
        self.path.as_ref().ok_or(ApiError::NOT_FOUND)
    }
}

/// The path below `/v1`. The router has dropped empty segments, which often stand for an unset shell variable. A read
/// may begin with one, as the paths in workflows of GitHub Actions do.
fn checked_path(call: &RequestContext) -> Result<&str, ApiError> {
    let path = call.params.identifier.as_deref().unwrap_or_default().trim_end_matches('/');
    let sent = call.path.trim_matches('/');
    let below = sent.strip_prefix("v1//").filter(|_| call.route.access != Access::Write);
    if below.unwrap_or(sent).contains("//")
        || path.split('/').any(|segment| matches!(segment, "" | "." | ".."))
    {
        return Err(refused(
            "the path contains a segment that is empty, \".\" or \"..\"; remove that segment",
        ));
    }
    Ok(path)
}

/// `None` if the path names no endpoint.
fn split_endpoint(
    path: &str,
    deletes_like_vault: bool,
) -> Result<Option<(Endpoint, &str)>, ApiError> {
    let (endpoint, rest) = path.split_once('/').unwrap_or((path, ""));
    let (action, alternative) = match endpoint {
        "data" => return Ok(Some((Endpoint::Data, rest))),
        "metadata" => return Ok(Some((Endpoint::Metadata, rest))),
        "subkeys" => return Ok(Some((Endpoint::Subkeys, rest))),
        "config" if rest.is_empty() => return Ok(Some((Endpoint::Config, rest))),
        "delete" => (VersionAction::Delete, "`vault kv delete` without -versions"),
        "undelete" => (VersionAction::Undelete, "`vault kv rollback`"),
        "destroy" => {
            (VersionAction::Destroy, "`vault kv metadata delete` or `conclave secret destroy`")
        }
        _ => return Ok(None),
    };
    if deletes_like_vault {
        return Ok(Some((Endpoint::Versions(action), rest)));
    }
    Err(unsupported(
        &format!("in this mount, the {endpoint} endpoint"),
        &format!("add the annotation kv/deletion: vault to its policy, or use {alternative}"),
    ))
}

pub(super) fn unsupported(what: &str, remedy: &str) -> ApiError {
    ApiError::MethodNotAllowed(format!("{what} is not supported; {remedy} instead"))
}

/// The variables at any depth below a prefix, each with the rest of its ID.
pub(super) fn descendants<'a>(
    state: &'a State,
    account: &'a AccountName,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a str, &'a ResourceId)> {
    state
        .variables_from(account, prefix)
        .map_while(move |id| Some((id.identifier().strip_prefix(prefix)?, id)))
}

/// It has no lease duration, for which consul-template would sleep.
pub(super) fn response(call: &RequestContext, data: &impl Serialize) -> ApiResponse {
    response_with_lease(call, data, 0)
}

/// Tells clients after how many seconds to read the secret again.
pub(super) fn response_with_lease(
    call: &RequestContext,
    data: &impl Serialize,
    lease_duration: u64,
) -> ApiResponse {
    Frame { mount_type: "kv", lease_duration, ..Frame::default() }.around(call, data)
}
