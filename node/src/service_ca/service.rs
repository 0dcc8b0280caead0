//! Issues certificates, changes how a CA signs, and revokes. A new root is published first: it signs only
//! once every member that answers has it, and the clients that wait for changes were woken.

use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use aws_lc_rs::encoding::{AsDer, EcPrivateKeyRfc5915Der, PublicKeyX509Der};
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _};
use conclave_api::connect::port::{
    CaCaller, CaError, CertificateOrder, ConfigurationOrder, Issued, ServiceCaSigner,
};
use conclave_api::ports::{NodeHealth, SERVICE_HEALTH};
use conclave_domain::command::{Actor, Command};
use conclave_domain::outcome::Rejection;
use conclave_domain::records::Sealed;
use conclave_domain::service_ca::command::{CaCommand, KeptKey};
use conclave_domain::service_ca::issuance::SignedCertificate;
use conclave_domain::service_ca::names::SubjectName;
use conclave_domain::service_ca::profile::CertificateUsage;
use conclave_domain::service_ca::records::{
    CaConfig, CaId, CertificateId, CrossCertificate, GenerationId, RevocationList, Serial,
    SigningMaterial,
};
use conclave_domain::time::{Clock, LogIndex, Timestamp};
use conclave_storage::seal::{Secret, Vault};
use futures::future::{BoxFuture, join_all};
use metrics::counter;
use rcgen::{CertificateParams, DistinguishedName, KeyPair, SanType};
use serde_json::{Map, Value};
use tokio::time::{Instant, sleep, timeout_at};
use x509_parser::public_key::PublicKey;
use zeroize::Zeroizing;

use super::context::{
    Backend, CaContext, ContextCache, generations_with_same_key, open_signer, vault_of,
};
use super::rate_limit::RateLimit;
use super::root::{self, Root, certificate_pem, pem_text};
use super::settings::{CaSettings, canonical, flag, redacted, secret, text, with_stored_secrets};
use super::signer::{LeafOrder, after, failed, first_certificate, middle};
use super::vault::VaultProvider;
use super::vault::signed::{SignedLeaf, read_signed};
use super::x509::RevokedEntry;
use crate::clock::SystemClock;
use crate::exit::Exit;
use crate::metrics::{CA_ISSUED, CA_REFUSED};
use crate::propose::{ProposalFailure, propose_at};
use crate::running_node::RunningNode;

/// The provider whose keys are in the state, by the name that clients know.
pub(crate) const BUILT_IN: &str = "consul";
const VAULT: &str = "vault";
/// How long a new root waits for members that do not answer.
const PUBLISH_MAX: Duration = Duration::from_secs(3);
/// How long clients have to fetch it once all members have it.
const FETCH_TIME: Duration = Duration::from_millis(400);
/// Attempts to record a certificate while the root changes.
const ATTEMPTS_MAX: usize = 10;
/// Pause before the next one if a Vault already signs with the next intermediate.
const NEXT_INTERMEDIATE_PAUSE: Duration = Duration::from_millis(500);
/// A change of the configuration is over after this time.
const CONFIGURATION_MAX: Duration = Duration::from_secs(30);
/// Most certificates that lead from older roots to the present one: clients that were away may know only a root
/// from several changes ago.
const CROSS_CERTIFICATES_MAX: usize = 10;
/// How long a revocation list is valid.
const LIST_VALID: Duration = Duration::from_hours(7 * 24);

/// Does what the HTTP API asks of service CAs, while the node exists.
pub(crate) struct CaService {
    node: Weak<RunningNode>,
    contexts: ContextCache,
    limit: RateLimit,
    /// One change of a configuration at a time.
    configuring: tokio::sync::Mutex<()>,
    /// Since when the Vault signs with another intermediate than the cluster knows.
    lost_since: Mutex<Option<Instant>>,
}

/// What a change of the configuration does to the root.
enum RootChange {
    Keep,
    Replace(Box<NewMaterial>),
}

/// A new root before it is sealed and cross-signed.
struct NewMaterial {
    root_pem: String,
    intermediate_pem: String,
    /// Empty if the provider keeps the key.
    key_pem: Zeroizing<String>,
    not_after: Timestamp,
}

