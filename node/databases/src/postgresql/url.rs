//! Parses the variable `url` with the options of libpq: where the database is, and how TLS is used.

use std::num::NonZeroU32;

use percent_encoding::percent_decode_str;
use tokio_postgres::Config;
use tokio_postgres::config::{ChannelBinding, Host, SslMode, SslNegotiation};

use super::scram::ITERATIONS;
use crate::error::{DatabaseError, invalid_url};
use crate::tls::{TlsMode, parse_sslmode};

#[derive(Debug)]
pub(super) struct Url {
    pub(super) config: Config,
    pub(super) tls: TlsMode,
    /// For the passwords that Conclave generates.
    pub(super) scram_iterations: NonZeroU32,
}

/// Parses the value. Error texts do not repeat it, since it is a secret.
pub(super) fn parse(url: &str) -> Result<Url, DatabaseError> {
    let url = url.trim();
    let has_scheme = url.starts_with("postgresql://") || url.starts_with("postgres://");
    let (base, options) = url.split_once('?').unwrap_or((url, ""));
    let mut full = if has_scheme { base.to_owned() } else { format!("postgresql://{base}") };
    let mut protection = TlsMode::VerifyFull;
    let mut scram_iterations = ITERATIONS;
    let mut names_binding = false;
    let mut separator = '?';
    for (position, option) in options.split('&').filter(|option| !option.is_empty()).enumerate() {
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        let decoded = percent_decode_str(value).decode_utf8_lossy();
        let accepted = match (name, &*decoded) {
            ("sslmode", mode) => {
                protection = parse_sslmode(mode)?;
                continue;
            }
            ("scram_iterations", count) => {
                let Some(count) = count.parse().ok().filter(|count| *count <= ITERATIONS) else {
                    return invalid_url(format!(
                        "scram_iterations must be a number from 1 to {ITERATIONS}"
                    ));
                };
                scram_iterations = count;
                continue;
            }
            // The JDBC spelling. The certificate is verified in any case.
            ("ssl", "true") | ("sslrootcert", "system") => continue,
            (one @ ("sslrootcert" | "sslcrl" | "sslcrldir"), _) => {
                return invalid_url(format!(
                    "{one} refers to a file, which is not supported: store the CA certificate \
                     in the sibling variable ca-cert, and remove {one}"
                ));
            }
            (one @ ("sslcert" | "sslkey" | "sslpassword"), _) => {
                return invalid_url(format!(
                    "{one} is for client certificates, but Conclave uses password \
                     authentication: remove it"
                ));
            }
            (one @ ("passfile" | "service" | "servicefile"), _) => {
                return invalid_url(format!(
                    "{one} refers to a file, which is not supported: remove the option"
                ));
            }
            ("gssencmode", "require") => {
                return invalid_url(
                    "gssencmode=require is not supported: remove it and use TLS instead",
                );
            }
            ("target_session_attrs", "primary") => "target_session_attrs=read-write",
            ("target_session_attrs", "standby" | "read-only") => {
                return invalid_url(
                    "target_session_attrs selects a standby, which cannot change passwords: use \
                     read-write",
                );
            }
            // These do not matter for managing users.
            ("target_session_attrs", "prefer-standby")
            | (
                "application_name"
                | "fallback_application_name"
                | "client_encoding"
                | "gssencmode"
                | "krbsrvname"
                | "gsslib"
                | "gssdelegation"
                | "sslcompression"
                | "sslsni"
                | "sslcertmode"
                | "ssl_min_protocol_version"
                | "ssl_max_protocol_version"
                | "keepalives_count",
                _,
            ) => continue,
            (
                "channel_binding"
                | "connect_timeout"
                | "dbname"
                | "host"
                | "hostaddr"
                | "keepalives"
                | "keepalives_idle"
                | "keepalives_interval"
                | "keepalives_retries"
                | "load_balance_hosts"
                | "options"
                | "password"
                | "port"
                | "sslnegotiation"
                | "target_session_attrs"
                | "tcp_user_timeout"
                | "user",
                _,
            ) => {
                names_binding |= name == "channel_binding";
                option
            }
            _ => {
                let number = position + 1;
                return invalid_url(format!("option {number} is not supported: remove it"));
            }
        };
        full.push(separator);
        full.push_str(accepted);
        separator = '&';
    }
    let mut config: Config = full.parse().map_err(|_| {
        DatabaseError::settings(
            "the variable url is not a PostgreSQL URL: use HOST:PORT/DATABASE, or \
             postgresql://HOST:PORT/DATABASE?OPTION=VALUE",
        )
    })?;
    if config.get_password().is_some() || config.get_user().is_some() {
        return invalid_url(
            "it contains credentials: store them in the username and password variables instead",
        );
    }
    if config.get_hosts().iter().any(|host| matches!(host, Host::Unix(_))) {
        // With a local socket, whoever may write the variable could act as the node's own user.
        return invalid_url("Unix sockets are not supported: specify a host and a port");
    }
    if config.get_hosts().is_empty() {
        // Without a host name, the certificate must be valid for the address.
        for address in config.get_hostaddrs().to_vec() {
            config.host(address.to_string());
        }
    }
    if !names_binding {
        // Most logins do not need channel binding, and a proxy that terminates TLS would break it.
        config.channel_binding(ChannelBinding::Disable);
    }
    if protection == TlsMode::Disable {
        // No TLS request is sent to the server, and the connector returns the stream as it is.
        config.ssl_negotiation(SslNegotiation::Direct);
    }
    // Opportunistic TLS protects against nobody.
    config.ssl_mode(SslMode::Require);
    Ok(Url { config, tls: protection, scram_iterations })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libpq_urls_are_parsed_with_their_tls_mode() {
        for (url, protection) in [
            ("db.example.com", TlsMode::VerifyFull),
            ("db.example.com:5432/app", TlsMode::VerifyFull),
            ("postgres://db/app?sslmode=verify-full", TlsMode::VerifyFull),
            ("postgresql://db/app?sslmode=require&application_name=x", TlsMode::VerifyFull),
            ("db/app?sslmode=prefer&target_session_attrs=primary", TlsMode::VerifyFull),
            ("db/app?sslrootcert=system&sslmode=verify%2Dfull", TlsMode::VerifyFull),
            ("db/app?ssl=true&channel_binding=require", TlsMode::VerifyFull),
            ("db/app?sslmode=verify-ca&gssencmode=disable", TlsMode::VerifyCa),
            ("db/app?connect_timeout=3&sslmode=disable", TlsMode::Disable),
            ("/app?hostaddr=10.0.0.1", TlsMode::VerifyFull),
        ] {
            let Url { config, tls: found, .. } =
                parse(url).unwrap_or_else(|error| panic!("{url}: {error}"));
            assert_eq!(found, protection, "{url}");
            assert_eq!(config.get_hosts().len(), 1, "{url}");
            let binds = config.get_channel_binding() != ChannelBinding::Disable;
            assert_eq!(binds, url.contains("binding"), "{url}");
        }
    }

    #[test]
    fn unsupported_url_options_are_refused_with_a_hint() {
        for (url, word) in [
            ("db/app?sslmode=yes", "verify-full, verify-ca or disable"),
            ("db/app?sslrootcert=/etc/ca.pem", "the sibling variable ca-cert"),
            ("db/app?sslcert=/etc/me.pem", "uses password authentication"),
            ("db/app?application_name=x&hunter2=1", "option 2 is not supported"),
            ("db/app?target_session_attrs=standby", "read-write"),
            ("postgresql://me:hunter2@db/app", "the username and password variables"),
            ("db/app?password=hunter2", "the username and password variables"),
            ("db/app?host=/var/run/postgresql", "Unix sockets are not supported"),
            ("db/app?scram_iterations=0", "from 1 to 4096"),
            ("db:port/app", "use HOST:PORT/DATABASE"),
        ] {
            let error = parse(url).unwrap_err().to_string();
            assert!(error.contains(word) && !error.contains("hunter2"), "{url}: {error}");
        }
    }
}
