//! A Vault or OpenBao signs: its PKI engines hold root and intermediate, and every node that issues asks
//! it. Paths and roles are those that Consul uses, so a Vault that was set up for Consul works.

mod client;
mod files;
mod issuers;
mod login;
pub(super) mod signed;

use std::path::Path;
use std::time::Duration;

use conclave_api::App;
use conclave_api::connect::port::CaError;
use conclave_domain::duration::format_go;
use conclave_domain::time::Timestamp;
use serde_json::{Map, Value, json};

use self::client::VaultClient;
use self::files::SettingsFiles;
use self::issuers::{
    LEAF_ROLE, LEAF_ROLE_URIS, PkiEngine, intermediate_name, is_signed_by, normalized,
};
use super::root::certificate_pem;
use super::settings::{CaSettings, KeySpec, text};
use super::signer::{failed, first_certificate, middle};

/// The PKI engines of a configuration.
pub(super) struct VaultProvider {
    client: VaultClient,
    root_path: String,
    root_namespace: String,
    intermediate_path: String,
    intermediate_namespace: String,
}

/// What the Vault signs with.
pub(super) struct VaultCa {
    /// The root, followed by its chain if it is not self-signed.
    pub(super) root_pem: String,
    pub(super) intermediate_pem: String,
    /// End of the intermediate.
    pub(super) not_after: Timestamp,
}

