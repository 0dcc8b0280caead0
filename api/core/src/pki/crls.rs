//! Where clients find the certificate revocation lists (CRLs) of a CA, and which of them a chain needs.

use std::collections::BTreeSet;

use conclave_domain::model::pki::records::{CaId, GenerationId, GenerationStatus};
use conclave_domain::rules::pki::policy::profile::CaSettings;
use conclave_domain::rules::pki::policy::trust::{declared_cas, root_of};
use conclave_domain::state::State;
use conclave_domain::types::digest::hex;
use conclave_domain::types::time::Timestamp;
use conclave_x509::file::stored_certificates;
use conclave_x509::pem;

use crate::error::ApiError;

/// The distribution point of the certificates that a generation of a CA signs.
pub fn url(public_url: &str, ca: &CaId, generation: u32) -> String {
    let mut path = String::new();
    for byte in ca.to_string().bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~/:@".contains(&byte) {
            path.push(char::from(byte));
        } else {
            path.push('%');
            path.push_str(&hex(&[byte]).to_ascii_uppercase());
        }
    }
    format!("{public_url}/ca/{path}/crl/{generation}")
}

/// A root has no annotations, so it uses the `ca/public-url` of the CAs under it, unless they name different ones.
pub fn public_url_of_root(state: &State, root: &CaId) -> Option<String> {
    let below =
        declared_cas(state, &root.account).filter(|ca| root_of(state, ca).as_ref() == Some(root));
    let mut urls: BTreeSet<String> =
        below.filter_map(|ca| CaSettings::read(state, &ca)?.ok()?.public_url).collect();
    if urls.len() == 1 { urls.pop_first() } else { None }
}

/// The CRLs of all unexpired keys of a CA and of the generated roots above it, as PEM.
///
/// # Errors
/// If a key that signs has no CRL yet, because a client that installed the rest would reject valid certificates.
/// Not found if the cluster signs no CRL for the CA.
pub fn pem_of_chain(state: &State, ca: &CaId, now: Timestamp) -> Result<String, ApiError> {
    let cas = state.service_cas();
    let anchors: Vec<&String> =
        cas.generations(ca).map(|(_, one)| &one.material.root_pem).collect();
    // A CA that has moved to another root still has certificates under the earlier one.
    let roots = [ca.own_root(), ca.shared_root()].into_iter().filter(|root| {
        root != ca
            && cas.generations(root).any(|(_, one)| anchors.contains(&&one.material.root_pem))
    });
    let mut text = String::new();
    for issuer in std::iter::once(ca.clone()).chain(roots) {
        for (number, generation) in cas.generations(&issuer) {
            // A Vault that holds the key also signs the CRL.
            if generation.material.key.0.is_empty() || generation.material.not_after <= now {
                continue;
            }
            if let Some(list) = cas.revocation_list(&GenerationId { ca: issuer.clone(), number }) {
                text.push_str(&pem::encode("X509 CRL", &list.der));
            } else if generation.status == GenerationStatus::Active {
                let reason = format!("the new key of the CA {issuer} has no CRL yet; try again");
                return Err(ApiError::unavailable(reason));
            }
        }
    }
    if text.is_empty() { Err(ApiError::NOT_FOUND) } else { Ok(text) }
}

/// A warning if a CA has `ca/public-url`, but its own certificate does not lead clients to the CRL of its issuer.
pub fn distribution_point_warning(state: &State, ca: &CaId) -> Option<String> {
    let settings = CaSettings::read(state, ca)?.ok()?;
    let public_url = settings.public_url.as_deref()?;
    let (_, active) = state.service_cas().active_generation(ca)?;
    let urls = stored_certificates(&active.material.intermediate_pem).first()?.crl_urls();
    let (problem, remedy) = if settings.is_signed_by_cluster() {
        let start = format!("{public_url}/ca/");
        if urls.iter().any(|url| url.starts_with(&start)) {
            return None;
        }
        (format!(" at {public_url}"), "rotate its key with `conclave cert ca rotate`")
    } else if urls.is_empty() {
        (String::new(), "ask its issuer for a certificate that has one")
    } else {
        return None;
    };
    Some(format!(
        "the CA's certificate has no CRL distribution point{problem}, so clients that download the CRLs of the \
         whole chain may reject valid certificates; {remedy}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_a_ca_is_escaped_in_its_distribution_point() {
        let account = crate::error::parse_account("demo").unwrap();
        let ca = CaId { account, name: "eu/büro 1".to_owned() };
        assert_eq!(
            url("http://crl.example", &ca.own_root(), 2),
            "http://crl.example/ca/demo/eu/b%C3%BCro%201:root/crl/2"
        );
    }
}
