//! `conclave cluster status`, and the text of `conclave cluster members`.

use std::collections::BTreeSet;
use std::io::{IsTerminal, stdout};
use std::process::ExitCode;

use clap::Args;
use conclave_client::terminal::output::OutputFormat;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_operations::health::{Health, Severity};
use conclave_operations::results::{AdminStatus, ClusterEdge, MemberStatus};

use crate::connection::NodeArg;
use crate::terminal::stdout::label;

/// The exit codes of `--check` differ from every [`Exit`], so that a failed check is not taken for a verdict.
const EXIT_WARNING: u8 = 9;
const EXIT_CRITICAL: u8 = 10;

/// With more edges than this, only those that need attention are listed.
const EDGES_SHOWN: usize = 10;

const REHEARSAL: &str = "mode       rehearsal: this cluster changes nothing outside itself";

/// Arguments of `cluster status`.
#[derive(Debug, Args)]
pub struct ClusterStatusArgs {
    #[command(flatten)]
    target: NodeArg,
    /// Report the cluster's health in the exit code: 0 for healthy, 9 for warning or 10 for critical.
    #[arg(long)]
    check: bool,
    /// Also list the background jobs, with their last success and error.
    #[arg(long)]
    jobs: bool,
    /// Also list the clients that have recently sent the node the most requests.
    #[arg(long)]
    clients: bool,
}

pub(crate) async fn show(
    args: &ClusterStatusArgs,
    output: OutputFormat,
) -> Result<ExitCode, Failure> {
    let status = args.target.connect().await?.status().await?;
    // Scripts expect the output to end with the members.
    let health = status.health.as_ref().filter(|_| args.check || stdout().is_terminal());
    output.show(&status, || {
        let jobs = if args.jobs { jobs_table(&status) } else { Text::default() };
        let clients = if args.clients { clients_table(&status) } else { Text::default() };
        status_text(&status).then(jobs).then(clients).then(health.map_or_default(health_text))
    })?;
    if !args.check {
        return Ok(ExitCode::SUCCESS);
    }
    let health = health.ok_or_else(|| {
        let message = format!("node {} does not support --check; upgrade the node", status.name);
        Failure::new(Exit::Failed, message)
    })?;
    Ok(match health.status {
        Severity::Healthy => ExitCode::SUCCESS,
        Severity::Warning => EXIT_WARNING.into(),
        Severity::Critical => EXIT_CRITICAL.into(),
    })
}

fn health_text(health: &Health) -> Text {
    let problems = health.problems.iter().flat_map(|problem| {
        [
            format!("  {:8} {}", problem.severity.as_str(), problem.message),
            format!("{:10} {}", "", problem.remedy),
        ]
    });
    let advice = health.advice.iter().flat_map(|advice| {
        [format!("  {:8} {}", "advice", advice.message), format!("{:10} {}", "", advice.remedy)]
    });
    Text::lines([String::new(), format!("health     {}", health.status.as_str())])
        .then(Text::lines(problems.chain(advice)))
}

fn clients_table(status: &AdminStatus) -> Text {
    let mut rows = vec![["CLIENT", "ADDRESS", "REQUESTS", "REFUSED"].map(str::to_owned).to_vec()];
    rows.extend(status.clients.iter().map(|one| {
        vec![
            one.role.as_deref().unwrap_or("(not authenticated)").to_owned(),
            one.address.clone(),
            one.requests.to_string(),
            one.refused.to_string(),
        ]
    }));
    Text::line("").then(Text::table(&rows))
}

fn jobs_table(status: &AdminStatus) -> Text {
    let heading =
        ["JOB", "MEMBER", "STATE", "LAST SUCCESS", "LAST ERROR"].map(str::to_owned).to_vec();
    let rows = status.jobs.iter().map(|job| {
        let error = job.last_error_at.as_ref().zip(job.last_error.as_ref());
        vec![
            job.name.clone(),
            job.member.clone(),
            match (job.suspended, job.failing) {
                (true, _) => "suspended",
                (false, true) => "failing",
                (false, false) => "ok",
            }
            .to_owned(),
            job.last_success_at.clone().unwrap_or_else(|| "-".to_owned()),
            error.map_or_else(|| "-".to_owned(), |(at, error)| format!("{at}: {error}")),
        ]
    });
    Text::line("").then(Text::table(&std::iter::once(heading).chain(rows).collect::<Vec<_>>()))
}

/// One line for each job that is failing, and for each certificate that the operator must replace.
fn attention_text(status: &AdminStatus) -> Text {
    let jobs = status.jobs.iter().filter(|job| job.failing).map(|job| {
        let error = job.last_error.as_deref().unwrap_or("it has not finished");
        format!("job        {} is failing on {}: {error}", job.name, job.member)
    });
    let expiring = status.expiring.iter();
    let expiring = expiring.map(|one| format!("expires    {} at {}", one.name, one.expires_at));
    Text::lines(jobs.chain(expiring))
}

