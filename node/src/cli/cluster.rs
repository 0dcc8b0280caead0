//! The `cluster` commands that create a node's data directory, or change that of a stopped node.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use conclave_client::terminal::output::{OutputFormat, print_note, refuse_journal};
pub use conclave_commands::cluster::{AccountCommand, account};
use conclave_commands::terminal::confirm::confirm_cluster_id;
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use conclave_server::cluster::join;
use conclave_server::config::UnsealConfig;
use conclave_server::data_dir::NodeDir;
use conclave_server::data_dir::owner::become_node_user;
use conclave_server::membership::seed;
use conclave_server::process::systemd::start_command;
use conclave_server::setup::{bootstrap, recover};

use super::config_arg::{ConfigArg, LoadConfig as _};
use super::new_config::NewConfigArgs;
use super::recovery_shares::NewShares;
use super::share_arg::ShareArg;
use super::unseal::PassphraseArg;

/// What the operator does with a cluster.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Create a new cluster with this machine as its first voter.
    #[command(after_help = "\
Examples:
  conclave cluster init --host n1.example.com --account acme --shares-out /root/shares
  conclave cluster init --config n1.toml")]
    Init(InitArgs),
    /// Join this node to a cluster using a seed file.
    #[command(after_help = "\
Examples:
  conclave cluster join --host n2.example.com --seed n2.seed
  conclave cluster join --config n2.toml --seed n2.seed")]
    Join(JoinArgs),
    /// The commands that the client has too.
    #[command(flatten)]
    Shared(conclave_commands::cluster::ClusterCommand),
    /// Create a new cluster from this node's data after a permanent loss of quorum.
    #[command(after_help = "\
First remove all other nodes from the load balancer, and make sure that they cannot start again.

Run this command on a stopped voter or follower that still has its data directory and master key. Changes
that were not replicated to this node are lost, so choose the surviving node with the highest log index.
The command shows the index before it asks for confirmation. It also contacts the other voters, and fails
if they can still form a majority. If the cluster has a passive site with a majority of its voters, use
`conclave cluster site promote` instead.

Once it is started, the recovered node fences the old members that it can reach, so that they stop serving
clients. A cluster that has kept its majority refuses this. To practice on a copy of a data directory, add
--rehearsal.

Examples:
  conclave cluster recover --config n3.toml                       prompt for confirmation
  conclave cluster recover --config n3.toml --confirm 4f1c…       confirm with the old cluster ID
  conclave server --config n3.toml
  conclave cluster seed --config n3.toml --name n4 --role voter --out n4.seed

Clients keep their API keys and the root certificate that they trust. Move the data directories of all
other members of the old cluster aside, and join them again with new seeds.")]
    Recover(RecoverArgs),
}

/// Arguments of `cluster init`.
#[derive(Debug, Args)]
pub struct InitArgs {
    /// Also create this account, and print the API key of its admin.
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
    /// Also create recovery shares, and write them to this directory. They open the backups, and unseal any member.
    #[arg(long, value_name = "DIR")]
    shares_out: Option<PathBuf>,
    /// Number of recovery shares.
    #[arg(long, value_name = "N", default_value_t = 5, requires = "shares_out")]
    shares: u8,
    /// Number of recovery shares that are needed together.
    #[arg(long, value_name = "N", default_value_t = 3, requires = "shares_out")]
    threshold: u8,
    #[command(flatten)]
    passphrase: PassphraseArg,
    #[command(flatten)]
    config: NewConfigArgs,
}

/// Arguments of `cluster join`.
#[derive(Debug, Args)]
pub struct JoinArgs {
    /// Path to the seed file, or - for standard input. Delete all copies of the file after the node has joined.
    #[arg(long, value_name = "FILE")]
    seed: PathBuf,
    #[command(flatten)]
    passphrase: PassphraseArg,
    #[command(flatten)]
    config: NewConfigArgs,
}

/// Arguments of `cluster recover`.
#[derive(Debug, Args)]
pub struct RecoverArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// ID of the old cluster. Skips the confirmation prompt.
    #[arg(long, value_name = "CLUSTER_ID")]
    confirm: Option<String>,
    /// Turn a copy of a member's data directory into a rehearsal, which neither contacts nor fences the other
    /// members, and changes nothing outside itself.
    #[arg(long)]
    rehearsal: bool,
    #[command(flatten)]
    passphrase: PassphraseArg,
    #[command(flatten)]
    share: ShareArg,
}

