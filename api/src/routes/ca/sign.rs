//! `POST /ca/{account}/{ca}/sign`: Conjur's way to a certificate. Its names come from the host's id.

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::port::{IssueOrder, KeySource, Lifetime};
use conclave_api_core::pki::rules::{self, Refusal};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::certificates::Certificate;
use conclave_domain::access::rbac::is_allowed;
use conclave_domain::model::pki::issuance::Protocol;
use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::rules::pki::policy::profile::{
    CertificateUsage, KeyType, TTL_MAX, conjur_names,
};
use conclave_domain::rules::pki::policy::reserved::is_reserved;
use conclave_domain::types::duration;
use conclave_domain::types::id::ResourceKind;
use conclave_x509::{Csr, CsrError};
use http::StatusCode;
use http::header::{ACCEPT, HeaderValue};

use super::ca_in_path;

/// The media type of a certificate as PEM.
const PEM: &str = "application/x-pem-file";

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (ca, user) = (ca_in_path(call)?, call.user());
    call.add_audit_event(
        "certificate",
        "sign",
        vec![("ca".into(), ca.to_string())],
        format!("{user} obtained a certificate from {ca}"),
        format!("{user} failed to obtain a certificate from {ca}"),
    );
    let params = call.take_params().await?;
    let webservice = ca.resource().map_err(|_too_long| ApiError::NOT_FOUND)?;
    let settings = call
        .check_write(|view, caller| {
            let settings = match rules::ca_settings(view.state, &ca) {
                Err(Refusal::UnknownCa) => return Err(ApiError::not_found(&webservice)),
                Err(Refusal::Policy(text)) => return Err(ApiError::Unprocessable(text)),
                Err(_) => return Err(ApiError::FORBIDDEN),
                Ok(settings) => settings,
            };
            let is_allowed = is_allowed(view.state, caller.as_subject(), "sign", &webservice);
            if !is_allowed || caller.role.kind() != ResourceKind::Host {
                return Err(ApiError::FORBIDDEN);
            }
            Ok(settings)
        })
        .await?;
    let text = params.non_blank("csr").ok_or(ApiError::ParameterMissing { name: "csr" })?;
    let request = Csr::read(text.as_bytes()).map_err(|error| {
        if error == CsrError::WrongSignature {
            ApiError::FORBIDDEN
        } else {
            ApiError::InvalidField { field: "csr", message: error.to_string() }
        }
    })?;
    if request.key_type == KeyType::Ed25519 {
        let message = "has an Ed25519 key; use P-256, P-384 or RSA".to_owned();
        return Err(ApiError::InvalidField { field: "csr", message });
    }
    let wanted = params.non_blank("ttl").ok_or(ApiError::ParameterMissing { name: "ttl" })?;
    let life = duration::parse(wanted).filter(|life| !life.is_zero()).ok_or_else(|| {
        let message = format!("must be a duration such as P6M or PT1H, got {wanted:?}");
        ApiError::InvalidField { field: "ttl", message }
    })?;
    let wanted_end = call.now.after(life);
    let life = settings.max_ttl.map_or(life, |max| life.min(max));
    let caller = call.caller()?.clone();
    let (common_name, names) =
        conjur_names(&ca, &caller.role).map_err(String::from).map_err(ApiError::Unprocessable)?;
    call.with_unauthenticated_view(|view| {
        let refused = names
            .iter()
            .find(|name: &&SubjectName| !settings.allows(name) || is_reserved(view.state, name));
        refused.map_or(Ok(()), |name| {
            if is_reserved(view.state, name) {
                return Err(ApiError::Unprocessable(rules::reserved_name_text(&name.value())));
            }
            let name = name.value();
            Err(ApiError::Unprocessable(format!(
                "the CA is not allowed to issue certificates for the host name {name}"
            )))
        })
    })?;
    warn_of_ignored_parts(call, &request, common_name.as_deref(), &names);
    let order = IssueOrder {
        ca,
        protocol: Some(Protocol::Conjur),
        profile: String::new(),
        common_name,
        names,
        subject_only_name: None,
        usage: None,
        key: KeySource::Client(Box::new(request)),
        lifetime: Lifetime::For(life),
        replaces: None,
        order: None,
    };
    call.check_certificate_quota(&order.ca)?;
    let caller = call.ca_caller()?;
    let issued = call.certificate_issuer().await?.issue(caller, order).await?;
    call.log_index = call.log_index.max(issued.index);
    call.warn_if_capped(wanted_end, &issued.certificate);
    if settings.max_ttl.is_none() && issued.certificate.not_after > call.now.after(TTL_MAX) {
        call.warn(format!(
            "the certificate is valid for more than {}, which some clients reject; request a \
             shorter TTL, and set ca/max_ttl on the CA",
            duration::describe(TTL_MAX)
        ));
    }
    let certificate = issued.certificate.to_pem();
    let wants_pem = call.headers.get_all(ACCEPT).iter().any(|value| {
        value.to_str().is_ok_and(|text| text.split(',').any(|one| one.trim().starts_with(PEM)))
    });
    let response = if wants_pem {
        let content_type = Some(HeaderValue::from_static(PEM));
        ApiResponse { content_type, ..ApiResponse::text(certificate) }
    } else {
        ApiResponse::json(&Certificate { certificate })
    };
    Ok(response.status(StatusCode::CREATED))
}

/// On this route, the names of a certificate come from the host and not from the CSR.
fn warn_of_ignored_parts(
    call: &mut RequestContext,
    csr: &Csr,
    common_name: Option<&str>,
    names: &[SubjectName],
) {
    let requested = &csr.alternative_names;
    let has_other_names = !requested.others.is_empty()
        || requested.names.iter().any(|name| !names.contains(name))
        || csr.subject.common_name().is_some_and(|name| Some(name.as_str()) != common_name);
    if has_other_names {
        call.warn(
            "the names in the CSR were ignored, because this route derives the names from the host",
        );
    }
    call.warn_of_omissions(csr, CertificateUsage::Both);
}
