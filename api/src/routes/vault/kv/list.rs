//! Lists the paths in which the caller can see a key, and those that exist without one.
//!
//! In a mount with narrow privileges, seeing a key is not enough. There, `list` on a directory shows all of its
//! entries, as in Vault, and `read` shows the paths to which it applies.

use std::collections::BTreeSet;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::access::rbac::{is_allowed, is_visible};
use conclave_domain::model::kv::KvPath;
use conclave_domain::rules::kv::{self, has_value};
use http::StatusCode;
use serde_json::json;

use super::target::{Endpoint, Target, descendants, response};
use super::versions::SeenPath;

pub(super) async fn show(
    call: &mut RequestContext,
    target: &Target,
) -> Result<ApiResponse, ApiError> {
    let prefix = target.prefix.as_str();
    let (user, account, path) = (call.user(), call.account()?.clone(), call.path.clone());
    let (did, tried) = (format!("{user} listed {path}"), format!("{user} tried to list {path}"));
    call.add_audit_event("list", "list", vec![("path".into(), path)], did, tried);
    let data = call.scan(|view, caller, budget| {
        let (state, caller) = (view.state, caller.as_subject());
        let is_narrow = kv::has_narrow_privileges(state, &target.mount);
        let shows_all = is_narrow
            && KvPath::new(&account, prefix.trim_end_matches('/'))
                .is_ok_and(|directory| is_allowed(state, caller, "list", &directory.folder()));
        let (mut names, mut withholds) = (BTreeSet::<String>::new(), false);
        for (rest, id) in descendants(state, &account, prefix) {
            budget.check()?;
            let Some((child, below)) = rest.split_once('/') else { continue };
            let name = if below.contains('/') { &rest[..=child.len()] } else { child };
            // A client that walks the tree would never get past an empty name.
            if !child.is_empty()
                && !names.contains(name)
                && (shows_all || is_visible(state, caller, id))
                && has_value(state, id)
            {
                if shows_all || !is_narrow || is_allowed(state, caller, "read", id) {
                    names.insert(name.to_owned());
                } else {
                    withholds = true;
                }
            }
        }
        if target.endpoint == Endpoint::Metadata {
            let branch = KvPath::new(&account, prefix.trim_end_matches('/'))?;
            for path in state.kv_paths_in(&branch.0) {
                budget.check()?;
                let Some(rest) = path.as_str().strip_prefix(prefix) else { continue };
                let name = rest.split_inclusive('/').next().unwrap_or("/");
                let seen = SeenPath { state, caller, path };
                if name != "/"
                    && !names.contains(name)
                    && (shows_all
                        || seen.history_for("read").is_ok_and(|history| {
                            target.deletes_like_vault
                                || seen.is_empty_secret(history.current_version())
                        }))
                {
                    names.insert(name.to_owned());
                }
            }
        }
        if names.is_empty() {
            return Err(if withholds { ApiError::FORBIDDEN } else { ApiError::NOT_FOUND });
        }
        Ok(json!({ "keys": names }))
    });
    let data = data.await;
    let is_empty = data.as_ref().is_err_and(|error| error.status() == StatusCode::NOT_FOUND);
    // A writer has no other way to learn that a mount is empty, so this is not audited as a failure.
    if is_empty && may_fill(call, prefix)? {
        return Ok(ApiResponse::json(&json!({ "errors": [] })).status(StatusCode::NOT_FOUND));
    }
    Ok(response(call, &data?))
}

/// Whether the prefix is that of a whole mount to which the caller may add secrets.
fn may_fill(call: &mut RequestContext, prefix: &str) -> Result<bool, ApiError> {
    let Ok(path) = KvPath::new(call.account()?, prefix.trim_end_matches('/')) else {
        return Ok(false);
    };
    call.with_view(|view, caller| {
        let mount = kv::mount(view.state, path.account(), path.as_str());
        Ok(mount.is_some_and(|mount| mount.name == path.as_str())
            && kv::may_add_keys(view.state, caller.as_subject(), &path))
    })
}
