//! The servers of a node that is sealed or repairs its data: HTTPS and health checks answer with that reason, and the
//! admin socket shows its status. A sealed node also accepts a passphrase or recovery shares there.
//!
//! The key of the node's certificate is sealed too, so HTTPS uses a temporary self-signed one.
//! Clients refuse it like a closed port, but load balancers that do not verify certificates can
//! read the status.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use conclave_api::{SealedReason, ServerTls, sealed_router, serve, serve_plain};
use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::types::time::Clock;
use conclave_operations::results::{AdminStatus, Done, ShareProgress};
use conclave_operations::socket::{Bytes, to_bytes};
use conclave_operations::{GetStatus, Operation, PrivateText, Unseal, UnsealWithShare};
use conclave_storage::seal::Secret;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::admin::health::{Health, Problem};
use crate::admin::socket::{Incoming, LocalUser, listen, reply};
use crate::cluster::diagnosis::{REPAIRING, SEALED};
use crate::cluster_ca::self_signed;
use crate::cluster_ca::tls::server_certificates;
use crate::config::Config;
use crate::data_dir::{NodeDir, NodeFile};
use crate::process::shutdown::wait_for_stop;

/// How long running requests may delay the unsealing.
const CLOSE_DEADLINE: Duration = Duration::from_secs(5);

/// What a person has entered, and where to send the result.
pub(super) struct Attempt {
    pub(super) input: Input,
    pub(super) user: LocalUser,
    pub(super) reply: oneshot::Sender<Result<ShareProgress, Failure>>,
}

pub(super) enum Input {
    Passphrase(Secret),
    Share(PrivateText),
}

/// The reason for operators, shared with the request handlers.
type Reason = Arc<ArcSwap<String>>;

/// The listeners of a sealed node. Dropping it closes them at once.
pub(super) struct SealedServer {
    public_reason: SealedReason,
    reason: Reason,
    stop: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

impl SealedServer {
    /// Binds the ports on which a sealed node reports its state. The one for CRLs stays closed.
    pub(super) async fn open(
        config: &Config,
        what: &str,
        reason: String,
        ask: mpsc::Sender<Attempt>,
    ) -> Result<Self, Failure> {
        Self::bind(config, sealed_message(what), reason, Some(ask)).await
    }

    /// As [`Self::open`], for a node that repairs the damage in `finding`.
    pub(super) async fn open_for_repair(config: &Config, finding: String) -> Result<Self, Failure> {
        Self::bind(config, REPAIRING.to_owned(), finding, None).await
    }

    /// Only a sealed node has `ask`.
    async fn bind(
        config: &Config,
        public_reason: String,
        reason: String,
        ask: Option<mpsc::Sender<Attempt>>,
    ) -> Result<Self, Failure> {
        let identity = NodeDir::new(&config.node.data)
            .read_identity(&config.node.name, config.edge.is_some())?;
        let public_reason: SealedReason = Arc::new(ArcSwap::from_pointee(public_reason));
        let reason: Reason = Arc::new(ArcSwap::from_pointee(reason));
        let (stop, stopped) = watch::channel(false);
        let mut tasks = JoinSet::new();
        let until = |stopped: &watch::Receiver<bool>| {
            let mut stopped = stopped.clone();
            async move { wait_for_stop(&mut stopped).await }
        };

        let listener = TcpListener::bind(config.api.listen)
            .await
            .context(Exit::Configuration, format_args!("api.listen {}", config.api.listen))?;
        let presented = self_signed(&config.node.name, SystemClock.now())
            .context(Exit::Fault, "certificate")?;
        let tls = ServerTls::new(server_certificates(&presented, &[])?, None);
        let tls = Arc::new(tls.context(Exit::Fault, "TLS for client connections")?);
        tls.set_proxy_protocol(config.api.proxy_protocol());
        tasks.spawn(serve(
            listener,
            tls,
            sealed_router(&public_reason, Arc::new(SystemClock)).into(),
            until(&stopped),
        ));
        if let Some(address) = config.api.health_listen {
            let listener = TcpListener::bind(address)
                .await
                .context(Exit::Configuration, format_args!("api.health_listen {address}"))?;
            tasks.spawn(serve_plain(
                listener,
                sealed_router(&public_reason, Arc::new(SystemClock)).into(),
                until(&stopped),
            ));
        }
        let (data, api_url) = (config.node.data.clone(), config.api.url.clone());
        let handler = {
            let reason = reason.clone();
            move |request: Incoming, mut write| {
                let mut status = status(&identity, &api_url, &reason.load());
                if ask.is_none() {
                    status = while_repairing(status, &reason.load());
                }
                let (sealed_reason, ask) = (reason.clone(), ask.clone());
                async move {
                    reply(
                        &mut write,
                        request.spec,
                        handle_request(&request, status, &sealed_reason, ask.as_ref()).await,
                    )
                    .await
                }
            }
        };
        tasks.spawn(async move {
            if let Err(failure) = listen(&data, stopped, handler).await {
                tracing::error!(error = %failure, "admin.socket");
            }
        });
        Ok(Self { public_reason, reason, stop, tasks })
    }

