//! The audit records of an edge: whatever it sends, the chain gets a record that names it and stays in its account.

use conclave_api::parsers::edge_record;
use conclave_api_core::audit::{REPORTED_BY, StoredRecord};
use conclave_domain::model::audit::{AuditTexts, RECORD_BYTES_MAX};
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::Timestamp;

use crate::seeds;
use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "edge_report",
    seeds,
    dictionary: include_str!("../../dictionaries/audit_record.json"),
    check,
    // A compressed batch of 1 MiB is held as bytes and as text, and each record is copied while it is rewritten.
    memory_bytes_max: 32 << 20,
};

const EDGE: &str = "acme:host:edge";
const NOW: Timestamp = Timestamp(1_800_000_000_000);

fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = seeds::lines(include_str!("../../seeds/audit_records.txt"));
    let texts: Vec<_> = seeds.iter().map(|text| String::from_utf8_lossy(text)).collect();
    let batches = [AuditTexts::compressed(&texts), AuditTexts::uncompressed(&texts)];
    seeds.extend(batches.map(|batch| batch.as_bytes().to_vec()));
    seeds
}

fn check(input: &[u8]) -> bool {
    match AuditTexts::from_bytes(input.to_vec()) {
        Ok(batch) => batch.iter().filter(|text| check_record(text)).count() > 0,
        Err(_) => str::from_utf8(input).is_ok_and(check_record),
    }
}

fn check_record(sent: &str) -> bool {
    let edge = RoleId::parse(EDGE, None).expect("a valid ID");
    let other = RoleId::parse("other:host:edge", None).expect("a valid ID");
    let text = edge_record(&edge, sent, NOW);
    assert!(text.len() <= RECORD_BYTES_MAX && !text.contains('\n'));
    let record = StoredRecord::from_text(&text).expect("neither a gap nor a checkpoint");
    let reporters = record.subject.iter().filter(|(name, _)| name == REPORTED_BY);
    assert!(reporters.map(|(_, value)| value).eq([EDGE]));
    assert!(record.concerns(edge.account()) && !record.concerns(other.account()));
    assert!(record.policy.is_none());
    let is_change = matches!(record.msgid.as_str(), "policy" | "update");
    assert!(!is_change || record.result == "failure", "an edge has reported a change");
    StoredRecord::from_text(sent).is_some()
}
