//! The command line: `conclave-bench WORKLOAD [--peer NAME] [--seconds N] [--clients N] [--json]`.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};

use crate::benchmarks::{
    audit, cost, delivery, distance, edge, events, idle, layers, ldap_sync, paging, revocation,
    scale, stalls,
};
use crate::compare;
use crate::compare::Timing;
use crate::error::BenchError;
use crate::load::OPEN_LOOP_SHARE;
use crate::metrics::calibrate::calibrate;
use crate::report::figures::{Figure, FigureReport};
use crate::report::{BenchReport, Provenance, RunSettings};
use crate::servers::{BenchConfig, PasswordHash, Peer, ServerSpec, Workload};
use crate::suite::Suite;
use crate::util::scratch::ScratchDir;

/// A round of two servers has four measurements, and tokens are valid for eight minutes.
const COMPARED_SECONDS_MAX: u64 = 40;

/// Benchmarks Conclave on this machine, alone or in turn with another server.
#[derive(Debug, Parser)]
#[command(name = "conclave-bench", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Print one JSON document instead of text.
    #[arg(long, global = true)]
    json: bool,
    /// Directory for the servers' data. Default: the system's temporary directory.
    #[arg(long, global = true, value_name = "DIR")]
    folder: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Measure all published reports with one server, one after the other.
    All(Suite),
    /// Write secrets: three voters, fsync, TLS.
    Write(CompareArgs),
    /// Read secrets with an access token over keep-alive connections.
    Read(CompareArgs),
    /// Log in with API keys, a different host each time.
    Authn(CompareArgs),
    /// Start applications: each connects, logs in and reads ten secrets; one node, as the peer has.
    Fleet(CompareArgs),
    /// Log in with JWTs, a different host each time; measured in turn with API keys.
    Jwt(CompareArgs),
    /// Log in with LDAP passwords, a different user each time; measured in turn with simple binds
    /// directly at the LDAP server.
    Ldap(CompareArgs),
    /// Get certificates for signing requests (P-256), recorded and audited; one node, as the peer has.
    Sign(CompareArgs),
    /// Measure how issuing and listing grow from 1,000 to 100,000 certificates, on one node.
    Certificates(CertificatesArgs),
    /// Measure memory, reads during snapshots and a restart, on one node with 1,000,000 secrets.
    Capacity(CapacityArgs),
    /// Measure the fsync and RSA rates of this machine.
    Calibrate,
    /// Measure single layers in this process: decide, seal, apply.
    Layers,
    /// Measure how costs grow from 1,000 to 1,000,000 secrets, in this process and in a cluster.
    Scale(ScaleArgs),
    /// Compare the write rates of two clusters, with 1,000,000 and 1,000 secrets.
    WriteScale(FigureArgs<scale::writes::Sizes>),
    /// Compare write latency with etcd, with a round trip of 30 ms between the members of each cluster.
    WriteDistance(FigureArgs<distance::Sizes>),
    /// Measure reads with 10,000 folder permits, and grants on a folder of 100,000 variables, on one node.
    Folders(FigureArgs<scale::folders::Sizes>),
    /// Measure how long costly reads and dry runs delay writes, in a cluster.
    Stalls(StallsArgs),
    /// Measure event latency, the cost of idle streams and queries about past access, in a cluster.
    Events(FigureArgs<events::Sizes>),
    /// Measure how long a large load, its deletion and the undo delay writes and reads, in a cluster.
    PolicyLoad(FigureArgs<stalls::policy_load::Sizes>),
    /// Measure how the CPU time for paging through a change grows from 5,000 to 50,000 variables, on one node.
    Paging(FigureArgs<paging::Sizes>),
    /// Measure how the CPU time of LDAP Sync grows from 5,000 to 50,000 users, on one node.
    LdapSync(FigureArgs<ldap_sync::Sizes>),
    /// Measure how long 2,000 watchers delay a revocation while 20,000 variables are loaded, in a cluster.
    Revocation(FigureArgs<revocation::Sizes>),
    /// Measure the disk space, searches, restarts and joins with 10,000,000 audit records, on one voter.
    Audit(FigureArgs<audit::storage::Sizes>),
    /// Measure how the time of an access review grows to 5,000 roles and 1,000,000 audit records, on one voter.
    Review(FigureArgs<audit::review::Sizes>),
    /// Measure reads at followers, and what they cost the leader.
    Followers(FigureArgs<audit::followers::Sizes>),
    /// Measure how soon changes reach an edge, their traffic, its reads, and what 200 edges cost writes.
    Edge(FigureArgs<edge::Sizes>),
    /// Measure the CPU time of an idle node, alone and in a cluster.
    Idle(FigureArgs<idle::Sizes>),
    /// Count the instructions for one read, one write and one login with Callgrind, on one node.
    Cost(CostArgs),
    /// Compare KV reads and PostgreSQL credentials with OpenBao, and measure the cost of leases and of `conclave run`.
    Delivery(DeliveryArgs),
}

