//! Tests of the rules that the log enforces for sites.

use std::time::Duration;

use conclave_domain::apply::apply_in_memory;
use conclave_domain::journal::MemoryArchive;
use conclave_domain::model::command::{Actor, Command, Envelope};
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level::{NEWEST, SITES};
use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::records::MemberRole::{self, Follower, Voter};
use conclave_domain::model::records::{ClusterMember, Digest, FIRST_NODE_ID, JoinToken, RequestId};
use conclave_domain::model::site::{Promotion, SITE_NAME_MAX, SiteCommand, Sites};
use conclave_domain::state::State;
use conclave_domain::types::time::{LogIndex, Timestamp};

use crate::founding::state_at_level;

const SEED_EXPIRY: Timestamp = Timestamp(100);
const RESUME_LEASE: Command = Command::Sites(SiteCommand::ResumeLease);

struct Log {
    state: State,
    archive: MemoryArchive,
    index: u8,
    now: Timestamp,
}

impl Log {
    /// One voter, and no sites.
    fn new() -> Self {
        let mut log = Self {
            state: state_at_level(NEWEST),
            archive: MemoryArchive::default(),
            index: 0,
            now: Timestamp(1),
        };
        log.accept(Command::AdmitMember { token: None, member: member(1, Voter) });
        log
    }

    /// One voter at the active site `a`, and the returned one at `b`.
    fn with_two_sites() -> (Self, u64) {
        let mut log = Self::new();
        log.accept(name("a"));
        let passive = log.join(2, Voter, Some("b"));
        (log, passive)
    }

    fn envelope(&self, body: Command) -> Envelope {
        Envelope {
            request_id: RequestId([self.index; 16]),
            actor: Actor::Node,
            at: self.now,
            client_ip: String::new(),
            body,
        }
    }

    fn run(&mut self, body: Command) -> Result<Vec<Event>, Rejection> {
        self.index += 1;
        let envelope = self.envelope(body);
        let execution = apply_in_memory(
            &mut self.state,
            &mut self.archive,
            LogIndex(self.index.into()),
            &envelope,
        );
        execution.reply.map(|_| execution.events)
    }

    #[track_caller]
    fn accept(&mut self, body: Command) -> Vec<Event> {
        self.run(body).unwrap()
    }

    #[track_caller]
    fn reject(&mut self, body: Command, reason: &str) {
        let rejection = self.run(body).unwrap_err();
        assert!(
            matches!(&rejection, Rejection::Invalid(text) if text.to_string().contains(reason)),
            "{rejection:?}"
        );
    }

    /// Returns the node's ID.
    fn join(&mut self, number: u8, role: MemberRole, site: Option<&str>) -> u64 {
        self.accept(seed(number, role, site));
        self.accept(admit(number, role));
        self.index.into()
    }

    fn sites(&self) -> &Sites {
        self.state.sites().unwrap()
    }
}

fn member(number: u8, role: MemberRole) -> ClusterMember {
    ClusterMember {
        name: format!("n{number}"),
        role,
        node_key: [number; 32],
        peer_address: String::new(),
        api_url: String::new(),
    }
}

/// Seeds with higher numbers expire later.
fn seed(number: u8, role: MemberRole, site: Option<&str>) -> Command {
    let (digest, expires_at) = (Digest([number; 32]), Timestamp(SEED_EXPIRY.0 + i64::from(number)));
    let token = JoinToken { name: format!("n{number}"), role, expires_at, cidr: Vec::new() };
    match site {
        Some(site) => Command::IssueSiteJoinToken { digest, token, site: site.to_owned() },
        None => Command::IssueJoinToken { digest, token },
    }
}

fn admit(number: u8, role: MemberRole) -> Command {
    Command::AdmitMember { token: Some(Digest([number; 32])), member: member(number, role) }
}

fn remove(node: u64) -> Command {
    Command::RemoveMemberNode { node }
}

fn name(site: &str) -> Command {
    Command::Sites(SiteCommand::Name(site.to_owned()))
}

fn switch(site: &str) -> Command {
    Command::Sites(SiteCommand::Switch(site.to_owned()))
}

fn lease(seconds: u32) -> Command {
    Command::Sites(SiteCommand::SetLease(seconds))
}

fn promote(site: &str) -> Command {
    Command::Sites(SiteCommand::Promote { site: site.to_owned(), timeline: [7; 16] })
}

fn refound(node: u64) -> Command {
    Command::RefoundCluster { node, member: member(2, Voter) }
}

#[test]
fn cluster_without_sites_has_no_site_events_and_refuses_site_commands() {
    let mut log = Log::new();
    assert_eq!(log.accept(seed(2, Voter, None)).len(), 1);
    assert_eq!(log.accept(admit(2, Voter)).len(), 1);
    assert_eq!(log.accept(remove(FIRST_NODE_ID)).len(), 1);
    for command in [switch("a"), lease(0), RESUME_LEASE, promote("a"), seed(3, Voter, Some("a"))] {
        assert_eq!(log.envelope(command.clone()).required_level(), SITES);
        log.reject(command, "has no sites");
    }
    assert_eq!(log.state.sites(), None);
}

#[test]
fn first_site_has_all_voters_and_no_followers() {
    let mut log = Log::new();
    let (voter, follower) = (log.join(2, Voter, None), log.join(3, Follower, None));
    log.accept(name("a"));
    assert_eq!(log.sites().active, "a");
    assert_eq!(log.sites().voters_of("a"), [FIRST_NODE_ID, voter].into());
    assert!(!log.sites().is_passive(follower));
    assert!(!log.sites().has_majority("a", |node| node != voter), "half is no majority");
    assert!(log.sites().has_majority("a", |_| true));
}

