//! Revokes certificates, and publishes certificate revocation lists (CRLs).

use std::time::Duration;

use conclave_api_core::pki::port::{CaCaller, CaError};
use conclave_domain::model::feature_level;
use conclave_domain::model::pki::certificate_command::CertificateCommand;
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::model::pki::issuance::Protocol;
use conclave_domain::model::pki::records::{
    CertificateId, GenerationId, RevocationList, Serial, SigningMaterial,
};
use conclave_domain::state::State;
use conclave_x509::{Certificate, Crl, RevokedEntry};

use super::authority::{first_certificate, open_signer};
use super::cluster::{commit, of_declared};
use super::error::{failed, is_stale};
use super::issuing::{issuance_of, record_of};
use crate::port::Node;

/// How long a CRL is valid.
pub(super) const CRL_LIFETIME: Duration = Duration::from_hours(7 * 24);
const CRL_ATTEMPTS: usize = 5;

/// Revokes a certificate. `shown` is the certificate itself, which the inventory may not know.
pub(super) async fn revoke(
    node: &Node,
    caller: Option<&CaCaller>,
    id: &CertificateId,
    shown: Option<&Certificate>,
    reason: u8,
) -> Result<(), CaError> {
    let known = node
        .state()
        .read(|view| view.state.service_cas().certificate(id).map(|found| found.generation));
    let number = match (known, shown) {
        (Some(number), None) => number,
        // Anyone can put a known serial number into a certificate of their own.
        (Some(number), Some(shown)) if stored(node, id)?.has_same_content(shown) => number,
        (Some(_), Some(_)) => return Err(foreign()),
        (None, Some(shown)) => record_shown(node, id, shown).await?,
        (None, None) => {
            return Err(CaError::BadRequest(format!(
                "no certificate has the serial number {}",
                id.serial
            )));
        }
    };
    let number = node.state().read(|view| recording_generation(view.state, id, number))?;
    let generation = GenerationId { ca: id.ca.clone(), number };
    publish(node, caller, &generation, Some((id.serial, reason))).await?;
    let same = node.state().read(|view| generations_with_same_key(view.state, &generation));
    for number in same.into_iter().filter(|other| *other != number) {
        publish_crl(node, &GenerationId { ca: id.ca.clone(), number }).await?;
    }
    Ok(())
}

/// The generation with whose next CRL a revocation is recorded: the active one if the signer has been removed.
fn recording_generation(state: &State, id: &CertificateId, signer: u32) -> Result<u32, CaError> {
    let cas = state.service_cas();
    if cas.generation(&GenerationId { ca: id.ca.clone(), number: signer }).is_some() {
        return Ok(signer);
    }
    let active = cas
        .active_generation(&id.ca)
        .filter(|_| state.feature_level() >= feature_level::REVOCATION);
    active.map(|(number, _)| number).ok_or_else(|| {
        CaError::BadRequest(format!(
            "the key that signed the certificate {} has been removed; upgrade all members of the \
             cluster to revoke it",
            id.serial
        ))
    })
}

/// A certificate in the inventory.
pub(super) fn stored(node: &Node, id: &CertificateId) -> Result<Certificate, CaError> {
    let der = node.state().read(|view| view.certificate_der(id)).map_err(failed)?;
    Certificate::from_der(&der.ok_or_else(foreign)?).map_err(failed)
}

fn foreign() -> CaError {
    CaError::BadRequest("the certificate was not issued by this CA".to_owned())
}

/// Records a certificate that the CA signed after the backup from which the cluster was restored. Returns
/// the generation that signed it.
async fn record_shown(
    node: &Node,
    id: &CertificateId,
    shown: &Certificate,
) -> Result<u32, CaError> {
    let signed_by = node.state().read(|view| {
        let mut generations = view.state.service_cas().generations(&id.ca);
        generations.find_map(|(number, one)| {
            let ca = first_certificate(&one.material.chain_pem()).ok()?;
            shown.verify_issuer(&ca).ok().map(|()| (number, one.revision))
        })
    });
    let signed_by = signed_by.ok_or_else(foreign)?;
    let (certificate, issuance) =
        (record_of(shown, signed_by, ""), issuance_of(shown, Protocol::Shown));
    commit(
        node,
        None,
        of_declared(CertificateCommand::RecordShown { id: id.clone(), certificate, issuance }),
    )
    .await?;
    Ok(signed_by.0)
}

/// Publishes the next CRL of a generation.
pub(crate) async fn publish_crl(node: &Node, id: &GenerationId) -> Result<(), CaError> {
    // A revocation publishes several CRLs, and cannot be repeated as a whole if the background job is faster with one.
    for _ in 1..CRL_ATTEMPTS {
        match publish(node, None, id, None).await {
            Err(error) if is_stale(&error) => {}
            result => return result,
        }
    }
    publish(node, None, id, None).await
}

async fn publish(
    node: &Node,
    caller: Option<&CaCaller>,
    id: &GenerationId,
    new: Option<(Serial, u8)>,
) -> Result<(), CaError> {
    let now = node.now();
    let found = node.state().read(|view| {
        let cas = view.state.service_cas();
        let covered = generations_with_same_key(view.state, id);
        let revoked = cas.revoked(&id.ca).filter(|(_, one)| covered.contains(&one.generation));
        let mut revoked: Vec<RevokedEntry> = revoked
            .filter_map(|(serial, one)| one.revocation.map(|why| (*serial, why.at, why.reason)))
            .collect();
        let is_covered = |(serial, _): &(Serial, u8)| {
            let found = cas.certificate(&CertificateId { ca: id.ca.clone(), serial: *serial });
            found.is_none_or(|found| covered.contains(&found.generation))
        };
        revoked.extend(new.filter(is_covered).map(|(serial, reason)| (serial, now, reason)));
        let number = cas.revocation_list(id).map_or(0, |list| list.number);
        Some((cas.generation(id)?.material.clone(), number, revoked))
    });
    let (material, replaces, revoked) = found.ok_or_else(|| {
        CaError::Unavailable(format!("generation {} of {} was just removed", id.number, id.ca))
    })?;
    // The number is the time in milliseconds, which revocations cannot outrun, so it also grows after a restore.
    let number = (replaces + 1).max(u64::try_from(now.0).unwrap_or_default());
    let next_update = now.after(CRL_LIFETIME);
    // A Vault signs its own CRL. The revocation is still recorded, so that the certificate is replaced.
    let der = if material.key.0.is_empty() {
        Vec::new()
    } else {
        let crl = Crl { number, this_update: now, next_update, revoked: &revoked };
        open_signer(node, id, &material)?.sign_crl(&crl).map_err(failed)?
    };
    let (list, revoked) = (RevocationList { number, der, next_update }, new.into_iter().collect());
    commit(
        node,
        caller,
        CaCommand::PublishRevocationList { id: id.clone(), replaces, list, revoked },
    )
    .await
    .map(drop)
}

/// The generations that sign with the key of this one, including itself. Clients take the CRL of any of
/// them for that of all.
fn generations_with_same_key(state: &State, id: &GenerationId) -> Vec<u32> {
    let public_key = |material: &SigningMaterial| {
        first_certificate(&material.chain_pem()).ok().map(|ca| ca.public_key)
    };
    let cas = state.service_cas();
    let own = cas.generation(id).and_then(|generation| public_key(&generation.material));
    let same = cas.generations(&id.ca).filter(|(_, other)| public_key(&other.material) == own);
    same.map(|(number, _)| number).collect()
}
