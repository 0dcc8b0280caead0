//! The status of the edges. An edge reports to any member; the leader collects the reports, and the other members ask
//! the leader when they need them. They are not part of a member's status, which autopilot waits for.

use std::collections::BTreeMap;
use std::time::Duration;

use conclave_api_types::edge::EdgeStatus;
use conclave_common::clock::format_time;
use conclave_domain::model::edge::{Edge, EdgePhase};
use conclave_domain::types::time::Timestamp;
use conclave_operations::edge::EdgeSummary;
use conclave_operations::results::ClusterEdge;
use futures::future::join_all;
use tokio::time::Instant;

use crate::admin::health::Problem;
use crate::cluster::edge_monitor::{SERVICE_EDGES, millis};
use crate::running_node::RunningNode;

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The leader does not wait for a member that it has not heard from for this long.
const MEMBER_SILENCE_MAX: Duration = Duration::from_secs(3);
/// Edges report every 10 seconds, and the leader collects the reports every 5.
const OVERDUE_AFTER_MS: u64 = 20_000;
const LAG_MAX: Duration = Duration::from_mins(1);
const EXPIRY_NOTICE: Duration = Duration::from_hours(5 * 24);

const LAGGING: &str = "edge-lagging";
const FAILING: &str = "edge-failing";
const CERTIFICATE_EXPIRING: &str = "edge-certificate-expiring";
const SEED_EXPIRED: &str = "edge-seed-expired";

fn stored_edges(node: &RunningNode) -> BTreeMap<String, Edge> {
    node.core.state.read(|view| {
        view.state.edges().map(|(host, edge)| (host.to_text(), edge.clone())).collect()
    })
}

/// Adds the reports that a member knows, and returns whether it has responded.
async fn fetch(node: &RunningNode, member: u64, max_age: Option<Duration>) -> bool {
    let body = max_age.map_or_default(|age| millis(age).to_be_bytes().to_vec());
    let asked_at = Instant::now();
    let response = node.core.raft.call_bulk(member, SERVICE_EDGES, body, CALL_TIMEOUT).await;
    let Some(reports) = response.ok().and_then(|body| serde_json::from_slice(&body).ok()) else {
        return false;
    };
    let mut known = node.core.peer_service.edges.lock();
    known.add_response(reports, asked_at);
    known.collected_at.insert(member, asked_at);
    true
}

/// Notes which edges must report and, on the leader, collects the reports that are new since the last round.
pub(crate) async fn refresh(node: &RunningNode) {
    let monitor = &node.core.peer_service.edges;
    let mut joined = stored_edges(node);
    joined.retain(|_, edge| edge.phase == EdgePhase::Joined);
    let collected_at = {
        let mut known = monitor.lock();
        let before = std::mem::take(&mut known.expected_since);
        let since = |source| (source, before.get(&source).copied().unwrap_or_else(Instant::now));
        known.expected_since = joined.values().map(|edge| since(edge.audit_source)).collect();
        known.reports.retain(|host, _| joined.contains_key(host));
        known.collected_at.clone()
    };
    if joined.is_empty() || !node.core.raft.is_leader() {
        return;
    }
    let members = node.core.raft.status().members;
    let reachable =
        members.iter().filter(|one| one.silent_for.is_some_and(|time| time < MEMBER_SILENCE_MAX));
    let calls = reachable.map(|one| {
        fetch(node, one.id, collected_at.get(&one.id).map(|at| at.elapsed() + CALL_TIMEOUT))
    });
    join_all(calls).await;
}

/// All edges with their last reports, ordered by host.
pub(crate) async fn overview(node: &RunningNode) -> Vec<EdgeSummary> {
    statuses(node).await.into_iter().map(|edge| edge.summary).collect()
}

