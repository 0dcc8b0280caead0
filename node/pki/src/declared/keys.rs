//! Keeps the key of each declared CA in line with its policy. A CA gets a key when it is first needed, and
//! another one when its policy changes or its certificate is revoked.

use std::sync::Arc;

use conclave_api_core::pki::chain::revoked_generations;
use conclave_api_core::pki::port::{CaCaller, CaError};
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::model::pki::records::{CaConfig, CaId, GenerationId, GenerationStatus};
use conclave_domain::model::records::Sealed;
use conclave_domain::rules::pki::policy::profile::CaSettings;
use conclave_domain::rules::pki::policy::trust::retention_state;
use conclave_domain::types::time::LogIndex;
use conclave_x509::Certificate;
use tokio::sync::Mutex;

use super::material::{BY_CLUSTER, from_variables, new_ca, new_root};
use super::outside;
use super::spec::{CaSpec, KeyOrigin};
use crate::authority::Authorities;
use crate::cluster::{check_level, commit};
use crate::error::failed;
use crate::generation::NewGeneration;
use crate::port::Node;

/// The CAs that the policies of this node's cluster declare.
pub(crate) struct DeclaredCas {
    pub(super) authorities: Arc<Authorities>,
    /// Held while a key is replaced.
    changing: Mutex<()>,
}

impl DeclaredCas {
    pub(crate) fn new(authorities: Arc<Authorities>) -> Self {
        Self { authorities, changing: Mutex::default() }
    }

    /// Gives a CA the key that its policy asks for, unless it has it.
    pub(crate) async fn ensure_key(&self, node: &Node, ca: &CaId) -> Result<CaSettings, CaError> {
        let read = || {
            node.state().read(|view| {
                let spec = CaSpec::read(view.state, ca)?;
                let cas = view.state.service_cas();
                let is_revoked = cas.active_generation(ca).is_some_and(|(number, _)| {
                    revoked_generations(view.state, ca).contains(&number)
                });
                let has_key = !is_revoked
                    && cas.ca(ca).is_some_and(|record| record.config.settings == spec.text);
                Ok::<_, CaError>((spec.settings, has_key))
            })
        };
        if let (settings, true) = read()? {
            return Ok(settings);
        }
        let _turn = self.changing.lock().await;
        // Another request may have created the key meanwhile, on this node or another.
        let (settings, has_key) = read()?;
        if !has_key {
            self.create_key(node, ca).await?;
        }
        Ok(settings)
    }

    /// As [`DeclaredCas::ensure_key`]. If that key cannot be created, the present one stays in service, and
    /// the leader records the reason in the CA's status.
    pub(crate) async fn prepare_to_issue(
        &self,
        node: &Node,
        ca: &CaId,
    ) -> Result<CaSettings, CaError> {
        check_level(node)?;
        match self.ensure_key(node, ca).await {
            Err(CaError::Failed(reason)) => node.state().read(|view| {
                let has_key = view.state.service_cas().active_generation(ca).is_some();
                CaSettings::read(view.state, ca)
                    .and_then(Result::ok)
                    .filter(|_| has_key)
                    .ok_or(CaError::Failed(reason))
            }),
            result => result,
        }
    }

    /// Gives a CA a new key. The new key of a root is only published; see [`activate_root`].
    pub(crate) async fn replace_key(&self, node: &Node, ca: &CaId) -> Result<(), CaError> {
        let _turn = self.changing.lock().await;
        if !ca.is_root() {
            return self.create_key(node, ca).await;
        }
        let (exists, is_changing) = node.state().read(|view| {
            let cas = view.state.service_cas();
            (
                cas.ca(ca).is_some(),
                cas.generations(ca).any(|(_, one)| one.status == GenerationStatus::Published),
            )
        });
        if !exists {
            return Err(CaError::BadRequest(format!(
                "the root {ca} does not exist; see `conclave cert ca list`"
            )));
        }
        if !is_changing {
            let (id, _) = new_root(node, ca).await?.publish(node, None, ca).await?;
            tracing::info!(root = %ca, number = id.number, "service_ca.root published");
        }
        Ok(())
    }

    /// As [`DeclaredCas::replace_key`], for a caller who needs `update` on the CA.
    pub(crate) async fn rotate(
        &self,
        node: &Node,
        caller: &CaCaller,
        ca: &CaId,
    ) -> Result<(), CaError> {
        let origin = (!ca.is_root())
            .then(|| node.state().read(|view| CaSpec::read(view.state, ca)))
            .transpose()?;
        // This also checks the privilege. A CA that is signed outside gets its new key with its next CSR.
        outside::set_request(node, Some(caller), ca, None).await?;
        if origin.is_some_and(|spec| spec.origin == KeyOrigin::Outside) {
            return Ok(());
        }
        self.replace_key(node, ca).await
    }

