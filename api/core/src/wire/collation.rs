//! Sorts names in lists like Conjur's database: by letters and digits first, then accents, then
//! case, then punctuation.

use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

/// The sort key of a name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct CollationKey {
    letters: String,
    accents: String,
    /// Upper case letters; lower case sorts first.
    capitals: Vec<bool>,
    /// Makes the order unique.
    name: String,
}

/// The sort key of a name.
pub fn collation_key(name: &str) -> CollationKey {
    let parts = || name.nfd().filter(|c| c.is_alphanumeric() || is_combining_mark(*c));
    let small = |c: char| c.to_lowercase();
    CollationKey {
        letters: parts().filter(|c| !is_combining_mark(*c)).flat_map(small).collect(),
        accents: parts().flat_map(small).collect(),
        capitals: parts().map(char::is_uppercase).collect(),
        name: name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::collation_key;

    #[test]
    fn letters_count_first_then_accents_then_case_then_punctuation() {
        let expected = [
            "dat",
            "data",
            "Data",
            "dâta",
            "Dâta",
            "data2",
            "Data2",
            "data_default_owner",
            "data/dynamic",
            "e",
            "é",
            "E\u{301}",
            "ea",
            "éb",
            "f",
            "z",
            "Z",
            "ω",
        ];
        let mut ids = expected.to_vec();
        ids.reverse();
        ids.sort_by_cached_key(|id| collation_key(id));
        assert_eq!(ids, expected);
    }
}
