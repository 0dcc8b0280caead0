//! Decides from the members' digests which of them have diverged.
//!
//! A snapshot copies the digest together with the state, so a member that has installed one would repeat the mistake
//! of its sender. It counts toward a majority only once others have confirmed its state.

use std::collections::{BTreeMap, BTreeSet};

use conclave_storage::state::DigestSamples;
use serde::{Deserialize, Serialize};

/// The [`DigestSamples::since`] of a member that has never installed a snapshot.
const NO_SNAPSHOT: u64 = 1;

/// What the comparisons have established so far.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Verdict {
    /// By node ID.
    pub(super) findings: BTreeMap<u64, Finding>,
    /// By node ID, the index of the member's last snapshot that has been confirmed.
    confirmed: BTreeMap<u64, u64>,
}

/// The node IDs of a cluster.
pub(super) struct Roster {
    pub(super) members: BTreeSet<u64>,
    pub(super) voters: BTreeSet<u64>,
}

/// A difference between a member's digest and those of others. The order is by precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Finding {
    /// It has stopped, because it has committed entries that the majority lacks. Only its removal ends the finding.
    Forked,
    /// At this index, it differs from the majority. Only its removal ends the finding.
    Outvoted(u64),
    /// At this index, it differs from another member, and no majority shows which one is right.
    Disputed(u64),
}

/// A member's digest at one index.
struct Vote {
    member: u64,
    digest: u64,
    /// See [`DigestSamples::since`].
    since: u64,
}

impl Verdict {
    /// Adds what another member has saved.
    pub(super) fn merge(&mut self, other: &Self) {
        for (member, since) in &other.confirmed {
            self.confirm(*member, *since);
        }
        for (member, finding) in &other.findings {
            self.add(*member, *finding);
        }
    }

    /// Adds what follows from the digests of the members that have responded.
    pub(super) fn compare(&mut self, roster: &Roster, samples: &BTreeMap<u64, DigestSamples>) {
        self.findings.retain(|member, _| roster.members.contains(member));
        self.confirmed.retain(|member, _| roster.members.contains(member));
        let indexes: BTreeSet<u64> =
            samples.values().flat_map(|one| one.by_index.keys().copied()).collect();
        for index in indexes {
            let in_service = samples.iter().filter(|(id, _)| !self.is_stopped(**id));
            let votes = in_service.filter_map(|(member, DigestSamples { since, by_index })| {
                Some(Vote { member: *member, digest: *by_index.get(&index)?, since: *since })
            });
            let votes: Vec<Vote> = votes.collect();
            self.count(roster, index, &votes);
        }
        // The operator has settled the dispute by keeping one voter, which nobody may be left to confirm.
        if roster.voters.len() == 1 && self.findings.keys().eq(&roster.voters) {
            self.findings.retain(|_, finding| !matches!(finding, Finding::Disputed(_)));
        }
    }

    pub(super) fn is_stopped(&self, member: u64) -> bool {
        matches!(self.findings.get(&member), Some(Finding::Forked | Finding::Outvoted(_)))
    }

    pub(super) fn outvoted_at(&self, member: u64) -> Option<u64> {
        let Finding::Outvoted(index) = self.findings.get(&member)? else { return None };
        Some(*index)
    }

    fn count(&mut self, roster: &Roster, index: u64, votes: &[Vote]) {
        let is_unanimous = votes.windows(2).all(|pair| pair[0].digest == pair[1].digest);
        let majority = self.majority(roster, votes);
        let is_uncontested = is_unanimous && self.are_all_present(roster, votes);
        for &Vote { member, digest, since } in votes {
            // A snapshot that has overwritten one side of a dispute does not show that this side was wrong.
            let is_overwritten = self.disputed_at(member).is_some_and(|at| at <= since);
            if majority.is_some_and(|right| right != digest) {
                self.add(member, Finding::Outvoted(index));
            } else if majority.is_some() || is_uncontested && !is_overwritten {
                self.confirm(member, since.min(index));
                if self.disputed_at(member).is_some_and(|at| at <= index) {
                    self.findings.remove(&member);
                }
            } else if !is_unanimous {
                self.add(member, Finding::Disputed(index));
            }
        }
    }

    /// Whether everybody who could contradict a copy has a vote. Only its followers can contradict a single voter.
    fn are_all_present(&self, roster: &Roster, votes: &[Vote]) -> bool {
        let needed = if roster.voters.len() == 1 { &roster.members } else { &roster.voters };
        needed.iter().chain(self.findings.keys()).all(|member| {
            self.is_stopped(*member) || votes.iter().any(|vote| vote.member == *member)
        })
    }

