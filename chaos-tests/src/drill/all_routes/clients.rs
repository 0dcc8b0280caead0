//! The concurrent clients: ordinary, enlarged, costly and waiting requests, and clients that disconnect.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt as _, StreamExt as _, stream};
use tokio::time::{Instant, sleep};

use super::fixture::{CALLERS, Caller, Fixture};
use super::maximal::{self, Enlargements};
use super::request::RouteRequest;
use super::tally::Tally;
use crate::node_client::{NodeClient, RequestError};
use crate::process::cluster::Cluster;
use crate::process::command::HarnessError;
use crate::rng::Rng;

/// A node that has not responded by then hangs: it limits its own requests to a third of this.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(90);
const ORDINARY_CLIENTS: usize = 12;
const COSTLY_CLIENTS: usize = 3;
const ENLARGING_CLIENTS: usize = 3;
const DISCONNECTING_CLIENTS: usize = 2;
const WAITING_CLIENTS: usize = 32;
/// Keeps the clients that choose at random from crowding out the others.
const PAUSE: Duration = Duration::from_millis(20);
const TOKEN_RENEWAL_INTERVAL: Duration = Duration::from_secs(30);

pub(super) struct Clients {
    /// With their names.
    nodes: Vec<(String, NodeClient)>,
    fixture: Fixture,
    costly: Vec<RouteRequest>,
    waiting: Vec<RouteRequest>,
    enlargements: Enlargements,
    end: Instant,
    is_over: AtomicBool,
    tally: Mutex<Tally>,
}

impl Clients {
    pub(super) fn new(
        cluster: &Cluster,
        fixture: Fixture,
        end: Instant,
    ) -> Result<Self, HarnessError> {
        let mut nodes = Vec::new();
        for (position, node) in cluster.nodes.iter().enumerate() {
            let client = cluster.client(position)?.with_node_id(node.id);
            nodes.push((node.spec.name.clone(), client.with_connect_timeout(RESPONSE_TIMEOUT)));
        }
        Ok(Self {
            nodes,
            fixture,
            costly: maximal::costly()?,
            waiting: maximal::waiting()?,
            enlargements: Enlargements::new(),
            end,
            is_over: AtomicBool::new(false),
            tally: Mutex::default(),
        })
    }

    pub(super) fn into_tally(self) -> Tally {
        self.tally.into_inner().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs until the end time, and until each ordinary and costly request has been sent.
    pub(super) async fn run(&self, ordinary: &[RouteRequest], rng: &Rng) {
        let forks = |name: &'static str, count: usize| {
            (0..count).map(move |number| rng.fork(&format!("{name} {number}")))
        };
        let passes = async {
            tokio::join!(
                self.send_ordinary(ordinary, rng.fork("ordinary")),
                self.send_costly(rng.fork("costly"))
            );
            self.is_over.store(true, Ordering::Relaxed);
        };
        let enlarging = forks("enlarging", ENLARGING_CLIENTS);
        let disconnecting = forks("disconnecting", DISCONNECTING_CLIENTS);
        let all = async {
            tokio::join!(
                passes,
                join_all(enlarging.map(|rng| self.send_enlarged(ordinary, rng))),
                join_all(disconnecting.map(|rng| self.disconnect_early(ordinary, rng))),
                join_all(forks("waiting", WAITING_CLIENTS).map(|rng| self.send_waiting(rng))),
            )
        };
        tokio::select! {
            _ = all => {}
            () = self.renew_tokens() => {}
        }
    }

    fn is_running(&self) -> bool {
        !self.is_over.load(Ordering::Relaxed)
    }

    /// Whether a pass goes on. The first one is always completed.
    fn continues(&self, pass: u64) -> bool {
        self.is_running() && (pass == 0 || Instant::now() < self.end)
    }

