//! A writer counts upward at the voters, while three kinds of clients read at the edge.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use conclave_server::data_dir::NodeDir;
use http::StatusCode;
use tokio::time::{sleep, timeout};

use super::check::ensure;
use super::fixture::{COUNTER, Fixture, KEY_HOST, PAIR, RUN_HOST, kv_read, pair_write};
use crate::checker::Violation;
use crate::drill::report::DrillReport;
use crate::node_client::{ApiResponse, Asked, Identity, NodeClient};
use crate::process::cluster::{ACCOUNT, Cluster, HEALTH_TIMEOUT};
use crate::process::command::HarnessError;
use crate::process::edge::Edge;
use crate::process::node::{NodeSpec, Program};
use crate::process::poll::poll_until;

const PAUSE: Duration = Duration::from_millis(50);
const RUN_PAUSE: Duration = Duration::from_millis(250);
const READS_PER_LOGIN: u64 = 10;

/// What the edge has served.
pub(super) struct Answered {
    /// Those of the successful logins and reads over HTTP.
    pub(super) request_ids: Vec<String>,
    /// The number of successful runs of `conclave run`.
    pub(super) runs: u64,
}

enum Failure {
    /// This is acceptable while the edge is down.
    Unavailable(String),
    Wrong(String),
}

struct Reader {
    name: &'static str,
    reads: Cell<u64>,
    value: Cell<u64>,
}

pub(super) struct Clients {
    voters: Vec<Arc<NodeClient>>,
    admin: Arc<Identity>,
    edge: Arc<NodeClient>,
    host: Identity,
    approle_login: Asked,
    vault_token: RefCell<String>,
    program: Program,
    machine: NodeSpec,
    environment: Vec<(&'static str, String)>,
    readers: [Reader; 3],
    /// The last number that both the counter and the pair have received.
    written: Cell<u64>,
    /// Counts the kills and the returns of the edge, so it is odd while the edge is down.
    epoch: Cell<u64>,
    has_ended: Cell<bool>,
    request_ids: RefCell<Vec<String>>,
    /// The first violation of each invariant.
    violations: RefCell<BTreeMap<&'static str, String>>,
}

impl Clients {
    pub(super) fn new(
        cluster: &Cluster,
        edge: &Edge,
        fixture: &Fixture,
    ) -> Result<Self, HarnessError> {
        let machine = edge.process.spec.clone();
        let home = machine.folder.with_file_name("home");
        std::fs::create_dir_all(&home)?;
        let root = NodeDir::new(&machine.data()).root_certificate();
        let voters = cluster.voters().into_iter().map(|at| cluster.client(at));
        Ok(Self {
            voters: voters.collect::<Result<_, _>>()?,
            admin: Arc::clone(&cluster.admin),
            edge: Arc::clone(&edge.client),
            host: fixture.identity(KEY_HOST),
            approle_login: fixture.approle_login(),
            vault_token: RefCell::default(),
            program: Program::this()?,
            machine,
            environment: vec![
                ("HOME", home.display().to_string()),
                ("NO_PROXY", "*".to_owned()),
                ("CONJUR_APPLIANCE_URL", edge.url()),
                ("CONJUR_ACCOUNT", ACCOUNT.to_owned()),
                ("CONJUR_CERT_FILE", root.display().to_string()),
                ("CONJUR_AUTHN_LOGIN", RUN_HOST.to_owned()),
                ("CONJUR_AUTHN_API_KEY", fixture.api_keys[RUN_HOST].clone()),
            ],
            readers: ["Conjur reads", "KV reads", "conclave run"].map(|name| Reader {
                name,
                reads: Cell::new(0),
                value: Cell::new(0),
            }),
            written: Cell::new(0),
            epoch: Cell::new(0),
            has_ended: Cell::new(false),
            request_ids: RefCell::default(),
            violations: RefCell::default(),
        })
    }

    /// Writes and reads until [`Self::end`] is called.
    pub(super) async fn work(&self) {
        let [conjur, vault, run] = &self.readers;
        tokio::join!(
            self.write(),
            self.repeat(conjur, PAUSE, async |logs_in| self.read_counter(logs_in).await),
            self.repeat(vault, PAUSE, async |logs_in| self.read_pair(logs_in).await),
            self.repeat(run, RUN_PAUSE, async |_| self.run_program().await),
        );
    }

    pub(super) fn end(&self) {
        self.has_ended.set(true);
    }

    pub(super) fn finish(&self, report: &mut DrillReport) -> Answered {
        report.acknowledged += 2 * self.written.get();
        report.work.extend(self.readers.iter().map(|reader| (reader.name, reader.reads.get())));
        let violations = self.violations.take().into_iter();
        report
            .add_violations(violations.map(|(invariant, detail)| Violation { invariant, detail }));
        let [.., run] = &self.readers;
        Answered { request_ids: self.request_ids.take(), runs: run.reads.get() }
    }

    /// Kills the edge and starts it again. Only then may reads fail.
    pub(super) async fn restart(&self, edge: &mut Edge) -> Result<(), HarnessError> {
        self.epoch.set(self.epoch.get() + 1);
        edge.process.kill().await?;
        edge.start().await?;
        self.epoch.set(self.epoch.get() + 1);
        Ok(())
    }

    /// Waits until each reader has completed a read that begins after now.
    pub(super) async fn wait_for_reads(&self) -> Result<(), HarnessError> {
        let goals = self.readers.each_ref().map(|reader| reader.reads.get() + 2);
        for (reader, goal) in self.readers.iter().zip(goals) {
            let check =
                async || ensure(reader.reads.get() >= goal, format!("{}: no read", reader.name));
            poll_until(HEALTH_TIMEOUT, check).await?;
        }
        Ok(())
    }

