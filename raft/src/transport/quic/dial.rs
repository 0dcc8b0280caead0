//! Dials peers, and sends requests to them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::select_ok;
use futures::stream::FuturesUnordered;
use quinn::{Connection, ConnectionError, VarInt};
use tokio::time::Instant;

use super::endpoint::{QuicEndpoint, code, describe_error, is_tls_alert};
use super::frames::{FrameReader, STREAM_PIPE, pipe, send_last, send_request};
use super::slot::{ConnectionSlot, SlotState};
use crate::error::CallError;
use crate::transport::identity::{
    Identity, IdentityError, PROOF_BYTES_MAX, UnverifiedIdentity, check_proof, encode_hello,
};
use crate::transport::interface::{AdmissionError, LinkFailure, Origin, Pipe};
use crate::transport::peer::{Lane, Peer, Priority};
use crate::transport::tls::{SNI, has_follower_certificate, tls_exporter};

/// Timeout for dialing a peer. The longest links on Earth need about two seconds if packets are lost.
const DIAL_MAX: Duration = Duration::from_secs(5);

impl QuicEndpoint {
    pub(super) async fn call(
        self: Arc<Self>,
        peer: Peer,
        lane: Lane,
        priority: Priority,
        request: Bytes,
        within: Duration,
    ) -> Result<Bytes, CallError> {
        let started = Instant::now();
        let deadline = started + within;
        let connection = match tokio::time::timeout_at(deadline, self.connection(&peer, lane)).await
        {
            Ok(connection) => connection?,
            Err(_) => {
                return Err(CallError::Unreachable {
                    peer: peer.to_string(),
                    reason: format!("not connected within {within:?}"),
                });
            }
        };
        let exchange = send_request(&connection, peer.to_string(), priority, request);
        match tokio::time::timeout_at(deadline, exchange).await {
            Ok(result) => result,
            Err(_) => Err(CallError::Timeout { peer: peer.to_string(), waited: started.elapsed() }),
        }
    }

    pub(super) async fn open(self: Arc<Self>, peer: Peer, lane: Lane) -> Result<Pipe, CallError> {
        let connection = self.connection(&peer, lane).await?;
        let unreachable =
            |reason: String| CallError::Unreachable { peer: peer.to_string(), reason };
        let (mut send, recv) =
            connection.open_bi().await.map_err(|error| unreachable(error.to_string()))?;
        drop(send.set_priority(Priority::High.stream_priority()));
        send.write_all(&[STREAM_PIPE]).await.map_err(|error| unreachable(error.to_string()))?;
        Ok(pipe(send, recv, peer.to_string()))
    }

    /// Returns the connection to a peer in a lane; dials if there is none.
    async fn connection(
        self: &Arc<Self>,
        peer: &Peer,
        lane: Lane,
    ) -> Result<Connection, CallError> {
        let slot = {
            let mut dialled = self.outgoing();
            let slot = dialled.entry((peer.clone(), lane)).or_insert_with(ConnectionSlot::new);
            Arc::clone(slot)
        };
        let mut state = slot.state.subscribe();
        let mut must_dial = false;
        slot.state.send_if_modified(|state| {
            must_dial = match state {
                SlotState::Ready(connection) => connection.close_reason().is_some(),
                SlotState::Idle | SlotState::Failed(_) => true,
                SlotState::Dialling => false,
            };
            if must_dial {
                *state = SlotState::Dialling;
            }
            must_dial
        });
        if must_dial {
            let (inner, peer, slot) = (Arc::clone(self), peer.clone(), Arc::clone(&slot));
            drop(self.runtime.spawn(async move {
                let outcome = match inner.dial(&peer, lane).await {
                    Ok(connection) => SlotState::Ready(connection),
                    Err(reason) => SlotState::Failed(reason),
                };
                slot.reset_timeouts();
                slot.state.send_replace(outcome);
            }));
        }
        let unreachable =
            |reason: String| CallError::Unreachable { peer: peer.to_string(), reason };
        let settled = state.wait_for(|state| !matches!(state, SlotState::Dialling));
        let Ok(settled) = tokio::time::timeout(self.settings.dial_timeout, settled).await else {
            return Err(unreachable(
                "no response; check that the node is running and that its UDP port is reachable"
                    .to_owned(),
            ));
        };
        match settled.as_deref() {
            Ok(SlotState::Ready(connection)) => Ok(connection.clone()),
            Ok(SlotState::Failed(reason)) => Err(unreachable(reason.clone())),
            Ok(SlotState::Idle | SlotState::Dialling) | Err(_) => {
                Err(unreachable("connection was closed".to_owned()))
            }
        }
    }

