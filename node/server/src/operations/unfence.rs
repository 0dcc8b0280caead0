//! Carries out `cluster unfence`, which lifts the fence of a recovery that was a mistake.

use conclave_common::exit::{Context, Exit, Failure};
use conclave_operations::LiftFence;
use conclave_operations::results::LiftedFence;

use super::call::{Call, Outcome, Perform};

impl Perform for LiftFence {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let raft = &node.core.raft;
        let (list, reports) = (raft.members(), raft.survey_members().await);
        let names = |selects: &dyn Fn(u64) -> bool| -> Vec<String> {
            let selected = list.members.values().filter(|member| selects(member.id));
            selected.map(|member| member.info.name.clone()).collect()
        };
        let successors: Vec<&String> =
            reports.values().filter_map(|report| report.retired_by.as_ref()).collect();
        let confirmed = successors.iter().find(|id| self.confirm.as_ref() == Some(**id));
        let Some(&successor) = confirmed.or(successors.first()) else {
            let text = "nothing was changed: no member that responds is fenced by a recovery";
            return Err(Failure::new(Exit::Refused, text));
        };
        call.note("recovered-cluster", successor);
        // After a real recovery, the survivor can never respond as a member of this cluster again.
        let missing = names(&|id| !reports.contains_key(&id));
        if !missing.is_empty() && !self.force {
            let text = format!(
                "nothing was changed: these members do not respond, so one of them may have become \
                 cluster {successor}: {}. If that cluster is in use, this one must stay fenced. \
                 Otherwise, start the members and run this command on a voter, or add --force",
                missing.join(", ")
            );
            return Err(Failure::new(Exit::Refused, text));
        }
        if confirmed.is_none() {
            let text = format!(
                "nothing was changed: this cluster was fenced by the recovered cluster {successor}. \
                 If clients have used that cluster, lifting the fence brings back outdated secrets \
                 and revoked credentials. Otherwise, stop it and add --confirm {successor}"
            );
            return Err(Failure::new(Exit::Usage, text));
        }
        call.describe(format!("lifted the fence of the recovered cluster {successor}"));
        let unconfirmed =
            raft.lift_fence(successor).await.context(Exit::Unavailable, "cannot lift the fence")?;
        let unconfirmed = names(&|id| unconfirmed.contains(&id));
        Ok(LiftedFence { recovered_cluster: successor.clone(), unconfirmed })
    }
}
