//! What a node has last heard about each member of the cluster.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Mutex, MutexGuard, PoisonError};

use conclave_api_core::disk_space::DiskSpace;
use conclave_api_core::metrics::RequestCounts;
use conclave_common::clock::format_time;
use conclave_domain::model::site::Sites;
use conclave_domain::types::time::Timestamp;
use conclave_raft::node::status::NodeStatus;
use serde::{Deserialize, Serialize};

use crate::admin::cluster_history::{ClusterHistory, Election, Sample};
use crate::admin::health::Problem;
use crate::admin::protocol::{BackupStatus, JobStatus};
use crate::unseal::Coverage;

/// A member that was not heard for this long is silent.
const SILENT_AFTER_MS: u128 = 3000;
/// A running member reports more often than this, even if replication to it is held up.
pub(crate) const REPORT_MS_MAX: u64 = 3_500;

/// What the leader knows about the members, by their ids. It travels as JSON, so only add fields.
pub type Observations = BTreeMap<u64, Observation>;

/// What the leader knows about one member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Observation {
    /// Milliseconds since the leader heard from it; `None` if this leader never has.
    pub silent_ms: Option<u32>,
    /// Log entries that it is behind.
    pub lag_entries: Option<u64>,
    /// Version of its program.
    pub version: Option<String>,
    /// Why it cannot serve requests.
    pub unhealthy_reason: Option<String>,
    /// Its disk space.
    pub disk: Option<DiskSpace>,
    /// Milliseconds that its clock is ahead of the median clock.
    pub clock_ahead_ms: Option<i64>,
    /// The highest feature level that it supports; 0 if unknown.
    pub level: u32,
    /// Milliseconds since its last status or, before the first, since the leader began to ask.
    pub report_age_ms: Option<u64>,
    /// Its scheduled backups, if it has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupStatus>,
    /// On the leader's own entry: the jobs that run only there.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub jobs: Vec<JobStatus>,
    /// The problems of its jobs, and on the leader's own entry those that no other member can know.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Problem>,
    /// Why it does not respond, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub diagnosis: Option<Problem>,
    /// The recovery shares that can unseal it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub coverage: Option<Coverage>,
}

impl Observation {
    /// Whether the member has responded recently.
    pub fn is_reachable(&self) -> bool {
        self.silent_ms.is_some_and(|ms| u128::from(ms) < SILENT_AFTER_MS)
    }
}

/// The problem of a member that is in contact with the leader, but receives or applies the log too slowly.
pub(crate) fn stale_member(name: &str) -> Problem {
    Problem::warning(
        "member-stale",
        format!("Member {name} is running, but does not keep up with the leader."),
        "Check the bandwidth and packet loss of its link to the leader, and then its disk. The field \
         `lag_ms` of its `/health` shows how old its data is.",
    )
    .on_member(name)
}

/// The document of `GET /cluster`.
#[derive(Debug, Clone, Default, Serialize)]
pub struct ClusterMembers {
    /// The node that answers.
    node: String,
    leader: Option<String>,
    term: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    active_site: Option<String>,
    members: Vec<Member>,
}

#[derive(Debug, Clone, Serialize)]
struct Member {
    id: u64,
    name: String,
    role: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    site: Option<String>,
    api_url: String,
    contact: Contact,
    last_heard: Option<String>,
    #[serde(flatten)]
    observation: Observation,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
enum Contact {
    Heard,
    Silent,
    /// No leader tells about it.
    Unknown,
}

/// The members and the history, as this node knows them.
#[derive(Debug)]
pub struct ClusterMonitor(Mutex<(ClusterMembers, ClusterHistory)>);

impl ClusterMonitor {
    /// The monitor of the node with this name.
    pub fn new(node: &str) -> Self {
        let members = ClusterMembers { node: node.to_owned(), ..ClusterMembers::default() };
        Self(Mutex::new((
            members,
            ClusterHistory { node: node.to_owned(), ..ClusterHistory::default() },
        )))
    }

