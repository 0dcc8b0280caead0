//! Two sites: the voters of the active site vote, and those of the passive site are learners.
//!
//! - `switch` moves the votes to the other site with ordinary membership changes.
//! - `promotion` elects, within one site, the founder of a new [timeline](crate::timeline), and `founding` turns the
//!   founder's log into the first snapshot. The engine keeps running throughout.
//! - `exchange` spreads reports, from which the other members learn of the timeline and the leader renews its `lease`.
//! - `inquiry` reaches the nodes that no exchange can, and convinces them with the signatures of `endorsement`.
//! - `transition` takes a node out of its timeline and into the next one. `messages` has the calls.
//! - `retirement` fences a cluster that a recovery has replaced, and lifts that fence.
//! - `progress` measures the passive site and a switch, for health checks and metrics.
//!
//! A cluster without sites sends none of these calls.

mod endorsement;
mod exchange;
mod founding;
mod inquiry;
mod lease;
mod messages;
mod progress;
mod promotion;
mod retirement;
mod service;
mod switch;
#[cfg(test)]
mod tests;
mod transition;

pub use crate::node::site_state::Stray;
pub(crate) use endorsement::run as collect_endorsements;
pub(crate) use exchange::run as exchange_reports;
pub(crate) use inquiry::run as send_inquiries;
pub use messages::PromoteError;
pub use promotion::PromotionPlan;
pub(crate) use transition::run as finish_transitions;
