//! The commands for users, which are compatible with Conjur's command line, and `conclave import`. They reach a
//! server only through its public HTTP API, so this crate must not depend on storage, consensus or the server.
//!
//! [`settings`] come from the environment and `.conjurrc`, credentials from the environment and [`netrc`]. [`api`] is
//! the HTTPS client, and [`output`] prints results.

mod access;
pub mod acme;
pub mod api;
mod apps;
mod atomic_directory;
mod authenticators;
pub mod authn;
mod batch;
mod browser_login;
pub mod cas;
pub mod certificates;
pub mod conjurrc;
mod connect;
mod connection;
mod credentials;
mod device_login;
mod diff;
mod dry_run;
pub mod environment;
pub mod events;
mod folders;
pub mod follow;
mod grants;
mod groups;
mod host_factories;
mod id_hints;
mod ids;
mod import;
mod init;
pub mod input;
pub mod issue;
mod kv_value;
pub mod labels;
mod ldap_sync;
mod leases;
mod load_error;
mod load_warnings;
mod login;
mod login_callback;
mod lookup;
pub mod loopback;
mod members;
pub mod netrc;
pub mod operator;
pub mod output;
mod password_login;
mod policies;
mod policy_edits;
pub mod progress;
mod prompt;
mod remaining_access;
mod requests;
mod resources;
mod retry;
mod revocation_reason;
mod roles;
mod row_differences;
mod run;
mod secret_ids;
pub mod session;
mod session_key;
pub mod settings;
mod staleness;
mod status;
pub mod time_arg;
mod tls;
mod undo;
mod users;
mod variable_create;
mod variable_delete;
mod variable_destroy;
mod variable_writes;
mod variables;
mod watch;
pub mod x509_files;

pub use access::{AccessArgs, access};
pub use apps::{AppCommand, app};
pub use authenticators::{AuthenticatorArgs, AuthenticatorCommand, authenticator};
pub use connect::{CA_EXAMPLES, CaArgs, CaCommand, ConnectCommand, ca, connect, print_key_token};
pub use credentials::{ChangePasswordArgs, HostCommand, RotateArgs, host};
pub use diff::{DiffArgs, diff};
pub use grants::{PrivilegeArgs, grant, revoke};
pub use groups::{GroupCommand, group};
pub use host_factories::{
    HostCreateArgs, HostfactoryCommand, HostsCommand, TokenArg, TokenCreateArgs, TokenRevokeArgs,
    TokensCommand, hostfactory,
};
pub use import::{ImportArgs, import};
pub use init::{InitArgs, init};
pub use ldap_sync::{
    LdapSyncApplyArgs, LdapSyncArgs, LdapSyncCommand, LdapSyncShowArgs, ldap_sync,
};
pub use leases::{LeaseCommand, LeaseListArgs, LeaseRevokeArgs, lease};
pub use login::{
    AuthenticateArgs, AuthnCommand, LoginArgs, LogoutArgs, authenticate, authn, login, logout,
    whoami,
};
pub use policies::{PolicyCommand, PolicyLoadArgs, PolicyReplaceArgs, PolicyShowArgs, policy};
pub use requests::{RequestCommand, request};
pub use resources::{
    CheckArgs, ExistsArgs, ExitCodeArgs, IdArg, ListArgs, PermittedRolesArgs, PubkeysCommand,
    ResourceCommand, check, list, pubkeys, resource,
};
pub use roles::{GrantsArgs, MembershipsArgs, RoleCommand, role};
pub use run::{RunArgs, run};
pub use secret_ids::{SecretIdAddArgs, SecretIdCommand};
pub use status::status;
pub use undo::{UndoArgs, undo};
pub use users::{UserCommand, user};
pub use variables::{VariableCommand, VariableGetArgs, variable};
pub use watch::{WatchArgs, watch};