#[derive(Debug, clap::Args)]
struct CostArgs {
    #[command(flatten)]
    common: FigureArgs<cost::Sizes>,
    /// Directory in which to save the profiles, for `callgrind_annotate`.
    #[arg(long, value_name = "DIR")]
    profiles: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
struct DeliveryArgs {
    /// Parts to run. Default: all.
    #[arg(value_enum)]
    parts: Vec<delivery::Part>,
    /// Path of the `conclave` to measure. Default: the one built into this program.
    #[arg(long, value_name = "PATH")]
    server: Option<PathBuf>,
    #[command(flatten)]
    sizes: delivery::Sizes,
}

#[derive(Debug, clap::Args)]
struct FigureArgs<Sizes: clap::Args> {
    /// Path of the `conclave` to measure. Default: the one built into this program.
    #[arg(long, value_name = "PATH")]
    server: Option<PathBuf>,
    #[command(flatten)]
    sizes: Sizes,
}

impl<Sizes: clap::Args + Copy + serde::Serialize> FigureArgs<Sizes> {
    /// Runs a workload, and formats its figures.
    async fn report(
        &self,
        as_json: bool,
        figures: impl Future<Output = Result<Vec<Figure>, BenchError>>,
    ) -> Result<String, BenchError> {
        let provenance = Provenance::now();
        let report = FigureReport { provenance, sizes: self.sizes, figures: figures.await? };
        if as_json { to_json(&report) } else { Ok(report.text()) }
    }
}

#[derive(Debug, clap::Args)]
struct StallsArgs {
    /// Path of the `conclave` to measure. Default: the one built into this program.
    #[arg(long, value_name = "PATH")]
    server: Option<PathBuf>,
    /// Factor of all sizes. 1 is 2,000 records, 1,000 nested groups and 20,000 audit records.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..=40))]
    scale: u8,
}

#[derive(Debug, clap::Args)]
struct ScaleArgs {
    /// Path of the `conclave` to measure in the cluster. Default: the one built into this program.
    #[arg(long, value_name = "PATH")]
    server: Option<PathBuf>,
    /// Maximum number of secrets in this process.
    #[arg(long, default_value_t = 1_000_000)]
    secrets: usize,
    /// Maximum number of resources in the cluster; 0 skips the cluster.
    #[arg(long, default_value_t = 1_000_000)]
    cluster_resources: usize,
}

#[derive(Debug, clap::Args)]
struct CapacityArgs {
    /// Path of the `conclave` to measure. Default: the one built into this program.
    #[arg(long, value_name = "PATH")]
    server: Option<PathBuf>,
    /// Path of an earlier `conclave`, which fills the node. Its restart is measured too, and the node is then upgraded.
    #[arg(long, value_name = "PATH")]
    earlier: Option<PathBuf>,
    /// Number of secrets.
    #[arg(long, default_value_t = 1_000_000)]
    secrets: usize,
}

#[derive(Debug, clap::Args)]
struct CertificatesArgs {
    /// Path of the `conclave` to measure. Default: the one built into this program.
    #[arg(long, value_name = "PATH")]
    server: Option<PathBuf>,
    /// Most certificates.
    #[arg(long, default_value_t = 100_000)]
    most: usize,
}

#[derive(Debug, clap::Args)]
struct CompareArgs {
    /// Server to compare with; it is measured in turn with Conclave.
    #[arg(long)]
    peer: Option<Peer>,
    /// Measure only the peer.
    #[arg(long, requires = "peer")]
    peer_alone: bool,
    /// Path of the `conclave` to measure, such as a release build (`cargo build --profile dist`).
    /// Default: the one built into this program.
    #[arg(long, value_name = "PATH")]
    server: Option<PathBuf>,
    /// Path of a `conclave` built from an earlier commit, to measure in turn with the current one.
    #[arg(long, value_name = "PATH", conflicts_with = "peer")]
    earlier: Option<PathBuf>,
    /// Length of each measurement in seconds.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=120))]
    seconds: u64,
    /// Seconds of load before each measurement.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(0..=60))]
    warm_up: u64,
    /// Connections, one request in flight on each.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..=1024))]
    clients: u16,
    /// Rounds for each server.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=20))]
    rounds: u8,
    /// Let the closed loops of the two servers take turns every second. For machines whose speed varies.
    #[arg(long)]
    interleave: bool,
    /// Size of a secret in bytes.
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(16..=65536))]
    value_bytes: u32,
    /// Number of hosts (`authn`, `fleet`, `jwt`) or users (`ldap`) that log in.
    #[arg(long, default_value_t = 4096, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    hosts: u32,
    /// Password hash of the LDAP server, for `ldap`.
    #[arg(long, value_enum, default_value_t = PasswordHash::Ssha)]
    hash: PasswordHash,
    /// Threads of the load generator.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=16))]
    threads: u8,
}

