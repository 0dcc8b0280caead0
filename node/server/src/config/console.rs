//! The section `[console]`: the web console.

use std::path::{Path, PathBuf};

use conclave_api_core::settings::origin_host;
use conclave_domain::types::id::AccountName;

use super::checker::Checker;
use super::declaration::{EMPTY, Scope, section};
use super::error::invalid;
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
        /// passkeys are unavailable. Each host must be the relying party ID or a subdomain of it. If you change the first
        /// host, the passkeys that were enrolled without `console.passkey_rp_id` stop working.
        passkey_origins: Vec<String> = "passkey_origins".default(EMPTY).scope(Scope::Cluster), |it| it.list(origin);

        /// The relying party ID, which is the domain that new passkeys belong to. If the value is empty, the host of the
        /// first origin is used. For sibling hosts, specify their parent domain, such as `"example.com"`. Passkeys are
        /// still accepted only at the listed origins. If you change the value, passkeys enrolled with it stop working.
        passkey_rp_id: Option<String> = "passkey_rp_id".default("").scope(Scope::Cluster), |it| it.optional(domain);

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

fn origin(it: Given<'_>) -> Parsed<String> {
    let remedy = "specify \"https://HOST\" or \"https://HOST:PORT\", with a DNS name in lowercase, no path and no port 443";
    it.matching(|origin| origin_host(origin).is_some(), remedy)
}

fn domain(it: Given<'_>) -> Parsed<String> {
    let is_domain =
        |name: &str| name.contains('.') && origin_host(&format!("https://{name}")) == Some(name);
    it.matching(is_domain, "specify a domain in lowercase, such as \"example.com\"")
}

pub(super) fn read_console(checker: &mut Checker<'_>) -> Option<ConsoleConfig> {
    let console = ConsoleConfig::read(checker)?;
    let first = console.passkey_origins.first().and_then(|origin| origin_host(origin));
    let id = console.passkey_rp_id.as_deref().or(first).unwrap_or_default();
    for origin in &console.passkey_origins {
        let rest = origin_host(origin).and_then(|host| host.strip_suffix(id));
        let is_covered = rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
        if !is_covered {
            let fix = format!(
                "specify {id} or a subdomain of it, or set console.passkey_rp_id to a parent \
                 domain of all origins"
            );
            checker.refuse(invalid("console.passkey_origins", origin, fix));
        }
    }
    Some(console)
}

fn directory(it: Given<'_>) -> Parsed<PathBuf> {
    let is_console = |path: &str| path.starts_with('/') && Path::new(path).join("app.js").exists();
    it.matching(is_console, "specify the absolute path of the directory api/console")
        .map(PathBuf::from)
}
