//! `conclave cluster …` and `conclave cluster account …`: the members and the accounts of a cluster.

pub mod cert;
mod feature_level;
mod haproxy;
mod history;
mod seed;
mod status;

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use conclave_client::terminal::output::{OutputFormat, print_note, refuse_journal};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_operations::results::Leader;
use conclave_operations::sites::CONFIRM_REMOVAL;
use conclave_operations::{
    ConfirmTime, CreateAccount, DeleteAccount, Drain, GetStatus, HashState, LiftFence,
    ListAccounts, RemoveMember, ResetAdmin, TakeSnapshot, TransferLeader,
};
use serde_json::json;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use self::cert::ClusterCertCommand;
use self::feature_level::FeatureLevelCommand;
use self::haproxy::HaproxyArgs;
use self::history::ClusterHistoryArgs;
use self::seed::SeedArgs;
use self::status::{ClusterStatusArgs, members_text};
use crate::connection::config_arg::ConfigArg;
use crate::connection::{CLUSTER_HELP, Connection, NodeArg, OPERATE_HELP, send};
use crate::terminal::confirm::confirm_cluster_id;

/// The `cluster` commands that a running node carries out.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Create a single-use seed file that allows a node to join the cluster.
    ///
    /// Over HTTPS, only seeds for followers are available. They require the execute privilege on
    /// webservice:conjur/seed-generation, and are allowed only for the accounts in api.seed_accounts.
    Seed(SeedArgs),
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
    #[command(after_help = OPERATE_HELP)]
    TransferLeader(TransferArgs),
    /// Take a node out of service in preparation for a restart or upgrade.
    ///
    /// A drained node fails its health check and transfers leadership, but continues to serve the requests that
    /// it receives. Wait until the load balancer stops sending requests before you stop the node. To return the
    /// node to service, restart it or use --undo.
    #[command(after_help = OPERATE_HELP)]
    Drain(DrainArgs),
    /// Remove a member from the cluster immediately.
    ///
    /// To remove the leader, run `cluster transfer-leader` first. To add a removed node again, move its data
    /// directory aside and join with a new seed. Removing the last voter of an unreachable site requires a confirmation.
    #[command(after_help = OPERATE_HELP)]
    Remove(RemoveArgs),
    /// Return a cluster to service after a recovered copy has fenced it by mistake.
    ///
    /// Stop the recovered copy, start all members of the original cluster, and run this command on a voter. Without
    /// --confirm, it only shows the ID of the recovered cluster. Never lift the fence if clients have used the
    /// recovered cluster: the original one would serve outdated secrets and accept revoked credentials.
    Unfence(UnfenceArgs),
    /// Confirm that the clocks are right, so that expired data is deleted on time again.
    ///
    /// Conclave deletes old audit records, history, trash, backups and CA keys by its retention time, which follows
    /// the clocks but cannot jump. After a downtime or a correction of all clocks, that time is behind. This command
    /// moves it to the time of the voters' clocks. Audit records, history, trash and backups keep their age, unless
    /// you add --after-downtime.
    ConfirmTime(ConfirmTimeArgs),
    /// Hold the feature level during an upgrade, or release it.
    #[command(subcommand)]
    FeatureLevel(FeatureLevelCommand),
    /// Show a hash of the node's state. Members at the same log index have the same hash.
    #[command(after_help = CLUSTER_HELP)]
    StateHash(NodeArg),
    /// Take a Raft snapshot now, so that the log can be purged.
    #[command(after_help = OPERATE_HELP)]
    Snapshot(NodeArg),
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
    target: NodeArg,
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
    /// Remove the member even if no other reachable member has all of its audit records.
    #[arg(long)]
    lose_audit_records: bool,
    /// ID of the cluster. Skips the confirmation prompt for the last voter of an unreachable site.
    #[arg(long, value_name = "CLUSTER_ID")]
    confirm: Option<String>,
}