#[test]
fn site_names_are_validated_in_every_command() {
    let mut log = Log::new();
    for valid in ["1", "eu-west-1", &"x".repeat(SITE_NAME_MAX)] {
        log.accept(name(valid));
    }
    for invalid in ["", "A", "-a", "a b", "a\n", "é", &"x".repeat(SITE_NAME_MAX + 1)] {
        for command in [name(invalid), switch(invalid), seed(2, Voter, Some(invalid))] {
            log.reject(command, "invalid site name");
        }
    }
}

#[test]
fn only_a_single_site_can_be_renamed_and_its_old_name_does_not_return_with_a_seed() {
    let mut log = Log::new();
    log.accept(name("typo"));
    log.accept(seed(2, Voter, Some("typo")));
    log.accept(seed(3, Voter, Some("b")));
    log.accept(name("a"));
    log.accept(admit(2, Voter));
    log.accept(admit(3, Voter));
    assert_eq!(log.sites().names(), ["a", "b"].into());
    assert_eq!(log.sites().voters_of("a").len(), 2);
    log.reject(name("c"), "cannot be renamed");
}

#[test]
fn voters_need_a_site_and_followers_have_none() {
    let mut log = Log::new();
    log.accept(seed(2, Voter, None));
    log.accept(name("a"));
    log.reject(admit(2, Voter), "the seed has no site");
    log.reject(seed(3, Voter, None), "--site");
    log.reject(seed(3, Follower, Some("a")), "omit --site");
    let follower = log.join(3, Follower, None);
    assert_eq!(log.sites().site_of(follower), None);
    assert_eq!(log.accept(remove(follower)).len(), 1);
}

#[test]
fn third_site_is_refused_even_if_its_seed_came_first() {
    let mut log = Log::new();
    log.accept(name("a"));
    log.accept(seed(3, Voter, Some("c")));
    let passive = log.join(2, Voter, Some("b"));
    log.reject(admit(3, Voter), "third site");
    log.reject(seed(4, Voter, Some("c")), "third site");
    log.accept(remove(passive));
    log.accept(admit(3, Voter));
    assert_eq!(log.sites().names(), ["a", "c"].into());
}

#[test]
fn used_and_expired_seeds_are_forgotten_and_a_join_can_be_repeated() {
    let (mut log, _) = Log::with_two_sites();
    assert!(log.sites().seeds.is_empty());
    assert!(log.accept(admit(2, Voter)).is_empty());
    log.accept(seed(3, Voter, Some("b")));
    log.accept(seed(4, Voter, Some("b")));
    log.now = Timestamp(SEED_EXPIRY.0 + 3);
    log.accept(seed(5, Voter, Some("b")));
    assert!(log.sites().seeds.keys().eq(&[[4; 32], [5; 32]]));
}

#[test]
fn active_site_always_has_a_voter() {
    let (mut log, passive) = Log::with_two_sites();
    assert!(log.sites().is_passive(passive));
    log.reject(remove(FIRST_NODE_ID), "last voter of the active site");
    log.reject(switch("c"), "does not exist");
    assert!(!log.accept(switch("b"))[0].starts_timeline());
    log.reject(remove(passive), "last voter of the active site");
    log.accept(remove(FIRST_NODE_ID));
    log.reject(switch("a"), "does not exist");
}

#[test]
fn lease_is_within_its_range_or_disabled() {
    let (mut log, _) = Log::with_two_sites();
    for seconds in [2, 601] {
        log.reject(lease(seconds), "out of range");
    }
    for (seconds, enforced) in [(3, Some(3)), (600, Some(600)), (0, None)] {
        log.accept(lease(seconds));
        assert_eq!(log.sites().lease(), enforced.map(Duration::from_secs));
    }
}

#[test]
fn lease_is_enforced_only_with_a_passive_site() {
    let (mut log, passive) = Log::with_two_sites();
    log.accept(lease(30));
    log.accept(remove(passive));
    assert_eq!(log.sites().lease(), None);
    log.reject(lease(10), "no passive site");
    log.accept(RESUME_LEASE);
    log.join(3, Voter, Some("b"));
    assert_eq!(log.sites().lease(), None, "the new site has yet to catch up");
    log.accept(RESUME_LEASE);
    assert_eq!(log.sites().lease(), Some(Duration::from_secs(30)));
}

#[test]
fn promotion_starts_a_timeline_and_suspends_the_lease() {
    let (mut log, _) = Log::with_two_sites();
    log.accept(lease(30));
    assert!(log.accept(promote("b"))[0].starts_timeline());
    let promotion = Promotion { timeline: [7; 16], index: LogIndex(log.index.into()), at: log.now };
    assert_eq!(log.sites().promotion, Some(promotion));
    assert!(log.sites().is_passive(FIRST_NODE_ID));
    assert_eq!(log.sites().lease(), None);
    log.accept(RESUME_LEASE);
    assert_eq!(log.sites().lease(), Some(Duration::from_secs(30)));
}

#[test]
fn cluster_can_be_repaired_without_the_lease() {
    let log = Log::new();
    for repair in [lease(0), seed(2, Voter, Some("b")), admit(2, Voter), remove(2), refound(2)] {
        assert!(!log.envelope(repair).needs_site_lease());
    }
    let write = Command::ExpireSecret { resource: "demo:variable:x".parse().unwrap() };
    assert!(log.envelope(write).needs_site_lease());
}

#[test]
fn recovered_or_restored_cluster_has_no_sites() {
    let (mut log, passive) = Log::with_two_sites();
    log.accept(refound(passive));
    assert_eq!(log.state.sites(), None);
    log.join(3, Voter, None);
}
