//! Temporary access: a group membership with an expiry, which its member requests and others approve.
//!
//! The membership is one more edge in the graph of roles, so every permission check includes it. It is not one of the
//! rows that policy declares, so loads, exports and undo do not see it. Between its expiry and the entry that removes it,
//! readers and commands use [`crate::state::State::without_expired_memberships`].
//!
//! A command is decided by its own time, and the log itself checks the rules of approval.

mod decide;
mod effects;
mod rules;

pub use decide::{authorize, awaits, due, reviewed};
pub(crate) use effects::{consequences, effects_of_event};
pub use rules::{
    MAX_TTL_ANNOTATION, Objection, Rules, is_rule_annotation, may_decide, may_end, may_see,
};
