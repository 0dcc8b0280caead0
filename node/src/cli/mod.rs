//! The command line interface: its commands, their help texts, and their dispatch.

pub mod audit;
pub mod backup;
pub mod cert;
pub mod cluster;
mod cluster_history;
mod completions;
pub mod config;
pub mod config_arg;
pub mod history;
pub mod keys;
mod kubernetes;
mod man_pages;
pub mod unseal;
mod version;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue};
use clap::{Args, CommandFactory, Parser, Subcommand};
use conclave_client as client;
use conclave_client::output::{OutputFormat, print_note};
use conclave_common::exit::{EXIT_CODES, Exit, Failure};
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
    about = "A replicated server for secrets and machine identity, with its command line client.",
    after_help = EXIT_CODES,
    after_long_help = concat!(
        "Try it on this machine (3 voters, 1 follower, a sample policy):\n",
        "  conclave dev\n\n",
        "Run a cluster:\n",
        "  conclave cluster init --config n1.toml --account acme     # on the first machine\n",
        "  conclave server --config n1.toml\n",
        "  conclave cluster seed --config n1.toml --name n2 --role voter --out n2.seed\n",
        "  conclave cluster join --config n2.toml --seed n2.seed     # on the second machine\n",
        "  conclave server --config n2.toml\n\n",
        "Use a cluster, with the commands of Conjur's command line:\n",
        "  conclave init -u https://conclave.example.com -a acme -c root.pem\n",
        "  conclave login -i admin\n",
        "  conclave policy load -b root -f policy.yml\n",
        "  conclave variable set -i app/db/password -f password.txt\n",
        "  conclave variable get -i app/db/password\n\n",
        "Exit codes: 0 done; 1 failed; 2 usage; 3 configuration or file; 4 not authenticated;\n",
        "5 forbidden; 6 not found; 7 refused by the server; 8 unavailable, try again;\n",
        "70 the node stopped on a fault; 141 the output was not read to its end.",
    ),
    arg_required_else_help = true
)]
pub struct Cli {
    /// Output format of results.
    #[arg(long, global = true, value_enum, default_value_t, value_name = "SHAPE")]
    output: OutputFormat,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a node until SIGTERM.
    Server(ServerArgs),
    /// Create, extend, inspect and repair a cluster.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Show, renew, import and rotate the cluster's certificates.
    #[command(subcommand)]
    Cert(CertCommand),
    /// Create, list and delete accounts.
    #[command(subcommand)]
    Account(AccountCommand),
    /// Unseal a node that waits for its passphrase.
    ///
    /// A node with unseal.by = "passphrase" and no source for it waits after each start, and answers requests
    /// with 503 until it is unsealed. Run this on the machine of the node.
    #[command(after_help = "\
Examples:
  conclave unseal --config n1.toml                          prompts for it
  conclave unseal --config n1.toml --passphrase-file -      first line of standard input")]
    Unseal(UnsealArgs),
    /// Validate a configuration file, or reload that of a running node.
    #[command(
        subcommand,
        after_help = "\
Examples:
  conclave config check n1.toml && conclave config reload --config n1.toml"
    )]
    Config(ConfigCommand),
    /// Rotate and show the encryption keys.
    #[command(subcommand)]
    Keys(KeysCommand),
    /// Back up the whole cluster into a file, and verify backups.
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Create a new cluster from a backup, with this machine as its first node.
    #[command(after_help = "\
The data directory must be empty; write the configuration as for `cluster init`. The new cluster has its
own id, so nodes and seeds of the old one cannot join it. Clients need no change: their API keys and the
root certificate that they trust remain valid. Changes made after the backup, also revocations, are lost.

  conclave restore --config n1.toml conclave-2026-11-22.backup
  conclave server --config n1.toml
  conclave cluster seed --config n1.toml --name n2 --role voter --out n2.seed

Decrypting the backup needs the master key of the node that made it. Put its key file where
node.master_key_file says, or pass it with --backup-key-file. For a passphrase or an HSM, use the same
section [unseal], or pass the configuration of that node with --backup-config. The new node gets its own
master key, as its configuration says.")]
    Restore(RestoreArgs),
    /// Verify, show and export the audit trail.
    #[command(
        subcommand,
        after_help = "\
Examples:
  conclave audit verify --config n1.toml          exit code 1 and the first bad record if it was altered
  conclave audit tail -f
  conclave audit query --result failure --since 2026-11-22
  conclave audit export --out trail.jsonl
  conclave audit verify --file trail.jsonl --key 3b6a27bc…    anywhere, without a node"
    )]
    Audit(AuditCommand),
    /// Show who changed which resource, role or member, and when.
    ///
    /// Every node keeps the history for history.retention_days. It never contains values, keys or passwords.
    /// Reads, logins and refused requests are in the audit trail instead.
    #[command(after_help = "\
