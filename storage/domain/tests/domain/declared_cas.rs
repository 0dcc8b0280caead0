//! Certificates of CAs that policy declares: what the log checks when one is recorded, whatever the node
//! that signed it has checked before.

use conclave_domain::apply::apply_in_memory;
use conclave_domain::journal::MemoryArchive;
use conclave_domain::model::command::{Actor, Command, Envelope, LoadMode};
use conclave_domain::model::effect::{CaRow, CaRowKey, Effect, Row, RowKey};
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level::{self, NEWEST};
use conclave_domain::model::outcome::{Outcome, Rejection};
use conclave_domain::model::pki::acme::command::{AcmeCommand, Nonce};
use conclave_domain::model::pki::acme::records::{AcmeAccount, AcmeBinding, AcmeId};
use conclave_domain::model::pki::certificate_command::{
    CertificateCommand, DeclaredMaterial, DeclaredValue,
};
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::model::pki::issuance::{Issuance, KeyDigest, Protocol, SignedCertificate};
use conclave_domain::model::pki::records::{
    CaConfig, CaId, CertificateId, GenerationId, GenerationStatus, RevocationList, Serial,
};
use conclave_domain::model::records::{
    Annotation, Fingerprint, Permission, PermissionKey, RequestId, Resource, Role, Sealed,
    SecretVersion, Version,
};
use conclave_domain::rules::pki::policy::profile::{CertificateUsage, Profile};
use conclave_domain::rules::pki::policy::review;
use conclave_domain::rules::pki::policy::trust::{trust_sequence, trusted_roots};
use conclave_domain::state::State;
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::{LogIndex, Timestamp};

use crate::founding::state_at_level;
use crate::support::service_ca::signing_material;
use crate::support::{account, api_key, id, signing_key};

const NOW: Timestamp = Timestamp(1_767_225_600_000);
const HOUR: i64 = 3_600_000;
const PROFILE: &str = "webservice:conjur/internal/ca/web";

struct Cluster {
    state: State,
    archive: MemoryArchive,
    index: u64,
}

fn ca() -> CaId {
    CaId { account: account("demo"), name: "internal".to_owned() }
}

impl Cluster {
    /// With a CA for `.corp.example`, and a host that may have certificates signed.
    fn new() -> Self {
        Self::at_level(NEWEST)
    }

    fn at_level(level: u32) -> Self {
        let mut cluster =
            Self { state: state_at_level(level), archive: MemoryArchive::default(), index: 0 };
        let command = Command::CreateAccount {
            account: account("demo"),
            signing_key: signing_key("k1"),
            admin_key: api_key(9),
        };
        cluster.run(Actor::Node, command).unwrap();
        for resource in ["webservice:conjur/internal/ca", PROFILE, "policy:apic", "policy:apic/web"]
        {
            cluster.add_resource(resource);
        }
        cluster.annotate(PROFILE, "ca/dns", ".corp.example");
        cluster.annotate(PROFILE, "ca/max_ttl", "PT2H");
        let material = signing_material(Timestamp(NOW.0 + 1000 * HOUR));
        let generation = GenerationId { ca: ca(), number: 1 };
        let publish = CaCommand::PublishGeneration { id: generation, material };
        cluster.submit(&Actor::Node, publish).unwrap();
        let configure = CaCommand::Configure {
            ca: ca(),
            trust_domain: String::new(),
            config: CaConfig {
                provider: "consul".to_owned(),
                settings: "{}".to_owned(),
                sealed_settings: Sealed(Vec::new()),
                provider_state: String::new(),
                force_without_cross_signing: false,
            },
            based_on: cluster.state.service_cas().ca(&ca()).map_or(LogIndex(0), |ca| ca.modified),
            activate: Some(1),
        };
        cluster.submit(&Actor::Node, configure).unwrap();
        for name in ["policy:apic", "policy:apic/web"] {
            let role = Role { created_at: NOW, policy: None };
            cluster.state.apply(&Effect::put(Row::Role(id(name), role)));
        }
        for name in ["app/web", "app/db"] {
            let host = id(&format!("host:{name}"));
            let role = Role { created_at: NOW, policy: None };
            cluster.state.apply(&Effect::put(Row::Role(host.clone(), role)));
            cluster.permit(&host, "sign");
        }
        cluster
    }

