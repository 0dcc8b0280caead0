//! Addresses of LDAP servers, and connections to them.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use conclave_x509::server_verifier::{certificate_error, describe};
use ldap3::{Ldap, LdapConnAsync, LdapConnSettings, LdapError, StdStream};
use rustls::ClientConfig;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::client::{OutboundClient, OutboundError};

/// Limit of servers for one directory.
const SERVERS_MAX: usize = 8;

/// How a connection is encrypted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TlsMode {
    /// Not encrypted.
    Plain,
    /// TLS on the plain text port, started before anything else is sent.
    StartTls,
    /// TLS from the first byte.
    Tls,
}

/// An LDAP server.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct LdapServer {
    pub(crate) tls_mode: TlsMode,
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl fmt::Display for LdapServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// Parses `ldap://` and `ldaps://` URLs, separated by spaces or commas. `tls_mode` is for
/// `ldap://`.
pub(crate) fn parse_servers(
    urls: &str,
    tls_mode: TlsMode,
) -> Result<Vec<LdapServer>, &'static str> {
    let urls = urls.split([' ', ',']).map(str::trim).filter(|url| !url.is_empty());
    let servers = urls.map(|url| {
        let (cover, rest, port) = if let Some(rest) = url.strip_prefix("ldaps://") {
            (TlsMode::Tls, rest, 636)
        } else if let Some(rest) = url.strip_prefix("ldap://") {
            (tls_mode, rest, if tls_mode == TlsMode::Tls { 636 } else { 389 })
        } else {
            return Err("uri or host: a server address must start with ldap:// or ldaps://");
        };
        let authority: http::uri::Authority = rest
            .trim_end_matches('/')
            .parse()
            .map_err(|_| "uri or host: a server's address is not a valid host and port")?;
        if authority.as_str().contains('@') || authority.host().is_empty() {
            return Err("uri or host: a server's address is not a valid host and port");
        }
        let host = authority.host().trim_start_matches('[').trim_end_matches(']').to_owned();
        Ok(LdapServer { tls_mode: cover, host, port: authority.port_u16().unwrap_or(port) })
    });
    let servers: Vec<LdapServer> = servers.take(SERVERS_MAX).collect::<Result<_, _>>()?;
    if servers.is_empty() { Err("uri or host: no server is configured") } else { Ok(servers) }
}

/// The servers that annotations name, or the operator's default.
pub fn servers_from_annotations(
    annotations: &HashMap<String, String, impl std::hash::BuildHasher>,
    uri: Option<String>,
    plain_allowed: bool,
) -> Result<Vec<LdapServer>, &'static str> {
    let tls_mode = match annotations.get("connect_type").map(|text| text.to_ascii_lowercase()) {
        None => TlsMode::StartTls,
        Some(kind) => match kind.as_str() {
            "tls" | "starttls" | "start_tls" => TlsMode::StartTls,
            "ssl" | "ldaps" | "simple_tls" => TlsMode::Tls,
            "plain" | "none" => TlsMode::Plain,
            _ => return Err("connect_type must be tls, ssl or plain"),
        },
    };
    let urls = match (annotations.get("uri").cloned(), annotations.get("host")) {
        (Some(uri), _) => uri,
        (None, Some(hosts)) => {
            let port = annotations.get("port").map_or_else(String::new, |port| format!(":{port}"));
            let hosts = hosts.split([' ', ',']).filter(|host| !host.is_empty());
            let urls: Vec<String> = hosts.map(|host| format!("ldap://{host}{port}")).collect();
            urls.join(" ")
        }
        (None, None) => uri.ok_or("neither uri nor host is set")?,
    };
    let servers = parse_servers(&urls, tls_mode)?;
    if servers.iter().any(|server| server.tls_mode == TlsMode::Plain) && !plain_allowed {
        return Err(
            "connect_type: unencrypted connections are not allowed; use tls or ssl, or set \
         api.ldap_plain_allowed",
        );
    }
    Ok(servers)
}

