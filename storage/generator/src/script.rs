//! The form in which a feature declares its commands.

use crate::context::{Context, Proposal};

/// Derives a command from the state, unless the state lacks something that the command needs.
pub(crate) type Step = fn(&Context<'_>) -> Option<Proposal>;

/// A relative frequency, and steps that run in order. Several steps reach states that chance alone rarely does.
pub(crate) type Script = (usize, &'static [Step]);

pub(crate) struct Workload {
    /// How often it is chosen, relative to other workloads.
    pub(crate) weight: usize,
    /// The feature level of its oldest command.
    pub(crate) level: u32,
    /// Creates what the scripts need, or restores it after other scripts have deleted it.
    pub(crate) setup: &'static [Step],
    pub(crate) scripts: &'static [Script],
}
