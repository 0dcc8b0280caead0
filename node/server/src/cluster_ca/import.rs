//! Verifies imported certificates: puts the chain in order, and refuses with a reason what is
//! invalid or what clients would not accept.

use conclave_domain::rules::pki::policy::profile::CertificateUsage;
use conclave_domain::types::time::Timestamp;
use conclave_x509::{Certificate, Path, Trust, file, to_pem, verify_tls_server};

use super::authority::CertificateWithKey;
use super::error::{CertificateError, refused, unreadable};
use super::template::Validity;

/// A valid imported certificate.
pub struct ImportedCertificate {
    /// Leaf first, then the intermediates, without the root; with the leaf's key.
    pub issued: CertificateWithKey,
    /// The DNS names and IP addresses in it.
    pub names: Vec<String>,
    /// Start of its validity.
    pub not_before: Timestamp,
    /// End of its validity.
    pub not_after: Timestamp,
    /// The subject of its root.
    pub root: String,
}

/// An intermediate signed by an external authority.
pub struct ImportedAuthority {
    /// The intermediate and its issuers up to the root, without the root: PEM.
    pub chain_pem: String,
    /// The root: PEM.
    pub root_pem: String,
    /// The validity of the root.
    pub root_life: Validity,
    /// The validity of the intermediate.
    pub life: Validity,
}

/// The certificates that an operator has provided.
struct Provided {
    chain: Vec<Certificate>,
    /// The roots that were provided separately, and the self-signed certificates of the chain.
    roots: Vec<Certificate>,
}

impl Provided {
    fn read(chain_pem: &str, roots_pem: &str) -> Result<Self, CertificateError> {
        let chain = file::certificates(chain_pem.as_bytes()).map_err(unreadable("the chain"))?;
        let mut roots = match roots_pem {
            "" => Vec::new(),
            roots => file::certificates(roots.as_bytes()).map_err(unreadable("the root"))?,
        };
        roots.extend(chain.iter().filter(|one| one.is_self_signed()).cloned());
        Ok(Self { chain, roots })
    }

    fn trust(&self, now: Timestamp) -> Trust<'_> {
        Trust::new(&self.roots, &self.chain, now)
    }

    fn check_all_used(&self, first: &Certificate, path: &Path) -> Result<(), CertificateError> {
        let others = self.chain.iter().filter(|one| *one != first && !self.roots.contains(one));
        Ok(path.check_uses_all(&others.cloned().collect::<Vec<_>>())?)
    }
}

/// Validates the certificate that an external CA has issued for `request`.
///
/// # Errors
/// As [`check`].
pub fn check_authority(
    chain_pem: &str,
    request: &CertificateWithKey,
    roots_pem: &str,
    now: Timestamp,
) -> Result<ImportedAuthority, CertificateError> {
    let (provided, key) = (Provided::read(chain_pem, roots_pem)?, request.private_key()?);
    let Some(ca) = provided.chain.iter().find(|one| one.public_key == *key.public_key()) else {
        return refused(
            "none of these certificates matches the pending CSR; have the latest CSR signed",
        );
    };
    if provided.roots.contains(ca) {
        return refused(
            "the signed certificate was also specified as the root; specify your organization's \
             root CA certificate",
        );
    }
    let path = provided.trust(now).validate_ca(ca)?;
    provided.check_all_used(ca, &path)?;
    Ok(ImportedAuthority {
        chain_pem: to_pem(path.intermediates()),
        root_pem: path.root().to_pem(),
        root_life: Validity::of(path.root()),
        life: Validity { not_after: path.not_after(), ..Validity::of(ca) },
    })
}

/// Validates a server certificate: the chain in any order, with or without its root; the leaf's key; and
/// roots that may be missing in the chain.
///
/// # Errors
/// The first problem found, and what to do.
pub fn check(
    chain_pem: &str,
    key_pem: &str,
    roots_pem: &str,
    now: Timestamp,
) -> Result<ImportedCertificate, CertificateError> {
    let provided = Provided::read(chain_pem, roots_pem)?;
    let key = file::private_key(key_pem.as_bytes()).map_err(unreadable("the private key"))?;
    let Some(leaf) = provided.chain.iter().find(|one| one.public_key == *key.public_key()) else {
        return refused(format!("the key does not belong to {}", provided.chain[0].subject));
    };
    check_server(leaf)?;
    let path = provided.trust(now).validate_leaf(leaf)?;
    provided.check_all_used(leaf, &path)?;
    verify_tls_server(leaf, &path, now).map_err(CertificateError::Refused)?;
    let certificate_pem = to_pem([leaf].into_iter().chain(path.intermediates()));
    Ok(ImportedCertificate {
        issued: CertificateWithKey { certificate_pem, key_pem: key.to_pem() },
        names: leaf.alternative_names.hosts().collect(),
        not_before: leaf.not_before,
        not_after: leaf.not_after.min(path.not_after()),
        root: path.root().subject.to_string(),
    })
}

