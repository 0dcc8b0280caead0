//! The key of a certificate in the state.

use serde::{Deserialize, Serialize};

/// Identifies a certificate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CertificateKey {
    /// Its name, which determines its purpose.
    pub name: String,
    /// Counts from 1.
    pub generation: u32,
}

impl CertificateKey {
    /// The label with which its private key is sealed.
    pub fn seal_label(&self) -> String {
        format!("key of the certificate {}/{}", self.name, self.generation)
    }
}

impl std::fmt::Display for CertificateKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}, generation {}", self.name, self.generation)
    }
}
