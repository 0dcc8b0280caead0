//! The issuers in a PKI engine of a Vault: which of them the cluster may replace, and which it may delete.
//!
//! A key that is deleted in Vault cannot be restored. So the cluster deletes only an intermediate that it has
//! generated itself, and only after the log has recorded its successor and its certificates have expired.

use conclave_api_core::pki::port::CaError;
use conclave_api_core::services::Services;
use conclave_x509::file::stored_certificates;
use conclave_x509::{Certificate, to_pem};
use serde_json::{Value, json};

use super::client::VaultClient;
use crate::authority::first_certificate;
use crate::error::misconfigured;

/// The role with which certificates of services are signed, and the URIs that it allows.
pub(super) const LEAF_ROLE: &str = "leaf-cert";
pub(super) const LEAF_ROLE_URIS: &str = "spiffe://*";

/// A CA certificate in an engine.
pub(super) struct Issuer {
    id: String,
    pem: String,
    /// The id of its private key, if the engine has it.
    key: Option<String>,
}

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
    pub(super) async fn default_issuer(&self, services: &Services) -> Result<String, CaError> {
        let url = format!("{}/ca/pem", self.path);
        Ok(normalized(
            &self.client.read_pem(services, self.namespace, &url).await?.unwrap_or_default(),
        ))
    }

    /// Refuses this engine for the intermediates below `root` if it has another purpose. It changes nothing. `in_use`
    /// is the intermediate that the cluster signs with; its engine has already been accepted.
    pub(super) async fn check_for_intermediates(
        &self,
        services: &Services,
        root: &Self,
        in_use: &str,
    ) -> Result<(), CaError> {
        let refuse = |problem: &str| {
            Err(misconfigured(format!(
                "IntermediatePKIPath {:?} {problem}; \
                 use a separate PKI engine, which is created if it does not exist",
                self.path
            )))
        };
        if self.is_same_as(root) {
            return refuse("is the same as RootPKIPath");
        }
        let default = self.default_issuer(services).await?;
        if default == in_use && !default.is_empty() {
            return Ok(());
        }
        let root = first_certificate(&root.default_issuer(services).await?).ok();
        // Issuers without a key are only the chains of others.
        let issuers =
            self.issuers(services).await?.into_iter().filter(|issuer| issuer.key.is_some());
        let mut has_foreign_ca = false;
        for pem in issuers.map(|issuer| issuer.pem).chain([default]) {
            let Ok(ca) = first_certificate(&pem) else { continue };
            if ca.names_issuer(&ca) {
                return refuse(&format!("contains the root CA \"{}\"", ca.subject));
            }
            if ca.alternative_names.uris().any(is_mesh_uri) {
                continue;
            }
            if !root.as_ref().is_some_and(|root| ca.names_issuer(root)) {
                return refuse(&format!(
                    "contains the CA \"{}\", which does not belong to a service mesh and is not signed by \
                     the CA at RootPKIPath",
                    ca.subject
                ));
            }
            has_foreign_ca = true;
        }
        if has_foreign_ca && let Some(role) = self.foreign_role(services).await? {
            return refuse(&format!("issues other certificates with the role {role:?}"));
        }
        Ok(())
    }

    /// A role that was not made for a service mesh, if there is one.
    async fn foreign_role(&self, services: &Services) -> Result<Option<String>, CaError> {
        let url = format!("{}/roles", self.path);
        for role in self.client.list(services, self.namespace, &url).await? {
            let found =
                self.client.read(services, self.namespace, &format!("{url}/{role}")).await?;
            if role != LEAF_ROLE || found["allowed_uri_sans"] != json!([LEAF_ROLE_URIS]) {
                return Ok(Some(role));
            }
        }
        Ok(None)
    }

    /// All issuers; none if the engine is missing, or before Vault 1.11.
    pub(super) async fn issuers(&self, services: &Services) -> Result<Vec<Issuer>, CaError> {
        let (path, namespace) = (self.path, self.namespace);
        let mut issuers = Vec::new();
        for id in self.client.list(services, namespace, &format!("{path}/issuers")).await? {
            let found =
                self.client.read(services, namespace, &format!("{path}/issuer/{id}")).await?;
            let pem = normalized(found["certificate"].as_str().unwrap_or_default());
            let key = found["key_id"].as_str().filter(|key| !key.is_empty()).map(str::to_owned);
            issuers.push(Issuer { id, pem, key });
        }
        Ok(issuers)
    }

    async fn find_issuer(&self, services: &Services, pem: &str) -> Result<Option<Issuer>, CaError> {
        Ok(self.issuers(services).await?.into_iter().find(|issuer| issuer.pem == pem))
    }

    async fn set_default(&self, services: &Services, issuer: &str) -> Result<(), CaError> {
        let url = format!("{}/config/issuers", self.path);
        let config = self.client.read(services, self.namespace, &url).await?;
        if config["default"] == *issuer {
            return Ok(());
        }
        let mut config = config.as_object().cloned().unwrap_or_default();
        config.insert("default".to_owned(), issuer.into());
        self.client.write(services, self.namespace, &url, &Value::Object(config)).await.map(drop)
    }

    /// Makes the issuer with this certificate the default. Before Vault 1.11, an engine has only one.
    pub(super) async fn use_issuer(&self, services: &Services, pem: &str) -> Result<(), CaError> {
        let Some(issuer) = self.find_issuer(services, pem).await? else { return Ok(()) };
        self.set_default(services, &issuer.id).await
    }

    /// Deletes unused issuers with their keys, so that issuers do not pile up. An issuer stays if this cluster has not
    /// generated it, or if it is still the default.
    pub(super) async fn delete_own_issuers(
        &self,
        services: &Services,
        trust_domain: &str,
        is_unused: &(dyn Fn(&Certificate) -> bool + Sync),
    ) -> Result<(), CaError> {
        let (path, namespace) = (self.path, self.namespace);
        let default = self.default_issuer(services).await?;
        for Issuer { id, pem, key } in self.issuers(services).await? {
            let is_obsolete =
                |ca: Certificate| is_generated_by(trust_domain, &ca) && is_unused(&ca);
            if pem == default || !first_certificate(&pem).is_ok_and(is_obsolete) {
                continue;
            }
            self.client.delete(services, namespace, &format!("{path}/issuer/{id}")).await?;
            if let Some(key) = key {
                self.client.delete(services, namespace, &format!("{path}/key/{key}")).await?;
            }
            tracing::info!(path, issuer = id, "deleted the replaced intermediate CA in Vault");
        }
        Ok(())
    }
}

/// The common name of the intermediates that a cluster generates.
pub(super) fn intermediate_name(trust_domain: &str) -> String {
    let short = trust_domain.get(..8).unwrap_or(trust_domain);
    format!("sec-{short}.vault.ca.{short}.consul")
}

/// Whether the cluster with this trust domain, which is unique, has generated an intermediate.
fn is_generated_by(trust_domain: &str, intermediate: &Certificate) -> bool {
    let mut uris = intermediate.alternative_names.uris();
    intermediate.subject.common_name() == Some(intermediate_name(trust_domain))
        && uris.any(|uri| uri.strip_prefix("spiffe://") == Some(trust_domain))
}

/// Whether a URI is the SPIFFE ID of a mesh's CA, of Conclave or of Consul.
fn is_mesh_uri(uri: &str) -> bool {
    uri.strip_prefix("spiffe://").is_some_and(|domain| domain.rsplit('.').next() == Some("consul"))
}

/// The certificates of a text, always written alike, so that they can be compared.
pub(super) fn normalized(pem: &str) -> String {
    to_pem(&stored_certificates(pem))
}
