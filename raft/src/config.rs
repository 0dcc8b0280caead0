//! Timings and limits of a member, and their validation.
//!
//! A leader whose process has ended is replaced after about two heartbeats: see `crate::tasks::crash_detection`.
//!
//! Replacing a silent one takes its lease (`election_max` after its last heartbeat), plus the shortest
//! random election timeout of the standbys (`election_min..election_max`), plus two round trips and
//! two fsyncs. With the defaults of 50 / 150 / 300 ms that is about 0.55 s, and a standby calls an
//! election only after at least 0.45 s, which is nine missed heartbeats. Even on two overloaded
//! cores a leader heard from its quorum at least every 100 ms.
//!
//! The defaults suit voters with a round trip of up to 33 ms. Beyond that all timings are stretched
//! automatically: see `crate::engine::clock`.

use std::time::Duration;

use openraft::{SnapshotPolicy, StepDownPolicy};

use crate::wire::COMMAND_BYTES_MAX;
use crate::wire::node_info::KnownMember;

/// Minimum of `snapshot_bytes`: smaller values would keep a node busy with snapshots.
const SNAPSHOT_BYTES_MIN: u64 = 1 << 20;

/// The settings of a member.
#[derive(Debug, Clone)]
pub struct Config {
    /// The node's id: 1 for the first node of a cluster, otherwise assigned by the log. Never reused.
    pub node_id: u64,
    /// Interval of the leader's heartbeats, and their timeout.
    pub heartbeat: Duration,
    /// Minimum election timeout.
    pub election_min: Duration,
    /// Maximum election timeout, and the duration of a leader's lease after its last heartbeat.
    pub election_max: Duration,
    /// Most committed entries between two snapshots. Each snapshot flushes the
    /// database and hashes its new files.
    pub snapshot_every: u64,
    /// Bytes of committed entries after which a snapshot is built.
    pub snapshot_bytes: u64,
    /// Number of entries before the snapshot that stay in the log, so that members can catch up
    /// after a short outage.
    pub entries_kept: u64,
    /// Maximum size of these entries in bytes, plus one entry.
    pub bytes_kept: u64,
    /// Maximum number of entries in one append.
    pub entries_per_append: u64,
    /// Maximum number of bytes of proposals in flight on this node.
    pub bytes_in_flight: usize,
    /// How long a proposal waits for its reply before it fails with an unknown result.
    pub propose_timeout: Duration,
    /// Whether this node accepts proposals forwarded by followers. A command names its own actor,
    /// so a node that may propose can act as any user. Voters are trusted with this, followers only
    /// if the operator allows it.
    pub followers_may_propose: bool,
    /// Timeout of a linearizable read, both for the leader's confirmation and for applying the entries.
    pub read_timeout: Duration,
    /// How long a snapshot transfer may make no progress before it is restarted.
    pub snapshot_stall: Duration,
    /// How long this node may be without a leader before it asks all addresses of current and former voters.
    pub search_after: Duration,
    /// How long the voters of a site must have been without a leader before it can be promoted.
    pub promote_after: Duration,
    /// The members from the join response, used until the log contains a member list.
    pub known_members: Vec<KnownMember>,
}

/// What only simulations change, including seeded bugs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is on or off by itself")]
pub struct Tweaks {
    /// How long each sync of the log takes; `None` for no delay.
    pub fsync_delay: Option<Duration>,
    /// The leader defers no command for a staged change, so that members also apply commits that they have not prepared.
    pub reserves_nothing: bool,
    /// Seeded bug, "quorum off by one": this peer is assumed to accept all entries and votes.
    pub phantom: Option<u64>,
    /// Seeded bug: a leader answers reads without confirming its leadership.
    pub stale_reads: bool,
    /// Seeded bug: a leader takes the member that asks for a read index for the rest of a majority.
    pub any_two_are_a_majority: bool,
    /// Seeded bug: a member counts as up to date when the leader responds, although entries are still under way.
    pub ignores_backlog: bool,
    /// Seeded bug: a node always reports that its state is up to date.
    pub always_level: bool,
    /// A seeded bug in [`crate::sites`].
    pub site_bug: Option<SiteBug>,
}

/// A deliberate mistake that the simulation of sites must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SiteBug {
    /// A switch removes the old votes before it adds the new ones.
    DemotionBeforePromotion,
    /// The founder of a timeline is its only voter.
    FounderIsOnlyVoter,
    /// A voter agrees to a second proposal with the same number.
    TwoAgreementsForOneNumber,
    /// The index jumps by one gap, however many numbers were skipped.
    OneGapForSeveralNumbers,
    /// A node accepts the new snapshot without saving its lost entries.
    SnapshotBeforeSaving,
    /// A node does not save that its timeline was replaced.
    FenceInMemory,
    /// A node accepts the messages of any timeline.
    TimelineNotChecked,
    /// The founder does not wait for the old leader's lease to expire.
    LeaseNotAwaited,
    /// A new timeline has no followers, and accepts none.
    FollowersNotKept,
    /// A node learns of a new timeline only from voters that accept it as a member.
    OnlyMembersFenced,
}

