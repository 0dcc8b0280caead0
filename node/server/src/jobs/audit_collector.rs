//! Sends the audit chain to the cluster's collector.
//!
//! The position is in the state, so the next leader continues from there, and the records of a lost member still arrive.
//! A promotion or a restore takes the position back together with the chain.

use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::model::audit::AuditRecord;
use conclave_domain::model::command::Command;
use conclave_outbound::client::system_roots::system_roots;
use conclave_x509::server_verifier::{NameCheck, config_builder};
use conclave_x509::{TrustStore, file};
use metrics::gauge;
use tokio::time::{Instant, sleep};

use super::audit_delivery::{EdgeOrigin, LOOK_EVERY, SETTLE_TIME, Unsettled, lines_from};
use super::audit_sink::Sink;
use crate::audit::failure::unreadable;
use crate::config::SyslogFraming;
use crate::process::metrics::AUDIT_OUTPUT_LAG;
use crate::running_node::RunningNode;

/// The position is committed at most this often.
const COMMIT_EVERY: Duration = Duration::from_secs(5);
/// Failures that continue for this long are a problem of the cluster.
const PATIENCE: Duration = Duration::from_secs(30);
const RECONNECT_PAUSE: Duration = Duration::from_secs(2);
const RESEND_TIME: Duration = Duration::from_secs(30);
/// The parts of a resend grow until the collector needs this long to read one.
const PART_TIME: Duration = Duration::from_secs(2);
const PART_RECORDS_MIN: u64 = 64;
/// A collector is fast until its own queue is full, and must then still read the rest of a part in time.
const PART_RECORDS_MAX: u64 = 2048;

pub(super) struct AuditCollector {
    node: Arc<RunningNode>,
    connection: Option<Connection>,
    outage: Option<Outage>,
}

/// It ends only when a record is delivered, because a collector may accept each connection and then close it.
struct Outage {
    since: Instant,
    /// The last error, once it has lasted too long.
    problem: Option<String>,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Collector {
    address: String,
    ca: Option<String>,
    framing: SyslogFraming,
}

impl Collector {
    pub(crate) fn of(node: &RunningNode) -> Option<Self> {
        let audit = &node.config().audit;
        let (address, ca) = (audit.collector.clone()?, audit.collector_ca.clone());
        Some(Self { address, ca, framing: audit.collector_framing })
    }

    fn action(&self) -> String {
        format!("cannot send audit records to {}", self.address)
    }

    async fn connect(&self, node: &RunningNode) -> io::Result<Sink> {
        let trusted = match &self.ca {
            Some(pem) => {
                TrustStore::new(&file::certificates(pem.as_bytes()).map_err(io::Error::other)?)
            }
            None => tokio::task::spawn_blocking(system_roots).await?.map_err(io::Error::other)?,
        };
        let tls = config_builder(Arc::new(trusted), NameCheck::Strict).map_err(io::Error::other)?;
        let tls = tls.with_client_cert_resolver(node.core.peer_tls.client_certificate());
        Sink::connect(&self.address, tls, self.framing).await
    }
}

struct Connection {
    collector: Collector,
    sink: Sink,
    sent: Unsettled,
    /// The first record that has not been sent.
    next: u64,
    committed_at: Instant,
    /// Whether that record could not be read.
    is_stalled: bool,
}

impl Job for AuditCollector {
    const SPEC: Spec = Spec::new(
        "audit-collector",
        Scope::WritingLeader,
        "Check the collector and the settings audit.collector, audit.collector_ca and audit.collector_framing, or resolve \
         the warning audit-records-missing if there is one. The collector then receives the missed records.",
    )
    .external()
    .retry(RECONNECT_PAUSE, RECONNECT_PAUSE);

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let Some(collector) = Collector::of(&self.node) else {
            if self.connection.is_some() || self.outage.is_some() {
                (self.connection, self.outage) = (None, None);
                report_lag(0);
            }
            return Ok(Next::Idle);
        };
        if let Err(error) = self.send(control, collector).await {
            let outage = self.outage.get_or_insert(Outage { since: Instant::now(), problem: None });
            if outage.since.elapsed() < PATIENCE {
                return Err(error);
            }
            outage.problem = Some(error.message);
        }
        Ok(self
            .outage
            .as_ref()
            .and_then(|outage| outage.problem.clone())
            .map_or(Next::Idle, Next::Degraded))
    }

    async fn event(&mut self, control: &Control) {
        match &self.connection {
            None if self.outage.is_some() => sleep(RECONNECT_PAUSE).await,
            None => std::future::pending().await,
            Some(connection) if connection.is_stalled => sleep(RECONNECT_PAUSE).await,
            Some(connection) if connection.next > last_record(control) => sleep(LOOK_EVERY).await,
            Some(_) => {}
        }
    }
}

