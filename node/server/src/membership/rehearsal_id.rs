//! The mark of a rehearsal, which is a prefix of its cluster ID.
//!
//! The ID is in `node.json`, in every seed and in the authenticated header of every backup. So a node knows of the mark
//! before it has any state, and the mark needs no feature level.

/// Long enough that no random ID begins with it.
const PREFIX: &str = "7e577e577e577e57";

/// Whether a cluster ID is that of a rehearsal.
pub fn is_rehearsal(cluster_id: &str) -> bool {
    cluster_id.starts_with(PREFIX)
}

/// Turns a new, random cluster ID into that of a rehearsal, if `is_wanted`.
pub(crate) fn marked_if(is_wanted: bool, mut cluster_id: String) -> String {
    if is_wanted {
        cluster_id.replace_range(..PREFIX.len(), PREFIX);
    }
    cluster_id
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marked_id_keeps_its_length_and_its_random_half() {
        let random = || "00112233445566778899aabbccddeeff".to_owned();
        assert_eq!(marked_if(true, random()), "7e577e577e577e578899aabbccddeeff");
        assert!(is_rehearsal(&marked_if(true, random())));
        assert!(!is_rehearsal(&marked_if(false, random())));
    }
}