impl VaultProvider {
    /// From the settings, without any request.
    /// They may name files of one directory.
    pub(super) fn new(settings: &Map<String, Value>, files: &Path) -> Result<Self, CaError> {
        let refuse = |text: &str| Err(failed(format!("error configuring provider: {text}")));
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
        })
    }

    fn root_engine(&self) -> PkiEngine<'_> {
        PkiEngine { client: &self.client, namespace: &self.root_namespace, path: &self.root_path }
    }

    fn intermediate_engine(&self) -> PkiEngine<'_> {
        let (namespace, path) = (&self.intermediate_namespace, &self.intermediate_path);
        PkiEngine { client: &self.client, namespace, path }
    }

    /// Prepares both engines. The intermediate in the Vault stays if it is still good and was signed by
    /// this root. `in_use` is the intermediate that the cluster signs with, if any.
    pub(super) async fn prepare(
        &self,
        app: &App,
        trust_domain: &str,
        settings: &CaSettings,
        in_use: &str,
        now: Timestamp,
    ) -> Result<VaultCa, CaError> {
        self.client.check_token(app).await?;
        self.intermediate_engine()
            .check_for_intermediates(app, &self.root_engine(), in_use)
            .await?;
        let root_pem = self.prepare_root(app, trust_domain, settings).await?;
        let present = self.prepare_intermediate_engine(app, settings).await?;
        if let Some(intermediate_pem) = present
            && let Some(not_after) = good_until(&intermediate_pem, &root_pem, now)
        {
            return Ok(VaultCa { root_pem, intermediate_pem, not_after });
        }
        let (intermediate_pem, not_after) =
            self.new_intermediate(app, trust_domain, settings).await?;
        Ok(VaultCa { root_pem, intermediate_pem, not_after })
    }

    /// Mounts the engine if it is missing, and sets its limits and role. Returns its certificate.
    async fn prepare_intermediate_engine(
        &self,
        app: &App,
        settings: &CaSettings,
    ) -> Result<Option<String>, CaError> {
        let (path, namespace) = (&self.intermediate_path, &self.intermediate_namespace);
        let life = format_go(settings.intermediate_ttl);
        let present = self.client.read_pem(app, namespace, &format!("{path}/ca/pem")).await?;
        if present.is_some() {
            let tune = json!({"max_lease_ttl": life});
            let url = format!("sys/mounts/{path}/tune");
            // The operator may have set the limits, and not allow that.
            let _refused = self.client.write(app, namespace, &url, &tune).await;
        } else {
            let mount = json!({"type": "pki", "description": "intermediate CA of the service mesh",
                "config": {"max_lease_ttl": life}});
            self.client.write(app, namespace, &format!("sys/mounts/{path}"), &mount).await?;
            // Only in an engine that the cluster has mounted, because it deletes any expired issuer.
            let tidy = json!({"enabled": true, "tidy_expired_issuers": true});
            // Older versions do not know it, and a token may lack the right.
            let _unknown =
                self.client.write(app, namespace, &format!("{path}/config/auto-tidy"), &tidy).await;
        }
        let role = json!({
            "allow_any_name": true,
            "allowed_uri_sans": LEAF_ROLE_URIS,
            "key_type": "any",
            "max_ttl": format_go(settings.leaf_ttl),
            "no_store": true,
            "require_cn": false,
            "use_csr_common_name": false,
        });
        self.client.write(app, namespace, &format!("{path}/roles/{LEAF_ROLE}"), &role).await?;
        Ok(present.map(|pem| normalized(&pem)).filter(|pem| !pem.is_empty()))
    }

    /// The root and its chain. Makes a root if the engine has none.
    async fn prepare_root(
        &self,
        app: &App,
        trust_domain: &str,
        settings: &CaSettings,
    ) -> Result<String, CaError> {
        let (path, namespace) = (&self.root_path, &self.root_namespace);
        let present = self.client.read_pem(app, namespace, &format!("{path}/ca/pem")).await?;
        let life = format_go(settings.root_ttl);
        if present.is_none() {
            let config = json!({"max_lease_ttl": life, "default_lease_ttl": life});
            let mount = json!({"type": "pki", "description": "root CA of the service mesh",
                "config": config});
            self.client.write(app, namespace, &format!("sys/mounts/{path}"), &mount).await?;
        }
        if present.unwrap_or_default().trim().is_empty() {
            if !self.root_engine().issuers(app).await?.is_empty() {
                return Err(failed(format!(
                    "error configuring provider: RootPKIPath {path:?} has issuers but no default issuer; \
                     set the default issuer in Vault, or use another PKI engine"
                )));
            }
            let (key_type, key_bits) = key_fields(settings.key);
            let short = trust_domain.get(..8).unwrap_or(trust_domain);
            let root = json!({
                "common_name": format!("pri-{short}.vault.ca.{short}.consul"),
                "uri_sans": format!("spiffe://{trust_domain}"),
                "key_type": key_type,
                "key_bits": key_bits,
                "ttl": life,
            });
            let url = format!("{path}/root/generate/internal");
            let made = self.client.write(app, namespace, &url, &root).await?;
            return certificate_in(&made);
        }
        let chain = self.client.read_pem(app, namespace, &format!("{path}/ca_chain")).await?;
        let chain = chain.filter(|pem| !pem.trim().is_empty());
        chain
            .map(|pem| normalized(&pem))
            .ok_or_else(|| failed("the root PKI engine of the Vault has no CA"))
    }

    /// Makes a new intermediate and lets it sign.
    pub(super) async fn new_intermediate(
        &self,
        app: &App,
        trust_domain: &str,
        settings: &CaSettings,
    ) -> Result<(String, Timestamp), CaError> {
        let (path, namespace) = (&self.intermediate_path, &self.intermediate_namespace);
        let (key_type, key_bits) = key_fields(settings.key);
        let request = json!({
            "common_name": intermediate_name(trust_domain),
            "key_type": key_type,
            "key_bits": key_bits,
            "uri_sans": format!("spiffe://{trust_domain}"),
        });
        let url = format!("{path}/intermediate/generate/internal");
        let made = self.client.write(app, namespace, &url, &request).await?;
        let csr = made["csr"].as_str().ok_or_else(|| failed("the Vault made no CSR"))?;
        let sign = json!({
            "csr": csr,
            "use_csr_values": true,
            "format": "pem_bundle",
            "ttl": format_go(settings.intermediate_ttl),
        });
        let url = format!("{}/root/sign-intermediate", self.root_path);
        let signed = self.client.write(app, &self.root_namespace, &url, &sign).await?;
        let certificate = certificate_in(&signed)?;
        let url = format!("{path}/intermediate/set-signed");
        let set = json!({"certificate": certificate});
        let set = self.client.write(app, namespace, &url, &set).await?;
        self.intermediate_engine().use_new_issuer(app, &made, &set).await?;
        let url = format!("{path}/ca/pem");
        let active = self.client.read_pem(app, namespace, &url).await?.unwrap_or_default();
        let pem = first_certificate(&active)?;
        let parsed = pem.parse_x509().map_err(failed)?;
        let not_after = Timestamp(parsed.validity().not_after.timestamp() * 1000);
        Ok((normalized(&active), not_after))
    }

    /// Signs a request of a service; returns the certificate as PEM.
    pub(super) async fn sign(
        &self,
        app: &App,
        csr_pem: &str,
        leaf_ttl: Duration,
    ) -> Result<String, CaError> {
        let body =
            json!({"csr": csr_pem, "ttl": format_go(leaf_ttl), "exclude_cn_from_sans": true});
        let url = format!("{}/sign/{LEAF_ROLE}", self.intermediate_path);
        let signed = self.client.write(app, &self.intermediate_namespace, &url, &body).await?;
        certificate_in(&signed)
    }

    /// Signs a newer root, which needs `sudo` on this path in the Vault.
    pub(super) async fn cross_sign(
        &self,
        app: &App,
        root_pem: &str,
    ) -> Result<(String, Timestamp), CaError> {
        let pem = first_certificate(root_pem)?;
        let first = certificate_pem(&pem.contents);
        let url = format!("{}/root/sign-self-issued", self.root_path);
        let body = json!({"certificate": first});
        let signed = self.client.write(app, &self.root_namespace, &url, &body).await?;
        let signed = certificate_in(&signed)?;
        let pem = first_certificate(&signed)?;
        let parsed = pem.parse_x509().map_err(failed)?;
        let not_after = Timestamp(parsed.validity().not_after.timestamp() * 1000);
        Ok((signed, not_after))
    }

    /// The intermediate that signs at the moment.
    pub(super) async fn intermediate(&self, app: &App) -> Result<String, CaError> {
        self.intermediate_engine().default_issuer(app).await
    }

    /// Lets the cluster's intermediate sign again after a refused change has replaced it.
    pub(super) async fn restore_intermediate(&self, app: &App, pem: &str) {
        if let Err(error) = self.intermediate_engine().restore_default(app, pem).await {
            let path = &self.intermediate_path;
            tracing::warn!(%error, path, "cannot restore the default issuer in Vault");
        }
    }

    /// Deletes an intermediate that the cluster no longer uses, if the cluster has generated it.
    pub(super) async fn delete_replaced_intermediate(
        &self,
        app: &App,
        pem: &str,
        trust_domain: &str,
    ) {
        let engine = self.intermediate_engine();
        // With a single engine, it has signed its successor.
        if engine.is_same_as(&self.root_engine()) {
            return;
        }
        if let Err(error) = engine.delete_own_issuer(app, pem, trust_domain).await {
            let path = &self.intermediate_path;
            tracing::warn!(%error, path, "cannot delete the replaced intermediate CA in Vault");
        }
    }

    /// Renews the token while that is possible, and finds out whether the Vault answers.
    pub(super) async fn keep_alive(&self, app: &App) -> Result<(), CaError> {
        self.client.renew_token(app).await
    }
}

fn key_fields(key: KeySpec) -> (&'static str, u32) {
    match key {
        KeySpec::Ec(bits) => ("ec", bits),
        KeySpec::Rsa(bits) => ("rsa", bits),
    }
}

fn certificate_in(data: &Value) -> Result<String, CaError> {
    let text = data["certificate"].as_str().map(normalized).filter(|pem| !pem.is_empty());
    text.ok_or_else(|| failed("the Vault's response has no certificate"))
}

/// The end of an intermediate that this root has signed and that has more than half of its life left.
fn good_until(intermediate_pem: &str, root_pem: &str, now: Timestamp) -> Option<Timestamp> {
    let (intermediate, root) =
        (first_certificate(intermediate_pem).ok()?, first_certificate(root_pem).ok()?);
    let (intermediate, root) = (intermediate.parse_x509().ok()?, root.parse_x509().ok()?);
    let is_signed = is_signed_by(&intermediate, &root);
    let life = intermediate.validity();
    let time = |seconds: i64| Timestamp(seconds * 1000);
    let (from, to) = (time(life.not_before.timestamp()), time(life.not_after.timestamp()));
    (is_signed && now < middle(from, to)).then_some(to)
}
