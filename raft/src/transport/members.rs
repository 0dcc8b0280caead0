//! The member list of the cluster, as far as this node knows it. Every connection is checked against it.
//!
//! Normally it is the membership in this node's own log. There are two exceptions for nodes whose
//! log is behind: until the log contains this node, the list from the join response is used; and a
//! newer list from a known voter replaces the own one. Otherwise a node that was down while the
//! others were replaced would refuse its new leader.
//!
//! If all voters were replaced, no known voter is left. So this node keeps the addresses of all
//! former voters and of unknown callers, to ask there.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::engine::types::EngineStoredMembership;
use crate::wire::node_info::{KnownMember, NodeRole};

/// Maximum number of addresses kept of voters and of unknown callers; the oldest are dropped.
const ADDRESSES_MAX: usize = 64;
const CALLERS_MAX: usize = 8;
/// How long a member is dialed where it was found. It announces itself again until the list has its address.
const LOCATED_FOR: Duration = Duration::from_secs(30);

/// A member list, as of one log index.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberList {
    /// Index of its log entry; `None` for the list of a join response.
    pub log_index: Option<u64>,
    /// The members by id.
    pub members: BTreeMap<u64, KnownMember>,
}

impl MemberList {
    pub(crate) fn from_known(known: &[KnownMember]) -> Self {
        let members = known.iter().map(|member| (member.id, member.clone())).collect();
        Self { log_index: None, members }
    }

    pub(crate) fn from_engine(stored: &EngineStoredMembership) -> Self {
        let voters: Vec<u64> = stored.voter_ids().collect();
        let members = stored
            .membership()
            .nodes()
            .map(|(&id, info)| {
                (id, KnownMember { id, info: info.clone(), voter: voters.contains(&id) })
            })
            .collect();
        Self { log_index: stored.log_id().as_ref().map(|id| id.index), members }
    }

    pub(crate) fn from_peer(log_index: u64, members: Vec<KnownMember>) -> Self {
        let members = members.into_iter().map(|member| (member.id, member)).collect();
        Self { log_index: Some(log_index), members }
    }

    /// Whether this member may act as a voter: it is one, or is to become one.
    pub(crate) fn may_vote(&self, id: u64) -> bool {
        self.members
            .get(&id)
            .is_some_and(|member| member.voter || member.info.role == NodeRole::Voter)
    }
}

/// The active member list, shared by transport, server and handle.
#[derive(Debug)]
pub struct Members {
    list: ArcSwap<MemberList>,
    sources: Mutex<Sources>,
    changed: watch::Sender<u64>,
    /// Notified when a peer was refused that is not in the list, or not as a voter: the list may be outdated.
    maybe_outdated: tokio::sync::Notify,
    /// Addresses of current and former voters, the newest last.
    addresses: Mutex<VecDeque<String>>,
    /// Addresses of unknown callers, the newest last.
    callers: Mutex<VecDeque<String>>,
    /// Where members have proven their keys, and when. Changing the list needs a majority, which may have moved.
    located: Mutex<BTreeMap<u64, (String, Instant)>>,
}

#[derive(Debug)]
struct Sources {
    me: u64,
    /// Whether this node's own log has ever listed it as a member.
    was_listed: bool,
    from_join: MemberList,
    from_log: MemberList,
    from_peers: MemberList,
}

impl Sources {
    /// The newest list; the own log wins at the same index. A log that does not yet contain this
    /// node is older than the join response.
    fn active(&self) -> &MemberList {
        if self.from_peers.log_index > self.from_log.log_index {
            &self.from_peers
        } else if self.from_log.log_index.is_some()
            && (self.was_listed || self.from_join.members.is_empty())
        {
            &self.from_log
        } else {
            &self.from_join
        }
    }
}

impl Members {
    /// Creates the list of the node `me`, with the members from its join response or an earlier start.
    pub(crate) fn new(me: u64, joined_with: MemberList) -> Arc<Self> {
        let members = Self {
            list: ArcSwap::from_pointee(joined_with.clone()),
            sources: Mutex::new(Sources {
                me,
                was_listed: false,
                from_join: joined_with,
                from_log: MemberList::default(),
                from_peers: MemberList::default(),
            }),
            changed: watch::Sender::new(0),
            maybe_outdated: tokio::sync::Notify::new(),
            addresses: Mutex::default(),
            callers: Mutex::default(),
            located: Mutex::default(),
        };
        members.add_voter_addresses(&members.list());
        Arc::new(members)
    }

    /// The active list.
    pub fn list(&self) -> Arc<MemberList> {
        self.list.load_full()
    }

    /// The member with that id.
    pub fn get(&self, id: u64) -> Option<KnownMember> {
        self.list.load().members.get(&id).cloned()
    }

    /// Where to dial a member.
    pub(crate) fn address_of(&self, id: u64) -> Option<String> {
        let list = self.list.load();
        let listed = &list.members.get(&id)?.info.peer_address;
        let located = self.located.lock().unwrap_or_else(PoisonError::into_inner);
        let found = located.get(&id).filter(|(_, at)| at.elapsed() < LOCATED_FOR);
        Some(found.map_or(listed, |(address, _)| address).clone())
    }

