//! A Vault or OpenBao signs: its PKI engines hold root and intermediate, and every node that issues asks
//! it. Paths and roles are those that Consul uses, so a Vault that was set up for Consul works.

mod client;
mod files;
mod issuers;
mod login;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use conclave_api_core::pki::port::CaError;
use conclave_api_core::services::Services;
use conclave_domain::model::pki::records::CrossCertificate;
use conclave_domain::rules::pki::policy::profile::KeyType;
use conclave_domain::types::duration::format_go;
use conclave_domain::types::time::Timestamp;
use conclave_x509::Certificate;
use serde_json::{Value, json};

use self::client::VaultClient;
use self::files::SettingsFiles;
use self::issuers::{LEAF_ROLE, LEAF_ROLE_URIS, PkiEngine, intermediate_name, normalized};
use self::login::AuthMethod;
use super::root::root_name;
use super::settings::{CaSettings, RawSettings, VAULT, has_same_destination, text};
use crate::authority::first_certificate;
use crate::error::{failed, misconfigured, refused_setting};

/// The PKI engines of a configuration.
pub(crate) struct VaultProvider {
    client: VaultClient,
    root_path: String,
    root_namespace: String,
    intermediate_path: String,
    intermediate_namespace: String,
    /// Whether this instance may have changed the default issuer or the role.
    has_written: AtomicBool,
}

/// The namespaces and paths of what one change has created in a Vault, in the order of their creation.
#[derive(Default)]
pub(super) struct Undo(Vec<(String, String)>);

impl Undo {
    /// Records the key and the issuers that the response to a request names as new.
    fn add_created(&mut self, engine: &PkiEngine<'_>, response: &Value) {
        let issuers = response["imported_issuers"]
            .as_array()
            .into_iter()
            .flatten()
            .chain([&response["issuer_id"]]);
        let created =
            [("key", &response["key_id"])].into_iter().chain(issuers.map(|id| ("issuer", id)));
        for (kind, id) in
            created.filter_map(|(kind, id)| Some((kind, id.as_str().filter(|id| !id.is_empty())?)))
        {
            self.0.push((engine.namespace.to_owned(), format!("{}/{kind}/{id}", engine.path)));
        }
    }
}

impl VaultProvider {
    /// From the settings, without any request. They may name files in the directory `files`.
    pub(super) fn new(settings: &RawSettings, files: &Path) -> Result<Self, CaError> {
        let refuse = |text: &str| Err(misconfigured(text));
        let path = |name: &str| text(settings, name).trim_matches('/').to_owned();
        let (root_path, intermediate_path) = (path("RootPKIPath"), path("IntermediatePKIPath"));
        let client = VaultClient::new(settings, &SettingsFiles(files.to_owned()))?;
        if root_path.is_empty() {
            return refuse("must provide a valid path to a root PKI backend");
        }
        if intermediate_path.is_empty() {
            return refuse("must provide a valid path for the intermediate PKI backend");
        }
        let namespace = |name: &str| {
            let own = text(settings, name);
            if own.is_empty() { text(settings, "Namespace") } else { own }
        };
        Ok(Self {
            client,
            root_path,
            root_namespace: namespace("RootPKINamespace"),
            intermediate_path,
            intermediate_namespace: namespace("IntermediatePKINamespace"),
            has_written: AtomicBool::new(false),
        })
    }

    /// Refuses new settings that would send this node's service account token to a server that has not received
    /// it before, unless the node's own configuration names that server.
    pub(super) fn check_pod_token(
        new: &RawSettings,
        stored: &RawSettings,
        configured: &RawSettings,
    ) -> Result<(), CaError> {
        let sends_token = |settings: &RawSettings| {
            let method = settings.get("AuthMethod").and_then(Value::as_object);
            let method = method
                .and_then(|method| AuthMethod::parse(method, SettingsFiles(PathBuf::new())).ok());
            method.is_some_and(|method| method.sends_pod_token())
        };
        let is_known = sends_token(stored) && has_same_destination(new, stored)
            || has_same_destination(new, configured);
        if is_known || !sends_token(new) {
            return Ok(());
        }
        Err(refused_setting(
            "this login would send the node's own Kubernetes token to a new server; set the same Address and \
             CAFile in connect.ca_config of each node's configuration file first",
        ))
    }