Examples:
  conclave history --config n1.toml                       the newest 100 changes
  conclave history -r variable:app/db/password            the changes of one resource
  conclave history --role acme:user:alice --since 2026-11-22
  conclave history --event secret-version-added --output json
  conclave history --from 4711 --to 4720                  by log index")]
    History(HistoryArgs),
    /// Run a whole cluster on this machine, for development and tests.
    #[command(after_help = "\
Examples:
  conclave dev                              start, show how to reach it, run until Ctrl-C
  conclave dev --data ./dev                 keep data and ports between runs
  conclave dev --voters 5 --followers 2
  conclave dev --run pytest tests/          run a command against it, return its exit code")]
    Dev(DevArgs),
    /// Save the server and account to use in .conjurrc.
    Init(client::InitArgs),
    /// Log in and save the API key in .netrc.
    #[command(after_help = "\
Examples:
  conclave login -i admin                          prompts for the password or API key
  conclave login -i host/ci --password-file key    reads it from a file, - for standard input")]
    Login(client::LoginArgs),
    /// Remove the saved login.
    Logout,
    /// Show who is logged in, according to the server.
    Whoami,
    /// Print an access token.
    #[command(after_help = "\
Example:
  curl --cacert root.pem -H \"$(conclave authenticate -H)\" https://localhost:8443/whoami")]
    Authenticate(client::AuthenticateArgs),
    /// Load and show policies.
    #[command(subcommand)]
    Policy(client::PolicyCommand),
    /// Read and write secret values.
    #[command(subcommand)]
    Variable(client::VariableCommand),
    /// List the resources that you can see.
    #[command(after_help = "\
Examples:
  conclave list -k variable                       ids of one kind
  conclave list -s db -l 50 -o 100                full-text search, one page of results
  conclave list -k host --count
  conclave list -r group:app/operators -i         full documents, as this role sees them")]
    List(client::ListArgs),
    /// Show one resource, or which roles may use it.
    #[command(
        subcommand,
        after_help = "\
Examples:
  conclave resource show variable:app/db/password
  conclave resource exists host:app/web-01
  conclave resource permitted-roles variable:app/db/password execute"
    )]
    Resource(client::ResourceCommand),
    /// Check whether a role has a privilege on a resource: prints true or false.
    #[command(after_help = "\
Examples:
  conclave check variable:app/db/password execute
  conclave check variable:app/db/password execute -r host:app/web-01
  conclave check -e webservice:ci authenticate && ...      exit code 6 for false")]
    Check(client::CheckArgs),
    /// Show who has a privilege on a resource, and by which grants.
    #[command(after_help = "\
Examples:
  conclave access variable:app/db/password              who may read its value, and why
  conclave access policy:app update")]
    Access(client::AccessArgs),
    /// Show roles, their members and their memberships.
    #[command(
        subcommand,
        after_help = "\
Examples:
  conclave role members group:ops
  conclave role memberships host:app/web-01       all roles that it holds, including itself
  conclave role exists user:alice"
    )]
    Role(client::RoleCommand),
    /// Change the API keys and passwords of users.
    #[command(subcommand)]
    User(client::UserCommand),
    /// Change the API keys of hosts.
    #[command(subcommand)]
    Host(client::HostCommand),
    /// Create tokens with which machines enrol themselves as hosts.
    #[command(subcommand)]
    Hostfactory(client::HostfactoryCommand),
    /// Show the public keys of users.
    #[command(subcommand)]
    Pubkeys(client::PubkeysCommand),
    /// List, enable, disable and test authenticators.
    #[command(subcommand)]
    Authenticator(client::AuthenticatorCommand),
    /// Synchronize users and groups of an LDAP directory into a policy.
    #[command(
        subcommand,
        after_help = "\
Examples:
  conclave ldap-sync show corp                 preview the changes, as policy
  conclave ldap-sync apply corp
  conclave ldap-sync apply corp --force        even if it removes more than the guard allows
  conclave ldap-sync history corp"
    )]
    LdapSync(client::LdapSyncCommand),
    /// Use the certificate authority of the service mesh, with the commands of Consul.
    #[command(subcommand)]
    Connect(client::ConnectCommand),
    /// The same as `connect ca`.
    #[command(after_help = client::CA_EXAMPLES)]
    Ca(client::CaArgs),
    /// Import policies and values from files, Conjur or Vault; resumes if it was interrupted.
    #[command(after_help = "\
