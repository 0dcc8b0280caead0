//! What the tasks of the workload share: the cluster, the account under test, and its model.

use std::cell::{Cell, Ref, RefCell};
use std::error::Error;
use std::rc::Rc;
use std::time::Duration;

use conclave_domain::access::rbac::admin_role;
use conclave_domain::model::command::{Actor, Command, Envelope, LoadMode};
use conclave_domain::model::journal::{JournalCommand, UNDO_DAYS_DEFAULT};
use conclave_domain::model::outcome;
use conclave_domain::model::records::{Digest, NewApiKey, RequestId, Sealed, SigningKey};
use conclave_domain::types::id::{AccountName, ResourceId, RoleId};
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_storage::View;
use tokio::time::sleep;

use super::model::Model;
use super::policies::{self, ROOT, VARIABLES};
use crate::rng::Rng;
use crate::sim::client::{SimulationState, request_of, variable_id};
use crate::sim::findings::Findings;
use crate::sim::load::Load;
use crate::sim::machine::RunningNode;
use crate::sim::process::has_power;
use crate::sim::upgrade;
use crate::sim::workload::Workload;

pub(super) struct Scenario {
    pub(super) simulation: Rc<SimulationState>,
    pub(super) admin: RoleId,
    pub(super) variables: [ResourceId; 3],
    pub(super) model: RefCell<Model>,
    pub(super) findings: Rc<Findings>,
    pub(super) is_stopped: Cell<bool>,
    /// The last entry of the setup.
    ready_at: LogIndex,
}

impl Scenario {
    /// Creates the account, and deletes the journal and the history so far, which the model does not have.
    pub(super) async fn create(
        simulation: Rc<SimulationState>,
        rng: &mut Rng,
    ) -> Result<Self, Box<dyn Error>> {
        let (leader, now) = simulation.running(0).ok_or("the first node is down")?;
        let account = AccountName::new("journal")?;
        let admin = admin_role(&account);
        let commit = async |body, rng: &mut Rng| -> Result<LogIndex, Box<dyn Error>> {
            let committed =
                simulation.propose(&leader, &envelope(&admin, &leader, body, now, rng)).await?;
            outcome::codec::decode(&committed.reply)?.map_err(|rejection| rejection.to_string())?;
            Ok(LogIndex(committed.index))
        };
        let signing_key =
            SigningKey { id: "journal".into(), public: vec![5], private: Sealed(vec![6]) };
        let mut start = commit(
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
            start = commit(
                leader.state.read(|view| load.plan(view.state, &admin, || api_key(rng)))?,
                rng,
            )
            .await?;
        }
        let expire = JournalCommand::Expire {
            deltas_through: Some(start),
            trash_through: Some(start),
            undo_days: UNDO_DAYS_DEFAULT,
        };
        commit(Command::Journal(expire), rng).await?;
        let ready_at = commit(Command::ForgetHistory { before: start.0 + 1 }, rng).await?;
        let mut model = leader.state.read(|view| Model::new(view.state, &account, start));
        model.pending.push(upgrade::envelope(now));
        Ok(Self {
            findings: Rc::clone(&simulation.findings),
            simulation,
            variables: VARIABLES.map(|name| variable_id(&admin, &format!("app/{name}"))),
            admin,
            model: RefCell::new(model),
            ready_at,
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

    /// A member and its wall clock, if it is running and has applied the setup.
    pub(super) fn member(&self, at: usize) -> Option<(RunningNode, Timestamp)> {
        self.simulation
            .running(at)
            .filter(|(node, _)| node.state.applied_index() >= self.ready_at.0)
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

pub(super) fn envelope(
    admin: &RoleId,
    node: &RunningNode,
    body: Command,
    at: Timestamp,
    rng: &mut Rng,
) -> Envelope {
    let is_maintenance = matches!(
        body,
        Command::CreateAccount { .. }
            | Command::ForgetHistory { .. }
            | Command::Journal(JournalCommand::Expire { .. })
    );
    let request_id = RequestId(rng.bytes());
    if is_maintenance {
        Envelope { request_id, actor: Actor::Node, at, client_ip: String::new(), body }
    } else {
        request_of(admin, node, body, request_id, at)
    }
}

pub(super) fn api_key(rng: &mut Rng) -> NewApiKey {
    NewApiKey { sealed: Sealed(rng.bytes::<8>().to_vec()), digest: Digest(rng.bytes()) }
}
