//! Simulates a slow link to a node: a relay on loopback that delays, limits and drops datagrams.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};

/// The properties of a link, the same in both directions.
#[derive(Debug, Clone, Copy)]
pub struct Link {
    /// The round-trip time.
    pub round_trip: Duration,
    /// Lost datagrams per thousand.
    pub loss: u64,
    /// Bytes per second.
    pub rate: u64,
}

impl Link {
    /// A link of 100 MB/s.
    pub const fn distant(round_trip_ms: u64, loss: u64) -> Self {
        Self { round_trip: Duration::from_millis(round_trip_ms), loss, rate: 100_000_000 }
    }
}

/// Datagrams that would wait longer for a busy link are dropped, as in a router.
const QUEUE_MAX: Duration = Duration::from_millis(200);
/// Longer datagrams are dropped, as on an Ethernet with an MTU of 1,500 bytes.
const DATAGRAM_BYTES_MAX: usize = 1_472;

/// The relay for a link; dropping it closes the link.
pub struct Relay {
    /// Where it listens.
    pub address: SocketAddr,
    /// Bytes sent to the node.
    pub sent: Arc<AtomicU64>,
    task: AbortHandle,
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Relay {
    /// Relays from `listen` to a node. `link` gives the current link from a caller's address.
    pub async fn start(
        listen: SocketAddr,
        node: SocketAddr,
        link: impl Fn(IpAddr) -> Link + Clone + Send + 'static,
    ) -> std::io::Result<Self> {
        let front = Arc::new(UdpSocket::bind(listen).await?);
        let address = front.local_addr()?;
        let sent = Arc::new(AtomicU64::new(0));
        let counted = Arc::clone(&sent);
        let task = tokio::spawn(async move {
            let dice = Arc::new(AtomicU64::new(u64::from(node.port())));
            let mut callers: HashMap<SocketAddr, mpsc::UnboundedSender<Vec<u8>>> = HashMap::new();
            let mut datagram = vec![0; 65_536];
            loop {
                // An error means that a peer has closed its socket.
                let Ok((length, from)) = front.recv_from(&mut datagram).await else { continue };
                counted.fetch_add(length as u64, Ordering::Relaxed);
                if let Entry::Vacant(caller) = callers.entry(from) {
                    let Ok(back) = UdpSocket::bind((from.ip(), 0)).await.map(Arc::new) else {
                        continue;
                    };
                    let link = link.clone();
                    let current = move || link(from.ip());
                    let there = carry(current.clone(), Arc::clone(&dice), Arc::clone(&back), node);
                    let here = carry(current, Arc::clone(&dice), Arc::clone(&front), from);
                    tokio::spawn(async move {
                        let mut datagram = vec![0; 65_536];
                        while !here.is_closed() {
                            let Ok((length, _)) = back.recv_from(&mut datagram).await else {
                                continue;
                            };
                            drop(here.send(datagram[..length].to_vec()));
                        }
                    });
                    caller.insert(there);
                }
                drop(callers[&from].send(datagram[..length].to_vec()));
            }
        });
        Ok(Self { address, sent, task: task.abort_handle() })
    }
}

/// One direction of a link: datagrams arrive at `to` in order.
fn carry(
    link: impl Fn() -> Link + Send + 'static,
    dice: Arc<AtomicU64>,
    socket: Arc<UdpSocket>,
    to: SocketAddr,
) -> mpsc::UnboundedSender<Vec<u8>> {
    let (enter, mut entered) = mpsc::unbounded_channel::<Vec<u8>>();
    let (leave, mut left) = mpsc::unbounded_channel::<(Instant, Vec<u8>)>();
    tokio::spawn(async move {
        let mut free_at = Instant::now();
        while let Some(datagram) = entered.recv().await {
            let (current, now) = (link(), Instant::now());
            let number = dice.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
            let chance = (number ^ (number >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 32;
            if chance % 1000 < current.loss
                || free_at > now + QUEUE_MAX
                || datagram.len() > DATAGRAM_BYTES_MAX
            {
                continue;
            }
            let takes = Duration::from_nanos(datagram.len() as u64 * 1_000_000_000 / current.rate);
            free_at = free_at.max(now) + takes;
            drop(leave.send((free_at + current.round_trip / 2, datagram)));
        }
    });
    tokio::spawn(async move {
        while let Some((at, datagram)) = left.recv().await {
            sleep_until(at).await;
            drop(socket.send_to(&datagram, to).await);
        }
    });
    enter
}
