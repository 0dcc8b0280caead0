//! A digest of the whole state, to compare nodes.

use std::ops::ControlFlow;

use aws_lc_rs::digest::{Context, SHA256};
use conclave_domain::model::feature_level;

use crate::audit::AuditChain;
use crate::error::StorageError;
use crate::keys::{self, Table};
use crate::snapshot::applied_mark::AppliedMark;
use crate::util::encoding::len_u32;

/// A digest of every row of the state; equal on all nodes at the same index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateHash {
    /// The last entry in it.
    pub index: u64,
    /// SHA-256 over all rows in order.
    pub hash: [u8; 32],
}

/// Digest of every row of every table, including history and applied mark. Members differ in how they store audit
/// records, and may lack some, so the head of the chain stands for them. At older feature levels, each record is hashed.
pub(super) fn hash_state(
    chain: AuditChain<'_>,
    level: u32,
    skips_secret_values: bool,
) -> Result<StateHash, StorageError> {
    let mut context = Context::new(&SHA256);
    let mut index = 0;
    // Scan all keys, so that tables added later are included.
    chain.rows.scan(&[], &[0xff; 1], &mut |key, value| {
        if Table::AUDIT_STORAGE.iter().any(|table| key.starts_with(&[*table as u8]))
            || skips_secret_values && keys::is_secret_value_key(key)
        {
            return Ok(ControlFlow::Continue(()));
        }
        if key == [Table::Mark as u8] {
            // Without the running digest, which describes how the rows came about.
            let mark = AppliedMark::decode(value)?;
            index = mark.index;
            add(&mut context, key);
            add(&mut context, &mark.encode());
            return Ok(ControlFlow::Continue(()));
        }
        // The records take the place of the blocks, which precede the head.
        if key == [Table::AuditHead as u8] && level < feature_level::SEALED_SEGMENTS {
            add_audit_records(&mut context, chain)?;
        }
        add(&mut context, key);
        add(&mut context, value);
        Ok(ControlFlow::Continue(()))
    })?;
    let mut hash = [0; 32];
    hash.copy_from_slice(context.finish().as_ref());
    Ok(StateHash { index, hash })
}

fn add_audit_records(context: &mut Context, chain: AuditChain<'_>) -> Result<(), StorageError> {
    chain.for_each(0, |number, record| {
        add(context, &keys::audit_key(Table::AuditBlock, number));
        for number in [record.node, record.sequence] {
            context.update(&number.to_be_bytes());
        }
        context.update(&record.hash.0);
        add(context, record.text.as_bytes());
        ControlFlow::Continue(())
    })
}

/// Includes the length, so that different rows cannot give the same input.
fn add(context: &mut Context, bytes: &[u8]) {
    context.update(&len_u32(bytes.len()).to_be_bytes());
    context.update(bytes);
}
