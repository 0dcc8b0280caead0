//! Creates and reconfigures the CA of the service mesh.
//!
//! A change is all or nothing. Everything that can be checked without side effects is checked first. A new
//! root is then published, and signs only once the members and their waiting clients have it. If a later step
//! fails, what the change has created in a Vault is deleted again.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use conclave_api_core::pki::port::{CaCaller, CaError, ConfigurationOrder};
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::model::pki::names::SpiffeId;
use conclave_domain::model::pki::records::{
    CaConfig, CaId, CertificateId, CrossCertificate, GenerationId,
};
use conclave_domain::types::digest::hex;
use conclave_domain::types::time::LogIndex;
use conclave_storage::seal::Secret;
use conclave_x509::Certificate;
use conclave_x509::file::stored_certificates;
use serde_json::{Map, Value};
use tokio::sync::{Mutex, OwnedSemaphorePermit};
use tokio::time::{Instant, sleep};

use super::config::{ConfigCache, MeshConfig};
use super::rate_limit::RateLimit;
use super::retired::delete_unused_intermediates;
use super::root;
use super::settings::{self, BUILT_IN, CaSettings, RawSettings, VAULT, secret, text};
use super::vault::{Undo, VaultProvider, is_past_half};
use crate::authority::{first_certificate, validate_chain};
use crate::cluster::{cipher_of, commit, submit, wait_for_members};
use crate::error::{failed, is_stale, misconfigured, refused_setting};
use crate::generation::{NewGeneration, cannot_cross_sign, cross_sign, generate_key, random};
use crate::port::Node;

/// How long clients have to fetch a new root once all members have it.
const FETCH_TIME: Duration = Duration::from_millis(400);
/// A change of the configuration is over after this time.
const CHANGE_MAX: Duration = Duration::from_secs(30);
/// The shortest lifetime of a cross-signed certificate.
const CROSS_LIFETIME_MIN: Duration = Duration::from_hours(24 * 7);
/// Most cross-signed certificates in a chain. A client that was away may know only a root from several changes ago.
const CROSS_CERTIFICATES_MAX: usize = 10;
/// Consul's error for a concurrent change.
const RECONFIGURING: &str = "CA is already in state \"RECONFIGURING\"";

/// The CA of the service mesh.
#[derive(Default)]
pub(crate) struct Mesh {
    configs: ConfigCache,
    limit: RateLimit,
    /// Held while the configuration is changed.
    changing: Mutex<()>,
    /// Since when the Vault signs with another intermediate CA than the cluster knows.
    lost_since: std::sync::Mutex<Option<Instant>>,
}

impl Mesh {
    /// The present configuration.
    pub(crate) fn config(&self, node: &Node, ca: &CaId) -> Result<Arc<MeshConfig>, CaError> {
        self.configs.get(node, ca)
    }

    /// Applies `CSRMaxPerSecond` and `CSRMaxConcurrent`. Keep the permit until the certificate is issued.
    pub(crate) async fn wait_for_turn(
        &self,
        node: &Node,
        ca: &CaId,
    ) -> Result<Option<OwnedSemaphorePermit>, CaError> {
        self.limit.wait(&self.config(node, ca)?.settings).await
    }

    /// Creates the CA as the node's configuration says. Only the leader does this.
    pub(crate) async fn create(&self, node: &Node, ca: &CaId) -> Result<(), CaError> {
        let _turn = self.changing.lock().await;
        let options = node.mesh_options();
        let raw = settings::initial_settings(options.provider, options.settings)?;
        let trust_domain = match options.cluster_id {
            Some(id) => format!("{id}.consul"),
            None => trust_domain_of_root(&raw).map_or_else(random_trust_domain, Ok)?,
        };
        let (provider, settings) = (provider(options.provider)?, CaSettings::parse(&raw)?);
        let target = Target { provider, raw, settings, force: false, is_outdated: false };
        Change { node, caller: None, ca, trust_domain: &trust_domain, present: None, target }
            .apply()
            .await
    }

