//! `conclave cluster …` and `conclave account …`: administration on the machine of a node.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use conclave_client::output::{OutputFormat, print_note, print_verbatim_line, refuse_journal};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_policy::parse_range;
use conclave_server::admin::client;
use conclave_server::admin::protocol::{Request, Response};
use conclave_server::cluster::join;
use conclave_server::config::validate_node_name;
use conclave_server::data_dir::owner::become_node_user;
use conclave_server::membership::seed::{Seed, SeedRole};
use conclave_server::process::systemd::start_command;
use conclave_server::setup::{bootstrap, recover};
use serde_json::json;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use zeroize::Zeroizing;

use super::cluster_cert::{self, ClusterCertCommand};
use super::cluster_haproxy::{self, HaproxyArgs};
use super::cluster_history::{self, ClusterHistoryArgs};
use super::cluster_status::{self, ClusterStatusArgs, members_text};
use super::config_arg::ConfigArg;
use super::confirm::confirm_cluster_id;
use super::connection::{CLUSTER_HELP, Connection};
use super::stdout::{is_stdout, label};
use super::unseal::PassphraseArg;

/// What the operator does with a cluster.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Create a new cluster with this machine as its first voter.
    Init(InitArgs),
    /// Create a single-use seed file that allows a node to join the cluster.
    Seed(SeedArgs),
    /// Join this node to a cluster using a seed file.
    Join(JoinArgs),
    /// Show the status of a node and its cluster.
    #[command(after_help = CLUSTER_HELP)]
    Status(ClusterStatusArgs),
    /// List the members with their state, replication lag and version.
    #[command(after_help = CLUSTER_HELP)]
    Members(ConfigArg),
    /// Show elections, replication lag, unreachable members and errors from the last 24 hours.
    ///
    /// Each node keeps its own history in memory. The history is cleared when the node restarts.
    #[command(after_help = CLUSTER_HELP)]
    History(ClusterHistoryArgs),
    /// Print an `haproxy.cfg` for the current members and root certificates.
    #[command(after_help = CLUSTER_HELP)]
    Haproxy(HaproxyArgs),
    /// Manage the cluster's own TLS certificates and CA.
    #[command(subcommand)]
    Cert(ClusterCertCommand),
    /// Transfer leadership to another voter without interrupting requests.
    TransferLeader(TransferArgs),
    /// Take this node out of service in preparation for a restart or upgrade.
    ///
    /// A drained node fails its health check and transfers leadership, but continues to serve the requests that
    /// it receives. Wait until the load balancer stops sending requests before you stop the node. To return the
    /// node to service, restart it or use --undo.
    Drain(DrainArgs),
    /// Remove a member from the cluster immediately.
    ///
    /// To remove the leader, run `cluster transfer-leader` first. To add a removed node again, empty its data
    /// directory and join with a new seed.
    Remove(RemoveArgs),
    /// Create a new cluster from this node's data after a permanent loss of quorum.
    #[command(after_help = "\
First remove all other nodes from the load balancer, and make sure that they cannot start again.

Run this command on a stopped voter or follower that still has its data directory and master key. Changes
that were not replicated to this node are lost, so choose the surviving node with the highest log index.
The command shows the index before it asks for confirmation. It also contacts the other voters, and fails
if they can still form a majority. If the cluster has a passive site with a majority of its voters, use
`conclave site promote` instead.

Once it is started, the recovered node permanently fences the old members that it can reach, so that they
stop serving clients. To create a copy of a running cluster, use `conclave restore` instead.

Examples:
  conclave cluster recover --config n3.toml                       prompt for confirmation
  conclave cluster recover --config n3.toml --confirm 4f1c…       confirm with the old cluster ID
  conclave server --config n3.toml
  conclave cluster seed --config n3.toml --name n4 --role voter --out n4.seed

