//! Tests of the commands that install, renew and retire cluster certificates.

use conclave_domain::apply::apply_in_memory;
use conclave_domain::journal::MemoryArchive;
use conclave_domain::model::cluster_ca::{
    CLUSTER_CA, CLUSTER_CERT, Certificate, CertificateKey, CertificateOrigin, RenewalStatus,
};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::effect::Effect;
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::outcome::{Outcome, Rejection, Reply};
use conclave_domain::model::records::RequestId;
use conclave_domain::state::State;
use conclave_domain::types::time::LogIndex;

use crate::founding::state_at_level;
use crate::support::{certificate, certificate_key as key, envelope, failed_renewal, id};

/// A state with the index of the last command.
struct CertificateFixture {
    state: State,
    archive: MemoryArchive,
    index: u64,
}

impl CertificateFixture {
    /// A cluster with a root, an intermediate and a certificate for voters.
    fn new() -> Self {
        let mut fixture =
            Self { state: state_at_level(NEWEST), archive: MemoryArchive::default(), index: 0 };
        let first = vec![
            (key("root", 1), certificate(None)),
            (key(CLUSTER_CA, 1), certificate(Some(key("root", 1)))),
            (key(CLUSTER_CERT, 1), certificate(Some(key(CLUSTER_CA, 1)))),
        ];
        assert_eq!(fixture.install(first), Ok(Outcome::Done));
        fixture
    }

    fn execute(&mut self, actor: Actor, body: Command) -> Reply {
        self.index += 1;
        let mut envelope = envelope(body);
        envelope.actor = actor;
        envelope.request_id = RequestId(u128::from(self.index).to_be_bytes());
        let rows = self.state.rows();
        let done =
            apply_in_memory(&mut self.state, &mut self.archive, LogIndex(self.index), &envelope);
        let mut copy = State::from_rows(rows);
        for effect in &done.effects {
            copy.apply(effect);
        }
        assert_eq!(copy.rows(), self.state.rows(), "applying only the effects gives another state");
        done.reply
    }

    fn install(&mut self, certificates: Vec<(CertificateKey, Certificate)>) -> Reply {
        self.execute(Actor::Node, Command::InstallCertificates { certificates })
    }

    fn newest(&self, name: &str) -> u32 {
        self.state.newest_certificate(name).map_or(0, |(key, _)| key.generation)
    }

    fn keys(&self) -> Vec<String> {
        let names = self.state.certificates().map(|(key, _)| key);
        names.map(|key| format!("{}/{}", key.name, key.generation)).collect()
    }
}

#[test]
fn installing_a_certificate_replaces_the_previous_generation_except_for_roots() {
    let mut fixture = CertificateFixture::new();
    let next = vec![
        (key("root", 2), certificate(None)),
        (key(CLUSTER_CERT, 2), certificate(Some(key(CLUSTER_CA, 1)))),
    ];
    assert_eq!(fixture.install(next), Ok(Outcome::Done));
    assert_eq!(fixture.keys(), ["cluster/2", "cluster-ca/1", "root/1", "root/2"]);
    let (newest, _) = fixture.state.newest_certificate("root").unwrap();
    assert_eq!(*newest, key("root", 2));
}

#[test]
fn second_install_of_the_same_generation_is_rejected_as_existing() {
    let mut fixture = CertificateFixture::new();
    let next = || vec![(key(CLUSTER_CERT, 2), certificate(Some(key(CLUSTER_CA, 1))))];
    assert_eq!(fixture.install(next()), Ok(Outcome::Done));
    let exists = fixture.install(next());
    assert!(matches!(exists, Err(Rejection::Exists { .. })), "{exists:?}");
}

#[test]
fn malformed_certificate_installs_are_rejected() {
    let mut fixture = CertificateFixture::new();
    let leaf = || certificate(Some(key(CLUSTER_CA, 1)));
    let lifeless = Certificate { not_after: leaf().not_before, ..leaf() };
    for malformed in [
        Vec::new(),
        vec![(key(CLUSTER_CERT, 3), leaf())],
        vec![(key(CLUSTER_CERT, 2), certificate(None))],
        vec![(key(CLUSTER_CERT, 2), certificate(Some(key(CLUSTER_CA, 2))))],
        vec![(key(CLUSTER_CERT, 2), leaf()), (key(CLUSTER_CERT, 2), leaf())],
        vec![(key(CLUSTER_CERT, 2), lifeless)],
    ] {
        let reply = fixture.install(malformed.clone());
        assert!(matches!(reply, Err(Rejection::Invalid(_))), "{malformed:?}: {reply:?}");
    }
    assert_eq!(fixture.keys(), ["cluster/1", "cluster-ca/1", "root/1"]);
}

