//! Lets a streamed response close its connection. Ending the body is not enough: the server does not look at the body
//! while the client accepts no data.

use std::sync::{Arc, OnceLock};

use tokio::sync::Notify;

/// An extension of a response. It has no effect on HTTP/2, where other requests share the connection.
#[derive(Debug, Clone, Default)]
pub struct Disconnect(Arc<OnceLock<Arc<Notify>>>);

impl Disconnect {
    pub(super) fn attach(&self, connection: Arc<Notify>) {
        self.0.get_or_init(|| connection);
    }

    /// Closes the connection without sending what is buffered.
    pub fn trigger(&self) {
        if let Some(connection) = self.0.get() {
            connection.notify_one();
        }
    }
}
