//! The cluster itself: its members, sites, settings and feature level.

pub(crate) mod decide;
pub(crate) mod effects;
pub(crate) mod members;
pub(crate) mod sites;