    /// Changes the configuration. When it returns, a new root signs.
    pub(crate) async fn configure(
        &self,
        node: &Node,
        caller: &CaCaller,
        order: ConfigurationOrder,
    ) -> Result<(), CaError> {
        let _turn = self.changing.lock().await;
        let present = self.config(node, &order.ca)?;
        check_provider_state(&present, order.provider_state.as_ref())?;
        let provider = provider(&order.provider)?;
        let is_same_provider = provider == present.ca.config.provider;
        let stored = if is_same_provider { present.raw.clone() } else { Map::new() };
        let raw = settings::read(order.settings, &stored)?;
        if is_same_provider && raw == stored {
            return Ok(());
        }
        if provider == VAULT {
            VaultProvider::check_pod_token(
                &raw,
                &stored,
                &settings::canonical(node.mesh_options().settings)?,
            )?;
        }
        let target = Target {
            provider,
            settings: CaSettings::parse(&raw)?,
            raw,
            force: order.force_without_cross_signing,
            is_outdated: order.modify_index != 0 && order.modify_index != present.ca.modified.0,
        };
        Change::of(node, Some(caller), &present, target).apply().await
    }

    /// Replaces a root that the cluster has generated.
    pub(crate) async fn replace_root(
        &self,
        node: &Node,
        caller: Option<&CaCaller>,
        ca: &CaId,
    ) -> Result<(), CaError> {
        let _turn = self.changing.lock().await;
        let present = self.config(node, ca)?;
        if !present.has_generated_root() {
            return Err(failed(
                "the cluster did not generate this root; set a new RootCert with its \
                 PrivateKey, or another RootPKIPath",
            ));
        }
        let (raw, settings) = (present.raw.clone(), present.settings.clone());
        let target = Target { provider: BUILT_IN, raw, settings, force: false, is_outdated: false };
        let change = Change::of(node, caller, &present, target);
        change.install_key(change.generate_root().await?).await
    }

    /// Also revokes a certificate in the Vault, if one has signed it, so that the Vault's CRL lists it.
    pub(crate) async fn revoke_in_vault(
        &self,
        node: &Node,
        id: &CertificateId,
        certificate: &Certificate,
    ) -> Result<(), CaError> {
        let is_of_vault = node.state().read(|view| {
            let cas = view.state.service_cas();
            let number = cas.certificate(id)?.generation;
            Some(
                cas.generation(&GenerationId { ca: id.ca.clone(), number })?.material.provider
                    == VAULT,
            )
        });
        if is_of_vault != Some(true) {
            return Ok(());
        }
        let present = self.config(node, &id.ca)?;
        let revoked = match &present.vault {
            Some(vault) => vault.revoke(node.services(), certificate).await,
            None => Err(failed("the mesh no longer uses that Vault")),
        };
        revoked.map_err(|error| {
            failed(format!(
                "the certificate {} is revoked in the cluster, but it is not on Vault's CRL: {error}; \
                 revoke it in the PKI engine that has signed it",
                id.serial
            ))
        })
    }

    /// Renews the token of a Vault that signs, and replaces an intermediate CA that is past half of its lifetime.
    pub(crate) async fn maintain_vault(
        &self,
        node: &Node,
        ca: &CaId,
        cleans_up: bool,
    ) -> Result<(), CaError> {
        let _turn = self.changing.lock().await;
        let present = self.config(node, ca)?;
        let Some(vault) = &present.vault else { return Ok(()) };
        let (services, material, now) = (node.services(), &present.generation.material, node.now());
        vault.keep_alive(services).await?;
        if cleans_up {
            delete_unused_intermediates(node, &present).await;
        }
        let is_known = vault.intermediate(services).await? == material.intermediate_pem;
        let is_lost = {
            let mut since = self.lost_since.lock().unwrap_or_else(PoisonError::into_inner);
            *since = (!is_known).then(|| since.unwrap_or_else(Instant::now));
            since.is_some_and(|since| since.elapsed() > CHANGE_MAX)
        };
        if !is_lost && !is_past_half(present.generation.signs_since, material.not_after, now) {
            return Ok(());
        }
        let (mut undo, domain) = (Undo::default(), &present.ca.trust_domain);
        let replacing = async {
            let intermediate_pem =
                vault.new_intermediate(services, domain, &present.settings, &mut undo).await?;
            let not_after = validate_chain(
                ca,
                &[&*intermediate_pem, &*material.root_pem].concat(),
                node.now(),
            )?
            .not_after();
            vault.activate(services, &intermediate_pem, &present.settings).await?;
            let (id, revision) = (present.id.clone(), present.generation.revision);
            commit_change(
                node,
                None,
                CaCommand::ReplaceIntermediate { id, revision, intermediate_pem, not_after },
            )
            .await
        };
        let result = replacing.await;
        finish_in_vault(node, (vault, undo), Some(&present), result).await
    }
}

/// The configuration that is wanted.
struct Target {
    provider: &'static str,
    raw: RawSettings,
    settings: CaSettings,
    force: bool,
    /// Whether the client has edited an older configuration than the present one.
    is_outdated: bool,
}

