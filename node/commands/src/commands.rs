//! The commands that are the same in the client and in the server's program, with their help and their dispatch.

use std::pin::Pin;
use std::process::ExitCode;

use clap::Subcommand;
use conclave_client as client;
use conclave_client::terminal::output::{OutputFormat, print_note};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;

use crate::audit::{self, AuditCommand};
use crate::cert::{self, CertCommand};
use crate::cluster::{self, AccountCommand};
use crate::history::{self, HistoryArgs};
use crate::program::{completions, version};
use crate::site;

/// A command of both programs.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Manage an active and a passive site for disaster recovery.
    #[command(subcommand)]
    Site(site::SiteCommand),
    /// Issue and manage certificates for services.
    #[command(
        subcommand,
        after_help = "\
To manage the cluster's own TLS certificates, use `conclave cluster cert`.
To manage the service mesh CA, use `conclave cert mesh`."
    )]
    Cert(CertCommand),
    /// Create, list and delete accounts.
    #[command(subcommand)]
    Account(AccountCommand),
    /// Search, verify and export the audit trail.
    #[command(
        subcommand,
        after_help = "\
Examples:
  conclave audit query shop/prod/ --operation read           # who read the secrets of a folder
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
  conclave history app/db/password              # filter by resource
  conclave history shop/prod/                   # filter by folder
  conclave history --from 4711 --to 4720        # filter by log index
  conclave history --role acme:user:alice --since 7d
  conclave history --event secret-version-added --json")]
    History(HistoryArgs),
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
    /// Load policy files, and inspect roles and resources.
    #[command(subcommand)]
    Policy(client::PolicyCommand),
    /// Manage secrets and folders of secrets.
    #[command(subcommand, name = "secret", alias = "variable")]
    Variable(client::VariableCommand),
    /// List, renew and revoke the leases of dynamic database users.
    #[command(subcommand)]
    Lease(client::LeaseCommand),
    /// List the resources that are visible to you.
    #[command(after_help = "\
Examples:
  conclave policy resource list -k secret                      # filter by kind
  conclave policy resource list -s db --limit 50 --offset 100  # search, and show one page of results
  conclave policy resource list -r group:app/operators -i      # show details of the resources visible to a role
  conclave policy resource list -k host --count")]
    List(client::ListArgs),
    /// List recent changes to secrets and policies, or revert one.
    #[command(after_help = "\
Examples:
  conclave undo                # list the changes that you can undo
  conclave undo 42 --show      # show all keys and records of change 42
  conclave undo 42 --dry-run   # preview the undo of change 42
  conclave undo 42")]
    Undo(client::UndoArgs),
    /// Print changes as they happen, and optionally run a command for each.
    #[command(after_help = "\
Examples:
  conclave watch app/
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
  conclave policy resource show app/db/password
  conclave policy resource exists host:app/web-01
  conclave policy resource permitted-roles app/db/password execute"
    )]
    Resource(client::ResourceCommand),
    /// Check whether a role has a privilege on a resource.
    #[command(after_help = "\
Examples:
  conclave policy check-access app/db/password execute  # prints true or false
  conclave policy check-access -e webservice:ci authenticate     # exits with 6 if the result is false
  conclave policy check-access app/db/ create                    # can you add secrets to this folder?
  conclave policy check-access app/db/password execute -r host:app/web-01")]
    Check(client::CheckArgs),
    /// Show who has access to a resource, and why.
    #[command(after_help = "\
Examples:
  conclave access app/db/password  # show who can read the secret
  conclave access app/db/                   # show who can read the whole folder
  conclave access policy:app update         # show who can update the policy
  conclave access app/db/password --at 7d   # show who could read the secret a week ago")]
    Access(client::AccessArgs),
    /// List all users and applications with their last login and unused permits.
    #[command(after_help = "\
Examples:
  conclave review
  conclave review --unused-for 30d
  conclave review --format csv > review.csv

