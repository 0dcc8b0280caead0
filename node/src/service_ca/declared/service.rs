//! Issues, revokes and replaces for CAs that policy declares. A CA gets its key when it is first needed,
//! and another one when policy says something else about it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use conclave_api::certificates::is_same_certificate;
use conclave_api::certificates::port::{
    CertificateIssuer, IssueOrder, IssuedCertificate, KeySource, TokenOrder,
};
use conclave_api::connect::port::{CaCaller, CaError};
use conclave_domain::feature_level;
use conclave_domain::id::{AccountName, ResourceId};
use conclave_domain::outcome::Rejection;
use conclave_domain::service_ca::certificate_command::CertificateCommand;
use conclave_domain::service_ca::command::CaCommand;
use conclave_domain::service_ca::issuance::{
    Issuance, KeyDigest, Protocol, SignedCertificate, SigningRequest,
};
use conclave_domain::service_ca::profile::ROOT;
use conclave_domain::service_ca::records::{CaId, CertificateId, GenerationId};
use conclave_domain::service_ca::trust::root_of;
use conclave_domain::time::{Clock, Timestamp};
use conclave_storage::seal::Secret;
use futures::future::BoxFuture;
use metrics::counter;
use rcgen::{CertificateParams, DnType, KeyPair, PublicKeyData as _};
use tokio::time::{Instant, sleep};
use x509_parser::prelude::{FromDer as _, X509Certificate};
use zeroize::Zeroizing;

use super::context::{Contexts, DeclaredContext};
use super::generation::{
    BY_OUTSIDE, NewGeneration, activate, check_chain, from_variables, generate_key, new_ca,
    new_root, publish, publish_as, whole_seconds,
};
use super::spec::{CaSpec, KeyOrigin};
use super::tokens;
use crate::certificates::inventory::REPORT_TTL;
use crate::clock::SystemClock;
use crate::metrics::{CA_ISSUED, CA_REFUSED};
use crate::running_node::RunningNode;
use crate::service_ca::CaService;
use crate::service_ca::context::{generations_with_same_key, open_signer, vault_of};
use crate::service_ca::service::{backdating, is_rsa, millis, submit, wait_applied};
use crate::service_ca::signer::{LeafOrder, after, failed};

/// How long a request waits for a leader. Clients of Vault would wait an hour after an error.
const WAIT_MAX: Duration = Duration::from_secs(20);
/// First pause before another attempt; it doubles.
const PAUSE_FIRST: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Serves the CAs that the policies of this node's cluster declare.
pub(crate) struct DeclaredCas {
    node: Weak<RunningNode>,
    /// Publishes revocation lists.
    lists: Arc<CaService>,
    contexts: Contexts,
    /// One new key at a time.
    changing: tokio::sync::Mutex<()>,
}

/// What the log has recorded of a signed certificate.
pub(super) struct Signed {
    pub(super) id: CertificateId,
    pub(super) certificate: SignedCertificate,
    pub(super) issuance: Issuance,
    pub(super) private_key: Option<Zeroizing<Vec<u8>>>,
}

impl DeclaredCas {
    pub(crate) fn new(node: &Arc<RunningNode>, lists: Arc<CaService>) -> Arc<Self> {
        Arc::new(Self {
            node: Arc::downgrade(node),
            lists,
            contexts: Contexts::default(),
            changing: tokio::sync::Mutex::default(),
        })
    }

    pub(super) fn node(&self) -> Result<Arc<RunningNode>, CaError> {
        let node = self.node.upgrade();
        node.ok_or_else(|| CaError::Unavailable("this node is stopping".to_owned()))
    }

    /// The present key of a CA. Makes one if there is none for what policy says now.
    pub(super) async fn context(
        &self,
        node: &Arc<RunningNode>,
        ca: &CaId,
    ) -> Result<Arc<DeclaredContext>, CaError> {
        if let Some(context) = self.present_context(node, ca)? {
            return Ok(context);
        }
        let _turn = self.changing.lock().await;
        // Somebody else may have made the key meanwhile, here or on another node.
        if let Some(context) = self.present_context(node, ca)? {
            return Ok(context);
        }
        self.replace_key(node, ca).await?;
        let context = self.present_context(node, ca)?;
        context.ok_or_else(|| CaError::Unavailable(format!("the key of the CA {ca} is changing")))
    }

