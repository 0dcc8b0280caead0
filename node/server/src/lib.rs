//! A node of a cluster: builds it from storage, consensus and the HTTP API, runs its background jobs, and carries out
//! what its operator asks for. This crate must not know about the command line, and it prints nothing but its log.
//!
//! Each module uses only those below it:
//!
//! ```text
//! runtime        start, serve, drain, stop; the watchdog
//! operations     what operators ask for: status, seeds, certificates, keys, settings
//! setup          create, restore and recover a cluster
//! startup        wait for the master key, and build the node
//! jobs           the node's own work
//! lost           the changes that a promotion has lost
//! backup_store   scheduled backups in a directory or a bucket
//! backup         backups
//! running_node   the node that jobs and operations work with
//! cluster        calls between nodes, joining, the members' health
//! keys           the root key and the cipher, which follow the replicated state
//! data_dir       the node's own files
//! cloud          requests to cloud services, and their credentials
//! haproxy        the configuration of a load balancer
//! cluster_ca     the certificates of the nodes
//! unseal         where the master key comes from
//! audit          records of cluster changes, and the export format
//! admin          the two ends of the admin socket
//! membership     seeds and the records of members
//! process        signals, systemd, logs and metrics
//! secret_file    files that only the node may read
//! config         the configuration file and the environment
//! ```

pub mod admin;
pub mod audit;
pub mod backup;
pub mod backup_store;
mod cloud;
pub mod cluster;
pub mod cluster_ca;
pub mod config;
pub mod data_dir;
pub mod edge;
mod edge_status;
mod hpke;
pub mod jobs;
pub mod keys;
pub mod lost;
pub mod membership;
pub mod operations;
pub mod process;
pub mod running_node;
pub mod runtime;
mod secret_file;
pub mod setup;
pub mod startup;
pub mod unseal;
