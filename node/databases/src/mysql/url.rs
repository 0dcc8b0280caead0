//! Parses the variable `url` of a MySQL or MariaDB server.

use http::Uri;
use percent_encoding::percent_decode_str;

use crate::error::{DatabaseError, invalid_url};
use crate::tls::{TlsMode, parse_sslmode};

const PORT_DEFAULT: u16 = 3306;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Url {
    pub(super) host: String,
    pub(super) port: u16,
    /// The database that new users must be able to use; it may be empty.
    pub(super) database: String,
    pub(super) tls: TlsMode,
}

/// Error texts do not repeat the value, since it is a secret.
pub(super) fn parse(url: &str) -> Result<Url, DatabaseError> {
    let malformed = || {
        DatabaseError::settings(
            "the variable url is not a MySQL URL: use HOST:PORT/DATABASE, or \
             mysql://HOST:PORT/DATABASE?sslmode=MODE",
        )
    };
    let url = url.trim();
    let ("mysql" | "mariadb", rest) = url.split_once("://").unwrap_or(("mysql", url)) else {
        return Err(malformed());
    };
    let uri: Uri = format!("mysql://{rest}").parse().map_err(|_| malformed())?;
    let authority = uri.authority().filter(|one| !one.host().is_empty()).ok_or_else(malformed)?;
    if authority.as_str().contains('@') {
        return invalid_url(
            "it contains credentials: store them in the username and password variables instead",
        );
    }
    let has_port = authority.as_str() != authority.host();
    let port = if has_port { authority.port_u16().ok_or_else(malformed)? } else { PORT_DEFAULT };
    let mut tls = TlsMode::VerifyFull;
    let options = uri.query().unwrap_or_default().split('&').filter(|option| !option.is_empty());
    for (option, number) in options.zip(1..) {
        let Some(mode) = option.strip_prefix("sslmode=") else {
            return invalid_url(format!("option {number} is not supported: use only sslmode"));
        };
        tls = parse_sslmode(mode)?;
    }
    let database = percent_decode_str(uri.path().trim_start_matches('/')).decode_utf8_lossy();
    let host = authority.host().trim_matches(['[', ']']).to_owned();
    Ok(Url { host, port, database: database.into_owned(), tls })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_has_defaults_for_everything_but_the_host() {
        for (url, host, port, database, tls) in [
            ("db\n", "db", 3306, "", TlsMode::VerifyFull),
            ("db:3307/my%20app?sslmode=prefer", "db", 3307, "my app", TlsMode::VerifyFull),
            ("mysql://[::1]/app?sslmode=verify-ca", "::1", 3306, "app", TlsMode::VerifyCa),
            ("mariadb://db?sslmode=disable", "db", 3306, "", TlsMode::Disable),
        ] {
            assert_eq!(
                parse(url),
                Ok(Url { host: host.into(), port, database: database.into(), tls })
            );
        }
    }

    #[test]
    fn invalid_url_is_refused_without_repeating_it() {
        for (url, remedy) in [
            ("", "use HOST:PORT"),
            ("/hunter2.sock", "use HOST:PORT"),
            ("db:hunter2/app", "use HOST:PORT"),
            ("postgresql://hunter2/app", "use HOST:PORT"),
            ("me:hunter2@db/app", "the username and password variables"),
            ("db?sslmode=disable&password=hunter2", "option 2"),
            ("db?sslmode=hunter2", "verify-full"),
        ] {
            let error = parse(url).unwrap_err().to_string();
            assert!(error.contains(remedy) && !error.contains("hunter2"), "{url}: {error}");
        }
    }
}
