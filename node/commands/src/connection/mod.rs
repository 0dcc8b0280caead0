//! How the operator's commands reach a node: by its admin socket if there is a configuration, otherwise by HTTPS. Both
//! take the same operations, so a command does not know which one it uses.

pub mod config_arg;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use conclave_admin::client;
use conclave_api_types::audit::ChainPage;
use conclave_api_types::filters::{AuditFilter, HistoryFilter};
use conclave_client::api::parse_response;
use conclave_client::routes::operator::{AUDIT, OperationRequest, Operator};
use conclave_client::terminal::progress::while_waiting;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_operations::results::{AdminStatus, HistoryPage};
use conclave_operations::socket::to_bytes;
use conclave_operations::{GetStatus, Operation, Privilege, SearchAudit, SearchHistory, find};

use self::config_arg::{ConfigArg, LOCAL_ONLY};

pub(super) const CLUSTER_HELP: &str = "\
With --config or CONCLAVE_CONFIG, this command uses the node's admin socket. Otherwise, it uses HTTPS with
your saved login and requires the read privilege on webservice:conjur/cluster.";

/// The help of a command that changes the cluster.
pub const OPERATE_HELP: &str = "\
With --config or CONCLAVE_CONFIG, this command uses the node's admin socket. Otherwise, it uses HTTPS with
your saved login, requires the update privilege on webservice:conjur/cluster, and is allowed only for the
accounts in api.operator_accounts.";

pub(super) const AUDIT_HELP: &str = "\
With --config or CONCLAVE_CONFIG, this command uses the node's admin socket and shows all records.
Otherwise, it uses HTTPS with your saved login, requires the read privilege on webservice:conjur/audit,
and shows only the records of your account.";

/// The shortest time between two checks for new audit records.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(500);

/// The options of a command whose result depends on the node.
#[derive(Debug, Args)]
pub struct NodeArg {
    #[command(flatten)]
    /// The node, if the command runs on one.
    pub config: ConfigArg,
    /// Name or ID of the member on which to run the command, over HTTPS.
    #[arg(long, value_name = "MEMBER", conflicts_with = "config")]
    node: Option<String>,
}

impl NodeArg {
    /// Whether the command uses HTTPS.
    pub fn is_remote(&self) -> bool {
        self.node.is_some() || self.config.path().is_none()
    }

    /// Connects to the node.
    pub async fn connect(&self) -> Result<Connection, Failure> {
        match &self.node {
            Some(node) => Connection::https(Some(node.clone())).await,
            None => Connection::open(&self.config).await,
        }
    }
}

/// Sends one operation.
pub(super) async fn send<O: Operation>(
    config: &ConfigArg,
    request: &O,
) -> Result<O::Response, Failure> {
    if O::SPEC.route.is_none() {
        return Connection::Socket(config.data_directory()?).send(request).await;
    }
    Connection::open(config).await?.send(request).await
}

/// The way to a node.
pub enum Connection {
    /// The data directory of the node.
    Socket(PathBuf),
    /// The login, and the member that must carry out the operations.
    Https(Box<Operator>, Option<String>),
}

impl Connection {
    /// Uses the admin socket if there is a configuration, and otherwise the saved login.
    pub async fn open(config: &ConfigArg) -> Result<Self, Failure> {
        if config.path().is_some() {
            return Ok(Self::Socket(config.data_directory()?));
        }
        Self::https(None).await
    }

    async fn https(node: Option<String>) -> Result<Self, Failure> {
        let operator = Operator::open().await.map_err(|failure| {
            let hint = if node.is_some() {
                "--node always uses HTTPS. To use the admin socket, run the command on that member \
                 with --config FILE instead of --node."
            } else {
                "To use a node's admin socket instead of HTTPS, pass --config FILE or set \
                 CONCLAVE_CONFIG."
            };
            Failure::with_text(failure.exit, &Text::document(&failure.message).then(hint))
        })?;
        Ok(Self::Https(Box::new(operator), node))
    }

    /// Sends all further operations over HTTPS to this member.
    pub(super) fn stay_on(&mut self, member: &str) {
        if let Self::Https(_, node) = self {
            *node = Some(member.to_owned());
        }
    }

    /// Sends one operation.
    pub async fn send<O: Operation>(&mut self, request: &O) -> Result<O::Response, Failure> {
        while_waiting("Waiting for the node", Box::pin(self.exchange(request))).await
    }

    async fn exchange<O: Operation>(&mut self, request: &O) -> Result<O::Response, Failure> {
        let (operator, node) = match self {
            Self::Socket(data) => return client::send(data, request).await,
            Self::Https(operator, node) => (operator, node.as_deref()),
        };
        let (entry, route) = find(O::SPEC.name)
            .zip(O::SPEC.route)
            .ok_or_else(|| Failure::new(Exit::Configuration, LOCAL_ONLY))?;
        if O::SPEC.needs_node && node.is_none() {
            let text = "this command applies to one node; specify it with --node MEMBER, or run the command on that node with --config FILE";
            return Err(Failure::new(Exit::Usage, text));
        }
        let body = to_bytes(request).context(Exit::Failed, "cannot encode the request")?;
        let request = OperationRequest {
            path: route.path,
            node,
            body: (!entry.is_get()).then_some(body),
            deadline: O::SPEC.deadline,
            is_read: route.privilege == Privilege::Read,
            is_repeatable: O::SPEC.is_repeatable || route.privilege != Privilege::Operate,
        };
        parse_response(&operator.operate(request).await?)
    }

    /// The status of the node and its cluster.
    pub async fn status(&mut self) -> Result<AdminStatus, Failure> {
        self.send(&GetStatus {}).await
    }

    pub(super) async fn history(&mut self, filter: &HistoryFilter) -> Result<HistoryPage, Failure> {
        match self {
            Self::Socket(_) => self.exchange(&SearchHistory { filter: filter.clone() }).await,
            Self::Https(operator, _) => operator.get(AUDIT, "/history", filter).await,
        }
    }

    pub(super) async fn audit(&mut self, filter: &AuditFilter) -> Result<ChainPage, Failure> {
        match self {
            Self::Socket(_) => self.exchange(&SearchAudit { filter: filter.clone() }).await,
            Self::Https(operator, _) => operator.get(AUDIT, "/audit/records", filter).await,
        }
    }

    /// Returns when there may be new audit records.
    pub(super) async fn wait_for_audit_records(&mut self) -> Result<(), Failure> {
        loop {
            tokio::time::sleep(FOLLOW_INTERVAL).await;
            let Self::Https(operator, _) = self else { return Ok(()) };
            if operator.wait_for_audit_records().await? {
                return Ok(());
            }
        }
    }
}
