//! The commands for users, which are compatible with Conjur's command line, and `conclave import`. They reach a
//! server only through its public HTTP API, so this crate must not depend on storage, consensus or the server.
//!
//! [`settings`] come from the environment and `.conjurrc`, credentials from the environment and [`netrc`]. [`api`] is
//! the HTTPS client, and [`output`] prints results.

mod access;
pub mod api;
mod authenticators;
pub mod authn;
mod batch;
mod browser_login;
pub mod cas;
pub mod certificates;
pub mod conjurrc;
mod connect;
mod credentials;
mod device_login;
pub mod environment;
pub mod follow;
mod host_factories;
mod ids;
mod import;
pub mod input;
mod ldap_sync;
mod login;
pub mod netrc;
pub mod output;
mod policies;
pub mod progress;
mod resources;
mod roles;
pub mod session;
pub mod settings;
mod variables;
pub mod x509_files;

pub use access::{AccessArgs, access};
pub use authenticators::{AuthenticatorArgs, AuthenticatorCommand, authenticator};
pub use connect::{CA_EXAMPLES, CaArgs, CaCommand, ConnectCommand, ca, connect, print_key_token};
pub use credentials::{ChangePasswordArgs, HostCommand, RotateArgs, UserCommand, host, user};
pub use host_factories::{
    HostCreateArgs, HostfactoryCommand, HostsCommand, TokenArg, TokenCreateArgs, TokenRevokeArgs,
    TokensCommand, hostfactory,
};
pub use import::{ImportArgs, import};
pub use ldap_sync::{
    LdapSyncApplyArgs, LdapSyncArgs, LdapSyncCommand, LdapSyncShowArgs, ldap_sync,
};
pub use login::{AuthenticateArgs, InitArgs, LoginArgs, authenticate, init, login, logout, whoami};
pub use policies::{PolicyCommand, PolicyLoadArgs, PolicyReplaceArgs, PolicyShowArgs, policy};
pub use resources::{
    CheckArgs, ExistsArgs, ExitCodeArgs, IdArg, ListArgs, PermittedRolesArgs, PubkeysCommand,
    ResourceCommand, check, list, pubkeys, resource,
};
pub use roles::{GrantsArgs, MembershipsArgs, RoleCommand, role};
pub use variables::{VariableCommand, VariableGetArgs, VariableSetArgs, variable};
