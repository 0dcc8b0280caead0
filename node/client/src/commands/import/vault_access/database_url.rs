//! Translates the address of a database connection. Vault's URL can contain a password, so only known parts are kept.

use conclave_domain::rules::lease::Engine;
use serde_json::Value;

use super::inventory::text;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct DatabaseUrl {
    /// `HOST:PORT/DATABASE`.
    address: String,
    pub(super) tls: Tls,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tls {
    Disabled,
    /// Vault accepts any certificate, or none. Conclave has no such mode.
    Unverified,
    VerifiedCa,
    Verified,
}

impl DatabaseUrl {
    /// `details` are the connection's `connection_details`.
    pub(super) fn parse(engine: Engine, details: &Value) -> Option<Self> {
        let url = text(details, "connection_url").trim();
        let (address, tls) = match engine {
            Engine::PostgreSql => postgresql(url)?,
            Engine::MySql => mysql(url, !text(details, "tls_ca").is_empty())?,
        };
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-:/[]%".contains(c);
        let is_complete = !address.starts_with(['/', ':', '%']) && !address.ends_with('/');
        (is_complete && address.chars().all(is_plain)).then_some(Self { address, tls })
    }

    /// The value of the variable `url`.
    pub(super) fn value(&self) -> String {
        let options = match self.tls {
            Tls::Disabled => "?sslmode=disable",
            Tls::VerifiedCa => "?sslmode=verify-ca",
            Tls::Unverified | Tls::Verified => "",
        };
        format!("{}{options}", self.address)
    }
}

fn option<'a>(options: &'a str, separator: char, name: &str) -> Option<&'a str> {
    options.rsplit(separator).find_map(|one| one.strip_prefix(name)?.strip_prefix('='))
}

/// What follows the credentials, and the options. `None` if an `@` could be part of an option.
fn without_credentials(url: &str) -> Option<(&str, &str)> {
    let (credentials, rest) = url.rsplit_once('@').unwrap_or(("", url));
    (!credentials.contains('?')).then(|| rest.split_once('?').unwrap_or((rest, "")))
}

fn postgresql(url: &str) -> Option<(String, Tls)> {
    let rest = url.strip_prefix("postgresql://").or_else(|| url.strip_prefix("postgres://"));
    let (address, mode) = if let Some(rest) = rest {
        let (address, options) = without_credentials(rest)?;
        let moves = |name: &&str| option(options, '&', name).is_some();
        if !address.contains('/') || ["host", "hostaddr", "port", "dbname"].iter().any(moves) {
            return None;
        }
        (address.to_owned(), option(options, '&', "sslmode"))
    } else if url.contains(['\'', '\\']) {
        return None;
    } else {
        let field = |name: &str| option(url, ' ', name);
        let (port, database) =
            (field("port").unwrap_or("5432"), field("dbname").or_else(|| field("database"))?);
        (format!("{}:{port}/{database}", field("host")?), field("sslmode"))
    };
    let tls = match mode {
        Some("disable") => Tls::Disabled,
        Some("verify-ca") => Tls::VerifiedCa,
        Some("verify-full") => Tls::Verified,
        _ => Tls::Unverified,
    };
    Some((address, tls))
}

/// The database is omitted: Conclave would require each new user to have access to it, and Vault does not.
fn mysql(url: &str, has_ca: bool) -> Option<(String, Tls)> {
    let (rest, options) = without_credentials(url)?;
    let (address, _) = rest.strip_prefix("tcp(")?.split_once(")/")?;
    let tls = match option(options, '&', "tls") {
        _ if has_ca => Tls::Verified,
        None | Some("false") => Tls::Disabled,
        Some("true") => Tls::Verified,
        Some(_) => Tls::Unverified,
    };
    (!address.is_empty()).then(|| (address.to_owned(), tls))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_address_and_the_tls_mode_are_kept() {
        let (postgresql, mysql) = (Engine::PostgreSql, Engine::MySql);
        for (engine, url, expected) in [
            (postgresql, "postgresql://{{username}}:{{password}}@db:1/shop", Some("db:1/shop")),
            (postgresql, "postgres://u:p@/w@db/a?sslmode=disable", Some("db/a?sslmode=disable")),
            (postgresql, "postgres://db/a?password=p&sslmode=require", Some("db/a")),
            (postgresql, "host=db password=p dbname=a sslmode=verify-full", Some("db:5432/a")),
            (postgresql, "postgres://db/a?password=p@ss/word", None),
            (postgresql, "postgres://db/a?host=other", None),
            (postgresql, "postgres://one,two/a", None),
            (postgresql, "host=/run/postgresql dbname=a", None),
            (postgresql, "password='a host=b dbname=c'", None),
            (mysql, "u:p@tcp(db:3306)/mysql", Some("db:3306?sslmode=disable")),
            (mysql, "u:p@tcp(db)/?tls=true", Some("db")),
            (mysql, "u:p@unix(/run/mysql)/", None),
        ] {
            let found = DatabaseUrl::parse(engine, &json!({"connection_url": url}));
            assert_eq!(found.map(|one| one.value()).as_deref(), expected, "{url}");
        }
    }
}
