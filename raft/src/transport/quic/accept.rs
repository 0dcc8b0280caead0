//! Accepts connections of peers and serves their streams.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use quinn::{Connection, ConnectionError, RecvStream, SendStream, VarInt};
use tokio::sync::{Semaphore, watch};

use super::endpoint::{HANDSHAKES_MAX, QuicEndpoint, code, describe_error, is_tls_alert};
use super::frames::{FrameReader, STREAM_CALL, STREAM_PIPE, pipe, send_last};
use super::origin::Visitor;
use super::settings::RECEIVE_WINDOW;
use crate::transport::identity::{IdentityError, PROOF_BYTES_MAX, check_hello, encode_proof};
use crate::transport::interface::{AdmissionError, Origin, PeerServer};
use crate::transport::peer::{
    Lane, Peer, PeerIdentity, PeerKind, Priority, RefusedOperation, RefusedPeer,
};
use crate::transport::tls::{has_follower_certificate, has_seed_certificate, tls_exporter};
use crate::wire::{FRAME_BYTES_MAX, Versions};

/// How long an accepted connection may take to authenticate, and how long a request may make no progress.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(5);

/// The authenticated peer of an accepted connection.
#[derive(Clone)]
pub(super) struct Caller {
    identity: PeerIdentity,
    lane: Lane,
    visitor: Option<Arc<Visitor>>,
}

/// Why an incoming connection was refused.
pub(super) struct Rejection {
    reason: String,
    member: Option<u64>,
    maybe_outdated: bool,
    severity: Severity,
}

/// Who needs to know about a rejection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Severity {
    /// Nobody. A dialer makes parallel attempts while a node is down, and abandons all but one when it is back.
    Routine,
    /// The log: this node has a problem.
    Problem,
    /// The node, which audits it: the peer may be an intruder.
    Suspicious,
}

/// How quinn describes an Initial packet that it cannot decrypt.
const UNDECRYPTABLE: &str = "authentication failed";

impl Rejection {
    /// For errors before the peer's hello.
    fn from_connection_error(error: &ConnectionError, speaks: Versions) -> Self {
        // A first packet that cannot be decrypted was damaged or late, and says nothing about its sender.
        let severity = if matches!(error, ConnectionError::TransportError(error) if error.reason != UNDECRYPTABLE)
        {
            Severity::Suspicious
        } else if is_tls_alert(error) {
            Severity::Problem
        } else {
            Severity::Routine
        };
        Self {
            reason: describe_error(error, speaks),
            member: None,
            maybe_outdated: false,
            severity,
        }
    }
}

impl From<IdentityError> for Rejection {
    fn from(error: IdentityError) -> Self {
        let (member, maybe_outdated) = match error {
            IdentityError::Unknown(id) => (Some(id), true),
            IdentityError::WrongKey(id) => (Some(id), false),
            // Addresses can move from node to node, so this is not suspicious.
            IdentityError::WrongNode { .. } => (None, true),
            IdentityError::Key
            | IdentityError::Malformed(_)
            | IdentityError::WrongCluster
            | IdentityError::Lane(_) => (None, false),
        };
        let has_moved = matches!(error, IdentityError::WrongNode { .. });
        let severity = if has_moved { Severity::Routine } else { Severity::Suspicious };
        Self { reason: error.to_string(), member, maybe_outdated, severity }
    }
}

/// For network errors.
impl From<String> for Rejection {
    fn from(reason: String) -> Self {
        Self { reason, member: None, maybe_outdated: false, severity: Severity::Routine }
    }
}

impl From<&str> for Rejection {
    fn from(reason: &str) -> Self {
        Self::from(reason.to_owned())
    }
}

