//! Finds the current members after a long outage: a node asks the known voters for their member
//! list, and if none of them answers, every address at which there has ever been a voter.
//!
//! A node that answers there must have a voter's certificate and prove its node key. Its list is
//! accepted if it is newer, lists that key as a voter's, and contains this node. So an attacker
//! with a stolen voter certificate and its private key can mislead an isolated node, as well as a
//! joining one: replace the certificates in that case.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::Instant;

use crate::engine::clock::to_real_time;
use crate::node::RaftNode;
use crate::transport::members::MemberList;
use crate::transport::{Priority, UnverifiedIdentity};
use crate::wire::latest::{Request, Response};

/// Minimum interval between requests for member lists.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// Timeout of a request to a known address.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// Asks the known voters for their member list when a peer was refused or there is no leader, and
/// later all known addresses.
pub(crate) async fn run(node: Weak<RaftNode>) {
    let (mut lost_since, mut searches) = (None, 0_u32);
    loop {
        let Some(strong) = node.upgrade() else { return };
        let members = Arc::clone(&strong.members);
        let quiet = to_real_time(strong.config.election_max * 10);
        drop(strong);
        let is_doubted = tokio::time::timeout(quiet, members.wait_maybe_outdated()).await.is_ok();
        let Some(strong) = node.upgrade() else { return };
        let is_lost = strong.leader().is_none() || strong.is_stale(quiet);
        if is_doubted || is_lost {
            strong.ask_known_voters().await;
        }
        if !is_lost {
            (lost_since, searches) = (None, 0);
        } else if lost_since.get_or_insert_with(Instant::now).elapsed()
            >= strong.config.search_after
        {
            searches += 1;
            // Log this less and less often: voters may be down for days.
            if searches.is_power_of_two() {
                let node = strong.config.node_id;
                tracing::warn!(node, "no leader is known; querying all known voter addresses");
            }
            strong.ask_known_addresses().await;
            lost_since = None;
        }
        drop(strong);
        tokio::time::sleep(ASK_EVERY).await;
    }
}

impl RaftNode {
    /// Asks the known voters for their list, in case this node's own is outdated.
    async fn ask_known_voters(&self) {
        for id in self.other_voters() {
            let Ok(peer) = self.peer(id) else { continue };
            let answer = self.call_peer(&peer, Priority::Low, &Request::Members, ASK_EVERY).await;
            if let Ok(Response::Members { log_index, members }) = answer {
                self.members.set_from_peer(MemberList::from_peer(log_index, members));
            }
        }
    }

    /// Asks all addresses of current and former voters for the member list.
    async fn ask_known_addresses(&self) {
        let addresses = self.members.addresses();
        let mut calls: FuturesUnordered<_> = addresses
            .iter()
            .map(|at| self.transport.call_address(at, Request::Members.encode(), ANSWER_MAX))
            .collect();
        while let Some(answers) = calls.next().await {
            for (answer, who) in answers {
                self.accept_found_list(answer, &who);
            }
        }
    }

    pub(crate) async fn find_voters(&self, addresses: &[String], within: Duration) {
        let ask = |at| async move {
            (at, self.transport.call_address(at, Request::Members.encode(), within).await)
        };
        let mut calls: FuturesUnordered<_> =
            addresses.iter().map(String::as_str).map(ask).collect();
        while let Some((address, answers)) = calls.next().await {
            for (answer, who) in answers {
                self.accept_found_list(answer, &who);
                let list = self.members.list();
                if let Some(found) = list
                    .members
                    .values()
                    .find(|member| who.matches_node(member.id, member.info.node_key))
                {
                    self.members.locate(found.id, address);
                }
            }
        }
    }

    fn accept_found_list(&self, answer: Bytes, who: &UnverifiedIdentity) {
        let me = self.config.node_id;
        let list = match Response::decode(answer) {
            Ok(Response::Members { log_index, members }) => {
                MemberList::from_peer(log_index, members)
            }
            Ok(Response::Refused { text, .. }) => {
                tracing::warn!(node = me, %text, "a voter refused to send its member list");
                return;
            }
            Ok(_) | Err(_) => return,
        };
        let mut voters = list.members.values().filter(|member| member.voter);
        let answerer = voters.find(|voter| who.matches_node(voter.id, voter.info.node_key));
        let listed = list.members.get(&me).map(|member| member.info.node_key);
        if answerer.is_none() || listed != self.members.node_key(me) {
            tracing::warn!(
                node = me,
                "ignored a member list that omits this node or does not list its sender as a \
                 voter"
            );
        } else if list.log_index > self.members.list().log_index {
            let by = answerer.map(|voter| voter.id);
            tracing::info!(node = me, by, index = list.log_index, "members.found");
            self.members.set_from_peer(list);
        }
    }

    /// Whether this node's state has not been up to date for that long.
    fn is_stale(&self, quiet: Duration) -> bool {
        !self.is_leader() && self.staleness.age().is_none_or(|age| age > quiet)
    }
}
