//! Simulated clients, which do what the HTTP API does for a request. Writes are commands with a
//! request id, proposed through any node and retried with the same id; reads wait for a read barrier
//! on their node. All operations are recorded.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use conclave_domain::model::command::{Actor, Command, Envelope, codec as command_codec};
use conclave_domain::model::outcome::{self, Outcome as Done};
use conclave_domain::model::records::{Fingerprint, RequestId, Sealed, Version};
use conclave_domain::model::stage::StageCommand;
use conclave_domain::types::id::{Id, ResourceId, RoleId};
use conclave_domain::types::time::Timestamp;
use conclave_generator::command_name;
use conclave_raft::timeline::TimelineId;
use conclave_raft::{CommittedCommand, NodeRole, ProposeError};
use conclave_storage::state::StateStore;
use tokio::time::{Instant, sleep};

use super::findings::Findings;
use super::levels::FaultLevels;
use super::machine::{Machine, RunningNode};
use super::recording::Recording;
use super::trace::Trace;
use super::workload::Workload;
use crate::history::{Call, Consistency, History, NEVER, Operation, Outcome, Value};
use crate::rng::Rng;
use crate::workload::WRITES_PER_SECRET;

/// Maximum number of tries of a write.
const MAX_ATTEMPTS: u64 = 3;
/// Number of writes that may fail after the faults before the cluster counts as unavailable.
const MAX_FINAL_WRITE_ATTEMPTS: u64 = 5;
/// Number of reads on a follower after its start, and the pause between them.
const STARTUP_READS: u64 = 40;
const STARTUP_READ_INTERVAL: Duration = Duration::from_millis(3);
/// Most reads are of this many recently written secrets.
const RECENT: usize = 5;
/// Start of the simulated wall clocks.
const WALL_START_MS: i64 = 1_700_000_000_000;

/// Where and when a write was acknowledged in a cluster with sites.
#[derive(Debug)]
pub(super) struct Acknowledged {
    pub(super) secret: Arc<str>,
    pub(super) version: u32,
    pub(super) value: Value,
    pub(super) index: u64,
    pub(super) timeline: TimelineId,
    pub(super) is_leased: bool,
    pub(super) at_ms: u64,
}

/// The shared state of a simulation, which runs in one thread.
pub struct SimulationState {
    /// What the clients do.
    pub workload: Workload,
    /// The machines, in the order of their IDs.
    pub machines: RefCell<Vec<Machine>>,
    /// The recorded operations.
    pub history: RefCell<History>,
    pub(super) acknowledged: RefCell<Vec<Acknowledged>>,
    /// The secrets with their number of writes.
    pub secrets: RefCell<Vec<(Arc<str>, usize)>>,
    /// The role that writes.
    pub admin: RoleId,
    /// When the simulation began.
    pub start: Instant,
    /// The digest of all events.
    pub trace: Trace,
    pub(super) findings: Rc<Findings>,
    pub(super) recording: Rc<Recording>,
    pub(super) fault_levels: FaultLevels,
    /// The kind of each request that a client knows to be accepted.
    pub(super) accepted: RefCell<BTreeMap<RequestId, String>>,
}

/// The end of a seed.
pub(super) struct Finished {
    pub(super) simulation: Rc<SimulationState>,
    pub(super) faults: u64,
    pub(super) repairs: u64,
}

