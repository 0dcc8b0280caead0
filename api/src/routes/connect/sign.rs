//! `POST /v1/connect/ca/sign`: a certificate for a key that never leaves its service. The body has the
//! field `CSR`, as PEM, with one URI: the SPIFFE id of the service.

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::port::{IssueOrder, KeySource};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time::whole_seconds;
use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::rules::pki::policy::profile::CertificateUsage;
use conclave_domain::rules::pki::policy::reserved::is_reserved;
use http::StatusCode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::blocking::{document, with_index};
use super::caller::{SERVICE_WRITE, add_event, bad_request, connect, failed, plain, require};
use crate::connect::roots::{chain_after_leaf, serial_text};
use crate::connect::{csr, spiffe};

const BODY_BYTES_MAX: usize = 32 << 10;

#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "ConnectSignRequest")]
pub(crate) struct SignRequest {
    #[serde(rename = "CSR", alias = "csr")]
    csr: String,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[schemars(rename = "ConnectSigned")]
pub(crate) struct SignedDocument {
    serial_number: String,
    #[serde(rename = "CertPEM")]
    certificate_pem: String,
    service: String,
    #[serde(rename = "ServiceURI")]
    service_uri: String,
    valid_after: String,
    valid_before: String,
    create_index: u64,
    modify_index: u64,
}

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (settings, ca) = connect(call)?;
    let body = call.take_body(BODY_BYTES_MAX).await?;
    let requested = call
        .parse_json::<SignRequest>(&body)
        .map_err(|error| format!("Request decode failed: {error}"))
        .and_then(|body| csr::check(&body.csr));
    let service = requested.as_ref().ok().and_then(|one| spiffe::parse(&one.uri).ok());
    let name = service.as_ref().map_or("", |service| service.service.as_str()).to_owned();
    add_event(call, "sign", &name, "obtained a certificate from a CSR for");
    let requested = requested.map_err(bad_request)?;
    let Some(service) = service else {
        return Err(bad_request("ClientCertURI not a valid Service identifier"));
    };
    spiffe::check_service_name(&name).map_err(bad_request)?;
    call.warn_of_omissions(&requested.csr, CertificateUsage::Both);
    let caller = require(call, "sign", SERVICE_WRITE, &ca, Some(&name))?;
    if !requested.hosts.is_empty() {
        // They could be those of another service.
        require(call, "sign", SERVICE_WRITE, &ca, None).map_err(|_| {
            let text = "the CSR contains DNS names or IP addresses, which require the privilege sign \
             on the webservice conjur/connect/ca; grant that privilege or remove the names";
            plain(StatusCode::FORBIDDEN, text)
        })?;
    }
    let domain = call.with_unauthenticated_view(|view| {
        Ok(view.state.service_cas().ca(&ca).map(|ca| ca.trust_domain.clone()))
    })?;
    let domain = domain.ok_or_else(|| failed("cluster has no CA bootstrapped yet"))?;
    if service.trust_domain != domain.to_ascii_lowercase() {
        return Err(bad_request(format!(
            "SPIFFE ID in CSR has trust domain {}, expected {domain}",
            service.trust_domain
        )));
    }
    if service.datacenter != settings.datacenter {
        return Err(bad_request(format!(
            "SPIFFE ID in CSR from a different datacenter: {}, we are {}",
            service.datacenter, settings.datacenter
        )));
    }
    if service.namespace != "default" {
        return Err(bad_request("SPIFFE ID in CSR must use the default namespace"));
    }
    let uri = spiffe::service_id(&domain, &settings.datacenter, &name);
    let reserved = call.with_view(|view, _| {
        Ok(requested.hosts.iter().find(|name| is_reserved(view.state, name)).cloned())
    })?;
    if let Some(name) = reserved {
        return Err(bad_request(format!("the name {} is reserved for the cluster", name.value())));
    }
    if requested.csr.subject.common_name().is_some() {
        call.warn("the common name was omitted because service mesh certificates have no subject");
    }
    let names = [vec![SubjectName::Uri(uri.clone())], requested.hosts].concat();
    let order =
        IssueOrder::of_service(ca, name.clone(), names, KeySource::Client(Box::new(requested.csr)));
    call.check_certificate_quota(&order.ca)?;
    let issued = call.certificate_issuer().await?.issue(caller, order).await?;
    call.log_index = call.log_index.max(issued.index);
    let signed = SignedDocument {
        serial_number: serial_text(&issued.serial),
        certificate_pem: issued.certificate.to_pem()
            + &chain_after_leaf(&issued.material.intermediate_pem, &issued.material, call.now),
        service: name,
        service_uri: uri,
        valid_after: whole_seconds(issued.certificate.not_before),
        valid_before: whole_seconds(issued.certificate.not_after),
        create_index: issued.index,
        modify_index: issued.index,
    };
    Ok(with_index(document(call, &signed), issued.index))
}
