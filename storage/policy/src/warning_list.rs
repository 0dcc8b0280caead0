//! A list of warnings whose length is limited.

/// Most warnings of one sort that are listed for a load. The others are only counted.
const LISTED_MAX: usize = 20;

#[derive(Debug, Default)]
pub(super) struct WarningList {
    listed: Vec<String>,
    omitted: usize,
}

impl WarningList {
    /// Calls `warning` only if there is room for it.
    pub(super) fn add(&mut self, warning: impl FnOnce() -> String) {
        if self.listed.len() < LISTED_MAX {
            self.listed.push(warning());
        } else {
            self.omitted += 1;
        }
    }

    /// The warnings, followed by the number of omitted ones, which are called `subject`.
    pub(super) fn into_texts(mut self, subject: &str) -> Vec<String> {
        if self.omitted > 0 {
            self.listed.push(format!("Additional {subject}: {}.", self.omitted));
        }
        self.listed
    }
}