    fn disputed_at(&self, member: u64) -> Option<u64> {
        let Finding::Disputed(index) = self.findings.get(&member)? else { return None };
        Some(*index)
    }

    fn is_confirmed(&self, member: u64, since: u64) -> bool {
        since <= self.confirmed.get(&member).copied().unwrap_or(NO_SNAPSHOT)
    }

    fn confirm(&mut self, member: u64, since: u64) {
        if !self.is_confirmed(member, since) {
            self.confirmed.insert(member, since);
        }
    }

    /// The digest of a majority of the voters. A single voter is as likely to be wrong as its follower, so a second
    /// member must confirm it.
    fn majority(&self, roster: &Roster, votes: &[Vote]) -> Option<u64> {
        let independent = || votes.iter().filter(|vote| self.is_confirmed(vote.member, vote.since));
        independent().map(|vote| vote.digest).find(|candidate| {
            let holders = || independent().filter(|vote| vote.digest == *candidate);
            let support = holders().filter(|vote| roster.voters.contains(&vote.member)).count();
            support > roster.voters.len() / 2 && holders().count() > 1
        })
    }

    /// Adds a finding, unless the member has a graver or an earlier one.
    fn add(&mut self, member: u64, new: Finding) {
        self.findings.entry(member).and_modify(|known| *known = new.min(*known)).or_insert(new);
    }
}

#[cfg(test)]
mod tests {
    use super::Finding::{Disputed, Outvoted};
    use super::*;

    const GOOD: &[(u64, u64)] = &[(64, 1), (70, 2)];
    const BAD: &[(u64, u64)] = &[(64, 1), (70, 3)];
    const WORSE: &[(u64, u64)] = &[(64, 1), (70, 4)];
    const BEHIND: &[(u64, u64)] = &[(64, 1), (66, 5)];
    const DOWN: &[(u64, u64)] = &[];
    const DISPUTE: [(u64, Finding); 2] = [(1, Disputed(70)), (2, Disputed(70))];

    /// Members are numbered from 1, and the voters come first.
    fn after(
        known: &[(u64, Finding)],
        voters: u64,
        members: &[&[(u64, u64)]],
    ) -> Vec<(u64, Finding)> {
        let mut verdict =
            Verdict { findings: known.iter().copied().collect(), ..Verdict::default() };
        let members: Vec<_> = members.iter().map(|digests| samples(NO_SNAPSHOT, digests)).collect();
        round(&mut verdict, voters, &members)
    }

    fn round(verdict: &mut Verdict, voters: u64, members: &[DigestSamples]) -> Vec<(u64, Finding)> {
        let count = voters.max(members.len() as u64);
        let roster = Roster { members: (1..=count).collect(), voters: (1..=voters).collect() };
        verdict.compare(&roster, &(1..).zip(members.iter().cloned()).collect());
        verdict.findings.clone().into_iter().collect()
    }

    fn all_disputed(index: u64) -> [(u64, Finding); 3] {
        [1, 2, 3].map(|member| (member, Disputed(index)))
    }

    fn samples(since: u64, digests: &[(u64, u64)]) -> DigestSamples {
        DigestSamples { since, by_index: digests.iter().copied().collect() }
    }

    #[test]
    fn digests_are_compared_only_at_equal_indexes() {
        assert_eq!(after(&[], 3, &[GOOD, GOOD, BEHIND, DOWN, &[(7, 9)]]), []);
        assert_eq!(after(&[], 3, &[GOOD, BEHIND, &[(64, 9), (65, 9)]]), [(3, Outvoted(64))]);
    }

    #[test]
    fn majority_of_the_voters_outvotes_any_number_of_other_members() {
        let outvoted = [1, 4, 5].map(|member| (member, Outvoted(70)));
        assert_eq!(after(&[], 3, &[BAD, GOOD, GOOD, BAD, BAD]), outvoted);
    }

    #[test]
    fn nobody_is_outvoted_without_a_majority() {
        assert_eq!(after(&[], 2, &[GOOD, BAD]), DISPUTE);
        assert_eq!(after(&[], 3, &[GOOD, BAD, DOWN]), DISPUTE);
        let all = [1, 2, 3].map(|member| (member, Disputed(70)));
        assert_eq!(after(&[], 3, &[GOOD, BAD, WORSE]), all);
        assert_eq!(after(&[], 2, &[GOOD, BAD, GOOD]), all);
        assert_eq!(after(&[], 5, &[GOOD, BAD, GOOD]), all);
    }

