//! Lists the paths in which the caller can see a key.

use std::collections::BTreeSet;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::kv::has_value;
use conclave_domain::rbac::is_visible;
use serde_json::json;

use super::target::{descendants, response};

pub(super) async fn show(call: &mut RequestContext, prefix: &str) -> Result<ApiResponse, ApiError> {
    let (user, account, path) = (call.user(), call.account()?.clone(), call.path.clone());
    let (did, tried) = (format!("{user} listed {path}"), format!("{user} tried to list {path}"));
    call.add_audit_event("list", "list", vec![("path".into(), path)], did, tried);
    let data = call.scan(|view, caller, budget| {
        let mut names = BTreeSet::new();
        for (rest, id) in descendants(view.state, &account, prefix) {
            budget.check()?;
            let Some((child, below)) = rest.split_once('/') else { continue };
            let name = if below.contains('/') { &rest[..=child.len()] } else { child };
            // A client that walks the tree would never get past an empty name.
            if !child.is_empty()
                && !names.contains(name)
                && is_visible(view.state, caller.as_subject(), id)
                && has_value(view.state, id)
            {
                names.insert(name);
            }
        }
        if names.is_empty() { Err(ApiError::NOT_FOUND) } else { Ok(json!({ "keys": names })) }
    });
    let data = data.await?;
    Ok(response(call, &data))
}
