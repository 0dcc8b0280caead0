//! `GET /public_keys/{account}/{kind}/{id}`: returns the SSH public keys of a user, one on each
//! line. Open to everybody; for an unknown or disabled user the response is an empty list.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::request::secret_value::open_public_key;
use conclave_domain::model::records::Credential;
use conclave_domain::state::State;
use conclave_domain::types::id::{Id, ResourceId, ResourceKind};

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let target = call.id()?;
    let user = call.user();
    let user = if user.is_empty() { "somebody".to_owned() } else { user };
    call.add_audit_event(
        "public-keys",
        "fetch",
        vec![("resource".into(), target.to_string())],
        format!("{user} fetched public keys of {target}"),
        format!("{user} tried to fetch public keys of {target}"),
    );
    let prefix = format!("{}/{}/", target.kind(), target.identifier());
    let version = call.version();
    let view = version.view();
    let below = view.state.resources_with_prefix(target.account(), &prefix);
    let is_disabled = view.state.credential(&target).is_some_and(Credential::is_disabled);
    let mut lines = Vec::new();
    for (id, _) in below.filter(|(id, _)| id.kind() == ResourceKind::PublicKey) {
        if is_disabled || holder(view.state, id).is_some_and(Credential::is_disabled) {
            continue;
        }
        let key = open_public_key(&view, &*call.services.cipher()?, id)?;
        lines.extend(key.map(|key| String::from_utf8_lossy(key.expose_secret()).trim().to_owned()));
    }
    Ok(ApiResponse::text(lines.join("\n") + "\n"))
}

/// The user of a key `user/USER/NAME`. Both parts can contain slashes, so it may not be the requested user.
fn holder<'a>(state: &'a State, key: &ResourceId) -> Option<&'a Credential> {
    let path = key.identifier().strip_prefix("user/")?;
    path.rmatch_indices('/').find_map(|(end, _)| {
        state.credential(&Id::new(key.account().clone(), ResourceKind::User, &path[..end]).ok()?)
    })
}
