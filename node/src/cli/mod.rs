//! The command line interface: its commands, their help texts, and their dispatch.

pub mod audit;
mod audit_search;
pub mod backup;
pub mod backup_store;
pub mod cert;
pub mod cluster;
pub mod cluster_cert;
mod cluster_haproxy;
mod cluster_history;
mod cluster_seed;
mod cluster_status;
mod completions;
pub mod config;
pub mod config_arg;
mod config_settings;
mod confirm;
mod connection;
pub mod exposure;
mod help;
pub mod history;
pub mod inherited_set;
mod key_recovery;
pub mod keys;
mod kubernetes;
mod man_pages;
mod recovery_shares;
mod rehearsal;
mod search;
mod share_arg;
mod site;
mod site_lost;
mod site_status;
mod stdout;
pub mod unseal;
mod usage_hints;
mod version;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue};
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use conclave_client as client;
use conclave_client::output::{OutputFormat, print_note};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_server::runtime::lifecycle;

use crate::dev;
use audit::AuditCommand;
use backup::{BackupCommand, RestoreArgs};
use cert::CertCommand;
use cluster::{AccountCommand, ClusterCommand};
use config::ConfigCommand;
use config_arg::ConfigArg;
use history::HistoryArgs;
use keys::KeysCommand;
use unseal::UnsealArgs;

/// The arguments of `conclave`.
#[derive(Debug, Parser)]
#[command(
    name = "conclave",
    version = version::text(),
    about = "Conclave is a highly available server for secrets, machine identities and certificates.",
    arg_required_else_help = true
)]
pub struct Cli {
    /// Output format.
    #[arg(long, global = true, value_enum, default_value_t, value_name = "FORMAT")]
    output: OutputFormat,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a Conclave node.
    Server(ServerArgs),
    /// Manage the cluster, its members and its TLS certificates.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Manage an active and a passive site for disaster recovery.
    #[command(subcommand)]
    Site(site::SiteCommand),
    /// Issue and manage certificates for services.
    #[command(
        subcommand,
        after_help = "\
To manage the cluster's own TLS certificates, use `conclave cluster cert`.
To manage the service mesh CA, use `conclave mesh`."
    )]
    Cert(CertCommand),
    /// Create, list and delete accounts.
    #[command(subcommand)]
    Account(AccountCommand),
    /// Unseal a node with its passphrase, or with recovery shares.
    ///
    /// If unseal.by is "passphrase" and no passphrase source is configured, the node starts sealed and returns
    /// HTTP 503 until it is unsealed. Recovery shares unseal a node with any method. The node keeps the shares that
    /// it has accepted for 10 minutes after the latest one, so their holders can enter them one after another. Run
    /// this command on the node itself.
    #[command(after_help = "\
Examples:
  conclave unseal --config n1.toml                      # prompt for the passphrase
  conclave unseal --config n1.toml --passphrase-file -  # read it from standard input
  conclave unseal --config n1.toml --share              # prompt for one recovery share")]
    Unseal(UnsealArgs),
    /// Validate or reload a node's configuration.
    #[command(
        subcommand,
        after_help = "\
Examples:
  conclave config check n1.toml && conclave config reload --config n1.toml"
    )]
    Config(ConfigCommand),
    /// Inspect and rotate encryption keys.
    #[command(subcommand)]
    Keys(KeysCommand),
    /// Create and verify backups.
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Create a new cluster from a backup.
    #[command(after_help = "\
This machine becomes the first node. Configure it as you would for `cluster init`, with an empty data
directory. The new cluster has a new ID, so it does not accept nodes or seeds from the old cluster. API keys
and the root certificate in the backup remain valid. All changes made after the backup, including
revocations, are lost.

Decrypting the backup requires the master key of the node that created it. Copy that node's key file to the
path in node.master_key_file, or specify it with --backup-key-file. If that node used a passphrase or an
HSM, use the same [unseal] section, or specify its configuration file with --backup-config. The new node's
own configuration determines the master key that it uses afterward.

