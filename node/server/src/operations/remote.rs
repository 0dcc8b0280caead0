//! Carries out the operations that arrive over HTTPS: on this node, or on the member that the caller has named, which
//! a load balancer may not let the caller reach.

use std::sync::{Arc, Weak};

use conclave_api_core::ports::{OperationCall, RemoteCaller};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::records::MemberRole;
use conclave_operations::socket::{Bytes, to_bytes};
use conclave_operations::{Privilege, find};
use conclave_raft::{CallError, PeerIdentity, PeerKind, Service, ServiceError};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::call::{Call, Caller};
use super::dispatch::run_named;
use super::members::find_member;
use crate::admin::refusal::{from_failure, into_failure};
use crate::cluster::peer_service::SERVICE_OPERATE;
use crate::running_node::RunningNode;

/// The first byte of a response to a forwarded operation. JSON follows.
const DONE: u8 = 0;
const REFUSED: u8 = 1;

/// The first line of a forwarded operation. The request follows.
#[derive(Serialize, Deserialize)]
struct Header {
    name: String,
    caller: RemoteCaller,
}

pub(super) async fn operate(node: &RunningNode, call: OperationCall) -> Result<Bytes, Failure> {
    let OperationCall { name, body, node: target, caller } = call;
    let header = Header { name: name.to_owned(), caller };
    let Some(target) = target else { return run(node, header, &body).await };
    match find_member(node, &target)? {
        id if id == node.identity.node_id => run(node, header, &body).await,
        id => forward(node, (id, &target), &header, &body).await,
    }
}

async fn run(node: &RunningNode, header: Header, body: &[u8]) -> Result<Bytes, Failure> {
    run_named(&mut Call::new(node, &Caller::Remote(header.caller)), &header.name, body).await
}

async fn forward(
    node: &RunningNode,
    (id, member): (u64, &str),
    header: &Header,
    body: &[u8],
) -> Result<Bytes, Failure> {
    const INVALID: &str = "cannot forward the operation";
    let deadline = find(&header.name).map_or_default(|entry| entry.spec.deadline);
    let message = [&to_bytes(header).context(Exit::Failed, INVALID)?, &b"\n"[..], body].concat();
    let response = match node.core.raft.call(id, SERVICE_OPERATE, message, deadline).await {
        Err(CallError::Refused { reason, .. }) if reason.starts_with("no service") => {
            let text = format!(
                "{member} runs a version that accepts operations only on its admin socket; run the command there with --config"
            );
            return Err(Failure::new(Exit::Refused, text));
        }
        response => response.context(Exit::Unavailable, format_args!("cannot reach {member}"))?,
    };
    match response.split_first() {
        Some((&DONE, body)) => Ok(Zeroizing::new(body.to_vec())),
        refused => {
            let refusal = serde_json::from_slice(refused.map_or(&[], |(_, body)| body));
            Err(into_failure(&refusal.context(Exit::Failed, INVALID)?))
        }
    }
}

/// Lets voters forward operations to this node.
pub(crate) fn install(node: &Arc<RunningNode>) {
    node.core.peer_service.serve(SERVICE_OPERATE, Arc::new(Forwarded(Arc::downgrade(node))));
}

struct Forwarded(Weak<RunningNode>);

impl Service for Forwarded {
    fn call(
        &self,
        from: PeerIdentity,
        _kind: u8,
        body: Vec<u8>,
    ) -> BoxFuture<'_, Result<Vec<u8>, ServiceError>> {
        Box::pin(async move {
            let node =
                self.0.upgrade().ok_or_else(|| ServiceError("this node is stopping".to_owned()))?;
            let (status, body) = match receive(&node, from, &Zeroizing::new(body)).await {
                Ok(response) => (DONE, response),
                Err(failure) => {
                    let refusal = to_bytes(&from_failure(failure));
                    (REFUSED, refusal.map_err(|error| ServiceError(error.to_string()))?)
                }
            };
            Ok([&[status][..], &body].concat())
        })
    }
}

/// The sender has checked the caller's privileges. Whether its account may operate this node is for this node to say.
async fn receive(node: &RunningNode, from: PeerIdentity, message: &[u8]) -> Result<Bytes, Failure> {
    let is_voter = |id| {
        let role = node.core.state.read(|view| Some(view.state.cluster_members().get(&id)?.role));
        role == Some(MemberRole::Voter) && !from.follower_certificate
    };
    if !matches!(from.who, PeerKind::Member(id) if is_voter(id)) {
        let text =
            "a follower cannot pass an operation to another member; send the request to a voter";
        return Err(Failure::new(Exit::Refused, text));
    }
    let (header, body) =
        message.split_at(message.iter().position(|byte| *byte == b'\n').unwrap_or(0));
    let header: Header = serde_json::from_slice(header).context(Exit::Usage, "invalid request")?;
    let (account, name) = (header.caller.role.account(), &node.identity.name);
    let route = find(&header.name).and_then(|entry| entry.spec.route).ok_or_else(|| {
        Failure::new(
            Exit::Refused,
            format!("{name} does not offer the operation {}; upgrade it", header.name),
        )
    })?;
    if route.privilege != Privilege::Read && !node.config().api.operator_accounts.contains(account)
    {
        let text = format!(
            "account {account} is not allowed to operate {name} over HTTPS; add it to \
             api.operator_accounts in that member's configuration file"
        );
        return Err(Failure::new(Exit::Forbidden, text));
    }
    run(node, header, body).await
}
