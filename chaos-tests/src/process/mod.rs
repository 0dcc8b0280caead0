//! Runs real nodes as child processes, and injects faults into them.
//!
//! - [`cluster`]: creates a cluster with the public commands, starts and stops nodes, waits until it
//!   is healthy; `setup`: the configuration and the commands; [`node`]: the process of one node
//! - [`network`]: network namespaces, so that a node can be isolated; [`disk`]: a file system of
//!   its own for each node, so that its power can be cut; `wan`: distance between nodes
//! - [`balancer`]: HAProxy in front of the voters; [`ldap_server`]: an OpenLDAP server; [`ca`]: a
//!   certificate authority
//! - [`edge`]: an edge of the cluster; `edge_relay`: its link, which can be recorded and cut
//! - [`command`]: system commands and their cleanup
//!
//! Safety: traffic goes only to loopback or to namespaces created here; only processes started here
//! are signalled, by pid; every mount, loop device and namespace is removed on drop.

pub mod balancer;
pub mod ca;
mod client_tls;
pub(crate) mod clock;
pub mod cluster;
pub mod command;
pub mod disk;
pub mod edge;
pub(crate) mod edge_relay;
pub mod ldap_server;
pub mod network;
pub mod node;
pub(crate) mod poll;
pub(crate) mod postgres;
pub(crate) mod postgres_pair;
pub(crate) mod regions;
mod setup;
pub(crate) mod wan;
