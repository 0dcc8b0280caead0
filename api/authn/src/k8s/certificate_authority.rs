//! The CA of an `authn-k8s` service: signs pod certificates that are valid for three days, and
//! verifies them.

use std::time::Duration;

use conclave_api_core::error::ApiError;
use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::rules::pki::policy::profile::CertificateUsage;
use conclave_domain::types::time::Timestamp;
use conclave_x509::{
    Certificate, Issuer, Name, PathError, Purpose, Template, Trust, file, new_serial,
};
use rustls::pki_types::CertificateDer;

use super::certificate_request::{CertificateRequest, PodName, common_name};
use crate::attempt::Denied;
use crate::variables::Variables;

/// How long a certificate is valid.
const VALIDITY: Duration = Duration::from_hours(72);
/// How far certificates are backdated, for clocks that are behind.
const BACKDATING: Duration = Duration::from_mins(5);

/// The CA certificates of a service. The first one in `ca/cert` signs; others may follow while one
/// replaces another.
pub(super) struct PodCertificateAuthority {
    /// Never empty.
    certificates: Vec<Certificate>,
}

fn invalid_ca_cert(why: impl std::fmt::Display) -> Denied {
    Denied::new(format!("CONJ00155E Variable 'ca/cert' cannot be used: {why}"))
}

fn invalid_ca_key(reason: impl std::fmt::Display) -> Denied {
    Denied::new(format!("CONJ00156E Variable 'ca/key' cannot be used: {reason}"))
}

impl PodCertificateAuthority {
    pub(super) fn read(variables: &Variables) -> Result<Self, Denied> {
        let certificates = file::certificates(variables.required("ca/cert")?.as_bytes());
        Ok(Self { certificates: certificates.map_err(invalid_ca_cert)? })
    }

    /// Only this service verifies the certificates, so its CA needs none of the extensions of a CA.
    fn trust(&self, now: Timestamp) -> Trust<'_> {
        Trust { accepts_legacy_roots: true, ..Trust::new(&self.certificates, &[], now) }
    }

    /// Verifies a certificate and returns its names.
    pub(super) fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        now: Timestamp,
    ) -> Result<PodCertificate, Denied> {
        let certificate = Certificate::from_der(leaf);
        let certificate = certificate
            .map_err(|_| Denied::new("CONJ00030E The client certificate cannot be read"))?;
        let untrusted = |why: &dyn std::fmt::Display| {
            Denied::new(format!("CONJ00030E The client certificate is not trusted: {why}"))
        };
        self.trust(now).validate_leaf(&certificate).map_err(|error| {
            if matches!(&error, PathError::Expired { subject, .. } if *subject == certificate.subject) {
                Denied::new("CONJ00032E The client certificate has expired")
            } else {
                untrusted(&error)
            }
        })?;
        if certificate.is_ca || matches!(certificate.usage(), None | Some(CertificateUsage::Server))
        {
            return Err(untrusted(&"it is not valid for TLS client authentication"));
        }
        let common_name = common_name(&certificate.subject).ok_or_else(|| {
            let refusal = ApiError::Empty(http::StatusCode::UNPROCESSABLE_ENTITY);
            Denied::with_refusal(refusal, "CONJ00059E The client certificate has no common name")
        })?;
        let (pod, _) =
            PodName::from_alternative_names(&certificate.alternative_names).ok_or_else(|| {
                Denied::new(
                    "CONJ00022E The client certificate does not contain the SPIFFE ID of a pod",
                )
            })?;
        Ok(PodCertificate { common_name, pod })
    }

    /// Adds the private key, which must belong to the CA certificate. That must be valid now.
    pub(super) fn into_signer(
        self,
        variables: &Variables,
        now: Timestamp,
    ) -> Result<PodCertificateSigner, Denied> {
        let key =
            file::private_key(variables.required("ca/key")?.as_bytes()).map_err(invalid_ca_key)?;
        let path = self.trust(now).validate_ca(&self.certificates[0]).map_err(invalid_ca_cert)?;
        let issuer = Issuer::new(path, key);
        let issuer =
            issuer.map_err(|_| invalid_ca_key("it does not match the certificate in 'ca/cert'"))?;
        Ok(PodCertificateSigner { issuer, now })
    }
}

/// The names in a verified certificate.
#[derive(Debug)]
pub(super) struct PodCertificate {
    pub(super) common_name: String,
    pub(super) pod: PodName,
}

/// Signs pod certificates.
pub(super) struct PodCertificateSigner {
    issuer: Issuer,
    now: Timestamp,
}

impl PodCertificateSigner {
    /// Signs a certificate for the given common name, with only the key and the pod of the request.
    /// Returns PEM.
    pub(super) fn sign(&self, request: &CertificateRequest, name: &str) -> Result<String, Denied> {
        let template = Template {
            serial: new_serial(self.now).map_err(|error| ApiError::Internal(error.to_string()))?,
            subject: Name::with_common_name(name),
            names: &[SubjectName::Uri(request.uri.clone())],
            public_key: &request.key,
            not_before: self.now.before(BACKDATING),
            not_after: self.now.after(VALIDITY),
            purpose: Purpose::Leaf { usage: None, crl_url: None },
        };
        Ok(self.issuer.issue(template, self.now).map_err(invalid_ca_cert)?.to_pem())
    }
}