impl SimulationState {
    /// Nanoseconds since the simulation began.
    pub fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(NEVER - 1)
    }

    /// Milliseconds since the simulation began.
    pub fn now_ms(&self) -> u64 {
        self.now() / 1_000_000
    }

    /// The process of a machine and its wall clock time, if it runs.
    pub(super) fn running(&self, at: usize) -> Option<(RunningNode, Timestamp)> {
        let machines = self.machines.borrow();
        let machine = machines.get(at)?;
        let elapsed = i64::try_from(self.now_ms()).unwrap_or(0);
        let wall = Timestamp(WALL_START_MS + elapsed + machine.skew_ms);
        let running = machine.running.clone()?;
        let process = running.process.as_ref().filter(|_| self.workload == Workload::Jobs);
        let wall = process.map_or(wall, |process| process.control.clock().local_time());
        Some((running, wall))
    }

    /// The highest feature level that a running member has applied.
    pub(super) fn level(&self) -> u32 {
        let machines = self.machines.borrow();
        let running = machines.iter().filter_map(|machine| machine.running.as_ref());
        running.map(RunningNode::level).max().unwrap_or(0)
    }

    /// Notes that a fault is occurring at the current feature level.
    pub(super) fn observe_fault(&self) {
        self.fault_levels.observe(self.level());
    }

    /// Proposes a command and records its reply. Like the server, it refuses a command above the member's feature level.
    pub(super) async fn propose(
        &self,
        node: &RunningNode,
        envelope: &Envelope,
    ) -> Result<CommittedCommand, ProposeError> {
        if envelope.required_level() > node.level() {
            return Err(ProposeError::Forbidden);
        }
        let committed = node.handle.propose(command_codec::encode(envelope)).await?;
        if Recording::covers(&node.handle) {
            self.recording.replies.borrow_mut().push((envelope.clone(), committed.clone()));
        }
        if is_accepted(&committed) && completes_request(&envelope.body) {
            self.accepted.borrow_mut().insert(envelope.request_id, command_name(envelope));
        }
        Ok(committed)
    }

    /// The command that sets a secret.
    fn set_secret(&self, secret: &str, value: &str) -> Command {
        let mut fingerprint = [0; 16];
        // Values are unique in their first bytes; a collision would only keep a version.
        for (place, byte) in fingerprint.iter_mut().zip(value.bytes()) {
            *place = byte;
        }
        Command::SetSecret {
            resource: variable_id(&self.admin, secret),
            value: Sealed(value.as_bytes().to_vec()),
            fingerprint: Fingerprint(fingerprint),
        }
    }

    /// One of the first few secrets that are not full.
    fn for_write(&self, rng: &mut Rng) -> Option<Arc<str>> {
        let mut secrets = self.secrets.borrow_mut();
        let mut open: Vec<&mut (Arc<str>, usize)> =
            secrets.iter_mut().filter(|(_, writes)| *writes < WRITES_PER_SECRET).take(4).collect();
        let at = rng.index(open.len());
        let (name, writes) = open.get_mut(at)?;
        *writes += 1;
        Some(Arc::clone(name))
    }

    /// Whether another write leaves enough room in the secrets for [`final_write_succeeds`].
    fn has_spare_write(&self) -> bool {
        let secrets = self.secrets.borrow();
        let room = secrets.iter().map(|(_, writes)| WRITES_PER_SECRET.saturating_sub(*writes));
        room.sum::<usize>() as u64 > MAX_FINAL_WRITE_ATTEMPTS
    }

    /// A secret that has been written, and the maximum number of its versions.
    fn for_read(&self, rng: &mut Rng) -> Option<(Arc<str>, usize)> {
        let secrets = self.secrets.borrow();
        let used: Vec<_> = secrets.iter().filter(|(_, writes)| *writes > 0).collect();
        let recent = used.len().saturating_sub(RECENT);
        let at = if rng.chance(200) { rng.index(used.len()) } else { recent + rng.index(RECENT) };
        used.get(at).map(|(name, writes)| (Arc::clone(name), *writes))
    }

    fn record(&self, operation: Operation) {
        let mut numbers = [operation.node, operation.invoked, operation.returned, 0];
        numbers[3] = match operation.outcome {
            Outcome::Written(_) => 1,
            Outcome::Read(_) => 2,
            Outcome::Failed => 3,
            Outcome::Unknown => 4,
        };
        self.trace.event(self.now_ms(), &operation.secret, &numbers, b"");
        self.history.borrow_mut().push(operation);
    }

    /// Writes a secret through any of these machines. Returns whether the write was acknowledged.
    pub(super) async fn write(&self, rng: &mut Rng, number: u64, machines: Range<usize>) -> bool {
        let Some(secret) = self.for_write(rng) else { return false };
        let value: Value = format!("{:08x}{number:06}", rng.below(1 << 32)).as_str().into();
        let request = RequestId(rng.bytes());
        let mut invoked = None;
        let mut node = 0;
        // If one try may have succeeded, a later rejection does not change that.
        let mut in_doubt = false;
        let mut outcome = Outcome::Failed;
        for attempt in 0..MAX_ATTEMPTS {
            if attempt > 0 {
                sleep(Duration::from_millis(rng.between(5, 120))).await;
            }
            let at = machines.start + rng.index(machines.len());
            let Some((running, wall)) = self.running(at) else { continue };
            node = at as u64 + 1;
            invoked.get_or_insert(self.now());
            let command = self.set_secret(&secret, &value);
            let envelope = request_of(&self.admin, &running, command, request, wall);
            match self.propose(&running, &envelope).await {
                Ok(committed) => {
                    outcome = match outcome::codec::decode(&committed.reply) {
                        Ok(Ok(Done::SecretSet { version, .. })) => {
                            Outcome::Written(Some(version.0))
                        }
                        // A rejection is deterministic: no try of this request happened.
                        Ok(Err(_)) => Outcome::Failed,
                        Ok(Ok(_)) | Err(_) => Outcome::Unknown,
                    };
                    if let (Outcome::Written(Some(version)), Some(sites)) =
                        (&outcome, running.state.sites())
                    {
                        self.acknowledged.borrow_mut().push(Acknowledged {
                            secret: Arc::clone(&secret),
                            version: *version,
                            value: Arc::clone(&value),
                            index: committed.index,
                            timeline: running.handle.timeline_report().timeline.id,
                            is_leased: sites.lease().is_some(),
                            at_ms: self.now_ms(),
                        });
                    }
                    in_doubt = false;
                    break;
                }
                Err(ProposeError::Unknown | ProposeError::Storage(_)) => in_doubt = true,
                Err(
                    ProposeError::NoLeader { .. }
                    | ProposeError::Overloaded { .. }
                    | ProposeError::DiskFull
                    | ProposeError::TooLarge { .. }
                    | ProposeError::Unreadable(_)
                    | ProposeError::Forbidden
                    | ProposeError::WritesSuspended
                    | ProposeError::Deferred
                    | ProposeError::Closed,
                ) => {}
            }
        }
        if in_doubt {
            outcome = Outcome::Unknown;
        }
        let returned = if outcome == Outcome::Unknown { NEVER } else { self.now() };
        let invoked = invoked.unwrap_or_else(|| self.now());
        let is_written = matches!(outcome, Outcome::Written(_));
        let (call, promise) = (Call::Write(value), Consistency::Linearizable);
        self.record(Operation {
            secret,
            node,
            call,
            outcome,
            consistency: promise,
            invoked,
            returned,
        });
        is_written
    }

    /// Records reads of recently written secrets on a follower, as if clients sent them right now.
    pub fn record_follower_reads(&self, at: usize) {
        let Some((running, _)) = self.running(at) else { return };
        if self.machines.borrow()[at].role != NodeRole::Follower
            || running.handle.staleness().is_none()
        {
            return;
        }
        let secrets = self.secrets.borrow();
        let used: Vec<_> = secrets.iter().filter(|(_, writes)| *writes > 0).collect();
        for (secret, _) in used.iter().rev().take(RECENT) {
            let now = self.now();
            self.record(Operation {
                secret: Arc::clone(secret),
                node: at as u64 + 1,
                call: Call::ReadLatest,
                outcome: read_secret(
                    &running.state,
                    &variable_id(&self.admin, secret),
                    &Call::ReadLatest,
                ),
                consistency: Consistency::Prefix,
                invoked: now,
                returned: now,
            });
        }
    }

    pub(super) async fn read(&self, rng: &mut Rng, at: usize) {
        let Some((secret, writes)) = self.for_read(rng) else { return };
        let Some((running, _)) = self.running(at) else { return };
        let role = self.machines.borrow()[at].role;
        let call = if rng.chance(600) {
            Call::ReadLatest
        } else {
            let version = rng.between(1, writes as u64);
            Call::ReadVersion(u32::try_from(version).unwrap_or(1))
        };
        let node = at as u64 + 1;
        let promise = match role {
            NodeRole::Voter => Consistency::Linearizable,
            // Also across restarts: a follower must never go back to an older state.
            NodeRole::Follower => Consistency::Prefix,
        };
        let invoked = self.now();
        let may_answer = match promise {
            Consistency::Linearizable => running.handle.read_barrier().await.is_ok(),
            // As in the HTTP API: it serves reads once it knows its staleness.
            Consistency::Prefix => running.handle.staleness().is_some(),
        };
        let outcome = if may_answer {
            read_secret(&running.state, &variable_id(&self.admin, &secret), &call)
        } else {
            Outcome::Failed
        };
        let returned = self.now();
        self.record(Operation {
            secret,
            node,
            call,
            outcome,
            consistency: promise,
            invoked,
            returned,
        });
    }
}

