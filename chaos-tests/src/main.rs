//! The command line of drills and simulations. With `conclave` as first argument it runs as the
//! server under test, so no other binary is needed.
//!
//! Exit codes: 0 valid, 1 invalid (a guarantee was violated), 2 unknown (inconclusive).

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use conclave_chaos::drill::report::Verdict;
use conclave_chaos::process::node::DiskDelay;
use conclave_chaos::{drill, sim};
use tokio::signal::unix::{SignalKind, signal};

// The allocator of the real server.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Tests Conclave under injected faults.
#[derive(Debug, Parser)]
#[command(
    name = "conclave-chaos",
    version,
    after_help = "\
Exit codes: 0 valid; 1 invalid, a guarantee was violated; 2 unknown, the run was inconclusive."
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Inject faults into a cluster of real processes. Drills: leader-kill, leader-pause, leader-isolate,
    /// restart-all, power-cut, calm, revocation, canary, disk-faults, damage, diagnosis, garbage, all-routes, certificates,
    /// failover, hand-over, upgrade, converge, audit, jobs, theft, edge, leases, sites, passive-site, witness, mixed,
    /// company, growth, distance.
    Drill(DrillArgs),
    /// Inject faults into simulated clusters. The same seed gives the same run.
    Sim(SimArgs),
}

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "independent command-line flags")]
struct DrillArgs {
    /// Name of the drill.
    #[arg(value_parser = clap::builder::PossibleValuesParser::new(drill::DRILL_NAMES))]
    name: String,
    /// Number of trials.
    #[arg(long, default_value_t = 20)]
    trials: u32,
    /// Random seed: the same seed plans the same faults.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Duration of the drills calm, company, distance and all-routes, and of the faults of mixed, in seconds. Default: 600 for
    /// all-routes, otherwise 60.
    #[arg(long)]
    seconds: Option<u64>,
    /// Number of secrets, for company and growth. Their other sizes are proportional to it.
    #[arg(long, default_value_t = 100_000)]
    secrets: usize,
    /// Writes per second, for failover and hand-over; for upgrade and jobs at most 100.
    #[arg(long, default_value_t = 500)]
    rate: u32,
    /// Comma-separated faults of the drills diagnosis and failover, which runs `--trials` trials of each. Default: all.
    /// The drill company supports kill, and has no faults by default.
    #[arg(long, value_delimiter = ',')]
    faults: Vec<String>,
    /// Comma-separated scenarios of the drill sites. Default: switch, site-loss, partition, lease and removed-voters.
    #[arg(long, value_enum, value_delimiter = ',')]
    scenarios: Vec<drill::site_scenario::Scenario>,
    /// Use longer Raft timeouts, which suit a debug build or a busy machine.
    #[arg(long)]
    slow_elections: bool,
    /// Allow for other work on this machine: wait longer for responses, and report times without
    /// checking them against their targets.
    #[arg(long)]
    shared_machine: bool,
    /// Login methods: `key` for API keys only, or `mixed` for API keys, JWTs, LDAP passwords and client
    /// certificates in turn, including some invalid ones. For leader-kill, leader-pause,
    /// leader-isolate, restart-all, power-cut, failover, hand-over and jobs.
    #[arg(long, value_name = "METHODS", default_value = "key", value_parser =
        clap::builder::PossibleValuesParser::new(["key", "mixed"]))]
    logins: String,
    /// Path of the `conclave` to upgrade from, such as one of an earlier commit. Default: this version,
    /// so that the nodes are only restarted.
    #[arg(long, value_name = "PATH")]
    old_binary: Option<PathBuf>,
    /// Path of the `conclave` that the drills mixed, company, growth and distance test, such as a release build.
    /// Default: this version.
    #[arg(long, value_name = "PATH")]
    server: Option<PathBuf>,
    /// Keep all cores busy, for the drill calm.
    #[arg(long)]
    busy: bool,
    /// Write besides at this share of the highest rate, which is measured first. For leader-kill and calm.
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(1..=100))]
    load: Option<u8>,
    /// Delay each fsync of the nodes by so many milliseconds. For leader-kill and calm.
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u32).range(1..=1000))]
    disk_delay_ms: Option<u32>,
    /// Delay only one fsync of so many.
    #[arg(long, value_name = "N", default_value_t = 1, requires = "disk_delay_ms",
        value_parser = clap::value_parser!(u16).range(1..))]
    disk_delay_every: u16,
    /// Print the report as JSON.
    #[arg(long)]
    json: bool,
    /// Keep the nodes' data and logs when the verdict is not valid.
    #[arg(long)]
    keep: bool,
}

