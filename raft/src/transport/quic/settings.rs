//! The settings of a QUIC endpoint, and how they are applied to quinn.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quinn::VarInt;

use super::congestion::LossTolerantConfig;
use crate::error::CallError;
use crate::wire::{SEND_BUFFER_BYTES, Versions};

/// Maximum payload of a datagram; path MTU discovery (RFC 8899) finds the size that a path supports.
/// quinn passes up to ten datagrams to the system at once, which drops them all if together they exceed
/// the 65,507 bytes of UDP. So whole jumbo frames are too large.
const DATAGRAM_BYTES_MAX: u16 = 6_500;

/// How many unread bytes a peer may send on one connection.
pub(super) const RECEIVE_WINDOW: VarInt = VarInt::from_u32(32 * 1024 * 1024);
/// The same for an accepted connection until its peer is authenticated.
pub(super) const UNAUTHENTICATED_WINDOW: VarInt = VarInt::from_u32(16 * 1024);
/// The initial round-trip time for calls to a peer that is usually gone, so that packets are repeated sparingly.
pub(super) const SPARING_RTT: Duration = Duration::from_millis(250);

/// The settings of the QUIC endpoint.
#[derive(Debug, Clone)]
pub struct QuicSettings {
    /// UDP address to bind.
    pub listen: SocketAddr,
    /// The secret of this data directory, from which the reset and connection-id keys are derived.
    /// It must not change on a restart, so that peers notice the restart at once.
    pub reset_secret: [u8; 32],
    /// How long a caller waits for a dial, and the interval at which another parallel attempt is
    /// started. A peer that has just started has missed the first packets, and QUIC repeats them
    /// less and less often.
    pub dial_timeout: Duration,
    /// A connection without packets for this long is closed.
    pub idle_timeout: Duration,
    /// The round-trip time assumed before the first measurement. A lost first packet is repeated
    /// after three times as long.
    pub initial_rtt: Duration,
    /// The protocol versions to offer; by default all that this program supports.
    pub versions: Versions,
    /// The node key that a dialed peer must prove, for an endpoint that has no member list.
    pub peer_key: Option<[u8; 32]>,
}

impl QuicSettings {
    /// The default settings for an address.
    pub fn new(listen: SocketAddr, reset_secret: [u8; 32]) -> Self {
        Self {
            listen,
            reset_secret,
            dial_timeout: Duration::from_millis(500),
            idle_timeout: Duration::from_secs(3),
            initial_rtt: Duration::from_millis(10),
            versions: Versions::OURS,
            peer_key: None,
        }
    }

    /// The default settings for an endpoint that is closed after one call.
    pub fn temporary(listen: SocketAddr) -> Result<Self, CallError> {
        let mut secret = [0; 32];
        aws_lc_rs::rand::fill(&mut secret)
            .map_err(|_| CallError::NoPeer("the system's random generator failed".to_owned()))?;
        Ok(Self::new(listen, secret))
    }
}

pub(super) fn transport_config(settings: &QuicSettings) -> quinn::TransportConfig {
    let mut config = quinn::TransportConfig::default();
    let idle = quinn::IdleTimeout::try_from(settings.idle_timeout).ok();
    // Large packets make appends much cheaper.
    let mut discovery = quinn::MtuDiscoveryConfig::default();
    discovery.upper_bound(DATAGRAM_BYTES_MAX);
    config
        .mtu_discovery_config(Some(discovery))
        .congestion_controller_factory(Arc::new(LossTolerantConfig))
        .max_idle_timeout(idle)
        .keep_alive_interval(Some(settings.idle_timeout / 4))
        .initial_rtt(settings.initial_rtt)
        .max_concurrent_bidi_streams(VarInt::from_u32(1024))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(None)
        .stream_receive_window(VarInt::from_u32(8 * 1024 * 1024))
        .receive_window(RECEIVE_WINDOW)
        .send_window(SEND_BUFFER_BYTES as u64);
    config
}

/// Sets reset and connection-id keys that survive a restart. So packets for the previous process
/// are answered with a reset, and the peer reconnects at once.
#[expect(clippy::expect_used, reason = "a constant within the bounds of the call")]
pub(super) fn endpoint_config(secret: &[u8; 32]) -> quinn::EndpointConfig {
    let key = aws_lc_rs::hmac::Key::new(aws_lc_rs::hmac::HMAC_SHA256, secret);
    let tag = aws_lc_rs::hmac::sign(&key, b"connection ids");
    let mut cid_key = [0; 8];
    cid_key.copy_from_slice(&tag.as_ref()[..8]);
    let cid_key = u64::from_be_bytes(cid_key);
    let mut config = quinn::EndpointConfig::default();
    config
        .max_udp_payload_size(DATAGRAM_BYTES_MAX)
        .expect("more than the minimum of 1,200 bytes (RFC 9000)");
    config.reset_key(Arc::new(key)).cid_generator(move || {
        Box::new(quinn_proto::HashedConnectionIdGenerator::from_key(cid_key))
    });
    config
}