/// Runs the command line to its exit code.
pub fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let outcome = match runtime {
        Ok(runtime) => {
            let outcome = runtime.block_on(async {
                tokio::select! {
                    outcome = run(&arguments) => outcome,
                    signal = wait_for_signal() => signal,
                }
            });
            // Generator threads end on their own, so do not wait for them.
            runtime.shutdown_background();
            outcome
        }
        Err(error) => Err(BenchError::io("cannot build a runtime")(error)),
    };
    match outcome {
        Ok(text) => {
            println!("{text}");
            ExitCode::SUCCESS
        }
        Err(fault) => {
            eprintln!("conclave-bench: {}", fault.with_causes());
            ExitCode::FAILURE
        }
    }
}

/// Returns an error on SIGINT or SIGTERM, so that every server guard is dropped.
async fn wait_for_signal() -> Result<String, BenchError> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut terminate =
        signal(SignalKind::terminate()).map_err(BenchError::io("cannot listen for signals"))?;
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        _ = terminate.recv() => {}
    }
    Err(BenchError::Usage("interrupted".to_owned()))
}

async fn run(arguments: &Arguments) -> Result<String, BenchError> {
    let scratch = ScratchDir::create(arguments.folder.as_deref())?;
    let compare = |workload, contest| run_comparison(workload, contest, arguments.json, &scratch);
    let say = |line: String| eprintln!("{line}");
    match &arguments.command {
        Command::All(suite) => {
            let measure = async |words| {
                let folder = arguments.folder.clone();
                Box::pin(run(&Arguments { folder, ..Arguments::parse_from(words) })).await
            };
            suite.run(measure).await
        }
        Command::Calibrate => {
            let found = calibrate(scratch.path())?;
            if arguments.json {
                return to_json(&found);
            }
            Ok(format!(
                "fdatasync of 300 appended bytes: p50 {:.3} ms, p99 {:.3} ms\n\
                 RSA-2048 signatures: {:.0}/s on one core, {:.0}/s on all",
                found.fdatasync_p50_ms,
                found.fdatasync_p99_ms,
                found.rsa_sign_per_s,
                found.rsa_sign_per_s_all_cores
            ))
        }
        Command::Layers => {
            let rows = layers::run(scratch.path())?;
            if arguments.json { to_json(&rows) } else { Ok(layers::text(&rows)) }
        }
        Command::Scale(growth) => {
            let limits = scale::ScaleLimits {
                in_process: growth.secrets,
                in_cluster: growth.cluster_resources,
            };
            let report = scale::run(limits, growth.server.as_deref(), &scratch, say).await?;
            if arguments.json { to_json(&report) } else { Ok(report.text()) }
        }
        Command::Certificates(args) => {
            let server = args.server.as_deref();
            let report = scale::certificates::run(args.most, server, &scratch, say).await?;
            if arguments.json { to_json(&report) } else { Ok(report.text()) }
        }
        Command::Capacity(args) => {
            let (server, earlier) = (args.server.as_deref(), args.earlier.as_deref());
            let report = scale::capacity::run(args.secrets, server, earlier, &scratch, say).await?;
            if arguments.json { to_json(&report) } else { Ok(report.text()) }
        }
        Command::WriteScale(args) => {
            let run = scale::writes::run(args.sizes, args.server.as_deref(), &scratch, say);
            args.report(arguments.json, Box::pin(run)).await
        }
        Command::WriteDistance(args) => {
            let run = distance::run(args.sizes, args.server.as_deref(), &scratch, say);
            args.report(arguments.json, Box::pin(run)).await
        }
        Command::Folders(args) => {
            let run = scale::folders::run(args.sizes, args.server.as_deref(), &scratch, say);
            args.report(arguments.json, Box::pin(run)).await
        }
        Command::Stalls(args) => {
            let server = args.server.as_deref();
            let report = stalls::run(args.scale.into(), server, &scratch, say).await?;
            if arguments.json { to_json(&report) } else { Ok(report.text()) }
        }
        Command::Events(args) => {
            let run = events::run(args.sizes, args.server.as_deref(), &scratch, say);
            args.report(arguments.json, Box::pin(run)).await
        }
        Command::PolicyLoad(args) => {
            let run = stalls::policy_load::run(args.sizes, args.server.as_deref(), &scratch);
            args.report(arguments.json, Box::pin(run)).await
        }
        Command::Paging(args) => {
            let run = paging::run(args.sizes, args.server.as_deref(), &scratch, say);
            args.report(arguments.json, Box::pin(run)).await
        }
        Command::LdapSync(args) => {
            let run = ldap_sync::run(args.sizes, args.server.as_deref(), &scratch);
            args.report(arguments.json, Box::pin(run)).await
        }
        Command::Revocation(args) => {
            let run = revocation::run(args.sizes, args.server.as_deref(), &scratch);
            args.report(arguments.json, Box::pin(run)).await
        }
        Command::Audit(args) => {
            let run = audit::storage::run(args.sizes, args.server.as_deref(), &scratch, say);
            args.report(arguments.json, Box::pin(run)).await
        }
        Command::Review(args) => {
            let run = audit::review::run(args.sizes, args.server.as_deref(), &scratch, say);
            args.report(arguments.json, Box::pin(run)).await
        }
        Command::Followers(args) => {
            let run = audit::followers::run(args.sizes, args.server.as_deref(), &scratch, say);
            args.report(arguments.json, Box::pin(run)).await
        }
        Command::Edge(args) => {
            let run = edge::run(args.sizes, args.server.as_deref(), &scratch, say);
            args.report(arguments.json, Box::pin(run)).await
        }
        Command::Idle(args) => {
            let run = idle::run(args.sizes, args.server.as_deref(), &scratch);
            args.report(arguments.json, Box::pin(run)).await
        }
        Command::Cost(CostArgs { common: args, profiles }) => {
            let (server, profiles) = (args.server.as_deref(), profiles.as_deref());
            let run = cost::run(args.sizes, server, profiles, &scratch, say);
            args.report(arguments.json, Box::pin(run)).await
        }
        Command::Delivery(args) => {
            let server = args.server.as_deref();
            let report = delivery::run(&args.parts, args.sizes, server, &scratch, |line| {
                eprintln!("{line}");
            })
            .await?;
            if arguments.json { to_json(&report) } else { Ok(report.text()) }
        }
        Command::Write(contest) => compare(Workload::Write, contest).await,
        Command::Read(contest) => compare(Workload::Read, contest).await,
        Command::Authn(contest) => compare(Workload::Authn, contest).await,
        Command::Fleet(contest) => compare(Workload::Fleet, contest).await,
        Command::Jwt(contest) => compare(Workload::Jwt, contest).await,
        Command::Ldap(contest) => compare(Workload::Ldap, contest).await,
        Command::Sign(contest) => compare(Workload::Sign, contest).await,
    }
}

