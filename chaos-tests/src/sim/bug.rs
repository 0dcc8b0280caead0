//! Known bugs that can be enabled, to check that the simulation finds them.
//!
//! Each one breaks a guarantee in `node/docs/reference/security.md`.

use conclave_raft::testing::sim::SiteBug;
use conclave_storage::failpoint::SeededBug;

use super::workload::Workload;

/// A bug that can be enabled in a simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// A bug in the storage.
    Storage(SeededBug),
    /// A leader serves reads without confirming its leadership with a quorum.
    StaleLeaderRead,
    /// A leader and the member that asks for a read index are always taken for a majority.
    AnyTwoAreAMajority,
    /// A member counts as up to date when the leader responds, although entries are still under way.
    StalenessIgnoresBacklog,
    /// The vote or acknowledgement of one peer is assumed.
    QuorumOffByOne,
    /// A follower serves reads from its disk before it has caught up after a start.
    AnswerBeforeCaughtUp,
    /// A bug in the switch or promotion of a site.
    Site(SiteBug),
    /// A bug in what the jobs rely on.
    Job(JobBug),
}

/// A bug in the clocks, the certificates or the state of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobBug {
    /// The leader confirms the time without the other voters.
    OwnClockConfirms,
    /// The uptime jumps with the wall clock.
    UptimeFromWallClock,
    /// A node presents only certificates from the state.
    StopgapNotUsed,
    /// A node never replaces its certificate by one with an earlier start.
    PostdatedCertificateKept,
    /// One member writes less than the others.
    MemberDiverges,
}

/// The names of all bugs.
pub const NAMES: [&str; 31] = [
    "skip-vote-fsync",
    "skip-log-fsync",
    "acknowledge-before-flush",
    "applied-index-in-separate-write",
    "stale-leader-read",
    "any-two-are-a-majority",
    "staleness-ignores-backlog",
    "quorum-off-by-one",
    "answer-before-level",
    "progress-ahead-of-scan",
    "delta-without-cascade",
    "move-before-write",
    "scrub-keeps-log",
    "prepared-rows-written",
    "preparation-ignores-writes",
    "demotion-before-promotion",
    "founder-is-only-voter",
    "two-agreements-for-one-number",
    "one-gap-for-several-numbers",
    "snapshot-before-saving",
    "fence-in-memory",
    "timeline-not-checked",
    "lease-not-awaited",
    "followers-not-kept",
    "only-members-fenced",
    "own-clock-confirms",
    "uptime-from-wall-clock",
    "stopgap-not-used",
    "postdated-certificate-kept",
    "member-diverges",
    "segment-not-synced",
];

impl Bug {
    /// The bug of that name.
    pub fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "skip-vote-fsync" => Self::Storage(SeededBug::SkipVoteSync),
            "skip-log-fsync" => Self::Storage(SeededBug::SkipLogSync),
            "acknowledge-before-flush" => Self::Storage(SeededBug::AckBeforeFlush),
            "applied-index-in-separate-write" => {
                Self::Storage(SeededBug::AppliedIndexInSeparateWrite)
            }
            "stale-leader-read" => Self::StaleLeaderRead,
            "any-two-are-a-majority" => Self::AnyTwoAreAMajority,
            "staleness-ignores-backlog" => Self::StalenessIgnoresBacklog,
            "quorum-off-by-one" => Self::QuorumOffByOne,
            "answer-before-level" => Self::AnswerBeforeCaughtUp,
            "progress-ahead-of-scan" => Self::Storage(SeededBug::ProgressAheadOfScan),
            "delta-without-cascade" => Self::Storage(SeededBug::DeltaWithoutCascade),
            "move-before-write" => Self::Storage(SeededBug::MoveBeforeWrite),
            "scrub-keeps-log" => Self::Storage(SeededBug::ScrubKeepsLog),
            "prepared-rows-written" => Self::Storage(SeededBug::PreparedRowsWritten),
            "preparation-ignores-writes" => Self::Storage(SeededBug::PreparationIgnoresWrites),
            "demotion-before-promotion" => Self::Site(SiteBug::DemotionBeforePromotion),
            "founder-is-only-voter" => Self::Site(SiteBug::FounderIsOnlyVoter),
            "two-agreements-for-one-number" => Self::Site(SiteBug::TwoAgreementsForOneNumber),
            "one-gap-for-several-numbers" => Self::Site(SiteBug::OneGapForSeveralNumbers),
            "snapshot-before-saving" => Self::Site(SiteBug::SnapshotBeforeSaving),
            "fence-in-memory" => Self::Site(SiteBug::FenceInMemory),
            "timeline-not-checked" => Self::Site(SiteBug::TimelineNotChecked),
            "lease-not-awaited" => Self::Site(SiteBug::LeaseNotAwaited),
            "followers-not-kept" => Self::Site(SiteBug::FollowersNotKept),
            "only-members-fenced" => Self::Site(SiteBug::OnlyMembersFenced),
            "own-clock-confirms" => Self::Job(JobBug::OwnClockConfirms),
            "uptime-from-wall-clock" => Self::Job(JobBug::UptimeFromWallClock),
            "stopgap-not-used" => Self::Job(JobBug::StopgapNotUsed),
            "postdated-certificate-kept" => Self::Job(JobBug::PostdatedCertificateKept),
            "member-diverges" => Self::Job(JobBug::MemberDiverges),
            "segment-not-synced" => Self::Storage(SeededBug::SegmentNotSynced),
            _ => return None,
        })
    }

    pub(super) fn of_jobs(self) -> Option<JobBug> {
        if let Self::Job(bug) = self { Some(bug) } else { None }
    }

    /// The workload that can find it.
    pub fn workload(self) -> Workload {
        if matches!(
            self,
            Self::Storage(
                SeededBug::ProgressAheadOfScan
                    | SeededBug::DeltaWithoutCascade
                    | SeededBug::MoveBeforeWrite
                    | SeededBug::ScrubKeepsLog
            )
        ) {
            Workload::Journal
        } else if matches!(
            self,
            Self::Storage(SeededBug::PreparedRowsWritten | SeededBug::PreparationIgnoresWrites)
        ) {
            Workload::Staged
        } else if matches!(self, Self::Site(_)) {
            Workload::Sites
        } else if self.of_jobs().is_some() || self == Self::Storage(SeededBug::SegmentNotSynced) {
            Workload::Jobs
        } else {
            Workload::Secrets
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Bug, NAMES};

    #[test]
    fn every_listed_name_parses_as_a_bug() {
        assert!(NAMES.iter().all(|name| Bug::parse(name).is_some()));
        assert_eq!(Bug::parse("none such"), None);
    }
}
