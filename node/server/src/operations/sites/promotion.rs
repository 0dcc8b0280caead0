//! Promotes this node's site after the loss of the other one. The protocol is in [`conclave_raft::sites`].

use std::cmp::Ordering;
use std::time::Duration;

use conclave_common::clock::{SystemClock, format_time};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::command::{Actor, Command, Envelope, codec};
use conclave_domain::model::records::RequestId;
use conclave_domain::model::site::SiteCommand;
use conclave_domain::types::time::Clock;
use conclave_operations::results::Done;
use conclave_operations::{AwaitPromotion, Description, PlanPromotion, PromoteSite};
use conclave_raft::sites::{PromoteError, PromotionPlan};
use tokio::time::{Instant, sleep};

use super::changes::POLL_INTERVAL;
use super::survey::{current_sites, member_name};
use crate::admin::sites::{COMPLETION_DEADLINE, SitePromotion};
use crate::operations::call::{Call, Outcome, Perform};
use crate::running_node::RunningNode;

impl Perform for PlanPromotion {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let (_, plan) = plan(node).await.inspect_err(|_| {
            // The command ends here, and an attempt to promote is worth a record.
            let (name, subject) = (&node.identity.name, Vec::new());
            let action = format!("tried to promote the site of {name}");
            call.audit_as(
                Description { operation: "promote-site", action, subject }.with("name", name),
            );
        })?;
        Ok(plan)
    }
}

impl Perform for PromoteSite {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let confirmed = &self.plan;
        // The operator may have taken a long time to confirm.
        let (candidate, plan) = plan(node).await?;
        if (&plan.cluster_id, &plan.site) != (&confirmed.cluster_id, &confirmed.site)
            || plan.kept_index < confirmed.kept_index
            || (confirmed.lease_enforced && !plan.lease_enforced)
        {
            let message = "the state of the site has changed since the summary was displayed; run \
                       `conclave cluster site promote` again to review it";
            return Err(Failure::new(Exit::Refused, message));
        }
        let mut random = [0; 16];
        aws_lc_rs::rand::fill(&mut random).context(Exit::Fault, "randomness")?;
        let command =
            Command::Sites(SiteCommand::Promote { site: plan.site.clone(), timeline: random });
        // There is no leader to propose it to: the new leader starts its timeline with it.
        let (request_id, at) = (RequestId(random), node.core.control.now());
        let envelope = Envelope {
            request_id,
            actor: Actor::Node,
            at,
            client_ip: String::new(),
            body: command,
        };
        let command = codec::encode(&envelope);
        let timeline = node.core.raft.promote_site(candidate, random, command).await;
        let timeline = timeline.map_err(|error| explain(node, &error))?;
        let kept_index = timeline.kept_index().unwrap_or(plan.kept_index);
        call.describe(format!(
            "promoted site {}, keeping all writes up to index {kept_index}",
            plan.site
        ));
        call.note("index", kept_index.to_string());
        Ok(SitePromotion { kept_index, timeline: Some(timeline.id.number), ..plan })
    }
}

impl Perform for AwaitPromotion {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let raft = &node.core.raft;
        let lease = Duration::from_secs(current_sites(node)?.lease_s.into());
        let deadline = Instant::now() + lease + COMPLETION_DEADLINE;
        while Instant::now() < deadline {
            if let Some(voter) = raft.timeline_conflict() {
                let message = format!(
                    "the site was promoted, but writes are suspended because {} is in a conflicting \
                 timeline; stop the nodes of the site whose data you want to discard",
                    member_name(node, voter)
                );
                return Err(Failure::new(Exit::Failed, message));
            }
            // A barrier succeeds only after the leader has committed an entry of its own.
            if raft.read_barrier().await.is_ok() && !raft.is_passive() {
                // Concurrent promotions can each win their election, but only the highest number gets a leader.
                let number = raft.timeline_report().timeline.id.number;
                match self.timeline.map_or(Ordering::Equal, |own| own.cmp(&number)) {
                    Ordering::Equal => return Ok(Done {}),
                    Ordering::Less => return Err(superseded(call, number)),
                    Ordering::Greater => {}
                }
            }
            sleep(POLL_INTERVAL).await;
        }
        let message = "the promotion has not completed yet, and continues in the background; check \
                   `conclave cluster site status`, and start any voter of this site that is unreachable";
        Err(Failure::new(Exit::Unavailable, message))
    }
}

