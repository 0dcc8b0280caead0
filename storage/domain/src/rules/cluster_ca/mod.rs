//! The certificates of the cluster's own CA.

pub(crate) mod decide;
