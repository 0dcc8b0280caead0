//! No row outlives a record to which it refers.

use std::collections::BTreeSet;

use conclave_domain::model::effect::CaRow;
use conclave_domain::model::effect::Row;
use conclave_domain::model::records::{MembershipKey, SecretVersion};
use conclave_domain::state::State;
use conclave_domain::types::id::{Id, ResourceKind};

use super::run::{check_states, runs};

#[test]
fn no_row_has_a_dangling_reference() {
    check_states(1, assert_no_dangling_references);
}

#[test]
fn value_is_on_disk_exactly_if_its_version_says_so() {
    for mut run in runs::<1>() {
        let mut versions = BTreeSet::new();
        while let Some(envelope) = run.next_command() {
            run.replicas[0].apply(&envelope);
            run.replicas[0].store.read(|view| {
                for (id, _) in view.state.resources(None, None) {
                    let numbers =
                        view.state.secret(id).into_iter().flat_map(|secret| secret.versions.keys());
                    versions.extend(numbers.map(|version| (id.clone(), *version)));
                }
                versions.retain(|(id, version)| {
                    let record =
                        view.state.secret(id).and_then(|secret| secret.versions.get(version));
                    let is_on_disk = view.stored_value(id, *version).unwrap().is_some();
                    assert_eq!(
                        is_on_disk,
                        record.is_some_and(SecretVersion::is_stored),
                        "{id}, {version:?}"
                    );
                    record.is_some()
                });
            });
        }
    }
}

fn assert_no_dangling_references(state: &State) {
    let role = |id: &Id| assert!(state.role(id).is_some(), "no role {id}");
    let resource = |id: &Id| assert!(state.resource(id).is_some(), "no resource {id}");
    let policy = |id: &Option<Id>| {
        if let Some(id) = id {
            resource(id);
        }
    };
    for row in state.rows() {
        match row {
            Row::Role(id, record) => {
                assert_eq!(
                    state.credential(&id).is_some(),
                    id.kind().has_credentials(),
                    "credential of {id}"
                );
                resource(&id);
                policy(&record.policy);
            }
            Row::Resource(id, record) => {
                role(&record.owner);
                policy(&record.policy);
                if id.kind().is_role() && id != record.owner {
                    role(&id);
                    let key = MembershipKey { role: id, member: record.owner, ownership: true };
                    assert!(state.membership(&key).is_some(), "no {key:?}");
                }
            }
            Row::Membership(key, record) => {
                role(&key.role);
                role(&key.member);
                policy(&record.policy);
                if key.ownership {
                    assert_eq!(state.resource(&key.role).unwrap().owner, key.member);
                }
            }
            Row::Permission(key, record) => {
                if key.resource.kind() != ResourceKind::Folder {
                    resource(&key.resource);
                }
                role(&key.role);
                policy(&record.policy);
            }
            Row::Annotation(id, _, record) => {
                resource(&id);
                policy(&record.policy);
            }
            Row::AccessRequest(_, request) => {
                role(&request.terms.key.group);
                role(&request.terms.key.member);
            }
            Row::DenialReason(key, _) => {
                assert!(state.access_requests().get(&key).is_some(), "{key:?}");
            }
            Row::Webhook(group, _) | Row::WebhookDeliveries(group, _) => {
                role(&group);
                assert!(state.webhook(&group).and(state.webhook_deliveries(&group)).is_some());
            }
            Row::TemporaryMembership(key, _) => {
                role(&key.group);
                role(&key.member);
            }
            // A binding outlasts its authenticator, and an issuer's name outlasts the issuer.
            Row::Credential(id, _)
            | Row::Bindings(id, _)
            | Row::Holds(id, _)
            | Row::Edge(id, _)
            | Row::CredentialIssuers(id, _) => {
                role(&id);
            }
            Row::SecretVersion(id, ..) | Row::KvConfig(id, _) => resource(&id),
            Row::PolicyVersion(id, _, record) => {
                resource(&id);
                role(&record.role);
            }
            Row::KvHistory(path, _) => assert!(state.account(path.account()).is_some(), "{path:?}"),
            Row::ImportedKey(id, ..) => assert!(state.account(id.account()).is_some(), "{id}"),
            Row::KvLifecycle(path, _) | Row::KvTrash(path, _) => {
                assert!(state.kv_history(&path).is_some(), "{path:?}");
            }
            Row::LoginRevocation(key, _) => {
                resource(&key.subject);
                resource(&key.webservice);
            }
            Row::Lease(_, lease) if lease.is_live() => {
                role(&lease.holder);
                resource(&lease.variable);
            }
            Row::LeaseToken(id, _) => {
                assert!(state.leases().all().any(|(_, lease)| lease.token == Some(id)), "{id:?}");
            }
            Row::ServiceCa(CaRow::AcmeAccount(_, account)) => role(&account.host),
            Row::ServiceCa(CaRow::AcmeBinding(_, binding)) => role(&binding.host),
            Row::Account(..)
            | Row::SecretValue(..)
            | Row::Keyring(_)
            | Row::JoinToken(..)
            | Row::Member(..)
            | Row::StoredReply(..)
            | Row::Issuer(..)
            | Row::AuditBlock(..)
            | Row::AuditHead(_)
            | Row::AuditDelivered(_)
            | Row::AuditSource(..)
            | Row::Certificate(..)
            | Row::ServiceCa(_)
            | Row::RootKeys(_)
            | Row::RecoverySet(_)
            | Row::Retention(_)
            | Row::Sites(_)
            | Row::RetentionTime(_)
            | Row::ClusterSettings(_)
            | Row::Lease(..)
            | Row::TokenExtension(..)
            | Row::CountedToken(..)
            | Row::SecretIdRevocation(..)
            | Row::StagedPart(..)
            | Row::Level(_) => {}
            Row::HostFactoryToken(_, token) => assert!(state.resource(&token.factory).is_some()),
            Row::SecretId(key, _) => assert!(state.credential(&key.host).is_some(), "{key:?}"),
            Row::AuthenticatorConfig(id, _) | Row::RejectedRotation(id, _) => {
                assert!(state.resource(&id).is_some());
            }
        }
    }
}
