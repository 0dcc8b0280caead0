//! The sections `[vault]` and `[acme]`: settings for clients of certificates.

use std::net::{IpAddr, SocketAddr};

use conclave_domain::model::annotation::value::TOKEN_TTL_SECONDS_MAX;
use conclave_domain::types::id::AccountName;

use super::checker::Checker;
use super::declaration::{Scope, section};
use super::given::{Given, Parsed, account, flag, integer};

const DNS_PORT: u16 = 53;

section! {
    /// This section configures the Vault-compatible API.
    VaultConfig = "vault", Always {
        /// The account for requests that have no `X-Vault-Namespace` header. It can be omitted if the cluster has a
        /// single account.
        account: Option<AccountName> = "account".default("").scope(Scope::Cluster), |it| it.optional(account);

        /// The TTL, in seconds, of the Vault tokens of a role that has no annotation `vault/token-ttl`. The range is 1
        /// to 315360000.
        token_seconds: u32 = "token_ttl".default(3600).scope(Scope::Cluster), token_ttl;

        /// For how many seconds after its login a host can renew a Vault token, unless the host has the annotation
        /// `vault/token-max-ttl`. The default is 32 days, as in Vault. It does not apply to users.
        host_token_seconds_max: u32 = "host_token_max_ttl".default(2_764_800).scope(Scope::Cluster), token_ttl;

        /// If true, a path that the caller cannot see gets status 404 instead of 403, which clients take for a
        /// deletion. An upgrade from 0.2.0 stores true.
        hides_forbidden_paths: bool = "hide_forbidden_paths".default(false).scope(Scope::Cluster), flag;

        /// If true, `host_token_max_ttl` is ignored, and the token of a role without `vault/token-max-ttl` or a period
        /// is extended only while it has an active lease. Leases end with their token only if its role has a maximum
        /// TTL. An upgrade from 0.2.0 stores true.
        renewal_needs_lease: bool = "renewal_needs_lease".default(false).scope(Scope::Cluster), flag;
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

fn token_ttl(it: Given<'_>) -> Parsed<u32> {
    let seconds = integer(it).ok().filter(|seconds| (1..=TOKEN_TTL_SECONDS_MAX).contains(seconds));
    seconds.ok_or_else(|| {
        it.refuse(format!("specify a number of seconds from 1 to {TOKEN_TTL_SECONDS_MAX}"))
    })
}
