//! The section `[console]`: the web console.

use std::path::{Path, PathBuf};

use conclave_api_core::settings::origin_host;
use conclave_domain::types::id::AccountName;

use super::checker::Checker;
use super::declaration::{EMPTY, Scope, section};
use super::given::{Given, Parsed, account, flag};

/// Authenticators by which people can log in to the console.
const AUTHENTICATORS: [&str; 2] = ["authn-ldap/", "authn-oidc/"];

section! {
    /// These settings control the web console.
    ConsoleConfig = "console", Always {
        /// Whether nodes serve the web console at `/ui/`.
        enabled: bool = "enabled".default(true).scope(Scope::Cluster), flag;

        /// The account that console users log in to. If the value is empty, the account whose name sorts first is used.
        account: Option<AccountName> = "account".default("").scope(Scope::Cluster), |it| it.optional(account);

        /// The login methods that the console offers: `"password"`, or authenticators such as `"authn-ldap/corp"` and
        /// `"authn-oidc/idp"`. If the list is empty, the console offers only the enabled LDAP authenticators. If there
        /// are none, it offers password login and the enabled OpenID Connect providers.
        log_in: Vec<String> = "log_in".default(EMPTY).scope(Scope::Cluster), |it| it.list(login_method);

        /// The origins at which users can use passkeys, such as `"https://conclave.example.com"`. If the list is empty,
        /// passkeys are unavailable. The host of the first origin is the relying party ID, and the other hosts must be
        /// that host or its subdomains. If you change the first host, all existing passkeys stop working.
        passkey_origins: Vec<String> = "passkey_origins".default(EMPTY).scope(Scope::Cluster), passkey_origins;

        /// The absolute path of a directory from which to serve the console instead of the embedded files. This setting
        /// is intended for console development.
        files: Option<PathBuf> = "files".default("").reloadable(), |it| it.optional(directory);
    }
}

fn login_method(it: Given<'_>) -> Parsed<String> {
    let is_known = |name: &str| {
        name == "password" || AUTHENTICATORS.iter().any(|known| name.starts_with(known))
    };
    it.matching(is_known, "specify \"password\", or authenticators such as \"authn-ldap/corp\"")
}

fn passkey_origins(it: Given<'_>) -> Parsed<Vec<String>> {
    let origins = it.list(|it| {
        let remedy = "specify \"https://HOST\" or \"https://HOST:PORT\", with a DNS name in lowercase, no path and no port 443";
        it.matching(|origin| origin_host(origin).is_some(), remedy)
    })?;
    let first =
        origins.first().and_then(|origin| origin_host(origin)).unwrap_or_default().to_owned();
    let is_below = |host: &str| {
        host.strip_suffix(&first).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    };
    it.list(|it| {
        let remedy = "specify the host of the first origin, or a subdomain of it";
        it.matching(|origin| origin_host(origin).is_some_and(is_below), remedy)
    })
}

fn directory(it: Given<'_>) -> Parsed<PathBuf> {
    let is_console = |path: &str| path.starts_with('/') && Path::new(path).join("app.js").exists();
    it.matching(is_console, "specify the absolute path of the directory api/console")
        .map(PathBuf::from)
}
