//! Decides the commands that extend and trim the audit chain.

use crate::model::audit::{
    AuditCheckpoint, AuditTexts, BATCH_BYTES_MAX, BATCH_RECORDS_MAX, CHECKPOINT_LAG_MAX,
    SEGMENT_RECORDS_MAX, TRIM_RECORDS_MAX, job_source,
};
use crate::model::event::Event;
use crate::model::feature_level;
use crate::model::outcome::{Outcome, Rejection, reason};
use crate::model::records::Digest;
use crate::rules::context::{Decision, DecisionContext, done, single_event};
use crate::state::State;

impl DecisionContext<'_> {
    /// Appends a batch that starts right after the node's last record in the chain.
    pub(crate) fn append_audit(
        &self,
        node: u64,
        first: u64,
        lost: u64,
        texts: &AuditTexts,
    ) -> Decision {
        self.require_node("append to the audit chain")?;
        if !self.state.cluster_members().contains_key(&node) {
            return Err(Rejection::Invalid(reason::batch_of_stranger(node)));
        }
        self.append_batch(node, first, lost, texts)
    }

    /// As [`Self::append_audit`], for any source whose sender has been checked.
    pub(crate) fn append_batch(
        &self,
        node: u64,
        first: u64,
        lost: u64,
        texts: &AuditTexts,
    ) -> Decision {
        check_batch(texts)?;
        let count = texts.len() as u64;
        let (Some(start), Some(end)) = (first.checked_sub(lost), first.checked_add(count)) else {
            return Err(Rejection::Invalid(reason::audit_numbers_overflow()));
        };
        if start == 0 {
            return Err(Rejection::Invalid(reason::audit_number_zero()));
        }
        let known = self.state.last_audit_sequence(node);
        let next = known.saturating_add(1);
        // Partly known batches are not split, because nodes must keep the encoded bytes unchanged.
        if end <= next || start > next || first < next {
            return Ok((Vec::new(), Outcome::AuditAppended { last: known }));
        }
        let event = Event::AuditAppended { node, first, lost: first - next, texts: texts.clone() };
        Ok((vec![event], Outcome::AuditAppended { last: end - 1 }))
    }

    /// Like [`Self::append_audit`], but skips records that the chain already has.
    pub(crate) fn append_audit_records(
        &self,
        node: u64,
        first: u64,
        lost: u64,
        records: &[String],
    ) -> Decision {
        let begin = first.max(self.state.last_audit_sequence(node).saturating_add(1));
        let already_chained = begin - first;
        let fresh = usize::try_from(already_chained).ok().and_then(|known| records.get(known..));
        let texts = AuditTexts::uncompressed(fresh.unwrap_or_default());
        let skipped = already_chained.min(records.len() as u64);
        self.append_audit(node, first + skipped, lost.saturating_add(skipped), &texts)
    }

    pub(crate) fn checkpoint_audit(&self, checkpoint: &AuditCheckpoint) -> Decision {
        self.require_node("vouch for the audit chain")?;
        if self.state.retired_root_keys().iter().any(|root| root.audit_key == checkpoint.key) {
            return Err(Rejection::Invalid(reason::audit_key_replaced()));
        }
        let head = self.state.audit_head();
        let number = checkpoint.number;
        let reach = u64::try_from(CHECKPOINT_LAG_MAX).unwrap_or(u64::MAX);
        let is_recent = number <= head.last && head.last - number < reach;
        if !is_recent || number <= head.last_checkpointed || number < head.first {
            return Err(Rejection::Invalid(reason::checkpoint_out_of_range(
                number,
                head.last,
                head.last_checkpointed,
            )));
        }
        single_event(Event::AuditCheckpointed { checkpoint: checkpoint.clone() })
    }

    pub(crate) fn mark_audit_delivered(&self) -> Decision {
        self.require_node("record the delivery of audit records")?;
        Ok(done(Vec::new()))
    }

    pub(crate) fn trim_audit(&self, first: u64, base: Digest) -> Decision {
        self.require_node("forget audit records")?;
        let head = self.state.audit_head();
        // Keep the newest checkpoint, so that the remaining records are still covered by a
        // signature.
        let is_kept = first <= head.last_checkpointed;
        let is_sealing = self.state.feature_level() >= feature_level::SEALED_SEGMENTS;
        let count_max = if is_sealing { SEGMENT_RECORDS_MAX } else { TRIM_RECORDS_MAX };
        if first <= head.first || first - head.first > count_max || !is_kept {
            return Err(Rejection::Invalid(reason::trim_out_of_range(
                head.first,
                head.last,
                head.last_checkpointed,
                first,
            )));
        }
        single_event(Event::AuditTrimmed { first, base })
    }
}

/// The events that append the audit records of a job.
pub(crate) fn job_records(
    state: &State,
    node: u64,
    records: &[AuditTexts],
) -> Result<Vec<Event>, Rejection> {
    if !state.cluster_members().contains_key(&node) {
        return Err(Rejection::Invalid(reason::records_of_stranger(node)));
    }
    let source = job_source(node);
    let mut first = state.last_audit_sequence(source) + 1;
    let mut events = Vec::with_capacity(records.len());
    for texts in records {
        check_batch(texts)?;
        let texts = texts.clone();
        let count = texts.len() as u64;
        events.push(Event::AuditAppended { node: source, first, lost: 0, texts });
        first += count;
    }
    Ok(events)
}

fn check_batch(texts: &AuditTexts) -> Result<(), Rejection> {
    let (records, bytes) = (texts.len(), texts.uncompressed_len());
    if records > BATCH_RECORDS_MAX || bytes > BATCH_BYTES_MAX {
        return Err(Rejection::Invalid(reason::audit_batch_too_large(
            records,
            bytes,
            BATCH_RECORDS_MAX,
            BATCH_BYTES_MAX,
        )));
    }
    Ok(())
}
