//! The commands for users, which are compatible with Conjur's command line, and `conclave migrate`. They reach a
//! server only through its public HTTP API, so this crate must not depend on storage, consensus or the server.
//!
//! Each module uses only those above it in this table.
//!
//! | Module | Contents |
//! |---|---|
//! | [`environment`] | The environment variables |
//! | [`terminal`] | Prompts, input and output |
//! | [`api`] | The HTTPS client, with its TLS settings and retries |
//! | [`config`] | The settings in `.conjurrc`, and the saved logins in `.netrc` |
//! | [`session`] | The settings, credentials and access token of one command |
//! | [`args`] | Parsers of IDs, times and other common arguments |
//! | [`rotation_check`] | The flag `--check` of the commands that list what to rotate |
//! | [`files`] | Certificate files, and directories that are replaced in one step |
//! | [`routes`] | Calls to the server that several commands share |
//! | [`events`] | The client of the event stream |
//! | [`commands`] | The commands, by topic |

pub mod api;
pub mod args;
pub mod commands;
pub mod config;
pub mod environment;
pub mod events;
pub mod files;
mod former_paths;
pub mod rotation_check;
pub mod routes;
pub mod session;
pub mod terminal;

pub use commands::access::grants::{PrivilegeArgs, grant, revoke};
pub use commands::access::requests::{RequestCommand, request};
pub use commands::access::roles::{GrantsArgs, MembershipsArgs, RoleCommand, role};
pub use commands::access::{AccessArgs, access};
pub use commands::authenticators::{AuthenticatorArgs, AuthenticatorCommand, authenticator};
pub use commands::identity::apps::{AppCommand, app};
pub use commands::identity::credentials::{ChangePasswordArgs, RotateArgs};
pub use commands::identity::groups::{GroupCommand, group};
pub use commands::identity::host_factories::{
    HostCreateArgs, HostfactoryCommand, HostsCommand, TokenArg, TokenCreateArgs, TokenRevokeArgs,
    TokensCommand, hostfactory,
};
pub use commands::identity::hosts::{HostCommand, host};
pub use commands::identity::ldap_sync::{
    LdapSyncApplyArgs, LdapSyncArgs, LdapSyncCommand, LdapSyncShowArgs, ldap_sync,
};
pub use commands::identity::secret_ids::{SecretIdAddArgs, SecretIdCommand};
pub use commands::identity::users::{UserCommand, user};
pub use commands::import::remote::key_file::key_file_entries;
pub use commands::import::vault_access::parsers as vault_parsers;
pub use commands::import::{ImportArgs, import};
pub use commands::init::{InitArgs, init};
pub use commands::journal::diff::{DiffArgs, diff};
pub use commands::journal::undo::{UndoArgs, undo};
pub use commands::leases::{LeaseCommand, LeaseListArgs, LeaseRevokeArgs, lease};
pub use commands::login::{
    AuthenticateArgs, AuthnCommand, LoginArgs, LogoutArgs, authenticate, authn, login, logout,
    whoami,
};
pub use commands::pki::connect::{
    CA_EXAMPLES, CaArgs, CaCommand, ConnectCommand, ca, connect, print_key_token,
};
pub use commands::policy::{
    PolicyCommand, PolicyLoadArgs, PolicyReplaceArgs, PolicyShowArgs, policy,
};
pub use commands::resources::{
    CheckArgs, ExistsArgs, ExitCodeArgs, IdArg, ListArgs, PermittedRolesArgs, PubkeysCommand,
    ResourceCommand, check, list, pubkeys, resource,
};
pub use commands::review::{ReviewArgs, review};
pub use commands::run::{RunArgs, run};
pub use commands::status::status;
pub use commands::variable::{VariableCommand, VariableGetArgs, variable};
pub use commands::watch::{WatchArgs, watch};

#[doc(hidden)]
pub use former_paths::*;
