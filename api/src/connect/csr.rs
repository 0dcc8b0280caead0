//! Checks certificate signing requests of services: the signature, the key and every name.

use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::rules::pki::policy::profile::KeyType;
use conclave_x509::Csr;

/// What a CSR asks for.
#[derive(Debug)]
pub(crate) struct RequestedCertificate {
    /// The only URI.
    pub(crate) uri: String,
    /// The DNS names and IP addresses.
    pub(crate) hosts: Vec<SubjectName>,
    pub(crate) csr: Csr,
}

/// Reads a CSR; the error is for the client.
pub(crate) fn check(text: &str) -> Result<RequestedCertificate, String> {
    let csr = Csr::read(text.as_bytes()).map_err(|error| error.to_string())?;
    if csr.key_type == KeyType::Ed25519 {
        return Err(
            "the CSR has an Ed25519 key, which proxies do not support; use P-256 or RSA".to_owned()
        );
    }
    let requested = &csr.alternative_names;
    if let Some(name) = requested.others.first() {
        return Err(format!(
            "the CSR requests {name}, which is not allowed in service certificates"
        ));
    }
    let uris: Vec<&str> = requested.uris().collect();
    let [uri] = uris[..] else {
        return Err(format!("CSR SAN contains an invalid number of URIs: {}", uris.len()));
    };
    let hosts: Vec<SubjectName> = requested
        .names
        .iter()
        .filter(|name| !matches!(name, SubjectName::Uri(_)))
        .cloned()
        .collect();
    if let Some(invalid) = hosts.iter().find(|name| !name.is_valid()) {
        return Err(format!(
            "the CSR requests {:?}, which is not a valid DNS name",
            invalid.value()
        ));
    }
    Ok(RequestedCertificate { uri: uri.to_owned(), hosts, csr })
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, PKCS_ED25519, SanType};

    use super::*;

    fn request(names: &[SanType], key: &KeyPair) -> String {
        let mut params = CertificateParams::default();
        params.subject_alt_names = names.to_vec();
        params.serialize_request(key).unwrap().pem().unwrap()
    }

    #[test]
    fn request_with_one_uri_is_accepted_and_others_are_refused_with_a_reason() {
        let key = KeyPair::generate().unwrap();
        let uri = |text: &str| SanType::URI(text.try_into().unwrap());
        let dns = SanType::DnsName("Web.example.com".try_into().unwrap());
        let good = request(&[uri("spiffe://x/a"), dns], &key);
        let found = check(&good).unwrap();
        assert_eq!(
            (found.uri.as_str(), found.hosts),
            ("spiffe://x/a", vec![SubjectName::host("web.example.com")])
        );
        let refusal = |pem: &str| check(pem).unwrap_err();
        assert!(refusal(&request(&[], &key)).contains("number of URIs: 0"));
        assert!(refusal(&request(&[uri("a:b"), uri("c:d")], &key)).contains("number of URIs: 2"));
        let mail = SanType::Rfc822Name("a@example.com".try_into().unwrap());
        assert!(refusal(&request(&[uri("a:b"), mail], &key)).contains("is not allowed"));
        let other = KeyPair::generate_for(&PKCS_ED25519).unwrap();
        assert!(refusal(&request(&[uri("a:b")], &other)).contains("Ed25519"));
        assert!(refusal("").contains("empty"));
        let more = format!("{good}{}", request(&[uri("spiffe://x/b")], &key));
        assert!(refusal(&more).contains("2 CSRs"));
        let cut = good.replace("\nMI", "\nMJ");
        assert!(check(&cut).is_err());
    }
}
