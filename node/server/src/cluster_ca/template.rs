//! The contents of certificates: names, usages and validity of roots, intermediates and leaves. No
//! keys and no clock.
//!
//! Nodes expect a name that is derived from the cluster's ID in each other's certificates. The names of load
//! balancers, groups and nodes change, but that ID does not.

pub(super) use conclave_domain::model::cluster_ca::PEER_DOMAIN;
use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::types::time::Timestamp;
use conclave_x509::{Certificate, Name};

const DAY_MS: i64 = 24 * 60 * 60_000;
/// How long a root is valid.
const ROOT_VALIDITY_MS: i64 = 3650 * DAY_MS;
/// How long an intermediate is valid.
const INTERMEDIATE_VALIDITY_MS: i64 = 1095 * DAY_MS;
/// How long a node's certificate is valid.
const LEAF_VALIDITY_MS: i64 = 30 * DAY_MS;
/// Maximum length of a common name: RFC 5280, appendix A.1.
pub(super) const COMMON_NAME_MAX: usize = 64;
/// Certificates become valid this long before they are issued, so that clocks may differ by less
/// than that.
pub const BACKDATE_MS: i64 = DAY_MS;

/// The role in a leaf certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeafRole {
    /// A voter of the cluster.
    Voter,
    /// A follower: it has no vote.
    Follower,
    /// A node that has a seed, and may only ask to join.
    Seed,
}

/// When a certificate is valid, in whole seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    /// Start.
    pub not_before: Timestamp,
    /// End.
    pub not_after: Timestamp,
}

impl Validity {
    /// Of a root created now.
    pub fn of_root(now: Timestamp) -> Self {
        Self::new(now, ROOT_VALIDITY_MS)
    }

    /// Of an intermediate created now.
    pub fn of_intermediate(now: Timestamp) -> Self {
        Self::new(now, INTERMEDIATE_VALIDITY_MS)
    }

    /// Of a node's certificate created now.
    pub fn of_leaf(now: Timestamp) -> Self {
        Self::new(now, LEAF_VALIDITY_MS)
    }

    /// Of a certificate created now for so many days.
    pub(super) fn of_days(now: Timestamp, days: u16) -> Self {
        Self::new(now, i64::from(days) * DAY_MS)
    }

    fn new(now: Timestamp, length: i64) -> Self {
        let whole = |at: i64| Timestamp(Timestamp(at).seconds() * 1000);
        Self { not_before: whole(now.0 - BACKDATE_MS), not_after: whole(now.0 + length) }
    }

    /// Of an existing certificate.
    pub(super) fn of(certificate: &Certificate) -> Self {
        Self { not_before: certificate.not_before, not_after: certificate.not_after }
    }

    /// Whether the certificate is valid at a time.
    pub fn contains(self, time: Timestamp) -> bool {
        (self.not_before..self.not_after).contains(&time)
    }

    /// The same, but ending no later than the signer's.
    #[must_use]
    pub fn capped_by(self, signer: Self) -> Self {
        Self { not_after: self.not_after.min(signer.not_after), ..self }
    }

    /// When an imported certificate should be replaced: 30 days before its end, or with a third of
    /// its validity left if that is shorter.
    pub fn replace_at(self) -> Timestamp {
        let ahead = ((self.not_after.0 - self.not_before.0) / 3).min(30 * DAY_MS);
        Timestamp(self.not_after.0 - ahead)
    }

    /// When renewal is due: about two thirds after it was issued, with 5 % jitter so that not all certificates are due
    /// at once. `chance` is a random number.
    pub fn renew_at(self, chance: u16) -> Timestamp {
        // With the backdated day, a certificate that its CA cuts short would be due when it is issued.
        let issued = self.not_before.0 + BACKDATE_MS;
        let length = self.not_after.0 - issued;
        let jitter = length / 10 * i64::from(chance) / i64::from(u16::MAX) - length / 20;
        Timestamp(issued + length / 3 * 2 + jitter)
    }
}