    /// As [`DeclaredCas::context`]. While the key that policy asks for cannot be made, the present one goes
    /// on: the leader tells operators why.
    pub(super) async fn working_context(
        &self,
        node: &Arc<RunningNode>,
        ca: &CaId,
    ) -> Result<Arc<DeclaredContext>, CaError> {
        match self.context(node, ca).await {
            Err(CaError::Failed(reason)) => {
                let before = self.active_context(node, ca, false).ok().flatten();
                before.ok_or(CaError::Failed(reason))
            }
            result => result,
        }
    }

    /// The active generation, if it is what policy asks for.
    fn present_context(
        &self,
        node: &RunningNode,
        ca: &CaId,
    ) -> Result<Option<Arc<DeclaredContext>>, CaError> {
        self.active_context(node, ca, true)
    }

    fn active_context(
        &self,
        node: &RunningNode,
        ca: &CaId,
        is_as_asked_only: bool,
    ) -> Result<Option<Arc<DeclaredContext>>, CaError> {
        let found = node.core.state.read(|view| {
            let spec = CaSpec::read(view.state, ca)?;
            let cas = view.state.service_cas();
            let record = cas.ca(ca).map(|record| {
                let changed = (record.modified, record.generations_modified);
                let is_as_asked = record.config.settings == spec.text
                    || spec.origin == KeyOrigin::Outside && record.config.provider == BY_OUTSIDE;
                (changed, is_as_asked)
            });
            Ok((spec, record))
        });
        let (spec, record): (CaSpec, _) = found?;
        let Some((changed, is_as_asked)) = record else { return Ok(None) };
        if is_as_asked_only && !is_as_asked {
            return Ok(None);
        }
        if let Some(known) = self.contexts.get(ca, changed, &spec.settings) {
            return Ok(Some(known));
        }
        let active = node.core.state.read(|view| {
            let active = view.state.service_cas().active_generation(ca);
            active.map(|(number, one)| (number, one.revision, one.material.clone()))
        });
        let Some((generation, revision, material)) = active else { return Ok(None) };
        let id = GenerationId { ca: ca.clone(), number: generation };
        let signer = open_signer(&*vault_of(node)?, &id, &material)?;
        let settings = spec.settings;
        let context = DeclaredContext { changed, settings, generation, revision, material, signer };
        let context = Arc::new(context);
        self.contexts.insert(ca.clone(), context.clone());
        Ok(Some(context))
    }

    /// Makes a new key for a CA, as policy asks, which signs from then on.
    pub(crate) async fn replace_key(
        &self,
        node: &Arc<RunningNode>,
        ca: &CaId,
    ) -> Result<(), CaError> {
        check_level(node)?;
        let spec = node.core.state.read(|view| CaSpec::read(view.state, ca))?;
        let now = clock(node);
        let new = match &spec.origin {
            KeyOrigin::Variables(variables) => from_variables(node, ca, variables, now)?,
            KeyOrigin::Cluster => {
                self.ensure_root(node, ca).await?;
                new_ca(node, ca, &spec, now).await?
            }
            KeyOrigin::Outside => {
                return Err(failed(format!(
                    "the CA {ca} waits for its certificate: have the request of `conclave cert \
                     ca-request` signed, and import the chain"
                )));
            }
        };
        // The root may have been made only now.
        let spec = node.core.state.read(|view| CaSpec::read(view.state, ca))?;
        let provider = new.provider;
        let (number, _) = publish(node, None, ca, new).await?;
        let index = activate(node, ca, number, (provider, &spec.text)).await?;
        wait_applied(node, index).await?;
        tracing::info!(%ca, number, provider, "service_ca.key");
        Ok(())
    }