impl From<Root> for NewMaterial {
    fn from(root: Root) -> Self {
        let Root { pem, key_pem, not_after } = root;
        Self { root_pem: pem, intermediate_pem: String::new(), key_pem, not_after }
    }
}

/// The key of a certificate that the cluster keeps.
struct NewKey {
    /// SEC 1, as clients expect.
    private_der: Zeroizing<Vec<u8>>,
    public_key: Vec<u8>,
}

impl NewKey {
    fn generate() -> Result<Self, CaError> {
        let key = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING)
            .map_err(|_| failed("the system has no randomness"))?;
        let private: EcPrivateKeyRfc5915Der<'_> = key.private_key().as_der().map_err(failed)?;
        let public: PublicKeyX509Der<'_> = key.public_key().as_der().map_err(failed)?;
        Ok(Self {
            private_der: Zeroizing::new(private.as_ref().to_vec()),
            public_key: public.as_ref().to_vec(),
        })
    }

    /// A signing request, for providers that need one.
    fn request(&self, order: &CertificateOrder) -> Result<String, CaError> {
        let key = KeyPair::try_from(self.private_der.as_slice()).map_err(failed)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        let uri = order.uri.as_str().try_into().map_err(failed)?;
        params.subject_alt_names = vec![SanType::URI(uri)];
        params.serialize_request(&key).and_then(|request| request.pem()).map_err(failed)
    }
}

impl CaService {
    /// Serves the CAs of this node's cluster.
    pub(crate) fn new(node: &Arc<RunningNode>) -> Arc<Self> {
        Arc::new(Self {
            node: Arc::downgrade(node),
            contexts: ContextCache::default(),
            limit: RateLimit::default(),
            configuring: tokio::sync::Mutex::default(),
            lost_since: Mutex::default(),
        })
    }

    fn node(&self) -> Result<Arc<RunningNode>, CaError> {
        let node = self.node.upgrade();
        node.ok_or_else(|| CaError::Unavailable("this node is stopping".to_owned()))
    }

    fn context(&self, node: &RunningNode, ca: &CaId) -> Result<Arc<CaContext>, CaError> {
        let found = self.contexts.get(node, ca)?;
        found.ok_or_else(|| failed("CA has not finished initializing"))
    }

    /// The settings of a CA, for the jobs.
    pub(crate) fn settings(&self, node: &RunningNode, ca: &CaId) -> Result<CaSettings, CaError> {
        Ok(self.context(node, ca)?.settings.clone())
    }

    async fn issue_certificate(
        &self,
        caller: &CaCaller,
        order: &CertificateOrder,
    ) -> Result<Issued, CaError> {
        let node = self.node()?;
        let _place = self.limit.wait(&self.context(&node, &order.ca)?.settings).await?;
        for _ in 0..ATTEMPTS_MAX {
            let context = self.context(&node, &order.ca)?;
            let now = SystemClock.now();
            if now >= context.material.not_after {
                let which = if context.material.intermediate_pem.is_empty() {
                    "root"
                } else {
                    "intermediate"
                };
                return Err(failed(format!(
                    "{which} expired: certificate expired, expiration date: {}",
                    crate::clock::format_time(context.material.not_after)
                )));
            }
            let Some((command, issued)) = self.sign(&node, &context, order, now).await? else {
                sleep(NEXT_INTERMEDIATE_PAUSE).await;
                continue;
            };
            match submit(&node, Some(caller), command).await {
                Ok(index) => {
                    counter!(CA_ISSUED, "kind" => kind(order)).increment(1);
                    return Ok(Issued { index, ..issued });
                }
                // The root has changed meanwhile: sign with the new one. A kept certificate may also have
                // been renewed by somebody else, which the caller looks at.
                Err(CaError::Rejected(Rejection::Stale { .. })) if order.request.is_some() => {}
                Err(error) => return Err(error),
            }
        }
        Err(CaError::Unavailable("the root of the CA changes too often".to_owned()))
    }