impl QuicEndpoint {
    pub(super) async fn accept_all(self: Arc<Self>) {
        let handshakes = Arc::new(Semaphore::new(HANDSHAKES_MAX));
        while let Some(incoming) = self.endpoint.accept().await {
            let permit = Arc::clone(&handshakes).try_acquire_owned();
            let Ok(permit) = permit else {
                // Too many handshakes: require address validation first.
                if incoming.remote_address_validated() {
                    incoming.refuse();
                } else if let Err(error) = incoming.retry() {
                    tracing::debug!(%error, "cannot send a retry packet");
                }
                continue;
            };
            let inner = Arc::clone(&self);
            drop(tokio::spawn(async move {
                let from = incoming.remote_address();
                let introduction = async {
                    let connection = incoming.await.map_err(|error| {
                        Rejection::from_connection_error(&error, inner.settings.versions)
                    })?;
                    if connection.peer_identity().is_none() {
                        return inner.accept_inquiry(&connection).await.map(|()| None);
                    }
                    inner.authenticate(&connection).await.map(|caller| Some((caller, connection)))
                };
                let result = tokio::time::timeout(ACCEPT_TIMEOUT, introduction).await;
                drop(permit);
                match result {
                    Ok(Ok(None)) => {}
                    Ok(Ok(Some((caller, connection)))) => {
                        inner.serve_connection(connection, caller).await;
                    }
                    Ok(Err(rejection)) => inner.report_rejection(from, rejection),
                    Err(_) => tracing::debug!(%from, "peer did not authenticate in time"),
                }
            }));
        }
    }

    async fn accept_inquiry(&self, connection: &Connection) -> Result<(), Rejection> {
        if self.serve_inquiry(connection).await? {
            return Ok(());
        }
        Err(Rejection {
            severity: Severity::Suspicious,
            ..Rejection::from("the peer has no certificate")
        })
    }

    fn report_rejection(&self, from: SocketAddr, rejection: Rejection) {
        let Rejection { reason, member, maybe_outdated, severity } = rejection;
        // The node warns about an unknown peer once it is sure that the peer has not just joined.
        if severity == Severity::Routine || maybe_outdated {
            tracing::debug!(%from, %reason, "peer refused");
        } else {
            tracing::warn!(%from, %reason, "peer refused");
        }
        if let Some(node) = self.node.get().filter(|_| severity == Severity::Suspicious) {
            node.server.on_refused(RefusedPeer {
                member,
                address: Some(from),
                attempt: RefusedOperation::Connect,
                reason,
                maybe_outdated,
            });
        }
    }

    /// Authenticates both ends of an incoming connection, and closes it on failure.
    pub(super) async fn authenticate(&self, connection: &Connection) -> Result<Caller, Rejection> {
        match self.check_identity(connection).await {
            Ok(caller) => Ok(caller),
            Err(rejection) => {
                let is_unknown = rejection.member.is_some() && rejection.maybe_outdated;
                let code = if is_unknown { code::REMOVED } else { code::REFUSED };
                connection.close(VarInt::from_u32(code), rejection.reason.as_bytes());
                Err(rejection)
            }
        }
    }

