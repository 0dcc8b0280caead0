//! A certificate of the cluster between its creation and its installation in the state.

use conclave_domain::model::cluster_ca::{Certificate, CertificateKey, CertificateOrigin};
use conclave_domain::types::digest::sha256;
use conclave_storage::seal::{Cipher, Secret};

use super::authority::CertificateWithKey;
use super::error::CertificateError;
use super::template::Validity;

/// A certificate that was just created, its key in plaintext.
pub struct NewCertificate {
    pub(super) key: CertificateKey,
    pub(super) origin: CertificateOrigin,
    pub(super) issuer: Option<CertificateKey>,
    pub(super) issued: CertificateWithKey,
    pub(super) life: Validity,
    pub(super) names: Vec<String>,
    pub(super) configured: Vec<String>,
    pub(super) nodes: Vec<String>,
    pub(super) holders: Vec<u64>,
}

impl NewCertificate {
    pub(super) fn authority(
        key: CertificateKey,
        signer: Option<CertificateKey>,
        issued: CertificateWithKey,
        life: Validity,
    ) -> Self {
        Self {
            key,
            origin: CertificateOrigin::Internal,
            issuer: signer,
            issued,
            life,
            names: Vec::new(),
            configured: Vec::new(),
            nodes: Vec::new(),
            holders: Vec::new(),
        }
    }

    /// Its name and generation.
    pub fn key(&self) -> &CertificateKey {
        &self.key
    }

    pub(crate) fn names(&self) -> &[String] {
        &self.names
    }

    pub(crate) const fn validity(&self) -> Validity {
        self.life
    }

    /// The certificate with its key.
    pub fn issued(&self) -> &CertificateWithKey {
        &self.issued
    }

    /// The certificate as the state stores it, its key sealed.
    ///
    /// # Errors
    /// When the key cannot be sealed.
    pub fn seal(&self, cipher: &Cipher) -> Result<(CertificateKey, Certificate), CertificateError> {
        let private = Secret::new(self.issued.key_pem.as_bytes().to_vec());
        let [high, low, ..] = sha256(format!("{} {}", self.key, self.life.not_before.0).as_bytes());
        let certificate = Certificate {
            origin: self.origin,
            issuer: self.issuer.clone(),
            chain_pem: self.issued.certificate_pem.clone(),
            key: cipher.seal_labelled(&self.key.seal_label(), &private)?,
            names: self.names.clone(),
            configured_names: self.configured.clone(),
            nodes: self.nodes.clone(),
            key_holders: self.holders.clone(),
            not_before: self.life.not_before,
            not_after: self.life.not_after,
            renew_at: match self.origin {
                CertificateOrigin::Internal => self.life.renew_at(u16::from_be_bytes([high, low])),
                CertificateOrigin::Imported => self.life.replace_at(),
            },
        };
        Ok((self.key.clone(), certificate))
    }
}
