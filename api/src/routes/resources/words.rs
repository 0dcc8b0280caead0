//! Search by beginnings of words, for results while somebody types: `db pass` finds `app/db/password`.

use conclave_api_core::error::ApiError;
use conclave_domain::state::State;
use conclave_domain::types::id::ResourceId;

/// Most different words in a search.
const WORDS_MAX: usize = 64;

/// The beginnings to look for, in lower case.
pub(super) struct Words(Vec<String>);

impl Words {
    pub(super) fn parse(text: &str) -> Result<Self, ApiError> {
        let words = text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
        distinct_words("words", words.map(str::to_lowercase).collect()).map(Self)
    }

    /// Whether each begins a word of the identifier or of an annotation's value.
    pub(super) fn matches(&self, state: &State, id: &ResourceId) -> bool {
        let mut missing: Vec<&str> = self.0.iter().map(String::as_str).collect();
        let annotations = state.annotations(id).map(|(_, one)| one.value.as_str());
        missing.is_empty()
            || std::iter::once(id.identifier()).chain(annotations).any(|text| {
                let text = text.to_lowercase();
                missing.retain(|word| !begins_a_word(word, &text));
                missing.is_empty()
            })
    }
}

/// The words of a search parameter without duplicates, if they are within the limit.
pub(crate) fn distinct_words(
    parameter: &str,
    mut words: Vec<String>,
) -> Result<Vec<String>, ApiError> {
    words.sort_unstable();
    words.dedup();
    if words.len() > WORDS_MAX {
        return Err(ApiError::InvalidArgument(format!(
            "'{parameter}' contains {} distinct words, and the limit is {WORDS_MAX}; use \
             fewer search terms",
            words.len()
        )));
    }
    Ok(words)
}

fn begins_a_word(beginning: &str, text: &str) -> bool {
    text.match_indices(beginning).any(|(at, _)| !text[..at].ends_with(char::is_alphanumeric))
}
