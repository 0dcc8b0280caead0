//! The section `[console]`: the web console.

use std::path::{Path, PathBuf};

use conclave_domain::id::AccountName;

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

fn directory(it: Given<'_>) -> Parsed<PathBuf> {
    let is_console = |path: &str| path.starts_with('/') && Path::new(path).join("app.js").exists();
    it.matching(is_console, "specify the absolute path of the directory api/console")
        .map(PathBuf::from)
}
