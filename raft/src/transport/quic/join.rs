//! The call of a node that is not a member yet.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::endpoint::QuicEndpoint;
use super::settings::QuicSettings;
use crate::error::CallError;
use crate::transport::identity::Identity;
use crate::transport::peer::{Lane, Peer, Priority};
use crate::transport::tls::Tls;
use crate::wire::SERVICE_JOIN;
use crate::wire::latest::{Refusal, Request, Response};

/// Sends a join request, a service call of kind [`SERVICE_JOIN`], to the first of
/// `peers` that answers. `identity.node_id` must be 0.
///
/// # Errors
/// The last peer's error, if none has answered.
pub async fn join_call(
    tls: &Tls,
    identity: Identity,
    peers: &[String],
    body: Vec<u8>,
    within: Duration,
) -> Result<Vec<u8>, CallError> {
    let listen = SocketAddr::new(local_address(peers, within).await, 0);
    let settings = QuicSettings {
        dial_timeout: within.min(Duration::from_secs(3)),
        ..QuicSettings::temporary(listen)?
    };
    let endpoint = QuicEndpoint::bind(settings, tls, identity)
        .map_err(|error| CallError::NoPeer(error.to_string()))?;
    let request = Request::Service { kind: SERVICE_JOIN, body: body.into() };
    let answer = ask_in_turn(&endpoint, peers, &request.encode(), within).await;
    endpoint.close("done").await;
    answer
}

/// IPv6 may be disabled on this machine, so it is used only if a peer has no IPv4 address.
async fn local_address(peers: &[String], within: Duration) -> IpAddr {
    let resolved = join_all(peers.iter().map(|peer| timeout(within, lookup_host(peer)))).await;
    if resolved.into_iter().flatten().flatten().any(|mut found| found.all(|one| one.is_ipv6())) {
        Ipv6Addr::UNSPECIFIED.into()
    } else {
        Ipv4Addr::UNSPECIFIED.into()
    }
}

async fn ask_in_turn(
    endpoint: &Arc<QuicEndpoint>,
    peers: &[String],
    request: &Bytes,
    within: Duration,
) -> Result<Vec<u8>, CallError> {
    let mut last = CallError::NoPeer("no peer was specified".to_owned());
    for address in peers {
        let peer = Peer { id: 0, address: address.clone() };
        let call = Arc::clone(endpoint).call(
            peer.clone(),
            Lane::Join,
            Priority::Normal,
            request.clone(),
            within,
        );
        last = match call.await {
            Ok(bytes) => match Response::decode(bytes) {
                Ok(Response::Service { body }) => return Ok(body.to_vec()),
                Ok(Response::Refused { refusal, text }) => {
                    let error = CallError::Refused { peer: peer.to_string(), reason: text };
                    // Only a refusal by the join service itself is final.
                    if refusal == Refusal::Failed {
                        return Err(error);
                    }
                    error
                }
                Ok(_) => CallError::Malformed {
                    peer: peer.to_string(),
                    reason: "unexpected kind of response".to_owned(),
                },
                Err(error) => {
                    CallError::Malformed { peer: peer.to_string(), reason: error.to_string() }
                }
            },
            Err(error) => error,
        };
    }
    Err(last)
}

#[cfg(test)]
mod tests {
    use futures::future::BoxFuture;
    use quinn::{ConnectionError, VarInt};
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

    use super::super::endpoint::{ServedNode, code};
    use super::*;
    use crate::transport::identity::NodeKey;
    use crate::transport::interface::{AdmissionError, Origin, PeerServer, Pipe};
    use crate::transport::members::{MemberList, Members};
    use crate::transport::peer::{PeerIdentity, RefusedPeer};
    use crate::transport::tls::TlsMaterial;

    /// Lets every node join.
    struct JoinServer;

    impl PeerServer for JoinServer {
        fn admit(&self, _: u64, _: Bytes, _: Origin) -> BoxFuture<'_, Result<(), AdmissionError>> {
            Box::pin(std::future::ready(Ok(())))
        }

        fn on_shut_out(&self, _by: PeerIdentity, _reason: &str) {}

        fn on_refused(&self, refused: RefusedPeer) {
            panic!("{refused:?}");
        }

        fn call(&self, _from: PeerIdentity, _request: Bytes) -> BoxFuture<'_, Bytes> {
            let response = Response::Service { body: Bytes::from_static(b"welcome") };
            Box::pin(std::future::ready(response.encode()))
        }

        fn pipe(&self, _from: PeerIdentity, _lane: Lane, _pipe: Pipe) -> BoxFuture<'_, ()> {
            Box::pin(std::future::ready(()))
        }
    }

    fn tls() -> Tls {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec!["cluster.test".to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let root = params.self_signed(&key).unwrap().der().clone();
        let issuer = rcgen::Issuer::new(params, key);
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec!["cluster.test".to_owned()]).unwrap();
        let leaf = params.signed_by(&key, &issuer).unwrap();
        Tls::new(TlsMaterial {
            chain: vec![leaf.der().clone()],
            key: key.serialize_der().try_into().unwrap(),
            roots: vec![root],
            names: vec!["cluster.test".to_owned()],
        })
        .unwrap()
    }

    fn identity(node_id: u64) -> Identity {
        let (key, _) = NodeKey::generate().unwrap();
        Identity { cluster: [7; 16], node_id, key, disk_state: Bytes::new() }
    }

    #[tokio::test]
    async fn joining_node_uses_ipv6_if_a_peer_requires_it() {
        let peers = ["127.0.0.1:7443", "[::1]:7443"].map(str::to_owned);
        assert!(local_address(&peers[..1], Duration::from_secs(5)).await.is_ipv4());
        assert!(local_address(&peers, Duration::from_secs(5)).await.is_ipv6());
    }

    #[tokio::test]
    async fn joining_node_closes_its_connection_with_a_reason() {
        let tls = tls();
        let settings = QuicSettings::new(SocketAddr::from(([127, 0, 0, 1], 0)), [1; 32]);
        let acceptor = QuicEndpoint::bind(settings, &tls, identity(1)).unwrap();
        let members = Members::new(1, MemberList::default());
        let node = ServedNode { server: Arc::new(JoinServer), members };
        assert!(acceptor.node.set(node).is_ok());
        let peers = [acceptor.endpoint.local_addr().unwrap().to_string()];
        let served = tokio::spawn(async move {
            let connection = acceptor.endpoint.accept().await.unwrap().await.unwrap();
            let caller = acceptor.authenticate(&connection).await.ok().unwrap();
            Arc::clone(&acceptor).serve_connection(connection.clone(), caller).await;
            connection.close_reason()
        });
        let answer = join_call(&tls, identity(0), &peers, Vec::new(), Duration::from_secs(5)).await;
        assert_eq!(answer.unwrap(), b"welcome");
        let Some(ConnectionError::ApplicationClosed(close)) = served.await.unwrap() else {
            panic!("not closed by the joining node");
        };
        assert_eq!(close.error_code, VarInt::from_u32(code::SHUTDOWN));
        assert_eq!(close.reason, "done");
    }
}
