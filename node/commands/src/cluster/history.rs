//! `conclave cluster history`: the last day of the cluster, as one node saw it.

use clap::Args;
use conclave_api_types::filters::is_within;
use conclave_api_types::time::{milliseconds, parse_iso8601};
use conclave_client::terminal::output::OutputFormat;
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use conclave_operations::GetClusterHistory;
use conclave_operations::cluster_history::ClusterHistory;

use crate::connection::NodeArg;
use crate::search::TimeRange;
use crate::terminal::stdout::label;

/// Arguments of `cluster history`.
#[derive(Debug, Args)]
pub struct ClusterHistoryArgs {
    #[command(flatten)]
    target: NodeArg,
    #[command(flatten)]
    times: TimeRange,
}

pub(crate) async fn show(args: &ClusterHistoryArgs, output: OutputFormat) -> Result<(), Failure> {
    let (since, until) = args.times.bounds()?;
    let is_selected = |at: &str| {
        parse_iso8601(at)
            .is_none_or(|at| is_within(&milliseconds(at), since.as_deref(), until.as_deref()))
    };
    let mut history = args.target.connect().await?.send(&GetClusterHistory {}).await?;
    history.samples.retain(|sample| is_selected(&sample.at));
    history.elections.retain(|election| is_selected(&election.at));
    output.show(&history, || text(&history))
}

fn text(history: &ClusterHistory) -> Text {
    let head = ["MINUTE", "LEADER", "LAG", label("UNREACHABLE", "SILENT"), "REQUESTS", "ERRORS"];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    for sample in &history.samples {
        let leader = sample.leader.clone().unwrap_or_else(|| "-".to_owned());
        let numbers = [sample.lag_entries, sample.silent_members, sample.requests, sample.errors];
        rows.push(
            [sample.at.clone(), leader]
                .into_iter()
                .chain(numbers.map(|one| one.to_string()))
                .collect(),
        );
    }
    let elected = label("was elected in", "leads");
    let elections = history.elections.iter();
    Text::table(&rows)
        .then("")
        .then(format_args!("Elections that {} saw: {}", history.node, elections.len()))
        .then(Text::lines(
            elections.map(|one| format!("{}  {} {elected} term {}", one.at, one.leader, one.term)),
        ))
}
