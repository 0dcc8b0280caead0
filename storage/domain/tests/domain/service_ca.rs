//! Service CAs in the replicated state: rights, generations, the inventory and revocation.

use conclave_domain::apply::apply_in_memory;
use conclave_domain::journal::MemoryArchive;
use conclave_domain::model::command::{Actor, Command, Envelope};
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::outcome::{Outcome, Rejection};
use conclave_domain::model::pki::command::{CaCommand, KeptKey};
use conclave_domain::model::pki::issuance::SignedCertificate;
use conclave_domain::model::pki::records::{
    CaConfig, CertificateId, GenerationId, GenerationStatus, LeafId, RevocationList, Serial,
};
use conclave_domain::model::records::{RequestId, Sealed};
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceKind, RoleId};
use conclave_domain::types::time::{LogIndex, Timestamp};

use crate::founding::state_at_level;
use crate::support::service_ca::{ca_id, signing_material};
use crate::support::{account, api_key, id, signing_key};

const START: i64 = 1_767_225_600_000;
const HOUR: i64 = 3_600_000;

struct Cluster {
    state: State,
    archive: MemoryArchive,
    index: u64,
    now: i64,
}

impl Cluster {
    /// With the account `demo` and a CA whose first root is active.
    fn new() -> Self {
        let mut cluster = Self {
            state: state_at_level(NEWEST),
            archive: MemoryArchive::default(),
            index: 0,
            now: START,
        };
        let command = Command::CreateAccount {
            account: account("demo"),
            signing_key: signing_key("k1"),
            admin_key: api_key(9),
        };
        cluster.run(Actor::Node, command).unwrap();
        cluster.rotate(1).unwrap();
        cluster
    }

    fn run(&mut self, actor: Actor, body: Command) -> Result<Outcome, Rejection> {
        self.index += 1;
        let mut request = [0; 16];
        request[..8].copy_from_slice(&self.index.to_be_bytes());
        let envelope = Envelope {
            request_id: RequestId(request),
            actor,
            at: Timestamp(self.now),
            client_ip: String::new(),
            body,
        };
        apply_in_memory(&mut self.state, &mut self.archive, LogIndex(self.index), &envelope).reply
    }

    fn node(&mut self, command: CaCommand) -> Result<Outcome, Rejection> {
        self.run(Actor::Node, Command::ServiceCa(command))
    }

    fn role(&mut self, role: &RoleId, command: CaCommand) -> Result<Outcome, Rejection> {
        self.run(Actor::Role(role.clone()), Command::ServiceCa(command))
    }

    fn configure(&self, activate: Option<u32>) -> CaCommand {
        CaCommand::Configure {
            ca: ca_id(),
            trust_domain: format!("{}.consul", self.index),
            config: CaConfig {
                provider: "consul".to_owned(),
                settings: format!("{{\"n\":{}}}", self.index),
                sealed_settings: Sealed(vec![1]),
                provider_state: String::new(),
                force_without_cross_signing: false,
            },
            based_on: self.state.service_cas().ca(&ca_id()).map_or(LogIndex(0), |ca| ca.modified),
            activate,
        }
    }

    fn rotate(&mut self, number: u32) -> Result<Outcome, Rejection> {
        let material = signing_material(Timestamp(START + 1000 * HOUR));
        self.node(CaCommand::PublishGeneration { id: generation(number), material })?;
        self.node(self.configure(Some(number)))
    }

    fn status(&self, number: u32) -> Option<GenerationStatus> {
        self.state.service_cas().generation(&generation(number)).map(|found| found.status)
    }

    fn issue(&self, serial: u8, generation: u32, kept: bool) -> CaCommand {
        let leaf = LeafId { ca: ca_id(), profile: "web".to_owned() };
        let replaces = self.state.service_cas().leaf(&leaf).map(|leaf| leaf.serial);
        CaCommand::Issue {
            id: certificate(serial),
            certificate: SignedCertificate {
                signed_by: (generation, 0),
                profile: "web".to_owned(),
                names: vec!["DNS:web".to_owned()],
                not_before: Timestamp(self.now - 1),
                not_after: Timestamp(self.now + HOUR),
                der: vec![0x30, 0],
            },
            kept_key: kept.then_some(KeptKey {
                key: Sealed(vec![2]),
                renew_at: Timestamp(self.now + HOUR / 2),
                replaces,
            }),
        }
    }

    fn add_host(&mut self, name: &str) -> RoleId {
        use conclave_domain::model::effect::{Effect, Row};
        use conclave_domain::model::records::Role;
        let host = id(&format!("host:{name}"));
        let role = Role { created_at: Timestamp(0), policy: None };
        self.state.apply(&Effect::put(Row::Role(host.clone(), role)));
        host
    }