/// The audit trail already has a record of this promotion, which needs a correction.
fn superseded(call: &mut Call<'_>, number: u64) -> Failure {
    let action = "tried to complete a promotion that another one has superseded".to_owned();
    call.audit_as(Description { operation: "promote-site", action, subject: Vec::new() });
    let message = format!(
        "a concurrent promotion has superseded this one, and has activated the site in timeline \
         {number}; check `conclave cluster site status`, and use the index that the other command printed"
    );
    Failure::new(Exit::Refused, message)
}

/// The candidate, and what its promotion would keep.
async fn plan(node: &RunningNode) -> Result<(u64, SitePromotion), Failure> {
    if let Some(successor) = node.core.raft.timeline_report().retired_by {
        let message = format!(
            "this cluster was replaced by the recovered cluster {successor}; empty this node's \
             data directory, and join that cluster with a new seed"
        );
        return Err(Failure::new(Exit::Refused, message));
    }
    // Taken first, because unreachable voters delay the plan long after the candidate has reported.
    let asked_at = SystemClock.now();
    let plan = node.core.raft.plan_promotion().await;
    let PromotionPlan { site, candidate, report } = plan.map_err(|error| explain(node, &error))?;
    let lease_s = u64::from(current_sites(node)?.lease_s);
    let promotion = SitePromotion {
        cluster_id: node.identity.cluster_id.clone(),
        site,
        source: member_name(node, candidate),
        kept_index: report.applied,
        kept_until: report.staleness.map(|age| format_time(asked_at.before(age))),
        lease_enforced: report.lease.is_some(),
        lease_wait_s: lease_s.saturating_sub(report.leaderless_for.as_secs()),
        timeline: None,
    };
    Ok((candidate, promotion))
}

fn is_active(node: &RunningNode) -> bool {
    !node.core.raft.is_passive() && node.core.raft.status().reachable_leader().is_some()
}

/// [`Exit::Refused`] tells scripts that nothing has changed.
fn explain(node: &RunningNode, error: &PromoteError) -> Failure {
    let message = match error {
        PromoteError::NoSite => format!(
            "{} is not a voter of a site; run this command on a voter of the surviving site, or \
             use `conclave cluster recover` if there is none",
            node.identity.name
        ),
        PromoteError::NoMajority { .. } => format!(
            "{error}; make sure that the other voters ({}) are running and unsealed, or use \
             `conclave cluster recover` if they are permanently lost",
            neighbors(node).join(", ")
        ),
        PromoteError::RecentLeader { .. } if is_active(node) => {
            "this node's site is already active and has a leader, so it needs no promotion"
                .to_owned()
        }
        PromoteError::RecentLeader { node: voter, leaderless_for } => format!(
            "the cluster may still have a leader: {} was in contact with one, or was started, {} s \
             ago; use `conclave cluster site switch` if the active site is running, or try again in 10 \
             seconds",
            member_name(node, *voter),
            leaderless_for.as_secs()
        ),
        PromoteError::InProgress(voter) => format!(
            "{} is taking part in another promotion; check `conclave cluster site status`, and try again \
             if no leader is elected",
            member_name(node, *voter)
        ),
        PromoteError::Interrupted => {
            let message = "the promotion was interrupted, and may still complete; check `conclave \
                           cluster site status`, and try again if no leader is elected";
            return Failure::new(Exit::Unavailable, message);
        }
    };
    Failure::new(Exit::Refused, message)
}

/// The names of the other voters of this node's site.
fn neighbors(node: &RunningNode) -> Vec<String> {
    let me = node.identity.node_id;
    let voters =
        node.core.state.sites().and_then(|sites| Some(sites.voters_of(sites.site_of(me)?)));
    voters.into_iter().flatten().filter(|id| *id != me).map(|id| member_name(node, id)).collect()
}
