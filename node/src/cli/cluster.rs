//! `conclave cluster …` and `conclave account …`: administration on the machine of a node.

use std::fs::{self, File};
use std::io::IsTerminal;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use conclave_client::input;
use conclave_client::output::{OutputFormat, print_note, refuse_journal};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_policy::parse_range;
use conclave_server::admin::client;
use conclave_server::admin::protocol::{AdminStatus, MemberStatus, Request, Response};
use conclave_server::cluster::join;
use conclave_server::config::validate_node_name;
use conclave_server::membership::seed::{Seed, SeedRole};
use conclave_server::setup::{bootstrap, recover};
use serde_json::json;

use super::cluster_history;
use super::config_arg::ConfigArg;
use super::unseal::PassphraseArg;

/// What the operator does with a cluster.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Create a new cluster with this machine as its first voter.
    Init(InitArgs),
    /// Issue a seed file, with which one node can join the cluster once.
    Seed(SeedArgs),
    /// Join a cluster with a seed file; then start `conclave server`.
    Join(JoinArgs),
    /// Show the status of this node and its cluster.
    Status(ConfigArg),
    /// List the members and their replication lag.
    Members(ConfigArg),
    /// Show the last day as one node saw it: elections, lag, silent members and errors.
    ///
    /// With a configuration it asks that node; otherwise the server that you are logged in to, which needs
    /// `read` on the webservice conjur/cluster. A node forgets its history when it restarts.
    History(ConfigArg),
    /// Transfer leadership to another voter, without failing requests.
    TransferLeader(TransferArgs),
    /// Take this node out of service before you stop it: its health check fails and it gives up leadership.
    ///
    /// For a rolling restart or upgrade: run `cluster drain`, wait until the load balancer has noticed,
    /// restart the node, and continue with the next one. A drained node still serves requests that
    /// arrive. A restart, or --undo, takes it back into service.
    Drain(DrainArgs),
    /// Remove a member from the cluster, with immediate effect.
    ///
    /// To add the machine again, empty its data directory and join with a new seed. The leader cannot be
    /// removed; run `cluster transfer-leader` first.
    Remove(RemoveArgs),
    /// After a permanent loss of quorum: turn this stopped node into a new cluster.
    #[command(after_help = "\
Run it on a stopped voter or follower that still has its data directory and its master key. Entries that
this node had not received yet are lost. The command checks that the other voters are really gone, and
refuses if a majority could still form. Choose the surviving node with the highest log index: without
--confirm, the command shows it and changes nothing.

  conclave cluster recover --config n3.toml                       shows the state, and asks
  conclave cluster recover --config n3.toml --confirm 4f1c…       the id of the old cluster
  conclave server --config n3.toml
  conclave cluster seed --config n3.toml --name n4 --role voter --out n4.seed

Clients keep their API keys and the root certificate that they trust. Wipe the data directories of all
other members of the old cluster, and join them again with new seeds.")]
    Recover(RecoverArgs),
    /// Show a hash of the applied state; it is the same on all members at the same log index.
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
    /// Votes, and can become leader.
    Voter,
    /// Replicates and serves reads; never votes.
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
    /// Name of the joining node, as in its configuration.
    #[arg(long)]
    name: String,
    /// Role of the joining node.
    #[arg(long, value_enum)]
    role: RoleArg,
    /// The seed file to create; it must not exist yet.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// For a follower: host name of the load balancer in front of its group.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// For a follower: additional host names under which clients reach it or its group.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    names: Vec<String>,
    /// The node must join from this address or network; can be repeated; any address by default. Behind a
    /// NAT, use the address of the NAT.
    #[arg(long, value_name = "ADDRESS/LENGTH")]
    cidr: Vec<String>,
    /// Remove this member (name or id) first; the new node may reuse its name.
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
    /// The seed file. Delete all copies of it afterwards.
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
    /// Name or id of the new leader; by default the most caught-up voter.
    #[arg(value_name = "VOTER", conflicts_with = "to")]
    voter: Option<String>,
    /// The same as VOTER.
    #[arg(long, value_name = "VOTER")]
    to: Option<String>,
}