    fn permit(&mut self, role: &RoleId, privilege: &str, resource: &str) {
        use conclave_domain::model::effect::{Effect, Row};
        use conclave_domain::model::records::{Permission, PermissionKey, Resource};
        let resource = id(resource);
        if self.state.resource(&resource).is_none() {
            let owner = id("user:admin");
            let record = Resource { owner, created_at: Timestamp(0), policy: None };
            self.state.apply(&Effect::put(Row::Resource(resource.clone(), record)));
        }
        let key = PermissionKey { resource, role: role.clone(), privilege: privilege.to_owned() };
        self.state.apply(&Effect::put(Row::Permission(key, Permission { policy: None })));
    }
}

fn generation(number: u32) -> GenerationId {
    GenerationId { ca: ca_id(), number }
}

fn certificate(serial: u8) -> CertificateId {
    CertificateId { ca: ca_id(), serial: Serial::from_bytes(&[serial]).unwrap() }
}

fn list(number: u64) -> RevocationList {
    RevocationList { number, der: vec![0x30, 0], next_update: Timestamp(START + HOUR) }
}

#[test]
fn new_ca_gets_a_webservice_owned_by_admin_and_keeps_its_trust_domain() {
    let mut cluster = Cluster::new();
    let webservice = ca_id().resource().unwrap();
    assert_eq!(webservice.kind(), ResourceKind::Webservice);
    assert_eq!(cluster.state.resource(&webservice).unwrap().owner, id("user:admin"));
    let domain = cluster.state.service_cas().ca(&ca_id()).unwrap().trust_domain.clone();
    cluster.rotate(2).unwrap();
    assert_eq!(cluster.state.service_cas().ca(&ca_id()).unwrap().trust_domain, domain);
}

#[test]
fn published_root_signs_only_after_its_activation_which_retires_the_old_one() {
    let mut cluster = Cluster::new();
    let material = signing_material(Timestamp(START + 1000 * HOUR));
    let publish = CaCommand::PublishGeneration { id: generation(2), material };
    cluster.node(publish.clone()).unwrap();
    assert_eq!(cluster.status(2), Some(GenerationStatus::Published));
    assert!(matches!(cluster.node(publish), Err(Rejection::Stale { .. })));
    let too_early = cluster.issue(1, 2, false);
    assert!(matches!(cluster.node(too_early), Err(Rejection::Stale { .. })));
    cluster.node(cluster.configure(Some(2))).unwrap();
    assert_eq!(cluster.status(1), Some(GenerationStatus::Retired { since: Timestamp(START) }));
    assert_eq!(cluster.status(2), Some(GenerationStatus::Active));
    cluster.node(cluster.issue(1, 2, false)).unwrap();
    assert!(matches!(cluster.node(cluster.issue(2, 1, false)), Err(Rejection::Stale { .. })));
}

#[test]
fn of_two_changes_made_from_the_same_configuration_one_is_rejected() {
    let mut cluster = Cluster::new();
    let (one, other) = (cluster.configure(None), cluster.configure(None));
    cluster.node(one).unwrap();
    assert!(matches!(cluster.node(other), Err(Rejection::Stale { .. })));
}

#[test]
fn retired_root_stays_until_its_last_certificate_has_ended() {
    let mut cluster = Cluster::new();
    cluster.node(cluster.issue(1, 1, true)).unwrap();
    let remove = CaCommand::RemoveGeneration { id: generation(1), force: false };
    assert!(cluster.node(remove.clone()).is_err(), "it is active");
    cluster.rotate(2).unwrap();
    cluster.now += HOUR - 1;
    assert!(cluster.node(remove.clone()).is_err(), "a certificate is valid for a millisecond");
    cluster.now += 1;
    cluster.node(remove).unwrap();
    assert_eq!(cluster.status(1), None);
}

#[test]
fn right_on_profile_or_ca_is_needed_to_get_a_certificate() {
    let mut cluster = Cluster::new();
    let (web, signer, all) = ("issues", "signs", "issues-all");
    let [web, signer, all] = [web, signer, all].map(|name| cluster.add_host(name));
    cluster.permit(&web, "issue", "webservice:conjur/connect/ca/web");
    cluster.permit(&signer, "sign", "webservice:conjur/connect/ca/web");
    cluster.permit(&all, "issue", "webservice:conjur/connect/ca");
    for (role, kept, allowed) in [
        (&web, true, true),
        (&web, false, false),
        (&signer, true, false),
        (&signer, false, true),
        (&all, true, true),
    ] {
        let serial = u8::try_from(cluster.index).unwrap();
        let issue = cluster.issue(serial, 1, kept);
        let reply = cluster.role(role, issue);
        assert_eq!(reply.is_ok(), allowed, "{role}, key kept: {kept}: {reply:?}");
        let found = cluster.state.service_cas().certificate(&certificate(serial));
        assert_eq!(found.is_some(), allowed);
        assert!(found.is_none_or(|found| found.requested_by.as_ref() == Some(role)));
    }
    let (configure, remove) =
        (cluster.configure(None), CaCommand::RemoveGeneration { id: generation(1), force: true });
    for command in [configure, remove] {
        let reply = cluster.role(&all, command);
        assert!(matches!(reply, Err(Rejection::Forbidden { .. })), "{reply:?}");
    }
}

