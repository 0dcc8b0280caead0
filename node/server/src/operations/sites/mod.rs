//! The operations of `conclave site`: `survey` reports the sites, `changes` changes them through the leader, and
//! `promotion` replaces a lost site without one.

mod changes;
mod promotion;
mod survey;

pub(super) use changes::{check_removal, name, set_lease, switch};
pub(super) use promotion::{await_promotion, plan_promotion, promote};
pub(super) use survey::survey;
