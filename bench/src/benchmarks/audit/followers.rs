//! Reads secrets at followers at their peak rate, and measures what that costs the three voters.

use std::collections::HashMap;
use std::path::Path;

use clap::value_parser;
use conclave::dev::DevCluster;
use serde::Serialize;
use serde_json::Value;
use tokio::time::Instant;

use super::readers::{ReaderSizes, Readers};
use crate::benchmarks::idle;
use crate::error::BenchError;
use crate::metrics::usage::process_tree_usage;
use crate::report::figures::Figure;
use crate::servers::conclave::{ApiClient, Roles, pids, start_with_followers};
use crate::servers::wait;
use crate::util::scratch::ScratchDir;

const GROUPS: &str = "conclave_audit_groups_total";

/// How much is measured.
#[derive(Debug, Clone, Copy, clap::Args, Serialize)]
pub struct Sizes {
    /// Number of followers.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..=32))]
    pub followers: u8,
    /// Number of reads in each round, at all followers together.
    #[arg(long, default_value_t = 300_000, value_parser = value_parser!(u32).range(1000..=1_000_000))]
    pub reads: u32,
    /// Number of rounds.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..=20))]
    pub rounds: u8,
    /// Length of the measurement of the idle cluster in seconds.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u16).range(1..))]
    pub idle_seconds: u16,
    /// Who reads what.
    #[command(flatten)]
    #[serde(flatten)]
    pub readers: ReaderSizes,
}

/// Measures all figures, and reports progress through `say`.
///
/// # Errors
/// Any request that fails, a change of the leader, and any read that is not in the audit chain exactly once.
pub async fn run(
    sizes: Sizes,
    server: Option<&Path>,
    scratch: &ScratchDir,
    say: impl Fn(String),
) -> Result<Vec<Figure>, BenchError> {
    let (cluster, voter) = start_with_followers(sizes.followers, server, scratch).await?;
    let figures = async {
        let mut figures = idle::by_role(&cluster, sizes.idle_seconds).await?;
        let mut readers = Readers::create(&cluster, &voter, sizes.readers).await?;
        let reads = sizes.reads as usize;
        // A warm-up, in which the followers verify and cache the tokens.
        Round::measure(&cluster, &mut readers, reads / 4).await?;
        let mut rounds = Vec::new();
        for round in 1..=sizes.rounds {
            say(format!("round {round} of {} …", sizes.rounds));
            rounds.push(Round::measure(&cluster, &mut readers, reads).await?);
        }
        figures.extend(summarize(&rounds));
        figures.push(check_chain(&cluster, &voter, &readers).await?);
        Ok(figures)
    };
    let figures = figures.await;
    cluster.stop().await;
    figures
}

/// The rates of one round, and its CPU time per read in microseconds.
struct Round {
    reads_per_s: f64,
    /// `None` if the server does not count them.
    groups_per_s: Option<f64>,
    leader_cpu: f64,
    standby_cpu: f64,
    followers_cpu: f64,
}

impl Round {
    async fn measure(
        cluster: &DevCluster,
        readers: &mut Readers<'_>,
        reads: usize,
    ) -> Result<Self, BenchError> {
        let roles = Roles::of(cluster).await?;
        let leader = ApiClient::of_node(cluster, roles.leader)?;
        let followers = roles.followers.iter().map(|node| ApiClient::of_node(cluster, *node));
        let followers = followers.collect::<Result<Vec<_>, _>>()?;
        let processes = [
            pids(cluster, &[roles.leader])?,
            pids(cluster, &roles.standbys)?,
            pids(cluster, &roles.followers)?,
        ];
        let usage = || processes.each_ref().map(|pids| process_tree_usage(pids));
        wait::for_records(cluster).await?;
        let mut connections = readers.connect(&followers).await?;

        let (before, began) = (usage(), Instant::now());
        let [groups_before] = leader.metrics([GROUPS]).await?;
        readers.read(&mut connections, reads).await?;
        let [groups] = leader.metrics([GROUPS]).await?;
        let seconds = began.elapsed().as_secs_f64();
        // Work that the nodes have deferred is part of the cost.
        wait::for_records(cluster).await?;
        let after = usage();

        if Roles::of(cluster).await? != roles {
            let text = "the leader changed during a round: run again, or use fewer --clients";
            return Err(BenchError::Usage(text.to_owned()));
        }
        let [leader_cpu, both_standbys, followers_cpu] = std::array::from_fn(|role| {
            after[role].since(before[role]).cpu.as_secs_f64() * 1e6 / reads as f64
        });
        Ok(Self {
            reads_per_s: reads as f64 / seconds,
            groups_per_s: groups.map(|count| (count - groups_before.unwrap_or(0.0)) / seconds),
            leader_cpu,
            standby_cpu: both_standbys / 2.0,
            followers_cpu,
        })
    }
}

fn summarize(rounds: &[Round]) -> Vec<Figure> {
    let median =
        |name, value: fn(&Round) -> f64| Figure::median(name, rounds.iter().map(value).collect());
    let share = |round: &Round| 100.0 * round.leader_cpu / round.followers_cpu;
    let mut figures = vec![
        median("reads at all followers (1/s)", |round| round.reads_per_s),
        median("CPU per read, all followers (µs)", |round| round.followers_cpu),
        median("CPU per read, one standby (µs)", |round| round.standby_cpu),
        median("CPU per read, leader (µs)", |round| round.leader_cpu),
        median("leader's CPU as a share of the followers' (%)", share).below(15.0),
    ];
    if let Some(groups) = rounds.iter().map(|round| round.groups_per_s).collect() {
        figures.push(Figure::worst("audit groups (1/s)", groups).below(12.0));
    }
    figures
}

/// Checks that the chain has as many records for each pair of host and secret as there were reads.
async fn check_chain(
    cluster: &DevCluster,
    node: &ApiClient,
    readers: &Readers<'_>,
) -> Result<Figure, BenchError> {
    let mut counts = HashMap::<[String; 2], (u32, u32)>::new();
    for read in readers.history() {
        counts.entry(readers.ids(read)).or_default().0 += 1;
    }
    let admin = node.log_in("admin", cluster.admin_key()).await?;
    node.search_audit(&admin, "/audit/records?operation=fetch", "from", |record| {
        let text = record["text"].as_str().unwrap_or_default();
        let record: Value = serde_json::from_str(text).unwrap_or_default();
        let ids = [&record["user"], &record["subject"]["resource"]];
        counts.entry(ids.map(|id| id.as_str().unwrap_or_default().to_owned())).or_default().1 += 1;
    })
    .await?;
    match counts.into_iter().find(|(_, (made, recorded))| made != recorded) {
        Some(([host, secret], (made, recorded))) => Err(BenchError::Usage(format!(
            "{host} read {secret} {made} times, but the audit chain has {recorded} such records"
        ))),
        None => Ok(Figure::single("reads recorded exactly once", readers.history().count() as f64)),
    }
}