/// The command of a role that has logged in on this member, with the claims of its token.
pub(super) fn request_of(
    role: &RoleId,
    node: &RunningNode,
    command: Command,
    request_id: RequestId,
    at: Timestamp,
) -> Envelope {
    let incarnation = node.state.read(|view| view.state.incarnation(role));
    Envelope {
        request_id,
        actor: Actor::Role(role.clone()),
        at,
        client_ip: "192.0.2.1".to_owned(),
        body: command.with_claims(Vec::new(), incarnation),
    }
}

pub(super) fn is_accepted(committed: &CommittedCommand) -> bool {
    outcome::codec::decode(&committed.reply).is_ok_and(|reply| reply.is_ok())
}

/// The other entries of a stage can have the request ID of its commit.
pub(super) fn completes_request(command: &Command) -> bool {
    !matches!(command, Command::Stage(StageCommand::Add(..) | StageCommand::Discard(_)))
}

/// The full id of a variable in the admin's account.
pub fn variable_id(admin: &RoleId, name: &str) -> ResourceId {
    let account = admin.account().clone();
    Id::new(account, conclave_domain::types::id::ResourceKind::Variable, name)
        .unwrap_or_else(|_| admin.clone())
}

/// Reads a secret from one view.
fn read_secret(state: &StateStore, id: &ResourceId, call: &Call) -> Outcome {
    let found = state.read(|view| {
        let versions = &view.state.secret(id)?.versions;
        let version = match call {
            Call::ReadVersion(number) => Version(*number),
            Call::ReadLatest | Call::Write(_) => *versions.keys().next_back()?,
        };
        versions.contains_key(&version).then(|| view.secret_value(id, version))
    });
    match found {
        None => Outcome::Read(None),
        Some(Ok(Some(value))) => Outcome::Read(Some(sealed_text(&value))),
        // A version without its value is a lost write. Report it as a value that nobody wrote.
        Some(Ok(None)) => Outcome::Read(Some("version without value".into())),
        Some(Err(_)) => Outcome::Failed,
    }
}

