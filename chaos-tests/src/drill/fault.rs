//! Injects and ends the faults of a trial, and checks that they had an effect.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use rustix::process::Signal;
use tokio::time::{Instant, sleep};

use crate::history::{Call, Consistency, Operation};
use crate::node_client::{Identity, NodeClient};
use crate::process::cluster::{Cluster, Environment};
use crate::process::command::HarnessError;
use crate::process::node::API_PORT;
use crate::rng::Rng;
use crate::workload::{Load, LoadTarget, RunClock, run_operation};

/// Reads that wait in the sockets of a paused leader when it resumes.
const QUEUED_PROBES: usize = 16;
/// How long an old leader is probed after its return.
const PROBE_TIME: Duration = Duration::from_millis(700);
/// Response timeout of a probe.
const PROBE_DEADLINE: Duration = Duration::from_millis(300);

/// A fault of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// SIGKILL to the leader; it is started again.
    LeaderKill,
    /// SIGSTOP to the leader, SIGCONT later.
    LeaderPause,
    /// The leader is cut off from all peers, clients still reach it.
    LeaderIsolate,
    /// SIGKILL to all nodes at once; all are started again.
    RestartAll,
    /// The power of the leader, or of all nodes, is cut: what was not synced is gone.
    PowerCut,
}

impl Fault {
    /// The environment that the fault needs.
    pub fn environment(self) -> Environment {
        match self {
            Self::LeaderKill | Self::LeaderPause | Self::RestartAll => Environment::Loopback,
            Self::LeaderIsolate => Environment::Namespaces,
            Self::PowerCut => Environment::OwnDisks,
        }
    }
}

/// An active fault.
pub struct ActiveFault {
    fault: Fault,
    /// Position of the node that led.
    leader: usize,
    /// Positions of the affected nodes.
    pub affected: Vec<usize>,
    /// When the injection started: recovery time counts from here.
    pub started_at: u64,
    /// When it was fully active: only later requests can prove a recovery.
    pub active_since: u64,
    term: u64,
    pids: Vec<Option<u32>>,
    /// For a pause: a client with connections that were opened before it.
    paused_client: Option<Arc<NodeClient>>,
}

/// The effect of a fault.
#[derive(Debug, Default)]
pub struct FaultEffect {
    /// Why the fault may have had no effect; empty if it had one.
    pub problems: Vec<String>,
    /// How many reads were sent straight to the old leader.
    pub probes: u64,
}

/// Injects faults into the cluster of a trial.
pub struct FaultInjector<'a> {
    /// The cluster.
    pub cluster: &'a mut Cluster,
    /// The load that is on.
    pub load: &'a Load,
    /// The run's clock.
    pub clock: RunClock,
    /// Random numbers of this trial.
    pub rng: Rng,
}