    /// Signs a certificate, and makes the command that records it. `None` if a Vault has signed with an
    /// intermediate that nobody trusts yet.
    async fn sign(
        &self,
        node: &RunningNode,
        context: &CaContext,
        order: &CertificateOrder,
        now: Timestamp,
    ) -> Result<Option<(CaCommand, Issued)>, CaError> {
        let new_key = if order.request.is_none() { Some(NewKey::generate()?) } else { None };
        let mut names = vec![SubjectName::Uri(order.uri.clone())];
        names.extend(order.dns_names.iter().cloned().map(SubjectName::Dns));
        names.extend(order.addresses.iter().copied().map(SubjectName::Address));
        let ttl = context.settings.leaf_ttl;
        let (serial, der, not_before, not_after) = match &context.backend {
            Backend::Key(signer) => {
                let public_key = match (&order.request, &new_key) {
                    (Some(request), _) => request.public_key.as_slice(),
                    (None, Some(key)) => key.public_key.as_slice(),
                    (None, None) => return Err(failed("no key to certify")),
                };
                // Whole seconds, as in the certificate.
                let whole = |at: Timestamp| Timestamp(at.seconds() * 1000);
                let not_before = whole(Timestamp(now.0 - millis(backdating(ttl))));
                let not_after = whole(after(not_before, ttl)).min(signer.not_after);
                let has_rsa_key = is_rsa(public_key);
                let leaf = LeafOrder {
                    common_name: None,
                    names: &names,
                    public_key,
                    has_rsa_key,
                    usage: Some(CertificateUsage::Both),
                    list_url: None,
                    not_before,
                    not_after,
                };
                let (serial, der) = signer.sign_leaf(&leaf)?;
                (serial, der, not_before, not_after)
            }
            Backend::Vault(provider) => {
                let csr = match (&order.request, &new_key) {
                    (Some(request), _) => request.pem.clone(),
                    (None, Some(key)) => key.request(order)?,
                    (None, None) => return Err(failed("no key to certify")),
                };
                let signed = provider.sign(&node.app, &csr, ttl).await?;
                let public_key = match (&order.request, &new_key) {
                    (Some(request), _) => &request.public_key,
                    (None, Some(key)) => &key.public_key,
                    (None, None) => return Err(failed("no key to certify")),
                };
                let intermediate = &context.material.intermediate_pem;
                match read_signed(&signed, &names, public_key, intermediate)? {
                    Some(SignedLeaf { serial, der, not_before, not_after }) => {
                        (serial, der, not_before, not_after)
                    }
                    None => return Ok(None),
                }
            }
        };
        let kept_key = match new_key {
            None => None,
            Some(key) => Some(keep(node, context, order, &key, (not_before, not_after))?),
        };
        let chain_pem = certificate_pem(&der) + &context.chain_after_leaf(now);
        let command = CaCommand::Issue {
            id: CertificateId { ca: order.ca.clone(), serial },
            certificate: SignedCertificate {
                signed_by: (context.generation, context.revision),
                profile: order.profile.clone(),
                names: names.iter().map(ToString::to_string).collect(),
                not_before,
                not_after,
                der,
            },
            kept_key,
        };
        Ok(Some((command, Issued { index: 0, serial, chain_pem, not_before, not_after })))
    }

    async fn change_configuration(
        &self,
        caller: Option<&CaCaller>,
        order: ConfigurationOrder,
    ) -> Result<(), CaError> {
        let node = self.node()?;
        let _turn = self.configuring.lock().await;
        let context = self.context(&node, &order.ca)?;
        check_provider_state(&context, order.provider_state.as_ref())?;
        let sent = canonical(order.settings);
        let is_same_provider = order.provider == context.provider;
        let sent = if is_same_provider { with_stored_secrets(sent, &context.raw) } else { sent };
        if is_same_provider && sent == context.raw {
            return Ok(());
        }
        if ![BUILT_IN, VAULT].contains(&order.provider.as_str()) {
            let text =
                format!("could not initialize provider: unknown CA provider {:?}", order.provider);
            return Err(failed(text));
        }
        let settings = CaSettings::parse(&sent)?;
        let result = async {
            let change = plan(&node, &context, &order.provider, &sent, &settings).await?;
            let is_outdated = order.modify_index != 0 && order.modify_index != context.modified.0;
            if matches!(change, RootChange::Keep) && is_outdated {
                return Err(failed("ModifyIndex did not match existing"));
            }
            let force = order.force_without_cross_signing;
            self.apply(&node, caller, &context, (&order.provider, &sent, force), change).await
        };
        let result = result.await;
        // After `Unavailable`, the change may still be committed.
        if !matches!(result, Ok(()) | Err(CaError::Unavailable(_)))
            && let Ok(active) = self.context(&node, &order.ca)
            && let Backend::Vault(provider) = &active.backend
        {
            provider.restore_intermediate(&node.app, &active.material.intermediate_pem).await;
        }
        result
    }

