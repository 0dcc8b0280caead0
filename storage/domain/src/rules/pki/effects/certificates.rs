//! The rows that events write about certificates of hosts and policies, and about ACME.

use super::writer::CaWriter;
use crate::model::effect::{CaRow, CaRowKey};
use crate::model::pki::acme::command::AcmeEvent;
use crate::model::pki::certificate_command::CertificateEvent;
use crate::model::pki::records::{CertificateId, IssuedCertificate};
use crate::types::time::LogIndex;

impl CaWriter<'_> {
    /// Adds a certificate to the inventory.
    pub(super) fn put_certificate(
        &mut self,
        id: &CertificateId,
        certificate: &IssuedCertificate,
        der: &[u8],
    ) {
        let issued = IssuedCertificate { issued: self.index, ..certificate.clone() };
        self.put(CaRow::Certificate(id.clone(), issued));
        self.put(CaRow::CertificateDer(id.clone(), der.to_vec()));
    }

    pub(super) fn write_certificate_event(&mut self, event: &CertificateEvent) {
        match event {
            CertificateEvent::Issued { id, certificate, issuance, der } => {
                self.put_certificate(id, certificate, der);
                self.put(CaRow::Issuance(id.clone(), *issuance));
            }
            CertificateEvent::DeclarationSet { policy, declaration: None } => {
                self.delete(CaRowKey::Declaration(policy.clone()));
            }
            CertificateEvent::DeclarationSet { policy, declaration: Some(declaration) } => {
                let mut declaration = declaration.clone();
                if let Some(current) = &mut declaration.current
                    && current.written == LogIndex(0)
                {
                    current.written = self.index;
                }
                self.put(CaRow::Declaration(policy.clone(), declaration));
            }
            CertificateEvent::JwtKeySet { id, key } => {
                match key {
                    None => self.delete(CaRowKey::JwtKey(id.clone())),
                    Some(key) => {
                        let mut key = key.clone();
                        key.created = self.index;
                        self.put(CaRow::JwtKey(id.clone(), key));
                    }
                }
                self.generations_changed(&id.ca);
            }
            CertificateEvent::SigningRequestSet { ca, request: None } => {
                self.delete(CaRowKey::SigningRequest(ca.clone()));
            }
            CertificateEvent::SigningRequestSet { ca, request: Some(request) } => {
                self.put(CaRow::SigningRequest(ca.clone(), request.clone()));
            }
            CertificateEvent::CaRemoved { ca } => {
                for key in self.state.keys_of_ca(ca) {
                    self.delete(key);
                }
            }
        }
    }

    pub(super) fn write_acme_event(&mut self, event: &AcmeEvent) {
        match event {
            AcmeEvent::BindingSet { id, binding } => {
                self.put(CaRow::AcmeBinding(id.clone(), binding.clone()));
            }
            AcmeEvent::AccountSet { id, account } => {
                self.put(CaRow::AcmeAccount(id.clone(), account.clone()));
            }
            AcmeEvent::OrderSet { id, order } => {
                self.put(CaRow::AcmeOrder(id.clone(), order.clone()));
            }
            AcmeEvent::Spent { id, expires_at } => {
                self.put(CaRow::Spent(id.clone(), *expires_at));
            }
            AcmeEvent::Swept { bindings, orders, spent } => {
                for id in bindings {
                    self.delete(CaRowKey::AcmeBinding(id.clone()));
                }
                for id in orders {
                    self.delete(CaRowKey::AcmeOrder(id.clone()));
                }
                for id in spent {
                    self.delete(CaRowKey::Spent(id.clone()));
                }
            }
        }
    }
}