    /// Dials a peer at the addresses of its name.
    pub(super) async fn dial(&self, peer: &Peer, lane: Lane) -> Result<Connection, String> {
        let is_resolved = AtomicBool::new(false);
        let resolve = || async {
            let addresses = self.resolve(&peer.address).await;
            is_resolved.store(addresses.is_ok(), Ordering::Relaxed);
            addresses
                .inspect_err(|reason| self.note_failure(peer, LinkFailure::Dns(reason.clone())))
        };
        let dial = |address| self.dial_address(address, peer, lane);
        let dial = dial_in_turn(self.settings.dial_timeout, resolve, dial);
        if let Ok(result) = tokio::time::timeout(DIAL_MAX, dial).await {
            return result;
        }
        if is_resolved.load(Ordering::Relaxed) {
            self.note_failure(peer, LinkFailure::NoResponse);
            return Err("the connection attempt timed out".to_owned());
        }
        let reason = format!("{}: the DNS lookup timed out", peer.address);
        self.note_failure(peer, LinkFailure::Dns(reason.clone()));
        Err(reason)
    }

    fn origin_of(&self, peer: &Peer) -> Origin {
        let listed = self.node.get().and_then(|node| node.members.address_of(peer.id));
        if listed.as_ref() == Some(&peer.address) {
            Origin::MemberAddress
        } else {
            Origin::Elsewhere
        }
    }

    fn note_failure(&self, peer: &Peer, failure: LinkFailure) {
        if self.origin_of(peer) == Origin::MemberAddress {
            self.links.record_failure(peer, failure);
        }
    }

    async fn connect(
        &self,
        address: SocketAddr,
        peer: Option<&Peer>,
    ) -> Result<Connection, String> {
        let connecting = self.endpoint.connect_with(self.client.clone(), address, SNI);
        connecting.map_err(|error| error.to_string())?.await.map_err(|error| {
            let reason = describe_error(&error, self.settings.versions);
            if let Some(peer) = peer {
                let rejected = is_tls_alert(&error).then(|| LinkFailure::Handshake(reason.clone()));
                self.note_failure(peer, rejected.unwrap_or(LinkFailure::NoResponse));
            }
            reason
        })
    }

    /// The disk state of the process that proves a member's key at one of these addresses. It uses the join lane, in which
    /// that process does not probe this node in turn.
    pub(super) async fn probe_disk_state(
        &self,
        member: &Peer,
        addresses: Vec<SocketAddr>,
    ) -> Option<Bytes> {
        let key = self.node.get()?.members.node_key(member.id)?;
        let probe = |address| async move {
            let (me, connection) = (self.as_joiner(), self.connect(address, None).await?);
            let exporter = tls_exporter(&connection)?;
            let proof =
                send_hello(&connection, encode_hello(&me, 0, Lane::Join, &exporter)).await?;
            connection.close(VarInt::from_u32(code::SHUTDOWN), b"answered");
            check_proof(&me, proof, Lane::Join, &exporter, (member.id, Some(key)))
                .map_err(|error| error.to_string())
        };
        let probes = addresses.into_iter().map(|address| Box::pin(probe(address)));
        select_ok(probes).await.ok().map(|(disk_state, _)| disk_state)
    }

    fn as_joiner(&self) -> Identity {
        Identity { node_id: 0, disk_state: Bytes::new(), ..(**self.identity.load()).clone() }
    }

    async fn dial_address(
        &self,
        address: SocketAddr,
        peer: &Peer,
        lane: Lane,
    ) -> Result<Connection, String> {
        let connection = self.connect(address, Some(peer)).await?;
        // A joining node sends its token to whichever voter responds. The notice of a recovery contains no secret.
        if lane == Lane::Join && peer.id == 0 {
            self.tls.check_valid_now(&connection).map_err(|error| error.to_string())?;
        }
        match self.exchange_identity(&connection, peer, lane).await {
            Ok(()) => {
                self.socket.watch(peer.id, address);
                Ok(connection)
            }
            Err(reason) => {
                self.report_if_not_a_member(&connection, peer.id);
                // The peer's close reason is more specific than the local error.
                let reason = match connection.close_reason() {
                    Some(ConnectionError::ApplicationClosed(close)) => {
                        let reason = String::from_utf8_lossy(&close.reason).into_owned();
                        if close.error_code != VarInt::from_u32(code::SHUTDOWN) {
                            self.note_failure(peer, LinkFailure::Handshake(reason.clone()));
                        }
                        reason
                    }
                    Some(ConnectionError::LocallyClosed) | None => reason,
                    Some(other) => {
                        let reason = describe_error(&other, self.settings.versions);
                        if is_tls_alert(&other) {
                            self.note_failure(peer, LinkFailure::Handshake(reason.clone()));
                        }
                        reason
                    }
                };
                connection.close(VarInt::from_u32(code::REFUSED), reason.as_bytes());
                Err(reason)
            }
        }
    }

