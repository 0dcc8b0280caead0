//! Fault-injection tests: drills on real processes, and seeded simulations.
//!
//! - [`history`]: recorded client operations; [`checker`]: verifies them, one invariant per file
//! - [`workload`]: the recorded load on real nodes; [`node_client`]: the HTTPS client, which never
//!   retries; [`retrying_load`]: a load behind a load balancer, with retries
//! - [`process`]: real nodes as child processes, and faults for them; [`drill`]: the tests with
//!   them, and the report
//! - [`sim`]: whole clusters in one thread, with simulated network, disks and time
//! - [`rng`]: the seed of every run
//!
//! A *drill* injects faults into real processes, a *simulation* into simulated ones. A *trial* is
//! one fault and the recovery from it. A verdict is *valid*, *invalid* (an invariant was violated)
//! or *unknown* (the fault had no effect, or too little was observed); unknown is not a pass.

pub mod checker;
pub mod drill;
pub mod history;
pub mod node_client;
pub mod process;
pub mod retrying_load;
pub mod rng;
pub mod sim;
pub mod stopwatch;
pub mod workload;
