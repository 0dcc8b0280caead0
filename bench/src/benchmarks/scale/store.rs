//! Measures how costs grow in this process: a node's rules and store, without network and consensus.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use conclave_domain::access::rbac;
use conclave_domain::model::command::{Actor, Command, codec};
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::outcome;
use conclave_domain::model::records::Version;
use conclave_domain::types::id::{AccountName, Id};
use conclave_policy::Plan;
use conclave_storage::seal::Cipher;
use conclave_storage::{CommittedEntry, Datadir, EntryKind, FailPoints, StateStore};
use tokio::time::Instant;

use super::policies::{
    HOSTS, SIZES, USERS, VARIABLES, app_policy, nested_groups_policy, policy_with_lines,
    users_policy, variables_policy,
};
use super::steps::{ScalePoint, StepResult, StepResults, resident_bytes, scale_error};
use crate::benchmarks::fixture::{
    ACCOUNT, create_account, envelope, load_policy, new_cipher, plan_policy, set_secret,
};
use crate::error::BenchError;
use crate::report::median;

const VALUE_BYTES: usize = 64;
/// Commands applied together while filling.
const BATCH: usize = 512;
const MEASURE_DURATION: Duration = Duration::from_millis(300);
const GROUP_DEPTH: usize = 200;

/// Fills a store up to so many secrets, and measures at each size on the way.
pub(super) fn run(
    most: usize,
    folder: &Path,
    say: &impl Fn(String),
) -> Result<Vec<StepResult>, BenchError> {
    let mut store = TestStore::open(folder)?;
    let mut lines = StepResults::default();
    let mut policies = 0;
    store.load("root", &users_policy())?;
    store.load("root", &nested_groups_policy(GROUP_DEPTH))?;
    let mut before = (0, resident_bytes(&[std::process::id()]));
    for size in SIZES.into_iter().filter(|size| *size <= most) {
        let began = Instant::now();
        while policies * VARIABLES < size {
            store.load("root", &app_policy(policies))?;
            store.fill(policies)?;
            policies += 1;
        }
        say(format!("{size} secrets after {:.0} s more", began.elapsed().as_secs_f64()));
        let roles = policies * (HOSTS + 2) + USERS;
        let resident = resident_bytes(&[std::process::id()]);
        let point = |value| ScalePoint { secrets: size, roles, value };
        let more = resident.saturating_sub(before.1) as f64 / (size - before.0) as f64;
        lines.add("memory for each secret more", "bytes", point(more));
        before = (size, resident);
        store.measure(policies, &mut lines, &point)?;
    }
    Ok(lines.finish())
}

struct TestStore {
    account: AccountName,
    cipher: Cipher,
    store: StateStore,
    last_index: u64,
    appended: usize,
}

impl TestStore {
    fn open(folder: &Path) -> Result<Self, BenchError> {
        let datadir = Datadir::open(folder, FailPoints::new()).map_err(scale_error)?;
        let mut test_store = Self {
            account: AccountName::new(ACCOUNT).map_err(scale_error)?,
            cipher: new_cipher().map_err(scale_error)?,
            store: StateStore::open(&datadir).map_err(scale_error)?,
            last_index: 0,
            appended: 0,
        };
        let command = create_account(&test_store.account);
        test_store.apply(vec![
            (Actor::Node, Command::RaiseLevel { level: NEWEST }),
            (Actor::Node, command),
        ])?;
        Ok(test_store)
    }

    fn id(&self, kind: &str, identifier: &str) -> Result<Id, BenchError> {
        Id::parse(&format!("{}:{kind}:{identifier}", self.account), None).map_err(scale_error)
    }

    fn apply(&mut self, commands: Vec<(Actor, Command)>) -> Result<(), BenchError> {
        let mut entries = Vec::with_capacity(commands.len());
        for (actor, body) in commands {
            self.last_index += 1;
            // Advance the time, so that replies kept for repeated requests expire.
            let at_ms = i64::try_from(self.last_index).unwrap_or(0);
            let envelope = envelope(self.last_index, at_ms, actor, body);
            entries.push(CommittedEntry {
                index: self.last_index,
                log_id: Bytes::from(vec![0; 24]),
                kind: EntryKind::Command(codec::encode(&envelope).into()),
            });
        }
        for reply in self.store.apply(&entries).map_err(scale_error)? {
            let reply = outcome::codec::decode(&reply).map_err(scale_error)?;
            reply.map_err(|rejection| scale_error(format!("{rejection:?}")))?;
        }
        Ok(())
    }

    /// Plans a policy as the HTTP API does, and applies the plan.
    fn load(&mut self, policy: &str, text: &str) -> Result<(), BenchError> {
        let policy = self.id("policy", policy)?;
        let admin = rbac::admin_role(&self.account);
        let plan = self.plan(&policy, text)?;
        self.apply(vec![(Actor::Role(admin), load_policy(plan, policy, text))])
    }