    /// Authenticates both ends of an outgoing connection.
    async fn exchange_identity(
        &self,
        connection: &Connection,
        peer: &Peer,
        lane: Lane,
    ) -> Result<(), String> {
        let identity = self.identity.load_full();
        let key =
            self.node.get().map_or(self.settings.peer_key, |node| node.members.node_key(peer.id));
        if lane != Lane::Join && key.is_none() {
            return Err(IdentityError::Unknown(peer.id).to_string());
        }
        let exporter = tls_exporter(connection)?;
        let answer =
            send_hello(connection, encode_hello(&identity, peer.id, lane, &exporter)).await?;
        let disk_state = check_proof(&identity, answer, lane, &exporter, (peer.id, key))
            .map_err(|error| error.to_string())
            .inspect_err(|reason| {
                self.note_failure(peer, LinkFailure::Handshake(reason.clone()));
            })?;
        let Some(node) = self.node.get().filter(|_| lane != Lane::Join) else { return Ok(()) };
        let origin = self.origin_of(peer);
        if let Err(error) = node.server.admit(peer.id, disk_state.clone(), origin).await {
            let reason = error.to_string();
            if matches!(error, AdmissionError::Disk(_)) {
                self.note_failure(peer, LinkFailure::OldDisk(reason.clone()));
                connection.close(VarInt::from_u32(code::WRONG_DISK), reason.as_bytes());
            }
            return Err(reason);
        }
        if origin == Origin::MemberAddress {
            self.links.record_process(peer.id, disk_state);
            self.links.record_success(peer.id);
        }
        Ok(())
    }

    /// Sends a request to an address, like a joining node. The certificate proves that the peer is
    /// a voter of this cluster; which one can be verified later with the returned proof.
    pub(super) async fn call_unknown_peer(
        &self,
        address: SocketAddr,
        request: Bytes,
    ) -> Result<(Bytes, UnverifiedIdentity), String> {
        let connection = self.connect(address, None).await?;
        if has_follower_certificate(&connection) {
            return Err("the peer is a follower".to_owned());
        }
        let me = self.as_joiner();
        let exporter = tls_exporter(&connection)?;
        let proof = send_hello(&connection, encode_hello(&me, 0, Lane::Join, &exporter)).await?;
        check_proof(&me, proof.clone(), Lane::Join, &exporter, (0, None))
            .map_err(|error| error.to_string())?;
        let who = UnverifiedIdentity { me, exporter, proof };
        if !self.is_known_voter(&who) {
            self.tls.check_valid_now(&connection).map_err(|error| error.to_string())?;
        }
        let answer = send_request(&connection, address.to_string(), Priority::Low, request).await;
        connection.close(VarInt::from_u32(code::SHUTDOWN), b"answered");
        Ok((answer.map_err(|error| error.to_string())?, who))
    }

    fn is_known_voter(&self, who: &UnverifiedIdentity) -> bool {
        let Some(node) = self.node.get() else { return false };
        let list = node.members.list();
        let mut voters = list.members.values().filter(|member| list.may_vote(member.id));
        voters.any(|voter| who.matches_node(voter.id, voter.info.node_key))
    }

    /// The addresses of a name that this endpoint can dial; at least one.
    pub(super) async fn resolve(&self, name: &str) -> Result<Vec<SocketAddr>, String> {
        let wants_v4 = self.endpoint.local_addr().is_ok_and(|local| local.is_ipv4());
        let found =
            tokio::net::lookup_host(name).await.map_err(|error| format!("{name}: {error}"))?;
        let found: Vec<_> = found.filter(|address| !wants_v4 || address.is_ipv4()).collect();
        if found.is_empty() {
            return Err(format!("{name} has no address in the same IP family as peer.listen"));
        }
        Ok(found)
    }
}

