//! Signs and validates the certificates of services, for every CA and every protocol.

use std::collections::BTreeSet;
use std::time::Duration;

use conclave_api_core::pki::crls;
use conclave_api_core::pki::port::{CaError, IssueOrder, KeySource, Lifetime};
use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::outcome::reason::Reason;
use conclave_domain::model::pki::certificate_command::CertificateCommand;
use conclave_domain::model::pki::command::{CaCommand, KeptKey};
use conclave_domain::model::pki::issuance::{Issuance, KeyDigest, Protocol, SignedCertificate};
use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::model::pki::records::{CertificateId, LeafId};
use conclave_domain::types::time::Timestamp;
use conclave_x509::{
    Certificate, Issuer, Name, Path, PathError, PrivateKey, PublicKey, Purpose, Template,
    WriteError, new_serial, write_csr,
};

use super::authority::{Authority, Backend};
use super::cluster::{of_declared, seal_key};
use super::error::failed;
use super::generation::{backdating, random};
use super::mesh::config::MeshConfig;
use crate::port::Node;

/// The reason while a Vault signs with another intermediate CA than the cluster has activated.
pub(super) const INTERMEDIATE_CHANGING: &str = "the intermediate CA in Vault is being replaced";

/// The settings of a CA that affect its certificates.
#[derive(Clone, Copy)]
pub(super) enum Terms<'a> {
    Mesh(&'a MeshConfig),
    Declared { public_url: Option<&'a str> },
}

/// A certificate that nobody may see before the log has recorded it.
pub(super) struct Signed {
    pub(super) id: CertificateId,
    pub(super) certificate: Certificate,
    pub(super) record: SignedCertificate,
}

/// One certificate to sign.
pub(super) struct Signing<'a> {
    pub(super) node: &'a Node,
    pub(super) authority: &'a Authority,
    pub(super) terms: Terms<'a>,
    pub(super) order: &'a IssueOrder,
    /// The key that was generated for [`KeySource::New`].
    pub(super) new_key: Option<&'a PrivateKey>,
}

