//! Changes the sites through the leader, unless the change would stop writes.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Exit, Failure};
use conclave_domain::model::command::Command;
use conclave_domain::model::site::{SiteCommand, Sites};
use conclave_operations::results::Done;
use conclave_operations::{NameSite, SetSiteLease, SwitchSite};
use futures::future::join_all;
use tokio::time::{Instant, sleep};

use super::survey::{current_sites, member_name, voters_in_sync};
use crate::admin::sites::COMPLETION_DEADLINE;
use crate::operations::call::{Call, Outcome, Perform};
use crate::running_node::RunningNode;
use crate::running_node::member::Member as _;
use crate::running_node::peer_client::fetch_status;

/// A failed check is repeated for this long, so that an election or a brief lag causes no refusal.
const PATIENCE: Duration = Duration::from_secs(3);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);
const STATUS_DEADLINE: Duration = Duration::from_secs(2);

impl Perform for NameSite {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        commit(call, SiteCommand::Name(self.name)).await
    }
}

impl Perform for SwitchSite {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let site = &*self.site;
        let sites = confirmed_sites(node).await?;
        if sites.active != site {
            patiently(|| check_healthy(node, &sites, site)).await?;
            commit(call, SiteCommand::Switch(site.to_owned())).await?;
        }
        let (raft, deadline) = (&node.core.raft, Instant::now() + COMPLETION_DEADLINE);
        while Instant::now() < deadline {
            if raft.read_barrier().await.is_ok() {
                let sites = current_sites(node)?;
                if sites.active != site {
                    let message = format!(
                        "the switch to site {site} was canceled because site {} was activated in the \
                     meantime; check `conclave cluster site status`",
                        sites.active
                    );
                    return Err(Failure::new(Exit::Refused, message));
                }
                if !raft.is_switching_sites() {
                    return Ok(Done {});
                }
            }
            sleep(POLL_INTERVAL).await;
        }
        let message = format!(
            "the switch to site {site} has not completed yet, and continues in the background; \
         check `conclave cluster site status` for unreachable voters"
        );
        Err(Failure::new(Exit::Unavailable, message))
    }
}

impl Perform for SetSiteLease {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let seconds = self.seconds;
        let sites = confirmed_sites(node).await?;
        if seconds > 0 {
            patiently(|| check_lease_can_hold(node, &sites)).await?;
        }
        commit(call, SiteCommand::SetLease(seconds)).await
    }
}

/// Refuses to remove a working voter that a switch or the site lease depends on.
pub(in crate::operations) async fn check_removal(
    node: &RunningNode,
    id: u64,
) -> Result<(), Failure> {
    let is_switching = node.core.raft.is_switching_sites();
    let sites = node.core.state.sites().filter(|sites| is_switching || sites.lease().is_some());
    let Some(mut remaining) = sites.map(Arc::unwrap_or_clone) else { return Ok(()) };
    let Some(site) = remaining.voters.remove(&id) else { return Ok(()) };
    let (name, in_sync) = (member_name(node, id), voters_in_sync(node).await);
    // The lease is suspended when a site loses its last voter.
    let keeps_lease = remaining.voters_of(&site).is_empty()
        || remaining.has_majority(&site, |voter| in_sync.contains(&voter));
    if !in_sync.contains(&id) || (keeps_lease && !is_switching) {
        return Ok(());
    }
    let message = if is_switching {
        format!("{name} cannot be removed during a site switch; wait until the switch is complete")
    } else {
        format!(
            "removing {name} would suspend writes, because the site lease requires a majority of \
             site {site} to be in sync; remove its unreachable voters first, or run `conclave cluster site \
             lease 0`"
        )
    };
    Err(Failure::new(Exit::Refused, message))
}

async fn commit(call: &mut Call<'_>, command: SiteCommand) -> Result<Done, Failure> {
    call.commit(Command::Sites(command)).await?;
    Ok(Done {})
}

async fn confirmed_sites(node: &RunningNode) -> Result<Arc<Sites>, Failure> {
    node.core.control.refuse_if_leaderless()?;
    let barrier = patiently(|| node.core.raft.read_barrier()).await;
    let sites = current_sites(node)?;
    let message = "this node is not in sync with a leader; check `conclave cluster site status`, and run \
                   `conclave cluster site promote` if the active site is lost";
    barrier.map(|_| sites).map_err(|_| Failure::new(Exit::Unavailable, message))
}

async fn check_healthy(node: &RunningNode, sites: &Sites, site: &str) -> Result<(), Failure> {
    let in_sync = &voters_in_sync(node).await;
    let checks = sites.voters_of(site).into_iter().map(|id| async move {
        let problem = if in_sync.contains(&id) {
            health_problem(node, id).await?
        } else {
            "unreachable or not in sync".to_owned()
        };
        Some(format!("{}: {problem}", member_name(node, id)))
    });
    let problems: Vec<String> = join_all(checks).await.into_iter().flatten().collect();
    if problems.is_empty() {
        return Ok(());
    }
    let message = format!(
        "cannot switch to site {site} because it has unhealthy voters ({}); repair or remove \
         them, and try again",
        problems.join(", ")
    );
    Err(Failure::new(Exit::Refused, message))
}

async fn health_problem(node: &RunningNode, id: u64) -> Option<String> {
    let status = if id == node.identity.node_id {
        node.core.peer_service.own_status().ok()
    } else {
        fetch_status(&node.core.raft, id, &node.cluster_disk_space(), STATUS_DEADLINE).await.ok()
    };
    let Some(status) = status else { return Some("not serving requests".to_owned()) };
    let low_disk = status.disk.filter(|disk| disk.is_low).map(|_| "low on disk space".to_owned());
    status.unhealthy_reason.or(low_disk)
}

async fn check_lease_can_hold(node: &RunningNode, sites: &Sites) -> Result<(), Failure> {
    let in_sync = voters_in_sync(node).await;
    let lagging = sites
        .names()
        .into_iter()
        .find(|site| !sites.has_majority(site, |id| in_sync.contains(&id)));
    let Some(site) = lagging else { return Ok(()) };
    let names: Vec<_> =
        sites.voters_of(site).difference(&in_sync).map(|id| member_name(node, *id)).collect();
    let message = format!(
        "the site lease would suspend writes, because too many voters of site {site} are \
         unreachable or not in sync ({}); repair them, and try again",
        names.join(", ")
    );
    Err(Failure::new(Exit::Refused, message))
}

async fn patiently<T, E, F>(check: impl Fn() -> F) -> Result<T, E>
where
    F: Future<Output = Result<T, E>>,
{
    let deadline = Instant::now() + PATIENCE;
    loop {
        let result = check().await;
        if result.is_ok() || Instant::now() >= deadline {
            return result;
        }
        sleep(POLL_INTERVAL).await;
    }
}