#[test]
fn renewal_status_follows_request_failure_and_new_certificate() {
    let mut fixture = CertificateFixture::new();
    let mark = |generation, condition| Command::MarkCertificate {
        key: key(CLUSTER_CERT, generation),
        status: condition,
    };
    for condition in [RenewalStatus::Issuing, failed_renewal()] {
        assert_eq!(fixture.execute(Actor::Node, mark(1, condition.clone())), Ok(Outcome::Done));
        assert_eq!(fixture.state.newest_certificate(CLUSTER_CERT).unwrap().1.renewal, condition);
    }
    let next = vec![(key(CLUSTER_CERT, 2), certificate(Some(key(CLUSTER_CA, 1))))];
    assert_eq!(fixture.install(next), Ok(Outcome::Done));
    assert_eq!(
        fixture.state.newest_certificate(CLUSTER_CERT).unwrap().1.renewal,
        RenewalStatus::Ready
    );
    let late = fixture.execute(Actor::Node, mark(1, RenewalStatus::Issuing));
    assert!(matches!(late, Err(Rejection::Invalid(_))), "{late:?}");
}

#[test]
fn root_is_retired_only_when_replaced_and_without_issued_certificates() {
    let mut fixture = CertificateFixture::new();
    let retire = |name: &str, generation| Command::RetireCertificate { key: key(name, generation) };
    for (name, generation) in [("root", 1), (CLUSTER_CA, 1), ("root", 7)] {
        let refused = fixture.execute(Actor::Node, retire(name, generation));
        assert!(matches!(refused, Err(Rejection::Invalid(_))), "{name}: {refused:?}");
    }
    assert_eq!(fixture.install(vec![(key("root", 2), certificate(None))]), Ok(Outcome::Done));
    let hangs = fixture.execute(Actor::Node, retire("root", 1));
    assert!(matches!(hangs, Err(Rejection::Invalid(_))), "{hangs:?}");
    let moved = vec![(key(CLUSTER_CA, 2), certificate(Some(key("root", 2))))];
    assert_eq!(fixture.install(moved), Ok(Outcome::Done));
    assert_eq!(fixture.execute(Actor::Node, retire("root", 1)), Ok(Outcome::Done));
    assert_eq!(fixture.keys(), ["cluster/1", "cluster-ca/2", "root/2"]);
}

#[test]
fn imported_certificates_are_accepted_only_under_edge_names_and_can_be_retired() {
    let mut fixture = CertificateFixture::new();
    let brought = || Certificate { origin: CertificateOrigin::Imported, ..certificate(None) };
    for name in [CLUSTER_CERT, "follower/readers"] {
        let refused = fixture.install(vec![(key(name, fixture.newest(name) + 1), brought())]);
        assert!(matches!(refused, Err(Rejection::Invalid(_))), "{name}: {refused:?}");
    }
    assert_eq!(fixture.install(vec![(key("edge/shop", 1), brought())]), Ok(Outcome::Done));
    assert_eq!(fixture.install(vec![(key("edge/shop", 2), brought())]), Ok(Outcome::Done));
    assert_eq!(fixture.keys(), ["cluster/1", "cluster-ca/1", "edge/shop/2", "root/1"]);
    let remove = |generation| Command::RetireCertificate { key: key("edge/shop", generation) };
    let result = fixture.execute(Actor::Node, remove(1));
    assert!(matches!(result, Err(Rejection::Invalid(_))), "{result:?}");
    assert_eq!(fixture.execute(Actor::Node, remove(2)), Ok(Outcome::Done));
    assert_eq!(fixture.keys(), ["cluster/1", "cluster-ca/1", "root/1"]);
}