/// Dials the addresses of one peer in turn, at first two in each `interval`. Each attempt resolves the name
/// again, since the peer may come back at another address. Earlier attempts continue in parallel, so the pauses grow:
/// otherwise slow handshakes would cause more handshakes, and keep both nodes from sending heartbeats.
/// Returns the first connection, or an error when every address has failed.
async fn dial_in_turn<T, R, D>(
    interval: Duration,
    resolve: impl Fn() -> R,
    dial: impl Fn(SocketAddr) -> D,
) -> Result<T, String>
where
    R: Future<Output = Result<Vec<SocketAddr>, String>>,
    D: Future<Output = Result<T, String>>,
{
    let mut next_attempt = tokio::time::interval(interval / 2);
    let mut attempts = FuturesUnordered::new();
    let mut failed = BTreeSet::new();
    let (mut turn, mut pause) = (0, interval / 2);
    loop {
        tokio::select! {
            biased;
            Some(outcome) = attempts.next() => match outcome {
                Ok(connection) => return Ok(connection),
                Err((reason, address, known)) => {
                    failed.extend(address);
                    if failed.len() >= known {
                        return Err(reason);
                    }
                    next_attempt.reset_immediately();
                }
            },
            _ = next_attempt.tick() => {
                let (addresses, dial, this_turn) = (resolve(), &dial, turn);
                turn += 1;
                next_attempt.reset_after(pause);
                if turn > 1 {
                    pause = interval * 2;
                }
                attempts.push(async move {
                    let addresses = addresses.await.map_err(|reason| (reason, None, 0))?;
                    let address = addresses[this_turn % addresses.len()];
                    let connection = dial(address).await;
                    connection.map_err(|reason| (reason, Some(address), addresses.len()))
                });
            }
        }
    }
}

/// Sends the hello of a connection and returns the acceptor's proof.
async fn send_hello(connection: &Connection, greeting: Bytes) -> Result<Bytes, String> {
    let (mut send, recv) = connection.open_bi().await.map_err(|error| error.to_string())?;
    send_last(&mut send, greeting).await?;
    let answer = FrameReader::new(recv, PROOF_BYTES_MAX).next().await?;
    answer.ok_or_else(|| "the peer sent no proof of identity".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: SocketAddr =
        SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);
    const SECOND: SocketAddr =
        SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 2);
    const INTERVAL: Duration = Duration::from_millis(500);

    async fn first_and_second() -> Result<Vec<SocketAddr>, String> {
        Ok(vec![FIRST, SECOND])
    }

    #[tokio::test(start_paused = true)]
    async fn second_address_is_dialled_when_first_is_silent_or_fails() {
        let started = Instant::now();
        let silent = |address| async move {
            if address == FIRST { std::future::pending().await } else { Ok(address) }
        };
        assert_eq!(dial_in_turn(INTERVAL, first_and_second, silent).await, Ok(SECOND));
        assert!(started.elapsed() < INTERVAL, "callers wait for one interval");

        let refused = |address: SocketAddr| async move {
            if address == FIRST { Err("refused".to_owned()) } else { Ok(address) }
        };
        assert_eq!(dial_in_turn(INTERVAL, first_and_second, refused).await, Ok(SECOND));
        let only_first = || async { Ok(vec![FIRST]) };
        assert_eq!(dial_in_turn(INTERVAL, only_first, refused).await, Err("refused".to_owned()));
    }

    #[tokio::test(start_paused = true)]
    async fn slow_handshake_causes_few_further_attempts() {
        let attempts = std::cell::Cell::new(0);
        let slow = |address| {
            attempts.set(attempts.get() + 1);
            async move {
                tokio::time::sleep(INTERVAL * 4).await;
                Ok(address)
            }
        };
        assert_eq!(dial_in_turn(INTERVAL, first_and_second, slow).await, Ok(FIRST));
        assert_eq!(attempts.get(), 4);
    }

    #[tokio::test(start_paused = true)]
    async fn new_address_of_a_name_is_dialled_while_the_old_one_is_silent() {
        let started = Instant::now();
        let resolve =
            || async move { Ok(vec![if started.elapsed() < INTERVAL { FIRST } else { SECOND }]) };
        let silent = |address| async move {
            if address == FIRST { std::future::pending().await } else { Ok(address) }
        };
        assert_eq!(dial_in_turn(INTERVAL, resolve, silent).await, Ok(SECOND));
        assert!(started.elapsed() <= INTERVAL);
    }
}