/// Arguments of `cluster drain`.
#[derive(Debug, Args)]
pub struct DrainArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Take it back into service.
    #[arg(long)]
    undo: bool,
    /// Return only after this time, in which load balancers notice.
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    wait: u16,
}

/// Arguments of `cluster remove`.
#[derive(Debug, Args)]
pub struct RemoveArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Name or id of the member.
    member: String,
}

/// Arguments of `cluster recover`.
#[derive(Debug, Args)]
pub struct RecoverArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// The id of the old cluster, to confirm without a prompt.
    #[arg(long, value_name = "CLUSTER_ID")]
    confirm: Option<String>,
    #[command(flatten)]
    passphrase: PassphraseArg,
}

/// What the operator does with accounts.
#[derive(Debug, Subcommand)]
pub enum AccountCommand {
    /// Create an account with an admin, and print the admin's API key, which cannot be shown again.
    ///
    /// The account named ! manages the others: its admin, and every role with privileges on
    /// `webservice:accounts` in it, can list (read), create (execute) and delete (update) accounts
    /// over HTTPS.
    Create(AccountArgs),
    /// List the names of all accounts.
    List(ConfigArg),
    /// Delete an account with everything in it: roles, policies, secrets. Cannot be undone.
    Delete(DeleteArgs),
}

/// Arguments of `account delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    #[command(flatten)]
    account: AccountArgs,
    /// Repeat the name, to confirm the deletion.
    #[arg(long, value_name = "NAME")]
    confirm: String,
}

/// Arguments of `account create`.
#[derive(Debug, Args)]
pub struct AccountArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Its name.
    name: String,
}

