//! Where the rows of service CAs have sealed values.

use serde::{Deserialize, Serialize};

use super::acme::records::AcmeId;
use super::issuance::JwtKeyId;
use super::records::{CaId, GenerationId, LeafId};

/// A sealed value of a service CA.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CaSecret {
    /// The secret settings of a CA.
    Settings(CaId),
    /// The key of a generation.
    GenerationKey(GenerationId),
    /// The key of a certificate that the cluster keeps.
    LeafKey(LeafId),
    /// A key that signs tokens of workloads.
    JwtKey(JwtKeyId),
    /// The key of a signing request to another CA.
    RequestKey(CaId),
    /// The key of an ACME binding.
    BindingKey(AcmeId),
}

impl CaSecret {
    /// The label with which it is sealed.
    pub fn seal_label(&self) -> String {
        match self {
            Self::Settings(id) => id.settings_label(),
            Self::GenerationKey(id) => id.key_label(),
            Self::LeafKey(id) => id.key_label(),
            Self::JwtKey(id) => id.key_label(),
            Self::RequestKey(id) => format!("key of the signing request of the service CA {id}"),
            Self::BindingKey(id) => id.binding_label(),
        }
    }
}