    fn add_resource(&mut self, resource: &str) {
        let record = Resource { owner: id("user:admin"), created_at: NOW, policy: None };
        self.state.apply(&Effect::put(Row::Resource(id(resource), record)));
    }

    fn annotate(&mut self, resource: &str, name: &str, value: &str) {
        let annotation = Annotation { value: value.to_owned(), policy: None };
        let row = Row::Annotation(id(resource), name.to_owned(), annotation);
        self.state.apply(&Effect::put(row));
    }

    fn permission(role: &RoleId, privilege: &str) -> PermissionKey {
        PermissionKey { resource: id(PROFILE), role: role.clone(), privilege: privilege.to_owned() }
    }

    fn permit(&mut self, role: &RoleId, privilege: &str) {
        let key = Self::permission(role, privilege);
        self.state.apply(&Effect::put(Row::Permission(key, Permission { policy: None })));
    }

    fn run(&mut self, actor: Actor, body: Command) -> Result<Outcome, Rejection> {
        self.index += 1;
        let request_id = RequestId(u128::from(self.index).to_be_bytes());
        let envelope = Envelope { request_id, actor, at: NOW, client_ip: String::new(), body };
        apply_in_memory(&mut self.state, &mut self.archive, LogIndex(self.index), &envelope).reply
    }

    fn submit(&mut self, actor: &Actor, command: CaCommand) -> Result<Outcome, Rejection> {
        self.run(actor.clone(), Command::ServiceCa(command))
    }

    fn issue(
        &mut self,
        host: &str,
        serial: u8,
        change: impl FnOnce(&mut Request),
    ) -> Result<(), Rejection> {
        let mut request = Request {
            certificate: certificate("DNS:web.corp.example"),
            key: KeyDigest([serial; 16]),
            has_new_key: false,
        };
        change(&mut request);
        let command = CertificateCommand::Issue {
            id: certificate_id(serial),
            certificate: request.certificate,
            issuance: Issuance { protocol: Protocol::Vault, key: request.key, replaces: None },
            usage: CertificateUsage::Server,
            has_new_key: request.has_new_key,
            order: None,
        };
        let actor = Actor::Role(id(&format!("host:{host}")));
        self.submit(&actor, CaCommand::Certificate(Box::new(command))).map(drop)
    }

    fn issue_declared(&mut self, serial: u8, variables: &[&str]) -> Result<(), Rejection> {
        let value = |variable: &&str| DeclaredValue {
            variable: id(&format!("variable:apic/web/{variable}")),
            value: Sealed(vec![serial]),
            fingerprint: [serial; 16],
        };
        let before = self.state.service_cas().declaration(&id("policy:apic/web"));
        let command = CertificateCommand::IssueDeclared {
            policy: id("policy:apic/web"),
            id: certificate_id(serial),
            certificate: certificate("DNS:web.corp.example"),
            issuance: Issuance {
                protocol: Protocol::Policy,
                key: KeyDigest([serial; 16]),
                replaces: before.and_then(|found| Some(found.current.as_ref()?.id.serial)),
            },
            usage: CertificateUsage::Server,
            material: DeclaredMaterial {
                values: variables.iter().map(value).collect(),
                settings: [0; 16],
                roots: [0; 16],
                renew_at: Timestamp(NOW.0 + HOUR / 2),
            },
        };
        self.submit(&Actor::Node, CaCommand::Certificate(Box::new(command))).map(drop)
    }

    fn versions(&self, variable: &str) -> Vec<u32> {
        let secret = self.state.secret(&id(&format!("variable:apic/web/{variable}")));
        secret.map_or_else(Vec::new, |secret| secret.versions.keys().map(|one| one.0).collect())
    }
}

struct Request {
    certificate: SignedCertificate,
    key: KeyDigest,
    has_new_key: bool,
}

fn certificate(name: &str) -> SignedCertificate {
    SignedCertificate {
        signed_by: (1, 0),
        profile: "web".to_owned(),
        names: vec![name.to_owned()],
        not_before: Timestamp(NOW.0 - 1000),
        not_after: Timestamp(NOW.0 + HOUR),
        der: vec![0x30, 0],
    }
}

fn certificate_id(serial: u8) -> CertificateId {
    CertificateId { ca: ca(), serial: Serial::from_bytes(&[serial]).unwrap() }
}