/// Runs `conclave cluster …`.
///
/// # Errors
/// As the command says.
pub async fn cluster(command: ClusterCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        ClusterCommand::Init(args) => {
            if args.account.is_some() {
                refuse_journal("the admin's API key")?;
            }
            let config = args.config.load()?;
            let secret = args.passphrase.new_secret(&config)?;
            let founded = bootstrap::init(&config, args.account.as_deref(), secret).await?;
            output.show(&founded, || founded.to_text())
        }
        ClusterCommand::Join(args) => {
            let config = args.config.load()?;
            let joined =
                join::join(&config, &Seed::read(&args.seed)?, args.passphrase.new_secret(&config)?)
                    .await?;
            output.show(&joined, || {
                let (cluster, role) = (&joined.cluster_id, joined.role.as_str());
                Text::line(format_args!(
                    "Joined cluster {cluster} as {role} {} (node {}).",
                    joined.name, joined.node_id
                ))
                .then("Start it: conclave server")
                .then(format_args!("Delete {}.", args.seed.display()))
            })
        }
        ClusterCommand::Seed(args) => {
            let data = args.config.load()?.node.data;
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
            };
            client::issue_seed(&data, &request).await?.write(&args.out)?;
            output.show(&json!({ "seed": args.out, "minutes": args.minutes }), || {
                let from = if from.is_empty() { from } else { format!(" at {from}") };
                let (seed, role) = (args.out.display(), SeedRole::from(args.role).as_str());
                Text::line(format_args!(
                    "Wrote {seed}: valid once, for {} minutes, for the {role} {}{from}.",
                    args.minutes, args.name
                ))
                .then(format_args!(
                    "Copy it there over a secure channel, then: conclave cluster join --seed {seed}"
                ))
            })
        }
        ClusterCommand::Status(config) => {
            let status = client::status(&config.load()?.node.data).await?;
            output.show(&status, || status_text(&status))
        }
        ClusterCommand::Members(config) => {
            let status = client::status(&config.load()?.node.data).await?;
            output.show(&status.members, || members_text(&status))
        }
        ClusterCommand::History(config) => cluster_history::show(&config, output).await,
        ClusterCommand::TransferLeader(args) => {
            let data = args.config.load()?.node.data;
            let response =
                client::send(&data, &Request::TransferLeader { to: args.voter.or(args.to) })
                    .await?;
            if let Response::Leader { leader } = response {
                return output.show(&json!({ "leader": leader }), || {
                    leader.map_or_else(
                        || "Leadership was transferred; the new leader is not known yet".to_owned(),
                        |leader| format!("Node {leader} is the leader"),
                    )
                });
            }
            Err(response.into_failure())
        }
        ClusterCommand::Drain(DrainArgs { config, undo, wait }) => {
            expect_done(client::send(&config.load()?.node.data, &Request::Drain { undo }).await?)?;
            tokio::time::sleep(Duration::from_secs(wait.into())).await;
            output.show(&json!({ "draining": !undo }), || {
                let text = if undo {
                    "Back in service: /health reports healthy again"
                } else {
                    "Out of service: /health reports unhealthy, and another node leads. Stop this \
                     node once the load balancer has noticed"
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
        ClusterCommand::StateHash(config) => {
            let hash = client::state_hash(&config.load()?.node.data).await?;
            output.show(&hash, || format!("{} at index {}", hash.state_hash, hash.applied))
        }
        ClusterCommand::Snapshot(config) => {
            expect_done(client::send(&config.load()?.node.data, &Request::Snapshot).await?)?;
            output.show(&json!({ "snapshot": true }), || "Snapshot taken".to_owned())
        }
    }
}

/// Checks the arguments of `cluster seed`, and that its file can be created.
fn check_seed_args(args: &SeedArgs) -> Result<(), Failure> {
    validate_node_name(args.name.clone()).context(Exit::Usage, "--name")?;
    if args.role == RoleArg::Voter && (args.group.is_some() || !args.names.is_empty()) {
        return Err(Failure::new(Exit::Usage, "--group and --names are for followers only"));
    }
    for range in &args.cidr {
        parse_range(range).context(Exit::Usage, "cidr")?;
    }
    let created = File::create_new(&args.out).and_then(|_| fs::remove_file(&args.out));
    created.context(Exit::Configuration, format_args!("seed file {}", args.out.display()))
}

/// Runs `conclave account …`.
///
/// # Errors
/// As the command says.
pub async fn account(command: AccountCommand, output: OutputFormat) -> Result<(), Failure> {
    let args = match command {
        AccountCommand::Create(args) => args,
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
                format!("Deleted account {} with everything in it", account.name)
            });
        }
    };
    refuse_journal("the admin's API key")?;
    let account = client::create_account(&args.config.load()?.node.data, &args.name).await?;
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
    let typed = args.passphrase.existing_passphrase(&config)?;
    let survivor = recover::inspect(&config, typed.as_ref())?;
    let account = &survivor.status;
    print_note(account.to_text());
    let cluster_id = account.cluster_id.clone();
    let confirmed = match &args.confirm {
        Some(id) => id.clone(),
        None if std::io::stdin().is_terminal() => {
            input::read_line("To continue, type the id of the old cluster: ")?
        }
        None => {
            let text = format!("nothing was changed; to continue, pass --confirm {cluster_id}");
            return Err(Failure::new(Exit::Usage, text));
        }
    };
    if confirmed != cluster_id {
        let text = format!("{confirmed} is not the id of the old cluster, {cluster_id}");
        return Err(Failure::new(Exit::Usage, format!("nothing was changed: {text}")));
    }
    let recovered = recover::recover(survivor).await?;
    output.show(&recovered, || {
        let (name, cluster) = (&recovered.name, &recovered.cluster_id);
        let root = recovered.root_certificate.display();
        Text::line(format_args!("{name} is the only node of the new cluster {cluster}."))
            .then("Start it: conclave server")
            .then(
                "Wipe the data directories of all other nodes and join them again with new seeds.",
            )
            .then(format_args!("Clients need no change; they trust {root}."))
    })
}

fn expect_done(response: Response) -> Result<(), Failure> {
    if matches!(response, Response::Done) { Ok(()) } else { Err(response.into_failure()) }
}

