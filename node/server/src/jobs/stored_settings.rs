//! Applies the settings that the cluster has stored to this node.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};

use crate::running_node::RunningNode;

pub(super) struct StoredSettings(pub(super) Arc<RunningNode>);

impl Job for StoredSettings {
    // A timer, so that writes do not pay for a round.
    const SPEC: Spec = Spec::new(
        "stored-settings",
        Scope::Member,
        "Upgrade the member, or remove the value with `conclave cluster config unset KEY`.",
    )
    .every(Duration::from_millis(250))
    .problem("setting-ignored");

    fn round(&mut self, _: &Control) -> impl Future<Output = Result<Next, Failure>> + Send {
        let next = self.0.apply_stored_settings().map(|()| {
            let (config, name) = (self.0.config(), &self.0.identity.name);
            match config.ignored_keys().join(", ") {
                keys if keys.is_empty() => Next::Idle,
                keys => {
                    Next::Degraded(format!("Member {name} ignores the stored value of {keys}."))
                }
            }
        });
        std::future::ready(next)
    }
}
