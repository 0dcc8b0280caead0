//! `/certificates/{account}…`: the inventory of what was issued, with the consumers of declared
//! certificates.

pub(crate) mod change;
pub(crate) mod list;
pub(crate) mod show;

use std::sync::Arc;

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::fetches::Fetches;
use conclave_api_core::services::Services;
use conclave_domain::rules::pki::policy::profile::CertificateUsage;
use conclave_x509::Certificate;

/// Reads what is new in the audit trail, for who has fetched what.
async fn update_fetches(services: Arc<Services>) -> Result<Arc<Fetches>, ApiError> {
    let updating = move || services.fetches.update(&services.state);
    let updated = tokio::task::spawn_blocking(updating).await;
    let updated = updated.map_err(|error| ApiError::Internal(error.to_string()))?;
    updated.map_err(|fault| ApiError::unreadable_chain(&fault))
}

/// What a certificate is for, as it says itself: policy may have changed since.
fn usage(der: &[u8]) -> Option<&'static str> {
    Some(match Certificate::from_der(der).ok()?.usage()? {
        CertificateUsage::Both => "both",
        CertificateUsage::Client => "client",
        CertificateUsage::Server => "server",
    })
}
