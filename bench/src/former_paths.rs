//! The paths that the public modules had in earlier releases.

pub use crate::benchmarks::{
    audit, cost, delivery, events, idle, layers, paging, revocation, scale, stalls,
};
pub use crate::compare::measure;
pub use crate::metrics::{calibrate, histogram, usage};
pub use crate::report::figures;
pub use crate::util::{scratch, tls};