/// One change of the configuration.
struct Change<'a> {
    node: &'a Node,
    caller: Option<&'a CaCaller>,
    ca: &'a CaId,
    trust_domain: &'a str,
    /// `None` when the CA is created.
    present: Option<&'a MeshConfig>,
    target: Target,
}

/// Why a change has not been completed.
enum Failure {
    /// It has certainly not been committed.
    Refused(CaError),
    /// It may yet be committed, or a concurrent change may use what it has created.
    Uncertain(CaError),
}

impl From<CaError> for Failure {
    fn from(error: CaError) -> Self {
        Self::Refused(error)
    }
}

impl From<Failure> for CaError {
    fn from(failure: Failure) -> Self {
        let (Failure::Refused(error) | Failure::Uncertain(error)) = failure;
        error
    }
}

impl<'a> Change<'a> {
    fn of(
        node: &'a Node,
        caller: Option<&'a CaCaller>,
        present: &'a MeshConfig,
        target: Target,
    ) -> Self {
        Self {
            node,
            caller,
            ca: &present.id.ca,
            trust_domain: &present.ca.trust_domain,
            present: Some(present),
            target,
        }
    }

    async fn apply(&self) -> Result<(), CaError> {
        if self.target.provider == VAULT {
            let vault = VaultProvider::new(&self.target.raw, &self.node.mesh_options().files)?;
            let mut undo = Undo::default();
            let result = self.apply_in_vault(&vault, &mut undo).await;
            return finish_in_vault(self.node, (&vault, undo), self.present, result).await;
        }
        if let Some(new) = self.root_with_key().await? {
            return self.install_key(new).await;
        }
        self.check_current()?;
        Ok(self.commit(None).await?)
    }

    /// The root that the settings of the built-in provider ask for; `None` if that is the present one.
    async fn root_with_key(&self) -> Result<Option<NewGeneration>, CaError> {
        let Target { raw, settings, .. } = &self.target;
        let present = self.present.filter(|present| present.ca.config.provider == BUILT_IN);
        let root = text(raw, "RootCert");
        let Some(key) = secret(raw, "PrivateKey") else {
            if !root.is_empty() {
                return Err(misconfigured("must provide a private key when providing a root cert"));
            }
            if present.is_some_and(|present| {
                present.has_generated_root() && present.settings.key == settings.key
            }) {
                return Ok(None);
            }
            return self.generate_root().await.map(Some);
        };
        let key = root::read_key(&key)?;
        let has_key = |present: &MeshConfig| {
            first_certificate(&present.generation.material.root_pem)
                .is_ok_and(|one| one.public_key == *key.public_key())
        };
        if present.is_some_and(|present| text(&present.raw, "RootCert") == root && has_key(present))
        {
            return Ok(None);
        }
        let now = self.node.now();
        if raw.contains_key("RootCert") && root.is_empty() {
            return Err(refused_setting(
                "RootCert is empty; omit it to have a root generated for PrivateKey",
            ));
        } else if root.is_empty() {
            return root::generate(self.trust_domain, settings, key, now).map(Some);
        }
        root::import(&stored_certificates(&root), key, self.trust_domain, settings, now).map(Some)
    }

    async fn generate_root(&self) -> Result<NewGeneration, CaError> {
        let settings = &self.target.settings;
        root::generate(
            self.trust_domain,
            settings,
            generate_key(settings.key).await?,
            self.node.now(),
        )
    }

    /// Changes to a root whose key is in the state.
    async fn install_key(&self, mut new: NewGeneration) -> Result<(), CaError> {
        self.check_can_cross_sign(1).await?;
        new.cross_certificates = self.cross_certificates(&new.root_pem).await?;
        let id = self.publish(new).await?;
        self.commit(Some(id)).await?;
        if let Some(present) = self.present {
            delete_unused_intermediates(self.node, present).await;
        }
        Ok(())
    }

