//! Opens the cipher as soon as the state has the keyring, and again whenever the keyring changes.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use tokio::time::sleep;

use crate::running_node::RunningNode;

/// How often to check while there is no keyring.
const WHILE_SEALED: Duration = Duration::from_millis(20);
/// How often to check for a new keyring.
const WHILE_OPEN: Duration = Duration::from_secs(1);

/// Runs until the keyring cannot be opened, which means that the node has a wrong root key.
pub async fn open_cipher(node: Arc<RunningNode>) -> Failure {
    loop {
        match node.core.open_cipher() {
            Ok(true) => sleep(WHILE_OPEN).await,
            Ok(false) => sleep(WHILE_SEALED).await,
            Err(failure) => return failure,
        }
    }
}
