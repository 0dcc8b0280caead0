//! What `cluster recover` has found out about a stopped node, and whether a recovery is needed.

use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use serde::Serialize;

use crate::membership::seed::SeedRole;

/// The condition of a survivor.
#[derive(Debug, Clone, Serialize)]
pub struct SurvivorStatus {
    /// Id of the old cluster.
    pub cluster_id: String,
    /// Its id.
    pub node_id: u64,
    /// Its name.
    pub name: String,
    /// Its role.
    pub role: SeedRole,
    /// Its site, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// The active site, as far as it knows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub active_site: Option<String>,
    /// Index of the last entry that it has applied; a majority has stored it.
    pub applied: u64,
    /// Index of the last entry on its disk; perhaps no majority has stored it.
    pub last: u64,
    /// The number of audit records that it has yet to fetch.
    pub missing_audit_records: u64,
    /// The other members that it knows.
    pub others: Vec<OtherMember>,
    /// Whether an earlier recovery was interrupted here.
    pub begun: bool,
    /// The cluster that has replaced the old one, if this node is retired.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<String>,
}

/// Another member of the old cluster.
#[derive(Debug, Clone, Serialize)]
pub struct OtherMember {
    /// Its name.
    pub name: String,
    /// Whether it votes.
    pub votes: bool,
    /// Its site, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// URL of its API.
    pub api_url: String,
    /// Whether its peer port or its API port accepts connections.
    pub answers: bool,
}

impl SurvivorStatus {
    /// As text for people: its condition, and what a recovery may lose.
    pub fn to_text(&self) -> Text {
        let Self { name, node_id, cluster_id, applied, last, .. } = self;
        let role = self.role.as_str();
        let condition = Text::lines([
            format!("This is {role} {name} (node {node_id}) of cluster {cluster_id}."),
            format!(
                "It has applied all entries up to {applied}; its disk has entries up to {last}."
            ),
        ]);
        let missing = self.missing_audit_records;
        let condition = condition.then(Text::lines((missing > 0).then(|| {
            format!("It LACKS {missing} audit records. Keep the data directory of a member that has them.")
        })));
        let others = self.others.iter().map(|other| {
            let part = if other.votes {
                "voter"
            } else if other.is_passive() {
                "passive voter"
            } else {
                "follower"
            };
            let answers = if other.answers { "ACCEPTS CONNECTIONS" } else { "is unreachable" };
            format!("  {part} {} at {} {answers}", other.name, other.api_url)
        });
        condition.then(Text::lines(others.chain(self.alternative()))).then(Text::document(
            "First remove all other nodes from the load balancer, and make sure that they cannot start\n\
             again. The recovered node fences the old members that return and that it can reach. Until then,\n\
             they can form a second cluster that serves outdated secrets.\n\
             Recovery makes this node the only member of a new cluster, with the data on its disk:\n\
             - committed writes that were not replicated to this node are LOST, even if\n\
             \x20 clients were told that they succeeded;\n\
             - entries that only this node has are kept, even if clients were told that they\n\
             \x20 failed, or received no response;\n\
             - other members and seeds of the old cluster can no longer be used: delete the\n\
             \x20 members' data directories and join them with new seeds. This cannot be undone.\n\n",
        ))
    }

    /// Refuses if the cluster can continue without a recovery.
    pub(super) fn ensure_majority_lost(&self, start: &str) -> Result<(), Failure> {
        if self.begun || self.replaced_by.is_some() {
            return Ok(());
        }
        let votes = self.role == SeedRole::Voter && self.site == self.active_site;
        let active = self.reachable_majority(votes, |other| other.votes);
        // If this node is the whole passive site, there would be nothing to stop in order to get past a refusal.
        let passive = self
            .reachable_majority(self.site.is_some() && !votes, OtherMember::is_passive)
            .filter(|names| !names.is_empty());
        let text = match (active, passive) {
            (None, None) => return Ok(()),
            (Some(names), _) if names.is_empty() => {
                format!("{} forms a majority by itself: start it with `{start}`", self.name)
            }
            (Some(names), _) => format!(
                "the majority is not lost: the addresses of {names} still accept connections. Run \
                 `{start}` on this node instead. If those voters are permanently lost, \
                 stop the processes that listen on their addresses"
            ),
            (None, Some(names)) => format!(
                "the passive site still has a majority: the addresses of {names} accept connections. Run \
                 `{start}` on this node, and then run `conclave cluster site promote` on a voter of that site. \
                 To recover anyway, stop those voters first"
            ),
        };
        Err(Failure::new(Exit::Refused, text))
    }