Clients keep their API keys and the root certificate that they trust. Wipe the data directories of all
other members of the old cluster, and join them again with new seeds.")]
    Recover(RecoverArgs),
    /// Confirm that the clocks are right, so that expired data is deleted on time again.
    ///
    /// Conclave deletes old audit records, history, trash, backups and CA keys by its retention time, which follows
    /// the clocks but cannot jump. After a downtime or a correction of all clocks, that time is behind. This command
    /// moves it to the time of the voters' clocks. Audit records, history, trash and backups keep their age, unless
    /// you add --after-downtime.
    ConfirmTime(ConfirmTimeArgs),
    /// Show a hash of the node's state. Members at the same log index have the same hash.
    StateHash(ConfigArg),
    /// Take a Raft snapshot now, so that the log can be purged.
    Snapshot(ConfigArg),
}

/// Arguments of `cluster init`.
#[derive(Debug, Args)]
pub struct InitArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Also create this account, and print the API key of its admin.
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
    #[command(flatten)]
    passphrase: PassphraseArg,
}

/// The values of `--role`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum RoleArg {
    /// Votes in elections and can become the leader.
    Voter,
    /// Replicates data and serves reads, but does not vote.
    Follower,
}

impl From<RoleArg> for SeedRole {
    fn from(role: RoleArg) -> Self {
        match role {
            RoleArg::Voter => Self::Voter,
            RoleArg::Follower => Self::Follower,
        }
    }
}

/// Arguments of `cluster seed`.
#[derive(Debug, Args)]
pub struct SeedArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Name of the joining node, as set by node.name in its configuration.
    #[arg(long)]
    name: String,
    /// Role of the joining node.
    #[arg(long, value_enum)]
    role: RoleArg,
    /// Site of the joining node (voters only). Required if the cluster has sites.
    #[arg(long, value_name = "NAME")]
    site: Option<String>,
    /// Seed file to create, or - for standard output. The file must not already exist.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Host name of the load balancer for the follower's group (followers only).
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Additional host names that clients use to reach the follower or its group (followers only).
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    names: Vec<String>,
    /// IP address or network from which the node must join. Can be repeated. By default, any address is
    /// allowed. If the node is behind NAT, specify the translated address.
    #[arg(long, value_name = "ADDRESS/LENGTH")]
    cidr: Vec<String>,
    /// Name or ID of a member to remove first. The new node can reuse its name.
    #[arg(long, value_name = "MEMBER")]
    replace: Option<String>,
    /// Minutes until the seed expires.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=10_080))]
    minutes: u32,
}

/// Arguments of `cluster join`.
#[derive(Debug, Args)]
pub struct JoinArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Path to the seed file. Delete all copies of the file after the node has joined.
    #[arg(long, value_name = "FILE")]
    seed: PathBuf,
    #[command(flatten)]
    passphrase: PassphraseArg,
}

/// Arguments of `cluster transfer-leader`.
#[derive(Debug, Args)]
pub struct TransferArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Name or ID of the new leader. Defaults to the most up-to-date voter.
    #[arg(value_name = "VOTER", conflicts_with = "to")]
    voter: Option<String>,
    /// Alternative to the VOTER argument.
    #[arg(long, value_name = "VOTER")]
    to: Option<String>,
}

/// Arguments of `cluster drain`.
#[derive(Debug, Args)]
pub struct DrainArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Return the node to service.
    #[arg(long)]
    undo: bool,
    /// Number of seconds to wait before exiting, so that load balancers can detect the change.
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    wait: u16,
}

/// Arguments of `cluster remove`.
#[derive(Debug, Args)]
pub struct RemoveArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Name or ID of the member.
    member: String,
}

/// Arguments of `cluster confirm-time`.
#[derive(Debug, Args)]
pub struct ConfirmTimeArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Today's date, from a source other than the cluster's clocks. Nothing changes unless they show this date in some
    /// time zone.
    #[arg(value_name = "YYYY-MM-DD", value_parser = date)]
    date: String,
    /// Count the skipped time toward the age of all data, and permanently delete what has then expired. Use it only if
    /// the cluster was really switched off for that long, and never ran with clocks that were behind.
    #[arg(long)]
    after_downtime: bool,
}

fn date(text: &str) -> Result<String, &'static str> {
    let midnight = OffsetDateTime::parse(&format!("{text}T00:00:00Z"), &Rfc3339);
    midnight.map(|_| text.to_owned()).map_err(|_| "specify a date in the form YYYY-MM-DD")
}