The use of a permit is \"unknown\" if the audit trail cannot rule it out.")]
    Review(client::ReviewArgs),
    /// Show what changed between two points in time.
    #[command(after_help = "\
Examples:
  conclave policy diff --from 7d
  conclave policy diff app/ --from 2026-11-01 --to 2026-12-01")]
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
    /// Manage applications and their credentials.
    #[command(subcommand)]
    App(client::AppCommand),
    /// Inspect roles and manage their members.
    #[command(
        subcommand,
        after_help = "\
Examples:
  conclave policy role members group:ops
  conclave policy role add-member group:ops user:alice
  conclave policy role memberships host:app/web-01
  conclave policy role exists user:alice"
    )]
    Role(client::RoleCommand),
    /// Manage users and their credentials.
    #[command(subcommand)]
    User(client::UserCommand),
    /// Request and approve temporary access.
    #[command(subcommand)]
    Request(client::RequestCommand),
    /// Manage groups and their members.
    #[command(subcommand)]
    Group(client::GroupCommand),
    /// Disable hosts, rotate their API keys, and manage AppRole secret IDs.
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
  conclave user ldap-sync show corp           # preview the changes
  conclave user ldap-sync apply corp
  conclave user ldap-sync apply corp --force  # override the removal limit
  conclave user ldap-sync history corp"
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

The values file contains one `id: value` pair per secret. Binary values must be base64-encoded:
  app/db/password: correct horse
  app/tls/key: {base64: LS0tLS1CRUdJTg==}

Examples:
  conclave migrate -d policies --check  # validate the files without importing them
  conclave migrate -d policies -v values.yml
  conclave migrate -v values.json
  conclave migrate --from-conjur https://conjur.example.com --existing-keys keys.txt
  conclave migrate --from-vault https://vault.example.com:8200 --mount secret")]
    Import(client::ImportArgs),
    /// Generate a shell completion script.
    #[command(after_help = completions::EXAMPLES)]
    Completions(completions::CompletionsArgs),
}

/// Runs a command. `definition` returns all commands of the program.
///
/// The future is boxed here, because each crate that awaits an `async fn` compiles it again, with all that it awaits.
///
/// # Errors
/// As the command says.
#[inline(never)]
pub fn run(
    command: Command,
    output: OutputFormat,
    definition: fn() -> clap::Command,
) -> Pin<Box<dyn Future<Output = Result<ExitCode, Failure>>>> {
    Box::pin(dispatch(command, output, definition))
}

async fn dispatch(
    command: Command,
    output: OutputFormat,
    definition: fn() -> clap::Command,
) -> Result<ExitCode, Failure> {
    match command {
        Command::Site(command) => site::run(command, output).await?,
        Command::Cert(command) => return cert::cert(command, output).await,
        Command::Account(command) => cluster::account(command, output).await?,
        Command::Audit(command) => audit::audit(command, output).await?,
        Command::History(args) => history::history(args, output).await?,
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
        Command::Review(args) => client::review(args, output).await?,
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
        Command::Connect(command) => {
            return consul_exit(client::connect(command, output).await, output);
        }
        Command::Mesh(args) => return consul_exit(client::ca(args, output).await, output),
        Command::Import(args) => client::import(args, output).await?,
        Command::Completions(args) => completions::print(&args, &definition())?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Reports an error as Consul's command does: with exit code 1, and without the program's name.
fn consul_exit(result: Result<(), Failure>, output: OutputFormat) -> Result<ExitCode, Failure> {
    match result {
        Ok(()) => Ok(ExitCode::SUCCESS),
        Err(failure) if failure.exit == Exit::BrokenPipe => Err(failure),
        Err(failure) if output == OutputFormat::Json => {
            Err(Failure { exit: Exit::Failed, ..failure })
        }
        Err(failure) => {
            print_note(Text::document(&failure.message));
            Ok(ExitCode::FAILURE)
        }
    }
}