    /// Dials a member at this address for a while, whatever the list says.
    pub(crate) fn locate(&self, id: u64, address: &str) {
        let mut located = self.located.lock().unwrap_or_else(PoisonError::into_inner);
        located.retain(|_, (_, at)| at.elapsed() < LOCATED_FOR);
        located.insert(id, (address.to_owned(), Instant::now()));
    }

    /// The public key of a member.
    pub fn node_key(&self, id: u64) -> Option<[u8; 32]> {
        self.list.load().members.get(&id).map(|member| member.info.node_key)
    }

    /// Sets the list from this node's own log. It may be older than the last one, if an uncommitted
    /// change was truncated.
    pub(crate) fn set_from_log(&self, list: MemberList) {
        self.update(|sources| {
            sources.was_listed |= list.members.contains_key(&sources.me);
            sources.from_log = list;
        });
    }

    /// Sets a list from a known voter, if it is newer than the last such list.
    pub(crate) fn set_from_peer(&self, list: MemberList) {
        self.update(|sources| {
            if list.log_index > sources.from_peers.log_index {
                sources.from_peers = list;
            }
        });
    }

    fn update(&self, change: impl FnOnce(&mut Sources)) {
        let mut sources = self.sources.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut sources);
        let list = sources.active();
        if *list != **self.list.load() {
            self.list.store(Arc::new(list.clone()));
            self.add_voter_addresses(list);
            self.changed.send_modify(|count| *count += 1);
        }
    }

    /// Notifies about every change of the active list.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// Adds an address at which a voter may be found.
    pub(crate) fn add_address(&self, address: &str) {
        push_recent(&self.addresses, address, ADDRESSES_MAX);
    }

    /// Adds the address of a caller that was refused because it is not in the list.
    pub(crate) fn add_unknown_caller(&self, address: &str) {
        push_recent(&self.callers, address, CALLERS_MAX);
        self.report_maybe_outdated();
    }

    fn add_voter_addresses(&self, list: &MemberList) {
        for member in list.members.values().filter(|member| list.may_vote(member.id)) {
            self.add_address(&member.info.peer_address);
        }
    }

    /// Addresses of current and former voters, then of unknown callers.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let mut found = Vec::new();
        for known in [&self.addresses, &self.callers] {
            found.extend(known.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned());
        }
        found
    }

    /// Reports that the list may be outdated, because it made this node refuse a peer.
    pub fn report_maybe_outdated(&self) {
        self.maybe_outdated.notify_one();
    }

    pub(crate) async fn wait_maybe_outdated(&self) {
        self.maybe_outdated.notified().await;
    }
}

fn push_recent(known: &Mutex<VecDeque<String>>, address: &str, most: usize) {
    let mut known = known.lock().unwrap_or_else(PoisonError::into_inner);
    known.retain(|other| other != address);
    known.push_back(address.to_owned());
    if known.len() > most {
        known.pop_front();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::node_info::NodeInfo;

    fn list(log_index: Option<u64>, ids: &[u64]) -> MemberList {
        let members = ids
            .iter()
            .map(|&id| {
                let info = NodeInfo {
                    name: format!("n{id}"),
                    role: NodeRole::Voter,
                    node_key: [0; 32],
                    peer_address: String::new(),
                    api_url: String::new(),
                };
                (id, KnownMember { id, info, voter: true })
            })
            .collect();
        MemberList { log_index, members }
    }

    #[test]
    fn newest_member_list_is_active_and_truncated_one_is_dropped() {
        let members = Members::new(1, list(None, &[1, 2]));
        assert!(members.get(2).is_some());
        members.set_from_log(list(Some(0), &[1]));
        assert!(members.get(2).is_none(), "the log's list replaces that of the join response");
        members.set_from_log(list(Some(9), &[1, 3]));
        assert!(members.get(3).is_some());
        members.set_from_log(list(Some(0), &[1]));
        assert!(members.get(3).is_none(), "the change was truncated");
        members.set_from_peer(list(Some(12), &[1, 4]));
        assert!(members.get(4).is_some());
        members.set_from_peer(list(Some(11), &[1, 5]));
        assert!(members.get(5).is_none(), "older than the last list from a peer");
        members.set_from_log(list(Some(12), &[1, 6]));
        assert!(members.get(6).is_some(), "at the same index the node's own log wins");
    }

    #[test]
    fn join_response_is_active_until_log_lists_this_node() {
        let members = Members::new(7, list(None, &[1, 2, 7]));
        members.set_from_log(list(Some(0), &[1]));
        assert!(members.get(2).is_some(), "the first list is from before node 2 joined");
        members.set_from_log(list(Some(30), &[1, 7]));
        assert!(members.get(2).is_none(), "node 2 has left since");
        members.set_from_log(list(Some(40), &[1]));
        assert!(members.get(7).is_none(), "and now this node has, too");
    }
}