/// The text of a value. Simulated values are not encrypted.
pub fn sealed_text(value: &Sealed) -> Value {
    String::from_utf8_lossy(&value.0).as_ref().into()
}

/// Whether one of a few writes succeeds.
pub async fn final_write_succeeds(simulation: &SimulationState, mut rng: Rng) -> bool {
    let machines = simulation.machines.borrow().len();
    for number in 0..MAX_FINAL_WRITE_ATTEMPTS {
        if simulation.write(&mut rng, 99_000_000 + number, 0..machines).await {
            return true;
        }
    }
    false
}

/// Repeatedly reads on a follower right after its start, when it may be far behind.
pub async fn read_after_start(simulation: Rc<SimulationState>, at: usize) {
    for _ in 0..STARTUP_READS {
        simulation.record_follower_reads(at);
        sleep(STARTUP_READ_INTERVAL).await;
    }
}

/// One client: sends operations with random pauses until stopped.
pub async fn run(
    simulation: Rc<SimulationState>,
    mut rng: Rng,
    number: u64,
    stop: Rc<RefCell<bool>>,
) {
    let machines = simulation.machines.borrow().len();
    for turn in 0_u64.. {
        sleep(Duration::from_millis(rng.between(4, 60))).await;
        if *stop.borrow() {
            return;
        }
        if rng.chance(450) && simulation.has_spare_write() {
            simulation.write(&mut rng, number * 100_000 + turn, 0..machines).await;
        } else {
            let at = rng.index(machines);
            simulation.read(&mut rng, at).await;
        }
    }
}