impl FaultInjector<'_> {
    /// Injects a fault.
    ///
    /// # Errors
    /// When the fault cannot be injected.
    pub async fn inject(&mut self, fault: Fault) -> Result<ActiveFault, HarnessError> {
        let leader = self.cluster.wait_leader(None).await?;
        let status = self.cluster.statuses().await.into_iter().nth(leader).flatten();
        let term = status.map_or(0, |status| status.term);
        let pids = self.cluster.nodes.iter().map(crate::process::node::NodeProcess::pid).collect();
        let everybody = || (0..self.cluster.nodes.len()).collect::<Vec<_>>();
        let hurt = match fault {
            Fault::RestartAll => everybody(),
            Fault::PowerCut if self.rng.chance(400) => everybody(),
            Fault::LeaderKill | Fault::LeaderPause | Fault::LeaderIsolate | Fault::PowerCut => {
                vec![leader]
            }
        };
        let queued = match fault {
            Fault::LeaderPause => Some(Arc::new(self.client_with_open_connections(leader).await?)),
            Fault::LeaderKill | Fault::LeaderIsolate | Fault::RestartAll | Fault::PowerCut => None,
        };
        if fault == Fault::LeaderIsolate && !self.reaches_a_peer(leader)? {
            return Err(HarnessError::new("the leader reaches no peer before it is isolated"));
        }

        let began = self.clock.now();
        match fault {
            Fault::LeaderKill => self.cluster.nodes[leader].kill().await?,
            Fault::LeaderPause => self.cluster.nodes[leader].signal(Signal::STOP)?,
            Fault::LeaderIsolate => self
                .cluster
                .network()?
                .isolate_from_peers(self.cluster.nodes[leader].spec.number())?,
            Fault::RestartAll => {
                for node in &self.cluster.nodes {
                    node.signal(Signal::KILL)?;
                }
                for node in &mut self.cluster.nodes {
                    node.reap().await?;
                }
            }
            Fault::PowerCut => {
                for position in &hurt {
                    self.cluster.cut_power(*position).await?;
                }
                for position in &hurt {
                    self.cluster.nodes[*position].reap().await?;
                }
            }
        }
        let at = self.clock.now();
        Ok(ActiveFault {
            fault,
            leader,
            affected: hurt,
            started_at: began,
            active_since: at,
            term,
            pids,
            paused_client: queued,
        })
    }

    /// Ends a fault, probes the old leader for stale reads, and checks that the fault had an effect. If
    /// it left a majority, it first waits for a write that is acknowledged without the affected nodes.
    ///
    /// # Errors
    /// When the harness cannot.
    pub async fn heal(
        &mut self,
        injected: ActiveFault,
        max_wait: Duration,
    ) -> Result<FaultEffect, HarnessError> {
        let mut effect = FaultEffect::default();
        let ActiveFault { fault, leader, .. } = injected;
        let majority_left = injected.affected.len() == 1;
        // A quarter of the killed leaders restarts before the others have noticed.
        let at_once = fault == Fault::LeaderKill && self.rng.chance(250);
        if majority_left
            && !at_once
            && !self.load.wait_write_after(injected.active_since, max_wait).await
        {
            effect.problems.push(format!("no write was acknowledged within {max_wait:?}"));
        }
        let linger = Duration::from_millis(self.rng.between(0, 500));
        match fault {
            Fault::LeaderKill | Fault::RestartAll => {
                sleep(linger).await;
                for position in &injected.affected {
                    self.cluster.nodes[*position].start()?;
                }
                self.probe_old_leader(leader, &mut effect).await?;
            }
            Fault::PowerCut => {
                for position in &injected.affected {
                    let canary = self.cluster.disks[*position].restore_power().await?;
                    if !canary.synced_is_there || !canary.unsynced_is_gone {
                        effect.problems.push(format!("the power cut had no effect: {canary:?}"));
                    }
                    self.cluster.nodes[*position].start()?;
                }
                self.probe_old_leader(leader, &mut effect).await?;
            }
            Fault::LeaderPause => {
                sleep(linger).await;
                let probes = self.queue_probes(&injected);
                // Give the tasks time to write their requests to the sockets.
                sleep(Duration::from_millis(50)).await;
                self.cluster.nodes[leader].signal(Signal::CONT)?;
                self.probe_old_leader(leader, &mut effect).await?;
                for probe in probes {
                    let operation = probe.await.map_err(|error| HarnessError(error.to_string()))?;
                    effect.probes += 1;
                    self.load.record([operation]);
                }
            }
            Fault::LeaderIsolate => {
                if self.reaches_a_peer(leader)? {
                    effect.problems.push("the isolated leader still reaches a peer".to_owned());
                }
                self.probe_old_leader(leader, &mut effect).await?;
                self.cluster.network()?.heal(self.cluster.nodes[leader].spec.number())?;
                self.probe_old_leader(leader, &mut effect).await?;
                if !self.reaches_a_peer(leader)? {
                    return Err(HarnessError::new("the leader is still isolated after the fault"));
                }
            }
        }
        self.check_effect(&injected, &mut effect).await?;
        Ok(effect)
    }

    /// Checks that processes were replaced and a new term started.
    async fn check_effect(
        &self,
        injected: &ActiveFault,
        effect: &mut FaultEffect,
    ) -> Result<(), HarnessError> {
        match injected.fault {
            Fault::LeaderKill | Fault::RestartAll | Fault::PowerCut => {
                for position in &injected.affected {
                    if self.cluster.nodes[*position].pid() == injected.pids[*position] {
                        effect.problems.push("a killed node has its old process id".to_owned());
                    }
                }
            }
            Fault::LeaderPause | Fault::LeaderIsolate => {}
        }
        let statuses = self
            .cluster
            .wait_for("a leader after the fault", |statuses| {
                statuses
                    .iter()
                    .flatten()
                    .any(|status| status.part == "leader" && status.term > injected.term)
            })
            .await;
        if statuses.is_err() {
            effect.problems.push("no new term followed the fault".to_owned());
        }
        Ok(())
    }

    /// Repeatedly reads the newest secrets from the old leader.
    async fn probe_old_leader(
        &self,
        leader: usize,
        effect: &mut FaultEffect,
    ) -> Result<(), HarnessError> {
        let client = self.cluster.client(leader)?;
        let target = LoadTarget {
            client: Arc::new(client.with_node_id(client.node)),
            consistency: Consistency::Linearizable,
        };
        let login = &self.cluster.admin;
        let start = Instant::now();
        while start.elapsed() < PROBE_TIME {
            let reads = self.load.recently_written().into_iter().rev().take(3).map(|secret| {
                run_operation(&target, login, secret, Call::ReadLatest, self.clock, PROBE_DEADLINE)
            });
            let operations = join_all(reads).await;
            effect.probes += operations.len() as u64;
            self.load.record(operations);
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    /// A client of a node with many open connections.
    async fn client_with_open_connections(
        &self,
        position: usize,
    ) -> Result<NodeClient, HarnessError> {
        let client = self.cluster.client(position)?;
        let client = client.with_node_id(client.node);
        let secret = self
            .load
            .recently_written()
            .pop()
            .ok_or_else(|| HarnessError::new("nothing was written"))?;
        let login: &Identity = &self.cluster.admin;
        let reads = (0..QUEUED_PROBES).map(|_| client.request(login.read_request(&secret, None)));
        for answer in join_all(reads).await {
            answer.map_err(|error| HarnessError(format!("cannot open connections: {error}")))?;
        }
        Ok(client)
    }

    /// Sends reads to a paused node, which it receives when it resumes.
    fn queue_probes(&self, injected: &ActiveFault) -> Vec<tokio::task::JoinHandle<Operation>> {
        let Some(client) = &injected.paused_client else { return Vec::new() };
        let recent = self.load.recently_written();
        let newest = recent.into_iter().rev().cycle().take(QUEUED_PROBES);
        newest
            .map(|secret| {
                let target = LoadTarget {
                    client: Arc::clone(client),
                    consistency: Consistency::Linearizable,
                };
                let (login, clock) = (Arc::clone(&self.cluster.admin), self.clock);
                let deadline = Duration::from_secs(5);
                tokio::spawn(async move {
                    run_operation(&target, &login, secret, Call::ReadLatest, clock, deadline).await
                })
            })
            .collect()
    }

    fn reaches_a_peer(&self, position: usize) -> Result<bool, HarnessError> {
        Ok(self
            .cluster
            .network()?
            .reaches_a_peer(self.cluster.nodes[position].spec.number(), API_PORT))
    }
}
