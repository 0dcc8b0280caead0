//! `conclave kubernetes …`: the commands with which the pods of the Helm chart form a cluster.

use clap::{Args, Subcommand};
use conclave_common::exit::{Exit, Failure};
use conclave_server::process::shutdown::watch_stop_signals;
use conclave_server::process::telemetry;

use super::config_arg::ConfigArg;
use crate::kubernetes::{SeedSecret, issue_seeds, set_up};

#[derive(Debug, Subcommand)]
pub(super) enum KubernetesCommand {
    /// Request a seed through a Secret and join with it; does nothing if the node is set up.
    SetUp(SetUpArgs),
    /// Answer requests for seeds whenever the node in this pod is the leader; runs until SIGTERM.
    IssueSeeds(IssueSeedsArgs),
}

#[derive(Debug, Args)]
pub(super) struct SetUpArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// The Secret for seeds of this node's role, in the namespace of the pod.
    #[arg(long, value_name = "NAME")]
    secret: String,
    /// The node that creates the cluster if the Secret names none.
    #[arg(long, value_name = "NAME")]
    first_voter: Option<String>,
}

#[derive(Debug, Args)]
pub(super) struct IssueSeedsArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// The Secret for seeds of voters.
    #[arg(long, value_name = "NAME")]
    voter_secret: String,
    /// The Secret for seeds of followers.
    #[arg(long, value_name = "NAME")]
    follower_secret: String,
    /// Host names under which clients reach the followers; the first names their group.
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
                result = Box::pin(set_up(&config, &secret, is_first)) => result,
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