    async fn check_identity(&self, connection: &Connection) -> Result<Caller, Rejection> {
        let node = self.node.get().ok_or("not serving yet")?;
        let exporter = tls_exporter(connection)?;
        let (mut send, recv) = connection.accept_bi().await.map_err(|error| error.to_string())?;
        let greeting = FrameReader::new(recv, PROOF_BYTES_MAX)
            .next()
            .await?
            .ok_or("the peer sent no proof of identity")?;
        let identity = self.identity.load_full();
        let checked = check_hello(&identity, greeting, &exporter, |id| node.members.node_key(id));
        let proven = match checked {
            Ok(proven) => proven,
            Err(error) => {
                if matches!(error, IdentityError::Unknown(_))
                    && self.tls.check_valid_now(connection).is_ok()
                {
                    // Peers dial from the address on which they listen.
                    node.members.add_unknown_caller(&connection.remote_address().to_string());
                }
                return Err(Rejection::from(error));
            }
        };
        let mut visitor = None;
        let who = if proven.lane == Lane::Join {
            // Members use this lane to find the voters, and to announce a recovery.
            let list = node.members.list();
            let is_member = list.members.values().any(|one| one.info.node_key == proven.node_key);
            if !is_member || has_seed_certificate(connection) {
                self.tls.check_valid_now(connection).map_err(|error| Rejection {
                    severity: Severity::Suspicious,
                    ..Rejection::from(error.to_string())
                })?;
            }
            PeerKind::Joiner(proven.node_key)
        } else if has_seed_certificate(connection) {
            return Err(Rejection {
                reason: "the certificate of a seed only permits joining".to_owned(),
                member: Some(proven.from),
                maybe_outdated: false,
                severity: Severity::Suspicious,
            });
        } else {
            let address = node.members.address_of(proven.from).unwrap_or_default();
            let member = Peer { id: proven.from, address };
            let origin = self.find_origin(&member, connection, &proven.disk_state).await;
            let origin = origin.map_err(|reason| Rejection {
                reason,
                member: Some(proven.from),
                maybe_outdated: false,
                severity: Severity::Suspicious,
            })?;
            visitor = (origin == Origin::Elsewhere).then(|| {
                Arc::new(self.visitor(proven.from, proven.disk_state.clone(), connection.clone()))
            });
            let admitted = node.server.admit(proven.from, proven.disk_state.clone(), origin).await;
            admitted.map_err(|error| Rejection {
                reason: error.to_string(),
                member: Some(proven.from),
                maybe_outdated: false,
                severity: match error {
                    AdmissionError::Disk(_) => Severity::Suspicious,
                    AdmissionError::NotChecked(_) => Severity::Problem,
                },
            })?;
            PeerKind::Member(proven.from)
        };
        connection.set_receive_window(RECEIVE_WINDOW);
        send_last(&mut send, encode_proof(&identity, &proven, &exporter)).await?;
        let follower_certificate = has_follower_certificate(connection);
        let address = Some(connection.remote_address());
        Ok(Caller {
            identity: PeerIdentity { who, follower_certificate, address },
            lane: proven.lane,
            visitor,
        })
    }

    pub(super) async fn serve_connection(self: Arc<Self>, connection: Connection, caller: Caller) {
        let Some(node) = self.node.get() else { return };
        let (stable_id, identity) = (connection.stable_id(), caller.identity);
        if let PeerKind::Member(id) = identity.who {
            self.incoming().insert(stable_id, (id, connection.clone()));
            // It was removed after its authentication, before it was in `incoming`.
            if node.members.get(id).is_none() {
                let reason = IdentityError::Unknown(id).to_string();
                connection.close(VarInt::from_u32(code::REMOVED), reason.as_bytes());
            }
        }
        while let Ok((send, recv)) = connection.accept_bi().await {
            let (endpoint, server, caller) =
                (Arc::clone(&self), Arc::clone(&node.server), caller.clone());
            drop(tokio::spawn(async move {
                if let Err(reason) = serve_stream(&endpoint, &*server, caller, send, recv).await {
                    tracing::debug!(?identity, %reason, "stream ended");
                }
            }));
        }
        self.incoming().remove(&stable_id);
        if let PeerKind::Member(id) = identity.who {
            self.report_if_not_a_member(&connection, id);
        }
        if let Some(ConnectionError::ApplicationClosed(close)) = connection.close_reason()
            && close.error_code == VarInt::from_u32(code::WRONG_DISK)
        {
            node.server.on_shut_out(identity, &String::from_utf8_lossy(&close.reason));
        }
    }

    /// Tells the node if a voter has closed a connection because it does not know this node.
    pub(super) fn report_if_not_a_member(&self, connection: &Connection, peer: u64) {
        if let Some(ConnectionError::ApplicationClosed(close)) = connection.close_reason()
            && close.error_code == VarInt::from_u32(code::REMOVED)
            && !has_follower_certificate(connection)
            && self.tls.check_valid_now(connection).is_ok()
            && let Some(node) = self.node.get()
        {
            node.server.on_not_a_member(peer);
        }
    }

