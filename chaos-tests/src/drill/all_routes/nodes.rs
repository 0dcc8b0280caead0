//! Limits the memory of the nodes, and reads what their processes, logs and metrics show afterwards.

use std::collections::BTreeSet;

use conclave_api::router::ROUTES;
use http::Method;
use rustix::process::{Pid, Resource, Rlimit, prlimit};

use crate::checker::Violation;
use crate::drill::report::DrillReport;
use crate::drill::results::RoutesResult;
use crate::drill::steps::RECOVERY_TIMEOUT;
use crate::node_client::Asked;
use crate::process::cluster::Cluster;
use crate::process::command::HarnessError;
use crate::process::node::NodeProcess;
use crate::process::poll::poll_until;

/// Allocations beyond this fail. It also counts memory that is mapped but not used, such as stacks.
const DATA_BYTES_MAX: u64 = 4 << 30;
const RESIDENT_MIB_MAX: u64 = 1536;
/// What a node logs for an internal error, and when its watchdog finds it stuck.
const FAULT_MARKS: [&str; 2] = ["http.fault", "stuck:"];
const FAULT_LINES_MAX: usize = 5;

fn not_running(node: &NodeProcess) -> HarnessError {
    HarnessError(format!("{} is not running", node.spec.name))
}

pub(super) fn limit_memory(cluster: &Cluster) -> Result<(), HarnessError> {
    for node in &cluster.nodes {
        let pid = node.pid().and_then(|pid| i32::try_from(pid).ok()).and_then(Pid::from_raw);
        let pid = pid.ok_or_else(|| not_running(node))?;
        let limit = Rlimit { current: Some(DATA_BYTES_MAX), maximum: Some(DATA_BYTES_MAX) };
        prlimit(Some(pid), Resource::Data, limit).map_err(std::io::Error::from)?;
    }
    Ok(())
}

pub(super) fn check_memory(
    cluster: &Cluster,
    result: &mut RoutesResult,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    for node in &cluster.nodes {
        let peak = peak_resident_mib(node).ok_or_else(|| not_running(node))?;
        result.peak_resident_mib.push(peak);
        if peak > RESIDENT_MIB_MAX {
            let name = &node.spec.name;
            let detail = format!("{name} used {peak} MiB, and the limit is {RESIDENT_MIB_MAX} MiB");
            report.add_violations([Violation { invariant: "bounded memory", detail }]);
        }
    }
    Ok(())
}

fn peak_resident_mib(node: &NodeProcess) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid()?)).ok()?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    Some(peak.split_whitespace().next()?.parse::<u64>().ok()? >> 10)
}

/// Nodes that have exited, and faults in the logs. Nothing restarts a node during the drill.
pub(super) fn faults(cluster: &mut Cluster) -> Vec<Violation> {
    let mut found = Vec::new();
    for node in &mut cluster.nodes {
        let name = node.spec.name.clone();
        let log = std::fs::read(node.spec.log()).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let lines = log.lines().filter(|line| FAULT_MARKS.iter().any(|mark| line.contains(mark)));
        found.extend(lines.take(FAULT_LINES_MAX).map(|line| Violation {
            invariant: "no internal error",
            detail: format!("{name}: {line}"),
        }));
        if let Some(status) = node.has_ended() {
            let last = log.lines().next_back().unwrap_or_default();
            let detail = format!("{name} exited with {status}; its log ends: {last}");
            found.push(Violation { invariant: "no node exits", detail });
        }
    }
    found
}

/// Each node's own metrics must show that it has responded on every route.
pub(super) async fn check_coverage(
    cluster: &Cluster,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    for (position, node) in cluster.nodes.iter().enumerate() {
        let client = cluster.client(position)?;
        let metrics = poll_until(RECOVERY_TIMEOUT, async || {
            let response = client.request(Asked::new(Method::GET, "/metrics", "")).await;
            response.map(|found| found.text()).map_err(|error| HarnessError(error.to_string()))
        });
        let metrics = metrics.await?;
        let reached: BTreeSet<&str> = metrics.lines().filter_map(counted_route).collect();
        let names = ROUTES.iter().map(|route| route.name);
        let missing: Vec<&str> = names.filter(|name| !reached.contains(name)).collect();
        if !missing.is_empty() {
            let (name, missing) = (&node.spec.name, missing.join(", "));
            report.add_inconclusive(format!("{name} never responded on these routes: {missing}"));
        }
    }
    Ok(())
}

/// The route of a line of metrics that counts at least one request.
fn counted_route(line: &str) -> Option<&str> {
    let (labels, count) = line.strip_prefix("conclave_http_requests_total{")?.rsplit_once(' ')?;
    let route = labels.split_once("route=\"")?.1.split('"').next()?;
    (count != "0").then_some(route)
}

#[cfg(test)]
mod tests {
    use super::counted_route;

    #[test]
    fn route_counts_as_reached_only_with_a_request() {
        let line =
            |count| format!("conclave_http_requests_total{{route=\"a.b\",status=\"2xx\"}} {count}");
        assert_eq!(counted_route(&line(3)), Some("a.b"));
        assert_eq!(counted_route(&line(0)), None);
    }
}
