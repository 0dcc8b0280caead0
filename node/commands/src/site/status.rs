//! `conclave cluster site status`.

use crate::connection::NodeArg;
use conclave_client::terminal::output::OutputFormat;
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use conclave_operations::GetSites;
use conclave_operations::sites::{Position, SiteSurvey};

pub(crate) async fn show(target: &NodeArg, output: OutputFormat) -> Result<(), Failure> {
    let survey = target.connect().await?.send(&GetSites {}).await?;
    output.show(&survey, || summary(&survey).then("").then(tables(&survey)))
}

fn summary(survey: &SiteSurvey) -> Text {
    let remark = if survey.fenced {
        " (outdated, because this node is fenced)"
    } else if survey.switching {
        " (switch in progress)"
    } else {
        ""
    };
    let lease = match (survey.lease_s, survey.lease_enforced) {
        (0, _) => "disabled".to_owned(),
        (seconds, true) => format!("{seconds} s"),
        (seconds, false) => format!("{seconds} s (not enforced until the passive site is in sync)"),
    };
    let conflict = survey.conflict.as_ref().map(|voter| {
        format!("conflict   {voter} is in a conflicting timeline, so writes are suspended")
    });
    Text::lines([
        format!("active     {}{remark}", survey.active),
        format!("leader     {}", survey.leader.as_deref().unwrap_or("none")),
        format!("lease      {lease}"),
    ])
    .then(Text::lines(conflict))
    .then(Text::lines(write_problem(survey).map(|problem| format!("writes     {problem}"))))
}

fn write_problem(survey: &SiteSurvey) -> Option<&'static str> {
    if survey.fenced || survey.conflict.is_some() {
        None
    } else if survey.leader.is_none() {
        Some(
            "unavailable without a leader; if the active site is lost, run `conclave cluster site promote` at the other site",
        )
    } else if survey.writes_suspended && survey.lease_enforced {
        Some(
            "suspended because the site lease has expired; if the passive site has not been promoted, run `conclave cluster site lease 0`",
        )
    } else {
        survey
            .writes_suspended
            .then_some("suspended; for the reason, run `conclave cluster status`")
    }
}

fn tables(survey: &SiteSurvey) -> Text {
    let heading = |names: &str| names.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let mut sites = vec![heading("SITE ROLE REACHABLE TIMELINE INDEX STALENESS")];
    let mut nodes = vec![heading("NODE SITE VOTES PHASE TIMELINE INDEX STALENESS")];
    for site in &survey.sites {
        let role = if site.name == survey.active { "active" } else { "passive" };
        let reachable = site.voters.iter().filter(|voter| voter.position.is_some()).count();
        let reachable = format!("{reachable}/{}", site.voters.len());
        sites.push(row(&[&site.name, role, &reachable], site.position));
        for voter in &site.voters {
            let votes = if voter.votes { "yes" } else { "no" };
            nodes.push(row(&[&voter.name, &site.name, votes, &voter.phase], voter.position));
        }
    }
    Text::table(&sites).then("").then(Text::table(&nodes))
}

fn row(labels: &[&str], position: Option<Position>) -> Vec<String> {
    let figures = match position {
        Some(Position { timeline, index, staleness_ms }) => [
            timeline.to_string(),
            index.to_string(),
            staleness_ms.map_or_else(
                || "unknown".to_owned(),
                |ms| format!("{}.{:03} s", ms / 1000, ms % 1000),
            ),
        ],
        None => ["-"; 3].map(str::to_owned),
    };
    labels.iter().copied().map(str::to_owned).chain(figures).collect()
}
