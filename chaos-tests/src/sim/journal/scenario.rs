//! What the tasks of the workload share: the cluster, the account under test, and its model.

use std::cell::{Cell, Ref, RefCell};
use std::error::Error;
use std::rc::Rc;
use std::time::Duration;

use conclave_domain::command::{Actor, Command, Envelope, LoadMode, codec};
use conclave_domain::id::{AccountName, ResourceId, RoleId};
use conclave_domain::journal_types::JournalCommand;
use conclave_domain::rbac::admin_role;
use conclave_domain::records::{Digest, NewApiKey, RequestId, Sealed, SigningKey};
use conclave_domain::time::{LogIndex, Timestamp};
use conclave_domain::{feature_level, outcome};
use conclave_storage::View;
use tokio::time::sleep;

use super::model::Model;
use super::policies::{self, ROOT, VARIABLES};
use crate::rng::Rng;
use crate::sim::client::{SimulationState, variable_id};
use crate::sim::findings::Findings;
use crate::sim::load::Load;
use crate::sim::machine::RunningNode;
use crate::sim::process::has_power;
use crate::sim::workload::Workload;

pub(super) struct Scenario {
    pub(super) simulation: Rc<SimulationState>,
    pub(super) admin: RoleId,
    pub(super) variables: [ResourceId; 3],
    pub(super) model: RefCell<Model>,
    pub(super) findings: Findings,
    pub(super) is_stopped: Cell<bool>,
}

impl Scenario {
    /// Creates the account, and then enables the journal.
    pub(super) async fn create(
        simulation: Rc<SimulationState>,
        rng: &mut Rng,
    ) -> Result<Self, Box<dyn Error>> {
        let (leader, now) = simulation.running(0).ok_or("the first node is down")?;
        let account = AccountName::new("journal")?;
        let admin = admin_role(&account);
        let commit = async |body, rng: &mut Rng| -> Result<LogIndex, Box<dyn Error>> {
            let committed =
                leader.handle.propose(codec::encode(&envelope(&admin, body, now, rng))).await?;
            outcome::codec::decode(&committed.reply)?.map_err(|rejection| rejection.to_string())?;
            Ok(LogIndex(committed.index))
        };
        let signing_key =
            SigningKey { id: "journal".into(), public: vec![5], private: Sealed(vec![6]) };
        commit(
            Command::CreateAccount {
                account: account.clone(),
                signing_key,
                admin_key: api_key(rng),
            },
            rng,
        )
        .await?;
        for load in [
            Load { policy: "root", mode: LoadMode::Append, text: ROOT.into() },
            policies::complete(),
        ] {
            commit(leader.state.read(|view| load.plan(view.state, &admin, || api_key(rng)))?, rng)
                .await?;
        }
        let start = commit(Command::RaiseLevel { level: feature_level::JOURNAL }, rng).await?;
        Ok(Self {
            simulation,
            variables: VARIABLES.map(|name| variable_id(&admin, &format!("app/{name}"))),
            admin,
            model: RefCell::new(leader.state.read(|view| Model::new(view.state, &account, start))),
            findings: Findings::default(),
            is_stopped: Cell::new(false),
        })
    }

    /// Waits for a random time. Returns whether the workload is still running.
    pub(super) async fn pause(&self, rng: &mut Rng, max_ms: u64) -> bool {
        sleep(Duration::from_millis(rng.between(1, max_ms))).await;
        !self.is_stopped.get()
    }

    pub(super) fn is_staged(&self) -> bool {
        self.simulation.workload == Workload::Staged
    }

    pub(super) fn member_count(&self) -> usize {
        self.simulation.machines.borrow().len()
    }

    /// A member and its wall clock, if it is running and has enabled the journal.
    pub(super) fn member(&self, at: usize) -> Option<(RunningNode, Timestamp)> {
        self.simulation
            .running(at)
            .filter(|(node, _)| node.state.read(|view| view.state.retention().is_some()))
    }

    /// The model, with at least the entries of this view.
    pub(super) fn model_for(&self, view: &View<'_>) -> Ref<'_, Model> {
        self.model.borrow_mut().catch_up(view, &self.findings);
        self.model.borrow()
    }

    /// Runs a check, and reports its error unless the member's disk has lost power.
    pub(super) fn check(
        &self,
        invariant: &'static str,
        node: &RunningNode,
        check: impl FnOnce(&View<'_>, &Model) -> Checked,
    ) {
        node.state.read(|view| {
            if let Err(error) = check(view, &self.model_for(view))
                && is_alive(node)
            {
                let id = node.handle.status().node_id;
                self.findings
                    .report(invariant, format!("node {id} at entry {}: {error}", view.applied.0));
            }
        });
    }
}

pub(super) fn is_alive(node: &RunningNode) -> bool {
    has_power(&node.state)
}

/// The error describes a violation.
pub(super) type Checked = Result<(), Box<dyn Error>>;

pub(super) fn envelope(admin: &RoleId, body: Command, at: Timestamp, rng: &mut Rng) -> Envelope {
    let is_maintenance = matches!(
        body,
        Command::CreateAccount { .. }
            | Command::RaiseLevel { .. }
            | Command::ForgetHistory { .. }
            | Command::Journal(JournalCommand::Expire { .. })
    );
    let actor = if is_maintenance { Actor::Node } else { Actor::Role(admin.clone()) };
    Envelope { request_id: RequestId(rng.bytes()), actor, at, client_ip: "192.0.2.1".into(), body }
}

pub(super) fn api_key(rng: &mut Rng) -> NewApiKey {
    NewApiKey { sealed: Sealed(rng.bytes::<8>().to_vec()), digest: Digest(rng.bytes()) }
}
