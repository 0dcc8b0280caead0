//! Gives handlers the node's certificate authorities, with the checks that every use of them needs.

use std::sync::Arc;

use conclave_domain::service_ca::records::CaId;
use http::StatusCode;

use crate::certificates::port::CertificateIssuer;
use crate::connect::port::{CaCaller, ServiceCaSigner};
use crate::error::ApiError;
use crate::request::context::RequestContext;

impl RequestContext {
    /// The caller, as the certificate authorities take it.
    pub(crate) fn ca_caller(&self) -> Result<CaCaller, ApiError> {
        let caller = self.caller()?;
        Ok(CaCaller {
            role: caller.role.clone(),
            groups: caller.groups.clone(),
            client_ip: self.client_ip.to_string(),
        })
    }

    /// The issuer for the CAs that policy declares.
    pub(crate) fn certificate_issuer(&self) -> Result<Arc<dyn CertificateIssuer>, ApiError> {
        self.refuse_ignored_protections()?;
        self.services.certificate_issuer()
    }

    /// The signer for the Connect CA.
    pub(crate) fn ca_signer(&self) -> Result<Arc<dyn ServiceCaSigner>, ApiError> {
        self.refuse_ignored_protections()?;
        self.services.ca_signer()
    }

    /// Refuses a caller that has as many certificates in a CA's inventory as the settings allow.
    pub(crate) fn check_certificate_quota(&mut self, ca: &CaId) -> Result<(), ApiError> {
        let limit = self.services.settings().certificates_per_host_max;
        self.with_view(|view, caller| {
            let count = view.state.service_cas().certificate_count_of(ca, &caller.role);
            if count < limit {
                return Ok(());
            }
            let text = format!(
                "{} has {count} certificates from {ca}, and the limit is {limit}; expired ones count while \
                 the inventory keeps them: request fewer, or raise api.certificates_per_host_max",
                caller.role
            );
            Err(ApiError::Plain(StatusCode::TOO_MANY_REQUESTS, text))
        })
    }
}
