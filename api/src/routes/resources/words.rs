//! Search by beginnings of words, for results while somebody types: `db pass` finds `app/db/password`.

use conclave_domain::id::ResourceId;
use conclave_domain::state::State;

/// The beginnings to look for, in lower case.
pub(super) struct Words(Vec<String>);

impl Words {
    pub(super) fn parse(text: &str) -> Self {
        let words = text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
        let mut words: Vec<String> = words.map(str::to_lowercase).collect();
        words.sort_unstable();
        words.dedup();
        Self(words)
    }

    /// Whether each begins a word of the identifier or of an annotation's value.
    pub(super) fn matches(&self, state: &State, id: &ResourceId) -> bool {
        self.0.iter().all(|word| {
            begins_a_word(word, id.identifier())
                || state.annotations(id).any(|(_, one)| begins_a_word(word, &one.value))
        })
    }
}

fn begins_a_word(beginning: &str, text: &str) -> bool {
    let text = text.to_lowercase();
    text.match_indices(beginning).any(|(at, _)| !text[..at].ends_with(char::is_alphanumeric))
}
