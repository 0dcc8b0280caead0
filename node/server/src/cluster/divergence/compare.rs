//! Decides from the members' digests which of them have diverged.

use std::collections::{BTreeMap, BTreeSet};

use conclave_storage::state::DigestSamples;
use serde::{Deserialize, Serialize};

/// The findings about members, by node ID.
pub(super) type Findings = BTreeMap<u64, Finding>;

/// A difference between a member's digest and those of others. The order is by precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Finding {
    /// At this index, it differs from the majority. Only its removal ends the finding.
    Outvoted(u64),
    /// At this index, it differs from another member, and no majority shows which one is right.
    Disputed(u64),
}

/// Adds a finding, unless the member has a graver or an earlier one.
pub(super) fn add(findings: &mut Findings, member: u64, new: Finding) {
    findings.entry(member).and_modify(|known| *known = new.min(*known)).or_insert(new);
}

/// Updates the findings with the digests of the members that have responded.
pub(super) fn compare(
    findings: &mut Findings,
    voters: &BTreeSet<u64>,
    samples: &BTreeMap<u64, DigestSamples>,
) {
    let indexes: BTreeSet<u64> =
        samples.values().flat_map(|one| one.by_index.keys().copied()).collect();
    for index in indexes {
        let digests = evidence(findings, samples, index);
        let majority = majority(voters, &digests);
        let is_unanimous = digests.windows(2).all(|pair| pair[0].1 == pair[1].1);
        for (member, digest) in digests {
            match majority {
                Some(right) if digest != right => add(findings, member, Finding::Outvoted(index)),
                Some(_) => {
                    if matches!(findings.get(&member), Some(Finding::Disputed(at)) if *at <= index)
                    {
                        findings.remove(&member);
                    }
                }
                None if is_unanimous => {}
                None => add(findings, member, Finding::Disputed(index)),
            }
        }
    }
    // The operator has settled the dispute by keeping one voter, which nobody may be left to confirm.
    if voters.len() == 1 && findings.keys().eq(voters) {
        findings.retain(|_, finding| matches!(finding, Finding::Outvoted(_)));
    }
}

/// The members and their digests at an index. A member that may have copied its state from one side of a dispute
/// is left out, because it would outvote the other side whether or not that is wrong.
fn evidence(
    findings: &Findings,
    samples: &BTreeMap<u64, DigestSamples>,
    index: u64,
) -> Vec<(u64, u64)> {
    let disputed = findings.values().filter_map(|finding| match finding {
        Finding::Disputed(index) => Some(*index),
        Finding::Outvoted(_) => None,
    });
    let open_since = disputed.clone().min().filter(|_| disputed.count() > 1);
    let first_in_doubt = open_since.map_or(index, |open| open.min(index));
    let digests = samples.iter().filter_map(|(member, DigestSamples { since, by_index })| {
        let digest = *by_index.get(&index)?;
        let has_say = match findings.get(member) {
            Some(Finding::Outvoted(_)) => false,
            Some(Finding::Disputed(_)) => true,
            None => *since < first_in_doubt,
        };
        has_say.then_some((*member, digest))
    });
    digests.collect()
}

/// The digest of a majority of the voters. A single voter is as likely to be wrong as its follower, so a second member
/// must confirm it.
fn majority(voters: &BTreeSet<u64>, digests: &[(u64, u64)]) -> Option<u64> {
    digests.iter().map(|(_, digest)| *digest).find(|candidate| {
        let holders = || digests.iter().filter(|(_, digest)| digest == candidate);
        let support = holders().filter(|(member, _)| voters.contains(member)).count();
        support > voters.len() / 2 && holders().count() > 1
    })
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
        let samples = members.iter().map(|digests| samples(0, digests));
        let mut findings = known.iter().copied().collect();
        compare(&mut findings, &(1..=voters).collect(), &(1..).zip(samples).collect());
        findings.into_iter().collect()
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
        for copy in [samples(70, &bad), samples(75, &bad[1..])] {
            let all = [(1, samples(0, &bad)), (2, samples(0, &good)), (3, copy)];
            let mut findings = Findings::new();
            compare(&mut findings, &[1, 2, 3].into(), &all.into());
            assert_eq!(findings, Findings::from(DISPUTE));
        }
    }

    #[test]
    fn copy_of_one_side_does_not_decide_a_dispute() {
        let samples = [(1, samples(0, GOOD)), (2, samples(0, BAD)), (3, samples(70, &BAD[1..]))];
        let mut findings = Findings::from(DISPUTE);
        compare(&mut findings, &[1, 2, 3].into(), &samples.into());
        assert_eq!(findings, Findings::from(DISPUTE));
    }
}
