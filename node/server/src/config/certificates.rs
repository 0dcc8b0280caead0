//! The sections `[vault]` and `[acme]`: settings for clients of certificates.

use std::net::{IpAddr, SocketAddr};

use conclave_domain::types::id::AccountName;

use super::checker::Checker;
use super::declaration::{Scope, section};
use super::given::{Given, Parsed, account, token_lifetime};

const DNS_PORT: u16 = 53;

section! {
    /// This section configures the Vault-compatible API.
    VaultConfig = "vault", Always {
        /// The account for requests that have no `X-Vault-Namespace` header. It can be omitted if the cluster has a
        /// single account.
        account: Option<AccountName> = "account".default("").scope(Scope::Cluster), |it| it.optional(account);

        /// The lifetime, in seconds, of a token from a Vault login, and of each extension by `renew-self`. The range is
        /// 1 to 18000.
        token_seconds: u32 = "token_ttl".default(3600).scope(Scope::Cluster), token_lifetime;
    }
}

section! {
    /// This section configures the ACME server.
    AcmeConfig = "acme", Always {
        /// The IP address and optional port of the DNS server used to validate challenges, such as `"10.0.0.53:53"`. If
        /// the value is empty, the system's DNS servers are used.
        dns_server: Option<SocketAddr> = "dns_server"
            .default("").scope(Scope::Node).reloadable().variable("CONCLAVE_ACME_DNS_SERVER"),
            |it| it.optional(dns_server);
    }
}

fn dns_server(it: Given<'_>) -> Parsed<SocketAddr> {
    let text = it.text()?.trim();
    let address = text.parse::<IpAddr>().map(|ip| SocketAddr::new(ip, DNS_PORT));
    address
        .or_else(|_| text.parse())
        .map_err(|_| it.refuse("use an IP address, such as \"10.0.0.2\", or 10.0.0.2:5353"))
}