#[test]
fn unused_intermediate_can_be_retired_but_not_the_cluster_ca() {
    let mut fixture = CertificateFixture::new();
    let spare = vec![(key("edge-ca", 1), certificate(Some(key("root", 1))))];
    assert_eq!(fixture.install(spare), Ok(Outcome::Done));
    let retire = |name: &str| Command::RetireCertificate { key: key(name, 1) };
    for name in [CLUSTER_CA, CLUSTER_CERT] {
        let refused = fixture.execute(Actor::Node, retire(name));
        assert!(matches!(refused, Err(Rejection::Invalid(_))), "{name}: {refused:?}");
    }
    assert_eq!(fixture.execute(Actor::Node, retire("edge-ca")), Ok(Outcome::Done));
    let request = Certificate { origin: CertificateOrigin::Imported, ..certificate(None) };
    assert_eq!(fixture.install(vec![(key("request/cluster-ca", 1), request)]), Ok(Outcome::Done));
    assert_eq!(fixture.execute(Actor::Node, retire("request/cluster-ca")), Ok(Outcome::Done));
    assert_eq!(fixture.keys(), ["cluster/1", "cluster-ca/1", "root/1"]);
}

#[test]
fn certificate_commands_from_a_role_are_rejected() {
    let mut fixture = CertificateFixture::new();
    let admin = || Actor::Role(id("user:admin"));
    let next = vec![(key(CLUSTER_CERT, 2), certificate(Some(key(CLUSTER_CA, 1))))];
    for command in [
        Command::InstallCertificates { certificates: next },
        Command::MarkCertificate { key: key(CLUSTER_CERT, 1), status: RenewalStatus::Issuing },
        Command::RetireCertificate { key: key("root", 1) },
    ] {
        let refused = fixture.execute(admin(), command);
        assert!(matches!(refused, Err(Rejection::Invalid(_))), "{refused:?}");
    }
}

#[test]
fn certificate_state_is_the_same_for_any_row_order() {
    let fixture = CertificateFixture::new();
    let mut copy = State::new();
    for row in fixture.state.rows().into_iter().rev() {
        copy.apply(&Effect::put(row));
    }
    assert_eq!(copy.rows(), fixture.state.rows());
}

#[test]
fn reinitialized_cluster_has_one_voter_and_no_join_tokens_or_follower_certificates() {
    use conclave_domain::model::records::MemberRole::{Follower, Voter};
    use conclave_domain::model::records::{ClusterMember, Digest, JoinToken};
    let mut fixture = CertificateFixture::new();
    let member = |name: &str, role| crate::support::member(name, role);
    let admit = |member| Command::AdmitMember { token: None, member };
    let follower = format!("{}readers", conclave_domain::model::cluster_ca::FOLLOWER_PREFIX);
    assert!(fixture.execute(Actor::Node, admit(member("one", Voter))).is_ok());
    let token = JoinToken { name: "two".to_owned(), ..crate::support::join_token("two") };
    for seed in [3, 4] {
        let digest = Digest([seed; 32]);
        let issue = Command::IssueJoinToken { digest, token: token.clone() };
        assert_eq!(fixture.execute(Actor::Node, issue), Ok(Outcome::Done));
    }
    let two = ClusterMember { role: token.role, node_key: [9; 32], ..member("two", Follower) };
    let admitted = Command::AdmitMember { token: Some(Digest([3; 32])), member: two };
    assert!(fixture.execute(Actor::Node, admitted).is_ok());
    let issued = (key(&follower, 1), certificate(Some(key(CLUSTER_CA, 1))));
    assert_eq!(fixture.install(vec![issued]), Ok(Outcome::Done));
    assert_eq!((fixture.state.cluster_members().len(), fixture.newest(&follower)), (2, 1));

    let again = |node, member| Command::RefoundCluster { node, member };
    let alone = fixture.execute(Actor::Node, again(900, member("late", Follower)));
    assert!(matches!(alone, Err(Rejection::Invalid(_))), "{alone:?}");
    let other = fixture.execute(Actor::Role(id("user:admin")), again(900, member("late", Voter)));
    assert!(matches!(other, Err(Rejection::Invalid(_))), "{other:?}");
    assert_eq!(fixture.state.cluster_members().len(), 2);

    // Also when repeated after a crash, and with a new name.
    for name in ["two", "late", "late"] {
        let done = fixture.execute(Actor::Node, again(900, member(name, Voter)));
        assert_eq!(done, Ok(Outcome::Done));
        let members: Vec<_> = fixture.state.cluster_members().iter().collect();
        assert_eq!(members, [(&900, &member(name, Voter))]);
        assert_eq!(fixture.state.join_tokens().count(), 0);
        assert_eq!(fixture.keys(), ["cluster/1", "cluster-ca/1", "root/1"]);
    }
}
