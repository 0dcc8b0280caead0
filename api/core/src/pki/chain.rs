//! The certificates above one that a CA has issued, in the order in which each is signed by the next.

use conclave_api_types::certificates::ChainCertificate;
use conclave_domain::model::pki::records::{CaId, Serial, SigningMaterial};
use conclave_domain::state::State;
use conclave_domain::types::digest::hex;
use conclave_domain::types::time::Timestamp;
use conclave_x509::file::stored_certificates;
use conclave_x509::{Certificate, to_pem};

use crate::wire::time::whole_seconds;

/// The generations of a CA whose certificates a root of the cluster has revoked.
pub fn revoked_generations(state: &State, ca: &CaId) -> Vec<u32> {
    let (cas, roots) = (state.service_cas(), [ca.shared_root(), ca.own_root()]);
    // A root records the name of the CA as the profile.
    let of_ca =
        roots.iter().flat_map(|root| cas.revoked(root)).filter(|(_, one)| one.profile == ca.name);
    let serials: Vec<Serial> = of_ca.map(|(serial, _)| *serial).collect();
    if serials.is_empty() {
        return Vec::new();
    }
    let revoked = cas.generations(ca).filter(|(_, generation)| {
        let own = stored_certificates(&generation.material.intermediate_pem);
        own.first().and_then(Certificate::serial).is_some_and(|serial| serials.contains(&serial))
    });
    revoked.map(|(number, _)| number).collect()
}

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
