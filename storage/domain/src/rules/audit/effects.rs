//! The writes that extend and trim the audit chain.

use crate::model::audit::{self, AuditBlock, AuditCheckpoint, AuditHead, AuditTexts};
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::records::Digest;
use crate::rules::writer::EffectWriter;

impl EffectWriter<'_> {
    pub(crate) fn audit_appended(&mut self, node: u64, first: u64, lost: u64, texts: &AuditTexts) {
        let mut head = self.state.audit_head();
        if lost > 0 {
            let gap = audit::gap_text(node, first - lost, first - 1);
            self.append_to_chain(&mut head, node, first - 1, AuditTexts::uncompressed(&[gap]));
        }
        if !texts.is_empty() {
            self.append_to_chain(&mut head, node, first, texts.clone());
        }
        self.put(Row::AuditHead(head));
        self.put(Row::AuditSource(node, first - 1 + texts.len() as u64));
    }

    pub(crate) fn audit_checkpointed(&mut self, checkpoint: &AuditCheckpoint) {
        let mut head = self.state.audit_head();
        self.append_to_chain(&mut head, 0, 0, AuditTexts::uncompressed(&[checkpoint.to_text()]));
        head.last_checkpointed = checkpoint.number;
        self.put(Row::AuditHead(head));
    }

    pub(crate) fn audit_trimmed(&mut self, first: u64, base: Digest) {
        let head = self.state.audit_head();
        // Blocks are keyed by their last record, so a partly trimmed block stays.
        let trimmed = (head.first..first).map(RowKey::AuditBlock);
        self.extend(trimmed.map(Effect::Delete));
        self.put(Row::AuditHead(AuditHead { first, base, ..head }));
    }

    /// A late or repeated command never moves the position back, and none moves it past the chain.
    pub(crate) fn audit_delivered(&mut self, last: u64) {
        let known = self.state.audit_delivered().unwrap_or(0);
        self.put(Row::AuditDelivered(last.min(self.state.audit_head().last).max(known)));
    }

    /// Appends records to the hash chain. `sequence` is the number of the first.
    fn append_to_chain(
        &mut self,
        head: &mut AuditHead,
        node: u64,
        sequence: u64,
        texts: AuditTexts,
    ) {
        let mut hashes = Vec::with_capacity(texts.len());
        for (text, sequence) in texts.iter().zip(sequence..) {
            head.last += 1;
            head.hash = audit::chain_hash(&head.hash, node, sequence, text);
            hashes.push(head.hash);
        }
        self.put(Row::AuditBlock(head.last, AuditBlock { node, sequence, hashes, texts }));
    }
}
