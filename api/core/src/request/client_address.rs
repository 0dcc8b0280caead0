//! Finds the client's address: that of the TCP peer (or the one in the PROXY protocol header), or
//! the one that a trusted proxy reports.
//!
//! Audit records, address restrictions and rate limits all use this address.

use std::net::{IpAddr, SocketAddr};

use http::HeaderMap;
use ipnet::IpNet;

/// The client's address: the peer's, unless the peer is a trusted proxy. Then it is the last entry
/// of `X-Forwarded-For` that is not a trusted proxy, else the first entry, else the peer.
///
/// An invalid entry ends the search, since nothing to the left of it can be trusted. Loopback is
/// not trusted by default: a local balancer that passes TCP connections through cannot remove the
/// header.
pub fn resolve(peer: IpAddr, headers: &HeaderMap, trusted: &[IpNet]) -> IpAddr {
    let peer = peer.to_canonical();
    if !is_trusted(peer, trusted) {
        return peer;
    }
    let mut found = peer;
    let values: Vec<_> = headers.get_all("x-forwarded-for").iter().collect();
    for value in values.into_iter().rev() {
        let Ok(value) = value.to_str() else { return found };
        for entry in value.rsplit(',') {
            let Some(entry) = parse_forwarded_address(entry) else { return found };
            if !is_trusted(entry, trusted) {
                return entry;
            }
            found = entry;
        }
    }
    found
}

fn is_trusted(address: IpAddr, trusted: &[IpNet]) -> bool {
    trusted.iter().any(|range| range.contains(&address))
}

/// An entry with or without a port, brackets or spaces.
fn parse_forwarded_address(entry: &str) -> Option<IpAddr> {
    let entry = entry.trim();
    let bare = entry.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(entry);
    let address = bare
        .parse::<IpAddr>()
        .or_else(|_port| bare.parse::<SocketAddr>().map(|address| address.ip()))
        .or_else(|_bracketed| entry.parse::<SocketAddr>().map(|address| address.ip()));
    address.ok().map(|address| address.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(peer: &str, forwarded: &[&str]) -> String {
        let mut headers = HeaderMap::new();
        for value in forwarded {
            headers.append("x-forwarded-for", value.parse().unwrap());
        }
        let trusted = ["10.0.0.0/8", "::1/128"].map(|network| network.parse().unwrap());
        resolve(peer.parse().unwrap(), &headers, &trusted).to_string()
    }

    #[test]
    fn x_forwarded_for_counts_only_from_trusted_proxies() {
        assert_eq!(client("9.9.9.9", &["1.1.1.1"]), "9.9.9.9");
        assert_eq!(client("127.0.0.1", &["1.1.1.1"]), "127.0.0.1");
        assert_eq!(client("10.1.1.1", &["6.6.6.6, 1.1.1.1, 10.2.2.2"]), "1.1.1.1");
        assert_eq!(client("10.1.1.1", &["6.6.6.6", "1.1.1.1:443, 10.2.2.2"]), "1.1.1.1");
        assert_eq!(client("::1", &["[2001:db8::1]:80"]), "2001:db8::1");
        assert_eq!(client("10.1.1.1", &["10.3.3.3, 10.2.2.2"]), "10.3.3.3");
        assert_eq!(client("10.1.1.1", &["1.1.1.1, garbage, 10.2.2.2"]), "10.2.2.2");
        assert_eq!(client("10.1.1.1", &[]), "10.1.1.1");
        assert_eq!(client("::ffff:10.1.1.1", &["::ffff:1.1.1.1"]), "1.1.1.1");
        assert_eq!(client("10.1.1.1", &["1.1.1.1, 127.0.0.1"]), "127.0.0.1");
    }
}
