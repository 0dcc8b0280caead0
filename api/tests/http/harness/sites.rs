//! What the promotion of a site does to the state of a test server.

use conclave_api_core::outage::Outage;
use conclave_api_core::timeline::INDEX_GAP;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::site::SiteCommand;

use super::TestServer;

impl TestServer {
    /// Starts the timeline `abababab` from this server's present state, on another server.
    pub(crate) fn promoted_copy(&self) -> Self {
        self.propose(Actor::Node, Command::Sites(SiteCommand::Name("a".into())));
        let copy = Self::new();
        copy.install_snapshot_of(self);
        let mut first = copy.state.applied().unwrap();
        first.index += INDEX_GAP;
        let promote = SiteCommand::Promote { site: "b".into(), timeline: [0xab; 16] };
        copy.propose(Actor::Node, Command::Sites(promote));
        copy.state.advance_applied_mark(first).unwrap();
        copy
    }

    pub(crate) fn install_snapshot_of(&self, other: &Self) {
        let snapshot = other.state.build_snapshot().unwrap();
        let mut import = self.state.import_snapshot(&snapshot.manifest().encode()).unwrap();
        while let Some((file, offset)) = import.next_chunk() {
            let chunk = snapshot.read_chunk(file, offset, 1 << 16).unwrap();
            import.write_chunk(file, offset, &chunk).unwrap();
        }
        self.state.install_snapshot(&import.finish().unwrap()).unwrap();
    }

    pub(crate) fn set_outage(&self, outage: Option<Outage>) {
        *self.consensus.outage.lock().unwrap() = outage;
    }
}