    /// The names of the other reachable voters of a group, if the group would have a majority with this node running.
    fn reachable_majority(
        &self,
        includes_me: bool,
        includes: fn(&OtherMember) -> bool,
    ) -> Option<String> {
        let me = usize::from(includes_me);
        let others = || self.others.iter().filter(|other| includes(other));
        let reachable: Vec<&str> =
            others().filter(|other| other.answers).map(|other| other.name.as_str()).collect();
        ((reachable.len() + me) * 2 > others().count() + me).then(|| reachable.join(", "))
    }

    /// What the operator may want to do instead.
    fn alternative(&self) -> Vec<String> {
        match (&self.replaced_by, &self.active_site) {
            (Some(successor), _) => vec![
                format!("An earlier recovery has already replaced this cluster with cluster {successor}."),
                "If that cluster is in use, join it with a new seed instead.".to_owned(),
                "If it was only a copy, start this node and run `conclave cluster unfence`.".to_owned(),
            ],
            (None, Some(site)) => vec![
                format!("The active site is {site}. The recovered cluster will have no sites."),
                "If you can start a majority of the passive site's voters, use `conclave cluster site promote` instead.".to_owned(),
            ],
            (None, None) => Vec::new(),
        }
    }
}

impl OtherMember {
    fn is_passive(&self) -> bool {
        self.site.is_some() && !self.votes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node of a cluster with the active site `a`, the passive site `b` and a follower.
    fn survivor(name: &str, running: &[&str]) -> SurvivorStatus {
        let site = |name: &str| (name != "f1").then(|| name[..1].to_owned());
        let others =
            ["a1", "a2", "a3", "b1", "b2", "b3", "f1"].into_iter().filter(|other| *other != name);
        let others = others.map(|name| OtherMember {
            name: name.to_owned(),
            votes: name.starts_with('a'),
            site: site(name),
            api_url: String::new(),
            answers: running.contains(&name),
        });
        SurvivorStatus {
            cluster_id: String::new(),
            node_id: 1,
            name: name.to_owned(),
            role: if name == "f1" { SeedRole::Follower } else { SeedRole::Voter },
            site: site(name),
            active_site: Some("a".to_owned()),
            applied: 1,
            last: 1,
            missing_audit_records: 0,
            others: others.collect(),
            begun: false,
            replaced_by: None,
        }
    }

    #[test]
    fn majorities_are_counted_within_each_site() {
        let check = |name, running: &[&str]| survivor(name, running).ensure_majority_lost("start");
        for (name, running) in [("a1", ["b1", "f1"]), ("b1", ["a1", "f1"]), ("f1", ["a1", "b1"])] {
            assert!(check(name, &running).is_ok(), "{name}");
        }
        for (name, running, advice) in [
            ("a1", ["a2", "f1"], "the majority is not lost"),
            ("b1", ["a1", "a2"], "the majority is not lost"),
            ("b1", ["b2", "a1"], "conclave cluster site promote"),
            ("a1", ["b1", "b2"], "conclave cluster site promote"),
            ("f1", ["b1", "b2"], "conclave cluster site promote"),
        ] {
            assert!(check(name, &running).unwrap_err().message.contains(advice), "{name}");
        }
    }

    #[test]
    fn retired_voters_form_no_majority() {
        let retired =
            SurvivorStatus { replaced_by: Some("c".to_owned()), ..survivor("a1", &["a2", "a3"]) };
        assert!(retired.ensure_majority_lost("start").is_ok());
    }
}
