//! The background tasks of a member, which react to time and to changes of its engine.

pub(crate) mod cadence;
pub(crate) mod conflict_check;
pub(crate) mod crash_detection;
pub(crate) mod discovery;
pub(crate) mod election_floor;
pub(crate) mod heartbeats;
pub(crate) mod retention;
pub(crate) mod round_trips;
pub(crate) mod slow_disk;
pub(crate) mod sync_check;
pub(crate) mod watchers;
