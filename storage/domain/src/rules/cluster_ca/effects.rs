//! The writes for the certificates of the cluster's CA.

use crate::model::cluster_ca::{
    Certificate, CertificateKey, CertificateRecord, ROOT_CA, RenewalStatus,
};
use crate::model::effect::{Row, RowKey};
use crate::rules::writer::EffectWriter;

impl EffectWriter<'_> {
    pub(crate) fn certificates_installed(
        &mut self,
        certificates: &[(CertificateKey, Certificate)],
    ) {
        for (key, certificate) in certificates {
            let before = self.state.newest_certificate(&key.name).map(|(before, _)| before);
            if let Some(before) = before.filter(|before| before.name != ROOT_CA) {
                self.delete(RowKey::Certificate(before.clone()));
            }
            let record = CertificateRecord {
                certificate: certificate.clone(),
                installed_at: self.at,
                renewal: RenewalStatus::Ready,
            };
            self.put(Row::Certificate(key.clone(), record));
        }
    }

    pub(crate) fn certificate_marked(&mut self, key: &CertificateKey, status: &RenewalStatus) {
        if let Some(before) = self.state.certificate_by_key(key) {
            let record = CertificateRecord { renewal: status.clone(), ..before.clone() };
            self.put(Row::Certificate(key.clone(), record));
        }
    }
}