#[test]
fn serial_numbers_are_unique_and_one_of_two_renewals_wins() {
    let mut cluster = Cluster::new();
    cluster.node(cluster.issue(1, 1, false)).unwrap();
    assert!(matches!(cluster.node(cluster.issue(1, 1, false)), Err(Rejection::Exists { .. })));
    let (one, other) = (cluster.issue(2, 1, true), cluster.issue(3, 1, true));
    cluster.node(one).unwrap();
    assert!(matches!(cluster.node(other), Err(Rejection::Stale { .. })));
    let leaf = LeafId { ca: ca_id(), profile: "web".to_owned() };
    assert_eq!(cluster.state.service_cas().leaf(&leaf).unwrap().serial, certificate(2).serial);
}

#[test]
fn further_names_need_the_right_on_the_whole_ca() {
    let mut cluster = Cluster::new();
    let [web, all] = ["web", "all"].map(|name| cluster.add_host(name));
    cluster.permit(&web, "sign", "webservice:conjur/connect/ca/web");
    cluster.permit(&all, "sign", "webservice:conjur/connect/ca");
    let mut order = cluster.issue(1, 1, false);
    let CaCommand::Issue { certificate, .. } = &mut order else { unreachable!() };
    certificate.names.push("DNS:db.example.com".to_owned());
    assert!(cluster.role(&web, order.clone()).is_err());
    cluster.role(&all, order).unwrap();
}

#[test]
fn kept_certificate_remembers_the_intermediate_that_signed_it() {
    let mut cluster = Cluster::new();
    let replace = |revision: u32, pem: &str| CaCommand::ReplaceIntermediate {
        id: generation(1),
        revision,
        intermediate_pem: pem.to_owned(),
        not_after: Timestamp(i64::MAX),
    };
    cluster.node(replace(0, "one")).unwrap();
    let mut order = cluster.issue(1, 1, true);
    let CaCommand::Issue { certificate, .. } = &mut order else { unreachable!() };
    certificate.signed_by.1 = 1;
    cluster.node(order).unwrap();
    cluster.node(replace(1, "two")).unwrap();
    let leaf = LeafId { ca: ca_id(), profile: "web".to_owned() };
    assert_eq!(cluster.state.service_cas().leaf(&leaf).unwrap().intermediate_pem, "one");
}

#[test]
fn certificate_is_revoked_by_its_owner_or_with_the_right_and_once() {
    let mut cluster = Cluster::new();
    let [owner, other, revoker] = ["owner", "other", "revoker"].map(|name| cluster.add_host(name));
    cluster.permit(&owner, "sign", "webservice:conjur/connect/ca/web");
    cluster.permit(&revoker, "revoke", "webservice:conjur/connect/ca");
    for serial in [1, 2] {
        let issue = cluster.issue(serial, 1, false);
        cluster.role(&owner, issue).unwrap();
    }
    let revoke = |serial: u8, number: u64| CaCommand::PublishRevocationList {
        replaces: number - 1,
        id: generation(1),
        list: list(number),
        revoked: vec![(certificate(serial).serial, 1)],
    };
    assert!(cluster.role(&other, revoke(1, 1)).is_err());
    cluster.role(&owner, revoke(1, 1)).unwrap();
    assert!(cluster.role(&owner, revoke(1, 2)).is_err(), "it is revoked already");
    assert!(matches!(cluster.role(&revoker, revoke(2, 1)), Err(Rejection::Stale { .. })));
    cluster.role(&revoker, revoke(2, 2)).unwrap();
    assert_eq!(cluster.state.service_cas().revoked(&ca_id()).count(), 2);
}

#[test]
fn certificates_leave_the_inventory_a_day_after_their_end() {
    let mut cluster = Cluster::new();
    cluster.node(cluster.issue(1, 1, true)).unwrap();
    let sweep = CaCommand::SweepCertificates { ca: ca_id() };
    cluster.now += 24 * HOUR + HOUR;
    cluster.node(sweep.clone()).unwrap();
    assert_eq!(cluster.state.service_cas().certificates(&ca_id()).count(), 1);
    cluster.now += 1;
    cluster.node(sweep).unwrap();
    assert_eq!(cluster.state.service_cas().certificates(&ca_id()).count(), 0);
    assert_eq!(cluster.state.service_cas().leaves(&ca_id()).count(), 0);
}

#[test]
fn deleted_account_takes_its_cas_with_it() {
    let mut cluster = Cluster::new();
    cluster.node(cluster.issue(1, 1, true)).unwrap();
    assert_eq!(cluster.state.clone().rows(), cluster.state.rows());
    cluster.run(Actor::Node, Command::DeleteAccount { account: account("demo") }).unwrap();
    assert_eq!(cluster.state.service_cas().cas().count(), 0);
    assert_eq!(cluster.state.service_cas().certificates(&ca_id()).count(), 0);
}