    /// Closes the connections of removed members.
    fn close_removed_members(&self) {
        let Some(node) = self.node.get() else { return };
        let list = node.members.list();
        let is_stranger = |id: u64| !list.members.contains_key(&id);
        for (id, connection) in self.incoming().values() {
            if is_stranger(*id) {
                let reason = IdentityError::Unknown(*id).to_string();
                connection.close(VarInt::from_u32(code::REMOVED), reason.as_bytes());
                node.server.on_refused(RefusedPeer {
                    member: Some(*id),
                    address: Some(connection.remote_address()),
                    attempt: RefusedOperation::Connect,
                    reason,
                    maybe_outdated: false,
                });
            }
        }
        self.links.retain(|id| !is_stranger(id));
        self.outgoing().retain(|(peer, _), slot| {
            let keep = !is_stranger(peer.id);
            if !keep {
                slot.close(code::REMOVED, b"no longer a member");
            }
            keep
        });
    }
}

/// Closes the connections of removed members after each change of the member list.
pub(super) async fn watch_removed_members(
    inner: Weak<QuicEndpoint>,
    mut changes: watch::Receiver<u64>,
) {
    while changes.changed().await.is_ok() {
        let Some(inner) = inner.upgrade() else { return };
        inner.close_removed_members();
    }
}

async fn serve_stream(
    endpoint: &QuicEndpoint,
    server: &dyn PeerServer,
    Caller { identity, lane, visitor }: Caller,
    mut send: SendStream,
    mut recv: RecvStream,
) -> Result<(), String> {
    let mut kind = [0];
    recv.read_exact(&mut kind).await.map_err(|error| error.to_string())?;
    match kind[0] {
        STREAM_CALL => {
            let mut frames = FrameReader::new(recv, FRAME_BYTES_MAX);
            // A long request may take long on a slow link, as long as it makes progress.
            frames.idle_max = Some(ACCEPT_TIMEOUT);
            let request = frames.next().await?.ok_or("no request")?;
            if let Some(visitor) = visitor.filter(|_| server.is_vote_request(&request)) {
                endpoint.adopt(server, &visitor).await?;
            }
            send_last(&mut send, server.call(identity, request).await).await
        }
        STREAM_PIPE if lane != Lane::Join => {
            // A leader sends appends before any snapshot, and a repair only asks for one.
            if let Some(visitor) = visitor.filter(|_| lane != Lane::Snapshot) {
                endpoint.adopt(server, &visitor).await?;
            }
            drop(send.set_priority(Priority::High.stream_priority()));
            server.pipe(identity, lane, pipe(send, recv, format!("{:?}", identity.who))).await;
            Ok(())
        }
        other => Err(format!("unknown kind of stream {other} in lane {lane:?}")),
    }
}

#[cfg(test)]
mod tests {
    use quinn::{ConnectionClose, TransportErrorCode};

    use super::*;
    use crate::transport::quic::settings::QuicSettings;

    #[test]
    fn abandoned_handshakes_are_routine_but_certificate_errors_are_not() {
        let versions = QuicSettings::new(SocketAddr::from(([127, 0, 0, 1], 0)), [0; 32]).versions;
        let severity = |error| Rejection::from_connection_error(&error, versions).severity;
        let closed = |error_code| {
            ConnectionError::ConnectionClosed(ConnectionClose {
                error_code,
                frame_type: None,
                reason: bytes::Bytes::new(),
            })
        };
        let unknown_ca = TransportErrorCode::crypto(48);
        assert_eq!(severity(closed(TransportErrorCode::APPLICATION_ERROR)), Severity::Routine);
        assert_eq!(severity(closed(unknown_ca)), Severity::Problem);
        assert_eq!(
            severity(ConnectionError::TransportError(unknown_ca.into())),
            Severity::Suspicious
        );
    }
}