async fn run_comparison(
    workload: Workload,
    contest: &CompareArgs,
    as_json: bool,
    scratch: &ScratchDir,
) -> Result<String, BenchError> {
    let mut entrants = Vec::new();
    if !contest.peer_alone {
        entrants.push(ServerSpec::Conclave(contest.server.clone()));
    }
    match (workload, contest.peer, &contest.earlier) {
        (_, _, Some(server)) => entrants.push(ServerSpec::Earlier(server.clone())),
        (Workload::Jwt, None, None) => entrants.push(ServerSpec::ApiKeys(contest.server.clone())),
        (Workload::Ldap, None, None) => entrants.push(ServerSpec::Directory),
        (Workload::Jwt | Workload::Ldap, Some(_), None) => {
            let text =
                "jwt and ldap have a fixed counterpart (API keys, LDAP binds): remove --peer";
            return Err(BenchError::Usage(text.to_owned()));
        }
        (_, peer, None) => entrants.extend(peer.map(ServerSpec::Peer)),
    }
    if entrants.len() > 1 && contest.seconds > COMPARED_SECONDS_MAX {
        return Err(BenchError::Usage(format!(
            "--seconds {} with two servers would outlast the access tokens: use at most \
             {COMPARED_SECONDS_MAX}, and more --rounds",
            contest.seconds
        )));
    }
    let setting = BenchConfig {
        workload,
        clients: usize::from(contest.clients),
        value_bytes: contest.value_bytes as usize,
        hosts: contest.hosts as usize,
        hash: contest.hash,
    };
    let timing = Timing {
        warm_up: Duration::from_secs(contest.warm_up),
        measured: Duration::from_secs(contest.seconds),
        rounds: usize::from(contest.rounds),
        is_interleaved: contest.interleave,
        open_loop_share: OPEN_LOOP_SHARE,
        threads: usize::from(contest.threads),
    };
    let turns =
        compare::run(&entrants, setting, timing, scratch, |line| eprintln!("{line}")).await?;
    let line = RunSettings {
        workload,
        clients: setting.clients,
        hosts: setting.hosts,
        value_bytes: setting.value_bytes,
        seconds: contest.seconds,
        is_interleaved: contest.interleave,
    };
    let report = BenchReport::from_rounds(line, turns, Provenance::now())
        .ok_or_else(|| BenchError::Usage("nothing was measured".to_owned()))?;
    if as_json { to_json(&report) } else { Ok(report.text()) }
}

