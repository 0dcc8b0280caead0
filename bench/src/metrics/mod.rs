//! What is measured: latencies, the resource usage of processes, and the speed of the machine itself.

pub mod calibrate;
pub mod histogram;
pub mod usage;