/// Arguments of `cluster recover`.
#[derive(Debug, Args)]
pub struct RecoverArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// ID of the old cluster. Skips the confirmation prompt.
    #[arg(long, value_name = "CLUSTER_ID")]
    confirm: Option<String>,
    #[command(flatten)]
    passphrase: PassphraseArg,
}

/// What the operator does with accounts.
#[derive(Debug, Subcommand)]
pub enum AccountCommand {
    /// Create an account and print the API key of its admin user.
    ///
    /// The API key is shown only once.
    ///
    /// The special account `!` manages other accounts over HTTPS. In that account, the read, execute and update
    /// privileges on `webservice:accounts` allow a role to list, create and delete accounts, respectively.
    Create(AccountArgs),
    /// Regain access to the admin user of an account, and print its new API key.
    ///
    /// Run this command on any voter. It replaces the API key of admin, and removes its password and its
    /// `restricted_to` addresses. It also invalidates all access tokens of the account, so clients must log in again.
    ResetAdmin(AccountArgs),
    /// List the names of all accounts.
    List(ConfigArg),
    /// Permanently delete an account, including all of its roles, policies and secrets.
    Delete(DeleteArgs),
}

/// Arguments of `account delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    #[command(flatten)]
    account: AccountArgs,
    /// Account name, repeated to confirm the deletion.
    #[arg(long, value_name = "NAME")]
    confirm: String,
}

/// Arguments of `account create`.
#[derive(Debug, Args)]
pub struct AccountArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Name of the account.
    name: String,
}

/// Runs `conclave cluster …`.
///
/// # Errors
/// As the command says.
pub async fn cluster(command: ClusterCommand, output: OutputFormat) -> Result<ExitCode, Failure> {
    let done = match command {
        ClusterCommand::Cert(command) => return cluster_cert::run(command, output).await,
        ClusterCommand::Init(args) => {
            if args.account.is_some() {
                refuse_journal("the admin's API key")?;
            }
            let config = args.config.load()?;
            let secret = become_node_user(&config, args.passphrase.new_secret(&config)?)?;
            let founded = bootstrap::init(&config, args.account.as_deref(), secret).await?;
            output.show(&founded, || founded.to_text(start_command(&config.file)))
        }
        ClusterCommand::Join(args) => {
            let config = args.config.load()?;
            let seed = Seed::read(&args.seed)?;
            let secret = become_node_user(&config, args.passphrase.new_secret(&config)?)?;
            let joined = join::join(&config, &seed, secret).await?;
            if let Some(warning) = joined.settings_warning() {
                print_note(warning);
            }
            output.show(&joined, || {
                let (cluster, role) = (&joined.cluster_id, joined.role.as_str());
                Text::line(format_args!(
                    "Joined cluster {cluster} as {role} {} (node {}).",
                    joined.name, joined.node_id
                ))
                .then(format_args!("Start the node: {}", start_command(&config.file)))
                .then(format_args!("Delete {}.", args.seed.display()))
            })
        }
        ClusterCommand::Seed(args) => seed(args, output).await,
        ClusterCommand::Status(args) => return cluster_status::show(&args, output).await,
        ClusterCommand::Members(config) => {
            let status = Connection::open(&config).await?.status().await?;
            output.show(&status.members, || members_text(&status))
        }
        ClusterCommand::Haproxy(args) => cluster_haproxy::show(&args, output).await,
        ClusterCommand::History(args) => cluster_history::show(&args, output).await,
        ClusterCommand::TransferLeader(args) => {
            let data = args.config.load()?.node.data;
            let response =
                client::send(&data, &Request::TransferLeader { to: args.voter.or(args.to) })
                    .await?;
            let Response::Leader { leader } = response else { return Err(response.into_failure()) };
            output.show(&json!({ "leader": leader }), || {
                leader.map_or_else(
                    || "Leadership was transferred; the new leader is not known yet".to_owned(),
                    |leader| format!("Node {leader} is the leader"),
                )
            })
        }
        ClusterCommand::Drain(DrainArgs { config, undo, wait }) => {
            expect_done(client::send(&config.load()?.node.data, &Request::Drain { undo }).await?)?;
            tokio::time::sleep(Duration::from_secs(wait.into())).await;
            output.show(&json!({ "draining": !undo }), || {
                let text = if undo {
                    "Back in service: /health reports healthy again"
                } else {
                    "Out of service: /health reports unhealthy, and this node is not the leader. \
                     You can stop it when the load balancer no longer sends it requests."
                };
                text.to_owned()
            })
        }
        ClusterCommand::Remove(args) => {
            let data = args.config.load()?.node.data;
            let request = Request::Remove { member: args.member.clone() };
            expect_done(client::send(&data, &request).await?)?;
            output.show(&json!({ "removed": args.member }), || format!("Removed {}", args.member))
        }
        ClusterCommand::Recover(args) => recover(&args, output).await,
        ClusterCommand::ConfirmTime(ConfirmTimeArgs { config, date, after_downtime }) => {
            let data = config.load()?.node.data;
            let response =
                client::send(&data, &Request::ConfirmTime { date, after_downtime }).await?;
            let Response::TimeConfirmed { time } = response else {
                return Err(response.into_failure());
            };
            output.show(&json!({ "retention_time": time }), || {
                let effect = if after_downtime {
                    "Data has aged by the time that was skipped, and will be deleted if it has expired"
                } else {
                    "Audit records, history, trash and backups keep their age"
                };
                format!("The retention time is now {time}. {effect}.")
            })
        }
        ClusterCommand::StateHash(config) => {
            let hash = client::state_hash(&config.load()?.node.data).await?;
            output.show(&hash, || format!("{} at index {}", hash.state_hash, hash.applied))
        }
        ClusterCommand::Snapshot(config) => {
            expect_done(client::send(&config.load()?.node.data, &Request::Snapshot).await?)?;
            output.show(&json!({ "snapshot": true }), || "Snapshot taken".to_owned())
        }
    };
    done.map(|()| ExitCode::SUCCESS)
}