    /// Publishes the new root if there is one, and activates it with the new settings.
    async fn apply(
        &self,
        node: &Arc<RunningNode>,
        caller: Option<&CaCaller>,
        context: &CaContext,
        (provider, settings, force): (&str, &Map<String, Value>, bool),
        change: RootChange,
    ) -> Result<(), CaError> {
        let ca = context.id().clone();
        let mut published = None;
        if let RootChange::Replace(new) = change {
            let cross_certificates =
                if force { Vec::new() } else { cross_sign(node, context, &new.root_pem).await? };
            let id = publish(node, caller, &ca, provider, *new, cross_certificates).await?;
            published = Some(id);
        }
        let command = CaCommand::Configure {
            ca,
            trust_domain: context.trust_domain.clone(),
            config: ca_config(&*vault_of(node)?, context.id(), provider, settings, force)?,
            based_on: context.modified,
            activate: published.as_ref().map(|id| id.number),
        };
        let result = submit(node, caller, command).await;
        if let (Ok(_), Some(_), Backend::Vault(before)) = (&result, &published, &context.backend) {
            let (replaced, domain) = (&context.material.intermediate_pem, &context.trust_domain);
            before.delete_replaced_intermediate(&node.app, replaced, domain).await;
        }
        if let (Err(_), Some(id)) = (&result, published) {
            // It was never active, so nothing was signed with it.
            let remove = CaCommand::RemoveGeneration { id, force: false };
            let _removed_later = submit(node, None, remove).await;
        }
        match result {
            Ok(index) => wait_applied(node, index).await,
            Err(CaError::Rejected(Rejection::Stale { .. })) => Err(failed(
                "could not atomically update roots and config: somebody else was faster",
            )),
            Err(error) => Err(error),
        }
    }

    /// Creates the CA with a root of its own. Only the leader does this.
    pub(crate) async fn create(&self, ca: CaId, trust_domain: String) -> Result<(), CaError> {
        let node = self.node()?;
        let _turn = self.configuring.lock().await;
        let raw = super::settings::defaults();
        let settings = CaSettings::parse(&raw)?;
        let root = root::generate(&trust_domain, &settings, None, SystemClock.now())?;
        let id = publish(&node, None, &ca, BUILT_IN, root.into(), Vec::new()).await?;
        let config = ca_config(&*vault_of(&node)?, &ca, BUILT_IN, &raw, false)?;
        let based_on = LogIndex(0);
        let activate = Some(id.number);
        let command = CaCommand::Configure { ca, trust_domain, config, based_on, activate };
        submit(&node, None, command).await.map(drop)
    }

    /// Replaces a generated root by a new one; for operators, and for the job before it ends.
    pub(crate) async fn replace_root(
        &self,
        caller: Option<&CaCaller>,
        ca: &CaId,
    ) -> Result<(), CaError> {
        let node = self.node()?;
        let _turn = self.configuring.lock().await;
        let context = self.context(&node, ca)?;
        let has_own_root = secret(&context.raw, "PrivateKey").is_some();
        if context.provider != BUILT_IN || has_own_root {
            return Err(failed(
                "the cluster has not generated this root; set a new RootCert with its PrivateKey, or \
                 another RootPKIPath",
            ));
        }
        let (domain, now) = (&context.trust_domain, SystemClock.now());
        let root = root::generate(domain, &context.settings, None, now)?;
        let change = RootChange::Replace(Box::new(root.into()));
        let raw = context.raw.clone();
        self.apply(&node, caller, &context, (BUILT_IN, &raw, false), change).await
    }