    async fn apply_in_vault(&self, vault: &VaultProvider, undo: &mut Undo) -> Result<(), Failure> {
        let (services, settings, domain) =
            (self.node.services(), &self.target.settings, self.trust_domain);
        let in_vault = self.present.filter(|present| present.vault.is_some());
        let in_use = in_vault.map_or("", |present| &present.generation.material.intermediate_pem);
        let existing = vault.inspect(services, in_use).await?;
        match in_vault
            .filter(|present| existing.as_ref() == Some(&present.generation.material.root_pem))
        {
            Some(present) if present.settings.key != settings.key => {
                return Err(Failure::Refused(failed(
                    "new configuration is incompatible with previous configuration: cannot update the \
                     PrivateKeyType field without changing RootPKIPath",
                )));
            }
            Some(_) => self.check_current()?,
            // The new root and its intermediate CA will be below the present root.
            None => self.check_can_cross_sign(2).await?,
        }
        let root_pem = match existing {
            Some(root_pem) => root_pem,
            None => vault.create_root(services, domain, settings, undo).await?,
        };
        validate_chain(self.ca, &root_pem, self.node.now())?
            .check_cas_below(1)
            .map_err(misconfigured)?;
        let cross_certificates = self.cross_certificates(&root_pem).await?;
        let intermediate_pem = vault
            .prepare_intermediate(services, domain, settings, (&root_pem, self.node.now()), undo)
            .await?;
        let is_same = in_vault
            .is_some_and(|present| present.generation.material.root_pem == root_pem)
            && intermediate_pem == in_use;
        let new = NewGeneration {
            provider: VAULT,
            root_pem,
            intermediate_pem: intermediate_pem.clone(),
            cross_certificates,
            key: None,
        };
        let id = if is_same { None } else { Some(self.publish(new).await?) };
        if let Err(error) = vault.activate(services, &intermediate_pem, settings).await {
            self.withdraw(id).await;
            return Err(error.into());
        }
        self.commit(id).await
    }

    /// Consul compares the index only if the root stays.
    fn check_current(&self) -> Result<(), CaError> {
        if self.target.is_outdated {
            Err(failed("ModifyIndex did not match existing"))
        } else {
            Ok(())
        }
    }

    /// The configuration whose root has to sign the new one.
    fn cross_signer(&self) -> Option<&MeshConfig> {
        self.present.filter(|_| !self.target.force)
    }

    /// Checks, without changing anything, that the present root can have this many CAs below it.
    async fn check_can_cross_sign(&self, cas_below: usize) -> Result<(), CaError> {
        let Some(present) = self.cross_signer() else { return Ok(()) };
        if present.settings.never_cross_signs {
            return Err(failed(
                "The current CA Provider does not support cross-signing. You can try again with \
                 ForceWithoutCrossSigningSet but this may cause disruption - see documentation for more.",
            ));
        }
        if let Ok(path) =
            validate_chain(self.ca, &present.generation.material.root_pem, self.node.now())
        {
            path.check_cas_below(cas_below).map_err(|error| cannot_cross_sign(&error))?;
        }
        match &present.vault {
            Some(vault) => vault.check_may_cross_sign(self.node.services()).await,
            None => Ok(()),
        }
    }

    /// The certificates that lead from the present root, and from those before it, to a new one.
    async fn cross_certificates(&self, root_pem: &str) -> Result<Vec<CrossCertificate>, CaError> {
        let Some(present) = self.cross_signer() else { return Ok(Vec::new()) };
        let (material, now) = (&present.generation.material, self.node.now());
        let (old_root, new_root) =
            (first_certificate(&material.root_pem)?, first_certificate(root_pem)?);
        let mut all = Vec::new();
        if new_root != old_root && now < old_root.not_after {
            let lifetime = CROSS_LIFETIME_MIN.max(present.settings.leaf_ttl.saturating_mul(2));
            all.push(match &present.vault {
                Some(vault) => vault.cross_sign(self.node.services(), &new_root).await?,
                None => cross_sign(self.node, (&present.id, material), &new_root, lifetime, None)?,
            });
        }
        all.extend(
            material.cross_certificates.iter().filter(|cross| now < cross.not_after).cloned(),
        );
        all.truncate(CROSS_CERTIFICATES_MAX);
        Ok(all)
    }

    /// Publishes a generation, and waits until clients have had the chance to fetch its root.
    async fn publish(&self, new: NewGeneration) -> Result<GenerationId, Failure> {
        if self.cross_signer().is_some() {
            self.node
                .state()
                .read(|view| new.check_cross_signatures(view.state, self.ca, self.node.now()))?;
        }
        let published = new.publish(self.node, self.caller, self.ca).await;
        let (id, index) = published.map_err(|error| classify(error, RECONFIGURING))?;
        if self.present.is_some() {
            wait_for_members(self.node, index).await;
            sleep(FETCH_TIME).await;
        }
        Ok(id)
    }

    /// Removes a generation that has never signed. The background job does so if this fails.
    async fn withdraw(&self, published: Option<GenerationId>) {
        if let Some(id) = published {
            let _removed_later =
                submit(self.node, None, CaCommand::RemoveGeneration { id, force: false }).await;
        }
    }