impl AuditCollector {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        Self { node, connection: None, outage: None }
    }

    /// Sends the next records. After an error of the connection, there is none.
    async fn send(&mut self, control: &Control, collector: Collector) -> Result<(), Failure> {
        let open = self.connection.take().filter(|open| open.collector == collector);
        let last = last_record(control);
        let delivered = control.state().read(|view| view.state.audit_delivered());
        if delivered.is_none() {
            // The first collector starts with new records.
            control.commit(Command::MarkAuditDelivered(last)).await?;
        }
        let delivered = delivered.unwrap_or(last);
        report_lag(last.saturating_sub(delivered));
        let action = collector.action();
        let mut connection = match open {
            Some(open) => open,
            None => Connection {
                sink: collector.connect(&self.node).await.context(Exit::Failed, &action)?,
                collector,
                sent: Unsettled::default(),
                next: delivered + 1,
                committed_at: Instant::now(),
                is_stalled: false,
            },
        };
        let now = Instant::now();
        connection.sink.wait(Duration::ZERO).await.context(Exit::Failed, &action)?;
        if now - connection.committed_at >= COMMIT_EVERY
            && let Some(end) = connection.sent.settle(now, SETTLE_TIME)
        {
            control.commit(Command::MarkAuditDelivered(end - 1)).await?;
            (connection.committed_at, self.outage) = (now, None);
        }
        if connection.next <= last {
            let read = read(&self.node, connection.next..=last).await;
            connection.is_stalled = read.is_err();
            let (next, lines) = match read {
                Ok(read) => read,
                // A new connection would repeat the records that do not count as delivered yet.
                Err(failure) => {
                    self.connection = Some(connection);
                    return Err(failure);
                }
            };
            connection.sink.write(&lines).await.context(Exit::Failed, &action)?;
            connection.sent.push(next, Instant::now());
            connection.next = next;
        } else if connection.sent.end().is_none() && now - connection.committed_at >= SETTLE_TIME {
            self.outage = None;
        }
        self.connection = Some(connection);
        Ok(())
    }
}

/// Sends records for about [`RESEND_TIME`] at most. Returns the last one that the collector has read.
///
/// A collector confirms only by closing the connection, after it has read all that its buffers hold. Each part therefore has
/// a connection of its own.
pub(crate) async fn resend(
    node: &RunningNode,
    collector: &Collector,
    numbers: RangeInclusive<u64>,
) -> Result<u64, Failure> {
    let ((mut next, last), began) = (numbers.into_inner(), Instant::now());
    let mut size = PART_RECORDS_MIN;
    while next <= last && began.elapsed() < RESEND_TIME {
        let (part, part_began) = (next..=last.min(next + size - 1), Instant::now());
        next = resend_part(node, collector, part).await.map_err(|failure| {
            let text = format!("{}; to continue, use --from {next} --to {last}", failure.message);
            Failure::new(failure.exit, text)
        })?;
        let wanted = if part_began.elapsed() < PART_TIME { size * 2 } else { size / 2 };
        size = wanted.clamp(PART_RECORDS_MIN, PART_RECORDS_MAX);
    }
    Ok(last.min(next - 1))
}

/// Returns the number after the records that the collector has read.
async fn resend_part(
    node: &RunningNode,
    collector: &Collector,
    numbers: RangeInclusive<u64>,
) -> Result<u64, Failure> {
    let ((mut next, last), action, began) =
        (numbers.into_inner(), collector.action(), Instant::now());
    let mut sink = collector.connect(node).await.context(Exit::Failed, &action)?;
    loop {
        let lines;
        (next, lines) = read(node, next..=last).await?;
        sink.write(&lines).await.context(Exit::Failed, &action)?;
        if next > last || began.elapsed() >= 2 * PART_TIME {
            break;
        }
    }
    sink.close().await.context(Exit::Failed, &action)?;
    Ok(next)
}

async fn read(
    node: &RunningNode,
    numbers: RangeInclusive<u64>,
) -> Result<(u64, Vec<String>), Failure> {
    let (version, sender) = (node.core.state.current(), node.identity.name.clone());
    let read = move || {
        let view = version.view();
        let members = view.state.cluster_members();
        let host_of = |record: &AuditRecord| {
            let (node, _) = record.origin();
            Some(match members.get(&node) {
                Some(member) => member.name.clone(),
                None if node == 0 => sender.clone(),
                None => EdgeOrigin::of(view.state, record)
                    .map_or_else(|| format!("node-{node}"), |edge| edge.name),
            })
        };
        lines_from(&view, numbers, &sender, host_of).map_err(unreadable)
    };
    node.core.control.blocking(read).await
}

impl Drop for AuditCollector {
    fn drop(&mut self) {
        if self.node.config().audit.collector.is_some() {
            report_lag(0);
        }
    }
}

fn last_record(control: &Control) -> u64 {
    control.state().read(|view| view.state.audit_head().last)
}

#[expect(clippy::cast_precision_loss, reason = "gauges are floats; far below 2^53")]
fn report_lag(records: u64) {
    gauge!(AUDIT_OUTPUT_LAG, "output" => "collector").set(records as f64);
}
