//! Carries out what the HTTP API asks of service CAs.

use std::sync::{Arc, Weak};
use std::time::Duration;

use conclave_api_core::pki::port::{
    CaCaller, CaError, CertificateIssuer, ConfigurationOrder, IssueOrder, IssueResult, KeySource,
    TokenOrder,
};
use conclave_domain::model::pki::certificate_command::CertificateCommand;
use conclave_domain::model::pki::records::{CaId, CertificateId};
use conclave_domain::types::id::ResourceId;
use conclave_x509::{Certificate, PrivateKey};
use futures::future::BoxFuture;
use metrics::counter;
use tokio::time::{Instant, sleep};

use super::authority::Authorities;
use super::cluster::{of_declared, submit};
use super::declared::keys::DeclaredCas;
use super::declared::{outside, tokens};
use super::error::is_stale;
use super::generation::generate_key;
use super::issuing::{INTERMEDIATE_CHANGING, Signed, Signing, Terms};
use super::mesh::change::Mesh;
use super::revocation;
use crate::metrics::{CA_ISSUED, CA_REFUSED};
use crate::port::Node;

/// How long a request is repeated. Clients of Vault would wait an hour after an error.
const RETRY_MAX: Duration = Duration::from_secs(20);
/// The first pause before another attempt; it doubles.
const PAUSE_FIRST: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The service CAs of this node's cluster.
pub struct CaService {
    node: Weak<Node>,
    authorities: Arc<Authorities>,
    pub(crate) mesh: Arc<Mesh>,
    pub(crate) declared: DeclaredCas,
}

impl CaService {
    /// The CAs on a node. They do not keep the node alive.
    pub fn new(node: Weak<Node>) -> Arc<Self> {
        let authorities = Arc::<Authorities>::default();
        let declared = DeclaredCas::new(Arc::clone(&authorities));
        Arc::new(Self { node, authorities, mesh: Arc::default(), declared })
    }

    fn node(&self) -> Result<Arc<Node>, CaError> {
        self.node.upgrade().ok_or_else(|| CaError::Unavailable("this node is stopping".to_owned()))
    }

    /// Checks that clients would accept the certificates of a CA.
    pub(crate) fn check(&self, node: &Node, ca: &CaId) -> Result<(), CaError> {
        self.authorities.get(node, ca, node.now()).map(drop)
    }

    async fn issue_with_retries(
        &self,
        caller: &CaCaller,
        order: &IssueOrder,
    ) -> Result<IssueResult, CaError> {
        let node = self.node()?;
        let _turn = if order.ca.is_mesh() {
            self.mesh.wait_for_turn(&*node, &order.ca).await?
        } else {
            None
        };
        let key = match order.key {
            KeySource::New(kind) => Some(generate_key(kind).await?),
            KeySource::Client(_) => None,
        };
        // Someone else may have renewed a stored leaf of the mesh, so its route must look again.
        let is_stored = order.ca.is_mesh() && key.is_some();
        let may_retry =
            |error: &CaError| is_transient(&order.ca, error) && !(is_stored && is_stale(error));
        retry(may_retry, || self.issue_once(&*node, caller, order, key.as_ref())).await
    }

    async fn issue_once(
        &self,
        node: &Node,
        caller: &CaCaller,
        order: &IssueOrder,
        key: Option<&Arc<PrivateKey>>,
    ) -> Result<IssueResult, CaError> {
        let (config, settings);
        let terms = if order.ca.is_mesh() {
            config = self.mesh.config(node, &order.ca)?;
            Terms::Mesh(&config)
        } else {
            settings = self.declared.prepare_to_issue(node, &order.ca).await?;
            Terms::Declared { public_url: settings.public_url.as_deref() }
        };
        let authority = self.authorities.get(node, &order.ca, node.now())?;
        let signing =
            Signing { node, authority: &authority, terms, order, new_key: key.map(AsRef::as_ref) };
        let signed = signing.sign().await?;
        let index = submit(node, Some(caller), signing.command(&signed)?).await?;
        let (Signed { id, certificate, .. }, material) =
            (signed, authority.generation.material.clone());
        Ok(IssueResult {
            index,
            serial: id.serial,
            certificate,
            material,
            chain: Arc::clone(&authority.chain),
            private_key: key.cloned(),
        })
    }
}