    fn lock(&self) -> MutexGuard<'_, (ClusterMembers, ClusterHistory)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The last day.
    pub fn history(&self) -> ClusterHistory {
        self.lock().1.clone()
    }

    /// The members, as this node last heard of them.
    pub fn members(&self) -> ClusterMembers {
        self.lock().0.clone()
    }

    /// The last known version of a member, which a leader that was elected after its death lacks.
    pub fn version_of(&self, member: u64) -> Option<String> {
        self.lock().0.members.iter().find(|one| one.id == member)?.observation.version.clone()
    }

    /// Equal on nodes that know the same.
    pub fn revision(&self) -> u64 {
        let (cluster, history) = &*self.lock();
        let mut hasher = DefaultHasher::new();
        (cluster.term, history.samples.back().map(|sample| &sample.at)).hash(&mut hasher);
        if let Some(site) = &cluster.active_site {
            site.hash(&mut hasher);
            for problem in cluster.members.iter().flat_map(|one| &one.observation.problems) {
                problem.code.hash(&mut hasher);
            }
        }
        for member in &cluster.members {
            (member.id, member.role, member.contact, &member.observation.unhealthy_reason)
                .hash(&mut hasher);
        }
        hasher.finish()
    }

    /// Adds an election to the history.
    pub fn record_election(&self, election: Election) {
        self.lock().1.add_election(election);
    }

    /// Records what the leader has said; `observations` is empty if none has answered.
    pub fn record(
        &self,
        status: &NodeStatus,
        sites: Option<&Sites>,
        observations: &Observations,
        counts: RequestCounts,
        now: Timestamp,
    ) {
        let (cluster, history) = &mut *self.lock();
        // Followers keep naming a leader that is long gone.
        let is_in_touch = status.staleness.is_some_and(|age| age.as_millis() < SILENT_AFTER_MS);
        let leader = status.leader.filter(|_| is_in_touch);
        let mut known: BTreeMap<u64, Member> =
            cluster.members.drain(..).map(|one| (one.id, one)).collect();
        for member in &status.members {
            let before =
                known.remove(&member.id).map(|one| (one.last_heard, one.observation.version));
            let (last_heard, version) = before.unwrap_or_default();
            let mut observation = observations.get(&member.id).cloned().unwrap_or_default();
            observation.version = observation.version.or(version);
            observation.jobs.clear();
            if member.id == status.node_id {
                observation.silent_ms = Some(0);
            }
            let heard_at =
                observation.silent_ms.map(|ms| format_time(Timestamp(now.0 - i64::from(ms))));
            let site = sites.and_then(|sites| sites.site_of(member.id));
            cluster.members.push(Member {
                id: member.id,
                name: member.info.name.clone(),
                role: match (leader == Some(member.id), member.voter) {
                    (true, _) => "leader",
                    (false, true) => "standby",
                    (false, false) if site.is_some() => "passive",
                    (false, false) => "follower",
                },
                site: site.map(str::to_owned),
                api_url: member.info.api_url.clone(),
                contact: if observation.is_reachable() {
                    Contact::Heard
                } else if observations.is_empty() {
                    Contact::Unknown
                } else {
                    Contact::Silent
                },
                last_heard: heard_at.or(last_heard),
                observation,
            });
        }
        let members = || cluster.members.iter();
        cluster.term = status.term;
        cluster.active_site = sites.map(|sites| sites.active.clone());
        cluster.leader = members().find(|one| Some(one.id) == leader).map(|one| one.name.clone());
        let is_silent = |one: &&Member| {
            one.contact == Contact::Silent || leader.is_none() && one.contact == Contact::Unknown
        };
        history.add_sample(Sample {
            leader: cluster.leader.clone(),
            lag_entries: members().filter_map(|one| one.observation.lag_entries).max().unwrap_or(0),
            silent_members: members().filter(is_silent).count() as u64,
            requests: counts.requests,
            errors: counts.errors,
            ..Sample::of_minute(now)
        });
    }
}
