//! Which certificates may be installed, and which may be retired.

use std::collections::BTreeSet;

use crate::model::cluster_ca::key::CertificateKey;
use crate::model::cluster_ca::{
    BALANCER_PREFIX, CLUSTER_CA, CSR_PREFIX, Certificate, CertificateOrigin, EDGE_PREFIX, ROOT_CA,
    RenewalStatus,
};
use crate::model::event::Event;
use crate::model::outcome::Rejection;
use crate::model::outcome::reason::{self, Reason};
use crate::rules::context::{Decision, DecisionContext, single_event};
use crate::state::State;

/// Most certificates in one install command.
const INSTALL_CERTIFICATES_MAX: usize = 64;

impl DecisionContext<'_> {
    pub(crate) fn install_certificates(&self, new: &[(CertificateKey, Certificate)]) -> Decision {
        self.require_node("install certificates")?;
        validate_install(self.state, new)?;
        single_event(Event::CertificatesInstalled { certificates: new.to_vec() })
    }

    pub(crate) fn mark_certificate(
        &self,
        key: &CertificateKey,
        condition: &RenewalStatus,
    ) -> Decision {
        self.require_node("mark a certificate")?;
        let newest = self.state.newest_certificate(&key.name).map(|(newest, _)| newest);
        if newest != Some(key) {
            return Err(Rejection::Invalid(reason::certificate_inactive(key)));
        }
        single_event(Event::CertificateMarked { key: key.clone(), status: condition.clone() })
    }

    pub(crate) fn retire_certificate(&self, key: &CertificateKey) -> Decision {
        self.require_node("retire a certificate")?;
        validate_retire(self.state, key)?;
        single_event(Event::CertificateRetired { key: key.clone() })
    }
}

/// Checks that these certificates may be installed together, in this order.
///
/// # Errors
/// [`Rejection::Exists`] if another node was faster, [`Rejection::Invalid`] if they are malformed.
fn validate_install(
    state: &State,
    certificates: &[(CertificateKey, Certificate)],
) -> Result<(), Rejection> {
    let invalid = |reason: Reason| Err(Rejection::Invalid(reason));
    if certificates.is_empty() || certificates.len() > INSTALL_CERTIFICATES_MAX {
        return invalid(reason::certificate_count(certificates.len()));
    }
    let mut new_keys = BTreeSet::new();
    for (key, certificate) in certificates {
        let newest = state.newest_certificate(&key.name).map_or(0, |(newest, _)| newest.generation);
        if key.generation <= newest {
            return Err(Rejection::Exists { what: "certificate".to_owned(), id: key.to_string() });
        }
        if key.generation != newest + 1 || !new_keys.insert(key) {
            return invalid(reason::generation_gap(key, newest));
        }
        match &certificate.issuer {
            None if key.name == ROOT_CA => {}
            None if certificate.origin == CertificateOrigin::Imported && is_standalone(key) => {}
            None => return invalid(reason::no_issuer(key)),
            Some(issuer) => {
                if !new_keys.contains(issuer) && state.certificate_by_key(issuer).is_none() {
                    return invalid(reason::issuer_inactive(key, issuer));
                }
            }
        }
        if certificate.not_after <= certificate.not_before {
            return invalid(reason::empty_validity(key));
        }
    }
    Ok(())
}

/// Checks that a certificate may be retired: a replaced root or an intermediate other than the
/// cluster's own, if no certificate issued by it is left; any imported certificate or request.
///
/// # Errors
/// [`Rejection::Invalid`] with the reason.
fn validate_retire(state: &State, key: &CertificateKey) -> Result<(), Rejection> {
    let invalid = |reason: Reason| Err(Rejection::Invalid(reason));
    if state.certificate_by_key(key).is_none() {
        return invalid(reason::unknown_certificate(key));
    }
    if is_standalone(key) {
        return Ok(());
    }
    let newest = state.newest_certificate(&key.name).map_or(0, |(newest, _)| newest.generation);
    let is_extra_intermediate = key.name != CLUSTER_CA && is_intermediate(state, key);
    if !is_extra_intermediate && (key.name != ROOT_CA || key.generation >= newest) {
        return invalid(reason::certificate_in_use(key));
    }
    let mut issued_by_key = state
        .certificates()
        .filter(|(_, record)| record.certificate.issuer.as_ref() == Some(key))
        .map(|(issued, _)| issued);
    match issued_by_key.next() {
        Some(issued) => invalid(reason::still_signed_by(issued, key)),
        None => Ok(()),
    }
}

/// Whether the certificate has no place in the hierarchy that the cluster renews.
fn is_standalone(key: &CertificateKey) -> bool {
    [EDGE_PREFIX, CSR_PREFIX, BALANCER_PREFIX].iter().any(|prefix| key.name.starts_with(prefix))
}

/// Whether the certificate is signed directly by a root.
fn is_intermediate(state: &State, key: &CertificateKey) -> bool {
    let record = state.certificate_by_key(key);
    let issuer = record.and_then(|record| record.certificate.issuer.as_ref());
    issuer.is_some_and(|issuer| issuer.name == ROOT_CA)
}