Directories map to branches: policies/base.yml is loaded into root, policies/app/hosts.yml into app. Or
list the files in a manifest, policies/conclave-import.yml:
  policies:
  - {branch: root, file: base.yml}
  - {branch: app, file: app/hosts.yml, mode: replace}

The values file has one `id: value` pair per variable; write binary values as base64:
  app/db/password: correct horse
  app/tls/key: {base64: LS0tLS1CRUdJTg==}

Examples:
  conclave import -d policies --check                      validate everything, send nothing
  conclave import -d policies -v values.yml
  conclave import -v values.json
  conclave import --from-conjur https://conjur.example.com      prompts for the API key of admin
  conclave import --from-vault https://vault.example.com:8200 --mount secret")]
    Import(client::ImportArgs),
    /// Print the script with which a shell completes commands and options.
    #[command(after_help = completions::EXAMPLES)]
    Completions(completions::CompletionsArgs),
    /// Write the man pages of all commands and of the configuration file into a directory.
    ManPages(man_pages::ManPagesArgs),
    /// Form a cluster from pods; the Helm chart runs these commands.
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
    /// Keep all data in this directory; by default a temporary one, which is removed at the end.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Number of voters.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    voters: u8,
    /// Number of followers.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(0..=9))]
    followers: u8,
    /// Serve the web console from this directory, such as api/console, so that changes need no build.
    #[arg(long, value_name = "DIR")]
    console: Option<PathBuf>,
    /// Run this command with the CONJUR_* variables set, then stop and return its exit code.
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
        Command::Cluster(command) => cluster::cluster(command, output).await?,
        Command::Cert(command) => return cert::cert(command, output).await,
        Command::Account(command) => cluster::account(command, output).await?,
        Command::Unseal(args) => unseal::unseal(args, output).await?,
        Command::Config(command) => config::config(command, output).await?,
        Command::Keys(command) => keys::keys(command, output).await?,
        Command::Backup(command) => backup::backup(command, output).await?,
        Command::Restore(args) => backup::restore(args, output).await?,
        Command::Audit(command) => audit::audit(command, output).await?,
        Command::History(args) => history::history(args, output).await?,
        Command::Dev(args) => {
            let options = dev::DevOptions {
                data: args.data,
                voters: args.voters,
                followers: args.followers,
                console: args.console,
                run: args.run,
                output,
            };
            return dev::command(options).await;
        }
        Command::Init(args) => client::init(args, output)?,
        Command::Login(args) => client::login(args, output).await?,
        Command::Logout => client::logout(output)?,
        Command::Whoami => client::whoami(output).await?,
        Command::Authenticate(args) => client::authenticate(args, output).await?,
        Command::Policy(command) => client::policy(command, output).await?,
        Command::Variable(command) => client::variable(command, output).await?,
        Command::List(args) => client::list(args, output).await?,
        Command::Resource(command) => client::resource(command, output).await?,
        Command::Check(args) => client::check(args, output).await?,
        Command::Access(args) => client::access(args, output).await?,
        Command::Role(command) => client::role(command, output).await?,
        Command::User(command) => client::user(command, output).await?,
        Command::Host(command) => client::host(command, output).await?,
        Command::Hostfactory(command) => client::hostfactory(command, output).await?,
        Command::Pubkeys(command) => client::pubkeys(command, output).await?,
        Command::Authenticator(command) => client::authenticator(command, output).await?,
        Command::LdapSync(command) => client::ldap_sync(command, output).await?,
        Command::Connect(command) => return client::connect(command).await,
        Command::Ca(args) => return client::ca(args).await,
        Command::Import(args) => client::import(args, output).await?,
        Command::Completions(args) => completions::print(&args, Cli::command())?,
        Command::ManPages(args) => man_pages::write(&args, Cli::command(), output)?,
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
    if args.get(1).is_some_and(|command| command == "connect" || command == "ca") {
        args.iter_mut().skip(2).for_each(accept_single_hyphen);
    }
    Cli::try_parse_from(args).map_err(escape_arguments)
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
