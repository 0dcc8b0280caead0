//! The names of the invariants that this workload checks.

pub(super) const SWITCH: &str = "E5 switch";
pub(super) const SUCCESSION: &str = "E6 succession of timelines";
pub(super) const LOSS: &str = "E7 lost writes";
pub(super) const FENCE: &str = "E8 fence";
pub(super) const CONVERGENCE: &str = "E9 convergence";
pub(super) const REACH: &str = "E10 reach of the fence";
