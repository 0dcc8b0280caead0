//! The cluster's certificate authority: creates roots and intermediates, and signs the certificates
//! of nodes. Private keys are in plaintext here, only while something is being signed.

use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::rules::pki::policy::profile::{CertificateUsage, KeyType};
use conclave_domain::types::time::Timestamp;
use conclave_x509::{
    Certificate, Issuer, Name, Path, PrivateKey, Purpose, Signer, Template, WriteError, file,
    new_serial, verify_tls_server, write_csr,
};
use zeroize::Zeroizing;

use super::check::{check_host, parse_chain, path_of_ca};
use super::error::{CertificateError, unreadable};
use super::template::{self, LeafNames, LeafRole, Validity};

/// A root allows a cross-signed root and an intermediate below it.
const ROOT: Purpose<'static> = Purpose::Ca { path_length: Some(2), domains: &[], crl_url: None };
const INTERMEDIATE: Purpose<'static> =
    Purpose::Ca { path_length: Some(0), domains: &[], crl_url: None };
const NODE: Purpose<'static> = Purpose::Leaf { usage: Some(CertificateUsage::Both), crl_url: None };
const SERVER: Purpose<'static> =
    Purpose::Leaf { usage: Some(CertificateUsage::Server), crl_url: None };
const CLIENT: Purpose<'static> =
    Purpose::Leaf { usage: Some(CertificateUsage::Client), crl_url: None };

/// A certificate with its key, as PEM.
#[derive(Clone)]
pub struct CertificateWithKey {
    /// The certificate, followed by its intermediates, without the root.
    pub certificate_pem: String,
    /// Its private key.
    pub key_pem: Zeroizing<String>,
}

impl CertificateWithKey {
    fn new(certificate: &Certificate, links_pem: &str, key: &PrivateKey) -> Self {
        Self { certificate_pem: certificate.to_pem() + links_pem, key_pem: key.to_pem() }
    }

    pub(crate) fn private_key(&self) -> Result<PrivateKey, CertificateError> {
        file::private_key(self.key_pem.as_bytes()).map_err(unreadable("the private key"))
    }

    fn certificate(&self) -> Result<Certificate, CertificateError> {
        Ok(parse_chain(&self.certificate_pem)?.swap_remove(0))
    }
}

/// A CA of the cluster whose chain has been validated.
pub struct Authority {
    issuer: Issuer,
    chain_pem: String,
    now: Timestamp,
}

impl Authority {
    /// Validates a CA against the trusted roots.
    ///
    /// # Errors
    /// If clients would reject its certificates at the time `now`.
    pub fn new(
        ca: &CertificateWithKey,
        roots_pem: &str,
        now: Timestamp,
    ) -> Result<Self, CertificateError> {
        let issuer =
            Issuer::new(path_of_ca(roots_pem, &ca.certificate_pem, now)?, ca.private_key()?)?;
        Ok(Self { issuer, chain_pem: ca.certificate_pem.clone(), now })
    }

    pub(super) fn path(&self) -> &Path {
        self.issuer.path()
    }

    /// Issues an intermediate under this root. `links_pem` is the cross-signed copy of the root, or empty.
    ///
    /// # Errors
    /// If the key or the certificate cannot be created.
    pub fn make_intermediate(
        &self,
        subject: Name,
        links_pem: &str,
        life: Validity,
    ) -> Result<CertificateWithKey, CertificateError> {
        let key = generate_key()?;
        let certificate =
            self.issuer.issue(template(subject, &[], &key, life, INTERMEDIATE)?, self.now)?;
        Ok(CertificateWithKey::new(&certificate, links_pem, &key))
    }

    /// Issues a node's certificate with a new key.
    ///
    /// # Errors
    /// If clients or other nodes would reject it.
    pub fn make_leaf(
        &self,
        names: &LeafNames<'_>,
        life: Validity,
    ) -> Result<CertificateWithKey, CertificateError> {
        names.all_hosts().try_for_each(|host| check_host(self.path(), host))?;
        let (key, alternative_names) = (generate_key()?, names.alternative_names());
        // A server with the peer name could collect the tokens of other joining nodes.
        let is_server = names.role != LeafRole::Seed;
        let purpose = if is_server { NODE } else { CLIENT };
        let certificate = self
            .issuer
            .issue(template(names.subject(), &alternative_names, &key, life, purpose)?, self.now)?;
        if is_server {
            verify_tls_server(&certificate, self.path(), self.now)
                .map_err(CertificateError::Refused)?;
        }
        Ok(CertificateWithKey::new(&certificate, &self.chain_pem, &key))
    }