    /// Each pass sends every request to every node. The callers take turns, by node and by pass.
    async fn send_ordinary(&self, requests: &[RouteRequest], mut rng: Rng) {
        let mut plan = Vec::new();
        for node in 0..self.nodes.len() {
            plan.extend(requests.iter().zip(node..).map(|(request, turn)| (request, turn, node)));
        }
        for pass in (0..u64::MAX).take_while(|pass| self.continues(*pass)) {
            rng.shuffle(&mut plan);
            stream::iter(plan.iter().take_while(|_| self.continues(pass)))
                .for_each_concurrent(ORDINARY_CLIENTS, |&(request, turn, node)| {
                    self.deliver(request, CALLERS[turn % CALLERS.len()], node)
                })
                .await;
            for (_, turn, _) in &mut plan {
                *turn += 1;
            }
        }
    }

    /// Each pass sends every request to one node, and the next pass to the next node.
    async fn send_costly(&self, mut rng: Rng) {
        let mut plan: Vec<_> = self.costly.iter().zip(0..).collect();
        for pass in (0..u64::MAX).take_while(|pass| self.continues(*pass)) {
            rng.shuffle(&mut plan);
            stream::iter(plan.iter().take_while(|_| self.continues(pass)))
                .for_each_concurrent(COSTLY_CLIENTS, |&(request, turn)| {
                    self.send(request, Caller::Privileged, turn % self.nodes.len()).map(drop)
                })
                .await;
            for (_, turn) in &mut plan {
                *turn += 1;
            }
        }
    }

    async fn send_enlarged(&self, requests: &[RouteRequest], mut rng: Rng) {
        while self.is_running() {
            let request = self.enlargements.apply(&requests[rng.index(requests.len())], &mut rng);
            self.send(&request, pick_caller(&mut rng), rng.index(self.nodes.len())).await;
            sleep(PAUSE).await;
        }
    }

    async fn send_waiting(&self, mut rng: Rng) {
        while self.is_running() {
            let request = &self.waiting[rng.index(self.waiting.len())];
            self.send(request, pick_caller(&mut rng), rng.index(self.nodes.len())).await;
            sleep(PAUSE).await;
        }
    }

    /// Closes the connection while the body is sent, or while the node works or waits.
    async fn disconnect_early(&self, ordinary: &[RouteRequest], mut rng: Rng) {
        let all: Vec<_> = ordinary.iter().chain(&self.costly).chain(&self.waiting).collect();
        while self.is_running() {
            let request = all[rng.index(all.len())];
            let (_, node) = &self.nodes[rng.index(self.nodes.len())];
            let asked = self.fixture.authorize(request, Caller::Privileged, node).await;
            let patience = Duration::from_millis(rng.below(30));
            if matches!(node.send(asked, patience, || {}).await, Err(RequestError::TimedOut(_))) {
                self.tally.lock().unwrap_or_else(PoisonError::into_inner).add_abandoned();
            }
            sleep(5 * PAUSE).await;
        }
    }

    async fn renew_tokens(&self) {
        for (_, node) in self.nodes.iter().cycle() {
            sleep(TOKEN_RENEWAL_INTERVAL).await;
            self.fixture.renew_tokens(node).await;
        }
    }

    /// Repeats a request once if its connection breaks, because the node may just have closed that pooled connection.
    async fn deliver(&self, request: &RouteRequest, caller: Caller, position: usize) {
        if self.send(request, caller, position).await {
            self.send(request, caller, position).await;
        }
    }

    /// Returns whether the connection broke.
    async fn send(&self, request: &RouteRequest, caller: Caller, position: usize) -> bool {
        let (name, node) = &self.nodes[position];
        let asked = self.fixture.authorize(request, caller, node).await;
        let start = Instant::now();
        let result = node.send(asked, RESPONSE_TIMEOUT, || {}).await;
        if matches!(result, Err(RequestError::NotSent(_) | RequestError::TimedOut(_))) {
            // The verdict is certain, and each further request could take as long.
            self.is_over.store(true, Ordering::Relaxed);
        }
        let mut tally = self.tally.lock().unwrap_or_else(PoisonError::into_inner);
        tally.add(request, &format!("{caller:?} at {name}"), &result, start.elapsed());
        matches!(result, Err(RequestError::Unknown(_)))
    }
}

/// Mostly the privileged caller, whose requests get furthest.
fn pick_caller(rng: &mut Rng) -> Caller {
    if rng.chance(500) { Caller::Privileged } else { CALLERS[rng.index(CALLERS.len())] }
}
