//! `conclave kubernetes …`: the commands with which the pods of the Helm chart form a cluster.

use clap::{Args, Subcommand};
use conclave_common::exit::{Exit, Failure};
use conclave_server::process::shutdown::watch_stop_signals;
use conclave_server::process::telemetry;

use super::config_arg::{ConfigArg, LoadConfig as _};
use crate::kubernetes::{SeedSecret, Sibling, issue_seeds, set_up};

#[derive(Debug, Subcommand)]
pub enum KubernetesCommand {
    /// Request a seed through a Kubernetes Secret and join the cluster, unless the node is already initialized.
    SetUp(SetUpArgs),
    /// Issue seeds to new pods while this pod's node is the leader. Runs until it receives SIGTERM.
    IssueSeeds(IssueSeedsArgs),
}

#[derive(Debug, Args)]
pub struct SetUpArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Name of the Secret that holds the seeds for this node's role, in the pod's namespace.
    #[arg(long, value_name = "NAME")]
    secret: String,
    /// Name of the node that initializes the cluster if the Secret contains no cluster ID.
    #[arg(long, value_name = "NAME")]
    first_voter: Option<String>,
    /// Nodes that must report an empty volume before the first voter creates a cluster, each with its seed Secret.
    #[arg(long, value_name = "SECRET/NODE", value_delimiter = ',', requires = "first_voter")]
    siblings: Vec<Sibling>,
}

#[derive(Debug, Args)]
pub struct IssueSeedsArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Name of the Secret that holds voter seeds.
    #[arg(long, value_name = "NAME")]
    voter_secret: String,
    /// Name of the Secret that holds follower seeds.
    #[arg(long, value_name = "NAME")]
    follower_secret: String,
    /// Host names that clients use to reach the followers. The first one is also the name of the follower group.
    #[arg(long, value_name = "NAME", value_delimiter = ',', required = true)]
    follower_names: Vec<String>,
}

pub(super) async fn kubernetes(command: KubernetesCommand) -> Result<(), Failure> {
    // The first process of a container ignores signals for which it has no handler.
    let mut stop = watch_stop_signals(false)?;
    match command {
        KubernetesCommand::SetUp(args) => {
            let config = args.config.load()?;
            telemetry::start(&config.log);
            let secret = SeedSecret::in_pod(&args.secret)?;
            let is_first = args.first_voter.as_ref() == Some(&config.node.name);
            tokio::select! {
                result = Box::pin(set_up(&config, &secret, is_first, &args.siblings)) => result,
                _ = stop.recv() => Err(Failure::new(Exit::Failed, "stopped before the node was set up")),
            }
        }
        KubernetesCommand::IssueSeeds(args) => {
            let config = args.config.load()?;
            telemetry::start(&config.log);
            let voters = SeedSecret::in_pod(&args.voter_secret)?;
            let followers = SeedSecret::in_pod(&args.follower_secret)?;
            tokio::select! {
                () = issue_seeds(&config.node.data, &voters, &followers, &args.follower_names) => {}
                _ = stop.recv() => {}
            }
            Ok(())
        }
    }
}