#[test]
fn host_gets_what_its_profile_allows_and_nothing_else() {
    let mut cluster = Cluster::new();
    cluster.issue("app/web", 1, |_| {}).unwrap();
    let refused = |name: &str| certificate(name);
    for (name, text) in [
        ("DNS:web.other.example", "not allowed by this role"),
        ("DNS:corp.example", "not allowed by this role"),
        ("DNS:*.corp.example", "not allowed by this role"),
        ("IP:10.0.0.1", "not allowed by this role"),
    ] {
        let error = cluster.issue("app/web", 2, |request| request.certificate = refused(name));
        let Err(Rejection::Invalid(reason)) = error else { panic!("{name}: {error:?}") };
        assert!(reason.to_string().contains(text), "{name}: {reason}");
    }
    let too_long = cluster.issue("app/web", 2, |request| {
        request.certificate.not_after = Timestamp(NOW.0 + 3 * HOUR);
    });
    assert!(matches!(too_long, Err(Rejection::Stale { .. })), "{too_long:?}");
    assert_eq!(cluster.state.service_cas().certificates(&ca()).count(), 1);
}

#[test]
fn names_of_the_cluster_itself_are_never_signed() {
    let mut cluster = Cluster::new();
    cluster.annotate(PROFILE, "ca/dns", ".internal");
    let certificate = certificate("DNS:n1.conclave.internal");
    let error = cluster.issue("app/web", 1, |request| request.certificate = certificate);
    let Err(Rejection::Invalid(reason)) = error else { panic!("{error:?}") };
    assert!(reason.is("name_reserved"), "{reason}");
}

#[test]
fn host_that_lost_its_right_gets_nothing_that_was_signed_before() {
    let mut cluster = Cluster::new();
    let key = Cluster::permission(&id("host:app/web"), "sign");
    cluster.state.apply(&Effect::Delete(RowKey::Permission(key)));
    let error = cluster.issue("app/web", 1, |_| {});
    assert!(
        matches!(error, Err(Rejection::Forbidden { .. } | Rejection::NotFound { .. })),
        "{error:?}"
    );
    let stranger = cluster.issue("app/nobody", 1, |_| {});
    assert!(stranger.is_err());
}

#[test]
fn key_made_by_the_server_needs_the_privilege_issue() {
    let mut cluster = Cluster::new();
    assert!(cluster.issue("app/web", 1, |request| request.has_new_key = true).is_err());
    cluster.permit(&id("host:app/web"), "issue");
    cluster.issue("app/web", 1, |request| request.has_new_key = true).unwrap();
}

#[test]
fn names_that_must_be_proven_need_an_order_with_proofs() {
    let mut cluster = Cluster::new();
    cluster.annotate(PROFILE, "ca/challenge", "http-01");
    let error = cluster.issue("app/web", 1, |_| {});
    let Err(Rejection::Invalid(reason)) = error else { panic!("{error:?}") };
    assert!(reason.is("needs_acme"), "{reason}");
}

#[test]
fn lives_that_are_far_too_long_are_refused() {
    let mut cluster = Cluster::new();
    cluster.annotate(PROFILE, "ca/max_ttl", "PT18446744073709551615S");
    let error = cluster.issue("app/web", 1, |_| {});
    let Err(Rejection::Invalid(reason)) = error else { panic!("{error:?}") };
    assert!(reason.is("specify_duration"), "{reason}");
}

#[test]
fn serial_number_is_used_once_and_a_key_by_one_host() {
    let mut cluster = Cluster::new();
    cluster.issue("app/web", 1, |_| {}).unwrap();
    let again = cluster.issue("app/web", 1, |request| request.key = KeyDigest([9; 16]));
    assert!(matches!(again, Err(Rejection::Exists { .. })), "{again:?}");
    cluster.issue("app/web", 2, |request| request.key = KeyDigest([1; 16])).unwrap();
    let of_other = cluster.issue("app/db", 3, |request| request.key = KeyDigest([1; 16]));
    assert!(matches!(of_other, Err(Rejection::Invalid(_))), "{of_other:?}");
}