fn check_server(leaf: &Certificate) -> Result<(), CertificateError> {
    let problem = if leaf.is_self_signed() {
        "is self-signed; use a certificate that a CA has signed"
    } else if leaf.is_ca {
        "is a CA; use a server certificate issued by it"
    } else if leaf.signs_data == Some(false) {
        "does not allow digital signatures: its key usage lacks digitalSignature"
    } else if !matches!(leaf.usage(), Some(CertificateUsage::Server | CertificateUsage::Both)) {
        "is not valid for servers: its extended key usage lacks serverAuth"
    } else if leaf.alternative_names.hosts().next().is_none() {
        "has no subject alternative name, which clients require"
    } else {
        return Ok(());
    };
    refused(format!("{} {problem}", leaf.subject))
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa,
        Issuer, KeyPair, KeyUsagePurpose, NameConstraints,
    };
    use time::OffsetDateTime;

    use super::*;

    const NOW: Timestamp = Timestamp(1_790_000_000_000);
    const DAY_S: i64 = 86_400;

    /// A change that makes a valid certificate invalid.
    type Change = Box<dyn Fn(&mut CertificateParams)>;

    /// A certificate with its key and parameters.
    struct Signed {
        params: CertificateParams,
        key: KeyPair,
        pem: String,
    }

    fn params(name: &str, below: Option<u8>) -> CertificateParams {
        let date =
            |days: i64| OffsetDateTime::from_unix_timestamp(NOW.seconds() + days * DAY_S).unwrap();
        let names = if below.is_some() { Vec::new() } else { vec![name.to_owned()] };
        let mut params = CertificateParams::new(names).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        (params.not_before, params.not_after) = (date(-1), date(90));
        params.use_authority_key_identifier_extension = true;
        if let Some(below) = below {
            params.is_ca = IsCa::Ca(BasicConstraints::Constrained(below));
            params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        } else {
            params.is_ca = IsCa::ExplicitNoCa;
            params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        }
        params
    }

    fn sign(params: CertificateParams, by: Option<&Signed>) -> Signed {
        let key = KeyPair::generate().unwrap();
        let pem = match by {
            None => params.self_signed(&key).unwrap().pem(),
            Some(by) => {
                let issuer = Issuer::from_params(&by.params, &by.key);
                params.signed_by(&key, &issuer).unwrap().pem()
            }
        };
        Signed { params, key, pem }
    }

    /// Root, intermediate and leaf of an external authority.
    fn external_chain() -> [Signed; 3] {
        external_chain_with(|_| {}, |_| {})
    }

    fn external_chain_with(
        intermediate: impl Fn(&mut CertificateParams),
        leaf: impl Fn(&mut CertificateParams),
    ) -> [Signed; 3] {
        let root = sign(params("company root", Some(1)), None);
        let mut middle = params("company issuing", Some(0));
        intermediate(&mut middle);
        let middle = sign(middle, Some(&root));
        let mut last = params("shop.example.com", None);
        leaf(&mut last);
        let last = sign(last, Some(&middle));
        [root, middle, last]
    }

    /// The result of [`check`] with the key of the last certificate.
    fn check_result(chain: &[&Signed], roots: &[&Signed]) -> String {
        let text = |all: &[&Signed]| all.iter().map(|one| one.pem.as_str()).collect::<String>();
        let key = chain.last().unwrap().key.serialize_pem();
        match check(&text(chain), &key, &text(roots), NOW) {
            Ok(imported) => format!("ok: {}", imported.names.join(" ")),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn chain_in_any_order_is_accepted_with_or_without_its_root() {
        let [root, middle, leaf] = external_chain();
        let good = "ok: shop.example.com";
        assert_eq!(check_result(&[&middle, &leaf], &[&root]), good);
        assert_eq!(check_result(&[&root, &middle, &leaf], &[]), good);
        let chain = format!("{}{}{}", middle.pem, root.pem, leaf.pem);
        let imported = check(&chain, &leaf.key.serialize_pem(), "", NOW).unwrap();
        let ordered = format!("{}{}", leaf.pem, middle.pem).replace("\r\n", "\n");
        assert_eq!(imported.issued.certificate_pem, ordered);
        assert!(imported.root.contains("company root"));
        assert!(imported.not_before < NOW && NOW < imported.not_after);
    }

    #[test]
    fn broken_chain_or_wrong_key_is_refused_with_the_reason() {
        let [root, middle, leaf] = external_chain();
        let [other_root, other_middle, _] = external_chain();
        let alone = sign(params("shop.example.com", None), None);
        let cases: [(&[&Signed], &[&Signed], &str); 7] = [
            (
                &[&leaf],
                &[&root],
                "the issuer of CN=shop.example.com is missing: add CN=company issuing",
            ),
            (&[&middle, &leaf], &[], "the issuer of CN=company issuing is missing"),
            (
                &[&middle, &leaf],
                &[&other_root],
                "CN=company issuing is not signed by CN=company root",
            ),
            (&[&other_middle, &leaf], &[&root], "is not signed by CN=company issuing"),
            (&[&other_middle, &middle, &leaf], &[&root], "is not part of the chain"),
            (&[&alone], &[], "self-signed"),
            (&[&leaf, &middle], &[&root], "is a CA"),
        ];
        for (chain, roots, reason) in cases {
            let answer = check_result(chain, roots);
            assert!(answer.contains(reason), "{reason:?} expected: {answer}");
        }
        let chain = format!("{}{}", leaf.pem, middle.pem);
        let key = leaf.key.serialize_pem();
        let locked = key.replacen("-----\n", "-----\nProc-Type: 4,ENCRYPTED\n\n", 1);
        let stranger = KeyPair::generate().unwrap().serialize_pem();
        let both = chain.clone() + &key;
        let imported = check(&both, &both, &root.pem, NOW).unwrap();
        assert_eq!(imported.issued.certificate_pem, chain, "the key is not stored with the chain");
        let cases = [
            (chain.as_str(), stranger.as_str(), "the key does not belong to CN=shop.example.com"),
            (&chain, &locked, "is encrypted"),
            ("", &key, "it is empty"),
            ("not PEM", &key, "it is not PEM"),
        ];
        for (chain, key, reason) in cases {
            let answer = check(chain, key, &root.pem, NOW).map(|_| ()).unwrap_err().to_string();
            assert!(answer.contains(reason), "{reason:?} expected: {answer}");
        }
    }

    #[test]
    fn certificate_that_clients_would_reject_is_refused() {
        let days =
            |days: i64| OffsetDateTime::from_unix_timestamp(NOW.seconds() + days * DAY_S).unwrap();
        let none = || -> Change { Box::new(|_| {}) };
        let cases: [(Change, Change, &str); 8] = [
            (none(), Box::new(move |leaf| leaf.not_after = days(-1)), "expired on"),
            (none(), Box::new(move |leaf| leaf.not_before = days(1)), "is not valid before"),
            (Box::new(move |ca| ca.not_after = days(-1)), none(), "CN=company issuing expired"),
            (
                none(),
                Box::new(|leaf| leaf.subject_alt_names.clear()),
                "no subject alternative name",
            ),
            (Box::new(|ca| ca.is_ca = IsCa::ExplicitNoCa), none(), "is not a CA"),
            (
                Box::new(|ca| ca.key_usages = vec![KeyUsagePurpose::CrlSign]),
                none(),
                "does not allow signing certificates",
            ),
            (
                none(),
                Box::new(|leaf| {
                    leaf.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
                }),
                "is not valid for servers",
            ),
            (
                Box::new(|ca| {
                    ca.name_constraints = Some(NameConstraints {
                        permitted_subtrees: vec![GeneralSubtree::DnsName("other.org".to_owned())],
                        excluded_subtrees: Vec::new(),
                    });
                }),
                none(),
                "for shop.example.com",
            ),
        ];
        for (intermediate, leaf, reason) in cases {
            let [root, middle, leaf] = external_chain_with(intermediate, leaf);
            let answer = check_result(&[&middle, &leaf], &[&root]);
            assert!(answer.contains(reason), "{reason:?} expected: {answer}");
        }
    }
}