/// Why a request to a directory failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirectoryError {
    /// For audit record, status and log.
    pub reason: String,
    /// Whether it timed out.
    pub is_timeout: bool,
    /// Whether the other servers of the directory must not be tried.
    pub(super) applies_to_all_servers: bool,
}

impl DirectoryError {
    pub(super) fn new(why: impl fmt::Display) -> Self {
        Self { reason: why.to_string(), is_timeout: false, applies_to_all_servers: false }
    }

    /// The directory has not responded in time.
    pub fn timeout(why: impl fmt::Display) -> Self {
        Self { is_timeout: true, ..Self::new(why) }
    }
}

impl From<LdapError> for DirectoryError {
    fn from(error: LdapError) -> Self {
        if let LdapError::Io { source } = &error
            && certificate_error(source).is_some()
        {
            return Self::new(describe(source));
        }
        let is_slow = matches!(error, LdapError::Timeout { .. });
        Self { is_timeout: is_slow, ..Self::new(error) }
    }
}

/// A connection, which closes when it is dropped.
pub struct LdapConnection {
    pub(super) ldap: Ldap,
    pub(super) opened_at: Instant,
    _driver: JoinSet<()>,
}

impl LdapConnection {
    /// Whether the server or an error has closed it.
    pub(crate) fn is_closed(&mut self) -> bool {
        self.ldap.is_closed()
    }
}

/// Waits for a response, with the timeout of all outbound requests.
pub(super) async fn with_deadline<T>(
    outbound: &OutboundClient,
    answer: impl Future<Output = T>,
) -> Result<T, DirectoryError> {
    let waited = tokio::time::timeout_at(outbound.deadline(), answer).await;
    waited.map_err(|_elapsed| DirectoryError::timeout("the server does not respond"))
}

/// Connects to a server, encrypted as its `tls_mode` says.
pub(super) async fn connect(
    outbound: &OutboundClient,
    server: &LdapServer,
    tls: Option<Arc<ClientConfig>>,
) -> Result<LdapConnection, DirectoryError> {
    let stream = outbound.connect(&server.host, server.port).await.map_err(|error| {
        if matches!(error, OutboundError::Forbidden(_)) {
            return DirectoryError::new(error);
        }
        DirectoryError::new(format!("the server is unreachable ({error}); check the host and port"))
    })?;
    let stream = stream.into_std().map_err(DirectoryError::new)?;
    let mut settings = LdapConnSettings::new().set_std_stream(StdStream::Tcp(stream));
    if let Some(tls) = tls {
        settings = settings.set_config(tls);
    }
    settings = settings.set_starttls(server.tls_mode == TlsMode::StartTls);
    let scheme = if server.tls_mode == TlsMode::Tls { "ldaps" } else { "ldap" };
    let host =
        if server.host.contains(':') { format!("[{}]", server.host) } else { server.host.clone() };
    let url = format!("{scheme}://{host}:{}", server.port);
    let (connection, ldap) = LdapConnAsync::with_settings(settings, &url).await?;
    let mut driver = JoinSet::new();
    driver.spawn(async move {
        if let Err(error) = connection.drive().await {
            tracing::debug!(%error, "authn.directory connection");
        }
    });
    Ok(LdapConnection { ldap, opened_at: Instant::now(), _driver: driver })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_urls_are_parsed() {
        let two =
            parse_servers("ldap://a.example, ldaps://b.example:6636/", TlsMode::StartTls).unwrap();
        let of =
            |cover, host: &str, port| LdapServer { tls_mode: cover, host: host.to_owned(), port };
        assert_eq!(
            two,
            [of(TlsMode::StartTls, "a.example", 389), of(TlsMode::Tls, "b.example", 6636)]
        );
        assert_eq!(
            parse_servers("ldap://[2001:db8::1]", TlsMode::Tls).unwrap()[0].host,
            "2001:db8::1"
        );
        for bad in ["", "http://a", "a.example", "ldap://", "ldap://u@a", "ldap:///", "ldap://a b"]
        {
            assert!(parse_servers(bad, TlsMode::Tls).is_err(), "{bad}");
        }
    }
}