    /// Publishes the next revocation list of a generation whose key is in the state.
    pub(crate) async fn publish_list(
        &self,
        caller: Option<&CaCaller>,
        id: &GenerationId,
        new: Option<(Serial, u8)>,
    ) -> Result<(), CaError> {
        let node = self.node()?;
        let vault = vault_of(&node)?;
        for _ in 0..ATTEMPTS_MAX {
            let now = SystemClock.now();
            let found = node.core.state.read(|view| {
                let cas = view.state.service_cas();
                let material = cas.generation(id)?.material.clone();
                let number = cas.revocation_list(id).map_or(0, |list| list.number);
                let covered = generations_with_same_key(view.state, id);
                let revoked =
                    cas.revoked(&id.ca).filter(|(_, one)| covered.contains(&one.generation));
                let revoked: Vec<RevokedEntry> = revoked
                    .filter_map(|(serial, one)| {
                        let revocation = one.revocation?;
                        Some((*serial, revocation.at, revocation.reason))
                    })
                    .collect();
                Some((material, number, revoked))
            });
            let (material, before, mut revoked) =
                found.ok_or_else(|| failed("the root of this certificate is gone"))?;
            if material.key.0.is_empty() {
                return Err(failed("certificates of a Vault are revoked there"));
            }
            revoked.extend(new.map(|(serial, reason)| (serial, now, reason)));
            let signer = open_signer(&vault, id, &material)?;
            // In milliseconds, which revocations cannot outrun: so the number grows after a restore, too.
            let number = (before + 1).max(u64::try_from(now.0).unwrap_or_default());
            let next_update = after(now, LIST_VALID);
            let der = signer.sign_list(number, now, next_update, &revoked)?;
            let list = RevocationList { number, der, next_update };
            let revoked = new.into_iter().collect();
            let command = CaCommand::PublishRevocationList {
                id: id.clone(),
                replaces: before,
                list,
                revoked,
            };
            match submit(&node, caller, command).await {
                Err(CaError::Rejected(Rejection::Stale { .. })) => {}
                result => return wait_applied(&node, result?).await,
            }
        }
        Err(CaError::Unavailable("too many certificates are revoked at the same time".to_owned()))
    }

    /// Looks after a Vault that signs: its token, and an intermediate past half of its life.
    pub(crate) async fn keep_vault_alive(&self, ca: &CaId) -> Result<(), CaError> {
        let node = self.node()?;
        let context = self.context(&node, ca)?;
        let Backend::Vault(provider) = &context.backend else { return Ok(()) };
        provider.keep_alive(&node.app).await?;
        let is_known = provider.intermediate(&node.app).await? == context.material.intermediate_pem;
        let is_young = SystemClock.now() < middle(context.signs_since, context.material.not_after);
        let is_lost = {
            let mut since = self.lost_since.lock().unwrap_or_else(PoisonError::into_inner);
            let first = if is_known { None } else { Some(since.unwrap_or_else(Instant::now)) };
            *since = first;
            first.is_some_and(|first| first.elapsed() > CONFIGURATION_MAX)
        };
        if is_young && !is_lost {
            return Ok(());
        }
        let (domain, settings) = (&context.trust_domain, &context.settings);
        let (intermediate_pem, not_after) =
            provider.new_intermediate(&node.app, domain, settings).await?;
        let id = GenerationId { ca: ca.clone(), number: context.generation };
        let revision = context.revision;
        let command = CaCommand::ReplaceIntermediate { id, revision, intermediate_pem, not_after };
        submit(&node, None, command).await?;
        let replaced = &context.material.intermediate_pem;
        provider.delete_replaced_intermediate(&node.app, replaced, domain).await;
        Ok(())
    }
}