    /// Stores the settings, and activates the generation that was published for them.
    async fn commit(&self, published: Option<GenerationId>) -> Result<(), Failure> {
        let Target { provider, raw, force, .. } = &self.target;
        let all = Secret::new(serde_json::to_vec(raw).map_err(failed)?);
        let config = CaConfig {
            provider: (*provider).to_owned(),
            settings: Value::Object(settings::redacted(raw)).to_string(),
            sealed_settings: cipher_of(self.node)?
                .seal_labelled(&self.ca.settings_label(), &all)
                .map_err(failed)?,
            provider_state: String::new(),
            force_without_cross_signing: *force,
        };
        let activate = published.as_ref().map(|id| id.number);
        let based_on = self.present.map_or(LogIndex(0), |present| present.ca.modified);
        let (ca, trust_domain) = (self.ca.clone(), self.trust_domain.to_owned());
        let command = CaCommand::Configure { ca, trust_domain, config, based_on, activate };
        let result = commit_change(self.node, self.caller, command).await;
        if result.is_err() {
            self.withdraw(published).await;
        } else if let (Some(present), Some(generation)) = (self.present, activate) {
            let previous = present.id.number;
            tracing::info!(ca = %self.ca, provider, generation, previous, cross_signed = !force, "service_ca.rotated");
        }
        result
    }
}

async fn commit_change(
    node: &Node,
    caller: Option<&CaCaller>,
    command: CaCommand,
) -> Result<(), Failure> {
    let conflict =
        "could not atomically update roots and config: they were modified concurrently; try again";
    commit(node, caller, command).await.map(drop).map_err(|error| classify(error, conflict))
}

/// Classifies the error of a proposal. `conflict` is the message if another change came first.
fn classify(error: CaError, conflict: &str) -> Failure {
    if is_stale(&error) {
        Failure::Uncertain(failed(conflict))
    } else if matches!(error, CaError::Unavailable(_)) {
        Failure::Uncertain(error)
    } else {
        Failure::Refused(error)
    }
}

/// Cleans up the Vault after a change: unused intermediate CAs go after a success, and what the change
/// has created goes after a refusal.
async fn finish_in_vault(
    node: &Node,
    (vault, undo): (&VaultProvider, Undo),
    before: Option<&MeshConfig>,
    result: Result<(), Failure>,
) -> Result<(), CaError> {
    match (&result, before) {
        (Ok(()), Some(before)) => delete_unused_intermediates(node, before).await,
        (Err(Failure::Refused(_)), _) => {
            if let Some((before, old)) =
                before.and_then(|before| Some((before, before.vault.as_ref()?)))
                && vault.has_written()
                && let Err(error) = old
                    .activate(
                        node.services(),
                        &before.generation.material.intermediate_pem,
                        &before.settings,
                    )
                    .await
            {
                tracing::warn!(%error, "cannot restore the default issuer in Vault");
            }
            vault.undo(node.services(), undo).await;
        }
        (Ok(()), None) | (Err(Failure::Uncertain(_)), _) => {}
    }
    Ok(result?)
}

fn provider(name: &str) -> Result<&'static str, CaError> {
    let known = [BUILT_IN, VAULT].into_iter().find(|known| *known == name);
    known.ok_or_else(|| {
        failed(format!("could not initialize provider: unknown CA provider {name:?}"))
    })
}

fn check_provider_state(present: &MeshConfig, sent: Option<&Value>) -> Result<(), CaError> {
    let stored: Value = serde_json::from_str(&present.ca.config.provider_state).unwrap_or_default();
    if sent
        .is_none_or(|sent| sent.is_null() || *sent == Value::Object(Map::new()) || *sent == stored)
    {
        return Ok(());
    }
    let text = "Provider State is read-only. It must be omitted or identical to the current value";
    Err(CaError::BadRequest(text.to_owned()))
}

/// The trust domain that the setting `RootCert` names.
fn trust_domain_of_root(raw: &RawSettings) -> Option<String> {
    let chain = stored_certificates(&text(raw, "RootCert"));
    let mut ids =
        chain.iter().flat_map(|one| one.alternative_names.uris()).filter_map(SpiffeId::parse);
    ids.find(|id| id.trust_domain.rsplit('.').next() == Some("consul"))
        .map(|id| id.trust_domain.to_owned())
}

fn random_trust_domain() -> Result<String, CaError> {
    let hex = hex(&random::<16>()?);
    Ok([&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-") + ".consul")
}