    fn root_engine(&self) -> PkiEngine<'_> {
        PkiEngine { client: &self.client, namespace: &self.root_namespace, path: &self.root_path }
    }

    fn intermediate_engine(&self) -> PkiEngine<'_> {
        let (namespace, path) = (&self.intermediate_namespace, &self.intermediate_path);
        PkiEngine { client: &self.client, namespace, path }
    }

    /// Checks the token and both engines without changing anything. Returns the root and its chain, if the root
    /// engine has one. `in_use` is the intermediate CA that the cluster signs with, if any.
    pub(super) async fn inspect(
        &self,
        services: &Services,
        in_use: &str,
    ) -> Result<Option<String>, CaError> {
        self.client.check_token(services).await?;
        let root = self.root_engine();
        self.intermediate_engine().check_for_intermediates(services, &root, in_use).await?;
        if root.default_issuer(services).await?.is_empty() {
            if root.issuers(services).await?.is_empty() {
                return Ok(None);
            }
            return Err(misconfigured(format!(
                "RootPKIPath {:?} has issuers but no default issuer; set the default issuer in Vault, or use another PKI engine",
                root.path
            )));
        }
        let chain = self
            .client
            .read_pem(services, root.namespace, &format!("{}/ca_chain", root.path))
            .await?;
        let chain = chain.map(|pem| normalized(&pem)).filter(|pem| !pem.is_empty());
        chain.map(Some).ok_or_else(|| failed("the root PKI engine in Vault has no CA"))
    }

    /// Mounts an engine unless it exists. Returns whether it was mounted.
    async fn mount(
        &self,
        services: &Services,
        engine: &PkiEngine<'_>,
        options: &Value,
        undo: &mut Undo,
    ) -> Result<bool, CaError> {
        let (path, namespace) = (engine.path, engine.namespace);
        if self.client.read_pem(services, namespace, &format!("{path}/ca/pem")).await?.is_some() {
            return Ok(false);
        }
        let url = format!("sys/mounts/{path}");
        self.client.write(services, namespace, &url, options).await?;
        undo.0.push((namespace.to_owned(), url));
        Ok(true)
    }

    /// Generates a root in an engine that has none.
    pub(super) async fn create_root(
        &self,
        services: &Services,
        trust_domain: &str,
        settings: &CaSettings,
        undo: &mut Undo,
    ) -> Result<String, CaError> {
        let (engine, ttl) = (self.root_engine(), format_go(settings.root_ttl));
        let config = json!({"max_lease_ttl": ttl, "default_lease_ttl": ttl});
        let options =
            json!({"type": "pki", "description": "root CA of the service mesh", "config": config});
        self.mount(services, &engine, &options, undo).await?;
        let mut request = key_request(&root_name(VAULT, trust_domain)?, trust_domain, settings.key);
        request["ttl"] = ttl.into();
        let url = format!("{}/root/generate/internal", engine.path);
        let created = self.client.write(services, engine.namespace, &url, &request).await?;
        undo.add_created(&engine, &created);
        certificate_in(&created).map(|root| root.to_pem())
    }

    /// An intermediate CA below the root: the engine's default issuer if that still has more than half of its
    /// lifetime, or else a new one. It signs after [`VaultProvider::activate`].
    pub(super) async fn prepare_intermediate(
        &self,
        services: &Services,
        trust_domain: &str,
        settings: &CaSettings,
        (root_pem, now): (&str, Timestamp),
        undo: &mut Undo,
    ) -> Result<String, CaError> {
        let engine = self.intermediate_engine();
        let config = json!({"max_lease_ttl": format_go(settings.intermediate_ttl)});
        let options = json!({"type": "pki", "description": "intermediate CA of the service mesh", "config": config});
        // Only in an engine that the cluster has mounted, because it deletes any expired issuer.
        if self.mount(services, &engine, &options, undo).await? {
            let (url, tidy) = (
                format!("{}/config/auto-tidy", engine.path),
                json!({"enabled": true, "tidy_expired_issuers": true}),
            );
            // Older versions do not know it, and a token may lack the permission.
            let _unknown = self.client.write(services, engine.namespace, &url, &tidy).await;
        }
        let (present, root) =
            (engine.default_issuer(services).await?, first_certificate(root_pem)?);
        let is_usable = first_certificate(&present).is_ok_and(|ca| {
            ca.verify_issuer(&root).is_ok() && !is_past_half(ca.not_before, ca.not_after, now)
        });
        if is_usable {
            Ok(present)
        } else {
            self.new_intermediate(services, trust_domain, settings, undo).await
        }
    }

    /// Generates an intermediate CA, which signs after [`VaultProvider::activate`].
    pub(super) async fn new_intermediate(
        &self,
        services: &Services,
        trust_domain: &str,
        settings: &CaSettings,
        undo: &mut Undo,
    ) -> Result<String, CaError> {
        let engine = self.intermediate_engine();
        let (path, namespace) = (engine.path, engine.namespace);
        let request = key_request(&intermediate_name(trust_domain), trust_domain, settings.key);
        let created = self
            .client
            .write(services, namespace, &format!("{path}/intermediate/generate/internal"), &request)
            .await?;
        undo.add_created(&engine, &created);
        let csr = created["csr"]
            .as_str()
            .ok_or_else(|| failed("the response from Vault contains no CSR"))?;
        let ttl = format_go(settings.intermediate_ttl);
        let request =
            json!({"csr": csr, "use_csr_values": true, "format": "pem_bundle", "ttl": ttl});
        let url = format!("{}/root/sign-intermediate", self.root_path);
        let signed = self.client.write(services, &self.root_namespace, &url, &request).await?;
        let intermediate = certificate_in(&signed)?;
        // An engine can be configured to make each new issuer its default.
        self.has_written.store(true, Ordering::Relaxed);
        let request = json!({"certificate": signed["certificate"]});
        let imported = self
            .client
            .write(services, namespace, &format!("{path}/intermediate/set-signed"), &request)
            .await?;
        undo.add_created(&engine, &imported);
        Ok(intermediate.to_pem())
    }

    /// Lets an intermediate CA sign the certificates of services.
    pub(super) async fn activate(
        &self,
        services: &Services,
        intermediate_pem: &str,
        settings: &CaSettings,
    ) -> Result<(), CaError> {
        let engine = self.intermediate_engine();
        let (path, namespace) = (engine.path, engine.namespace);
        self.has_written.store(true, Ordering::Relaxed);
        let role = json!({
            "allow_any_name": true,
            "allowed_uri_sans": LEAF_ROLE_URIS,
            "key_type": "any",
            "max_ttl": format_go(settings.leaf_ttl),
            "no_store": true,
            "require_cn": false,
            "use_csr_common_name": false,
        });
        self.client.write(services, namespace, &format!("{path}/roles/{LEAF_ROLE}"), &role).await?;
        engine.use_issuer(services, intermediate_pem).await?;
        let tune = json!({"max_lease_ttl": format_go(settings.intermediate_ttl)});
        // The operator may have set the limits, and may not allow this.
        let _refused =
            self.client.write(services, namespace, &format!("sys/mounts/{path}/tune"), &tune).await;
        Ok(())
    }

    pub(super) fn has_written(&self) -> bool {
        self.has_written.load(Ordering::Relaxed)
    }

    /// Deletes what a refused change has created. None of it has ever signed for the mesh.
    pub(super) async fn undo(&self, services: &Services, undo: Undo) {
        for (namespace, path) in undo.0.iter().rev() {
            if let Err(error) = self.client.delete(services, namespace, path).await {
                tracing::warn!(%error, path, "cannot delete the Vault resources that a rejected change created");
            }
        }
    }

    /// Signs the CSR of a service.
    pub(crate) async fn sign(
        &self,
        services: &Services,
        csr_pem: &str,
        leaf_ttl: Duration,
    ) -> Result<Certificate, CaError> {
        let body =
            json!({"csr": csr_pem, "ttl": format_go(leaf_ttl), "exclude_cn_from_sans": true});
        let url = format!("{}/sign/{LEAF_ROLE}", self.intermediate_path);
        certificate_in(
            &self.client.write(services, &self.intermediate_namespace, &url, &body).await?,
        )
    }

    /// Adds the certificate of a service to the Vault's CRL.
    pub(super) async fn revoke(
        &self,
        services: &Services,
        certificate: &Certificate,
    ) -> Result<(), CaError> {
        let (url, body) = (
            format!("{}/revoke", self.intermediate_path),
            json!({"certificate": certificate.to_pem()}),
        );
        self.client.write(services, &self.intermediate_namespace, &url, &body).await.map(drop)
    }

    fn cross_sign_path(&self) -> String {
        format!("{}/root/sign-self-issued", self.root_path)
    }

    /// Refuses a token that may not call [`VaultProvider::cross_sign`]. If the token may not ask for its own
    /// capabilities, that call decides.
    pub(super) async fn check_may_cross_sign(&self, services: &Services) -> Result<(), CaError> {
        let path = self.cross_sign_path();
        let found = match self
            .client
            .write(
                services,
                &self.root_namespace,
                "sys/capabilities-self",
                &json!({"paths": [path]}),
            )
            .await
        {
            Err(error @ CaError::Unavailable(_)) => return Err(error),
            found => found.unwrap_or_default(),
        };
        let Some(capabilities) = found["capabilities"].as_array() else { return Ok(()) };
        let has = |name: &str| capabilities.iter().any(|one| one == name);
        if has("root") || has("sudo") && has("update") {
            return Ok(());
        }
        Err(failed(format!(
            "permission denied: the current root cannot cross-sign the new one, because its \
             Vault token lacks the capabilities sudo and update on {path}; grant them, or set \
             ForceWithoutCrossSigning"
        )))
    }

    /// Signs a new root with the present one.
    pub(super) async fn cross_sign(
        &self,
        services: &Services,
        root: &Certificate,
    ) -> Result<CrossCertificate, CaError> {
        let body = json!({"certificate": root.to_pem()});
        let signed = certificate_in(
            &self
                .client
                .write(services, &self.root_namespace, &self.cross_sign_path(), &body)
                .await?,
        )?;
        Ok(CrossCertificate { pem: signed.to_pem(), not_after: signed.not_after })
    }

    /// The intermediate that signs at the moment.
    pub(super) async fn intermediate(&self, services: &Services) -> Result<String, CaError> {
        self.intermediate_engine().default_issuer(services).await
    }

    /// Deletes the intermediates that the cluster has generated and no longer uses.
    pub(super) async fn delete_intermediates(
        &self,
        services: &Services,
        trust_domain: &str,
        is_unused: &(dyn Fn(&Certificate) -> bool + Sync),
    ) {
        let engine = self.intermediate_engine();
        // With a single engine, it has signed its successor.
        if engine.is_same_as(&self.root_engine()) {
            return;
        }
        if let Err(error) = engine.delete_own_issuers(services, trust_domain, is_unused).await {
            let path = &self.intermediate_path;
            tracing::warn!(%error, path, "cannot delete the replaced intermediate CA in Vault");
        }
    }

    /// Renews the token while that is possible, and finds out whether the Vault answers.
    pub(super) async fn keep_alive(&self, services: &Services) -> Result<(), CaError> {
        self.client.renew_token(services).await
    }
}

