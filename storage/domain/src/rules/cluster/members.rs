//! Decides which nodes join and leave the cluster.

use std::net::IpAddr;

use super::sites;
use crate::access::rbac::seed_service_resource;
use crate::model::command::Actor;
use crate::model::event::Event;
use crate::model::feature_level;
use crate::model::outcome::reason::Reason;
use crate::model::outcome::{Outcome, Rejection, reason};
use crate::model::records::{ClusterMember, Digest, FIRST_NODE_ID, JoinToken, MemberRole};
use crate::rules::context::{Decision, DecisionContext, already_exists, single_event};

/// Most address ranges in one join token.
pub const JOIN_TOKEN_CIDRS_MAX: usize = 32;

impl DecisionContext<'_> {
    /// The operator may issue any join token. A role may issue tokens for followers if it has
    /// `execute` on its account's seed service.
    pub(crate) fn issue_join_token(
        &self,
        digest: Digest,
        token: &JoinToken,
        site: Option<&str>,
    ) -> Decision {
        match self.actor {
            Actor::Role(role)
                if self.state.feature_level() >= feature_level::SEED_SERVICE_JOIN_TOKENS =>
            {
                self.authorize("execute", &seed_service_resource(role.account()))?;
                if token.role != MemberRole::Follower {
                    return Err(Rejection::Invalid(reason::followers_only()));
                }
            }
            Actor::Role(_) | Actor::Node => self.require_node("issue a join token")?,
        }
        if self.state.join_token(&digest).is_some() {
            return Err(already_exists("join token", "with the same digest"));
        }
        if token.expires_at <= self.at {
            return Err(Rejection::Invalid(reason::join_token_expired_at_once()));
        }
        if token.cidr.len() > JOIN_TOKEN_CIDRS_MAX {
            let found = token.cidr.len();
            let reason = reason::too_many_ranges(found, JOIN_TOKEN_CIDRS_MAX);
            return Err(Rejection::Invalid(reason));
        }
        self.require_unused_member_name(&token.name)?;
        let mut events = vec![Event::JoinTokenIssued { digest, token: token.clone() }];
        events.extend(sites::add_seed(self.state, self.at, (digest, token), site)?);
        Ok((events, Outcome::Done))
    }

    pub(crate) fn admit_member(
        &self,
        token: Option<Digest>,
        client_ip: &str,
        member: &ClusterMember,
    ) -> Decision {
        self.require_node("admit a member")?;
        // The node retries because the reply was lost: return the same id again.
        let present = self.state.cluster_members().iter().find(|(_, present)| *present == member);
        if let Some((node, _)) = present
            && token.is_some()
        {
            return Ok((Vec::new(), Outcome::MemberAdmitted { node: *node }));
        }
        match token {
            Some(digest) => self.check_join_token(digest, client_ip, member)?,
            None if self.state.cluster_members().is_empty() => {}
            None => {
                return Err(join_token_refused(reason::join_token_required()));
            }
        }
        self.require_unused_member_name(&member.name)?;
        let mut present = self.state.cluster_members().values();
        if present.any(|present| present.node_key == member.node_key) {
            return Err(already_exists("member", "with the same node key"));
        }
        // The first node needs an id before there is a log, so it is fixed.
        let node = if token.is_none() { FIRST_NODE_ID } else { self.index.0 };
        if self.state.cluster_members().contains_key(&node) {
            return Err(already_exists("member", node));
        }
        let mut events = vec![Event::MemberAdmitted { node, member: member.clone(), token }];
        events.extend(sites::add_member(self.state, node, member.role, token)?);
        Ok((events, Outcome::MemberAdmitted { node }))
    }

    fn check_join_token(
        &self,
        digest: Digest,
        client_ip: &str,
        member: &ClusterMember,
    ) -> Result<(), Rejection> {
        let Some(token) = self.state.join_token(&digest) else {
            return Err(join_token_refused(reason::join_token_unknown()));
        };
        if token.expires_at <= self.at {
            return Err(join_token_refused(reason::join_token_expired()));
        }
        if token.name != member.name {
            return Err(join_token_refused(reason::join_token_for_node(&token.name)));
        }
        if token.role != member.role {
            return Err(join_token_refused(match token.role {
                MemberRole::Voter => reason::join_token_for_voter(),
                MemberRole::Follower => reason::join_token_for_follower(),
            }));
        }
        let client = client_ip.parse::<IpAddr>();
        let from_there =
            || client.is_ok_and(|client| token.cidr.iter().any(|range| range.contains(&client)));
        if !token.cidr.is_empty() && !from_there() {
            let ranges: Vec<String> = token.cidr.iter().map(ToString::to_string).collect();
            let from = if client_ip.is_empty() { "an unknown address" } else { client_ip };
            return Err(join_token_refused(reason::join_token_for_ranges(ranges.join(", "), from)));
        }
        Ok(())
    }

    fn require_unused_member_name(&self, name: &str) -> Result<(), Rejection> {
        if name.is_empty() {
            return Err(Rejection::Invalid(reason::member_without_name()));
        }
        let mut present = self.state.cluster_members().values();
        let is_taken = present.any(|present| present.name == name);
        if is_taken { Err(already_exists("member", name)) } else { Ok(()) }
    }

    pub(crate) fn remove_member_node(&self, node: u64) -> Decision {
        self.require_node("remove a member")?;
        let members = self.state.cluster_members();
        let Some(member) = members.get(&node) else {
            return Err(Rejection::Invalid(reason::unknown_node(node)));
        };
        let voters = members.values().filter(|member| member.role == MemberRole::Voter).count();
        if member.role == MemberRole::Voter && voters == 1 {
            let reason = reason::last_voter(node);
            return Err(Rejection::Invalid(reason));
        }
        let mut events = vec![Event::MemberRemoved { node }];
        events.extend(sites::remove_member(self.state, node)?);
        Ok((events, Outcome::Done))
    }

    pub(crate) fn refound_cluster(&self, node: u64, member: &ClusterMember) -> Decision {
        self.require_node("found the cluster anew")?;
        if member.name.is_empty() {
            return Err(Rejection::Invalid(reason::member_without_name()));
        }
        if member.role != MemberRole::Voter {
            let reason = reason::follower_alone(&member.name);
            return Err(Rejection::Invalid(reason));
        }
        single_event(Event::ClusterRefounded { node, member: member.clone() })
    }
}

fn join_token_refused(why: Reason) -> Rejection {
    Rejection::JoinTokenRefused(why)
}