    async fn ensure_root(&self, node: &Arc<RunningNode>, ca: &CaId) -> Result<(), CaError> {
        let root = root_of(ca);
        let has_root = || {
            let cas = |view: &conclave_storage::View<'_>| {
                view.state.service_cas().active_generation(&root).is_some()
            };
            node.core.state.read(cas)
        };
        if has_root() {
            return Ok(());
        }
        // This node may be behind.
        let _confirmed = node.core.raft.read_barrier().await;
        if has_root() {
            return Ok(());
        }
        // Nodes that do this at once must end with one root, so all of them aim at the first generation.
        let first = GenerationId { ca: root.clone(), number: 1 };
        if node.core.state.read(|view| view.state.service_cas().generation(&first).is_none()) {
            publish_as(node, None, first, new_root(node, &root, clock(node))?).await?;
        }
        let index = activate(node, &root, 1, (super::generation::BY_CLUSTER, "{}")).await?;
        wait_applied(node, index).await
    }

    async fn try_issue(
        &self,
        caller: &CaCaller,
        order: &IssueOrder,
        new_key: Option<&KeyPair>,
    ) -> Result<IssuedCertificate, CaError> {
        let node = self.node()?;
        check_level(&node)?;
        let context = self.working_context(&node, &order.ca).await?;
        let Signed { id, certificate, issuance, private_key } =
            sign(&node, &context, order, new_key)?;
        let (not_before, not_after) = (certificate.not_before, certificate.not_after);
        let (serial, der) = (id.serial, certificate.der.clone());
        let command = CertificateCommand::Issue {
            id,
            certificate,
            issuance,
            usage: order.usage.unwrap_or_default(),
            has_new_key: private_key.is_some(),
            order: order.order.clone(),
        };
        let index = submit(&node, Some(caller), CaCommand::Certificate(Box::new(command))).await?;
        let material = context.material.clone();
        Ok(IssuedCertificate { index, serial, der, material, private_key, not_before, not_after })
    }

    /// Repeats something while the CA is changing or there is no leader.
    async fn persist<T, F: Future<Output = Result<T, CaError>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, CaError> {
        let give_up = Instant::now() + WAIT_MAX;
        let mut pause = PAUSE_FIRST;
        loop {
            let error = match attempt().await {
                Err(
                    error @ (CaError::Rejected(Rejection::Stale { .. }) | CaError::Unavailable(_)),
                ) => error,
                other => return other,
            };
            if Instant::now() + pause >= give_up {
                return Err(match error {
                    CaError::Rejected(_) => {
                        CaError::Unavailable("the CA or its policy changes too often".to_owned())
                    }
                    other @ (CaError::BadRequest(_)
                    | CaError::Failed(_)
                    | CaError::RateLimited
                    | CaError::Unavailable(_)) => other,
                });
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    async fn revoke_certificate(
        &self,
        caller: Option<&CaCaller>,
        id: &CertificateId,
        shown: Option<&[u8]>,
        reason: u8,
    ) -> Result<(), CaError> {
        let node = self.node()?;
        let generation = |id: &CertificateId| {
            node.core
                .state
                .read(|view| view.state.service_cas().certificate(id).map(|found| found.generation))
        };
        let number = match (generation(id), shown) {
            (Some(number), None) => number,
            (Some(number), Some(shown)) => {
                // Anybody can write a known serial number into a certificate of their own.
                let issued =
                    node.core.state.read(|view| view.certificate_der(id)).map_err(failed)?;
                if !issued.is_some_and(|issued| is_same_certificate(&issued, shown)) {
                    return Err(CaError::BadRequest(
                        "the certificate is not of this CA".to_owned(),
                    ));
                }
                number
            }
            (None, Some(der)) => self.record_shown(&node, id, der).await?,
            (None, None) => {
                let text = format!("there is no certificate {}", id.serial);
                return Err(CaError::BadRequest(text));
            }
        };
        let generation = GenerationId { ca: id.ca.clone(), number };
        self.lists.publish_list(caller, &generation, Some((id.serial, reason))).await?;
        let same = node.core.state.read(|view| generations_with_same_key(view.state, &generation));
        for number in same.into_iter().filter(|other| *other != number) {
            self.lists
                .publish_list(None, &GenerationId { ca: id.ca.clone(), number }, None)
                .await?;
        }
        Ok(())
    }

    /// Records a certificate that the CA has signed, but the inventory does not know: it was restored from
    /// a backup. Returns the generation that signed it.
    async fn record_shown(
        &self,
        node: &RunningNode,
        id: &CertificateId,
        der: &[u8],
    ) -> Result<u32, CaError> {
        let unknown = || CaError::BadRequest("the certificate is not of this CA".to_owned());
        let (_, certificate) = X509Certificate::from_der(der).map_err(|_| unknown())?;
        let generations = node.core.state.read(|view| {
            let generations = view.state.service_cas().generations(&id.ca);
            let all = generations.map(|(number, one)| (number, one.revision, one.material.clone()));
            all.collect::<Vec<_>>()
        });
        let signer = generations.into_iter().find(|(_, _, material)| {
            let text = [&*material.intermediate_pem, &*material.root_pem].concat();
            let signer = crate::service_ca::signer::first_certificate(&text);
            signer.is_ok_and(|pem| {
                pem.parse_x509().is_ok_and(|signer| {
                    certificate.verify_signature(Some(signer.public_key())).is_ok()
                })
            })
        });
        let (number, revision, _) = signer.ok_or_else(unknown)?;
        let names = certificate.subject_alternative_name().ok().flatten();
        let names = names.into_iter().flat_map(|names| &names.value.general_names);
        let time = |seconds: i64| Timestamp(seconds * 1000);
        let command = CertificateCommand::RecordShown {
            id: id.clone(),
            certificate: SignedCertificate {
                signed_by: (number, revision),
                profile: String::new(),
                names: names.map(crate::service_ca::vault::signed::name_text).collect(),
                not_before: time(certificate.validity().not_before.timestamp()),
                not_after: time(certificate.validity().not_after.timestamp()),
                der: der.to_vec(),
            },
            issuance: Issuance {
                protocol: Protocol::Shown,
                key: KeyDigest::of(certificate.public_key().raw),
                replaces: None,
            },
        };
        let index = submit(node, None, CaCommand::Certificate(Box::new(command))).await?;
        wait_applied(node, index).await?;
        Ok(number)
    }

    /// The signing request of a CA that another one signs. Its key waits in the state. The API has checked
    /// the right.
    async fn make_signing_request(&self, caller: &CaCaller, ca: &CaId) -> Result<String, CaError> {
        let node = self.node()?;
        check_level(&node)?;
        let spec = node.core.state.read(|view| CaSpec::read(view.state, ca))?;
        if spec.origin != KeyOrigin::Outside {
            let text = format!("the CA {ca} has no annotation ca/signed-by: outside");
            return Err(CaError::BadRequest(text));
        }
        let pending =
            node.core.state.read(|view| view.state.service_cas().signing_request(ca).cloned());
        if let Some(pending) = pending {
            // Another key would make the certificate useless that somebody may be about to sign.
            return Ok(pending.pem);
        }
        let key = generate_key(spec.settings.key).await?;
        let mut params = CertificateParams::default();
        params
            .distinguished_name
            .push(DnType::CommonName, format!("{} of {}", ca.name, ca.account));
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Constrained(0));
        let request = params.serialize_request(&key).and_then(|request| request.pem());
        let pem = request.map_err(failed)?;
        let secret = Secret::new(key.serialize_pem().into_bytes());
        let label =
            conclave_domain::service_ca::rows::CaSecret::RequestKey(ca.clone()).seal_label();
        let key = vault_of(&node)?.seal_labelled(&label, &secret).map_err(failed)?;
        let request = SigningRequest { pem: pem.clone(), key, created_at: SystemClock.now() };
        let command =
            CertificateCommand::SetSigningRequest { ca: ca.clone(), request: Some(request) };
        submit(&node, Some(caller), CaCommand::Certificate(Box::new(command))).await?;
        Ok(pem)
    }

    async fn import(&self, caller: &CaCaller, ca: &CaId, chain: &str) -> Result<(), CaError> {
        let node = self.node()?;
        let request =
            node.core.state.read(|view| view.state.service_cas().signing_request(ca).cloned());
        let request = request.ok_or_else(|| {
            CaError::BadRequest(format!("the CA {ca} has made no signing request"))
        })?;
        let label =
            conclave_domain::service_ca::rows::CaSecret::RequestKey(ca.clone()).seal_label();
        let key = vault_of(&node)?.open_labelled(&label, &request.key).map_err(failed)?;
        let key_pem =
            std::str::from_utf8(key.expose_secret()).map_err(|_| failed("a damaged key"))?;
        let key = KeyPair::from_pem(key_pem).map_err(failed)?;
        let new = check_chain(chain, &key, clock(&node)).map_err(CaError::BadRequest)?;
        let new = NewGeneration { key_pem: Zeroizing::new(key_pem.to_owned()), ..new };
        let _turn = self.changing.lock().await;
        let text = node.core.state.read(|view| CaSpec::read(view.state, ca))?.text;
        let (number, _) = publish(&node, Some(caller), ca, new).await?;
        activate(&node, ca, number, (BY_OUTSIDE, &text)).await?;
        let command = CertificateCommand::SetSigningRequest { ca: ca.clone(), request: None };
        let index = submit(&node, None, CaCommand::Certificate(Box::new(command))).await?;
        wait_applied(&node, index).await
    }

    /// Replaces the key of a CA by order of a caller, who needs `update` on it.
    async fn rotate_key(&self, caller: &CaCaller, ca: &CaId) -> Result<(), CaError> {
        let node = self.node()?;
        // Checks the right, too. A CA that another one signs makes a new request with a new key next.
        let command = CertificateCommand::SetSigningRequest { ca: ca.clone(), request: None };
        submit(&node, Some(caller), CaCommand::Certificate(Box::new(command))).await?;
        if ca.name == ROOT {
            return self.publish_root(&node, ca).await;
        }
        let spec = node.core.state.read(|view| CaSpec::read(view.state, ca))?;
        if spec.origin == KeyOrigin::Outside {
            return Ok(());
        }
        let _turn = self.changing.lock().await;
        self.replace_key(&node, ca).await
    }

    /// Publishes a new root. It signs once everybody trusts it, which the leader looks after.
    pub(crate) async fn publish_root(
        &self,
        node: &Arc<RunningNode>,
        root: &CaId,
    ) -> Result<(), CaError> {
        let _turn = self.changing.lock().await;
        let is_changing = node.core.state.read(|view| {
            use conclave_domain::service_ca::records::GenerationStatus;
            let mut generations = view.state.service_cas().generations(root);
            generations.any(|(_, one)| one.status == GenerationStatus::Published)
        });
        if is_changing {
            return Ok(());
        }
        let (_, index) = publish(node, None, root, new_root(node, root, clock(node))?).await?;
        wait_applied(node, index).await
    }

    /// Whether this node can answer for a CA at all.
    pub(crate) async fn ensure(&self, ca: &CaId) -> Result<(), CaError> {
        let node = self.node()?;
        self.context(&node, ca).await.map(drop)
    }
}

impl CertificateIssuer for DeclaredCas {
    fn issue(
        &self,
        caller: CaCaller,
        order: IssueOrder,
    ) -> BoxFuture<'_, Result<IssuedCertificate, CaError>> {
        Box::pin(async move {
            let key = match order.key {
                KeySource::New(kind) => Some(generate_key(kind).await?),
                KeySource::Client(_) => None,
            };
            let result = self.persist(|| self.try_issue(&caller, &order, key.as_ref())).await;
            let metric = if result.is_ok() { CA_ISSUED } else { CA_REFUSED };
            counter!(metric, "kind" => order.protocol.name()).increment(1);
            result
        })
    }

    fn prepare(&self, ca: CaId) -> BoxFuture<'_, Result<(), CaError>> {
        Box::pin(async move { self.persist(|| self.ensure(&ca)).await })
    }

    fn revoke(
        &self,
        caller: Option<CaCaller>,
        id: CertificateId,
        shown: Option<Vec<u8>>,
        reason: u8,
    ) -> BoxFuture<'_, Result<(), CaError>> {
        Box::pin(async move {
            let caller = caller.as_ref();
            self.persist(|| self.revoke_certificate(caller, &id, shown.as_deref(), reason)).await
        })
    }

    fn rotate(&self, caller: CaCaller, ca: CaId) -> BoxFuture<'_, Result<(), CaError>> {
        Box::pin(async move { self.rotate_key(&caller, &ca).await })
    }

    fn signing_request(
        &self,
        caller: CaCaller,
        ca: CaId,
    ) -> BoxFuture<'_, Result<String, CaError>> {
        Box::pin(async move { self.make_signing_request(&caller, &ca).await })
    }

    fn import_chain(
        &self,
        caller: CaCaller,
        ca: CaId,
        chain_pem: String,
    ) -> BoxFuture<'_, Result<(), CaError>> {
        Box::pin(async move { self.import(&caller, &ca, &chain_pem).await })
    }

    fn sign_token(&self, order: TokenOrder) -> BoxFuture<'_, Result<String, CaError>> {
        Box::pin(async move {
            let node = self.node()?;
            self.persist(|| async {
                if !tokens::has_key(&node, &order.ca) {
                    self.ensure(&order.ca).await?;
                    tokens::add_key(&node, &order.ca, 1, clock(&node)).await?;
                }
                tokens::sign(&node, &order, clock(&node))
            })
            .await
        })
    }

    fn renew(&self, caller: CaCaller, policy: ResourceId) -> BoxFuture<'_, Result<(), CaError>> {
        Box::pin(async move {
            let command = CertificateCommand::RenewDeclaration { policy };
            let command = CaCommand::Certificate(Box::new(command));
            submit(&*self.node()?, Some(&caller), command).await.map(drop)
        })
    }

    fn prepare_root(&self, account: AccountName) -> BoxFuture<'_, Result<(), CaError>> {
        Box::pin(async move {
            let node = self.node()?;
            check_level(&node)?;
            let root = CaId { account, name: ROOT.to_owned() };
            let _turn = self.changing.lock().await;
            self.ensure_root(&node, &root).await
        })
    }
}

