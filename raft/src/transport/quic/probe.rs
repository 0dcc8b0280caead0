//! Finds out whether a peer's machine refuses packets to its port (ICMP "port unreachable").
//!
//! The system reports that to connected sockets only, so the endpoint's own socket cannot tell.

use std::io;
use std::net::{IpAddr, SocketAddr};

use tokio::io::Interest;
use tokio::net::UdpSocket;

use super::endpoint::QuicEndpoint;

/// Too short for a QUIC packet, so a running peer drops it.
const PROBE: &[u8] = &[0];

impl QuicEndpoint {
    /// Whether all addresses of a name refuse a probe. Does not return while one takes or drops it.
    pub(super) async fn is_port_closed(&self, name: &str) -> bool {
        let (Ok(local), Ok(addresses)) = (self.endpoint.local_addr(), self.resolve(name).await)
        else {
            return false;
        };
        let probes = addresses.into_iter().map(|address| is_refused(local.ip(), address));
        futures::future::try_join_all(probes).await.is_ok_and(|refused| !refused.contains(&false))
    }
}

async fn is_refused(from: IpAddr, to: SocketAddr) -> io::Result<bool> {
    let socket = UdpSocket::bind((from, 0)).await?;
    socket.connect(to).await?;
    socket.send(PROBE).await?;
    socket.ready(Interest::ERROR | Interest::READABLE).await?;
    Ok(socket.take_error()?.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_port_refuses_probes_once_it_is_closed() {
        let peer = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = peer.local_addr().unwrap();
        let probe = || is_refused(address.ip(), address);
        assert!(timeout(Duration::from_millis(50), probe()).await.is_err());
        drop(peer);
        assert!(timeout(Duration::from_secs(10), probe()).await.unwrap().unwrap());
    }
}
