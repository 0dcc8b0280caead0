//! When a member reports its loaded certificates to the leader: soon after a change, regularly
//! without one, and with growing pauses while the leader does not respond. The times are randomized
//! over a span that grows with the number of members, so that hundreds do not report at once after
//! a root rotation, an election or a network failure.

use std::time::Duration;

/// Reports of a change are spread over this time for each member.
const SPREAD_PER_MEMBER: Duration = Duration::from_millis(10);
/// The maximum of that time.
const SPREAD_MAX: Duration = Duration::from_secs(3);
/// A report is repeated after this time at the earliest,
const REPEAT_AFTER: Duration = Duration::from_secs(3);
/// and after this much more at the latest: the leader must not forget it in between.
const REPEAT_SPREAD: Duration = Duration::from_secs(2);
/// Pause after a failure: the first one, and the maximum.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(4);

/// The schedule of one member. All times count from the same arbitrary moment.
#[derive(Debug)]
pub struct ReportSchedule<T> {
    last_sent: Option<T>,
    /// The next report, if it differs from the last one.
    pending: Option<T>,
    due: Duration,
    failures: u32,
}

impl<T> Default for ReportSchedule<T> {
    fn default() -> Self {
        Self { last_sent: None, pending: None, due: Duration::ZERO, failures: 0 }
    }
}

impl<T: PartialEq + Clone> ReportSchedule<T> {
    /// Whether `what` is to be sent now, in a cluster of `members`. `chance` is a random number.
    pub fn is_due(&mut self, what: &T, members: usize, now: Duration, chance: u16) -> bool {
        let is_known = self.last_sent.as_ref() == Some(what) || self.pending.as_ref() == Some(what);
        if !is_known {
            let due = now + fraction(spread(members), chance);
            // A change must not shorten the pause after a failure, and changes in quick succession
            // are sent together.
            let waits = self.failures > 0 || self.pending.is_some();
            self.due = if waits { self.due } else { due };
            self.pending = Some(what.clone());
        }
        now >= self.due
    }

    /// The leader has received the report.
    pub fn succeeded(&mut self, what: T, now: Duration, chance: u16) {
        self.last_sent = Some(what);
        self.pending = None;
        self.failures = 0;
        self.due = now + REPEAT_AFTER + fraction(REPEAT_SPREAD, chance);
    }

    /// The leader has not responded.
    pub fn failed(&mut self, members: usize, now: Duration, chance: u16) {
        let pause = RETRY_PAUSE.saturating_mul(1 << self.failures.min(8)).min(RETRY_PAUSE_MAX);
        let pause = pause.max(spread(members));
        self.failures = self.failures.saturating_add(1);
        self.due = now + pause / 2 + fraction(pause, chance);
    }
}

/// The time over which the reports of all members are spread.
fn spread(members: usize) -> Duration {
    let each = SPREAD_PER_MEMBER.saturating_mul(u32::try_from(members).unwrap_or(u32::MAX));
    each.min(SPREAD_MAX)
}

