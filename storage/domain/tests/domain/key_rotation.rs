//! Tests of the rules that the log enforces for key rotation.

use conclave_domain::apply::apply_in_memory;
use conclave_domain::journal::MemoryArchive;
use conclave_domain::model::audit::{AuditCheckpoint, AuditTexts};
use conclave_domain::model::command::{Actor, Command, Envelope};
use conclave_domain::model::effect::Row;
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::keys::{KeyCommand, RootKeyEnvelope, RootRotation};
use conclave_domain::model::records::{
    ClusterMember, Digest, JoinToken, MemberRole, NewApiKey, RequestId, Sealed, SigningKey,
    WrappedKeyring,
};
use conclave_domain::state::State;
use conclave_domain::types::id::AccountName;
use conclave_domain::types::time::{LogIndex, Timestamp};

use crate::founding::state_at_level;

const OLD_AUDIT_KEY: [u8; 32] = [7; 32];

struct Log {
    state: State,
    archive: MemoryArchive,
    index: u8,
}

impl Log {
    /// Members 1 and 2, the accounts `a` and `b`, and an unused join token.
    fn new() -> Self {
        let mut log =
            Self { state: state_at_level(NEWEST), archive: MemoryArchive::default(), index: 0 };
        assert!(log.accepts(Command::InstallKeyring { keyring: keyring(1) }));
        let role = MemberRole::Voter;
        for id in [1, 2] {
            let member = ClusterMember {
                name: format!("n{id}"),
                role,
                node_key: [id; 32],
                peer_address: String::new(),
                api_url: String::new(),
            };
            log.state.put(&Row::Member(id.into(), member));
        }
        for name in ["a", "b"] {
            let (account, signing_key) = signing_key(name, "old");
            let admin_key = NewApiKey { sealed: Sealed(vec![1]), digest: Digest([1; 32]) };
            assert!(log.accepts(Command::CreateAccount { account, signing_key, admin_key }));
        }
        let token =
            JoinToken { name: "n3".to_owned(), role, expires_at: Timestamp(9), cidr: Vec::new() };
        assert!(log.accepts(Command::IssueJoinToken { digest: Digest([3; 32]), token }));
        log
    }

    fn accepts(&mut self, body: Command) -> bool {
        self.index += 1;
        let envelope = Envelope {
            request_id: RequestId([self.index; 16]),
            actor: Actor::Node,
            at: Timestamp(1),
            client_ip: String::new(),
            body,
        };
        apply_in_memory(&mut self.state, &mut self.archive, LogIndex(self.index.into()), &envelope)
            .reply
            .is_ok()
    }
}

fn keyring(generation: u32) -> WrappedKeyring {
    WrappedKeyring { generation, wrapped: Sealed(vec![1]) }
}

fn signing_key(account: &str, version: &str) -> (AccountName, SigningKey) {
    let key = SigningKey {
        id: format!("{account}-{version}"),
        public: vec![1],
        private: Sealed(vec![2]),
    };
    (AccountName::new(account).unwrap(), key)
}

fn rotate_all(generation: u32, recipients: &[u8], accounts: &[&str]) -> Command {
    let envelope = |id: &u8| RootKeyEnvelope { node_key: [*id; 32], sealed: Sealed(vec![1]) };
    let root = RootRotation {
        keyring: keyring(generation),
        envelopes: recipients.iter().map(envelope).collect(),
        previous: Sealed(vec![1]),
        previous_audit_key: OLD_AUDIT_KEY,
    };
    let signing_keys =
        accounts.iter().map(|name| signing_key(name, &generation.to_string())).collect();
    Command::Keys(KeyCommand::RotateAll { root, signing_keys, exposed: [].into() })
}

#[test]
fn rotation_must_match_the_current_members_accounts_and_keyring() {
    let mut log = Log::new();
    for outdated in [
        rotate_all(2, &[1], &["a", "b"]),
        rotate_all(2, &[1, 2, 3], &["a", "b"]),
        rotate_all(2, &[1, 2], &["a"]),
        rotate_all(2, &[1, 2], &["a", "b", "c"]),
        rotate_all(1, &[1, 2], &["a", "b"]),
    ] {
        assert!(!log.accepts(outdated.clone()), "{outdated:?}");
        assert!(log.state.root_keys().is_none());
    }
    assert!(log.accepts(rotate_all(2, &[1, 2], &["a", "b"])));
    assert!(log.state.account_by_key_id("a-old").is_none());
    assert!(log.state.account_by_key_id("a-2").is_some());
    assert_eq!(log.state.join_tokens().count(), 0);
}

#[test]
fn commands_prepared_before_a_rotation_are_rejected() {
    let mut log = Log::new();
    assert!(log.accepts(rotate_all(2, &[1, 2], &["a", "b"])));
    let compromise = log.state.compromise().unwrap().index;
    assert!(log.accepts(rotate_all(3, &[1, 2], &["a", "b"])));
    assert!(!log.accepts(Command::Keys(KeyCommand::CompleteRecovery { compromise })));
    assert!(!log.accepts(Command::InstallKeyring { keyring: keyring(3) }));
    for (generation, is_accepted) in [(2, false), (3, true)] {
        let (account, mut key) = signing_key("a", "late");
        key.private = Sealed(vec![1, 0, 0, 0, generation]);
        assert_eq!(
            log.accepts(Command::Keys(KeyCommand::RotateSigningKeys(vec![(account, key)]))),
            is_accepted
        );
    }

    let texts = AuditTexts::uncompressed(&["{}"]);
    assert!(log.accepts(Command::ChainAudit { node: 1, first: 1, lost: 0, texts }));
    let hash = log.state.audit_head().hash;
    let signed_by = |key| Command::CheckpointAudit {
        checkpoint: AuditCheckpoint { number: 1, hash, at: Timestamp(1), key, signature: [0; 64] },
    };
    assert!(!log.accepts(signed_by(OLD_AUDIT_KEY)));
    assert!(log.accepts(signed_by([8; 32])));
}