fn status_text(status: &AdminStatus) -> Text {
    let leader = status.leader.map_or_else(
        || "none known".to_owned(),
        |id| match status.members.iter().find(|member| member.id == id) {
            Some(member) => format!("{} (node {id})", member.name),
            None => format!("node {id}"),
        },
    );
    let condition = if status.sealed {
        sealed_text(status)
    } else if status.part == "removed" {
        " (stop this node, or delete its data directory and join with a new seed)".to_owned()
    } else if status.draining {
        " (out of service: conclave cluster drain --undo)".to_owned()
    } else {
        String::new()
    };
    let AdminStatus { last_log, committed, applied, snapshot, .. } = status;
    Text::lines([
        format!("cluster    {}", status.cluster_id),
        format!("node       {} (node {})", status.name, status.node_id),
        format!("part       {}{condition}", status.part),
        format!("leader     {leader}"),
        format!("term       {}", status.term),
        format!("log        last {last_log}, committed {committed}, applied {applied}, snapshot {snapshot}"),
    ])
    .then(writes_text(status))
    .then(feature_level_text(status))
    .then(rotations_text(status))
    .then("")
    .then(members_text(status))
}

/// Why the node is sealed.
fn sealed_text(status: &AdminStatus) -> String {
    match &status.sealed_reason {
        Some(reason) if status.part == "sealed" => format!(" ({reason})"),
        Some(reason) => format!(" (sealed: {reason})"),
        None => " (sealed)".to_owned(),
    }
}

/// Why writes are refused, if they are.
fn writes_text(status: &AdminStatus) -> Text {
    let refused = status.writes_refused.as_ref();
    Text::lines(refused.map(|reason| format!("writes     refused: {reason}")))
}

/// The feature level, which members hold it back, and after how long the leader removes dead members.
fn feature_level_text(status: &AdminStatus) -> Text {
    let mut text = format!("features   level {}", status.level);
    if status.level < status.level_max {
        let behind = status.members.iter().filter_map(|member| {
            let report = member.seen.as_ref()?;
            (report.level < status.level_max).then(|| format!("{} ({})", member.name, report.level))
        });
        let behind: Vec<String> = behind.collect();
        text.extend([format!(" of {}, waits for {}", status.level_max, behind.join(", "))]);
    }
    let after = status.remove_dead_after_s.filter(|_| status.part == "leader");
    let autopilot =
        after.map(|after| format!("autopilot  removes members not heard from for {after} s"));
    Text::line(text).then(Text::lines(autopilot))
}

/// The health of a member, as last reported to the leader.
fn member_state(member: &MemberStatus) -> String {
    const SILENT_MS: u64 = 5_000;
    let disk = member.disk.filter(|disk| disk.is_low).map(|disk| format!("disk {}", disk.as_str()));
    match &member.seen {
        None => disk.unwrap_or_else(|| "-".to_owned()),
        Some(report) if report.silent_ms >= SILENT_MS => {
            format!("silent {} s", report.silent_ms / 1000)
        }
        Some(report) if report.version.is_empty() => "not heard yet".to_owned(),
        Some(report) => report.obstacle.clone().or(disk).unwrap_or_else(|| "ok".to_owned()),
    }
}

/// A summary of secret rotations, if there are any, and one line for each failing one.
fn rotations_text(status: &AdminStatus) -> Text {
    let failing: Vec<_> = status.rotations.iter().filter(|one| one.failures > 0).collect();
    if status.rotations.is_empty() {
        return Text::default();
    }
    let summary = format!("rotations  {} known, {} failing", status.rotations.len(), failing.len());
    Text::line(summary).then(Text::lines(failing.iter().map(|one| {
        let error = one.error.as_deref().unwrap_or_default();
        format!("  {} failed {} times: {error}", one.resource, one.failures)
    })))
}

fn members_text(status: &AdminStatus) -> Text {
    let mut rows = vec![
        ["ID", "NAME", "ROLE", "VOTES", "LAG", "STATE", "VERSION", "PEER ADDRESS", "API"]
            .map(str::to_owned)
            .to_vec(),
    ];
    for member in &status.members {
        let lag = member.lag.map_or_else(|| "-".to_owned(), |lag| lag.to_string());
        let mark = if status.leader == Some(member.id) { " (leader)" } else { "" };
        rows.push(vec![
            member.id.to_string(),
            format!("{}{mark}", member.name),
            member.role.as_str().to_owned(),
            if member.votes { "yes" } else { "no" }.to_owned(),
            lag,
            member_state(member),
            member.seen.as_ref().map_or_else(|| "-".to_owned(), |seen| seen.version.clone()),
            member.peer_address.clone(),
            member.api_url.clone(),
        ]);
    }
    Text::table(&rows)
}
