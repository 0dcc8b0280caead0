//! Parses the certificate request that a client in a pod sends to `authn-k8s`. Pure.

use conclave_api_core::error::ApiError;
use conclave_domain::model::pki::names::{SpiffeId, SubjectName};
use conclave_domain::rules::pki::policy::profile::KeyType;
use conclave_domain::types::id::{AccountName, RoleId};
use conclave_x509::{AlternativeNames, Csr, Name, PublicKey};

use super::names::{is_dns_label, is_object_name};
use crate::attempt::{Denied, host_from_login};

/// A pod, by its SPIFFE id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PodName {
    pub(super) namespace: String,
    pub(super) pod: String,
}

impl PodName {
    /// Parses `spiffe://<any domain>/namespace/<namespace>/podname/<pod>`; `pod` may replace
    /// `podname`.
    pub(super) fn from_uri(uri: &str) -> Option<Self> {
        let parts: Vec<&str> = SpiffeId::parse(uri)?.path.split('/').collect();
        let ["namespace", namespace, "podname" | "pod", pod] = parts[..] else { return None };
        let is_sound = is_dns_label(namespace) && is_object_name(pod);
        is_sound.then(|| Self { namespace: namespace.to_owned(), pod: pod.to_owned() })
    }

    /// The pod in the alternative names of a certificate, which must have no other name.
    pub(super) fn from_alternative_names(names: &AlternativeNames) -> Option<(Self, String)> {
        let ([SubjectName::Uri(uri)], []) = (&names.names[..], &names.others[..]) else {
            return None;
        };
        Some((Self::from_uri(uri)?, uri.clone()))
    }
}

/// A valid certificate request.
pub(super) struct CertificateRequest {
    pub(super) pod: PodName,
    /// The SPIFFE id as it was written.
    pub(super) uri: String,
    /// The last part of the host's id, with dots for slashes.
    pub(super) common_name: String,
    pub(super) key: PublicKey,
}

impl CertificateRequest {
    /// Parses a request in PEM.
    pub(super) fn parse(pem: &[u8]) -> Result<Self, Denied> {
        let invalid = |reason: &str| Denied::new(format!("CONJ00022E {reason}"));
        let csr =
            Csr::read(pem).map_err(|error| invalid(&format!("The CSR was rejected: {error}")))?;
        if csr.key_type == KeyType::Ed25519 {
            return Err(invalid("The CSR's key type is not supported"));
        }
        let (pod, uri) = PodName::from_alternative_names(&csr.alternative_names)
            .ok_or_else(|| invalid("The CSR must contain the SPIFFE ID of a pod as its only subject alternative name"))?;
        let common_name = common_name(&csr.subject).ok_or_else(|| {
            let refusal = ApiError::Empty(http::StatusCode::UNPROCESSABLE_ENTITY);
            Denied::with_refusal(refusal, "CONJ00058E The CSR must have exactly one common name")
        })?;
        Ok(Self { pod, uri, common_name, key: csr.public_key })
    }
}

/// The one common name of a subject.
pub(super) fn common_name(subject: &Name) -> Option<String> {
    let mut names = subject.common_names();
    names.pop().filter(|_| names.is_empty())
}

/// The host with this common name: its login, with dots for slashes. Hosts with a dot in their id
/// have no common name, since it would be ambiguous.
pub(super) fn host_from_common_name(account: &AccountName, name: &str) -> Result<RoleId, Denied> {
    host_from_login(account, &name.replace('.', "/"))
}

/// The full common name of a host, from the header and the request.
pub(super) fn full_common_name(prefix: Option<&str>, service: &str, common_name: &str) -> String {
    match prefix.map(|prefix| prefix.trim_matches('.')) {
        Some(prefix) if !prefix.is_empty() => format!("{prefix}.{common_name}"),
        _ => format!("host.conjur.authn-k8s.{service}.apps.{common_name}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pod_spiffe_ids_are_parsed() {
        let read = |uri: &str| PodName::from_uri(uri).map(|found| (found.namespace, found.pod));
        let web = Some(("shop".to_owned(), "web-5d9".to_owned()));
        assert_eq!(read("spiffe://cluster.local/namespace/shop/podname/web-5d9"), web);
        assert_eq!(read("spiffe://other.example/namespace/shop/pod/web-5d9"), web);
        for bad in [
            "",
            "https://cluster.local/namespace/shop/podname/web",
            "spiffe://cluster.local",
            "spiffe://cluster.local/",
            "spiffe://cluster.local/namespace/shop",
            "spiffe://cluster.local/namespace/shop/podname/",
            "spiffe://cluster.local/namespace//podname/web",
            "spiffe://cluster.local/namespace/shop/podname/web/more",
            "spiffe://cluster.local/namespace/shop/podname/web?x=y",
            "spiffe://cluster.local/namespace/shop/podname/web%2f..",
            "spiffe://cluster.local/namespace/../podname/web",
            "spiffe://cluster.local/namespace/shop/podname/..",
            "spiffe://cluster.local/namespace/SHOP/podname/web",
            "spiffe://cluster.local/podname/web/namespace/shop",
            "spiffe://cluster.local/namespace/shop.other/podname/web",
        ] {
            assert_eq!(read(bad), None, "{bad}");
        }
    }

    #[test]
    fn common_names_map_to_host_ids() {
        let account = AccountName::new("demo").unwrap();
        let host =
            |name: &str| host_from_common_name(&account, name).ok().map(|host| host.to_string());
        assert_eq!(host("host.apps.web").as_deref(), Some("demo:host:apps/web"));
        assert_eq!(host("user.alice"), None);
        assert_eq!(host("web"), None);
        assert_eq!(host("host."), None);
        assert_eq!(full_common_name(Some("host.apps"), "s", "a.b.c"), "host.apps.a.b.c");
        assert_eq!(full_common_name(None, "s", "web"), "host.conjur.authn-k8s.s.apps.web");
        assert_eq!(full_common_name(Some(""), "s", "web"), "host.conjur.authn-k8s.s.apps.web");
    }
}