/// As [`overview`], with the problems of each edge.
pub(crate) async fn statuses(node: &RunningNode) -> Vec<ClusterEdge> {
    let edges = stored_edges(node);
    if edges.is_empty() {
        return Vec::new();
    }
    // Without the leader, a missing report says nothing about the edge.
    let has_all_reports = match node.core.raft.status().reachable_leader() {
        Some(leader) => leader == node.identity.node_id || fetch(node, leader, None).await,
        None => false,
    };
    let now = node.core.control.now();
    let known = node.core.peer_service.edges.with_own_reports(&node.app);
    let described = edges.into_iter().map(|(host, edge)| {
        let report = known.reports.get(&host).map(|(at, status)| (millis(at.elapsed()), status));
        let since = known.expected_since.get(&edge.audit_source);
        let must_be_current = has_all_reports && since.is_some_and(|at| at.elapsed() > LAG_MAX);
        describe(host, edge, report, must_be_current, now)
    });
    described.collect()
}

fn describe(
    host: String,
    edge: Edge,
    report: Option<(u64, &EdgeStatus)>,
    must_be_current: bool,
    now: Timestamp,
) -> ClusterEdge {
    let is_joined = edge.phase == EdgePhase::Joined;
    let report = report.filter(|_| is_joined);
    let status = report.map(|(_, status)| status);
    let lag_ms = report.and_then(|(age_ms, status)| {
        Some(status.lag_ms?.saturating_add(if age_ms > OVERDUE_AFTER_MS { age_ms } else { 0 }))
    });
    let problem = status.and_then(|status| status.problem.clone());
    let expires_at = edge.certificate_expires_at;
    let expires_soon = expires_at.is_some_and(|at| at < now.after(EXPIRY_NOTICE));
    let conditions = [
        (LAGGING, is_joined && must_be_current && lag_ms.is_none_or(|ms| ms > millis(LAG_MAX))),
        (FAILING, problem.is_some()),
        (CERTIFICATE_EXPIRING, is_joined && expires_soon),
        (SEED_EXPIRED, matches!(edge.phase, EdgePhase::Invited(at) if at <= now)),
    ];
    let present = conditions.into_iter().filter(|(_, holds)| *holds);
    ClusterEdge {
        problem_codes: present.map(|(code, _)| code.to_owned()).collect(),
        summary: EdgeSummary {
            host,
            phase: edge.phase.as_str().to_owned(),
            names: edge.names,
            lag_ms,
            last_report_ms: report.map(|(age_ms, _)| age_ms),
            audit_waiting: status.map(|status| status.audit_waiting),
            version: status.map(|status| status.version.clone()),
            problem,
            certificate_expires_at: expires_at.map(format_time),
        },
    }
}