impl Signing<'_> {
    /// Signs the certificate, or has the Vault sign it, and validates the result.
    pub(super) async fn sign(&self) -> Result<Signed, CaError> {
        let order = self.order;
        if order.names.iter().filter(|name| matches!(name, SubjectName::Uri(_))).count() > 1 {
            return Err(invalid(
                "a certificate can have only one SPIFFE ID; request one certificate for each",
            ));
        }
        let certificate = match &self.authority.backend {
            Backend::Key(issuer) => self.sign_with_key(issuer)?,
            Backend::Vault(path) => self.sign_in_vault(path).await?,
        };
        let signed_by = (self.authority.number, self.authority.generation.revision);
        let mut record = record_of(&certificate, signed_by, &order.profile);
        // The log relies on this order of the names.
        record.names =
            order.names.iter().chain(&order.subject_only_name).map(ToString::to_string).collect();
        let serial = certificate.serial().ok_or_else(|| failed("the serial number is too long"))?;
        Ok(Signed { id: CertificateId { ca: order.ca.clone(), serial }, certificate, record })
    }

    fn public_key(&self) -> Result<&PublicKey, CaError> {
        match &self.order.key {
            KeySource::Client(csr) => Ok(&csr.public_key),
            KeySource::New(_) => self.generated_key().map(PrivateKey::public_key),
        }
    }

    fn generated_key(&self) -> Result<&PrivateKey, CaError> {
        self.new_key.ok_or_else(|| failed("no key was generated"))
    }

    fn validity(&self, now: Timestamp) -> Result<(Timestamp, Timestamp), CaError> {
        let start = |ttl: Duration| Timestamp(now.before(backdating(ttl)).seconds() * 1000);
        match (self.order.lifetime, self.terms) {
            (Lifetime::For(ttl), _) => Ok((start(ttl), now.after(ttl))),
            (Lifetime::Until(end), _) => Ok((start(end.since(now)), end)),
            // As in Consul, the TTL includes the backdating.
            (Lifetime::OfMesh, Terms::Mesh(config)) => {
                let ttl = config.settings.leaf_ttl;
                Ok((start(ttl), start(ttl).after(ttl)))
            }
            (Lifetime::OfMesh, Terms::Declared { .. }) => Err(failed("the order has no lifetime")),
        }
    }

    fn sign_with_key(&self, issuer: &Issuer) -> Result<Certificate, CaError> {
        let (order, now) = (self.order, self.node.now());
        let (not_before, not_after) = self.validity(now)?;
        let crl_url = match self.terms {
            Terms::Declared { public_url: Some(url) } => {
                Some(crls::url(url, &order.ca, self.authority.number))
            }
            Terms::Declared { public_url: None } | Terms::Mesh(_) => None,
        };
        let template = Template {
            serial: new_serial(now).map_err(failed)?,
            subject: order.common_name.as_deref().map_or_else(Name::empty, Name::with_common_name),
            names: &order.names,
            public_key: self.public_key()?,
            not_before,
            not_after,
            purpose: Purpose::Leaf { usage: order.usage, crl_url: crl_url.as_deref() },
        };
        issuer.issue(template, self.authority.validation_time(now)).map_err(refusal)
    }

    async fn sign_in_vault(&self, path: &Path) -> Result<Certificate, CaError> {
        let changing = || CaError::Unavailable(INTERMEDIATE_CHANGING.to_owned());
        let Terms::Mesh(MeshConfig { vault: Some(vault), settings, .. }) = self.terms else {
            return Err(changing());
        };
        let csr = match &self.order.key {
            KeySource::Client(csr) => csr.to_pem(),
            KeySource::New(_) => {
                write_csr(self.generated_key()?, &Name::empty(), &self.order.names, false)
                    .map_err(failed)?
            }
        };
        let certificate = vault.sign(self.node.services(), &csr, settings.leaf_ttl).await?;
        if !certificate.names_issuer(path.ca()) {
            return Err(changing());
        }
        let names = &certificate.alternative_names;
        let is_as_ordered = BTreeSet::from_iter(&names.names)
            == BTreeSet::from_iter(&self.order.names)
            && names.others.is_empty()
            && !certificate.is_ca
            && certificate.public_key == *self.public_key()?;
        if !is_as_ordered {
            return Err(failed("the certificate that Vault signed does not match the request"));
        }
        // The Vault's clock may be ahead of this node's.
        let now = self.authority.validation_time(self.node.now()).max(certificate.not_before);
        path.validate_issued(&certificate, now).map_err(|error| refusal(error.into()))?;
        Ok(certificate)
    }

    /// The command that records a certificate for a client.
    pub(super) fn command(&self, signed: &Signed) -> Result<CaCommand, CaError> {
        let (id, certificate) = (signed.id.clone(), signed.record.clone());
        let Some(protocol) = self.order.protocol else {
            let kept_key =
                self.new_key.map(|key| self.keep(key, &signed.certificate)).transpose()?;
            return Ok(CaCommand::Issue { id, certificate, kept_key });
        };
        Ok(of_declared(CertificateCommand::Issue {
            id,
            certificate,
            issuance: Issuance {
                replaces: self.order.replaces,
                ..issuance_of(&signed.certificate, protocol)
            },
            usage: self.order.usage.unwrap_or_default(),
            has_new_key: self.new_key.is_some(),
            order: self.order.order.clone(),
        }))
    }

    /// Encrypts the key of a service in the mesh, and schedules its renewal between 60 and 90 % of the
    /// certificate's lifetime, so that not all services renew at once.
    fn keep(&self, key: &PrivateKey, certificate: &Certificate) -> Result<KeptKey, CaError> {
        let leaf = LeafId { ca: self.order.ca.clone(), profile: self.order.profile.clone() };
        let key =
            seal_key(self.node, &leaf.key_label(), &key.to_traditional_pem().map_err(failed)?)?;
        let tenth = certificate.not_after.since(certificate.not_before) / 10;
        let chance = u32::from(u16::from_be_bytes(random()?));
        let renew_at =
            certificate.not_before.after(tenth * 6 + tenth * 3 * chance / u32::from(u16::MAX));
        Ok(KeptKey { key, renew_at, replaces: self.order.replaces })
    }
}

/// A certificate as the log records it.
pub(super) fn record_of(
    certificate: &Certificate,
    signed_by: (u32, u32),
    profile: &str,
) -> SignedCertificate {
    SignedCertificate {
        signed_by,
        profile: profile.to_owned(),
        names: certificate.alternative_names.names.iter().map(ToString::to_string).collect(),
        not_before: certificate.not_before,
        not_after: certificate.not_after,
        der: certificate.der().to_vec(),
    }
}

/// How a certificate that replaces no other was issued.
pub(super) fn issuance_of(certificate: &Certificate, protocol: Protocol) -> Issuance {
    Issuance { protocol, key: KeyDigest::of(certificate.public_key.der()), replaces: None }
}

fn invalid(text: &str) -> CaError {
    CaError::Rejected(Rejection::Invalid(Reason::from_text(text)))
}

/// A name that the chain does not allow is the client's mistake, and anything else is the CA's.
fn refusal(error: WriteError) -> CaError {
    if matches!(
        error,
        WriteError::Rejected(PathError::NameConstraint { .. }) | WriteError::InvalidName(_)
    ) {
        return invalid(&error.to_string());
    }
    failed(error)
}
