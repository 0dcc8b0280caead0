//! `?editable=true`: the effective policy in a form that can be loaded into the same branch without changing it.

use std::collections::HashMap;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::{Cipher, View};
use conclave_api_core::request::secret_value::open_public_key;
use conclave_domain::access::rbac::Subject;
use conclave_domain::types::id::{ResourceId, ResourceKind};
use conclave_policy::effective::{RenderLimits, RenderedNode, render_body, to_yaml};
use conclave_policy::{LoadMode, LoadRequest, PolicyRules, plan};

pub(super) fn render(
    view: &View<'_>,
    cipher: &Cipher,
    actor: Subject<'_>,
    policy: &ResourceId,
    bounds: RenderLimits,
) -> Result<Vec<RenderedNode>, ApiError> {
    let nodes = render_body(view.state, policy, public_keys(view, cipher, policy)?, bounds)
        .map_err(|exceeded| ApiError::Unprocessable(exceeded.to_string()))?;
    // Several loads can produce a state that no single text describes, such as roles that own each other.
    let text = to_yaml(&nodes);
    let request = LoadRequest {
        policy,
        mode: LoadMode::Replace,
        text: &text,
        actor,
        rules: PolicyRules::default(),
    };
    if plan(view.state, &request).is_ok_and(|plan| plan.changes.is_empty()) {
        return Ok(nodes);
    }
    Err(ApiError::Unprocessable(format!(
        "The current state of {policy} cannot be expressed as a single policy document. Edit the original policy file instead."
    )))
}

/// The public keys that the policy declared, by login.
fn public_keys(
    view: &View<'_>,
    cipher: &Cipher,
    policy: &ResourceId,
) -> Result<HashMap<String, Vec<String>>, ApiError> {
    let mut keys: HashMap<String, Vec<String>> = HashMap::new();
    for id in view.state.declared_by(policy).resources {
        // The identifier is `user/LOGIN/NAME`.
        if id.kind() == ResourceKind::PublicKey
            && let Some(login) = id.identifier().split('/').nth(1)
            && let Some(key) = open_public_key(view, cipher, &id)?
        {
            let key = String::from_utf8_lossy(key.expose_secret()).into_owned();
            keys.entry(login.to_owned()).or_default().push(key);
        }
    }
    Ok(keys)
}