    /// Issues a certificate that only clients accept: it has neither the peer name nor the SPIFFE ID of a node.
    pub(super) fn make_server(
        &self,
        cluster_id: &str,
        hosts: &[String],
        life: Validity,
    ) -> Result<CertificateWithKey, CertificateError> {
        hosts.iter().try_for_each(|host| check_host(self.path(), host))?;
        let key = generate_key()?;
        let names: Vec<_> = hosts.iter().map(|host| SubjectName::host(host)).collect();
        let common_name = hosts.iter().find(|host| host.len() <= template::COMMON_NAME_MAX);
        let subject = template::subject(
            cluster_id,
            common_name.map_or("Conclave load balancer", String::as_str),
        );
        let certificate =
            self.issuer.issue(template(subject, &names, &key, life, SERVER)?, self.now)?;
        verify_tls_server(&certificate, self.path(), self.now)
            .map_err(CertificateError::Refused)?;
        Ok(CertificateWithKey::new(&certificate, &self.chain_pem, &key))
    }
}

fn generate_key() -> Result<PrivateKey, WriteError> {
    Ok(PrivateKey::generate(KeyType::EcP256)?)
}

fn template<'a>(
    subject: Name,
    names: &'a [SubjectName],
    key: &'a PrivateKey,
    Validity { not_before, not_after }: Validity,
    purpose: Purpose<'a>,
) -> Result<Template<'a>, WriteError> {
    Ok(Template {
        serial: new_serial(not_before)?,
        subject,
        names,
        public_key: key.public_key(),
        not_before,
        not_after,
        purpose,
    })
}

/// Creates a self-signed certificate for a node that cannot open its own yet. Clients do not trust
/// it.
///
/// # Errors
/// When the key or the certificate cannot be created.
pub fn self_signed(name: &str, now: Timestamp) -> Result<CertificateWithKey, CertificateError> {
    let (key, names) = (generate_key()?, [SubjectName::Dns(format!("{name}.sealed.invalid"))]);
    let subject = Name::with_common_name("Conclave sealed node");
    let certificate =
        template(subject, &names, &key, Validity::of_root(now), NODE)?.self_sign(&key)?;
    Ok(CertificateWithKey::new(&certificate, "", &key))
}

/// Creates a root.
///
/// # Errors
/// When the key or the certificate cannot be created.
pub fn make_root(
    cluster_id: &str,
    generation: u32,
    life: Validity,
) -> Result<CertificateWithKey, CertificateError> {
    let (key, subject) = (generate_key()?, template::ca_subject(cluster_id, "root", generation));
    let certificate = template(subject, &[], &key, life, ROOT)?.self_sign(&key)?;
    Ok(CertificateWithKey::new(&certificate, "", &key))
}

/// Signs a newer root with an older one; returns the cross-certificate as PEM.
///
/// # Errors
/// As [`make_root`].
pub fn cross_sign(
    root: &CertificateWithKey,
    older: &CertificateWithKey,
    life: Validity,
) -> Result<String, CertificateError> {
    // The signer would cap the validity by its own, which the caller has done unless it has expired.
    let mut certificate = older.certificate()?;
    certificate.not_after = life.not_after;
    let signer = Signer::new(certificate, older.private_key()?)?;
    Ok(signer.cross_sign(&root.certificate()?, life.not_before, life.not_after, None)?.to_pem())
}

/// Creates a certificate signing request for an external authority: an intermediate with a new key.
///
/// # Errors
/// As [`make_root`].
pub fn make_request(cluster_id: &str, name: &str) -> Result<CertificateWithKey, CertificateError> {
    let key = generate_key()?;
    let request =
        write_csr(&key, &template::subject(cluster_id, &format!("Conclave {name}")), &[], true)?;
    Ok(CertificateWithKey { certificate_pem: request, key_pem: key.to_pem() })
}

#[cfg(test)]
mod tests {
    use conclave_x509::PathError;

    use super::*;
    use crate::cluster_ca::check::verify_chain;
    use crate::cluster_ca::template::LeafRole;