async fn remove(args: &RemoveArgs, output: OutputFormat) -> Result<(), Failure> {
    let mut connection = Connection::open(&args.config).await?;
    let (member, lose_audit_records) = (args.member.clone(), args.lose_audit_records);
    let mut request = RemoveMember { member, lose_audit_records, confirm: None };
    let mut result = connection.send(&request).await;
    if let Err(failure) = &result
        && let Some((risk, _)) = failure.message.split_once(CONFIRM_REMOVAL)
    {
        print_note(Text::line(risk));
        let cluster_id = connection.status().await?.cluster_id;
        confirm_cluster_id(args.confirm.as_deref(), &cluster_id, "the cluster")?;
        request.confirm = Some(cluster_id);
        result = connection.send(&request).await;
    }
    result?;
    output.show(&json!({ "removed": args.member }), || format!("Removed {}", args.member))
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

/// Arguments of `cluster unfence`.
#[derive(Debug, Args)]
pub struct UnfenceArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// ID of the recovered cluster that has fenced this one.
    #[arg(long, value_name = "CLUSTER_ID")]
    confirm: Option<String>,
    /// Proceed even if some members do not respond. After a real recovery, the recovered member never does.
    #[arg(long)]
    force: bool,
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
    /// Run this command on any voter. It replaces the API key of admin, and removes its password, its second
    /// factors, its membership in `conjur/mfa/required` and its `restricted_to` addresses. It also invalidates all
    /// access tokens of the account, so clients must log in again.
    ResetAdmin(AccountArgs),
    /// List the names of all accounts.
    #[command(after_help = CLUSTER_HELP)]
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
        ClusterCommand::Cert(command) => return cert::run(command, output).await,
        ClusterCommand::Seed(args) => seed::create(args, output).await,
        ClusterCommand::Status(args) => return status::show(&args, output).await,
        ClusterCommand::Members(config) => {
            let status = send(&config, &GetStatus {}).await?;
            output.show(&status.members, || members_text(&status))
        }
        ClusterCommand::Haproxy(args) => haproxy::show(&args, output).await,
        ClusterCommand::History(args) => history::show(&args, output).await,
        ClusterCommand::TransferLeader(args) => {
            let Leader { leader } =
                send(&args.config, &TransferLeader { to: args.voter.or(args.to) }).await?;
            output.show(&json!({ "leader": leader }), || {
                leader.map_or_else(
                    || "Leadership was transferred; the new leader is not known yet".to_owned(),
                    |leader| format!("Node {leader} is the leader"),
                )
            })
        }
        ClusterCommand::Drain(DrainArgs { target, undo, wait }) => {
            target.connect().await?.send(&Drain { undo }).await?;
            tokio::time::sleep(Duration::from_secs(wait.into())).await;
            output.show(&json!({ "draining": !undo }), || {
                let text = if undo {
                    "Back in service: /health reports healthy again"
                } else {
                    "Out of service: /health reports unhealthy, and the node is not the leader. \
                     You can stop it when the load balancer no longer sends it requests."
                };
                text.to_owned()
            })
        }
        ClusterCommand::Remove(args) => remove(&args, output).await,
        ClusterCommand::FeatureLevel(command) => feature_level::run(command, output).await,
        ClusterCommand::Unfence(UnfenceArgs { config, confirm, force }) => {
            let lifted = send(&config, &LiftFence { confirm, force }).await?;
            output.show(&lifted, || {
                let remaining = lifted.unconfirmed.iter().map(|name| {
                    format!("{name} may still be fenced. Start it, and run this command again on a voter.")
                });
                Text::line(format_args!("Lifted the fence of cluster {}.", lifted.recovered_cluster))
                    .then(Text::lines(remaining))
            })
        }
        ClusterCommand::ConfirmTime(ConfirmTimeArgs { config, date, after_downtime }) => {
            let time = send(&config, &ConfirmTime { date, after_downtime }).await?.time;
            output.show(&json!({ "retention_time": time }), || {
                let effect = if after_downtime {
                    "Data has aged by the time that was skipped, and will be deleted if it has expired"
                } else {
                    "Audit records, history, trash and backups keep their age"
                };
                format!("The retention time is now {time}. {effect}.")
            })
        }
        ClusterCommand::StateHash(target) => {
            let hash = target.connect().await?.send(&HashState {}).await?;
            output.show(&hash, || format!("{} at index {}", hash.state_hash, hash.applied))
        }
        ClusterCommand::Snapshot(target) => {
            target.connect().await?.send(&TakeSnapshot {}).await?;
            output.show(&json!({ "snapshot": true }), || "Snapshot taken".to_owned())
        }
    };
    done.map(|()| ExitCode::SUCCESS)
}

/// Runs `conclave cluster account …`.
///
/// # Errors
/// As the command says.
pub async fn account(command: AccountCommand, output: OutputFormat) -> Result<(), Failure> {
    let account = match command {
        AccountCommand::Create(AccountArgs { config, name }) => {
            refuse_journal("the admin's API key")?;
            send(&config, &CreateAccount { name }).await?
        }
        AccountCommand::ResetAdmin(AccountArgs { config, name }) => {
            refuse_journal("the admin's API key")?;
            send(&config, &ResetAdmin { name }).await?
        }
        AccountCommand::List(config) => {
            let names = send(&config, &ListAccounts {}).await?.names;
            return output.show(&names, || Text::lines(&names));
        }
        AccountCommand::Delete(DeleteArgs { account, confirm }) => {
            if confirm != account.name {
                let message =
                    format!("--confirm {confirm} does not match the account {}", account.name);
                return Err(Failure::new(Exit::Usage, message));
            }
            send(&account.config, &DeleteAccount { name: account.name.clone() }).await?;
            return output.show(&json!({ "deleted": account.name }), || {
                format!("Deleted account {} and all of its data", account.name)
            });
        }
    };
    output.show(&account, || {
        Text::line(format_args!(
            "Account {}: log in as {} with this API key, which cannot be shown again:",
            account.account, account.login
        ))
        .then(Text::line(&account.api_key))
    })
}