    /// Waits until each reader has a value that is written after now.
    pub(super) async fn wait_for_changes(&self) -> Result<(), HarnessError> {
        let goal = self.written.get() + 2;
        let is_written = async || ensure(self.written.get() >= goal, "no write was acknowledged");
        poll_until(HEALTH_TIMEOUT, is_written).await?;
        for Reader { name, value, .. } in &self.readers {
            let check = async || {
                ensure(value.get() >= goal, format!("{name}: {} instead of {goal}", value.get()))
            };
            let arrived = poll_until(HEALTH_TIMEOUT, check).await;
            arrived.inspect_err(|error| self.violate("edge: changes arrive", error.to_string()))?;
        }
        Ok(())
    }

    async fn write(&self) {
        let mut voter = 0;
        loop {
            let number = self.written.get() + 1;
            let counter = self.admin.write_request(COUNTER, number.to_string());
            for (name, write) in [("counter", counter), ("pair", pair_write(&self.admin, number))] {
                // Otherwise, an attempt without a response could overwrite a later number.
                let write = write.with_idempotency_key(format!("{name}-{number}"));
                loop {
                    if self.has_ended.get() {
                        return;
                    }
                    let result = self.voters[voter].request(write.clone()).await;
                    sleep(PAUSE).await;
                    if result.is_ok_and(|response| response.status.is_success()) {
                        break;
                    }
                    voter = (voter + 1) % self.voters.len();
                }
            }
            self.written.set(number);
        }
    }

    /// The argument of `read` says whether to log in first.
    async fn repeat(
        &self,
        Reader { name, reads, value }: &Reader,
        pause: Duration,
        read: impl AsyncFn(bool) -> Result<u64, Failure>,
    ) {
        while !self.has_ended.get() {
            let epoch = self.epoch.get();
            let result = read(reads.get().is_multiple_of(READS_PER_LOGIN)).await;
            let was_down = !epoch.is_multiple_of(2) || epoch != self.epoch.get();
            match result {
                Ok(number) => {
                    reads.set(reads.get() + 1);
                    let before = value.replace(number);
                    if number < before {
                        let detail = format!("{name}: {number} after {before}");
                        self.violate("edge: values never go backward", detail);
                    }
                }
                Err(Failure::Unavailable(_)) if was_down => {}
                Err(Failure::Unavailable(problem)) => {
                    self.violate("edge: no read fails", format!("{name}: {problem}"));
                }
                Err(Failure::Wrong(problem)) => {
                    self.violate("edge: reads are correct and whole", format!("{name}: {problem}"));
                }
            }
            sleep(pause).await;
        }
    }

    async fn read_counter(&self, logs_in: bool) -> Result<u64, Failure> {
        if logs_in {
            self.host.store_token(&self.send(self.host.login_request()).await?);
        }
        let text = self.send(self.host.read_request(COUNTER, None)).await?.text();
        text.parse().map_err(|_| Failure::Wrong(format!("the counter is {text:?}")))
    }

    async fn read_pair(&self, logs_in: bool) -> Result<u64, Failure> {
        let field = |response: &ApiResponse, pointer: &str| {
            response.text_at(pointer).map_err(|error| Failure::Wrong(error.to_string()))
        };
        if logs_in {
            let response = self.send(self.approle_login.clone()).await?;
            self.vault_token.replace(field(&response, "/auth/client_token")?);
        }
        let request = kv_read(&self.vault_token.borrow(), PAIR);
        let response = self.send(request).await?;
        same_number(&field(&response, "/data/data/first")?, &field(&response, "/data/data/second")?)
    }

    async fn run_program(&self) -> Result<u64, Failure> {
        // A missing key gives an empty word, not a failure that an outage would excuse.
        let args =
            ["run", "--override", "--from", PAIR, "--", "sh", "-c", "echo \"$FIRST,$SECOND\""];
        let mut command = self.machine.command(&self.program, &args);
        command.envs(self.environment.iter().cloned()).stdin(Stdio::null());
        let output = timeout(HEALTH_TIMEOUT, command.output()).await;
        let output = output.map_err(unavailable)?.map_err(unavailable)?;
        if !output.status.success() {
            return Err(unavailable(String::from_utf8_lossy(&output.stderr)));
        }
        let text = String::from_utf8_lossy(&output.stdout);
        let (first, second) = text.trim().split_once(',').unwrap_or_default();
        same_number(first, second)
    }

    async fn send(&self, request: Asked) -> Result<ApiResponse, Failure> {
        let response = self.edge.send(request, HEALTH_TIMEOUT, || {}).await.map_err(unavailable)?;
        match response.status {
            StatusCode::OK => {
                self.request_ids.borrow_mut().push(response.request_id.clone().unwrap_or_default());
                Ok(response)
            }
            StatusCode::SERVICE_UNAVAILABLE => Err(Failure::Unavailable(response.summary())),
            _ => Err(Failure::Wrong(response.summary())),
        }
    }

    fn violate(&self, invariant: &'static str, detail: String) {
        self.violations.borrow_mut().entry(invariant).or_insert(detail);
    }
}

fn same_number(first: &str, second: &str) -> Result<u64, Failure> {
    let number = first.parse::<u64>().ok().filter(|_| first == second);
    number.ok_or_else(|| Failure::Wrong(format!("the pair is {first:?} and {second:?}")))
}

fn unavailable(error: impl std::fmt::Display) -> Failure {
    Failure::Unavailable(error.to_string())
}
