//! Certificate policies (RFC 5280, section 6.1).
//!
//! Any policy is acceptable, so a path fails only if one of its CAs requires a policy and none is left. The
//! last level of the RFC's policy tree decides that, and the tree, which can grow exponentially, is not built.

use std::collections::BTreeSet;

const ANY: &str = "2.5.29.32.0";

/// The policy extensions of a certificate. Policies are OIDs.
#[derive(Debug, Clone, Default)]
pub(crate) struct Policies {
    pub(crate) asserted: BTreeSet<String>,
    /// Pairs of a policy of the issuer and an equivalent policy of the subject.
    pub(crate) mappings: Vec<(String, String)>,
    /// These three count the certificates that may follow before the restriction applies.
    pub(crate) require_explicit: Option<u32>,
    pub(crate) inhibit_mapping: Option<u32>,
    pub(crate) inhibit_any: Option<u32>,
}

/// Whether the policies of a path are valid. `cas` starts below the root, and says of each CA whether it is
/// self-issued.
pub(crate) fn are_valid<'a>(
    cas: impl Iterator<Item = (&'a Policies, bool)>,
    leaf: &'a Policies,
) -> bool {
    let mut expected = BTreeSet::from([ANY]);
    let [mut until_explicit, mut until_no_mapping, mut until_no_any] = [u32::MAX; 3];
    for (ca, is_self_issued) in cas {
        if ca.mappings.iter().any(|(from, to)| from == ANY || to == ANY) {
            return false;
        }
        let valid = ca.valid_among(&expected, until_no_any > 0 || is_self_issued);
        expected = ca.expected_below(&valid, until_no_mapping > 0);
        for (counter, limit) in [
            (&mut until_explicit, ca.require_explicit),
            (&mut until_no_mapping, ca.inhibit_mapping),
            (&mut until_no_any, ca.inhibit_any),
        ] {
            let counted = counter.saturating_sub(u32::from(!is_self_issued));
            *counter = counted.min(limit.unwrap_or(u32::MAX));
        }
    }
    let is_required = until_explicit <= 1 || leaf.require_explicit == Some(0);
    !is_required || !leaf.valid_among(&expected, until_no_any > 0).is_empty()
}

impl Policies {
    fn valid_among<'a>(
        &'a self,
        expected: &BTreeSet<&'a str>,
        allows_any: bool,
    ) -> BTreeSet<&'a str> {
        let named = self.asserted.iter().map(String::as_str).filter(|policy| *policy != ANY);
        let mut valid: BTreeSet<&str> =
            named.filter(|policy| expected.contains(policy) || expected.contains(ANY)).collect();
        if allows_any && self.asserted.contains(ANY) {
            valid.extend(expected);
        }
        valid
    }

    fn expected_below<'a>(
        &'a self,
        valid: &BTreeSet<&'a str>,
        allows_mapping: bool,
    ) -> BTreeSet<&'a str> {
        let mut expected = valid.clone();
        for (from, _) in &self.mappings {
            expected.remove(from.as_str());
        }
        let applied = self.mappings.iter().filter(|(from, _)| {
            allows_mapping && (valid.contains(from.as_str()) || valid.contains(ANY))
        });
        expected.extend(applied.map(|(_, to)| to.as_str()));
        expected
    }
}
