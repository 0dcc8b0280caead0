//! The operations of `conclave cluster site`: `survey` reports the sites, `changes` changes them through the leader, and
//! `promotion` replaces a lost site without one.

mod changes;
mod lost;
mod promotion;
mod survey;

pub(super) use changes::check_removal;