/// Whether a request is worth repeating. The mesh does not wait for a leader or a Vault, because its clients
/// keep their certificates and ask again.
fn is_transient(ca: &CaId, error: &CaError) -> bool {
    is_stale(error)
        || matches!(error, CaError::Unavailable(reason) if !ca.is_mesh() || reason == INTERMEDIATE_CHANGING)
}

async fn retry<T, F: Future<Output = Result<T, CaError>>>(
    may_retry: impl Fn(&CaError) -> bool,
    attempt: impl Fn() -> F,
) -> Result<T, CaError> {
    let (deadline, mut pause) = (Instant::now() + RETRY_MAX, PAUSE_FIRST);
    loop {
        match attempt().await {
            Err(error) if may_retry(&error) && Instant::now() + pause < deadline => {
                sleep(pause).await;
            }
            Err(error) if may_retry(&error) && is_stale(&error) => {
                return Err(CaError::Unavailable(
                    "the CA or its policy changed repeatedly during the request; try again"
                        .to_owned(),
                ));
            }
            result => return result,
        }
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

impl CertificateIssuer for CaService {
    fn issue(
        &self,
        caller: CaCaller,
        order: IssueOrder,
    ) -> BoxFuture<'_, Result<IssueResult, CaError>> {
        Box::pin(async move {
            let result = self.issue_with_retries(&caller, &order).await;
            let kind = match (order.protocol, &order.key) {
                (Some(protocol), _) => protocol.name(),
                (None, KeySource::Client(_)) => "signed",
                (None, KeySource::New(_)) => "kept",
            };
            match &result {
                Ok(_) => counter!(CA_ISSUED, "kind" => kind).increment(1),
                Err(error) if is_stale(error) => {}
                Err(_) => counter!(CA_REFUSED, "kind" => kind).increment(1),
            }
            result
        })
    }

    fn configure(
        &self,
        caller: CaCaller,
        order: ConfigurationOrder,
    ) -> BoxFuture<'_, Result<(), CaError>> {
        Box::pin(async move { self.mesh.configure(&*self.node()?, &caller, order).await })
    }

    fn revoke(
        &self,
        caller: Option<CaCaller>,
        id: CertificateId,
        shown: Option<Certificate>,
        reason: u8,
    ) -> BoxFuture<'_, Result<(), CaError>> {
        Box::pin(async move {
            let node = self.node()?;
            let attempt =
                || revocation::revoke(&*node, caller.as_ref(), &id, shown.as_ref(), reason);
            retry(|error| is_transient(&id.ca, error), attempt).await?;
            if id.ca.is_mesh() {
                self.mesh.revoke_in_vault(&*node, &id, &revocation::stored(&*node, &id)?).await?;
            }
            Ok(())
        })
    }

    fn rotate(&self, caller: CaCaller, ca: CaId) -> BoxFuture<'_, Result<(), CaError>> {
        Box::pin(async move {
            let node = self.node()?;
            if ca.is_mesh() {
                self.mesh.replace_root(&*node, Some(&caller), &ca).await
            } else {
                self.declared.rotate(&*node, &caller, &ca).await
            }
        })
    }

    fn signing_request(
        &self,
        caller: CaCaller,
        ca: CaId,
    ) -> BoxFuture<'_, Result<String, CaError>> {
        Box::pin(async move { outside::signing_request(&*self.node()?, &caller, &ca).await })
    }

    fn import_chain(
        &self,
        caller: CaCaller,
        ca: CaId,
        chain: Vec<Certificate>,
    ) -> BoxFuture<'_, Result<(), CaError>> {
        Box::pin(async move { self.declared.import(&*self.node()?, &caller, &ca, &chain).await })
    }

    fn sign_token(&self, order: TokenOrder) -> BoxFuture<'_, Result<String, CaError>> {
        Box::pin(async move {
            let node = self.node()?;
            let attempt = || async {
                if !tokens::has_key(&*node, &order.ca) {
                    self.declared.ensure_key(&*node, &order.ca).await?;
                    tokens::add_key(&*node, &order.ca, 1, node.now()).await?;
                }
                tokens::sign(&*node, &order, node.now())
            };
            retry(|error| is_transient(&order.ca, error), attempt).await
        })
    }

    fn renew(&self, caller: CaCaller, policy: ResourceId) -> BoxFuture<'_, Result<(), CaError>> {
        Box::pin(async move {
            let command = of_declared(CertificateCommand::RenewDeclaration { policy });
            submit(&*self.node()?, Some(&caller), command).await.map(drop)
        })
    }
}