impl ServiceCaSigner for CaService {
    fn issue(
        &self,
        caller: CaCaller,
        order: CertificateOrder,
    ) -> BoxFuture<'_, Result<Issued, CaError>> {
        Box::pin(async move {
            let result = self.issue_certificate(&caller, &order).await;
            // Stale: the caller looks at what somebody else has issued meanwhile.
            if !matches!(result, Ok(_) | Err(CaError::Rejected(Rejection::Stale { .. }))) {
                counter!(CA_REFUSED, "kind" => kind(&order)).increment(1);
            }
            result
        })
    }

    fn configure(
        &self,
        caller: CaCaller,
        order: ConfigurationOrder,
    ) -> BoxFuture<'_, Result<(), CaError>> {
        Box::pin(async move { self.change_configuration(Some(&caller), order).await })
    }

    fn rotate(&self, caller: CaCaller, ca: CaId) -> BoxFuture<'_, Result<(), CaError>> {
        Box::pin(async move { self.replace_root(Some(&caller), &ca).await })
    }

    fn revoke(
        &self,
        caller: CaCaller,
        ca: CaId,
        serial: Serial,
        reason: u8,
    ) -> BoxFuture<'_, Result<(), CaError>> {
        Box::pin(async move {
            let node = self.node()?;
            let id = CertificateId { ca: ca.clone(), serial };
            let found = node.core.state.read(|view| {
                view.state.service_cas().certificate(&id).map(|found| found.generation)
            });
            let number = found
                .ok_or_else(|| CaError::BadRequest(format!("there is no certificate {serial}")))?;
            let id = GenerationId { ca, number };
            self.publish_list(Some(&caller), &id, Some((serial, reason))).await
        })
    }
}

fn kind(order: &CertificateOrder) -> &'static str {
    if order.request.is_some() { "signed" } else { "kept" }
}

/// Proposes a command for a caller, or for the cluster itself. Returns its log index.
pub(crate) async fn submit(
    node: &RunningNode,
    caller: Option<&CaCaller>,
    command: CaCommand,
) -> Result<u64, CaError> {
    let command = Command::ServiceCa(command);
    let (actor, client_ip, groups) = match caller {
        None => (Actor::Node, String::new(), Vec::new()),
        Some(caller) => {
            (Actor::Role(caller.role.clone()), caller.client_ip.clone(), caller.groups.clone())
        }
    };
    let command = if groups.is_empty() {
        command
    } else {
        Command::AsMember { groups, command: Box::new(command) }
    };
    match propose_at(&node.core.raft, &node.core.state, actor, client_ip, command).await {
        Ok((index, _)) => Ok(index),
        Err(ProposalFailure::Rejected(rejection)) => Err(CaError::Rejected(rejection)),
        Err(ProposalFailure::Failed(failure)) if failure.exit == Exit::Refused => {
            Err(CaError::Unavailable("this node is read-only: ask a voter".to_owned()))
        }
        Err(ProposalFailure::Failed(failure)) => Err(CaError::Unavailable(failure.message)),
    }
}

pub(super) async fn wait_applied(node: &RunningNode, index: u64) -> Result<(), CaError> {
    let waited = node.core.raft.wait_applied(index, PUBLISH_MAX).await;
    waited.map(drop).map_err(|error| CaError::Unavailable(error.to_string()))
}

/// Certificates are valid from a little earlier, for clocks that are behind.
pub(super) fn backdating(ttl: Duration) -> Duration {
    let usual = Duration::from_mins(1).max(ttl / 20).min(Duration::from_hours(1));
    usual.min(ttl / 4)
}

pub(super) fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

pub(super) fn is_rsa(public_key: &[u8]) -> bool {
    use x509_parser::prelude::FromDer as _;
    let parsed = x509_parser::x509::SubjectPublicKeyInfo::from_der(public_key);
    parsed.is_ok_and(|(_, key)| matches!(key.parsed(), Ok(PublicKey::RSA(_))))
}

/// Seals the key of a certificate, and chooses when it is renewed: between 60 and 90 % of its life, so
/// that not all services come at once.
fn keep(
    node: &RunningNode,
    context: &CaContext,
    order: &CertificateOrder,
    key: &NewKey,
    (not_before, not_after): (Timestamp, Timestamp),
) -> Result<KeptKey, CaError> {
    let leaf = conclave_domain::service_ca::records::LeafId {
        ca: context.id().clone(),
        profile: order.profile.clone(),
    };
    let pem = pem_text("EC PRIVATE KEY", &key.private_der);
    let key = Secret::new(pem.as_bytes().to_vec());
    let key = vault_of(node)?.seal_labelled(&leaf.key_label(), &key).map_err(failed)?;
    let mut chance = [0; 2];
    aws_lc_rs::rand::fill(&mut chance).map_err(|_| failed("the system has no randomness"))?;
    let life = not_after.0 - not_before.0;
    let chance = i64::from(u16::from_be_bytes(chance));
    let renew_at = Timestamp(not_before.0 + life / 10 * 6 + life / 10 * 3 * chance / 65_535);
    Ok(KeptKey { key, renew_at, replaces: order.replaces })
}

