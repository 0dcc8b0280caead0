//! The sections `[vault]` and `[acme]`: settings for clients of certificates.

use std::net::{IpAddr, SocketAddr};

use conclave_api_core::settings::Settings;
use conclave_domain::id::AccountName;

use super::api::parse_token_ttl;
use super::checker::Checker;
use super::environment;
use super::error::invalid;
use super::raw::{RawAcme, RawVault};
use super::values::parse_account;

const DNS_PORT: u16 = 53;

/// Clients of certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificatesConfig {
    /// The account of requests to Vault's API that name no namespace.
    pub vault_account: Option<AccountName>,
    /// Lifetime of the tokens of Vault's API.
    pub vault_token_seconds: u32,
    /// The DNS server that proofs of ACME clients are looked up with; by default those of the system.
    pub dns_server: Option<SocketAddr>,
}

/// Validates the sections. A DNS server in the environment overrides them.
pub(super) fn validate_certificates(
    vault: &RawVault,
    acme: &RawAcme,
    environment_dns: Option<&String>,
    checker: &mut Checker<'_>,
) -> CertificatesConfig {
    let given = |text: &Option<String>| text.clone().filter(|text| !text.trim().is_empty());
    let vault_account =
        given(&vault.account).and_then(|name| checker.check(parse_account("vault.account", &name)));
    let vault_token_seconds = vault
        .token_ttl
        .and_then(|seconds| checker.check(parse_token_ttl("vault.token_ttl", &seconds.to_string())))
        .unwrap_or_else(|| Settings::default().vault_token_seconds);
    let from_file = given(&acme.dns_server).map(|text| ("acme.dns_server", text));
    let from_environment =
        given(&environment_dns.cloned()).map(|text| (environment::ACME_DNS_SERVER, text));
    let dns_server = from_environment.or(from_file).and_then(|(name, text)| {
        let address = text.trim().parse::<IpAddr>().map(|ip| SocketAddr::new(ip, DNS_PORT));
        let parsed = address.ok().or_else(|| text.trim().parse().ok());
        if parsed.is_none() {
            checker.refuse(&invalid(
                name,
                &text,
                "use an IP address, such as \"10.0.0.2\", or 10.0.0.2:5353",
            ));
        }
        parsed
    });
    CertificatesConfig { vault_account, vault_token_seconds, dns_server }
}
