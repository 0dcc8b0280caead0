//! A state with one member, for tests of the audit chain.

use conclave_domain::model::command::{Actor, Command, Envelope, codec};
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::outcome;
use conclave_domain::model::records::{ClusterMember, MemberRole, RequestId};
use conclave_domain::types::time::Timestamp;
use conclave_storage::{CommittedEntry, Datadir, EntryKind, FailPoints, StateStore};

pub(crate) struct TestState {
    pub(crate) store: StateStore,
    pub(crate) dir: tempfile::TempDir,
    index: u64,
}

impl TestState {
    pub(crate) fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let data = Datadir::open(&dir.path().join("data"), FailPoints::new()).unwrap();
        let mut state = Self { store: StateStore::open(&data).unwrap(), dir, index: 0 };
        let member = ClusterMember {
            name: "n1".to_owned(),
            role: MemberRole::Voter,
            node_key: [1; 32],
            peer_address: "127.0.0.1:1".to_owned(),
            api_url: "https://localhost:1".to_owned(),
        };
        state.propose(Command::AdmitMember { token: None, member });
        state.propose(Command::RaiseLevel { level: NEWEST });
        state
    }

    pub(crate) fn propose(&mut self, body: Command) {
        self.index += 1;
        let mut id = [0; 16];
        id[..8].copy_from_slice(&self.index.to_be_bytes());
        let (request_id, client_ip) = (RequestId(id), String::new());
        let at = Timestamp(1_700_000_000_000);
        let envelope = Envelope { request_id, actor: Actor::Node, at, client_ip, body };
        let kind = EntryKind::Command(codec::encode(&envelope).into());
        let entry = CommittedEntry { index: self.index, log_id: bytes::Bytes::new(), kind };
        outcome::codec::decode(&self.store.apply(&[entry]).unwrap()[0]).unwrap().unwrap();
    }
}
