//! Counts the responses, and finds those that show a fault of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conclave_api::router::{ROUTES, Route};
use http::StatusCode;

use super::request::RouteRequest;
use crate::checker::Violation;
use crate::drill::report::DrillReport;
use crate::drill::results::RoutesResult;
use crate::node_client::{ApiResponse, RequestError, result_summary};

#[derive(Default)]
pub(super) struct Tally {
    result: RoutesResult,
    succeeded: BTreeSet<&'static str>,
    /// The first one of each route.
    violations: BTreeMap<&'static str, Violation>,
}

impl Tally {
    pub(super) fn add(
        &mut self,
        request: &RouteRequest,
        sender: &str,
        outcome: &Result<ApiResponse, RequestError>,
        took: Duration,
    ) {
        self.result.requests += 1;
        if took.as_millis() > self.result.slowest_ms {
            self.result.slowest_ms = took.as_millis();
            self.result.slowest = request.summary();
        }
        let invariant = match outcome {
            Ok(response) => {
                *self.result.statuses.entry(response.status.as_u16()).or_default() += 1;
                if response.status.is_success() {
                    self.succeeded.insert(request.route.name);
                }
                let is_fault = response.status == StatusCode::INTERNAL_SERVER_ERROR
                    && !refuses_with_500(request.route);
                is_fault.then_some("no internal error")
            }
            // A node may close the connection instead of reading an oversized request.
            Err(RequestError::Unknown(_)) => {
                self.result.disconnected += 1;
                None
            }
            Err(RequestError::NotSent(_) | RequestError::TimedOut(_)) => Some("I11 liveness"),
        };
        if let Some(invariant) = invariant {
            let detail = format!("{}, {sender}: {}", request.summary(), result_summary(outcome));
            self.violations.entry(request.route.name).or_insert(Violation { invariant, detail });
        }
    }

    pub(super) fn add_abandoned(&mut self) {
        self.result.abandoned += 1;
    }

    pub(super) fn finish(self, report: &mut DrillReport) -> RoutesResult {
        report.add_violations(self.violations.into_values());
        let (succeeded, routes) = (self.succeeded.len(), ROUTES.len());
        if 2 * succeeded < routes {
            report.add_inconclusive(format!("only {succeeded} of {routes} routes ever succeeded"));
        }
        let names = ROUTES.iter().map(|route| route.name);
        let only_refused = names.filter(|name| !self.succeeded.contains(name)).collect();
        RoutesResult { routes, only_refused, ..self.result }
    }
}

/// As in Consul and Conjur, these routes return 500 for invalid input or a broken authenticator. Their
/// internal errors are found in the logs.
fn refuses_with_500(route: &Route) -> bool {
    route.protocol_name() == "consul" || route.operation == "validate-status"
}
