//! One of every command and event of KV paths, folders and leases.

use conclave_domain::model::command::Command;
use conclave_domain::model::event::Event;
use conclave_domain::model::kv::{
    FolderWrite, KvCommand, KvEvent, KvPath, KvSettings, SettingsChange, VersionAction,
};
use conclave_domain::model::lease::{
    Failure, Lease, LeaseCommand, LeaseEvent, LeaseId, LeaseState, LeaseToken, LoginMethod,
    RevocationReason, Step, TokenId, TokenLogin,
};
use conclave_domain::model::records::{Fingerprint, NewValue, RotatedValue, Sealed, Version};
use conclave_domain::types::time::Timestamp;

use super::id;

const LEASE: LeaseId = LeaseId([1; 16]);
const TOKEN: TokenId = TokenId([2; 16]);
const SETTINGS: KvSettings = KvSettings { max_versions: 5, cas_required: true };
const CHANGE: SettingsChange = SettingsChange { max_versions: Some(5), cas_required: None };

fn path() -> KvPath {
    KvPath(id("variable:secret/app"))
}

pub(super) fn commands() -> impl Iterator<Item = Command> {
    let value = |fingerprint| NewValue { sealed: Sealed(vec![4]), fingerprint };
    let values = [("a".into(), Some(value(Fingerprint([5; 16]).for_json()))), ("b".into(), None)];
    let kv = [
        KvCommand::Write {
            path: path(),
            values: values.into(),
            replace: true,
            check_and_set: Some(3),
            as_version: Some(3),
        },
        KvCommand::SetMetadata(path(), [("team".into(), "shop".into())].into()),
        KvCommand::Purge(path()),
        KvCommand::Delete(path()),
        KvCommand::ChangeVersions(path(), VersionAction::Undelete, [1, 3].into()),
        KvCommand::ChangeMetadata {
            path: path(),
            settings: CHANGE,
            custom: Some([("a".into(), Some("b".into())), ("c".into(), None)].into()),
            is_patch: true,
        },
        KvCommand::Configure(path(), CHANGE),
    ];
    let refused = Failure::Refused { code: "42501".into(), message: "denied".into() };
    let failures = [refused, Failure::Unreachable, Failure::TimedOut, Failure::KeyRotated];
    let steps = [Step::Activate, Step::Expire, Step::Withdraw, Step::Remove, Step::Lose]
        .into_iter()
        .chain(failures.map(Step::Fail));
    let leases = [
        LeaseCommand::Create {
            id: LEASE,
            variable: id("variable:x"),
            cluster: "c".into(),
            token: Some(TOKEN),
            key_check: [3; 8],
        },
        LeaseCommand::Renew { id: LEASE, increment: 60 },
        LeaseCommand::Revoke(vec![LEASE]),
        LeaseCommand::Forget(vec![LEASE]),
        LeaseCommand::Advance(steps.map(|step| (LEASE, step)).collect()),
        LeaseCommand::ExtendToken { token: TOKEN, until: Timestamp(9) },
    ];
    let rotated = RotatedValue {
        expected_version: Version(2),
        value: value(Fingerprint::REMOVED),
        expires_at: Some(Timestamp(9)),
    };
    kv.map(Command::Kv)
        .into_iter()
        .chain(leases.map(|command| Command::Lease { now: Timestamp(8), command }))
        .chain([Command::RotateSecrets([(id("variable:x"), rotated)].into())])
}

fn lease_token() -> LeaseToken {
    LeaseToken {
        parents: vec![TokenId([4; 16])],
        expires_at: Timestamp(9),
        max_expires_at: Some(Timestamp(10)),
        login: TokenLogin {
            method: LoginMethod::Authenticator(Box::new(id("webservice:x"))),
            groups: [id("group:g")].into(),
            has_second_factor: true,
            basis: [5; 8],
        },
    }
}

pub(super) fn lease_for_token() -> Command {
    let command = LeaseCommand::CreateForToken {
        id: LEASE,
        variable: id("variable:x"),
        cluster: "c".into(),
        token: (TOKEN, lease_token()),
        key_check: [3; 8],
    };
    Command::Lease { now: Timestamp(8), command }
}

pub(super) fn token_events() -> [Event; 2] {
    [LeaseEvent::TokenStored(TOKEN, lease_token()), LeaseEvent::TokenRemoved(TOKEN)]
        .map(Event::Lease)
}

pub(super) fn folder_write(description: Option<&str>) -> Command {
    let value = NewValue { sealed: Sealed(vec![4]), fingerprint: Fingerprint([5; 16]) };
    let values = [("a/b".into(), Some(value)), ("c".into(), None)].into();
    let (folder, unchanged) = (id("folder:shop/dev"), [("d".into(), Fingerprint([6; 16]))].into());
    let descriptions = description.map(|text| [("a/b".into(), text.into())].into());
    Command::WriteFolder(FolderWrite { folder, values, overwrite: true, unchanged }, descriptions)
}

pub(super) fn events() -> [Event; 12] {
    let lease = Lease {
        variable: id("variable:data/dynamic/db/rw"),
        issuer: "shop".into(),
        database_role: "rw".into(),
        holder: id("host:h"),
        groups: vec![id("group:g")],
        token: Some(TokenId([2; 16])),
        username: "cv_user".into(),
        key_check: [3; 8],
        issued_at: Timestamp(4),
        renewed_at: Some(Timestamp(5)),
        expires_at: Timestamp(6),
        max_expires_at: Timestamp(7),
        state: LeaseState::Revoking { since: Timestamp(8), reason: RevocationReason::Unauthorized },
    };
    [
        Event::Kv(KvEvent::Written(path(), 3)),
        Event::Kv(KvEvent::MetadataSet(path(), [("team".into(), "shop".into())].into())),
        Event::Kv(KvEvent::Purged(path())),
        Event::Kv(KvEvent::WrittenEmpty(path())),
        Event::Kv(KvEvent::VersionsChanged(path(), VersionAction::Destroy, [1, 3].into())),
        Event::Kv(KvEvent::SettingsSet(path(), SETTINGS)),
        Event::Kv(KvEvent::Configured(id("policy:secret"), SETTINGS)),
        Event::Lease(LeaseEvent::Changed(LEASE, Box::new(lease))),
        Event::Lease(LeaseEvent::Removed(LEASE)),
        Event::Lease(LeaseEvent::TokenExtended(TOKEN, Timestamp(9))),
        Event::Lease(LeaseEvent::TokenExpired(TOKEN)),
        Event::Lease(LeaseEvent::TokenCounted(TOKEN, id("host:app"))),
    ]
}