/// The fields that ask a Vault for the key of a CA.
fn key_request(common_name: &str, trust_domain: &str, key: KeyType) -> Value {
    let (kind, bits) = match key {
        KeyType::EcP256 => ("ec", 256),
        KeyType::EcP384 => ("ec", 384),
        KeyType::EcP521 => ("ec", 521),
        KeyType::Rsa(bits) => ("rsa", bits),
        KeyType::Ed25519 => ("ed25519", 0),
    };
    json!({"common_name": common_name, "uri_sans": format!("spiffe://{trust_domain}"), "key_type": kind, "key_bits": bits})
}

fn certificate_in(data: &Value) -> Result<Certificate, CaError> {
    first_certificate(data["certificate"].as_str().unwrap_or_default())
        .map_err(|_| failed("the response from Vault contains no certificate"))
}

/// Whether more than half of a period has passed.
pub(super) fn is_past_half(start: Timestamp, end: Timestamp, now: Timestamp) -> bool {
    now.since(start) >= end.since(now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pod_token_goes_only_to_a_server_that_had_it_or_that_the_node_names() {
        let settings = |address: &str, method: Value| {
            json!({"Address": address, "AuthMethod": method}).as_object().unwrap().clone()
        };
        let kubernetes = |address: &str| {
            settings(address, json!({"Type": "kubernetes", "Params": {"role": "r"}}))
        };
        let approle = settings("https://a", json!({"Type": "approle"}));
        let path = "/var/run/secrets/kubernetes.io/serviceaccount/token";
        let by_path = settings("https://a", json!({"Type": "jwt", "Params": {"path": path}}));
        let none = RawSettings::new();
        for (new, stored, configured, is_allowed) in [
            (&kubernetes("https://a"), &kubernetes("https://a"), &none, true),
            (&kubernetes("https://a"), &none, &approle, true),
            (&approle, &none, &none, true),
            (&kubernetes("https://b"), &kubernetes("https://a"), &none, false),
            (&kubernetes("https://a"), &approle, &none, false),
            (&by_path, &none, &none, false),
        ] {
            assert_eq!(
                VaultProvider::check_pod_token(new, stored, configured).is_ok(),
                is_allowed,
                "{new:?}"
            );
        }
    }
}
