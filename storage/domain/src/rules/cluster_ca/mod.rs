//! The certificates of the cluster's own CA.

mod decide;
mod effects;