/// The SPIFFE id of a role. The trust domain is the cluster.
pub fn spiffe_id(cluster_id: &str, role: LeafRole) -> String {
    let role = match role {
        LeafRole::Voter => "voter",
        LeafRole::Follower => "follower",
        LeafRole::Seed => "seed",
    };
    format!("spiffe://{cluster_id}.conclave/cluster/{role}")
}

/// The server name that nodes use for each other: every node certificate has it. It is not in DNS,
/// and does not change with the names of load balancers and nodes.
pub fn peer_name(cluster_id: &str) -> String {
    format!("{cluster_id}.conclave.internal")
}

/// The peer name in a node's certificate, which may belong to another cluster.
pub(crate) fn peer_name_in(certificate: &Certificate) -> Option<String> {
    certificate.alternative_names.hosts().filter(|name| name.ends_with(PEER_DOMAIN)).last()
}

/// Whether a peer name belongs to this cluster.
pub(crate) fn is_peer_name_of(cluster_id: &str, name: &str) -> bool {
    name.split('.').next() == Some(cluster_id)
}

/// The peer name for a cluster that was restored from one with the peer name `previous`, if its CA permits
/// only that name. A name constraint also permits subdomains.
pub(super) fn nested_peer_name(cluster_id: &str, previous: &str) -> String {
    let first_cluster =
        previous.trim_end_matches(PEER_DOMAIN).rsplit('.').next().unwrap_or_default();
    format!("{cluster_id}.{}", peer_name(first_cluster))
}

/// The subject of a root or an intermediate.
pub fn ca_subject(cluster_id: &str, name: &str, generation: u32) -> Name {
    subject(cluster_id, &format!("Conclave {name} {generation}"))
}

pub(super) fn subject(cluster_id: &str, common_name: &str) -> Name {
    Name::in_organization("Conclave", cluster_id, common_name)
}

/// The names in a node's certificate.
#[derive(Debug, Clone, Copy)]
pub struct LeafNames<'a> {
    /// The cluster.
    pub cluster_id: &'a str,
    /// The role in its SPIFFE ID.
    pub role: LeafRole,
    /// The host names and IP addresses that clients use.
    pub hosts: &'a [String],
    /// The name that other nodes verify.
    pub peer_name: &'a str,
}

impl LeafNames<'_> {
    pub(super) fn all_hosts(&self) -> impl Iterator<Item = &str> {
        self.hosts.iter().map(String::as_str).chain([self.peer_name])
    }

    /// The first name that is short enough is the common name.
    pub(super) fn subject(&self) -> Name {
        let common_name = self.all_hosts().find(|name| name.len() <= COMMON_NAME_MAX);
        subject(self.cluster_id, common_name.unwrap_or(self.cluster_id))
    }

    pub(super) fn alternative_names(&self) -> Vec<SubjectName> {
        let id = SubjectName::Uri(spiffe_id(self.cluster_id, self.role));
        self.all_hosts().map(SubjectName::host).chain([id]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn common_name(names: &[&str]) -> String {
        let hosts: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let leaf = LeafNames {
            cluster_id: "c1",
            role: LeafRole::Voter,
            hosts: &hosts,
            peer_name: &peer_name("c1"),
        };
        assert_eq!(leaf.alternative_names().len(), names.len() + 2);
        leaf.subject().common_name().unwrap()
    }

    #[test]
    fn common_name_is_the_first_name_of_at_most_64_characters() {
        let long = format!("{}.elb.eu-central-1.amazonaws.com", "conclave-".repeat(6));
        assert!(long.len() > 80);
        assert_eq!(common_name(&["a.example.com", "b.example.com"]), "a.example.com");
        assert_eq!(common_name(&[&long, "n1.example.com"]), "n1.example.com");
        assert_eq!(common_name(&[&long]), "c1.conclave.internal");
    }

    #[test]
    fn repeated_restores_do_not_lengthen_the_peer_name() {
        let second = nested_peer_name("b", &peer_name("a"));
        assert_eq!(second, "b.a.conclave.internal");
        assert_eq!(nested_peer_name("c", &second), "c.a.conclave.internal");
    }
}