/// Signs a certificate, which nobody may see before it is recorded.
pub(super) fn sign(
    node: &RunningNode,
    context: &DeclaredContext,
    order: &IssueOrder,
    new_key: Option<&KeyPair>,
) -> Result<Signed, CaError> {
    let (public_key, private_key) = match (&order.key, new_key) {
        (KeySource::Client(key), _) => (key.clone(), None),
        (KeySource::New(_), Some(key)) => {
            (key.subject_public_key_info(), Some(Zeroizing::new(key.serialize_der())))
        }
        (KeySource::New(_), None) => return Err(failed("no key was made")),
    };
    let now = clock(node);
    let not_before = Timestamp(now.0 - millis(backdating(order.life)));
    let not_before = whole_seconds(not_before);
    let not_after = whole_seconds(after(now, order.life)).min(context.signer.not_after);
    // A root that somebody has brought may end before the CA below it.
    let not_after = not_after.min(context.material.not_after);
    if not_after <= now {
        return Err(failed(format!("the certificate of the CA {} has expired", order.ca)));
    }
    let list_url = context.settings.public_url.as_ref().map(|url| {
        let CaId { account, name } = &order.ca;
        format!("{url}/ca/{account}/{name}/crl/{}", context.generation)
    });
    let leaf = LeafOrder {
        common_name: order.common_name.as_deref(),
        names: &order.names,
        public_key: &public_key,
        has_rsa_key: is_rsa(&public_key),
        usage: order.usage,
        list_url: list_url.as_deref(),
        not_before,
        not_after,
    };
    let (serial, der) = context.signer.sign_leaf(&leaf)?;
    Ok(Signed {
        id: CertificateId { ca: order.ca.clone(), serial },
        certificate: SignedCertificate {
            signed_by: (context.generation, context.revision),
            profile: order.profile.clone(),
            names: order.names.iter().map(ToString::to_string).collect(),
            not_before,
            not_after,
            der,
        },
        issuance: Issuance {
            protocol: order.protocol,
            key: KeyDigest::of(&public_key),
            replaces: order.replaces,
        },
        private_key,
    })
}

/// The time by the middle one of the members' clocks, where this node knows them.
pub(crate) fn clock(node: &RunningNode) -> Timestamp {
    let ahead = node.core.certificate_reports.snapshot(REPORT_TTL).median_clock();
    Timestamp(SystemClock.now().0.saturating_add(ahead))
}

fn check_level(node: &RunningNode) -> Result<(), CaError> {
    let level = node.core.state.read(|view| view.state.feature_level());
    if level >= feature_level::CERTIFICATE_SERVICE {
        return Ok(());
    }
    let text = "not all members of the cluster support this yet: see `conclave cluster status`";
    Err(CaError::Unavailable(text.to_owned()))
}
