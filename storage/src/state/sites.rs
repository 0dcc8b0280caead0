//! What consensus needs to know about sites, so that it does not have to interpret rows or commands.

use std::sync::Arc;

use conclave_domain::model::command::codec;
pub use conclave_domain::model::site::Sites;

use crate::state::StateStore;

impl StateStore {
    /// The sites as of the last applied entry; `None` if the cluster has none.
    pub fn sites(&self) -> Option<Arc<Sites>> {
        self.read(|view| view.state.sites().cloned())
    }
}

/// Whether an encoded command is refused while the other site may be accepting writes.
pub fn needs_site_lease(command: &[u8]) -> bool {
    !codec::decode(command).is_ok_and(|envelope| !envelope.needs_site_lease())
}