#[test]
fn key_revoked_as_stolen_gets_no_other_certificate() {
    let mut cluster = Cluster::new();
    cluster.issue("app/web", 1, |_| {}).unwrap();
    let list = RevocationList { number: 1, der: vec![0x30, 0], next_update: NOW };
    let revoke = |reason| CaCommand::PublishRevocationList {
        id: GenerationId { ca: ca(), number: 1 },
        replaces: 0,
        list: list.clone(),
        revoked: vec![(certificate_id(1).serial, reason)],
    };
    cluster.submit(&Actor::Role(id("host:app/web")), revoke(1)).unwrap();
    let error = cluster.issue("app/web", 2, |request| request.key = KeyDigest([1; 16]));
    let Err(Rejection::Invalid(reason)) = error else { panic!("{error:?}") };
    assert!(reason.is("key_compromised"), "{reason}");
    cluster.issue("app/web", 2, |_| {}).unwrap();
}

#[test]
fn owner_of_the_root_policy_revokes_for_a_removed_ca_from_its_feature_level() {
    let mut cluster = Cluster::at_level(feature_level::REVOCATION - 1);
    cluster.issue("app/web", 1, |_| {}).unwrap();
    cluster.add_resource("policy:root");
    for resource in ["webservice:conjur/internal/ca", PROFILE] {
        cluster.state.apply(&Effect::Delete(RowKey::Resource(id(resource))));
    }
    let revoke = |cluster: &mut Cluster, role: &str| {
        let command = CaCommand::PublishRevocationList {
            id: GenerationId { ca: ca(), number: 1 },
            replaces: 0,
            list: RevocationList { number: 1, der: vec![0x30, 0], next_update: NOW },
            revoked: vec![(certificate_id(1).serial, 0)],
        };
        cluster.submit(&Actor::Role(id(role)), command)
    };
    assert!(matches!(revoke(&mut cluster, "user:admin"), Err(Rejection::NotFound { .. })));
    cluster.run(Actor::Node, Command::RaiseLevel { level: NEWEST }).unwrap();
    assert!(matches!(revoke(&mut cluster, "host:app/db"), Err(Rejection::NotFound { .. })));
    revoke(&mut cluster, "user:admin").unwrap();
}

#[test]
fn declaration_needs_the_right_of_a_policy_above_it_and_keeps_versions_equal() {
    let mut cluster = Cluster::new();
    for variable in ["tls.crt", "tls.key"] {
        cluster.add_resource(&format!("variable:apic/web/{variable}"));
    }
    let both = ["tls.crt", "tls.key"];
    let error = cluster.issue_declared(1, &both);
    assert!(matches!(error, Err(Rejection::Forbidden { .. })), "{error:?}");
    cluster.permit(&id("policy:apic"), "issue");
    cluster.issue_declared(1, &both).unwrap();
    cluster.issue_declared(2, &both[..1]).unwrap();
    assert_eq!((cluster.versions("tls.crt"), cluster.versions("tls.key")), (vec![1, 2], vec![1]));
    cluster.issue_declared(3, &both).unwrap();
    assert_eq!(cluster.versions("tls.crt"), [1, 2, 3]);
    assert_eq!(cluster.versions("tls.key"), [1, 2, 3]);
}

#[test]
fn binding_and_nonce_register_one_account_once() {
    let mut cluster = Cluster::new();
    let acme_id = |text: &str| AcmeId { account: account("demo"), id: text.to_owned() };
    let host = id("host:app/web");
    let binding = AcmeBinding {
        host: host.clone(),
        key: Sealed(vec![1]),
        uses_left: 1,
        expires_at: Timestamp(NOW.0 + HOUR),
    };
    let mut acme = |actor: &Actor, command: AcmeCommand| {
        cluster.submit(actor, CaCommand::Acme(Box::new(command)))
    };
    let add = AcmeCommand::AddBinding { id: acme_id("kid"), binding };
    assert!(acme(&Actor::Role(id("host:app/db")), add.clone()).is_err());
    acme(&Actor::Role(host.clone()), add).unwrap();
    let register = |name: &str, nonce: u8| AcmeCommand::Register {
        id: acme_id(name),
        binding: "kid".to_owned(),
        account: AcmeAccount {
            host: host.clone(),
            jwk: "{}".to_owned(),
            thumbprint: [nonce; 32],
            key: KeyDigest([nonce; 16]),
            contacts: Vec::new(),
            is_deactivated: false,
            created_at: NOW,
        },
        nonce: Nonce { value: [nonce; 16], expires_at: Timestamp(NOW.0 + HOUR) },
    };
    let actor = Actor::Role(host.clone());
    acme(&actor, register("one", 1)).unwrap();
    let change = |nonce: u8| AcmeCommand::ChangeAccount {
        id: acme_id("one"),
        contacts: Some(vec!["mailto:a@corp.example".to_owned()]),
        deactivate: false,
        nonce: Nonce { value: [nonce; 16], expires_at: Timestamp(NOW.0 + HOUR) },
    };
    assert!(matches!(acme(&actor, change(1)), Err(Rejection::Exists { .. })));
    acme(&actor, change(2)).unwrap();
    assert!(acme(&actor, register("two", 3)).is_err(), "the binding was used up");
    let load = Command::LoadPolicy {
        policy: id("policy:root"),
        mode: LoadMode::Update,
        text: String::new(),
        text_sha256: String::new(),
        changes: vec![Event::RoleRemoved { role: host.clone() }],
        based_on: cluster.state.account(&account("demo")).unwrap().revision.into(),
    };
    cluster.run(Actor::Role(id("user:admin")), load).unwrap();
    let acme = cluster.state.service_cas().acme();
    assert!(acme.account(&acme_id("one")).is_none() && acme.binding(&acme_id("kid")).is_none());
}