async fn seed(args: SeedArgs, output: OutputFormat) -> Result<(), Failure> {
    if is_stdout(&args.out) {
        refuse_journal("the seed")?;
    }
    let data = args.config.load()?.node.data;
    check_seed_site(&data, &args).await?;
    if let Some(member) = &args.replace {
        // It cannot be added again, so first check what could make the seed fail.
        check_seed_args(&args)?;
        let member = member.clone();
        expect_done(client::send(&data, &Request::Remove { member }).await?)?;
    }
    let from = args.cidr.join(", ");
    let request = Request::Seed {
        name: args.name.clone(),
        role: args.role.into(),
        life_s: args.minutes * 60,
        group: args.group,
        names: args.names,
        cidr: args.cidr,
        site: args.site.clone(),
    };
    let seed = client::issue_seed(&data, &request).await?;
    if is_stdout(&args.out) {
        let json =
            serde_json::to_vec_pretty(&seed).context(Exit::Failed, "cannot encode the seed")?;
        return print_verbatim_line(&Zeroizing::new(json));
    }
    seed.write(&args.out)?;
    output.show(&json!({ "seed": args.out, "minutes": args.minutes }), || {
        let from = if from.is_empty() { from } else { format!(" at {from}") };
        let (seed, role) = (args.out.display(), SeedRole::from(args.role).as_str());
        let site = args.site.map(|site| format!(" in site {site}")).unwrap_or_default();
        let validity = label("a single-use seed, valid", "valid once,");
        Text::line(format_args!(
            "Wrote {seed}: {validity} for {} minutes, for the {role} {}{site}{from}.",
            args.minutes, args.name
        ))
        .then(format_args!(
            "Copy it securely to that node, and then run: conclave cluster join --seed {seed}"
        ))
    })
}

