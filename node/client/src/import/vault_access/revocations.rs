//! Revokes what an earlier policy file gave and the new one does not, because loading a file removes nothing that it
//! omits.

use std::collections::BTreeSet;

/// How each statement that gives access begins, and how its opposite does.
const OPPOSITES: [(&str, &str); 3] = [
    ("- !permit {role: !group \"", "- !deny {role: !group \""),
    ("- !permit {role: !host \"", "- !deny {role: !host \""),
    ("- !grant {role: !group \"", "- !revoke {role: !group \""),
];

/// Returns the new file with its revocations, and their number. Those of the earlier file are kept, because it may
/// never have been loaded.
pub(super) fn append(text: String, earlier: &str) -> (String, usize) {
    let current: BTreeSet<&str> = text.lines().collect();
    let mut revocations = BTreeSet::new();
    for line in earlier.lines().map(str::trim_end) {
        for (give, take) in OPPOSITES {
            if let Some(rest) = line.strip_prefix(give).or_else(|| line.strip_prefix(take))
                && !current.contains(format!("{give}{rest}").as_str())
            {
                revocations.insert(format!("{take}{rest}\n"));
            }
        }
    }
    let count = revocations.len();
    if count == 0 {
        return (text, 0);
    }
    let statements = text.strip_suffix("[]\n").unwrap_or(&text);
    let revocations: String = revocations.into_iter().collect();
    (
        format!("{statements}\n# Access that an earlier version of this file gave\n{revocations}"),
        count,
    )
}
