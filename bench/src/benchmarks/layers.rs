//! Measures single layers in this process, without network: the time of one step of a write or read on one core.
//!
//! The state is small but shaped like a real one: a policy with variables, a group that may use them, and hosts in
//! the group; the actor reaches its privilege through its membership.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use conclave_domain::access::rbac;
use conclave_domain::apply::apply_in_memory;
use conclave_domain::journal::MemoryArchive;
use conclave_domain::model::command::{Actor, Command, Envelope, codec};
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::rules::decide;
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, ResourceId, RoleId};
use conclave_domain::types::time::LogIndex;
use conclave_storage::seal::{Cipher, Secret};
use conclave_storage::{
    CommittedEntry, Datadir, EntryKind, FailPoints, LogRecord, LogStore, StateStore,
};
use tokio::time::Instant;

use super::fixture::{
    ACCOUNT, app_policy, create_account, envelope, load_policy, new_cipher, plan_policy, set_secret,
};
use crate::error::BenchError;

const VARIABLES: usize = 256;
const HOSTS: usize = 64;
const VALUE_BYTES: usize = 256;
const MEASURE_DURATION: Duration = Duration::from_millis(600);
/// Commands applied together, as when many clients wait.
const BATCH: usize = 64;

/// One measured step.
#[derive(Clone, Debug, serde::Serialize)]
pub struct LayerResult {
    /// Which.
    pub layer: &'static str,
    /// Repetitions per second.
    pub per_s: f64,
    /// Microseconds each.
    pub us_each: f64,
}

/// Measures all layers, with data in `folder`.
pub fn run(folder: &Path) -> Result<Vec<LayerResult>, BenchError> {
    let mut bench = Bench::new()?;
    let mut rows = bench.measure_policy_bombs()?;
    rows.extend(bench.measure_rules()?);
    rows.extend(bench.measure_sealing()?);
    rows.extend(bench.measure_storage(&folder.join("layers"))?);
    Ok(rows)
}

/// The results as a text table.
pub fn text(rows: &[LayerResult]) -> String {
    rows.iter()
        .map(|row| format!("{:<34} {:>12.0}/s {:>10.2} us", row.layer, row.per_s, row.us_each))
        .collect::<Vec<_>>()
        .join("\n")
}

/// Repeats a step for a while. `count` is the number of operations in one call.
fn measure(
    layer: &'static str,
    count: usize,
    mut step: impl FnMut(u64) -> Result<(), BenchError>,
) -> Result<LayerResult, BenchError> {
    let start = Instant::now();
    let mut calls = 0;
    while start.elapsed() < MEASURE_DURATION {
        // Reading the clock costs as much as a cheap step, so read it only every eighth time.
        for _ in 0..8 {
            step(calls)?;
            calls += 1;
        }
    }
    let per_s = (calls * count as u64) as f64 / start.elapsed().as_secs_f64();
    Ok(LayerResult { layer, per_s, us_each: 1e6 / per_s })
}

fn layer_error(what: impl std::fmt::Display) -> BenchError {
    BenchError::Usage(format!("layer: {what}"))
}

/// A small account and the means to create commands for it.
struct Bench {
    account: AccountName,
    cipher: Cipher,
    state: State,
    archive: MemoryArchive,
    /// The commands that made the state, encoded.
    setup_commands: Vec<Bytes>,
    issued: u64,
}

impl Bench {
    fn new() -> Result<Self, BenchError> {
        let mut bench = Self {
            account: AccountName::new(ACCOUNT).map_err(layer_error)?,
            cipher: new_cipher().map_err(layer_error)?,
            state: State::new(),
            archive: MemoryArchive::default(),
            setup_commands: Vec::new(),
            issued: 0,
        };
        bench.apply_setup(Actor::Node, Command::RaiseLevel { level: NEWEST })?;
        bench.apply_setup(Actor::Node, create_account(&bench.account))?;
        let admin = rbac::admin_role(&bench.account);
        let policy = rbac::root_policy(&bench.account);
        let text = app_policy("app", VARIABLES, HOSTS);
        let plan = plan_policy(&bench.state, &policy, &text).map_err(layer_error)?;
        bench.apply_setup(Actor::Role(admin), load_policy(plan, policy, &text))?;
        Ok(bench)
    }

    fn envelope(&mut self, actor: Actor, body: Command) -> Envelope {
        self.issued += 1;
        envelope(self.issued, 0, actor, body)
    }

    fn apply_setup(&mut self, actor: Actor, body: Command) -> Result<(), BenchError> {
        let envelope = self.envelope(actor, body);
        let index = LogIndex(self.issued);
        apply_in_memory(&mut self.state, &mut self.archive, index, &envelope)
            .reply
            .map_err(|rejection| layer_error(format!("{rejection:?}")))?;
        self.setup_commands.push(codec::encode(&envelope).into());
        Ok(())
    }

    fn variable(number: u64) -> Result<ResourceId, BenchError> {
        let text = format!("{ACCOUNT}:variable:app/v{}", number % VARIABLES as u64);
        ResourceId::parse(&text, None).map_err(layer_error)
    }

    fn host(&self, number: u64) -> Result<RoleId, BenchError> {
        RoleId::from_login(&self.account, &format!("host/app/h{}", number % HOSTS as u64))
            .map_err(layer_error)
    }

    fn set_secret(&mut self, number: u64) -> Result<Envelope, BenchError> {
        let resource = Self::variable(number)?;
        let command = set_secret(&self.cipher, resource, value(number)).map_err(layer_error)?;
        let actor = Actor::Role(self.host(number)?);
        Ok(self.envelope(actor, command))
    }