#[test]
fn stored_annotation_that_is_unknown_keeps_its_profile_working_and_is_reported() {
    let mut cluster = Cluster::new();
    let before = Profile::read(&cluster.state, &id(PROFILE)).unwrap();
    assert_eq!(review::mistakes_of_ca(&cluster.state, &ca()), []);

    cluster.annotate(PROFILE, "ca/challenges", "dns-01");
    cluster.annotate(PROFILE, "ca/own_names", "yes");
    assert_eq!(Profile::read(&cluster.state, &id(PROFILE)), Ok(before));
    assert_eq!(review::mistakes_of_ca(&cluster.state, &ca()).len(), 2);
}

#[test]
fn new_roots_do_not_copy_a_key_that_was_destroyed_after_it_was_read() {
    for (fingerprint, is_accepted) in
        [(Fingerprint([1; 16]), true), (Fingerprint::DESTROYED, false)]
    {
        let (mut cluster, variable) = (Cluster::new(), id("variable:apic/web/tls.key"));
        cluster.add_resource("variable:apic/web/tls.key");
        cluster.permit(&id("policy:apic"), "issue");
        cluster.issue_declared(1, &["tls.key"]).unwrap();
        let record = SecretVersion { fingerprint, expires_at: None, created_at: NOW };
        cluster.state.put(&Row::SecretVersion(variable.clone(), Version(1), record));
        let values = vec![DeclaredValue { variable, value: Sealed(vec![1]), fingerprint: [1; 16] }];
        let command = CertificateCommand::WriteRoots {
            policy: id("policy:apic/web"),
            serial: certificate_id(1).serial,
            material: DeclaredMaterial { values, settings: [0; 16], roots: [1; 16], renew_at: NOW },
        };
        assert_eq!(
            cluster.submit(&Actor::Node, CaCommand::Certificate(Box::new(command))).is_ok(),
            is_accepted
        );
    }
}

#[test]
fn sequence_grows_when_another_ca_was_the_last_below_a_retired_root() {
    let mut state = Cluster::new().state;
    let first = |ca: &CaId| GenerationId { ca: ca.clone(), number: 1 };
    let record = state.service_cas().ca(&ca()).unwrap().clone();
    let mut old = state.service_cas().generation(&first(&ca())).unwrap().clone();
    (old.material.root_pem, old.status) = ("old".into(), GenerationStatus::Retired { since: NOW });
    let other = CaId { name: "team".to_owned(), ..ca() };
    for one in [ca().shared_root(), other.clone()] {
        let generation = CaRow::Generation(first(&one), old.clone());
        for row in [CaRow::Ca(one, record.clone()), generation] {
            state.apply(&Effect::put(Row::ServiceCa(row)));
        }
    }
    let bundle = |state: &State| {
        (trusted_roots(state, &ca(), NOW).len(), trust_sequence(state, &ca(), NOW).unwrap())
    };
    let (roots, sequence) = bundle(&state);
    state.apply(&Effect::Delete(RowKey::ServiceCa(CaRowKey::Generation(first(&other)))));
    assert_eq!(bundle(&state), (roots - 1, sequence + 1));
}
