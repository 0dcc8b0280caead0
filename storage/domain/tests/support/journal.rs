//! One of every command and event of the journal.

use conclave_domain::model::journal::{
    Attachment, JournalCommand, JournalEvent, MovedValue, MovedValues, SecretMove, TrashedValue,
};
use conclave_domain::model::records::{
    Availability, Fingerprint, IssuerKey, NewValue, Sealed, Version,
};
use conclave_domain::types::time::LogIndex;

use super::{account, id};

const ENTRY: LogIndex = LogIndex(300);

pub(super) fn commands() -> [JournalCommand; 5] {
    let attachments = [
        Attachment::Value(id("variable:x"), Version(2)),
        Attachment::Credential(id("host:h")),
        Attachment::HostFactoryToken([3; 32]),
        Attachment::Issuer(IssuerKey { account: account("demo"), issuer: "aws".into() }),
        Attachment::Authenticator(id("webservice:w")),
    ];
    let trashed = |attachment| TrashedValue { entry: ENTRY, attachment, sealed: Sealed(vec![4]) };
    [
        JournalCommand::Undo(ENTRY),
        JournalCommand::Destroy(id("variable:x"), Some(Version(2))),
        JournalCommand::DestroyDeleted(id("variable:x"), vec![ENTRY]),
        JournalCommand::Expire { deltas_through: None, trash_through: Some(ENTRY), undo_days: 7 },
        JournalCommand::Reseal(attachments.map(trashed).into()),
    ]
}

pub(super) fn moves() -> [JournalCommand; 2] {
    let value = NewValue { sealed: Sealed(vec![4]), fingerprint: Fingerprint([5; 16]) };
    let moved = MovedValue { read: Fingerprint([6; 16]), value };
    let values = MovedValues::from([(id("variable:a/x"), [(Version(2), moved)].into())]);
    let (from, to) = (id("folder:a"), id("folder:b"));
    let command = SecretMove { from, to, values: values.clone(), empties_folder: true };
    [JournalCommand::Move(Box::new(command)), JournalCommand::UndoMove(ENTRY, values)]
}

pub(super) fn events() -> [JournalEvent; 6] {
    [
        JournalEvent::Undone(account("demo"), ENTRY),
        JournalEvent::Restored(id("variable:x"), Version(2)),
        JournalEvent::Destroyed(id("variable:x"), Version(2)),
        JournalEvent::DeletedDestroyed(id("variable:x"), ENTRY),
        JournalEvent::AvailabilityChanged(id("variable:x"), Version(2), Availability::Deleted),
        JournalEvent::Moved { from: id("variable:x"), to: id("variable:y") },
    ]
}