#[derive(Debug, Args)]
struct SimArgs {
    /// What the simulated clients do. With --bug, the bug determines the workload.
    #[arg(long, value_enum, default_value = "secrets", conflicts_with = "bug")]
    workload: sim::workload::Workload,
    /// Number of seeds.
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// First seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Enable a known bug, which the run must then find.
    #[arg(long, value_parser = clap::builder::PossibleValuesParser::new(sim::bug::NAMES))]
    bug: Option<String>,
    /// Print the logs of the simulated nodes to standard error; best with one seed. Syntax as in
    /// RUST_LOG: `debug`, or `conclave_raft=debug,openraft=info`.
    #[arg(long, value_name = "FILTER")]
    log: Option<String>,
    /// Print the report as JSON.
    #[arg(long)]
    json: bool,
}

fn main() -> ExitCode {
    let mut args = std::env::args_os();
    let is_server = args.nth(1).is_some_and(|first| first == "conclave");
    if is_server {
        return conclave::main_with(std::iter::once(OsString::from("conclave")).chain(args));
    }
    conclave::install_crypto();
    match Cli::parse().command {
        Command::Drill(args) => drill_command(&args),
        Command::Sim(args) => sim_command(&args),
    }
}

fn drill_command(args: &DrillArgs) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("conclave-chaos: cannot start the runtime: {error}");
            return ExitCode::from(Verdict::Unknown.exit_code());
        }
    };
    let options = drill::DrillOptions {
        trials: args.trials,
        seed: args.seed,
        seconds: args.seconds.unwrap_or(if args.name == "all-routes" { 600 } else { 60 }),
        rate: args.rate,
        secrets: args.secrets,
        faults: args.faults.clone(),
        scenarios: args.scenarios.clone(),
        slow_elections: args.slow_elections,
        shared_machine: args.shared_machine,
        old_binary: args.old_binary.clone(),
        server: args.server.clone(),
        mixed_logins: args.logins == "mixed",
        busy: args.busy,
        load: args.load,
        disk_delay: args.disk_delay_ms.map(|ms| DiskDelay { ms, every: args.disk_delay_every }),
        keep: args.keep,
        replay: replay_command(),
    };
    let report = runtime.block_on(async {
        // Dropping the drill stops its nodes and removes its mounts and namespaces.
        tokio::select! {
            report = drill::run(&args.name, options) => Some(report),
            () = wait_for_signal() => None,
        }
    });
    match report {
        Some(Ok(report)) => {
            if args.json {
                match serde_json::to_string_pretty(&report) {
                    Ok(text) => println!("{text}"),
                    Err(error) => eprintln!("conclave-chaos: {error}"),
                }
            } else {
                print!("{}", report.to_text());
            }
            ExitCode::from(report.verdict.exit_code())
        }
        Some(Err(error)) => {
            eprintln!("conclave-chaos: {error}");
            ExitCode::from(Verdict::Unknown.exit_code())
        }
        None => {
            eprintln!("conclave-chaos: interrupted; everything was cleaned up");
            ExitCode::from(Verdict::Unknown.exit_code())
        }
    }
}

/// The command that repeats this run.
fn replay_command() -> String {
    let args = std::env::args_os().skip(1);
    let args: Vec<String> = args.map(|arg| arg.to_string_lossy().into_owned()).collect();
    format!("cargo run --release -p conclave-chaos -- {}", args.join(" "))
}

/// Returns on SIGINT, SIGTERM or SIGHUP.
async fn wait_for_signal() {
    let mut streams = Vec::new();
    for kind in [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()] {
        streams.extend(signal(kind));
    }
    let waits = streams.iter_mut().map(|stream| Box::pin(stream.recv()));
    futures::future::select_all(waits).await;
}

fn sim_command(args: &SimArgs) -> ExitCode {
    if let Some(filter) = &args.log {
        let filter = tracing_subscriber::EnvFilter::new(filter);
        tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).init();
    }
    let report = match sim::run(args.workload, args.from, args.seeds, args.bug.as_deref()) {
        Ok(report) => report,
        Err(error) => {
            eprintln!("conclave-chaos: {error}");
            return ExitCode::from(Verdict::Unknown.exit_code());
        }
    };
    if args.json {
        match serde_json::to_string_pretty(&report) {
            Ok(text) => println!("{text}"),
            Err(error) => eprintln!("conclave-chaos: {error}"),
        }
    } else {
        print!("{}", report.to_text());
    }
    ExitCode::from(report.verdict.exit_code())
}