fn check_provider_state(context: &CaContext, sent: Option<&Value>) -> Result<(), CaError> {
    let Some(sent) = sent.filter(|sent| !sent.is_null() && **sent != Value::Object(Map::new()))
    else {
        return Ok(());
    };
    let stored: Value = serde_json::from_str(&context.provider_state).unwrap_or_default();
    if *sent == stored {
        return Ok(());
    }
    let text = "Provider State is read-only. It must be omitted or identical to the current value";
    Err(CaError::BadRequest(text.to_owned()))
}

/// Whether the new settings need another root, and that root.
async fn plan(
    node: &RunningNode,
    context: &CaContext,
    provider: &str,
    settings: &Map<String, Value>,
    parsed: &CaSettings,
) -> Result<RootChange, CaError> {
    let now = SystemClock.now();
    let domain = &context.trust_domain;
    if provider == VAULT {
        let vault = VaultProvider::new(settings, &node.config().connect.files)?;
        let known = &context.material;
        let ca = vault.prepare(&node.app, domain, parsed, &known.intermediate_pem, now).await?;
        if context.provider == VAULT && known.root_pem == ca.root_pem {
            if parsed.key != context.settings.key {
                return Err(failed(
                    "new configuration is incompatible with previous configuration: cannot update \
                     the PrivateKeyType field without changing RootPKIPath",
                ));
            }
            if known.intermediate_pem == ca.intermediate_pem {
                return Ok(RootChange::Keep);
            }
        }
        return Ok(RootChange::Replace(Box::new(NewMaterial {
            root_pem: ca.root_pem,
            intermediate_pem: ca.intermediate_pem,
            key_pem: Zeroizing::default(),
            not_after: ca.not_after,
        })));
    }
    let key = secret(settings, "PrivateKey");
    let root = text(settings, "RootCert");
    let Some(key) = key else {
        if !root.is_empty() {
            return Err(failed(
                "error configuring provider: must provide a private key when providing a root cert",
            ));
        }
        let was_generated = context.provider == BUILT_IN
            && secret(&context.raw, "PrivateKey").is_none()
            && context.settings.key == parsed.key;
        if was_generated {
            return Ok(RootChange::Keep);
        }
        let root = root::generate(domain, parsed, None, now)?;
        return Ok(RootChange::Replace(Box::new(root.into())));
    };
    let is_known = |name: &str| settings.get(name) == context.raw.get(name);
    let has_same_key = context.provider == BUILT_IN && is_known("PrivateKey");
    if root.is_empty() {
        if has_same_key && context.raw.get("RootCert").is_none() {
            return Ok(RootChange::Keep);
        }
        let root = root::generate(domain, parsed, Some(&key), now)?;
        return Ok(RootChange::Replace(Box::new(root.into())));
    }
    if has_same_key && is_known("RootCert") {
        return Ok(RootChange::Keep);
    }
    let root = root::check(&root, &key, domain, parsed, now)?;
    Ok(RootChange::Replace(Box::new(root.into())))
}

/// Certificates that lead from the present root, and from those before it, to the new one.
async fn cross_sign(
    node: &RunningNode,
    context: &CaContext,
    root_pem: &str,
) -> Result<Vec<CrossCertificate>, CaError> {
    if context.settings.never_cross_signs || flag(&context.raw, "DisableCrossSigning") {
        return Err(failed(
            "The current CA Provider does not support cross-signing. You can try again with \
             ForceWithoutCrossSigningSet but this may cause disruption - see documentation for more.",
        ));
    }
    let now = SystemClock.now();
    let is_same_root = first_certificate(root_pem)?.contents
        == first_certificate(&context.material.root_pem)?.contents;
    let mut all = Vec::new();
    if !is_same_root {
        let (pem, not_after) = match &context.backend {
            Backend::Key(signer) => {
                let leaf_ttl = context.settings.leaf_ttl;
                let (der, not_after) = signer.cross_sign(root_pem, leaf_ttl, now)?;
                (certificate_pem(&der), not_after)
            }
            Backend::Vault(provider) => provider.cross_sign(&node.app, root_pem).await?,
        };
        all.push(CrossCertificate { pem, not_after });
    }
    let before = context.material.cross_certificates.iter();
    all.extend(before.filter(|cross| now < cross.not_after).cloned());
    all.truncate(CROSS_CERTIFICATES_MAX);
    Ok(all)
}

