//! Suggests the valid name that a user probably meant.

/// Longer input is cut, so that the comparison takes bounded time.
pub(crate) const COMPARED_CHARS_MAX: usize = 64;

/// The candidate that is most similar to `name`, ignoring case.
pub fn nearest<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let name = name.chars().take(COMPARED_CHARS_MAX).collect::<String>().to_lowercase();
    let similarity =
        |candidate: &str| strsim::normalized_damerau_levenshtein(&name, &candidate.to_lowercase());
    candidates.into_iter().max_by(|one, other| similarity(one).total_cmp(&similarity(other)))
}
