//! A client of the drill `leases`: it obtains, uses, renews and revokes database credentials at random.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering};
use std::time::Duration;

use http::{Method, StatusCode};
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use crate::checker::Violation;
use crate::node_client::{ApiResponse, Asked, Identity, NodeClient};
use crate::process::clock::Clocks;
use crate::process::cluster::ACCOUNT;
use crate::process::postgres::log_in;
use crate::rng::Rng;

/// The dynamic variables and their TTLs: leases of the first expire during the faults, those of the second outlive them.
pub(super) const VARIABLES: [(&str, u64); 2] =
    [("data/dynamic/db/short", 5), ("data/dynamic/db/long", 86_400)];
/// Longer than the server waits for a leader and a database.
const DEADLINE: Duration = Duration::from_mins(1);
const HELD_MAX: usize = 24;

pub(super) struct Shared {
    pub(super) voters: Vec<Arc<NodeClient>>,
    pub(super) identity: Arc<Identity>,
    /// Logins bypass the shared address, because only the primary shows whether a change has taken effect.
    pub(super) primary_port: Arc<AtomicU16>,
    pub(super) clocks: Clocks,
    pub(super) pause_max_ms: u64,
    pub(super) issued: AtomicU64,
    pub(super) stop: AtomicBool,
}

#[derive(Deserialize)]
struct Issued {
    id: String,
    data: Login,
}

#[derive(Deserialize)]
struct Login {
    username: String,
    password: String,
}

struct Held {
    lease: Issued,
    ttl: Duration,
    requested_at: Instant,
    /// The lease cannot expire earlier, because this counts from before the request.
    valid_until: Instant,
}

pub(super) struct LeaseHolder {
    shared: Arc<Shared>,
    rng: Rng,
    held: Vec<Held>,
    pub(super) counts: BTreeMap<&'static str, u64>,
    pub(super) violations: Vec<Violation>,
}

impl LeaseHolder {
    pub(super) async fn run(shared: Arc<Shared>, rng: Rng) -> Self {
        let mut holder =
            Self { shared, rng, held: Vec::new(), counts: BTreeMap::new(), violations: Vec::new() };
        while !holder.shared.stop.load(Ordering::Relaxed) {
            holder.step().await;
            sleep(Duration::from_millis(holder.rng.below(holder.shared.pause_max_ms))).await;
        }
        holder
    }

    /// Checks every credential that is still held.
    pub(super) async fn check_all(&mut self) {
        for held in std::mem::take(&mut self.held) {
            self.check(&held).await;
        }
    }

    async fn step(&mut self) {
        if self.rng.index(HELD_MAX) >= self.held.len() {
            return self.obtain().await;
        }
        let mut held = self.held.swap_remove(self.rng.index(self.held.len()));
        if held.valid_until <= Instant::now() {
            return self.count("left to expire");
        }
        self.check(&held).await;
        match self.rng.below(10) {
            0 => return self.revoke(&held).await,
            1..4 => self.renew(&mut held).await,
            _ => {}
        }
        self.held.push(held);
    }

    async fn obtain(&mut self) {
        let (variable, seconds) = VARIABLES[self.rng.index(VARIABLES.len())];
        let ttl = Duration::from_secs(seconds);
        let requested_at = Instant::now();
        let Some(response) = self.send(self.shared.identity.read_request(variable, None)).await
        else {
            return;
        };
        let Ok(lease) = serde_json::from_slice(&response.body) else {
            return self.violate("a fault causes no 4xx response", response.summary());
        };
        let held = Held { lease, ttl, requested_at, valid_until: requested_at + ttl };
        self.count("issued");
        self.shared.issued.fetch_add(1, Ordering::Relaxed);
        self.check(&held).await;
        self.held.push(held);
    }

    async fn renew(&mut self, held: &mut Held) {
        let valid_until = Instant::now() + held.ttl;
        let Some(response) = self.send(self.lease_request(Method::POST, held)).await else {
            return;
        };
        if response.status == StatusCode::OK {
            held.valid_until = valid_until;
            self.count("renewed");
        } else if Instant::now() < held.valid_until {
            self.ended_early(held, "a valid lease can be renewed", response.summary());
        }
    }

    async fn revoke(&mut self, held: &Held) {
        let Login { username, password } = &held.lease.data;
        let connection = log_in(self.primary_port(), username, password).await;
        let response = self.send(self.lease_request(Method::DELETE, held)).await;
        if !response.is_some_and(|response| response.status.is_success()) {
            return;
        }
        self.count("revoked");
        if let Ok(connection) = connection
            && connection.batch_execute("SELECT 1").await.is_ok()
        {
            self.violate("revocation terminates connections", username.clone());
        }
        if self.works(held).await == Some(true) {
            self.violate("a revoked credential is refused", username.clone());
        }
    }

    async fn check(&mut self, held: &Held) {
        match self.works(held).await {
            Some(true) => self.count("logins"),
            Some(false) if Instant::now() < held.valid_until => {
                self.ended_early(
                    held,
                    "a credential works until its lease expires",
                    held.lease.data.username.clone(),
                );
            }
            Some(false) | None => {}
        }
    }

    /// While the reachable voters disagree about the time, leases expire by the later one.
    fn ended_early(&mut self, held: &Held, invariant: &'static str, detail: String) {
        if self.shared.clocks.were_wrong_since(held.requested_at) {
            self.count("uses that failed early after a wrong clock");
        } else {
            self.violate(invariant, detail);
        }
    }

    /// Whether the user can log in and read a table; `None` while the database is down.
    async fn works(&self, held: &Held) -> Option<bool> {
        let Login { username, password } = &held.lease.data;
        let query = async {
            log_in(self.primary_port(), username, password)
                .await?
                .batch_execute("TABLE orders")
                .await
        };
        let Err(error) = query.await else { return Some(true) };
        // The SQLSTATE classes for failed authorization and for violated access rules.
        matches!(error.code()?.code().get(..2)?, "28" | "42").then_some(false)
    }

    fn primary_port(&self) -> u16 {
        self.shared.primary_port.load(Ordering::Relaxed)
    }

    fn lease_request(&self, method: Method, held: &Held) -> Asked {
        self.shared.identity.authorize(Asked::new(
            method,
            format!("/leases/{ACCOUNT}/{}", held.lease.id),
            "",
        ))
    }

    /// `None` if the outcome is unknown.
    async fn send(&mut self, request: Asked) -> Option<ApiResponse> {
        let sent_at = Instant::now();
        let response = self.rng.pick(&self.shared.voters)?.send(request, DEADLINE, || {}).await;
        // A node whose clock is wrong rejects valid tokens.
        let is_interrupted = |status: StatusCode| {
            status.is_server_error()
                || self.shared.clocks.were_wrong_since(sent_at)
                    && status == StatusCode::UNAUTHORIZED
        };
        let response = response.ok().filter(|response| !is_interrupted(response.status));
        if response.is_none() {
            self.count("interrupted requests");
        }
        response
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn violate(&mut self, invariant: &'static str, detail: String) {
        self.violations.push(Violation { invariant, detail });
    }
}