fn ca_config(
    vault: &Vault,
    ca: &CaId,
    provider: &str,
    settings: &Map<String, Value>,
    force: bool,
) -> Result<CaConfig, CaError> {
    let all = Secret::new(serde_json::to_vec(settings).map_err(failed)?);
    Ok(CaConfig {
        provider: provider.to_owned(),
        settings: Value::Object(redacted(settings)).to_string(),
        sealed_settings: vault.seal_labelled(&ca.settings_label(), &all).map_err(failed)?,
        provider_state: String::new(),
        force_without_cross_signing: force,
    })
}

/// Publishes a new generation, and waits until it is trusted everywhere.
async fn publish(
    node: &Arc<RunningNode>,
    caller: Option<&CaCaller>,
    ca: &CaId,
    provider: &str,
    new: NewMaterial,
    cross_certificates: Vec<CrossCertificate>,
) -> Result<GenerationId, CaError> {
    let newest = node.core.state.read(|view| {
        let generations = view.state.service_cas().generations(ca);
        generations.map(|(number, _)| number).last().unwrap_or_default()
    });
    let id = GenerationId { ca: ca.clone(), number: newest + 1 };
    let key = if new.key_pem.is_empty() {
        Sealed(Vec::new())
    } else {
        let key = Secret::new(new.key_pem.as_bytes().to_vec());
        vault_of(node)?.seal_labelled(&id.key_label(), &key).map_err(failed)?
    };
    let material = SigningMaterial {
        provider: provider.to_owned(),
        root_pem: new.root_pem,
        intermediate_pem: new.intermediate_pem,
        cross_certificates,
        key,
        not_after: new.not_after,
    };
    let command = CaCommand::PublishGeneration { id: id.clone(), material };
    let index = match submit(node, caller, command).await {
        Err(CaError::Rejected(Rejection::Stale { .. })) => {
            return Err(failed("CA is already in state \"RECONFIGURING\""));
        }
        result => result?,
    };
    // Nobody trusts anything yet when the CA is created.
    if caller.is_some() || newest > 0 {
        wait_until_trusted(node, index).await;
    }
    Ok(id)
}

/// Waits until every member that answers has applied an entry, and clients could fetch what it changed.
async fn wait_until_trusted(node: &RunningNode, index: u64) {
    let deadline = Instant::now() + PUBLISH_MAX;
    let members = node.core.raft.members();
    let own = node.identity.node_id;
    let others = members.members.keys().copied().filter(|id| *id != own);
    let waits = others.map(|id| async move {
        while applied_by(node, id).await.is_some_and(|applied| applied < index) {
            sleep(Duration::from_millis(20)).await;
        }
    });
    let all = async {
        let _applied = node.core.raft.wait_applied(index, PUBLISH_MAX).await;
        join_all(waits).await;
    };
    let _all_or_late = timeout_at(deadline, all).await;
    sleep(FETCH_TIME).await;
}

/// Whether all members have applied an entry.
pub(crate) async fn applied_by_all(node: &RunningNode, index: u64) -> bool {
    let members = node.core.raft.members();
    let own = node.identity.node_id;
    let others = members.members.keys().copied().filter(|id| *id != own);
    let applied = join_all(others.map(|id| applied_by(node, id))).await;
    node.core.state.applied_index() >= index
        && applied.iter().all(|applied| applied.is_some_and(|applied| applied >= index))
}

/// The last entry that a member has applied; `None` if it does not answer.
async fn applied_by(node: &RunningNode, id: u64) -> Option<u64> {
    let answer = node.core.raft.call(id, SERVICE_HEALTH, Vec::new(), Duration::from_secs(1)).await;
    let health = NodeHealth::decode(&answer.ok()?)?;
    let document: Value = serde_json::from_slice(&health.document).ok()?;
    document["raft"]["applied_index"].as_u64()
}