    /// Activates the chain that another CA has issued for the pending CSR.
    pub(crate) async fn import(
        &self,
        node: &Node,
        caller: &CaCaller,
        ca: &CaId,
        chain: &[Certificate],
    ) -> Result<(), CaError> {
        let _turn = self.changing.lock().await;
        let spec = node.state().read(|view| CaSpec::read(view.state, ca))?;
        if spec.origin != KeyOrigin::Outside {
            return Err(CaError::BadRequest(format!(
                "the CA {ca} does not have the annotation ca/signed-by: outside"
            )));
        }
        install(node, Some(caller), ca, &spec, outside::imported(node, ca, chain)?).await?;
        outside::set_request(node, None, ca, None).await
    }

    async fn create_key(&self, node: &Node, ca: &CaId) -> Result<(), CaError> {
        check_level(node)?;
        let read = || node.state().read(|view| CaSpec::read(view.state, ca));
        if let KeyOrigin::Cluster(root) = read()?.origin {
            ensure_root(node, &root).await?;
        }
        let spec = read()?;
        let new = match &spec.origin {
            KeyOrigin::Variables(variables) => from_variables(node, ca, variables)?,
            KeyOrigin::Outside => outside::earlier(node, ca)?,
            KeyOrigin::Cluster(root) => {
                new_ca(node, ca, &spec, (root, &*self.authorities.get(node, root, node.now())?))
                    .await?
            }
        };
        install(node, None, ca, &spec, new).await
    }
}

async fn install(
    node: &Node,
    caller: Option<&CaCaller>,
    ca: &CaId,
    spec: &CaSpec,
    new: NewGeneration,
) -> Result<(), CaError> {
    let provider = new.provider;
    let (id, _) = new.publish(node, caller, ca).await?;
    let config = config(provider, &spec.text, retention_state(spec.settings.keep));
    configure(node, ca, config, Some(id.number)).await?;
    tracing::info!(%ca, number = id.number, provider, "service_ca.key");
    Ok(())
}

async fn ensure_root(node: &Node, root: &CaId) -> Result<(), CaError> {
    let has_root =
        || node.state().read(|view| view.state.service_cas().active_generation(root).is_some());
    if has_root() {
        return Ok(());
    }
    // This node may be behind.
    let _confirmed = node.control().barrier().await;
    if has_root() {
        return Ok(());
    }
    // Nodes that do this at the same time must end up with one root, so all of them aim at the first generation.
    let first = GenerationId { ca: root.clone(), number: 1 };
    if node.state().read(|view| view.state.service_cas().generation(&first).is_none()) {
        new_root(node, root).await?.publish_as(node, None, first).await?;
    }
    activate_root(node, root, 1).await
}

/// Lets a published root sign.
pub(crate) async fn activate_root(node: &Node, root: &CaId, number: u32) -> Result<(), CaError> {
    configure(node, root, config(BY_CLUSTER, "{}", String::new()), Some(number)).await
}

/// Records the present value of `ca/keep`.
pub(crate) async fn record_retention(node: &Node, ca: &CaId) -> Result<(), CaError> {
    let command = node.state().read(|view| {
        let keep = CaSpec::read(view.state, ca)?.settings.keep;
        let record = view
            .state
            .service_cas()
            .ca(ca)
            .ok_or_else(|| failed(format!("the CA {ca} does not exist")))?;
        let config = CaConfig { provider_state: retention_state(keep), ..record.config.clone() };
        Ok::<_, CaError>(configuration(ca, config, record.modified, None))
    })?;
    commit(node, None, command).await.map(drop)
}

/// `settings` is what the key was created for.
fn config(provider: &str, settings: &str, provider_state: String) -> CaConfig {
    CaConfig {
        provider: provider.to_owned(),
        settings: settings.to_owned(),
        sealed_settings: Sealed(Vec::new()),
        provider_state,
        force_without_cross_signing: false,
    }
}

fn configuration(
    ca: &CaId,
    config: CaConfig,
    based_on: LogIndex,
    activate: Option<u32>,
) -> CaCommand {
    CaCommand::Configure { ca: ca.clone(), trust_domain: String::new(), config, based_on, activate }
}

async fn configure(
    node: &Node,
    ca: &CaId,
    config: CaConfig,
    activate: Option<u32>,
) -> Result<(), CaError> {
    let based_on = node
        .state()
        .read(|view| view.state.service_cas().ca(ca).map_or(LogIndex(0), |ca| ca.modified));
    commit(node, None, configuration(ca, config, based_on, activate)).await.map(drop)
}
