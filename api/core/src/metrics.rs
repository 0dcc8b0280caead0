//! Every metric of the HTTP API, with name, unit and help text.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::StatusCode;
use metrics::{Counter, Gauge, Histogram, Unit};

use crate::audit::SpoolStatus;
use crate::ports::ClusterStatus;

/// Runs of LDAP Sync, by outcome.
pub const SYNC_RUNS: &str = "conclave_ldap_sync_runs_total";
/// The values of the label `outcome` of [`SYNC_RUNS`].
pub const SYNC_OUTCOMES: [&str; 4] = ["applied", "unchanged", "stopped", "failed"];

/// The type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricKind {
    /// Only increases.
    Counter,
    /// Goes up and down.
    Gauge,
    /// A distribution.
    Histogram,
}

/// One metric.
#[derive(Debug, Clone, Copy)]
pub struct Metric {
    /// Its name in the Prometheus text.
    pub name: &'static str,
    /// Its type.
    pub kind: MetricKind,
    /// Its unit.
    pub unit: Unit,
    /// Its help text.
    pub help: &'static str,
}

const REQUESTS: Metric = Metric {
    name: "conclave_http_requests_total",
    kind: MetricKind::Counter,
    unit: Unit::Count,
    help: "Total number of HTTP requests, by route and status class.",
};
const DURATION: Metric = Metric {
    name: "conclave_http_request_duration_seconds",
    kind: MetricKind::Histogram,
    unit: Unit::Seconds,
    help: "Time from receiving the request headers to sending the response, by route.",
};
const EVENT_STREAMS: Metric = Metric {
    name: "conclave_event_streams",
    kind: MetricKind::Gauge,
    unit: Unit::Count,
    help: "Number of open event streams, including long polls.",
};
const AUDIT_WRITTEN: Metric = Metric {
    name: "conclave_audit_spool_written_records",
    kind: MetricKind::Gauge,
    unit: Unit::Count,
    help: "Sequence number of the last audit record written to this node's spool.",
};
const AUDIT_SYNCED: Metric = Metric {
    name: "conclave_audit_spool_synced_records",
    kind: MetricKind::Gauge,
    unit: Unit::Count,
    help: "Sequence number of the last audit record flushed to disk in this node's spool.",
};
const AUDIT_SHIPPED: Metric = Metric {
    name: "conclave_audit_spool_shipped_records",
    kind: MetricKind::Gauge,
    unit: Unit::Count,
    help: "Sequence number of this node's last audit record confirmed in the audit chain.",
};
const AUDIT_LAG: Metric = Metric {
    name: "conclave_audit_spool_lag_records",
    kind: MetricKind::Gauge,
    unit: Unit::Count,
    help: "Number of this node's audit records not yet confirmed in the audit chain.",
};
const AUDIT_CHAIN: Metric = Metric {
    name: "conclave_audit_chain_records",
    kind: MetricKind::Gauge,
    unit: Unit::Count,
    help: "Sequence number of the last record in this node's copy of the audit chain.",
};
const APPLIED: Metric = Metric {
    name: "conclave_applied_index",
    kind: MetricKind::Gauge,
    unit: Unit::Count,
    help: "Index of the last log entry applied on this node.",
};
const LAG: Metric = Metric {
    name: "conclave_lag_entries",
    kind: MetricKind::Gauge,
    unit: Unit::Count,
    help: "Number of committed log entries not yet applied on this node.",
};

const LDAP_SYNC_RUNS: Metric = Metric {
    name: SYNC_RUNS,
    kind: MetricKind::Counter,
    unit: Unit::Count,
    help: "Total number of LDAP Sync runs, by outcome.",
};

/// Every metric of this crate, for documentation and tests.
pub const ALL: &[Metric] = &[
    REQUESTS,
    DURATION,
    EVENT_STREAMS,
    AUDIT_WRITTEN,
    AUDIT_SYNCED,
    AUDIT_SHIPPED,
    AUDIT_LAG,
    AUDIT_CHAIN,
    APPLIED,
    LAG,
    LDAP_SYNC_RUNS,
];

/// The classes of status codes that requests are counted by.
const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

/// Requests that a node has answered.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RequestCounts {
    /// All of them.
    pub requests: u64,
    /// Those with a status from 500 on.
    pub errors: u64,
}

