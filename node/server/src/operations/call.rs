//! One operation in progress: its node, its caller and its audit record.

use conclave_api_core::audit::Record;
use conclave_api_core::ports::RemoteCaller;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::Change;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::types::id::AccountName;
use conclave_operations::{Description, Operation};
use conclave_storage::backup::BackupWriter;

use super::change::CHANGE_DEADLINE;
use crate::admin::socket::LocalUser;
use crate::audit::events::{self, ClusterAuditEvent};
use crate::running_node::RunningNode;

/// The response of an operation, or why there is none.
pub(super) type Outcome<O> = Result<<O as Operation>::Response, Failure>;

/// Carries out an operation. Its caller has been authorized, and its audit record is written afterward.
pub(crate) trait Perform: Operation {
    fn perform(self, call: &mut Call<'_>) -> impl Future<Output = Outcome<Self>> + Send;
}

/// Who has asked for an operation.
#[derive(Debug, Clone)]
pub(crate) enum Caller {
    /// A process on this machine, through the admin socket.
    Socket(LocalUser),
    /// A process on this machine, with a signal.
    Signal,
    /// A role, over HTTPS.
    Remote(RemoteCaller),
}

pub(crate) struct Call<'a> {
    pub(super) node: &'a RunningNode,
    pub(super) caller: &'a Caller,
    /// `None` for an operation that changes nothing.
    description: Option<Description>,
    is_recorded: bool,
    /// The data that follows the response.
    pub(super) backup: Option<BackupWriter>,
}

impl<'a> Call<'a> {
    pub(super) fn new(node: &'a RunningNode, caller: &'a Caller) -> Self {
        Self { node, caller, description: None, is_recorded: false, backup: None }
    }

    /// Carries out an operation, and records its outcome if it changes anything.
    pub(super) async fn run<O: Perform>(&mut self, request: O) -> Outcome<O> {
        self.description = request.describe();
        let outcome = request.perform(self).await;
        let error = outcome.as_ref().err();
        if let Some(description) = self.description.take()
            && (error.is_some() || !self.is_recorded)
        {
            let record = self.record_of(description, error);
            events::log(&record);
            self.node.core.control.audit(&[record]).await;
        }
        outcome
    }

    pub(super) fn remote(&self) -> Option<&'a RemoteCaller> {
        if let Caller::Remote(remote) = self.caller { Some(remote) } else { None }
    }

    /// The only account of which the caller may learn anything; `None` if it may audit all accounts.
    pub(super) fn only_account(&self) -> Option<&'a AccountName> {
        let RemoteCaller { role, may_audit, .. } = self.remote()?;
        let is_operator = self.node.config().api.operator_accounts.contains(role.account());
        (!is_operator || !may_audit).then_some(role.account())
    }

    /// Adds a subject to the audit record.
    pub(super) fn note(&mut self, name: &'static str, value: impl Into<String>) {
        self.description = self.description.take().map(|description| description.with(name, value));
    }

    /// Replaces the sentence of the audit record, once more is known.
    pub(super) fn describe(&mut self, action: String) {
        self.description = self.description.take().map(|known| Description { action, ..known });
    }

    /// Records an operation that has no audit record of its own.
    pub(super) fn audit_as(&mut self, description: Description) {
        self.description = Some(description);
    }

    /// Commits a command together with the audit record, and waits until this node has applied it.
    pub(super) async fn commit(&mut self, command: Command) -> Result<(), Failure> {
        self.commit_part(command, |description| description).await?;
        self.is_recorded = true;
        Ok(())
    }

    /// As [`Self::commit`], for one of several commands, each with a record of its own.
    pub(super) async fn commit_part(
        &self,
        command: Command,
        adapt: impl FnOnce(Description) -> Description,
    ) -> Result<(), Failure> {
        let unaudited =
            || Failure::new(Exit::Fault, "an operation without an audit description cannot commit");
        let record = self.record_of(adapt(self.description.clone().ok_or_else(unaudited)?), None);
        let removes_self = matches!(command, Command::RemoveMemberNode { node } if node == self.node.identity.node_id);
        let client_ip = self.remote().map_or_default(|remote| remote.client_ip.clone());
        let change = Change::from(command).by(Actor::Node, client_ip);
        let (index, _) =
            self.node.core.control.commit(change.audited(vec![record.clone()])).await?;
        events::log(&record);
        // A removed member gets no more entries.
        if removes_self {
            return Ok(());
        }
        let applied = self.node.core.raft.wait_applied(index, CHANGE_DEADLINE).await;
        applied.map(drop).context(
            Exit::Unavailable,
            "the change is committed, but has not reached this node yet",
        )
    }

    /// Writes the audit record now, for an operation that must not proceed without it.
    pub(super) async fn record_first(&mut self) -> Result<(), Failure> {
        self.spool(self.description.clone()).await?;
        self.is_recorded = true;
        Ok(())
    }

    /// Writes an additional record now, for an operation that the end of the process could interrupt.
    pub(super) async fn record_start(&self, action: String) -> Result<(), Failure> {
        self.spool(self.description.clone().map(|known| Description { action, ..known })).await
    }

    async fn spool(&self, description: Option<Description>) -> Result<(), Failure> {
        let records = Vec::from_iter(description.map(|known| self.record_of(known, None)));
        self.node.spool.append(&records).await.context(Exit::Unavailable, "audit record")?;
        Ok(())
    }

    fn record_of(&self, mut description: Description, error: Option<&Failure>) -> Record {
        if let Caller::Socket(LocalUser { uid, login_uid }) = self.caller {
            let login_uid = login_uid.map_or_default(|uid| uid.to_string());
            description = description.with("uid", uid.to_string()).with("login-uid", login_uid);
        }
        let Description { operation, action, subject } = description;
        let user = self.remote().map(|remote| remote.role.to_string());
        let event = ClusterAuditEvent {
            operation,
            subject,
            client_ip: self.remote().map_or_default(|remote| remote.client_ip.clone()),
            message: format!("{} {action}", user.as_deref().unwrap_or("the operator")),
            error: error.map(|failure| failure.message.clone()),
        };
        let record = events::record_of(&self.node.core.control, event);
        let request_id =
            self.remote().map_or(record.request_id.clone(), |remote| remote.request_id.clone());
        Record { user, request_id, ..record }
    }
}
