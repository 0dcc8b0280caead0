//! The issuers in a PKI engine of a Vault: which of them the cluster may replace, and which it may delete.
//!
//! A key that is deleted in Vault cannot be restored. So the cluster deletes only an intermediate that it has
//! generated itself, and only after the log has recorded its successor.

use conclave_api::App;
use conclave_api::connect::port::CaError;
use serde_json::Value;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::pem::Pem;

use super::client::VaultClient;
use crate::service_ca::root::certificate_pem;
use crate::service_ca::signer::{authority_key_id, failed, first_certificate, key_id};

/// A PKI engine of a Vault.
pub(super) struct PkiEngine<'a> {
    pub(super) client: &'a VaultClient,
    pub(super) namespace: &'a str,
    pub(super) path: &'a str,
}

impl PkiEngine<'_> {
    pub(super) fn is_same_as(&self, other: &Self) -> bool {
        self.path == other.path
            && self.namespace.trim_matches('/') == other.namespace.trim_matches('/')
    }

    /// The certificate of the default issuer; empty if there is none.
    pub(super) async fn default_issuer(&self, app: &App) -> Result<String, CaError> {
        let url = format!("{}/ca/pem", self.path);
        Ok(normalized(&self.client.read_pem(app, self.namespace, &url).await?.unwrap_or_default()))
    }

    /// Refuses this engine for the intermediates below `root` if its CA has another purpose. It changes nothing.
    pub(super) async fn check_for_intermediates(
        &self,
        app: &App,
        root: &Self,
    ) -> Result<(), CaError> {
        let refuse = |problem: &str| {
            Err(failed(format!(
                "error configuring provider: IntermediatePKIPath {:?} {problem}; \
                 use a separate PKI engine, which is created if it does not exist",
                self.path
            )))
        };
        if self.is_same_as(root) {
            return refuse("is the same as RootPKIPath");
        }
        let Ok(present) = first_certificate(&self.default_issuer(app).await?) else {
            return Ok(());
        };
        let present = present.parse_x509().map_err(failed)?;
        if is_signed_by(&present, &present) {
            return refuse(&format!("contains the root CA \"{}\"", present.subject()));
        }
        let root = first_certificate(&root.default_issuer(app).await?).ok();
        let root = root.as_ref().and_then(|pem| pem.parse_x509().ok());
        let is_prepared = root.is_some_and(|root| is_signed_by(&present, &root));
        if is_prepared || uris(&present).any(is_mesh_uri) {
            return Ok(());
        }
        refuse(&format!(
            "contains the CA \"{}\", which does not belong to a service mesh and is not signed by \
             the CA at RootPKIPath",
            present.subject()
        ))
    }

    /// Makes a new issuer the default. Since Vault 1.11 it does not replace the old one by itself.
    pub(super) async fn use_new_issuer(
        &self,
        app: &App,
        made: &Value,
        set: &Value,
    ) -> Result<(), CaError> {
        let (Some(key_id), Some(mapping)) = (made["key_id"].as_str(), set["mapping"].as_object())
        else {
            return Ok(());
        };
        let issuer = mapping.iter().find(|(_, key)| key.as_str() == Some(key_id));
        let Some((issuer, _)) = issuer else { return Ok(()) };
        let (path, namespace) = (self.path, self.namespace);
        let url = format!("{path}/config/issuers");
        let config = self.client.read(app, namespace, &url).await?;
        if config["default"] == **issuer {
            return Ok(());
        }
        let mut config = config.as_object().cloned().unwrap_or_default();
        config.insert("default".to_owned(), issuer.as_str().into());
        self.client.write(app, namespace, &url, &Value::Object(config)).await.map(drop)
    }

    /// Deletes an issuer with its key, so that issuers do not pile up. It stays if this cluster has not generated it,
    /// or if it is still the default.
    pub(super) async fn delete_own_issuer(
        &self,
        app: &App,
        pem: &str,
        trust_domain: &str,
    ) -> Result<(), CaError> {
        if !is_generated_by(trust_domain, pem) || self.default_issuer(app).await? == pem {
            return Ok(());
        }
        let (path, namespace) = (self.path, self.namespace);
        let list = self.client.read(app, namespace, &format!("{path}/issuers?list=true")).await?;
        for issuer in list["keys"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            let url = format!("{path}/issuer/{issuer}");
            let found = self.client.read(app, namespace, &url).await?;
            if normalized(found["certificate"].as_str().unwrap_or_default()) != pem {
                continue;
            }
            self.client.delete(app, namespace, &url).await?;
            if let Some(key) = found["key_id"].as_str().filter(|key| !key.is_empty()) {
                self.client.delete(app, namespace, &format!("{path}/key/{key}")).await?;
            }
            tracing::info!(path, issuer, "deleted the replaced intermediate CA in Vault");
        }
        Ok(())
    }
}

/// The common name of the intermediates that a cluster generates.
pub(super) fn intermediate_name(trust_domain: &str) -> String {
    let short = trust_domain.get(..8).unwrap_or(trust_domain);
    format!("sec-{short}.vault.ca.{short}.consul")
}

/// Compares names and key ids, because the library cannot verify the signatures of all keys that Vault supports.
pub(super) fn is_signed_by(certificate: &X509Certificate<'_>, ca: &X509Certificate<'_>) -> bool {
    certificate.issuer() == ca.subject()
        && authority_key_id(certificate).is_none_or(|id| id == key_id(ca))
}

/// Whether the cluster with this trust domain, which is unique, has generated an intermediate.
fn is_generated_by(trust_domain: &str, intermediate_pem: &str) -> bool {
    let Ok(pem) = first_certificate(intermediate_pem) else { return false };
    let Ok(certificate) = pem.parse_x509() else { return false };
    let name = certificate.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
    name == Some(&intermediate_name(trust_domain))
        && uris(&certificate).any(|uri| uri.strip_prefix("spiffe://") == Some(trust_domain))
}

fn uris<'a>(certificate: &'a X509Certificate<'_>) -> impl Iterator<Item = &'a str> {
    let extension = certificate.subject_alternative_name().ok().flatten();
    let names = extension.into_iter().flat_map(|extension| &extension.value.general_names);
    names.filter_map(|name| if let GeneralName::URI(uri) = name { Some(*uri) } else { None })
}

/// Whether a URI is the SPIFFE ID of a mesh's CA, of Conclave or of Consul.
fn is_mesh_uri(uri: &str) -> bool {
    uri.strip_prefix("spiffe://").is_some_and(|domain| domain.rsplit('.').next() == Some("consul"))
}

/// The certificates of a text, always written alike, so that they can be compared.
pub(super) fn normalized(pem: &str) -> String {
    let blocks = Pem::iter_from_buffer(pem.as_bytes()).filter_map(Result::ok);
    blocks.map(|block| certificate_pem(&block.contents)).collect()
}
