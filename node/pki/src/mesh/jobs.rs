//! The two jobs of the service mesh that must not wait for the other CAs, or delay them.

#![deny(clippy::disallowed_types)]

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::model::pki::records::CaId;
use conclave_domain::types::time::LogIndex;
use metrics::gauge;
use tokio::sync::watch;

use crate::metrics::{CA_FAILING, CA_KEPT_CERTIFICATES, CA_SECONDS_LEFT, exact};
use crate::port::Node;

/// The shortest time between two notifications of waiting clients.
const WAKE_PAUSE: Duration = Duration::from_millis(50);
/// Only a reload can enable the mesh, and that ends every pause.
const UNTIL_RELOAD: Duration = Duration::from_hours(1);
const VAULT_EVERY: Duration = Duration::from_secs(10);
/// One in this many rounds looks for unused intermediates, which takes a request for each issuer.
const CLEANUP_EVERY_ROUNDS: u32 = 360;

/// The last error of a Vault, with the configuration that it was seen in.
pub(crate) type VaultFailure = Option<(LogIndex, String)>;

pub(crate) fn mesh_ca(node: &Node) -> Option<CaId> {
    node.mesh_options().account.map(CaId::mesh)
}

/// The log index of the last change to a CA.
pub(crate) fn changes(node: &Node, ca: &CaId) -> LogIndex {
    let found = node.state().read(|view| {
        view.state.service_cas().ca(ca).map(|ca| ca.modified.max(ca.generations_modified))
    });
    found.unwrap_or_default()
}

/// Wakes the clients that wait for a change of the mesh's roots. A drain or an outage also ends their wait.
pub(crate) struct MeshWatchers {
    pub(crate) node: Arc<Node>,
    pub(crate) seen: u64,
}

impl Job for MeshWatchers {
    const SPEC: Spec = Spec::new("mesh-watchers", Scope::Member, "Restart the member.")
        .on_entry()
        .every(Duration::from_millis(200));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let Some(ca) = mesh_ca(&*self.node) else { return Ok(Next::After(UNTIL_RELOAD)) };
        let applied = control.raft().applied_index();
        self.node.services().publish_ca_index(changes(&*self.node, &ca).0);
        publish_metrics(control, &ca);
        let is_idle = std::mem::replace(&mut self.seen, applied) == applied;
        Ok(if is_idle { Next::Idle } else { Next::After(WAKE_PAUSE) })
    }
}

fn publish_metrics(control: &Control, ca: &CaId) {
    let now = control.now();
    control.state().read(|view| {
        let cas = view.state.service_cas();
        let Some((record, (_, active))) = cas.ca(ca).zip(cas.active_generation(ca)) else { return };
        gauge!(CA_SECONDS_LEFT, "ca" => ca.name.clone())
            .set(exact(active.material.not_after.seconds() - now.seconds()));
        gauge!(CA_KEPT_CERTIFICATES, "ca" => ca.name.clone()).set(exact(cas.leaf_count(ca)));
        gauge!(CA_FAILING, "ca" => ca.name.clone()).set(exact(u8::from(record.failure.is_some())));
    });
}

/// Renews the token and the intermediate of a Vault that signs for the mesh.
pub(crate) struct MeshVault {
    pub(crate) node: Arc<Node>,
    pub(crate) mesh: Arc<super::change::Mesh>,
    pub(crate) failure: watch::Sender<VaultFailure>,
    pub(crate) rounds: u32,
}

impl Drop for MeshVault {
    fn drop(&mut self) {
        self.failure.send_replace(None);
    }
}

impl Job for MeshVault {
    const SPEC: Spec = Spec::new(
        "mesh-vault",
        Scope::WritingLeader,
        "Run `conclave cert mesh status` to see the error, and check the Vault.",
    )
    .external()
    .every(VAULT_EVERY)
    .retry(VAULT_EVERY, VAULT_EVERY);

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let node = &*self.node;
        let exists =
            |ca: &CaId| control.state().read(|view| view.state.service_cas().ca(ca).is_some());
        let Some(ca) = mesh_ca(node).filter(|ca| node.cipher().is_some() && exists(ca)) else {
            return Ok(Next::Idle);
        };
        let cleans_up = self.rounds == 0;
        self.rounds = (self.rounds + 1) % CLEANUP_EVERY_ROUNDS;
        let error = self.mesh.maintain_vault(node, &ca, cleans_up).await.err();
        let failure = error.as_ref().map(|error| (changes(node, &ca), error.to_string()));
        self.failure.send_replace(failure);
        error.map_or(Ok(Next::Idle), |_| {
            Err(Failure::new(
                Exit::Failed,
                "the Vault that signs for the service mesh cannot be used",
            ))
        })
    }
}
