//! Tells records that this member lacks for now from a fault of its storage.

use conclave_common::exit::{Exit, Failure, error_chain};
use conclave_storage::StorageError;

pub(crate) fn exit_of(fault: &StorageError) -> Exit {
    if matches!(fault, StorageError::AuditRecordsMissing { .. }) {
        Exit::Unavailable
    } else {
        Exit::Fault
    }
}

pub(crate) fn unreadable(fault: StorageError) -> Failure {
    if exit_of(&fault) == Exit::Unavailable {
        return Failure::new(Exit::Unavailable, fault);
    }
    Failure::new(Exit::Fault, format!("cannot read the audit chain: {}", error_chain(&fault)))
}