fn to_json(value: &impl serde::Serialize) -> Result<String, BenchError> {
    serde_json::to_string_pretty(value).map_err(|error| {
        BenchError::Usage(format!("the report cannot be written as JSON: {error}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn suite_has_valid_arguments_and_keeps_no_earlier_report_for_one_that_fails() {
        let out = tempfile::tempdir().unwrap();
        let path = out.path().to_str().unwrap();
        std::fs::write(out.path().join("idle.json"), "earlier").unwrap();
        let all = Arguments::parse_from(["conclave-bench", "all", "--server", path, "--out", path]);
        let Command::All(suite) = all.command else { unreachable!() };
        let measure = async |words| {
            let is_idle =
                matches!(Arguments::try_parse_from(words).unwrap().command, Command::Idle(_));
            if is_idle { Err(BenchError::Usage(String::new())) } else { Ok("{}".to_owned()) }
        };
        let result = suite.run(measure).await;
        assert!(matches!(result, Err(BenchError::ReportsFailed(names)) if names == ["idle"]));
        assert!(!out.path().join("idle.json").exists() && out.path().join("scale.json").exists());
    }

    #[test]
    fn invalid_option_combinations_are_rejected() {
        use clap::CommandFactory;
        Arguments::command().debug_assert();
        let arguments =
            Arguments::try_parse_from(["conclave-bench", "write", "--peer", "etcd", "--json"])
                .unwrap();
        assert!(arguments.json);
        assert!(Arguments::try_parse_from(["conclave-bench", "write", "--seconds", "0"]).is_err());
        assert!(Arguments::try_parse_from(["conclave-bench", "write", "--peer-alone"]).is_err());
        let both = ["conclave-bench", "write", "--earlier", "old", "--peer", "etcd"];
        assert!(Arguments::try_parse_from(both).is_err());
    }
}
