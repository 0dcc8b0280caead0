//! The order of a list of resources: the parameter `sort`.

use conclave_api_core::error::ApiError;
use conclave_api_core::wire::query::Query;
use conclave_domain::state::State;
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::Timestamp;

/// An order other than ascending by id, which needs no sorting.
#[derive(Clone, Copy)]
pub(super) enum Order {
    IdDescending,
    Updated,
    UpdatedDescending,
}

impl Order {
    pub(super) fn from_query(query: &Query) -> Result<Option<Self>, ApiError> {
        match query.non_blank("sort") {
            None | Some("id") => Ok(None),
            Some("-id") => Ok(Some(Self::IdDescending)),
            Some("updated") => Ok(Some(Self::Updated)),
            Some("-updated") => Ok(Some(Self::UpdatedDescending)),
            Some(other) => Err(ApiError::InvalidArgument(format!(
                "'sort' must be id, -id, updated or -updated, got {other:?}"
            ))),
        }
    }

    /// The ids must be ascending. Ties then have a fixed order, so pages do not overlap.
    pub(super) fn sort(self, state: &State, ids: &mut [&ResourceId]) {
        if matches!(self, Self::Updated | Self::UpdatedDescending) {
            ids.sort_by_cached_key(|id| updated_at(state, id));
        }
        if matches!(self, Self::IdDescending | Self::UpdatedDescending) {
            ids.reverse();
        }
    }
}

/// When the current value was set, or else when the resource was created.
fn updated_at(state: &State, id: &ResourceId) -> Option<Timestamp> {
    match state.secret(id).and_then(|secret| secret.versions.last_key_value()) {
        Some((_, current)) => Some(current.created_at),
        None => state.resource(id).map(|resource| resource.created_at),
    }
}
