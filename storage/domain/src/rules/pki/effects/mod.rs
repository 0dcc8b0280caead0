//! The rows that an event of a service CA writes.

mod certificates;
mod writer;

use std::collections::BTreeSet;

use crate::model::effect::{CaRow, CaRowKey};
use crate::model::pki::acme::records::AcmeBinding;
use crate::model::pki::command::{CaEvent, IntentionChange, KeptKey};
use crate::model::pki::issuance::{JwtKey, SigningRequest};
use crate::model::pki::records::{
    CaConfig, CaFailure, CaGeneration, CaId, CertificateId, GenerationId, GenerationStatus,
    Intention, IntentionId, IssuedCertificate, Leaf, LeafId, Revocation, RevocationList, Serial,
    ServiceCa, SigningMaterial,
};
use crate::model::pki::rows::CaSecret;
use crate::model::records::Sealed;
use crate::rules::pki::effects::writer::CaWriter;
use crate::types::id::AccountName;

impl CaWriter<'_> {
    pub(crate) fn write_event(&mut self, event: &CaEvent) {
        match event {
            CaEvent::GenerationPublished { id, material } => self.publish(id, material),
            CaEvent::Configured { ca, trust_domain, config } => {
                self.configure(ca, trust_domain, config);
            }
            CaEvent::GenerationActivated { id } => self.activate(id),
            CaEvent::IntermediateReplaced { id, intermediate_pem, not_after } => {
                if let Some(before) = self.state.generation(id) {
                    let mut generation = before.clone();
                    generation.material.intermediate_pem.clone_from(intermediate_pem);
                    generation.material.not_after = *not_after;
                    generation.revision += 1;
                    generation.signs_since = self.at;
                    self.put(CaRow::Generation(id.clone(), generation));
                }
                self.generations_changed(&id.ca);
            }
            CaEvent::GenerationRemoved { id } => {
                self.delete(CaRowKey::Generation(id.clone()));
                self.delete(CaRowKey::RevocationList(id.clone()));
                self.generations_changed(&id.ca);
            }
            CaEvent::CertificateIssued { id, certificate, der, leaf } => {
                self.issue(id, certificate, der, leaf.as_ref());
            }
            CaEvent::RevocationListPublished { id, list, revoked } => {
                self.publish_list(id, list, revoked);
            }
            CaEvent::FailureReported { ca, reason } => {
                if let Some(before) = self.state.ca(ca) {
                    let since = before.failure.as_ref().map_or(self.at, |failure| failure.since);
                    let failure =
                        reason.as_ref().map(|reason| CaFailure { reason: reason.clone(), since });
                    self.put(CaRow::Ca(ca.clone(), ServiceCa { failure, ..before.clone() }));
                }
            }
            CaEvent::CertificatesSwept { ca, serials } => {
                for serial in serials {
                    let id = CertificateId { ca: ca.clone(), serial: *serial };
                    self.delete(CaRowKey::CertificateDer(id.clone()));
                    if self.state.issuance(&id).is_some() {
                        self.delete(CaRowKey::Issuance(id.clone()));
                    }
                    self.delete(CaRowKey::Certificate(id));
                }
                let (state, serials) = (self.state, BTreeSet::from_iter(serials));
                let ended = state.leaves(ca).filter(|(_, leaf)| serials.contains(&leaf.serial));
                for (profile, _) in ended {
                    let id = LeafId { ca: ca.clone(), profile: profile.to_owned() };
                    self.delete(CaRowKey::Leaf(id));
                }
            }
            CaEvent::IntentionChanged { id, change } => {
                self.change_intention(id, change.as_ref());
            }
            CaEvent::Certificate(event) => self.write_certificate_event(event),
            CaEvent::Acme(event) => self.write_acme_event(event),
        }
    }

    fn publish(&mut self, id: &GenerationId, material: &SigningMaterial) {
        let generation = CaGeneration {
            material: material.clone(),
            status: GenerationStatus::Published,
            created: self.index,
            revision: 0,
            signs_since: self.at,
        };
        self.put(CaRow::Generation(id.clone(), generation));
        self.generations_changed(&id.ca);
    }

    fn configure(&mut self, id: &CaId, trust_domain: &str, config: &CaConfig) {
        let before = self.state.ca(id);
        let ca = ServiceCa {
            config: config.clone(),
            trust_domain: before
                .map_or_else(|| trust_domain.to_owned(), |ca| ca.trust_domain.clone()),
            created: before.map_or(self.index, |ca| ca.created),
            modified: self.index,
            generations_modified: before.map_or(self.index, |ca| ca.generations_modified),
            failure: None,
        };
        self.put(CaRow::Ca(id.clone(), ca));
    }

    fn activate(&mut self, id: &GenerationId) {
        let state = self.state;
        for (number, before) in state.generations(&id.ca) {
            let mut generation = before.clone();
            if number == id.number {
                generation.status = GenerationStatus::Active;
                generation.created = self.index;
                generation.signs_since = self.at;
            } else if before.status == GenerationStatus::Active {
                generation.status = GenerationStatus::Retired { since: self.at };
            } else {
                continue;
            }
            self.put(CaRow::Generation(GenerationId { ca: id.ca.clone(), number }, generation));
        }
        self.generations_changed(&id.ca);
    }

    fn issue(
        &mut self,
        id: &CertificateId,
        certificate: &IssuedCertificate,
        der: &[u8],
        leaf: Option<&(LeafId, KeptKey, u32)>,
    ) {
        self.put_certificate(id, certificate, der);
        if let Some((leaf_id, kept, revision)) = leaf {
            let generation = GenerationId { ca: id.ca.clone(), number: certificate.generation };
            let leaf = Leaf {
                serial: id.serial,
                key: kept.key.clone(),
                signed_by: (certificate.generation, *revision),
                intermediate_pem: self
                    .state
                    .generation(&generation)
                    .map_or_else(String::new, |one| one.material.intermediate_pem.clone()),
                renew_at: kept.renew_at,
                modified: self.index,
            };
            self.put(CaRow::Leaf(leaf_id.clone(), leaf));
        }
    }

    fn publish_list(&mut self, id: &GenerationId, list: &RevocationList, new: &[(Serial, u8)]) {
        self.put(CaRow::RevocationList(id.clone(), list.clone()));
        for (serial, reason) in new {
            let id = CertificateId { ca: id.ca.clone(), serial: *serial };
            if let Some(before) = self.state.certificate(&id) {
                let revocation = Some(Revocation { at: self.at, reason: *reason });
                let revoked = IssuedCertificate { revocation, ..before.clone() };
                self.put(CaRow::Certificate(id, revoked));
            }
        }
    }

    fn change_intention(&mut self, id: &IntentionId, change: Option<&IntentionChange>) {
        let Some(IntentionChange { allowed, description }) = change else {
            self.delete(CaRowKey::Intention(id.clone()));
            return;
        };
        let before = self.state.intention(id);
        let intention = Intention {
            allowed: *allowed,
            description: description.clone(),
            created_at: before.map_or(self.at, |before| before.created_at),
            modified_at: self.at,
            created: before.map_or(self.index, |before| before.created),
            modified: self.index,
        };
        self.put(CaRow::Intention(id.clone(), intention));
    }

    /// Replaces a sealed value.
    pub(crate) fn reseal(&mut self, secret: &CaSecret, sealed: &Sealed) {
        match secret {
            CaSecret::Settings(id) => {
                if let Some(mut ca) = self.state.ca(id).cloned() {
                    ca.config.sealed_settings = sealed.clone();
                    self.put(CaRow::Ca(id.clone(), ca));
                }
            }
            CaSecret::GenerationKey(id) => {
                if let Some(mut generation) = self.state.generation(id).cloned() {
                    generation.material.key = sealed.clone();
                    self.put(CaRow::Generation(id.clone(), generation));
                }
            }
            CaSecret::LeafKey(id) => {
                if let Some(leaf) = self.state.leaf(id) {
                    self.put(CaRow::Leaf(id.clone(), Leaf { key: sealed.clone(), ..leaf.clone() }));
                }
            }
            CaSecret::JwtKey(id) => {
                if let Some(found) = self.state.jwt_key(id) {
                    let key = JwtKey { key: sealed.clone(), ..found.clone() };
                    self.put(CaRow::JwtKey(id.clone(), key));
                }
            }
            CaSecret::RequestKey(id) => {
                if let Some(found) = self.state.signing_request(id) {
                    let request = SigningRequest { key: sealed.clone(), ..found.clone() };
                    self.put(CaRow::SigningRequest(id.clone(), request));
                }
            }
            CaSecret::BindingKey(id) => {
                if let Some(found) = self.state.acme().binding(id) {
                    let binding = AcmeBinding { key: sealed.clone(), ..found.clone() };
                    self.put(CaRow::AcmeBinding(id.clone(), binding));
                }
            }
        }
    }

    /// Deletes everything of an account.
    pub(crate) fn delete_account(&mut self, account: &AccountName) {
        for key in self.state.keys_of_account(account) {
            self.delete(key);
        }
    }
}