/// One warning for each kind of problem. Several accounts may read them, so they name no edge and quote none.
pub(crate) fn problems(edges: &[ClusterEdge]) -> Vec<Problem> {
    let subject = |code: &str| match edges
        .iter()
        .filter(|edge| edge.problem_codes.iter().any(|one| one == code))
        .count()
    {
        0 => None,
        1 => Some("1 edge has".to_owned()),
        count => Some(format!("{count} edges have")),
    };
    let lagging = subject(LAGGING).map(|subject| {
        Problem::warning(
            LAGGING,
            format!("{subject} not reported or not been in sync for more than a minute."),
            "Run `conclave edge list`, and check that each affected edge is running and can reach \
             a member over HTTPS. If a machine was stolen, run `conclave edge revoke HOST_ID`.",
        )
    });
    let failing = subject(FAILING).map(|subject| {
        Problem::warning(
            FAILING,
            format!("{subject} reported a problem."),
            "Run `conclave edge list` to see each message, and check the log of the edge.",
        )
    });
    let expiring = subject(CERTIFICATE_EXPIRING).map(|subject| {
        Problem::warning(
            CERTIFICATE_EXPIRING,
            format!("{subject} a certificate that has expired or expires within 5 days."),
            "Run `conclave edge list` to see the expiry dates. An edge renews its own certificate, \
             so check its connection to the cluster and its log.",
        )
    });
    let unused = subject(SEED_EXPIRED).map(|subject| {
        Problem::warning(
            SEED_EXPIRED,
            format!("{subject} a seed that expired before it was used."),
            "Run `conclave edge list` to see the invited edges. Create a new seed with \
             `conclave edge add`, or run `conclave edge remove HOST_ID`.",
        )
    });
    [lagging, failing, expiring, unused].into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use conclave_domain::model::records::Digest;

    use super::*;
    use crate::cluster::edge_monitor::Known;

    const NOW: Timestamp = Timestamp(0);
    const JOINED: EdgePhase = EdgePhase::Joined;

    fn edge(phase: EdgePhase, valid_days: u64) -> Edge {
        Edge {
            names: Vec::new(),
            key: Digest([0; 32]),
            phase,
            added_at: NOW,
            audit_source: 1,
            certificate_expires_at: Some(NOW.after(Duration::from_hours(24 * valid_days))),
        }
    }

    fn lag(ms: u64) -> EdgeStatus {
        EdgeStatus { lag_ms: Some(ms), ..EdgeStatus::default() }
    }

    fn described(edge: Edge, report: Option<(u64, &EdgeStatus)>) -> ClusterEdge {
        describe("acme:host:branch".to_owned(), edge, report, true, NOW)
    }

    #[test]
    fn lag_includes_the_age_of_an_overdue_report() {
        let lag_at = |age_ms| described(edge(JOINED, 30), Some((age_ms, &lag(7)))).summary.lag_ms;
        assert_eq!([9_000, 25_000].map(lag_at), [Some(7), Some(25_007)]);
        let endless = described(edge(JOINED, 30), Some((25_000, &lag(u64::MAX))));
        assert_eq!(endless.summary.lag_ms, Some(u64::MAX));
    }

    #[test]
    fn missing_report_is_an_unknown_lag_and_a_problem_after_the_grace_period() {
        let early = describe(String::new(), edge(JOINED, 30), None, false, NOW);
        assert_eq!((early.summary.lag_ms, early.problem_codes.len()), (None, 0));
        assert_eq!(described(edge(JOINED, 30), None).problem_codes, [LAGGING]);
    }

    #[test]
    fn each_condition_has_its_own_code_and_a_revoked_edge_has_none() {
        let codes = |edge, report| described(edge, report).problem_codes;
        let (current, behind) = (lag(0), lag(61_000));
        let failing = EdgeStatus { problem: Some("the disk is full".to_owned()), ..lag(0) };
        assert!(codes(edge(JOINED, 6), Some((0, &current))).is_empty());
        assert_eq!(codes(edge(JOINED, 6), Some((0, &behind))), [LAGGING]);
        assert_eq!(codes(edge(JOINED, 6), Some((61_000, &current))), [LAGGING]);
        assert_eq!(codes(edge(JOINED, 6), Some((0, &failing))), [FAILING]);
        assert_eq!(codes(edge(JOINED, 4), Some((0, &current))), [CERTIFICATE_EXPIRING]);
        assert_eq!(codes(edge(EdgePhase::Invited(NOW), 0), None), [SEED_EXPIRED]);
        assert!(codes(edge(EdgePhase::Invited(Timestamp(1)), 0), None).is_empty());
        assert!(codes(edge(EdgePhase::Revoked(NOW), 0), Some((61_000, &failing))).is_empty());
    }

    #[test]
    fn many_edges_give_one_warning_that_names_none_of_them() {
        let problems = problems(&vec![described(edge(JOINED, 30), None); 1000]);
        let [problem] = &problems[..] else { panic!("{problems:?}") };
        assert!(problem.message.starts_with("1000 edges") && !problem.message.contains("branch"));
    }

    #[test]
    fn newest_report_of_any_member_is_kept() {
        let (mut known, now) = (Known::default(), Instant::now());
        for age_ms in [300, 100, 200] {
            known.add_response(vec![("a".to_owned(), age_ms, lag(age_ms))], now);
        }
        assert_eq!(known.reports["a"].1, lag(100));
    }
}