/// A random part of a time.
fn fraction(time: Duration, chance: u16) -> Duration {
    time.mul_f64(f64::from(chance) / f64::from(u16::MAX))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const FOLLOWERS: usize = 200;
    /// The interval of the job that loads certificates.
    const TICK_MS: u64 = 200;
    const WINDOW_MS: u64 = 100;

    /// What a follower reports: the root it trusts, and the leader.
    type TestReport = (u32, u64);

    struct Follower {
        schedule: ReportSchedule<TestReport>,
        /// Offset of its timer within a tick.
        phase: u64,
        attempts: Vec<(u64, TestReport, bool)>,
    }

    /// Simulates the followers; `world` returns the report at a time, and whether the leader
    /// responds.
    fn simulate_followers(
        millis: u64,
        at_time: impl Fn(u64) -> (TestReport, bool),
    ) -> Vec<Follower> {
        let mut state = 7_u64;
        let mut chance = move || {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            u16::try_from(state >> 48).unwrap()
        };
        let mut all: Vec<Follower> = (0..FOLLOWERS)
            .map(|_| Follower {
                schedule: ReportSchedule::default(),
                phase: u64::from(chance()) % TICK_MS,
                attempts: Vec::new(),
            })
            .collect();
        for at in 0..millis {
            let now = Duration::from_millis(at);
            for one in all.iter_mut().filter(|one| at % TICK_MS == one.phase) {
                let (what, answers) = at_time(at);
                if one.schedule.is_due(&what, FOLLOWERS, now, chance()) {
                    one.attempts.push((at, what, answers));
                    if answers {
                        one.schedule.succeeded(what, now, chance());
                    } else {
                        one.schedule.failed(FOLLOWERS, now, chance());
                    }
                }
            }
        }
        all
    }

    /// The maximum number of reports in any 100 ms from then on.
    fn peak_rate(all: &[Follower], from: u64) -> usize {
        let mut windows: BTreeMap<u64, usize> = BTreeMap::new();
        for (at, ..) in all.iter().flat_map(|one| &one.attempts).filter(|(at, ..)| *at >= from) {
            *windows.entry(at / WINDOW_MS).or_default() += 1;
        }
        windows.into_values().max().unwrap_or_default()
    }

    #[test]
    fn reports_of_a_new_root_by_200_followers_are_spread_out() {
        // A root is published after 30 s, used after 40 s, the old one retired after 50 s.
        let root = |at: u64| u32::try_from(at.saturating_sub(20_000) / 10_000).unwrap().min(3);
        let all = simulate_followers(70_000, |at| ((root(at), 1), true));
        for (root, at) in [(1, 30_000), (2, 40_000), (3, 50_000)] {
            for one in &all {
                let reported_at =
                    one.attempts.iter().find(|(_, what, _)| what.0 == root).unwrap().0;
                assert!(
                    reported_at - at <= 2_500,
                    "root {root} was told {} ms late",
                    reported_at - at
                );
            }
        }
        // Evenly spread it would be 10 in 100 ms; all at once it would be 100.
        assert!(peak_rate(&all, 0) <= 30, "{}", peak_rate(&all, 0));
        // Without changes, each follower reports about every four seconds.
        assert!(peak_rate(&all, 60_000) <= 15, "{}", peak_rate(&all, 60_000));
    }

    #[test]
    fn retries_of_200_followers_do_not_flood_an_unavailable_or_new_leader() {
        // Nobody responds for 20 s; then there is a new leader, and a new root.
        let at_time = |at: u64| match at {
            0..30_000 => ((1, 1), true),
            30_000..50_000 => ((1, 1 + at / 3_000), false),
            _ => ((2, 99), true),
        };
        let all = simulate_followers(70_000, at_time);
        assert!(peak_rate(&all, 0) <= 30, "{}", peak_rate(&all, 0));
        for one in &all {
            let away = one.attempts.iter().filter(|(at, ..)| (30_000..50_000).contains(at)).count();
            assert!(away <= 15, "one follower asked {away} times in 20 s");
            let reported_at = one.attempts.iter().find(|(_, what, _)| *what == (2, 99)).unwrap().0;
            assert!(reported_at <= 50_000 + 7_000, "{reported_at}");
        }
    }

    #[test]
    fn small_cluster_reports_quickly_and_repeats_before_reports_expire() {
        let mut schedule = ReportSchedule::default();
        let ms = Duration::from_millis;
        assert!(!schedule.is_due(&"a", 4, ms(0), u16::MAX), "there is always a short random delay");
        assert!(schedule.is_due(&"a", 4, ms(40), u16::MAX));
        schedule.succeeded("a", ms(40), u16::MAX);
        assert!(!schedule.is_due(&"a", 4, ms(3_000), 0));
        assert!(schedule.is_due(&"a", 4, ms(5_040), 0), "reports expire after 15 s");
        assert!(
            schedule.is_due(&"b", 4, ms(60), 0),
            "a change does not wait for the next repetition"
        );
    }
}
