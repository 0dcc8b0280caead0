//! The flags with which a script finds out whether everything on a list of exposed secrets has been rotated.

use clap::Args;
use conclave_common::exit::{Exit, Failure};

/// `--check` and its waivers.
#[derive(Debug, Args)]
pub struct RotationCheck {
    /// Exit with code 1 if the list is not empty, or may be incomplete.
    #[arg(long)]
    check: bool,
    /// Let --check pass despite deleted values, once you have confirmed that they no longer work.
    #[arg(long, requires = "check")]
    ignore_deleted: bool,
    /// Let --check pass although audit records are missing, or you may not search for copies.
    #[arg(long, requires = "check")]
    allow_incomplete: bool,
}

/// What is on a list.
#[derive(Debug, Clone, Copy)]
pub struct Remaining {
    /// The error for the entries that can still be replaced, if there are any.
    pub unrotated: Option<&'static str>,
    /// Whether it has values that only a person can judge.
    pub has_deleted_values: bool,
    /// Whether entries may be missing.
    pub is_incomplete: bool,
}

impl RotationCheck {
    /// Fails if the check was requested and does not pass.
    pub fn apply(&self, remaining: Remaining) -> Result<(), Failure> {
        let deleted = (remaining.has_deleted_values && !self.ignore_deleted).then_some(
            "deleted values may still work; confirm that they do not, and add --ignore-deleted",
        );
        let incomplete = (remaining.is_incomplete && !self.allow_incomplete).then_some(
            "the list may be incomplete; review the warnings, and then add --allow-incomplete",
        );
        let message = remaining.unrotated.or(deleted).or(incomplete).filter(|_| self.check);
        message.map_or(Ok(()), |message| Err(Failure::new(Exit::Failed, message)))
    }
}
