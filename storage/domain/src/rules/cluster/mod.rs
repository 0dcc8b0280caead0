//! The cluster itself: its members, sites, settings and feature level.

mod decide;
mod effects;
mod members;
mod sites;

pub use self::members::JOIN_TOKEN_CIDRS_MAX;
