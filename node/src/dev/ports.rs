//! Chooses ports for processes that bind them later, or again after a restart.
//!
//! A port that the kernel chose can be given to any other socket as soon as it is released. These ports are below the
//! kernel's ephemeral range instead, and each is claimed with an abstract Unix socket. Like a port, such a socket
//! belongs to a network namespace and disappears with its process. `node/tests/support/ports.py` uses the same claims.

use std::io;
use std::net::{IpAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::{Mutex, PoisonError};

const PORTS: Range<u16> = 20_000..30_000;

static CLAIMS: Mutex<Vec<UnixDatagram>> = Mutex::new(Vec::new());

/// Reserves a port that is free on `address` for both TCP and UDP, until this process exits.
///
/// # Errors
/// When no port is free, or `address` cannot be bound.
pub fn reserve_port(address: IpAddr) -> io::Result<u16> {
    // Processes start at different ports, so a client of a stopped cluster is unlikely to reach the next one.
    let offset = std::process::id() as usize * 31 % PORTS.len();
    for port in PORTS.cycle().skip(offset).take(PORTS.len()) {
        match claim(address, port) {
            Ok(claim) => {
                CLAIMS.lock().unwrap_or_else(PoisonError::into_inner).push(claim);
                return Ok(port);
            }
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            Err(error) => return Err(error),
        }
    }
    let message = format!("all ports from {} to {} are in use", PORTS.start, PORTS.end - 1);
    Err(io::Error::new(io::ErrorKind::AddrInUse, message))
}

fn claim(address: IpAddr, port: u16) -> io::Result<UnixDatagram> {
    let name = SocketAddr::from_abstract_name(format!("conclave-port-{port}"))?;
    let claim = UnixDatagram::bind_addr(&name)?;
    TcpListener::bind((address, port))?;
    UdpSocket::bind((address, port))?;
    Ok(claim)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[test]
    fn reserved_port_is_not_offered_again_although_nothing_listens_on_it() {
        let port = reserve_port(LOOPBACK).unwrap();
        assert_eq!(claim(LOOPBACK, port).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        assert_ne!(reserve_port(LOOPBACK).unwrap(), port);
    }

    #[test]
    fn port_of_another_program_is_not_claimed() {
        let (tcp, udp) = (TcpListener::bind((LOOPBACK, 0)), UdpSocket::bind((LOOPBACK, 0)));
        for address in [tcp.as_ref().unwrap().local_addr(), udp.as_ref().unwrap().local_addr()] {
            let error = claim(LOOPBACK, address.unwrap().port()).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        }
    }
}