    #[test]
    fn single_voter_needs_a_second_member_to_outvote_a_follower() {
        assert_eq!(after(&[], 1, &[GOOD, BAD]), DISPUTE);
        assert_eq!(after(&[], 1, &[BAD, GOOD, GOOD]), [1, 2, 3].map(|id| (id, Disputed(70))));
        assert_eq!(after(&[], 1, &[GOOD, BAD, GOOD]), [(2, Outvoted(70))]);
    }

    #[test]
    fn dispute_lasts_until_a_majority_decides_it_or_one_side_is_removed() {
        assert_eq!(after(&DISPUTE, 3, &[GOOD, DOWN, BEHIND]), DISPUTE);
        assert_eq!(after(&DISPUTE, 1, &[GOOD, DOWN]), DISPUTE);
        assert_eq!(after(&DISPUTE, 3, &[GOOD, DOWN, GOOD]), DISPUTE[1..]);
        assert_eq!(after(&DISPUTE, 3, &[GOOD, BAD, GOOD]), [(2, Outvoted(70))]);
        assert_eq!(after(&DISPUTE[..1], 1, &[GOOD]), []);
    }

    #[test]
    fn outvoted_member_stays_so_and_has_no_say() {
        let known = [(3, Outvoted(8))];
        assert_eq!(after(&known, 3, &[GOOD, GOOD, GOOD]), known);
        assert_eq!(after(&known, 3, &[GOOD, BAD, BAD])[..2], DISPUTE);
    }

    #[test]
    fn copy_does_not_confirm_an_older_difference_that_is_found_only_now() {
        let (good, bad) = ([(70, 2), (80, 6)], [(70, 3), (80, 7)]);
        for (copy, index) in [(samples(70, &bad), 70), (samples(75, &bad[1..]), 80)] {
            let found = round(
                &mut Verdict::default(),
                3,
                &[samples(NO_SNAPSHOT, &bad), samples(NO_SNAPSHOT, &good), copy],
            );
            assert_eq!(found, [DISPUTE[0], DISPUTE[1], (3, Disputed(index))]);
        }
    }

    #[test]
    fn copy_of_one_side_does_not_decide_a_dispute() {
        let mut verdict = Verdict { findings: DISPUTE.into(), ..Verdict::default() };
        let members =
            [samples(NO_SNAPSHOT, GOOD), samples(NO_SNAPSHOT, BAD), samples(70, &BAD[1..])];
        assert_eq!(round(&mut verdict, 3, &members), all_disputed(70));
    }

    #[test]
    fn copy_does_not_outvote_a_member_that_was_down_meanwhile() {
        for voters in [1, 3] {
            let (mut verdict, bad) = (Verdict::default(), [(900, 7)]);
            let members = |second| {
                [samples(NO_SNAPSHOT, &bad), samples(NO_SNAPSHOT, second), samples(75, &bad)]
            };
            assert_eq!(round(&mut verdict, voters, &members(DOWN)), []);
            assert_eq!(round(&mut verdict, voters, &members(&[(900, 6)])), all_disputed(900));
        }
    }

    #[test]
    fn copy_counts_under_any_later_leader_once_the_voters_have_confirmed_it() {
        for since in [NO_SNAPSHOT, 50] {
            let members = |first, others| {
                [
                    samples(NO_SNAPSHOT, first),
                    samples(since, others),
                    samples(60, others),
                    samples(NO_SNAPSHOT, DOWN),
                ]
            };
            let (mut earlier, mut later) = (Verdict::default(), Verdict::default());
            assert_eq!(round(&mut earlier, 3, &members(BEHIND, BEHIND)), []);
            later.merge(&earlier);
            assert_eq!(round(&mut later, 3, &members(BAD, GOOD)), [(1, Outvoted(70))]);
        }
    }

    #[test]
    fn confirming_one_copy_does_not_confirm_an_older_one() {
        let mut verdict = Verdict::default();
        let members = |first, older, newer| {
            [
                samples(NO_SNAPSHOT, first),
                samples(NO_SNAPSHOT, &GOOD[1..]),
                samples(50, older),
                samples(60, newer),
            ]
        };
        assert_eq!(round(&mut verdict, 2, &members(GOOD, DOWN, GOOD)), []);
        assert_eq!(round(&mut verdict, 3, &members(BAD, BAD, DOWN)), all_disputed(70));
    }

    #[test]
    fn snapshot_that_overwrites_one_side_does_not_end_a_dispute() {
        let mut verdict = Verdict { findings: DISPUTE.into(), ..Verdict::default() };
        let members = [NO_SNAPSHOT, 800].map(|since| samples(since, &[(832, 6), (900, 7)]));
        assert_eq!(round(&mut verdict, 2, &members), DISPUTE[1..]);
    }
}
