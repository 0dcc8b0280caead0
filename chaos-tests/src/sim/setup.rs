//! Creates a cluster without faults: members, an account, secrets.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use conclave_domain::model::command::{Actor, Command, Envelope, LoadMode, codec as command_codec};
use conclave_domain::model::outcome;
use conclave_domain::model::records::{
    ClusterMember, Digest, JoinToken, MemberRole, NewApiKey, RequestId, Sealed, SigningKey,
};
use conclave_domain::types::id::{AccountName, Id, ResourceKind, RoleId};
use conclave_domain::types::time::Timestamp;
use conclave_raft::{ChangeError, NodeRole, RaftHandle};
use tokio::time::{Instant, sleep};

use super::bug::Bug;
use super::client::{SimulationState, request_of};
use super::final_state::HEAL_TIMEOUT;
use super::levels::FaultLevels;
use super::load::Load;
use super::machine::Machine;
use super::network::SimNetwork;
use super::trace::Trace;
use super::upgrade;
use super::workload::Workload;
use crate::history::History;
use crate::rng::Rng;

/// Pause between two tries of a membership change.
const CHANGE_RETRY_DELAY: Duration = Duration::from_millis(20);

/// Creates a cluster without sites.
pub(super) async fn create_cluster(
    workload: Workload,
    level: u32,
    rng: &Rng,
    bug: Option<Bug>,
    network: &SimNetwork,
    trace: Trace,
) -> Result<Rc<SimulationState>, String> {
    let mut shape = rng.fork("shape");
    let voters: u64 = if workload == Workload::Secrets && shape.chance(300) { 5 } else { 3 };
    // Only a follower can have this bug.
    let followers = u64::from(shape.chance(400) || bug == Some(Bug::AnswerBeforeCaughtUp));
    let mut machines: Vec<Machine> = (1..=voters + followers)
        .map(|id| {
            let role = if id <= voters { NodeRole::Voter } else { NodeRole::Follower };
            Machine::new(id, role, shape.next_u64(), voters, bug)
        })
        .collect();
    if let Some((founder, others)) = machines.split_first_mut() {
        for machine in others {
            machine.set_founder(founder);
        }
    }
    for machine in &mut machines {
        machine.skew_ms = i64::try_from(shape.below(10_000_000)).unwrap_or(0) - 5_000_000;
        machine.start(network).await?;
    }
    let first = initialize(&machines[0], level, &mut shape).await?;
    for machine in &machines[1..] {
        add_member(&first, machine, machine.role == NodeRole::Voter).await?;
    }
    create_secrets(workload, machines, rng, trace).await
}

/// Makes a running machine the leader of a new cluster at this feature level.
pub(super) async fn initialize(
    machine: &Machine,
    level: u32,
    rng: &mut Rng,
) -> Result<RaftHandle, String> {
    let first = machine.running.clone().ok_or("a machine is down")?.handle;
    first.initialize(machine.info()).await.map_err(|error| error.to_string())?;
    let leads = |leader| leader == Some(machine.id);
    first.wait_leader(HEAL_TIMEOUT, leads).await.map_err(|error| error.to_string())?;
    commit(&first, Command::RaiseLevel { level }, rng).await?;
    Ok(first)
}

pub(super) async fn add_member(
    leader: &RaftHandle,
    machine: &Machine,
    votes: bool,
) -> Result<(), String> {
    retry_change(async || leader.add_follower(machine.id, machine.info()).await)
        .await
        .map_err(|error| format!("adding {}: {error}", machine.id))?;
    if votes {
        retry_change(async || leader.promote(machine.id, HEAL_TIMEOUT).await)
            .await
            .map_err(|error| format!("promoting {}: {error}", machine.id))?;
    }
    Ok(())
}

pub(super) fn member(role: MemberRole, rng: &mut Rng) -> ClusterMember {
    let name = format!("n{:x}", rng.next_u64());
    ClusterMember {
        name,
        role,
        node_key: rng.bytes(),
        peer_address: String::new(),
        api_url: String::new(),
    }
}

