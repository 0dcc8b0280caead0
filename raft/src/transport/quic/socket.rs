//! The endpoint's UDP socket. It notices when a peer's machine refuses a packet (ICMP "port unreachable").
//!
//! Linux sends only a few such messages per second to each machine, and ordinary packets to a dead process use them
//! up. A separate probe would therefore get no response, so the socket reads the errors of its own packets.

use std::collections::HashMap;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::socket::{
    ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, setsockopt, sockopt,
};
use quinn::udp::{RecvMeta, Transmit, UdpSocketState};
use quinn::{AsyncUdpSocket, UdpPoller};
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::time::{Instant, Sleep, sleep};

/// Limits the time that a flood of errors can take from one call.
const ERRORS_PER_CALL_MAX: usize = 256;
/// How long a connection waits after it has found the send buffer full.
const FULL_PAUSE: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) struct PeerSocket {
    io: UdpSocket,
    state: UdpSocketState,
    is_full: AtomicBool,
    peers: Mutex<HashMap<u64, WatchedPeer>>,
}

#[derive(Debug)]
struct WatchedPeer {
    address: (IpAddr, u16),
    first_refusal: Option<Instant>,
}

impl PeerSocket {
    pub(super) fn bind(address: SocketAddr) -> io::Result<Arc<Self>> {
        let socket = std::net::UdpSocket::bind(address)?;
        let mut enabled = setsockopt(&socket, sockopt::Ipv4RecvErr, &true);
        if address.is_ipv6() {
            enabled = enabled.and(setsockopt(&socket, sockopt::Ipv6RecvErr, &true));
        }
        if let Err(error) = enabled {
            tracing::warn!(%error, "cannot receive ICMP errors; failover will take an election timeout");
        }
        Ok(Arc::new(Self {
            state: UdpSocketState::new((&socket).into())?,
            io: UdpSocket::from_std(socket)?,
            is_full: AtomicBool::new(false),
            peers: Mutex::default(),
        }))
    }

    /// Records the address at which a peer has just proven its identity.
    pub(super) fn watch(&self, peer: u64, address: SocketAddr) {
        self.peers().insert(peer, WatchedPeer { address: canonical(address), first_refusal: None });
    }

    /// See [`crate::Transport::take_refusal`].
    pub(super) fn take_refusal(&self, peer: u64) -> Option<Instant> {
        self.read_errors();
        self.peers().get_mut(&peer)?.first_refusal.take()
    }

    /// Each queued error fails the next send or receive, whatever its peer, and takes up room in the receive buffer.
    fn read_errors(&self) {
        let errors = std::iter::from_fn(|| self.next_error().ok()).take(ERRORS_PER_CALL_MAX);
        for refused in errors.flatten().map(canonical) {
            for peer in self.peers().values_mut().filter(|peer| peer.address == refused) {
                peer.first_refusal.get_or_insert_with(Instant::now);
            }
        }
    }

    /// Removes an error from the queue. If it is a refusal, returns the destination of the packet.
    fn next_error(&self) -> nix::Result<Option<SocketAddr>> {
        let (mut control, flags) = (vec![0; 512], MsgFlags::MSG_ERRQUEUE | MsgFlags::MSG_DONTWAIT);
        let message =
            recvmsg::<SockaddrStorage>(self.io.as_raw_fd(), &mut [], Some(&mut control), flags)?;
        let is_refusal = message.cmsgs()?.any(|part| {
            matches!(
                part,
                ControlMessageOwned::Ipv4RecvErr(error, _) | ControlMessageOwned::Ipv6RecvErr(error, _)
                    if error.ee_errno == Errno::ECONNREFUSED as u32
            )
        });
        Ok(message.address.filter(|_| is_refusal).and_then(|to| {
            let v4 = to.as_sockaddr_in().map(|to| SocketAddr::from(*to));
            v4.or_else(|| to.as_sockaddr_in6().map(|to| SocketAddr::from(*to)))
        }))
    }

    fn peers(&self) -> MutexGuard<'_, HashMap<u64, WatchedPeer>> {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn canonical(address: SocketAddr) -> (IpAddr, u16) {
    (address.ip().to_canonical(), address.port())
}

impl AsyncUdpSocket for PeerSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(SendPause { socket: self, pause: None })
    }

    fn try_send(&self, transmit: &Transmit) -> io::Result<()> {
        if self.state.try_send((&self.io).into(), transmit).is_ok() {
            return Ok(());
        }
        self.read_errors();
        // This call fails only if the buffer is full. QUIC treats any other failure as a lost packet.
        let sent = self.state.send((&self.io).into(), transmit);
        self.read_errors();
        sent.inspect_err(|_| self.is_full.store(true, Ordering::Relaxed))
    }

    fn poll_recv(
        &self,
        context: &mut Context,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.io.poll_recv_ready(context))?;
            let receive = || self.state.recv((&self.io).into(), buffers, meta);
            match self.io.try_io(Interest::READABLE, receive) {
                Ok(count) => return Poll::Ready(Ok(count)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(_) => self.read_errors(),
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.io.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.state.max_gso_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.state.gro_segments()
    }

    fn may_fragment(&self) -> bool {
        self.state.may_fragment()
    }
}

/// Waits for room in the send buffer. It uses a timer, because Tokio reports a socket as writable for ever once the
/// socket has had an error.
#[derive(Debug)]
struct SendPause {
    socket: Arc<PeerSocket>,
    pause: Option<Pin<Box<Sleep>>>,
}

impl UdpPoller for SendPause {
    fn poll_writable(mut self: Pin<&mut Self>, context: &mut Context) -> Poll<io::Result<()>> {
        if self.socket.is_full.swap(false, Ordering::Relaxed) {
            self.pause = Some(Box::pin(sleep(FULL_PAUSE)));
        }
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(context));
            self.pause = None;
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn closed_port_is_reported_for_its_peer_and_loses_no_packet_to_another() {
        let socket = PeerSocket::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let running = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        // A connected socket refuses other senders, and no other test can take its port.
        let ended = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        ended.connect(running.local_addr().unwrap()).await.unwrap();
        for (id, peer) in [(1, &ended), (2, &running)] {
            let destination = peer.local_addr().unwrap();
            socket.watch(id, destination);
            let packet = Transmit {
                destination,
                ecn: None,
                contents: b"a",
                segment_size: None,
                src_ip: None,
            };
            socket.try_send(&packet).unwrap();
        }
        let noticed = async {
            assert_eq!(running.recv(&mut [0; 8]).await.unwrap(), 1);
            while socket.take_refusal(1).is_none() {
                tokio::task::yield_now().await;
            }
        };
        timeout(Duration::from_secs(10), noticed).await.unwrap();
        assert_eq!([1, 2].map(|id| socket.take_refusal(id)), [None, None]);
    }
}
