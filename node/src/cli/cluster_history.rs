//! `conclave cluster history`: the last day of the cluster, as one node saw it.

use conclave_client::api::parse_response;
use conclave_client::output::OutputFormat;
use conclave_client::session;
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use conclave_server::admin::client;
use conclave_server::admin::cluster_history::ClusterHistory;
use conclave_server::admin::protocol::{Request, Response};
use conclave_server::config::environment;

use super::config_arg::ConfigArg;

pub(super) async fn show(config: &ConfigArg, output: OutputFormat) -> Result<(), Failure> {
    let history = if config.config.is_some() || environment::config_file().is_some() {
        let response = client::send(&config.load()?.node.data, &Request::ClusterHistory).await?;
        let Response::ClusterHistory(history) = response else {
            return Err(response.into_failure());
        };
        history
    } else {
        parse_response(&session::get(|_api| Ok("/cluster/history".to_owned())).await?)?
    };
    output.show(&history, || text(&history))
}

fn text(history: &ClusterHistory) -> Text {
    let head = ["MINUTE", "LEADER", "LAG", "SILENT", "REQUESTS", "ERRORS"];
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
    let elections = history.elections.iter();
    Text::table(&rows)
        .then("")
        .then(format_args!("Elections that {} saw: {}", history.node, elections.len()))
        .then(Text::lines(
            elections.map(|one| format!("{}  {} leads term {}", one.at, one.leader, one.term)),
        ))
}
