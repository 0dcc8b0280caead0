//! Responds to the calls that cross the fence between timelines.

use super::messages::{Call, PromoteError};
use crate::node::RaftNode;
use crate::timeline::codec;
use crate::transport::{PeerIdentity, PeerKind};
use crate::wire::latest::{Refusal, Response};

impl RaftNode {
    /// Any member gets a report, but only a voter can change this node's timeline.
    pub(crate) async fn handle_timeline_call(&self, from: PeerIdentity, body: &[u8]) -> Response {
        let voter = match from.who {
            PeerKind::Member(id)
                if !from.follower_certificate && self.members.list().may_vote(id) =>
            {
                Some(id)
            }
            PeerKind::Member(_) | PeerKind::Joiner(_) => None,
        };
        let reply = match (codec::decode(body), voter) {
            (Err(error), _) => return Response::refused(Refusal::Failed, &error.to_string()),
            (Ok(Call::Exchange(report)), Some(voter)) => {
                self.learn(voter, &report).await;
                Ok(self.report())
            }
            (Ok(Call::Exchange(_)), None) => Ok(self.report()),
            (Ok(Call::Promote { random, command }), Some(_)) => {
                self.stand_for_promotion(random, command).await
            }
            (Ok(Call::Agree(proposal)), Some(candidate)) => self.agree(proposal, candidate).await,
            (Ok(Call::Lift(successor)), Some(_)) => self.lift_fence(&successor).await,
            (Ok(_), None) => Err(PromoteError::NoSite),
        };
        Response::Service { body: codec::encode(&reply).into() }
    }
}