fn status_text(status: &AdminStatus) -> Text {
    let leader = status.leader.map_or_else(
        || label("unknown", "none known").to_owned(),
        |id| match status.members.iter().find(|member| member.id == id) {
            Some(member) => format!("{} (node {id})", member.name),
            None => format!("node {id}"),
        },
    );
    let condition = if status.sealed {
        sealed_text(status)
    } else if status.part == "removed" {
        " (stop this node, or move its data directory aside and join with a new seed)".to_owned()
    } else if status.draining {
        " (out of service: conclave cluster drain --undo)".to_owned()
    } else {
        String::new()
    };
    let AdminStatus { last_log, committed, applied, snapshot, .. } = status;
    Text::lines([
        format!("cluster    {}", status.cluster_id),
        format!("node       {} (node {})", status.name, status.node_id),
        format!("{:10} {}{condition}", label("state", "part"), status.part),
        format!("leader     {leader}"),
        format!("term       {}", status.term),
        format!("log        last {last_log}, committed {committed}, applied {applied}, snapshot {snapshot}"),
    ])
    .then(Text::lines(status.rehearsal.then_some(REHEARSAL)))
    .then(sites_text(status))
    .then(writes_text(status))
    .then(feature_level_text(status))
    .then(rotations_text(status))
    .then(issuers_text(status))
    .then(backups_text(status))
    .then(edges_text(&status.edges))
    .then(attention_text(status))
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

/// One line for each site.
fn sites_text(status: &AdminStatus) -> Text {
    let names: BTreeSet<_> = status.members.iter().filter_map(|one| one.site.as_ref()).collect();
    let is_reachable = |member: &&MemberStatus| member.reachable == Some(true);
    let voting = || status.members.iter().filter(|one| one.votes);
    let is_switching = voting().any(|one| one.site != status.active_site);
    let tolerance = voting().filter(is_reachable).count().saturating_sub(voting().count() / 2 + 1);
    Text::lines(names.into_iter().map(|name| {
        let voters = || status.members.iter().filter(|one| one.site.as_ref() == Some(name));
        let count = format!(
            "{} of {} voters reachable",
            voters().filter(is_reachable).count(),
            voters().count()
        );
        let state = match (status.active_site.as_ref() == Some(name), is_switching) {
            _ if status.part == "fenced" => "unknown while this node is fenced".to_owned(),
            (true, false) => format!("active, {count}, failure tolerance {tolerance}"),
            (true, true) => format!("becoming active, {count}"),
            (false, false) => format!("passive, {count}"),
            (false, true) => format!("becoming passive, {count}"),
        };
        format!("site       {name}: {state}")
    }))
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
        let waiting = label("waiting", "waits");
        text.extend([format!(" of {}", status.level_max)]);
        text.extend((!behind.is_empty()).then(|| format!(", {waiting} for {}", behind.join(", "))));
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
    // Older versions do not send `reachable`.
    let is_overdue = member.seen.as_ref().is_some_and(|report| report.silent_ms >= SILENT_MS);
    let is_unreachable = member.reachable.map_or(is_overdue, |reachable| !reachable);
    match &member.seen {
        None if is_unreachable => label("unreachable", "silent").to_owned(),
        None => disk.unwrap_or_else(|| label("unknown", "-").to_owned()),
        Some(report) if is_unreachable => {
            format!("{} {} s", label("unreachable for", "silent"), report.silent_ms / 1000)
        }
        Some(report) if report.version.is_empty() => {
            label("no contact yet", "not heard yet").to_owned()
        }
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

/// One line for each database issuer, followed by its problems.
fn issuers_text(status: &AdminStatus) -> Text {
    Text::lines(status.issuers.iter().flat_map(|issuer| {
        let oldest = issuer.oldest_revoking_seconds.map(|age| format!(" (oldest {age} s)"));
        let summary = format!(
            "issuer     {}:{}  {} active, {} creating, {} revoking{}, {} leftover",
            issuer.account,
            issuer.name,
            issuer.active,
            issuer.creating,
            issuer.revoking,
            oldest.unwrap_or_default(),
            issuer.leftover_count
        );
        let condition = if issuer.failing { "failing, last error" } else { "last error" };
        let error = issuer
            .last_error_at
            .iter()
            .zip(&issuer.last_error)
            .map(move |(at, error)| format!("  {condition} at {at}: {error}"));
        let leftovers = issuer
            .leftover_users
            .iter()
            .map(|user| format!("  leftover user {}: {}", user.username, user.reason));
        let risks = issuer.risks.iter().map(|risk| format!("  risk: {risk}"));
        std::iter::once(summary).chain(error).chain(leftovers).chain(risks)
    }))
}

/// The newest backup that any member has found, if backups are scheduled, and their problems.
fn backups_text(status: &AdminStatus) -> Text {
    let backups = || status.members.iter().filter_map(|one| Some((one, one.backup.as_ref()?)));
    let newest = backups().map(|(_, backup)| backup.newest_at.as_deref()).max();
    let summary = newest.map(|time| format!("backup     {}", time.unwrap_or("none")));
    Text::lines(summary).then(Text::lines(backups().filter_map(|(member, backup)| {
        let error = backup.error.as_ref().map(|error| ("failing", error));
        let (kind, text) = error.or_else(|| Some(("warning", backup.warning.as_ref()?)))?;
        Some(format!("  {kind} on {}: {text}", member.name))
    })))
}

/// A summary of the edges, if there are any, and one line for each.
fn edges_text(edges: &[ClusterEdge]) -> Text {
    const UNHEALTHY: &str = "unhealthy";
    const UNKNOWN: &str = "unknown";
    fn state(edge: &ClusterEdge) -> &str {
        match (edge.summary.phase.as_str(), edge.summary.lag_ms) {
            _ if !edge.problem_codes.is_empty() => UNHEALTHY,
            ("joined", Some(_)) => "ok",
            ("joined", None) => UNKNOWN,
            (phase, _) => phase,
        }
    }
    if edges.is_empty() {
        return Text::default();
    }
    let with_state = |name: &'static str| edges.iter().filter(move |edge| state(edge) == name);
    let counts = ["ok", UNHEALTHY, UNKNOWN, "invited", "revoked"].into_iter().filter_map(|name| {
        let count = with_state(name).count();
        (count > 0).then(|| format!("{count} {name}"))
    });
    let summary = format!("edges      {}", counts.collect::<Vec<_>>().join(", "));
    let shown: Vec<_> = if edges.len() <= EDGES_SHOWN {
        edges.iter().collect()
    } else {
        with_state(UNHEALTHY).chain(with_state(UNKNOWN)).take(EDGES_SHOWN).collect()
    };
    let rest = (shown.len() < edges.len())
        .then(|| format!("  Run `conclave edge list` to see all {} edges.", edges.len()));
    Text::line(summary).then(Text::lines(shown.into_iter().map(edge_line).chain(rest)))
}

fn edge_line(ClusterEdge { summary, problem_codes }: &ClusterEdge) -> String {
    let lag = match summary.lag_ms {
        Some(ms) if ms < 10_000 => Some(format!("lag {ms} ms")),
        Some(ms) => Some(format!("lag {} s", ms / 1000)),
        None => (summary.phase == "joined").then(|| "lag unknown".to_owned()),
    };
    let facts = std::iter::once(&summary.phase).chain(&lag).chain(problem_codes);
    let facts: Vec<_> = facts.map(String::as_str).collect();
    let problem = summary.problem.as_ref().map_or_default(|text| format!("; it reports: {text}"));
    format!("  {}: {}{problem}", summary.host, facts.join(", "))
}

pub(crate) fn members_text(status: &AdminStatus) -> Text {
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
    if status.active_site.is_some() {
        let sites = status.members.iter().map(|member| member.site.as_deref().unwrap_or("-"));
        for (row, site) in rows.iter_mut().zip(std::iter::once("SITE").chain(sites)) {
            row.push(site.to_owned());
        }
    }
    Text::table(&rows)
}

#[cfg(test)]
mod tests {
    use conclave_operations::edge::EdgeSummary;

    use super::*;

    fn edge(host: &str, lag_ms: Option<u64>) -> ClusterEdge {
        let (host, phase) = (host.to_owned(), "joined".to_owned());
        let summary = EdgeSummary { host, phase, lag_ms, ..EdgeSummary::default() };
        ClusterEdge { summary, problem_codes: Vec::new() }
    }

    #[test]
    fn few_edges_are_all_listed() {
        assert_eq!(edges_text(&[]).to_string(), "");
        assert_eq!(
            edges_text(&[edge("a", Some(12)), edge("b", None)]).to_string(),
            "edges      1 ok, 1 unknown\n  a: joined, lag 12 ms\n  b: joined, lag unknown"
        );
    }

    #[test]
    fn of_many_edges_only_the_unhealthy_are_listed_with_escaped_text() {
        let mut edges = vec![edge("a", Some(12)); 1000];
        edges[500].summary.problem = Some("disk\nfull".to_owned());
        edges[500].problem_codes.push("edge-failing".to_owned());
        let expected = [
            "edges      999 ok, 1 unhealthy",
            r"  a: joined, lag 12 ms, edge-failing; it reports: disk\nfull",
            "  Run `conclave edge list` to see all 1000 edges.",
        ];
        assert_eq!(edges_text(&edges).to_string(), expected.join("\n"));
    }
}
