//! Gives handlers the node's certificate authorities, with the checks that every use of them needs.

use std::sync::Arc;
use std::time::Duration;

use conclave_domain::model::pki::records::CaId;
use conclave_domain::rules::pki::policy::profile::CertificateUsage;
use conclave_domain::types::time::Timestamp;
use conclave_x509::{Certificate, Csr};
use http::StatusCode;

use crate::error::ApiError;
use crate::pki::port::{CaCaller, CertificateIssuer};
use crate::pki::rules::NO_CA;
use crate::request::context::RequestContext;
use crate::request::ignored::quoted;
use crate::wire::time::whole_seconds;

/// Certificates have whole seconds, and follow the median clock of the cluster rather than this node's.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(5);

impl RequestContext {
    /// The caller, as the certificate authorities take it.
    pub fn ca_caller(&self) -> Result<CaCaller, ApiError> {
        let caller = self.caller()?;
        Ok(CaCaller {
            role: caller.role.clone(),
            groups: caller.groups.clone(),
            incarnation: caller.incarnation,
            client_ip: self.client_ip.to_string(),
        })
    }

    /// The issuer for the CAs that policy declares.
    pub async fn certificate_issuer(&mut self) -> Result<Arc<dyn CertificateIssuer>, ApiError> {
        self.refuse_ignored_input().await?;
        self.services.certificate_issuer()
    }

    /// Warns the client if its certificate expires before the time that it asked for.
    pub fn warn_if_capped(&mut self, wanted_end: Timestamp, certificate: &Certificate) {
        if certificate.not_after.after(CLOCK_TOLERANCE) < wanted_end {
            self.warn(format!(
                "the requested TTL is longer than the profile or the CA allows, so the certificate expires at {}",
                whole_seconds(certificate.not_after)
            ));
        }
    }

    /// Warns about what a CSR asks for, other than names, and a certificate with this usage will not contain.
    pub fn warn_of_omissions(&mut self, csr: &Csr, usage: CertificateUsage) {
        if csr.asks_for_ca {
            self.warn(NO_CA);
        }
        if csr.subject.has_other_attributes() {
            self.warn("attributes of the CSR's subject were omitted, because a subject can contain only one common name");
        }
        let omitted = csr.usages_beyond(usage);
        if !omitted.is_empty() {
            self.warn(format!(
                "the extended key usage {} was omitted, because the CA or its profile does not allow it",
                quoted(&omitted.join(", "))
            ));
        }
    }

    /// Refuses a caller that has as many certificates in a CA's inventory as the settings allow.
    pub fn check_certificate_quota(&mut self, ca: &CaId) -> Result<(), ApiError> {
        let limit = self.services.settings().certificates_per_host_max;
        self.with_view(|view, caller| {
            let count = view.state.service_cas().certificate_count_of(ca, &caller.role);
            if count < limit {
                return Ok(());
            }
            let text = format!(
                "{} has {count} certificates from {ca}, including expired certificates \
                 still in the inventory, and the limit is {limit}; request fewer \
                 certificates or increase api.certificates_per_host_max",
                caller.role
            );
            Err(ApiError::Plain(StatusCode::TOO_MANY_REQUESTS, text))
        })
    }
}
