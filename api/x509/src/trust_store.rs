//! Validates the certificates of TLS peers against the certificates that an administrator has configured.
//!
//! Being configured does not exempt a certificate from validation. A path continues through a configured
//! intermediate CA to its root if that is configured too, so the root's constraints and CRL apply.
//!
//! This one validator checks the certificates of logins and of outbound servers. Only connections between nodes, and
//! chains that the command line receives, use rustls's verifier.

use std::collections::BTreeSet;

use conclave_domain::types::time::Timestamp;

use crate::certificate::Certificate;
use crate::path::{PathError, Start, Trust, check_certificate, check_chain, check_usage};
use crate::policies;
use crate::revocation::RevocationLists;

/// Most comparisons of a name with a name constraint for one path.
const COMPARISONS_MAX: usize = 100_000;

/// The side of a TLS connection that presents a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Peer {
    Server,
    Client,
}

/// The certificates of a setting such as `ca-cert`.
#[derive(Debug)]
pub struct TrustStore {
    /// Those that are self-signed, whose issuer is not configured, or that only certify each other.
    roots: Vec<Certificate>,
    intermediates: Vec<Certificate>,
}

impl TrustStore {
    /// A store of these certificates, in any order.
    pub fn new(certificates: &[Certificate]) -> Self {
        let above = ancestors(certificates);
        let (mut roots, mut intermediates) = (Vec::new(), Vec::new());
        for (at, certificate) in certificates.iter().enumerate() {
            let is_root = above[at].iter().all(|other| above[*other].contains(&at));
            if is_root { &mut roots } else { &mut intermediates }.push(certificate.clone());
        }
        Self { roots, intermediates }
    }

    /// All configured certificates.
    pub fn certificates(&self) -> impl Iterator<Item = &Certificate> {
        self.roots.iter().chain(&self.intermediates)
    }

    /// Validates the certificate of a server, except for its name. `sent` are the certificates that followed it.
    /// A server's certificate that is itself configured needs no issuer.
    ///
    /// # Errors
    /// Why it is not trusted.
    pub fn validate_server(
        &self,
        leaf: &Certificate,
        sent: &[Certificate],
        now: Timestamp,
    ) -> Result<(), PathError> {
        if self.certificates().any(|one| one == leaf) {
            return check_pinned(leaf, Peer::Server, now);
        }
        self.find_path(leaf, sent, now, &|chain| check_peer(chain, Peer::Server, now)).map(drop)
    }

    /// Validates the certificate of a client, and returns its path, which starts with it. A self-signed
    /// certificate that is itself configured needs no CA.
    ///
    /// # Errors
    /// Why it is not trusted.
    pub fn validate_client(
        &self,
        leaf: &Certificate,
        sent: &[Certificate],
        crls: &RevocationLists,
        now: Timestamp,
    ) -> Result<Vec<Certificate>, PathError> {
        if leaf.is_ca {
            return Err(PathError::CaAsClient { subject: leaf.subject.clone() });
        }
        let trusted: Vec<&Certificate> = self.certificates().collect();
        let check_crls = |chain: &[&Certificate]| {
            crls.check_unlisted(chain, now)?;
            crls.check_covered(chain, now)?;
            crls.check_signed(chain, &trusted)
        };
        if self.roots.contains(leaf) && leaf.is_self_signed() {
            check_pinned(leaf, Peer::Client, now)?;
            return check_crls(&[leaf, leaf]).map(|()| vec![leaf.clone()]);
        }
        self.find_path(leaf, sent, now, &|chain| {
            check_peer(chain, Peer::Client, now)?;
            check_crls(chain)
        })
    }

