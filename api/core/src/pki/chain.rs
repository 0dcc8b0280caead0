//! The certificates above one that a CA has issued, in the order in which each is signed by the next.

use conclave_api_types::certificates::ChainCertificate;
use conclave_domain::digest::hex;
use conclave_domain::pki::records::SigningMaterial;
use conclave_domain::time::Timestamp;
use conclave_x509::file::stored_certificates;
use conclave_x509::{Certificate, to_pem};

use crate::wire::time::whole_seconds;

/// The chain of a generation of a CA.
#[derive(Debug, Clone)]
pub struct Chain {
    /// From the CA that signs to the root.
    pub with_root: Vec<Certificate>,
    /// Certificates that lead from older roots to this one, as PEM.
    pub cross_pem: String,
}

impl Chain {
    /// Builds the chain of a CA's generation at a time.
    pub fn new(material: &SigningMaterial, now: Timestamp) -> Self {
        Self {
            with_root: stored_certificates(&material.chain_pem()),
            cross_pem: material.cross_pems(now).collect(),
        }
    }

    /// The certificates as the API shows them, starting at the root.
    pub fn describe(&self) -> Vec<ChainCertificate> {
        let described = self.with_root.iter().rev().map(|certificate| ChainCertificate {
            subject: certificate.subject.to_string(),
            fingerprint: hex(&certificate.fingerprint()),
            not_before: whole_seconds(certificate.not_before),
            not_after: whole_seconds(certificate.not_after),
            pem: certificate.to_pem(),
        });
        described.collect()
    }

    /// The CA that signs, as PEM.
    pub fn issuer_pem(&self) -> String {
        to_pem(self.with_root.first())
    }

    /// All but the root, as PEM.
    pub fn intermediates_pem(&self) -> String {
        to_pem(self.with_root.split_last().map_or(&[][..], |(_, below)| below))
    }

    /// What a server sends after its own certificate. Clients that trust only an older root accept it too.
    pub fn for_servers(&self) -> String {
        self.intermediates_pem() + &self.cross_pem
    }
}