Examples:
  conclave restore --config n1.toml conclave-2026-11-22.backup
  conclave server --config n1.toml
  conclave cluster seed --config n1.toml --name n2 --role voter --out n2.seed")]
    Restore(RestoreArgs),
    /// Search, verify and export the audit trail.
    #[command(
        subcommand,
        after_help = "\
Examples:
  conclave audit query --result failure --since 7d
  conclave audit tail -f
  conclave audit verify --config n1.toml                     # exits with 1 if the trail was modified
  conclave audit export --config n1.toml --out trail.jsonl
  conclave audit verify --file trail.jsonl --key PUBLIC_KEY  # verify an export offline
  conclave audit verify --file audit/*.jsonl.zst             # verify archives as one chain"
    )]
    Audit(AuditCommand),
    /// Show the change history of resources, roles and cluster members.
    ///
    /// Each node retains the history for the period set by history.retention_days. The history never contains secret
    /// values, keys or passwords. For reads, logins and denied requests, use `conclave audit`.
    ///
    /// Without --config or CONCLAVE_CONFIG, this command uses HTTPS with your saved login, requires the read
    /// privilege on `webservice:conjur/audit`, and shows only the changes in your account.
    #[command(after_help = "\
Examples:
  conclave history                              # show the latest 100 changes
  conclave history -r variable:app/db/password  # filter by resource
  conclave history --from 4711 --to 4720        # filter by log index
  conclave history --role acme:user:alice --since 7d
  conclave history --event secret-version-added --output json")]
    History(HistoryArgs),
    /// Run a local cluster for development and testing.
    #[command(after_help = "\
Examples:
  conclave dev                      # run until you press Ctrl-C
  conclave dev --data ./dev         # keep data and ports between runs
  conclave dev --run pytest tests/  # run a command against the cluster
  conclave dev --voters 5 --followers 2")]
    Dev(DevArgs),
    /// Configure the connection to a server.
    ///
    /// This command verifies the server's certificate and saves the settings in ~/.conjurrc. If the server is
    /// unreachable, it prints a warning and saves the settings anyway.
    #[command(after_help = "\
Examples:
  conclave init -u https://conclave.example.com -a acme -c root.pem
  conclave init -u https://conclave.example.com -a acme --self-signed
  conclave init -u https://conclave.example.com -a acme -c root.pem -t ldap --service-id corp")]
    Init(client::InitArgs),
    /// Log in and save the API key or a session key in .netrc.
    #[command(after_help = "\
Examples:
  conclave login --browser
  conclave login admin                        # prompt for the password or API key
  conclave login host/ci --password-file key  # read the API key from a file
  conclave login --oidc corp                  # log in with a browser")]
    Login(client::LoginArgs),
    /// Remove the saved credentials, and revoke a session key.
    Logout(client::LogoutArgs),
    /// Show the current user or host.
    Whoami,
    /// Show the server's health and the current login.
    ///
    /// The exit code is 8 if the server is unreachable or not ready. It does not depend on whether you are logged in.
    Status,
    /// Print the version of this binary.
    Version,
    /// Log in and out with classic Conjur CLI syntax.
    #[command(subcommand)]
    Authn(client::AuthnCommand),
    /// Print a short-lived access token.
    #[command(after_help = "\
Example:
  curl --cacert root.pem -H \"$(conclave authenticate -H)\" https://localhost:8443/whoami")]
    Authenticate(client::AuthenticateArgs),
    /// Load, list and show policies.
    #[command(subcommand)]
    Policy(client::PolicyCommand),
    /// Create, read and update secrets.
    #[command(subcommand, visible_alias = "secret")]
    Variable(client::VariableCommand),
    /// List, renew and revoke the leases of dynamic database users.
    #[command(subcommand)]
    Lease(client::LeaseCommand),
    /// List the resources that are visible to you.
    #[command(after_help = "\
Examples:
  conclave list -k variable                    # filter by kind
  conclave list -s db --limit 50 --offset 100  # search, and show one page of results
  conclave list -r group:app/operators -i      # show details of the resources visible to a role
  conclave list -k host --count")]
    List(client::ListArgs),
    /// List recent policy changes, or revert one and restore what it deleted.
    #[command(after_help = "\
Examples:
  conclave undo                # list the changes that you can undo
  conclave undo 42 --dry-run   # preview the undo of change 42
  conclave undo 42")]
    Undo(client::UndoArgs),
    /// Print changes as they happen, and optionally run a command for each.
    #[command(after_help = "\
Examples:
  conclave watch --prefix app
  conclave watch app/db/password --cursor-file db.cursor --exec 'systemctl reload app'
  conclave watch --after 120 --until 180  # show past changes and exit")]
    Watch(client::WatchArgs),
    /// Run a command with secrets in its environment or in files.
    #[command(after_help = "\
The file secrets.yml maps environment variables to secrets:
  DB_PASSWORD: !var app/db/password
  TLS_KEY_FILE: !var:file app/tls/key

Examples:
  conclave run -- ./server
  conclave run --from app/db -- ./server      # pass every secret under app/db
  conclave run --from app/common --from app/prod -- ./server
  conclave run --watch -- ./server            # restart when a secret changes
  conclave run --watch --reload HUP -- nginx -g 'daemon off;'")]
    Run(client::RunArgs),
    /// Inspect a resource and its permissions.
    #[command(
        subcommand,
        after_help = "\
Examples:
  conclave resource show variable:app/db/password
  conclave resource exists host:app/web-01
  conclave resource permitted-roles variable:app/db/password execute"
    )]
    Resource(client::ResourceCommand),
    /// Check whether a role has a privilege on a resource.
    #[command(after_help = "\
Examples:
  conclave check variable:app/db/password execute  # prints true or false
  conclave check -e webservice:ci authenticate     # exits with 6 if the result is false
  conclave check app/db/ create                    # can you add secrets to this folder?
  conclave check variable:app/db/password execute -r host:app/web-01")]
    Check(client::CheckArgs),
    /// Show who has access to a resource, and why.
    #[command(after_help = "\
Examples:
  conclave access variable:app/db/password  # show who can read the secret
  conclave access app/db/                   # show who can read the whole folder
  conclave access policy:app update         # show who can update the policy
  conclave access app/db/password --at 7d   # show who could read the secret a week ago")]
    Access(client::AccessArgs),
    /// Show what changed between two points in time.
    #[command(after_help = "\
Examples:
  conclave diff --from 7d
  conclave diff --from 2026-11-01 --to 2026-12-01 --prefix app")]
    Diff(client::DiffArgs),
    /// Grant a role access to a secret, a folder or another resource.
    #[command(after_help = "\
Examples:
  conclave grant host:shop/web shop/prod/       # read all secrets in the folder, including later ones
  conclave grant group:devs shop/dev/ --write   # also add, change and delete them
  conclave grant group:ops app/db/password --privilege read,update
  conclave grant user:alice app/db/password --print")]
    Grant(client::PrivilegeArgs),
    /// Revoke a role's access to a secret, a folder or another resource.
    #[command(after_help = "\
Examples:
  conclave revoke host:shop/web shop/prod/
  conclave revoke group:devs shop/dev/ --write
  conclave revoke group:ops app/db/password --privilege update --dry-run

The command prints a warning if the role still has access, such as through a folder, a group or ownership.")]
    Revoke(client::PrivilegeArgs),
    /// Create an identity for an application.
    #[command(subcommand)]
    App(client::AppCommand),
    /// Inspect roles and manage their members.
    #[command(
        subcommand,
        after_help = "\
Examples:
  conclave role members group:ops
  conclave role add-member group:ops user:alice
  conclave role memberships host:app/web-01
  conclave role exists user:alice"
    )]
    Role(client::RoleCommand),
    /// Add, disable and offboard users, and change their credentials.
    #[command(subcommand)]
    User(client::UserCommand),
    /// Request and approve temporary access.
    #[command(subcommand)]
    Request(client::RequestCommand),
    /// Create groups of users and hosts.
    #[command(subcommand)]
    Group(client::GroupCommand),
    /// Rotate host API keys and manage AppRole secret IDs.
    #[command(subcommand)]
    Host(client::HostCommand),
    /// Manage host factory tokens and enroll hosts.
    #[command(subcommand)]
    Hostfactory(client::HostfactoryCommand),
    /// Show a user's public keys.
    #[command(subcommand)]
    Pubkeys(client::PubkeysCommand),
    /// List, enable, disable and test authenticators.
    #[command(subcommand)]
    Authenticator(client::AuthenticatorCommand),
    /// Synchronize users and groups from an LDAP directory.
    #[command(
        subcommand,
        after_help = "\
Examples:
  conclave ldap-sync show corp           # preview the changes
  conclave ldap-sync apply corp
  conclave ldap-sync apply corp --force  # override the removal limit
  conclave ldap-sync history corp"
    )]
    LdapSync(client::LdapSyncCommand),
    /// Manage the service mesh CA with Consul CLI syntax.
    #[command(subcommand)]
    Connect(client::ConnectCommand),
    /// Manage the service mesh CA and its certificates.
    #[command(alias = "ca", after_help = client::CA_EXAMPLES)]
    Mesh(client::CaArgs),
    /// Import policies and secrets from files, Conjur or Vault.
    ///
    /// To resume an interrupted import, run the same command again.
    #[command(after_help = "\
Each directory corresponds to a policy branch. For example, policies/base.yml is loaded into root, and
policies/app/hosts.yml is loaded into app. Alternatively, list the files in policies/conclave-import.yml:
  policies:
  - {branch: root, file: base.yml}
  - {branch: app, file: app/hosts.yml, mode: replace}

The values file contains one `id: value` pair per variable. Binary values must be base64-encoded:
  app/db/password: correct horse
  app/tls/key: {base64: LS0tLS1CRUdJTg==}

Examples:
  conclave import -d policies --check  # validate the files without importing them
  conclave import -d policies -v values.yml
  conclave import -v values.json
  conclave import --from-conjur https://conjur.example.com
  conclave import --from-vault https://vault.example.com:8200 --mount secret")]
    Import(client::ImportArgs),
    /// Generate a shell completion script.
    #[command(after_help = completions::EXAMPLES)]
    Completions(completions::CompletionsArgs),
    /// Generate man pages.
    ManPages(man_pages::ManPagesArgs),
    /// Bootstrap a cluster on Kubernetes (used by the Helm chart).
    #[command(subcommand)]
    Kubernetes(kubernetes::KubernetesCommand),
}

/// Arguments of `server`.
#[derive(Debug, Args)]
pub struct ServerArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Exit when standard input is closed, so that this process does not outlive its parent.
    #[arg(long, hide = true)]
    end_with_stdin: bool,
}

/// Arguments of `dev`.
#[derive(Debug, Args)]
pub struct DevArgs {
    /// Data directory. Defaults to a temporary directory that is deleted on exit.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Number of sites. With 2, the cluster has the active site `a` and the passive site `b`.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2))]
    sites: u8,
    /// Number of voters per site.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    voters: u8,
    /// Number of followers.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(0..=9))]
    followers: u8,
    /// Serve the web console from this directory, such as api/console, instead of the built-in files.
    #[arg(long, value_name = "DIR")]
    console: Option<PathBuf>,
    /// Run this command with the CONJUR_* variables set, then stop the cluster and return the command's exit code.
    #[arg(
        long,
        num_args = 1..,
        allow_hyphen_values = true,
        trailing_var_arg = true,
        value_name = "CMD"
    )]
    run: Vec<OsString>,
}

/// Runs the parsed command.
///
/// # Errors
/// As the command says.
pub async fn run(cli: Cli) -> Result<std::process::ExitCode, Failure> {
    let output = cli.output;
    match cli.command {
        Command::Server(args) => {
            lifecycle::serve(&args.config.load_for_start()?, args.end_with_stdin).await?;
        }
        Command::Cluster(command) => return cluster::cluster(command, output).await,
        Command::Site(command) => site::run(command, output).await?,
        Command::Cert(command) => return cert::cert(command, output).await,
        Command::Account(command) => cluster::account(command, output).await?,
        Command::Unseal(args) => unseal::unseal(args, output).await?,
        Command::Config(command) => config::config(command, output).await?,
        Command::Keys(command) => keys::keys(command, output).await?,
        Command::Backup(command) => return backup::backup(command, output).await,
        Command::Restore(args) => backup::restore(args, output).await?,
        Command::Audit(command) => audit::audit(command, output).await?,
        Command::History(args) => history::history(args, output).await?,
        Command::Dev(args) => {
            let options = dev::DevOptions {
                data: args.data,
                sites: args.sites,
                voters: args.voters,
                followers: args.followers,
                console: args.console,
                run: args.run,
                output,
            };
            return dev::command(options).await;
        }
        Command::Init(args) => client::init(args, output).await?,
        Command::Status => client::status(output).await?,
        Command::Version => version::print(output)?,
        Command::Authn(command) => client::authn(command, output).await?,
        Command::Login(args) => client::login(args, output).await?,
        Command::Logout(args) => client::logout(args, output).await?,
        Command::Whoami => client::whoami(output).await?,
        Command::Authenticate(args) => client::authenticate(args, output).await?,
        Command::Policy(command) => client::policy(command, output).await?,
        Command::Variable(command) => client::variable(command, output).await?,
        Command::Lease(command) => client::lease(command, output).await?,
        Command::List(args) => client::list(args, output).await?,
        Command::Undo(args) => client::undo(args, output).await?,
        Command::Watch(args) => client::watch(args, output).await?,
        Command::Run(args) => return client::run(args).await,
        Command::Resource(command) => client::resource(command, output).await?,
        Command::Check(args) => client::check(args, output).await?,
        Command::Diff(args) => client::diff(args, output).await?,
        Command::Access(args) => client::access(args, output).await?,
        Command::Grant(args) => client::grant(args, output).await?,
        Command::Revoke(args) => client::revoke(args, output).await?,
        Command::App(command) => client::app(command, output).await?,
        Command::Role(command) => client::role(command, output).await?,
        Command::User(command) => client::user(command, output).await?,
        Command::Request(command) => client::request(command, output).await?,
        Command::Group(command) => client::group(command, output).await?,
        Command::Host(command) => client::host(command, output).await?,
        Command::Hostfactory(command) => client::hostfactory(command, output).await?,
        Command::Pubkeys(command) => client::pubkeys(command, output).await?,
        Command::Authenticator(command) => client::authenticator(command, output).await?,
        Command::LdapSync(command) => client::ldap_sync(command, output).await?,
        Command::Connect(command) => return client::connect(command).await,
        Command::Mesh(args) => return client::ca(args).await,
        Command::Import(args) => client::import(args, output).await?,
        Command::Completions(args) => completions::print(&args, definition())?,
        Command::ManPages(args) => man_pages::write(&args, definition(), output)?,
        Command::Kubernetes(command) => kubernetes::kubernetes(command).await?,
    }
    Ok(std::process::ExitCode::SUCCESS)
}

/// Parses a command line; the first argument is the program's name.
///
/// # Errors
/// The error of clap, also for `--help` and `--version`.
pub fn parse(args: impl Iterator<Item = OsString>) -> Result<Cli, clap::Error> {
    let mut args: Vec<OsString> = args.collect();
    if args
        .get(1)
        .is_some_and(|command| command == "mesh" || command == "connect" || command == "ca")
    {
        args.iter_mut().skip(2).for_each(accept_single_hyphen);
    }
    let mut matches = definition()
        .try_get_matches_from(&args)
        .map_err(|error| escape_arguments(usage_hints::add(error, definition(), &args)))?;
    Cli::from_arg_matches_mut(&mut matches)
}

/// All commands and options, with their help.
pub fn definition() -> clap::Command {
    help::with_groups(Cli::command())
}

/// Escapes the arguments that a usage error repeats.
fn escape_arguments(mut error: clap::Error) -> clap::Error {
    for kind in [ContextKind::InvalidArg, ContextKind::InvalidSubcommand, ContextKind::InvalidValue]
    {
        if let Some(ContextValue::String(argument)) = error.get(kind) {
            error.insert(kind, ContextValue::String(Text::line(argument).to_string()));
        }
    }
    error
}

/// Consul's options have one hyphen.
fn accept_single_hyphen(argument: &mut OsString) {
    let Some(text) = argument.to_str() else { return };
    let is_long = text.len() > 2 && text.starts_with('-') && !text.starts_with("--");
    if is_long {
        *argument = format!("-{text}").into();
    }
}

/// Writes a failure to standard error in the chosen format, and returns its exit code.
pub fn fail(output: OutputFormat, failure: &Failure) -> std::process::ExitCode {
    match output {
        // The reader of the output has gone, which is not worth a message.
        _ if failure.exit == Exit::BrokenPipe => {}
        OutputFormat::Text => print_note(Text::document(&format!("conclave: {failure}"))),
        OutputFormat::Json => print_note(Text::line(serde_json::json!({
            "error": { "exit": failure.exit as u8, "message": failure.message }
        }))),
    }
    let exit: Exit = failure.exit;
    exit.into()
}

impl Cli {
    /// The chosen output format.
    pub fn output(&self) -> OutputFormat {
        self.output
    }
}