    const NOW: Timestamp = Timestamp(1_790_000_000_000);

    fn root(cluster_id: &str, generation: u32) -> CertificateWithKey {
        make_root(cluster_id, generation, Validity::of_root(NOW)).unwrap()
    }

    fn leaf_under(root: &CertificateWithKey, links: &str) -> CertificateWithKey {
        let (roots, subject) = (&root.certificate_pem, template::ca_subject("c1", "cluster-ca", 1));
        let life = Validity::of_intermediate(NOW);
        let ca = Authority::new(root, roots, NOW)
            .unwrap()
            .make_intermediate(subject, links, life)
            .unwrap();
        let hosts = ["localhost", "127.0.0.1", "n1.example.com"].map(str::to_owned);
        let names = LeafNames {
            cluster_id: "c1",
            role: LeafRole::Voter,
            hosts: &hosts,
            peer_name: "c1.conclave.internal",
        };
        Authority::new(&ca, roots, NOW).unwrap().make_leaf(&names, Validity::of_leaf(NOW)).unwrap()
    }

    fn path_error(roots: &CertificateWithKey, chain: &str, now: Timestamp) -> PathError {
        match verify_chain(&roots.certificate_pem, chain, now) {
            Err(CertificateError::Path(error)) => error,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn leaf_with_all_names_is_accepted() {
        let root = root("c1", 1);
        let leaf = leaf_under(&root, "");
        verify_chain(&root.certificate_pem, &leaf.certificate_pem, NOW).unwrap();
        let hosts: Vec<String> = leaf.certificate().unwrap().alternative_names.hosts().collect();
        assert_eq!(hosts, ["localhost", "127.0.0.1", "n1.example.com", "c1.conclave.internal"]);
    }

    #[test]
    fn leaf_of_another_authority_is_refused() {
        let leaf = leaf_under(&root("c1", 1), "").certificate_pem;
        assert!(matches!(path_error(&root("c2", 1), &leaf, NOW), PathError::UnknownIssuer { .. }));
        assert!(matches!(path_error(&root("c1", 1), &leaf, NOW), PathError::WrongIssuer { .. }));
    }

    #[test]
    fn expired_leaf_is_refused() {
        let (root, later) = (root("c1", 1), Timestamp(NOW.0 + 31 * 86_400_000));
        let leaf = leaf_under(&root, "").certificate_pem;
        assert!(matches!(path_error(&root, &leaf, later), PathError::Expired { .. }));
    }

    #[test]
    fn a_leaf_without_its_intermediate_is_refused() {
        let root = root("c1", 1);
        let alone = leaf_under(&root, "").certificate().unwrap().to_pem();
        assert!(matches!(path_error(&root, &alone, NOW), PathError::UnknownIssuer { .. }));
    }

    #[test]
    fn cross_signed_leaf_is_accepted_under_the_old_and_the_new_root() {
        let (old, new) = (root("c1", 1), root("c1", 2));
        let leaf = leaf_under(&new, &cross_sign(&new, &old, Validity::of_root(NOW)).unwrap());
        let both = format!("{}{}", old.certificate_pem, new.certificate_pem);
        for roots in [&old.certificate_pem, &new.certificate_pem, &both] {
            verify_chain(roots, &leaf.certificate_pem, NOW).unwrap();
        }
    }

    #[test]
    fn renewal_of_a_certificate_that_its_ca_cuts_short_is_in_the_future() {
        for seconds_left in [1, 60, 8 * 3600, 2 * 86_400] {
            let not_after = Timestamp(NOW.0 + seconds_left * 1000);
            let life = Validity { not_after, ..Validity::of_leaf(NOW) };
            for chance in [0, u16::MAX] {
                assert!(life.renew_at(chance).0 > NOW.0 + seconds_left * 500, "{seconds_left}");
            }
        }
    }

    #[test]
    fn renewal_is_due_around_two_thirds_of_life() {
        let life = Validity::of_leaf(NOW);
        let length = life.not_after.0 - life.not_before.0;
        for chance in [0, 1, 32_000, u16::MAX] {
            let part = (life.renew_at(chance).0 - life.not_before.0) * 100 / length;
            assert!((61..=72).contains(&part), "{part} % of life with {chance}");
        }
    }
}
