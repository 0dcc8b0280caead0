//! What an edge tells a client that asks for something that only the cluster has.

use conclave_domain::access::rbac::{is_allowed, is_allowed_throughout};
use conclave_domain::types::id::ResourceId;

use crate::error::ApiError;
use crate::request::context::RequestContext;
use crate::services::Services;

impl Services {
    /// Whether this node is an edge.
    pub fn is_edge(&self) -> bool {
        self.settings().edge.is_some()
    }

    /// The refusal of something that an edge does not do, such as "logins of users".
    pub fn not_at_edge(&self, what: &str) -> ApiError {
        let cluster = self.voters_url().unwrap_or_default();
        ApiError::MethodNotAllowed(format!(
            "this server is an edge, which does not serve {what}; use the cluster at {cluster}"
        ))
    }
}

impl RequestContext {
    /// On an edge, refuses a folder unless the edge has all of its keys and, if asked for, all of its subfolders. A
    /// client would take a missing key for a deleted one.
    pub fn require_whole(
        &mut self,
        folder: &ResourceId,
        with_subfolders: bool,
    ) -> Result<(), ApiError> {
        let settings = self.services.settings();
        let Some(edge) = &settings.edge else { return Ok(()) };
        let version = self.version();
        let is_whole = if with_subfolders {
            is_allowed_throughout(version.view().state, edge.into(), "execute", folder)
        } else {
            is_allowed(version.view().state, edge, "execute", folder)
        };
        is_whole.then_some(()).ok_or(ApiError::FORBIDDEN)
    }
}