/// The metrics, registered once, so that requests need no look-up.
pub struct ApiMetrics {
    /// By index of the route in the table; the last one is for requests without a route.
    routes: Vec<RouteMetrics>,
    requests: AtomicU64,
    errors: AtomicU64,
    event_streams: Gauge,
    written: Gauge,
    synced: Gauge,
    shipped: Gauge,
    spool_lag: Gauge,
    chain: Gauge,
    applied: Gauge,
    lag: Gauge,
}

struct RouteMetrics {
    /// Its 5xx answers are findings, not errors.
    is_health_check: bool,
    requests: [Counter; 5],
    duration: Histogram,
}

impl RouteMetrics {
    fn new(route: &'static str) -> Self {
        Self {
            is_health_check: route.contains("health"),
            requests: CLASSES
                .map(|class| metrics::counter!(REQUESTS.name, "route" => route, "status" => class)),
            duration: metrics::histogram!(DURATION.name, "route" => route),
        }
    }
}

impl ApiMetrics {
    pub(crate) fn new(routes: Vec<&'static str>) -> Self {
        for metric in ALL {
            match metric.kind {
                MetricKind::Counter => {
                    metrics::describe_counter!(metric.name, metric.unit, metric.help);
                }
                MetricKind::Gauge => {
                    metrics::describe_gauge!(metric.name, metric.unit, metric.help);
                }
                MetricKind::Histogram => {
                    metrics::describe_histogram!(metric.name, metric.unit, metric.help);
                }
            }
        }
        // Start at 0: alerts do not fire for metrics that do not exist yet.
        for outcome in SYNC_OUTCOMES {
            metrics::counter!(LDAP_SYNC_RUNS.name, "outcome" => outcome).increment(0);
        }
        let names = routes.into_iter().chain(["none"]);
        Self {
            routes: names.map(RouteMetrics::new).collect(),
            requests: AtomicU64::new(0),
            errors: AtomicU64::new(0),
            event_streams: metrics::gauge!(EVENT_STREAMS.name),
            written: metrics::gauge!(AUDIT_WRITTEN.name),
            synced: metrics::gauge!(AUDIT_SYNCED.name),
            shipped: metrics::gauge!(AUDIT_SHIPPED.name),
            spool_lag: metrics::gauge!(AUDIT_LAG.name),
            chain: metrics::gauge!(AUDIT_CHAIN.name),
            applied: metrics::gauge!(APPLIED.name),
            lag: metrics::gauge!(LAG.name),
        }
    }

    /// Counts one request; `route` is its index in the table.
    pub fn record_request(&self, route: Option<usize>, status: StatusCode, took: Duration) {
        let last = self.routes.len() - 1;
        let meters = &self.routes[route.unwrap_or(last).min(last)];
        let class = usize::from(status.as_u16() / 100).clamp(1, CLASSES.len()) - 1;
        meters.requests[class].increment(1);
        meters.duration.record(took.as_secs_f64());
        if !meters.is_health_check {
            self.requests.fetch_add(1, Ordering::Relaxed);
            if status.is_server_error() {
                self.errors.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// Records how many event streams are open.
    pub fn set_event_streams(&self, count: usize) {
        self.event_streams.set(u32::try_from(count).unwrap_or(u32::MAX));
    }

    pub(crate) fn take_counts(&self) -> RequestCounts {
        let [requests, errors] =
            [&self.requests, &self.errors].map(|count| count.swap(0, Ordering::Relaxed));
        RequestCounts { requests, errors }
    }

    /// Updates the gauges, which are read only when metrics are requested.
    #[expect(clippy::cast_precision_loss, reason = "gauges are floats; far below 2^53")]
    pub fn update_gauges(&self, spool: &SpoolStatus, chain: u64, status: &ClusterStatus) {
        self.written.set(spool.written as f64);
        self.synced.set(spool.synced as f64);
        self.shipped.set(spool.chained as f64);
        self.spool_lag.set(spool.last.saturating_sub(spool.chained) as f64);
        self.chain.set(chain as f64);
        self.applied.set(status.applied as f64);
        self.lag.set(status.lag_entries() as f64);
    }
}