    /// Changes the reason why the node is sealed.
    pub(super) fn set_reason(&self, what: &str, reason: String) {
        if **self.reason.load() != reason {
            tracing::warn!(reason, "node.sealed");
        }
        self.public_reason.store(Arc::new(sealed_message(what)));
        self.reason.store(Arc::new(reason));
    }

    /// Closes all ports, so that the unsealed node can bind them.
    pub(super) async fn close(mut self) {
        self.stop.send_replace(true);
        let all = async { while self.tasks.join_next().await.is_some() {} };
        if timeout(CLOSE_DEADLINE, all).await.is_err() {
            self.tasks.shutdown().await;
        }
    }
}

fn sealed_message(what: &str) -> String {
    format!("{SEALED}: {what}")
}

async fn handle_request(
    request: &Incoming,
    status: AdminStatus,
    reason: &Reason,
    ask: Option<&mpsc::Sender<Attempt>>,
) -> Result<Bytes, Failure> {
    const UNENCODABLE: &str = "cannot encode the response";
    if request.spec.name == GetStatus::SPEC.name {
        return to_bytes(&status).context(Exit::Failed, UNENCODABLE);
    }
    let ask = ask.ok_or_else(|| Failure::new(Exit::Unavailable, REPAIRING))?;
    let is_share = request.spec.name == UnsealWithShare::SPEC.name;
    let input = if is_share {
        let UnsealWithShare { share } =
            serde_json::from_slice(&request.line).context(Exit::Usage, "invalid request")?;
        Input::Share(share)
    } else if request.spec.name == Unseal::SPEC.name {
        let Unseal { passphrase } =
            serde_json::from_slice(&request.line).context(Exit::Usage, "invalid request")?;
        Input::Passphrase(Secret::new(passphrase.expose().as_bytes().to_vec()))
    } else {
        return Err(Failure::new(Exit::Unavailable, sealed_message(&reason.load())));
    };
    let (reply, answered) = oneshot::channel();
    let unavailable =
        || Failure::new(Exit::Unavailable, "the node was just unsealed, or is stopping");
    ask.try_send(Attempt { input, user: request.user, reply }).map_err(|error| match error {
        mpsc::error::TrySendError::Full(_) => {
            Failure::new(Exit::Unavailable, "another unseal attempt is in progress; try again")
        }
        mpsc::error::TrySendError::Closed(_) => unavailable(),
    })?;
    let progress = answered.await.map_err(|_| unavailable())??;
    if is_share { to_bytes(&progress) } else { to_bytes(&Done {}) }
        .context(Exit::Failed, UNENCODABLE)
}

fn while_repairing(status: AdminStatus, finding: &str) -> AdminStatus {
    let problem = Problem::critical(
        "member-repairing",
        format!("This node is repairing damaged data: {finding}."),
        "The repair may need a copy from another voter. If it does not finish, check this node's \
         log, and that another voter is running and reachable.",
    );
    AdminStatus {
        part: "repairing".to_owned(),
        sealed: false,
        sealed_reason: None,
        health: Some(Health::of(vec![problem.on_member(&status.name)])),
        ..status
    }
}

fn status(identity: &NodeFile, api_url: &str, reason: &str) -> AdminStatus {
    AdminStatus {
        cluster_id: identity.cluster_id.clone(),
        rehearsal: identity.is_rehearsal(),
        node_id: identity.node_id,
        name: identity.name.clone(),
        part: "sealed".to_owned(),
        term: 0,
        leader: None,
        last_log: 0,
        committed: 0,
        applied: 0,
        snapshot: 0,
        age_ms: None,
        sealed: true,
        sealed_reason: Some(reason.to_owned()),
        log_fsyncs: 0,
        log_bytes_written: 0,
        pid: std::process::id(),
        api_url: api_url.to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        members: Vec::new(),
        rotations: Vec::new(),
        jobs: Vec::new(),
        expiring: Vec::new(),
        retention_lag_s: None,
        issuers: Vec::new(),
        draining: false,
        level: 0,
        level_max: 0,
        remove_dead_after_s: None,
        active_site: None,
        health: Some(Health::of(vec![Problem::sealed(reason)])),
        writes_refused: None,
        clients: Vec::new(),
        edges: Vec::new(),
    }
}
