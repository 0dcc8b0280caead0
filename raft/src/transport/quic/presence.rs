//! Finds out whether a node is listening on a peer port, without a certificate and without leaving a trace there.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::time::Duration;

/// The start of a packet with a reserved version and two connection IDs of eight bytes. Every QUIC server responds to
/// it with the versions that it supports (RFC 9000 sections 6 and 15).
const HEADER: &[u8] = b"\xc0\x1a\x2a\x3a\x4a\x08conclave\x08presence";
/// Servers ignore shorter packets.
const PACKET_BYTES: usize = 1200;
const ATTEMPTS: usize = 3;
const ATTEMPT_MAX: Duration = Duration::from_millis(500);

/// Whether a QUIC server responds at any address of this `host:port`. It blocks.
pub fn is_listening(address: &str) -> bool {
    address.to_socket_addrs().is_ok_and(|mut found| found.any(|at| responds(at).unwrap_or(false)))
}

fn responds(address: SocketAddr) -> io::Result<bool> {
    let socket = match address {
        SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?,
        SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?,
    };
    socket.connect(address)?;
    socket.set_read_timeout(Some(ATTEMPT_MAX))?;
    let (mut packet, mut response) = (HEADER.to_vec(), [0; PACKET_BYTES]);
    packet.resize(PACKET_BYTES, 0);
    for _ in 0..ATTEMPTS {
        socket.send(&packet)?;
        match socket.recv(&mut response) {
            // The version of a version negotiation is 0.
            Ok(length) => return Ok(matches!(response[..length], [0x80..=0xff, 0, 0, 0, 0, ..])),
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => break,
            Err(_) => {}
        }
    }
    Ok(false)
}