/// Runs `conclave cluster …`.
///
/// # Errors
/// As the command says.
pub async fn cluster(command: ClusterCommand, output: OutputFormat) -> Result<ExitCode, Failure> {
    let done = match command {
        ClusterCommand::Shared(command) => {
            return conclave_commands::cluster::cluster(command, output).await;
        }
        ClusterCommand::Init(args) => init(&args, output).await,
        ClusterCommand::Join(args) => {
            let seed = seed::read(&args.seed)?;
            let config = args.config.load(Some(&seed.name))?;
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
                .then(Text::lines(
                    args.seed.is_file().then(|| format!("Delete {}.", args.seed.display())),
                ))
            })
        }
        ClusterCommand::Recover(args) => recover(&args, output).await,
    };
    done.map(|()| ExitCode::SUCCESS)
}

async fn init(args: &InitArgs, output: OutputFormat) -> Result<(), Failure> {
    if args.account.is_some() {
        refuse_journal("the admin's API key")?;
    }
    let config = args.config.load(None)?;
    let secret = args.passphrase.new_secret(&config)?;
    NodeDir::new(&config.node.data).ensure_not_set_up()?;
    // As the calling user, who may be the only one with access to that directory.
    let write = |out| NewShares::write(out, &config.node.data, args.shares, args.threshold);
    let shares = args.shares_out.as_deref().map(write).transpose()?;
    let founding = async {
        let (secret, record) =
            (become_node_user(&config, secret)?, shares.as_ref().map(NewShares::record));
        bootstrap::init(&config, args.account.as_deref(), secret, record).await
    };
    let mut founded = founding.await.inspect_err(|_| shares.iter().for_each(NewShares::discard))?;
    founded.recovery_shares = shares.as_ref().map_or_default(|shares| shares.files.clone());
    output.show(&founded, || {
        let shares = shares.as_ref().map_or_else(Text::default, NewShares::to_text);
        founded.to_text(shares, &start_command(&config.file))
    })
}

async fn recover(args: &RecoverArgs, output: OutputFormat) -> Result<(), Failure> {
    let config = args.config.load()?;
    let survivor = if args.share.is_given() || config.unseal == UnsealConfig::Shares {
        args.passphrase.refuse("recovery shares")?;
        let key = args.share.collect(NodeDir::new(&config.node.data).recovery_set()?)?.key()?;
        // The secret of the configured method may be what has been lost.
        let mut with_shares = config.clone();
        with_shares.unseal = UnsealConfig::Shares;
        become_node_user(&with_shares, None)?;
        recover::inspect(&config, None, Some(&key), args.rehearsal)?
    } else {
        let typed = become_node_user(&config, args.passphrase.existing_passphrase(&config)?)?;
        recover::inspect(&config, typed.as_ref(), None, args.rehearsal)?
    };
    let account = &survivor.status;
    if survivor.rehearsal {
        print_note(format_args!(
            "This permanently turns {}, the data directory of {} in cluster {}, into a rehearsal. \
             Continue only if it is a copy.",
            config.node.data.display(),
            account.name,
            account.cluster_id
        ));
    } else {
        print_note(account.to_text());
    }
    if let Ok(set) = NodeDir::new(&config.node.data).recovery_set() {
        print_note(format_args!(
            "This node has the recovery shares of the set {}. If it has missed their replacement, run `conclave \
             cluster keys recovery create` after the recovery.",
            set.id()
        ));
    }
    if let Some(warning) = &survivor.root_warning {
        print_note(Text::line(warning));
    }
    confirm_cluster_id(args.confirm.as_deref(), &account.cluster_id, "the old cluster")?;
    let recovered = recover::recover(survivor).await?;
    output.show(&recovered, || {
        let (name, cluster) = (&recovered.name, &recovered.cluster_id);
        Text::line(format_args!("{name} is the only node of the new cluster {cluster}."))
            .then(format_args!("Start the node: {}", start_command(&config.file)))
            .then(if recovered.rehearsal {
                super::rehearsal::NOTICE
            } else {
                "Move the data directories of all other nodes aside, and join them again with new seeds."
            })
            .then(recovered.trust.to_text(&recovered.root_certificate))
    })
}
