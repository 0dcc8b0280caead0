//! A job's change and its audit records are one log entry: both are committed, or neither is.

use conclave_domain::apply::{Execution, apply_in_memory};
use conclave_domain::journal::MemoryArchive;
use conclave_domain::model::audit::{
    AuditTexts, BATCH_RECORDS_MAX, ChainVerifier, job_source, node_of_source,
};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::effect::{Effect, Row};
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::outcome::{Outcome, Rejection};
use conclave_domain::model::records::{Digest, MemberRole, RequestId};
use conclave_domain::state::State;
use conclave_domain::types::time::LogIndex;

use crate::founding::state_at_level;
use crate::support::{certificate, certificate_key, envelope, member};

const NODE: u64 = 3;

struct Fixture {
    state: State,
    archive: MemoryArchive,
    index: u64,
}

impl Fixture {
    /// A cluster with one member.
    fn new() -> Self {
        let mut fixture =
            Self { state: state_at_level(NEWEST), archive: MemoryArchive::default(), index: 0 };
        let member = member("one", MemberRole::Voter);
        fixture.execute(Command::RefoundCluster { node: NODE, member }).reply.unwrap();
        fixture
    }

    fn execute(&mut self, body: Command) -> Execution {
        self.index += 1;
        let mut envelope = envelope(body);
        envelope.actor = Actor::Node;
        envelope.request_id = RequestId(u128::from(self.index).to_be_bytes());
        apply_in_memory(&mut self.state, &mut self.archive, LogIndex(self.index), &envelope)
    }

    /// A job that installs this generation of the root certificate, with these records.
    fn install_root(&mut self, generation: u32, records: Vec<AuditTexts>) -> Execution {
        let certificates = vec![(certificate_key("root", generation), certificate(None))];
        let command = Box::new(Command::InstallCertificates { certificates });
        self.execute(Command::WithAudit { node: NODE, records, command })
    }
}

fn texts(count: usize) -> AuditTexts {
    AuditTexts::compressed(&(0..count).map(|n| format!("{{\"n\":{n}}}")).collect::<Vec<_>>())
}

#[test]
fn change_and_audit_records_are_committed_together_in_a_verifiable_chain() {
    let mut fixture = Fixture::new();
    let mut effects = Vec::new();
    for (generation, records) in
        [(1, vec![texts(1)]), (2, vec![texts(BATCH_RECORDS_MAX), texts(2)])]
    {
        let execution = fixture.install_root(generation, records);
        assert_eq!(execution.reply, Ok(Outcome::Done));
        effects.extend(execution.effects);
    }
    assert_eq!(fixture.state.newest_certificate("root").unwrap().0.generation, 2);

    let mut verifier = ChainVerifier::new(1, Digest([0; 32]));
    for effect in effects {
        let Effect::Put(row) = effect else { continue };
        let Row::AuditBlock(last, block) = row.as_ref().clone() else { continue };
        for (number, record) in block.records(last) {
            assert_eq!((record.node, node_of_source(record.node)), (job_source(NODE), NODE));
            verifier.verify_next(number, &record, |_| false).unwrap();
        }
    }
    let head = fixture.state.audit_head();
    assert_eq!(head.last, 3 + BATCH_RECORDS_MAX as u64);
    verifier.finish(head.last, &head.hash).unwrap();
    // The numbers of the node's own spool are untouched.
    assert_eq!(fixture.state.last_audit_sequence(NODE), 0);
}

#[test]
fn rejected_change_leaves_no_audit_record_and_rejected_record_no_change() {
    let mut fixture = Fixture::new();
    let stale = fixture.install_root(7, vec![texts(1)]);
    assert!(matches!(stale.reply, Err(Rejection::Invalid(_))), "{:?}", stale.reply);
    let oversized = fixture.install_root(1, vec![texts(1), texts(BATCH_RECORDS_MAX + 1)]);
    assert!(matches!(oversized.reply, Err(Rejection::Invalid(_))), "{:?}", oversized.reply);
    assert_eq!(fixture.state.audit_head().last, 0);
    assert!(fixture.state.newest_certificate("root").is_none());
}