    /// Checks that a configured certificate can authenticate any client, as its CA or as its own certificate.
    /// Only its extended key usage tells the latter from a CA that lacks basic constraints.
    ///
    /// # Errors
    /// Why it cannot.
    pub fn check_for_clients(
        &self,
        configured: &Certificate,
        crls: &RevocationLists,
        now: Timestamp,
    ) -> Result<(), PathError> {
        if configured.is_self_signed() {
            crls.check_unlisted(&[configured, configured], now)?;
            if configured.is_for_end_entity()
                && matches!(configured.extended_usage, Some((_, true)))
            {
                return check_pinned(configured, Peer::Client, now);
            }
        }
        let check = |chain: &[&Certificate]| {
            check_chain(chain, Start::Ca, now, false)?;
            chain.iter().try_for_each(|ca| check_supported(ca, Peer::Client))?;
            crls.check_unlisted(chain, now)
        };
        if self.roots.contains(configured) {
            return check(&[configured]);
        }
        self.find_path(configured, &[], now, &check).map(drop)
    }

    fn find_path(
        &self,
        first: &Certificate,
        sent: &[Certificate],
        now: Timestamp,
        check: &dyn Fn(&[&Certificate]) -> Result<(), PathError>,
    ) -> Result<Vec<Certificate>, PathError> {
        let unknown = sent.iter().filter(|one| self.certificates().all(|known| known != *one));
        let intermediates: Vec<Certificate> =
            self.intermediates.iter().chain(unknown).cloned().collect();
        Trust::new(&self.roots, &intermediates, now).search(first, check)
    }
}

impl Peer {
    /// As the extended key usage of a certificate.
    fn usage(self) -> (bool, bool) {
        (self == Self::Server, self == Self::Client)
    }
}

/// For each certificate, the positions of its issuers, of theirs, and so on.
fn ancestors(certificates: &[Certificate]) -> Vec<BTreeSet<usize>> {
    let issuers_of = |one: &Certificate| {
        let is_issuer =
            |at: &usize| certificates[*at] != *one && one.names_issuer(&certificates[*at]);
        let named: Vec<usize> = (0..certificates.len()).filter(is_issuer).collect();
        if named.is_empty() || one.is_self_signed() { Vec::new() } else { named }
    };
    let issuers: Vec<Vec<usize>> = certificates.iter().map(issuers_of).collect();
    let reachable = |first: &Vec<usize>| {
        let (mut found, mut next) = (BTreeSet::new(), first.clone());
        while let Some(at) = next.pop() {
            if found.insert(at) {
                next.extend(&issuers[at]);
            }
        }
        found
    };
    issuers.iter().map(reachable).collect()
}

fn check_pinned(leaf: &Certificate, peer: Peer, now: Timestamp) -> Result<(), PathError> {
    check_certificate(leaf, now)?;
    check_supported(leaf, peer)
}

fn check_supported(certificate: &Certificate, peer: Peer) -> Result<(), PathError> {
    if let Some(oid) = certificate.malformed_extension.clone() {
        return Err(PathError::MalformedExtension { subject: certificate.subject.clone(), oid });
    }
    check_usage(certificate, Some(peer.usage()))
}

/// Checks a chain whose signatures are valid. Unlike the chains that Conclave issues, it can contain any extension.
fn check_peer(chain: &[&Certificate], peer: Peer, now: Timestamp) -> Result<(), PathError> {
    let names: usize = chain.iter().map(|one| one.name_count()).sum();
    let constraints: usize = chain.iter().map(|one| one.name_constraints.count()).sum();
    if names.saturating_mul(constraints) > COMPARISONS_MAX {
        return Err(PathError::TooComplex);
    }
    check_chain(chain, Start::Leaf(Some(peer.usage())), now, false)?;
    for (at, certificate) in chain.iter().enumerate() {
        check_supported(certificate, peer)?;
        let mut below = chain[..at].iter().flat_map(|one| &one.alternative_names.opaque_types);
        if let Some(&kind) = below.find(|kind| certificate.name_constraints.restricts_opaque(kind))
        {
            let subject = certificate.subject.clone();
            return Err(PathError::UnsupportedConstraint { subject, kind });
        }
    }
    // As in OpenSSL and Go, the policy extensions of the root do not apply.
    let cas = chain[1..chain.len() - 1].iter().rev();
    if !policies::are_valid(cas.map(|ca| (&ca.policies, ca.is_self_issued())), &chain[0].policies) {
        return Err(PathError::Policy { subject: chain[0].subject.clone() });
    }
    Ok(())
}
