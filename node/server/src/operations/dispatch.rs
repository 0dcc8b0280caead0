//! Finds the operation for a request, and serves the admin socket. Its requests need no further authentication: the
//! socket is in the data directory with mode 0600, so anyone who can open it could read the data as well.

use std::sync::Arc;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_operations::socket::{Bytes, to_bytes};
use conclave_operations::{Visitor, visit};
use futures::future::BoxFuture;
use tokio::sync::watch;

pub(crate) use super::call::Caller;
use super::call::{Call, Outcome, Perform};
use crate::admin::socket::{Incoming, listen, reply};
use crate::backup;
use crate::running_node::RunningNode;

/// Handles requests until the node stops.
///
/// # Errors
/// When the socket cannot be created.
pub async fn serve(node: Arc<RunningNode>, stopped: watch::Receiver<bool>) -> Result<(), Failure> {
    let data = node.dir.root().to_owned();
    let handler = move |Incoming { spec, line, user }, mut write| {
        let node = node.clone();
        async move {
            let caller = Caller::Socket(user);
            let mut call = Call::new(&node, &caller);
            let response = run_named(&mut call, spec.name, &line).await;
            match (response, call.backup) {
                (Ok(response), Some(writer)) => backup::send(&response, writer, &mut write).await,
                (response, _) => reply(&mut write, spec, response).await,
            }
        }
    };
    listen(&data, stopped, handler).await
}

/// Carries out an operation that has not arrived as a request.
pub(crate) async fn run<O: Perform>(node: &RunningNode, caller: &Caller, request: O) -> Outcome<O> {
    Call::new(node, caller).run(request).await
}

/// Carries out the operation with this name. The request and the response are JSON.
pub(super) async fn run_named(
    call: &mut Call<'_>,
    name: &str,
    body: &[u8],
) -> Result<Bytes, Failure> {
    let unknown = || {
        Failure::new(
            Exit::Usage,
            format!("this node does not support the operation {name}; upgrade it"),
        )
    };
    visit(name, Run { call, body }).ok_or_else(unknown)?.await
}

struct Run<'c, 'a> {
    call: &'c mut Call<'a>,
    body: &'c [u8],
}

impl<'c, O: Perform> Visitor<O> for Run<'c, '_> {
    type Output = BoxFuture<'c, Result<Bytes, Failure>>;

    fn visit(self) -> Self::Output {
        Box::pin(async move {
            let request: O =
                serde_json::from_slice(self.body).context(Exit::Usage, "invalid request")?;
            to_bytes(&self.call.run(request).await?)
                .context(Exit::Failed, "cannot encode the response")
        })
    }
}
