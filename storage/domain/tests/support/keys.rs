//! One sample of every command and event of key rotation.

use conclave_domain::access::rbac::admin_role;
use conclave_domain::model::keys::{KeyCommand, KeyEvent, Mark, RootKeyEnvelope, RootRotation};
use conclave_domain::model::records::{Sealed, SigningKey, WrappedKeyring};
use conclave_domain::model::recovery_set::{RecoveryRecord, RecoverySet};
use conclave_domain::types::id::AccountName;
use conclave_domain::types::time::LogIndex;

fn root() -> RootRotation {
    RootRotation {
        keyring: WrappedKeyring { generation: 300, wrapped: Sealed(vec![1, 2]) },
        envelopes: vec![RootKeyEnvelope { node_key: [3; 32], sealed: Sealed(vec![4, 5]) }],
        previous: Sealed(vec![6, 7]),
        previous_audit_key: [8; 32],
    }
}

fn signing_key() -> (AccountName, SigningKey) {
    let key = SigningKey { id: "next".to_owned(), public: vec![1], private: Sealed(vec![2]) };
    (AccountName::new("demo").unwrap(), key)
}

pub(super) fn commands() -> [KeyCommand; 7] {
    let (account, key) = signing_key();
    [
        KeyCommand::RotateRoot(root()),
        KeyCommand::RotateSigningKeys(vec![signing_key()]),
        KeyCommand::RotateAll {
            root: root(),
            signing_keys: vec![signing_key()],
            exposed: [Mark::of(b"a")].into(),
        },
        KeyCommand::CompleteRecovery { compromise: LogIndex(300) },
        KeyCommand::Dismiss { compromise: LogIndex(300), items: [Mark::of(b"b")].into() },
        KeyCommand::RemovePassword(admin_role(&account)),
        KeyCommand::ResetAdmin {
            account,
            api_key: Sealed(vec![9]),
            api_key_digest: [10; 32],
            signing_key: key,
        },
    ]
}

pub(super) fn events() -> [KeyEvent; 6] {
    let (account, key) = signing_key();
    [
        KeyEvent::RootRotated(root()),
        KeyEvent::SigningKeyRotated(account.clone(), key),
        KeyEvent::RecoveryStarted([Mark::of(b"a")].into()),
        KeyEvent::RecoveryCompleted,
        KeyEvent::Dismissed([Mark::of(b"b")].into()),
        KeyEvent::PasswordRemoved(admin_role(&account)),
    ]
}

pub(super) fn recovery_set() -> RecoveryRecord {
    let set = RecoverySet { public_key: [1; 32], threshold: 2, digests: vec![[2; 16], [3; 16]] };
    RecoveryRecord { set, authentication_key: [4; 32] }
}
