//! CAs with `ca/signed-by: outside`: their CSRs, and the certificates that another CA issues for them.

use std::sync::Arc;

use conclave_api_core::pki::port::{CaCaller, CaError};
use conclave_domain::model::pki::certificate_command::CertificateCommand;
use conclave_domain::model::pki::issuance::SigningRequest;
use conclave_domain::model::pki::records::{CaId, GenerationId};
use conclave_domain::model::pki::rows::CaSecret;
use conclave_x509::{Certificate, Name, write_csr};

use super::material::{BY_OUTSIDE, from_chain};
use super::spec::{CaSpec, KeyOrigin, usages_of_profiles};
use crate::authority::validate_chain;
use crate::cluster::{check_level, commit, of_declared, open_key, seal_key};
use crate::error::failed;
use crate::generation::{NewGeneration, generate_key, random_name};
use crate::port::Node;

fn pending_request(node: &Node, ca: &CaId) -> Option<SigningRequest> {
    node.state().read(|view| view.state.service_cas().signing_request(ca).cloned())
}

/// Replaces or removes the pending CSR of a CA. The log checks that the caller may update the CA.
pub(super) async fn set_request(
    node: &Node,
    caller: Option<&CaCaller>,
    ca: &CaId,
    request: Option<SigningRequest>,
) -> Result<(), CaError> {
    commit(
        node,
        caller,
        of_declared(CertificateCommand::SetSigningRequest { ca: ca.clone(), request }),
    )
    .await
    .map(drop)
}

/// The CSR of a CA, as PEM. Its key waits in the state. The API has checked the caller's privilege.
pub(crate) async fn signing_request(
    node: &Node,
    caller: &CaCaller,
    ca: &CaId,
) -> Result<String, CaError> {
    check_level(node)?;
    let spec = node.state().read(|view| CaSpec::read(view.state, ca))?;
    if spec.origin != KeyOrigin::Outside {
        return Err(CaError::BadRequest(format!(
            "the CA {ca} does not have the annotation ca/signed-by: outside"
        )));
    }
    if let Some(pending) = pending_request(node, ca) {
        // Someone may be about to sign it, and another key would make that certificate useless.
        return Ok(pending.pem);
    }
    let key = generate_key(spec.settings.key).await?;
    let subject =
        Name::with_common_name(&format!("{} of {} {}", ca.name, ca.account, random_name()?));
    let pem = write_csr(&key, &subject, &[], true).map_err(failed)?;
    let key = seal_key(node, &CaSecret::RequestKey(ca.clone()).seal_label(), &key.to_pem())?;
    set_request(
        node,
        Some(caller),
        ca,
        Some(SigningRequest { pem: pem.clone(), key, created_at: node.now() }),
    )
    .await?;
    Ok(pem)
}

/// The generation for a chain that was issued for the pending CSR.
pub(super) fn imported(
    node: &Node,
    ca: &CaId,
    chain: &[Certificate],
) -> Result<NewGeneration, CaError> {
    let request = pending_request(node, ca).ok_or_else(|| {
        CaError::BadRequest(format!(
            "the CA {ca} has no pending CSR; create one with `conclave cert ca request`"
        ))
    })?;
    let key = open_key(node, &CaSecret::RequestKey(ca.clone()).seal_label(), &request.key)?;
    let refused = |reason: String| CaError::BadRequest(format!("the chain was rejected: {reason}"));
    let new = from_chain(BY_OUTSIDE, chain, key, node.now()).map_err(refused)?;
    let path = validate_chain(ca, &new.chain_pem(), node.now())?;
    for (name, usage) in node.state().read(|view| usages_of_profiles(view.state, ca)) {
        path.check_usage(usage)
            .map_err(|error| refused(format!("{error}, which the profile {name} issues")))?;
    }
    Ok(new)
}

/// The newest generation that was imported earlier, for a CA that is signed outside again.
pub(super) fn earlier(node: &Node, ca: &CaId) -> Result<NewGeneration, CaError> {
    let now = node.now();
    let found = node.state().read(|view| {
        let all =
            view.state.service_cas().generations(ca).map(|(number, one)| (number, &one.material));
        let usable =
            all.filter(|(_, material)| material.provider == BY_OUTSIDE && now < material.not_after);
        usable.last().map(|(number, material)| (number, material.clone()))
    });
    let (number, material) = found.ok_or_else(|| {
        failed(format!(
            "the CA {ca} is waiting for its certificate: create a CSR with `conclave cert ca \
             request`, have it signed, and run `conclave cert ca import`"
        ))
    })?;
    let key = open_key(node, &GenerationId { ca: ca.clone(), number }.key_label(), &material.key)?;
    let root = NewGeneration::of_root(BY_OUTSIDE, material.root_pem, Arc::new(key));
    Ok(NewGeneration { intermediate_pem: material.intermediate_pem, ..root })
}
