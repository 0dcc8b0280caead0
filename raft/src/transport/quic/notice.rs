//! The calls of a process that takes no part in a cluster: a recovered node to a member of its former cluster, and a
//! member that has stopped to the voters.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::time::timeout;

use super::endpoint::QuicEndpoint;
use super::frames::send_request;
use super::settings::{QuicSettings, SPARING_RTT};
use crate::error::CallError;
use crate::transport::identity::Identity;
use crate::transport::peer::{Lane, Peer, Priority};
use crate::transport::tls::Tls;
use crate::wire::SERVICE_RETIRE;
use crate::wire::latest::{Request, Response};

/// Shorter than the endpoint's own timeouts, so that silence can be told from a refusal.
const CONNECT_MAX: Duration = Duration::from_secs(3);
const RESPONSE_MAX: Duration = Duration::from_secs(15);

/// Makes a service call of kind [`SERVICE_RETIRE`] in the join lane. `identity.node_id` must be 0. `body` is
/// called once the connection is ready, so that it can state the time. Without `peer_key`, any holder of a cluster
/// certificate can respond.
///
/// # Errors
/// [`CallError::Refused`] if something listens at the address, but refuses the connection or the call.
pub async fn retire_call(
    tls: &Tls,
    identity: Identity,
    from: IpAddr,
    to: &Peer,
    peer_key: Option<[u8; 32]>,
    body: impl FnOnce() -> Vec<u8>,
) -> Result<Vec<u8>, CallError> {
    notice_call(tls, identity, from, to, peer_key, SERVICE_RETIRE, body).await
}

/// As [`retire_call`], for any kind of service.
///
/// # Errors
/// As [`retire_call`].
pub async fn notice_call(
    tls: &Tls,
    identity: Identity,
    from: IpAddr,
    to: &Peer,
    peer_key: Option<[u8; 32]>,
    kind: u8,
    body: impl FnOnce() -> Vec<u8>,
) -> Result<Vec<u8>, CallError> {
    let settings = QuicSettings {
        dial_timeout: CONNECT_MAX,
        idle_timeout: RESPONSE_MAX,
        initial_rtt: SPARING_RTT,
        peer_key,
        ..QuicSettings::temporary(SocketAddr::new(from, 0))?
    };
    let endpoint = QuicEndpoint::bind(settings, tls, identity)
        .map_err(|error| CallError::NoPeer(error.to_string()))?;
    let response = call(&endpoint, to, kind, body).await;
    endpoint.close("done").await;
    response
}

async fn call(
    endpoint: &QuicEndpoint,
    to: &Peer,
    kind: u8,
    body: impl FnOnce() -> Vec<u8>,
) -> Result<Vec<u8>, CallError> {
    let silent = |waited| CallError::Timeout { peer: to.to_string(), waited };
    let refused = |reason| CallError::Refused { peer: to.to_string(), reason };
    endpoint.resolve(&to.address).await.map_err(CallError::NoPeer)?;
    let dialed = timeout(CONNECT_MAX, endpoint.dial(to, Lane::Join)).await;
    let connection = dialed.map_err(|_| silent(CONNECT_MAX))?.map_err(refused)?;
    let request = Request::Service { kind, body: body().into() };
    let exchange = send_request(&connection, to.to_string(), Priority::Normal, request.encode());
    let bytes = timeout(RESPONSE_MAX, exchange).await.map_err(|_| silent(RESPONSE_MAX))??;
    Response::decode(bytes)
        .map_err(|error| refused(error.to_string()))?
        .into_service()
        .map_err(refused)
}