    fn plan(&self, policy: &Id, text: &str) -> Result<Plan, BenchError> {
        self.store.read(|view| plan_policy(view.state, policy, text)).map_err(scale_error)
    }

    /// Gives every variable of a policy a value.
    fn fill(&mut self, policy: usize) -> Result<(), BenchError> {
        let actor = Actor::Role(self.id("host", &format!("app{policy}/h0"))?);
        let mut commands = Vec::with_capacity(BATCH);
        for at in 0..VARIABLES {
            let resource = self.id("variable", &format!("app{policy}/v{at}"))?;
            let command = set_secret(&self.cipher, resource, vec![b'v'; VALUE_BYTES]);
            commands.push((actor.clone(), command.map_err(scale_error)?));
            if commands.len() == BATCH || at + 1 == VARIABLES {
                self.apply(std::mem::take(&mut commands))?;
            }
        }
        Ok(())
    }

    fn measure(
        &mut self,
        policies: usize,
        lines: &mut StepResults,
        point: &impl Fn(f64) -> ScalePoint,
    ) -> Result<(), BenchError> {
        // Pairs from all over, so that no cache of one policy helps.
        let mut pairs = Vec::new();
        for number in 0..1024_usize {
            let policy = number.wrapping_mul(7919) % policies;
            let host = self.id("host", &format!("app{policy}/h{}", number % HOSTS))?;
            let at = number.wrapping_mul(31) % VARIABLES;
            pairs.push((host, self.id("variable", &format!("app{policy}/v{at}"))?));
        }
        let check = median_call_time(|at| {
            let (host, variable) = &pairs[at % pairs.len()];
            let permit =
                self.store.read(|view| rbac::authorize(view.state, host, "execute", variable));
            permit.map(drop).map_err(|denial| scale_error(format!("{denial:?}")))
        })?;
        lines.add("permission check", "us", point(check));
        let read = median_call_time(|at| {
            let (host, variable) = &pairs[at % pairs.len()];
            let sealed = self.store.read(|view| {
                let permit = rbac::authorize(view.state, host, "execute", variable);
                permit.map(drop).map_err(|denial| scale_error(format!("{denial:?}")))?;
                view.secret_value(variable, Version(1)).map_err(scale_error)
            })?;
            let sealed = sealed.ok_or_else(|| scale_error("a value is missing"))?;
            self.cipher.open(variable, &sealed).map(drop).map_err(scale_error)
        })?;
        lines.add("check, fetch and open a value", "us", point(read));
        let (deep, far) = (self.id("host", "deep/h")?, self.id("variable", "deep/v")?);
        let depth = median_call_time(|_| {
            let allowed =
                self.store.read(|view| rbac::is_allowed(view.state, &deep, "execute", &far));
            if allowed { Ok(()) } else { Err(scale_error("the chain is broken")) }
        })?;
        lines.add("permission check, depth 200", "us", point(depth));

        for (step, role) in [
            ("list 1,000 as admin", rbac::admin_role(&self.account)),
            (
                "list 1,000 as a host that sees them",
                self.id("host", &format!("app{}/h0", policies - 1))?,
            ),
        ] {
            let mut took = Vec::new();
            for _ in 0..5 {
                let began = Instant::now();
                let visible = self.store.read(|view| {
                    rbac::visible_resources(view.state, &role, Some(&self.account), None)
                        .take(1_000)
                        .count()
                });
                took.push(began.elapsed().as_secs_f64() * 1e3);
                if visible < 1_000 {
                    return Err(scale_error(format!("{step}: only {visible}")));
                }
            }
            lines.add(step, "ms", point(median(took)));
        }

        let mut took = Vec::new();
        for _ in 0..5 {
            let text = variables_policy(&format!("appended/{}/", self.appended), 100);
            self.appended += 1;
            let began = Instant::now();
            self.load("root", &text)?;
            took.push(began.elapsed().as_secs_f64() * 1e3);
        }
        lines.add("append 100 lines", "ms", point(median(took)));
        let root = self.id("policy", "root")?;
        for (step, count) in [("plan 4,003 lines", 4_003), ("plan 40,003 lines", 40_003)] {
            let text = policy_with_lines("planned", count);
            let began = Instant::now();
            self.plan(&root, &text)?;
            lines.add(step, "ms", point(began.elapsed().as_secs_f64() * 1e3));
        }
        Ok(())
    }
}

/// The median of a step's time in microseconds, over groups of 64 calls.
fn median_call_time(
    mut step: impl FnMut(usize) -> Result<(), BenchError>,
) -> Result<f64, BenchError> {
    const GROUP: usize = 64;
    let start = Instant::now();
    let mut at = 0;
    let mut took = Vec::new();
    while took.len() < 5 || start.elapsed() < MEASURE_DURATION {
        let began = Instant::now();
        for _ in 0..GROUP {
            step(at)?;
            at += 1;
        }
        took.push(began.elapsed().as_secs_f64() * 1e6 / GROUP as f64);
    }
    Ok(median(took))
}
