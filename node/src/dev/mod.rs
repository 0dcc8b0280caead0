//! Development clusters on one machine: the nodes are child processes of this program, on loopback or in network
//! namespaces. `conclave dev`, the chaos tests and the benchmarks use [`DevCluster`].

mod banner;
mod cluster;
mod command;
mod layout;
pub(crate) mod logged_in;
mod options;
mod ports;

pub use cluster::{DevCluster, NodeSnapshot};
pub use command::{DevOptions, command};
pub use layout::RaftTiming;
pub use options::{ClusterOptions, NodeOptions, Reexec};
pub use ports::reserve_port;