/// Admits a member, and returns its node ID.
pub(super) async fn admit(
    leader: &RaftHandle,
    role: NodeRole,
    site: Option<String>,
    rng: &mut Rng,
) -> Result<u64, String> {
    let role = if role == NodeRole::Voter { MemberRole::Voter } else { MemberRole::Follower };
    let (member, digest) = (member(role, rng), Digest(rng.bytes()));
    let token = JoinToken {
        name: member.name.clone(),
        role,
        expires_at: Timestamp(1_000),
        cidr: Vec::new(),
    };
    let issue = match site {
        Some(site) => Command::IssueSiteJoinToken { digest, token, site },
        None => Command::IssueJoinToken { digest, token },
    };
    commit(leader, issue, rng).await?;
    commit(leader, Command::AdmitMember { token: Some(digest), member }, rng).await
}

/// Encodes a command whose actor is a node.
pub(super) fn node_command(body: Command, rng: &mut Rng) -> Vec<u8> {
    command_codec::encode(&Envelope {
        request_id: RequestId(rng.bytes()),
        actor: Actor::Node,
        at: Timestamp(1),
        client_ip: String::new(),
        body,
    })
}

/// Commits a command whose actor is a node, and returns its index.
pub(super) async fn commit(node: &RaftHandle, body: Command, rng: &mut Rng) -> Result<u64, String> {
    let committed =
        node.propose(node_command(body, rng)).await.map_err(|error| error.to_string())?;
    match outcome::codec::decode(&committed.reply) {
        Ok(Ok(_)) => Ok(committed.index),
        Ok(Err(rejection)) => Err(rejection.to_string()),
        Err(error) => Err(error.to_string()),
    }
}

/// Creates the account and its secrets, and schedules the upgrade of an older cluster. The first machine must be the leader.
pub(super) async fn create_secrets(
    workload: Workload,
    mut machines: Vec<Machine>,
    rng: &Rng,
    trace: Trace,
) -> Result<Rc<SimulationState>, String> {
    let first = machines[0].running.clone().ok_or("a machine is down")?;
    let admin = admin().ok_or("invalid id of the administrator")?;
    let mut keys = rng.fork("keys");
    let secrets: Vec<(Arc<str>, usize)> = (0..workload.secret_count())
        .map(|number| (format!("s{number}").as_str().into(), 0))
        .collect();
    let signing_key = SigningKey { id: "k".to_owned(), public: vec![1], private: Sealed(vec![2]) };
    let admin_key = || NewApiKey { sealed: Sealed(vec![3]), digest: Digest([4; 32]) };
    let account = admin.account().clone();
    let create = Command::CreateAccount { account, signing_key, admin_key: admin_key() };
    commit(&first.handle, create, &mut keys).await?;
    let lines: Vec<_> = secrets.iter().map(|(name, _)| format!("- !variable {name}\n")).collect();
    let load = Load { policy: "root", mode: LoadMode::Append, text: lines.concat() };
    let load = first.state.read(|view| load.plan(view.state, &admin, admin_key))?;
    let load = request_of(&admin, &first, load, RequestId([7; 16]), Timestamp(2));
    let loaded = first.handle.propose(command_codec::encode(&load)).await;
    let loaded = loaded.map_err(|error| error.to_string())?.reply;
    if let Ok(Err(rejection)) = outcome::codec::decode(&loaded) {
        return Err(rejection.to_string());
    }
    let recording = Rc::default();
    for machine in &mut machines {
        machine.record_into(&recording);
    }
    let simulation = Rc::new(SimulationState {
        workload,
        machines: RefCell::new(machines),
        history: RefCell::new(History::default()),
        secrets: RefCell::new(secrets),
        acknowledged: RefCell::default(),
        admin,
        start: Instant::now(),
        trace,
        findings: Rc::default(),
        recording,
        fault_levels: FaultLevels::default(),
        accepted: RefCell::default(),
    });
    upgrade::schedule(&simulation, rng.fork("upgrade"));
    Ok(simulation)
}

/// Changes the membership, with retries while an earlier change is in progress.
pub(super) async fn retry_change(
    change: impl AsyncFn() -> Result<u64, ChangeError>,
) -> Result<(), ChangeError> {
    let deadline = Instant::now() + HEAL_TIMEOUT;
    loop {
        match change().await {
            Ok(_) | Err(ChangeError::AlreadyAMember(_)) => return Ok(()),
            Err(ChangeError::InProgress | ChangeError::NotCaughtUp { .. })
                if Instant::now() < deadline =>
            {
                sleep(CHANGE_RETRY_DELAY).await;
            }
            Err(error) => return Err(error),
        }
    }
}

fn admin() -> Option<RoleId> {
    Id::new(AccountName::new("sim").ok()?, ResourceKind::User, "admin").ok()
}