    fn measure_rules(&mut self) -> Result<Vec<LayerResult>, BenchError> {
        let envelope = self.set_secret(3)?;
        let bytes = codec::encode(&envelope);
        let (host, variable) = (self.host(3)?, Self::variable(3)?);
        let state = &mut self.state;
        let mut rows = vec![
            measure("decode a command", 1, |_| {
                codec::decode(&bytes).map(drop).map_err(layer_error)
            })?,
            measure("authorize through a group", 1, |_| {
                let permit = rbac::authorize(state, &host, "execute", &variable);
                permit.map(drop).map_err(|denial| layer_error(format!("{denial:?}")))
            })?,
            measure("decide a write", 1, |call| {
                let events = decide(state, LogIndex(100 + call), &envelope);
                events.map(drop).map_err(|rejection| layer_error(format!("{rejection:?}")))
            })?,
        ];
        let commands =
            (0..4096).map(|number| self.set_secret(number)).collect::<Result<Vec<_>, _>>()?;
        let mut state = State::new();
        std::mem::swap(&mut state, &mut self.state);
        let mut replays = commands.into_iter().cycle();
        rows.push(measure("decide, evolve and apply in memory", 1, |call| {
            let Some(mut envelope) = replays.next() else { return Ok(()) };
            envelope.request_id.0[8..].copy_from_slice(&call.to_be_bytes());
            let done =
                apply_in_memory(&mut state, &mut self.archive, LogIndex(1000 + call), &envelope);
            done.reply.map(drop).map_err(|rejection| layer_error(format!("{rejection:?}")))
        })?);
        Ok(rows)
    }

    /// Measures how fast policies that would expand enormously (YAML bombs) are rejected.
    fn measure_policy_bombs(&self) -> Result<Vec<LayerResult>, BenchError> {
        let policy = rbac::root_policy(&self.account);
        let mut aliases = String::from("- &a0 [!variable x]\n");
        for level in 1..12 {
            let before = format!("*a{}, ", level - 1).repeat(9);
            aliases.extend(["- &a", &level.to_string(), " [", &before, "]\n"]);
        }
        let mut permits = String::from("- !permit\n  privileges: [");
        permits.push_str(&"p, ".repeat(1_000));
        permits.push_str("]\n  role: !user admin\n  resources:\n");
        permits.extend((0..5_000).map(|at| format!("  - !variable v{at}\n")));
        let texts = [
            ("refuse aliases of aliases", aliases),
            ("refuse 1 MiB of brackets", "[".repeat(1 << 20)),
            ("refuse 1 MiB of one word", format!("- !variable {}", "a".repeat(1 << 20))),
            ("refuse 5 M permits", permits),
        ];
        let mut rows = Vec::new();
        for (layer, text) in texts {
            rows.push(measure(layer, 1, |_| match plan_policy(&self.state, &policy, &text) {
                Ok(_) => Err(layer_error(format!("{layer}: the policy was accepted"))),
                Err(_refused) => Ok(()),
            })?);
        }
        Ok(rows)
    }

    fn measure_sealing(&mut self) -> Result<Vec<LayerResult>, BenchError> {
        let variable = Self::variable(3)?;
        let secret = Secret::new(value(3));
        let sealed = self.cipher.seal(&variable, &secret).map_err(layer_error)?;
        Ok(vec![
            measure("seal 256 bytes", 1, |_| {
                self.cipher.seal(&variable, &secret).map(drop).map_err(layer_error)
            })?,
            measure("open 256 bytes", 1, |_| {
                self.cipher.open(&variable, &sealed).map(drop).map_err(layer_error)
            })?,
            measure("fingerprint 256 bytes", 1, |_| {
                std::hint::black_box(self.cipher.fingerprint(&variable, &secret));
                Ok(())
            })?,
        ])
    }

    fn measure_storage(&mut self, folder: &Path) -> Result<Vec<LayerResult>, BenchError> {
        let datadir = Datadir::open(folder, FailPoints::new()).map_err(layer_error)?;
        let store = StateStore::open(&datadir).map_err(layer_error)?;
        let (log, _) = LogStore::open(&datadir).map_err(layer_error)?;
        let mut index = 0;
        let mut entry = |command: Bytes| {
            index += 1;
            CommittedEntry {
                index,
                log_id: Bytes::from(vec![0; 24]),
                kind: EntryKind::Command(command),
            }
        };
        let founding: Vec<CommittedEntry> =
            self.setup_commands.iter().cloned().map(&mut entry).collect();
        store.apply(&founding).map_err(layer_error)?;

        let mut next = 0;
        let mut rows = Vec::new();
        for (layer, count) in [("apply one write", 1), ("apply a write, 64 at a time", BATCH)] {
            rows.push(measure(layer, count, |_| {
                let mut entries = Vec::with_capacity(count);
                for _ in 0..count {
                    next += 1;
                    entries.push(entry(codec::encode(&self.set_secret(next)?).into()));
                }
                store.apply(&entries).map(drop).map_err(layer_error)
            })?);
        }
        let payload = Bytes::from(vec![0x5a; 450]);
        let mut index = 0;
        for (layer, count) in
            [("append and fsync one entry", 1), ("append and fsync, 64 at a time", BATCH)]
        {
            rows.push(measure(layer, count, |_| {
                let records: Vec<LogRecord> = (0..count)
                    .map(|_| {
                        index += 1;
                        LogRecord {
                            index,
                            log_id: Bytes::from(vec![0; 24]),
                            payload: payload.clone(),
                        }
                    })
                    .collect();
                log.append(&records).map_err(layer_error)?;
                log.sync().map_err(layer_error)
            })?);
        }
        Ok(rows)
    }
}

fn value(number: u64) -> Vec<u8> {
    let mut bytes = vec![b'v'; VALUE_BYTES];
    bytes[..8].copy_from_slice(&number.to_be_bytes());
    bytes
}