/// Checks `--site` where the cluster's own check would follow a new certificate or a removal.
async fn check_seed_site(data: &Path, args: &SeedArgs) -> Result<(), Failure> {
    if args.role == RoleArg::Follower && args.site.is_some() {
        return Err(Failure::new(Exit::Usage, "--site is for voters only"));
    }
    if args.role == RoleArg::Follower || args.replace.is_none() {
        return Ok(());
    }
    let names: Vec<String> = match client::sites_if_any(data).await? {
        Some(survey) => survey.sites.into_iter().map(|site| site.name).collect(),
        None => Vec::new(),
    };
    let message = match &args.site {
        None if names.is_empty() => return Ok(()),
        Some(site) if names.contains(site) => return Ok(()),
        Some(_) if names.is_empty() => "the cluster has no sites; omit --site".to_owned(),
        None | Some(_) => format!("--replace requires --site with one of: {}", names.join(", ")),
    };
    Err(Failure::new(Exit::Usage, message))
}

/// Checks the arguments of `cluster seed`, and that its file can be created.
fn check_seed_args(args: &SeedArgs) -> Result<(), Failure> {
    validate_node_name(args.name.clone()).context(Exit::Usage, "--name")?;
    if args.role == RoleArg::Voter && (args.group.is_some() || !args.names.is_empty()) {
        return Err(Failure::new(Exit::Usage, "--group and --names are for followers only"));
    }
    for range in &args.cidr {
        parse_range(range).context(Exit::Usage, "invalid --cidr")?;
    }
    if is_stdout(&args.out) {
        return Ok(());
    }
    let created = File::create_new(&args.out).and_then(|_| fs::remove_file(&args.out));
    created.context(Exit::Configuration, format_args!("seed file {}", args.out.display()))
}

/// Runs `conclave account …`.
///
/// # Errors
/// As the command says.
pub async fn account(command: AccountCommand, output: OutputFormat) -> Result<(), Failure> {
    let (config, request) = match command {
        AccountCommand::Create(args) => (args.config, Request::CreateAccount { name: args.name }),
        AccountCommand::ResetAdmin(args) => (args.config, Request::ResetAdmin { name: args.name }),
        AccountCommand::List(config) => {
            let names = client::accounts(&config.load()?.node.data).await?;
            return output.show(&names, || Text::lines(&names));
        }
        AccountCommand::Delete(DeleteArgs { account, confirm }) => {
            if confirm != account.name {
                let message =
                    format!("--confirm {confirm} does not match the account {}", account.name);
                return Err(Failure::new(Exit::Usage, message));
            }
            let data = account.config.load()?.node.data;
            let request = Request::DeleteAccount { name: account.name.clone() };
            expect_done(client::send(&data, &request).await?)?;
            return output.show(&json!({ "deleted": account.name }), || {
                format!("Deleted account {} and all of its data", account.name)
            });
        }
    };
    refuse_journal("the admin's API key")?;
    let response = client::send(&config.load()?.node.data, &request).await?;
    let Response::Account(account) = response else { return Err(response.into_failure()) };
    output.show(&account, || {
        Text::line(format_args!(
            "Account {}: log in as {} with this API key, which cannot be shown again:",
            account.account, account.login
        ))
        .then(Text::line(&account.api_key))
    })
}

async fn recover(args: &RecoverArgs, output: OutputFormat) -> Result<(), Failure> {
    let config = args.config.load()?;
    let typed = become_node_user(&config, args.passphrase.existing_passphrase(&config)?)?;
    let survivor = recover::inspect(&config, typed.as_ref())?;
    let account = &survivor.status;
    print_note(account.to_text());
    confirm_cluster_id(args.confirm.as_deref(), &account.cluster_id, "the old cluster")?;
    let recovered = recover::recover(survivor).await?;
    output.show(&recovered, || {
        let (name, cluster) = (&recovered.name, &recovered.cluster_id);
        let root = recovered.root_certificate.display();
        Text::line(format_args!("{name} is the only node of the new cluster {cluster}."))
            .then(format_args!("Start the node: {}", start_command(&config.file)))
            .then(
                "Wipe the data directories of all other nodes and join them again with new seeds.",
            )
            .then(format_args!("Clients can continue to trust {root}."))
    })
}

pub(super) fn expect_done(response: Response) -> Result<(), Failure> {
    if matches!(response, Response::Done) { Ok(()) } else { Err(response.into_failure()) }
}