/// Why a [`Config`] cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The heartbeat interval is too long for the election timeout.
    #[error(
        "election_min ({election_min:?}) must be at least three heartbeats ({heartbeat:?} each)"
    )]
    ElectionTooSoon {
        /// The shortest wait configured.
        election_min: Duration,
        /// The heartbeat configured.
        heartbeat: Duration,
    },
    /// The range of the election timeout is too narrow: standbys would keep splitting the vote.
    #[error(
        "election_max ({election_max:?}) must be at least 1.5 times election_min ({election_min:?})"
    )]
    ElectionTooNarrow {
        /// The shortest wait configured.
        election_min: Duration,
        /// The longest wait configured.
        election_max: Duration,
    },
    /// The heartbeat interval is too short for timers and networks.
    #[error("heartbeat ({0:?}) must be at least 5 ms")]
    HeartbeatTooShort(Duration),
    /// A limit is zero, or too small for a single command.
    #[error("{what} is {found}, must be at least {least}")]
    TooSmall {
        /// Which setting.
        what: &'static str,
        /// Its value.
        found: u64,
        /// The least it may be.
        least: u64,
    },
    /// The engine rejects the settings.
    #[error("{0}")]
    Engine(String),
}

impl Config {
    /// The defaults, for a member of this id.
    pub fn new(node_id: u64) -> Self {
        Self {
            node_id,
            heartbeat: Duration::from_millis(50),
            election_min: Duration::from_millis(150),
            election_max: Duration::from_millis(300),
            snapshot_every: 50_000,
            snapshot_bytes: 1 << 30,
            entries_kept: 25_000,
            bytes_kept: 1 << 29,
            entries_per_append: 512,
            bytes_in_flight: 64 * 1024 * 1024,
            propose_timeout: Duration::from_secs(10),
            followers_may_propose: false,
            read_timeout: Duration::from_secs(2),
            snapshot_stall: Duration::from_secs(10),
            search_after: Duration::from_secs(10),
            promote_after: Duration::from_secs(10),
            known_members: Vec::new(),
        }
    }

    /// Validates the settings.
    ///
    /// # Errors
    /// The first violated rule, with both values.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let Self { heartbeat, election_min, election_max, .. } = *self;
        if heartbeat < Duration::from_millis(5) {
            return Err(ConfigError::HeartbeatTooShort(heartbeat));
        }
        if election_min < heartbeat * 3 {
            return Err(ConfigError::ElectionTooSoon { election_min, heartbeat });
        }
        if election_max < election_min * 3 / 2 {
            return Err(ConfigError::ElectionTooNarrow { election_min, election_max });
        }
        let least = |what, found, least| {
            if found < least { Err(ConfigError::TooSmall { what, found, least }) } else { Ok(()) }
        };
        least("snapshot_every", self.snapshot_every, 1)?;
        least("snapshot_bytes", self.snapshot_bytes, SNAPSHOT_BYTES_MIN)?;
        least("entries_per_append", self.entries_per_append, 1)?;
        least("bytes_in_flight", self.bytes_in_flight as u64, COMMAND_BYTES_MAX as u64)
    }

    /// Up to a third less than `snapshot_every`, depending on the node, so that voters rarely build their
    /// snapshots at the same time: one slow voter delays no write.
    fn own_snapshot_every(&self) -> u64 {
        // Ids follow no pattern that could be relied on, so they are scattered (Fibonacci hashing).
        let share = self.node_id.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56;
        self.snapshot_every - (self.snapshot_every / 3).saturating_mul(share) / 256
    }

    /// Converts the settings for the engine.
    pub(crate) fn to_engine_config(&self) -> Result<openraft::Config, ConfigError> {
        self.validate()?;
        let election_max = millis(self.election_max);
        openraft::Config {
            cluster_name: "conclave".to_owned(),
            heartbeat_interval: millis(self.heartbeat),
            election_timeout_min: millis(self.election_min),
            election_timeout_max: election_max,
            max_payload_entries: self.entries_per_append,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.own_snapshot_every()),
            // `crate::tasks::retention` purges the log.
            max_in_snapshot_log_to_keep: u64::MAX,
            install_snapshot_timeout: millis(self.snapshot_stall),
            // A node that was isolated must not disrupt a healthy leader when it comes back.
            enable_pre_vote: Some(true),
            // A restarted leader has to win an election again: its state database may be older
            // than what it had served before, and only a quorum knows what was committed.
            enable_leader_restore: Some(false),
            // A leader without a majority pauses all its messages from time to time, so that the
            // nodes that still hear it can elect another. Must be longer than the lease plus the
            // longest election timeout.
            quorum_loss_probe_interval: Some(election_max * 2),
            removed_leader_step_down: StepDownPolicy::After(150),
            // A restarted peer is back within tens of milliseconds, so retry soon.
            backoff: Some("10ms 20ms 50ms ...250ms".to_owned()),
            // `crate::tasks::heartbeats` triggers them.
            enable_tick: false,
            ..openraft::Config::default()
        }
        .validate()
        .map_err(|error| ConfigError::Engine(error.to_string()))
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn default_config_is_valid() {
        Config::new(1).to_engine_config().unwrap();
    }

    #[test]
    fn nodes_build_snapshots_at_different_intervals_within_the_configured_one() {
        let intervals: BTreeSet<u64> =
            (1..=100).map(|id| Config::new(id).own_snapshot_every()).collect();
        assert_eq!(intervals.len(), 100);
        assert!(intervals.iter().all(|interval| (33_333..=50_000).contains(interval)));
        assert_eq!(Config { snapshot_every: 1, ..Config::new(7) }.own_snapshot_every(), 1);
    }

    #[test]
    fn invalid_config_is_refused() {
        let mut config = Config::new(1);
        config.heartbeat = Duration::from_millis(100);
        let text = config.validate().unwrap_err().to_string();
        assert!(text.contains("150ms") && text.contains("100ms"), "{text}");

        let mut config = Config::new(1);
        config.election_max = Duration::from_millis(210);
        assert!(matches!(config.validate(), Err(ConfigError::ElectionTooNarrow { .. })));

        let mut config = Config::new(1);
        config.bytes_in_flight = 10;
        assert!(matches!(config.validate(), Err(ConfigError::TooSmall { .. })));
    }
}
