//! SPIFFE ids of services: `spiffe://TRUST-DOMAIN/ns/default/dc/DATACENTER/svc/NAME`.

use conclave_domain::model::pki::names::SpiffeId;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// What a path segment need not encode.
const SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The id of a service.
pub fn service_id(trust_domain: &str, datacenter: &str, service: &str) -> String {
    let encode = |text| utf8_percent_encode(text, SEGMENT);
    format!("spiffe://{trust_domain}/ns/default/dc/{}/svc/{}", encode(datacenter), encode(service))
}

/// Refuses the name of a service that a SPIFFE ID cannot contain.
///
/// # Errors
/// A message for the client.
pub fn check_service_name(service: &str) -> Result<(), String> {
    if SpiffeId::is_segment(service) {
        return Ok(());
    }
    Err(format!(
        "the service name {service:?} is not valid in a SPIFFE ID; use letters, digits, '.', '-' and '_'"
    ))
}

/// A service named by a SPIFFE id.
#[derive(Debug, PartialEq, Eq)]
pub struct ServiceId {
    /// The trust domain, in lower case.
    pub trust_domain: String,
    /// The namespace.
    pub namespace: String,
    /// The datacenter.
    pub datacenter: String,
    /// The service.
    pub service: String,
}

/// Why a URI is no id of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotAService {
    /// It has none of the known forms.
    Unknown,
    /// It names something else, such as a CA or an agent.
    Other,
}

/// Reads a SPIFFE ID as Consul does. Unlike [`SpiffeId`], that allows percent-encoding, which older
/// certificates may contain.
///
/// # Errors
/// [`NotAService`].
pub fn parse(uri: &str) -> Result<ServiceId, NotAService> {
    let rest = uri.strip_prefix("spiffe://").ok_or(NotAService::Unknown)?;
    if rest.contains(['?', '#', '@']) {
        return Err(NotAService::Unknown);
    }
    let (domain, path) = rest.split_once('/').unwrap_or((rest, ""));
    if path.is_empty() {
        let is_signing = domain.contains('.') && !domain.contains(':');
        return Err(if is_signing { NotAService::Other } else { NotAService::Unknown });
    }
    let decoded: Result<Vec<String>, _> = path
        .split('/')
        .map(|part| percent_decode_str(part).decode_utf8().map(std::borrow::Cow::into_owned))
        .collect();
    let parts = decoded.map_err(|_| NotAService::Unknown)?;
    let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
    let (namespace, datacenter, service) = match parts.as_slice() {
        ["ns", namespace, "dc", datacenter, "svc", service]
        | ["ap", _, "ns", namespace, "dc", datacenter, "svc", service] => {
            (*namespace, *datacenter, *service)
        }
        ["agent", "client" | "server", "dc", ..] | ["gateway", "mesh", "dc", ..] => {
            return Err(NotAService::Other);
        }
        _ => return Err(NotAService::Unknown),
    };
    if domain.is_empty() || [namespace, datacenter, service].iter().any(|part| part.is_empty()) {
        return Err(NotAService::Unknown);
    }
    Ok(ServiceId {
        trust_domain: domain.to_ascii_lowercase(),
        namespace: namespace.to_owned(),
        datacenter: datacenter.to_owned(),
        service: service.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_of_services_are_read_as_they_are_written() {
        let id = service_id("x.consul", "dc1", "my web/1");
        assert_eq!(id, "spiffe://x.consul/ns/default/dc/dc1/svc/my%20web%2F1");
        assert_eq!(parse(&id).unwrap().service, "my web/1");
        assert_eq!(parse("spiffe://X.consul/ns/a/dc/b/svc/c").unwrap().trust_domain, "x.consul");
        assert_eq!(parse("spiffe://x.consul"), Err(NotAService::Other));
        assert_eq!(parse("spiffe://x.consul/agent/client/dc/dc1/id/n"), Err(NotAService::Other));
        for bad in ["web", "https://x.consul/ns/a/dc/b/svc/c", "spiffe://x.consul/svc/web", ""] {
            assert_eq!(parse(bad), Err(NotAService::Unknown), "{bad}");
        }
    }
}
