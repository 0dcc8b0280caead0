//! Benchmarks of Conclave and of the servers it is compared with.
//!
//! One run starts a server on loopback (Conclave's own development cluster, or a peer with the same
//! durability, TLS and value size), drives it with the same generator, and reports medians and ratios
//! together with what the machine could do in the same minute.
//!
//! | module | purpose |
//! |---|---|
//! | [`cli`] | the arguments, and the run from start to exit code |
//! | `suite` | the list of the published reports |
//! | [`wire`] | one keep-alive connection: HTTP/1.1, or gRPC over HTTP/2, with requests built beforehand |
//! | [`load`] | closed loop (the peak) and open loop (latency from the intended start) |
//! | [`servers`] | the servers under test: `conclave`, `etcd`, `openbao`, `nginx`, `slapd` |
//! | [`compare`] | runs two servers in turn (A/B/A/B) |
//! | [`measure`] | rate, latency and resources of one server under load |
//! | [`calibrate`] | fsync latency and RSA signing rate of this machine, now |
//! | [`usage`] | processor time and bytes written of server processes, and of the machine as a whole |
//! | [`report`] | medians, ratios and limits, as text and as JSON |
//! | [`layers`] | single layers without network |
//! | [`scale`] | growth over three decades of secrets and roles |
//! | [`stalls`] | how long costly reads, dry runs and policy loads delay writes |
//! | [`paging`] | how the cost of reading a policy change grows with its size |
//! | [`revocation`] | how long watchers delay a revocation during a large policy load |
//! | [`audit`] | size and search time of the audit trail, and what reads at followers cost the leader |
//! | [`cost`] | instructions for one read, one write and one login |
//! | [`idle`] | CPU time of nodes without requests |
//! | [`events`] | latency and cost of event streams, and of queries about the past |
//! | [`delivery`] | KV reads, database credentials, the cost of leases, and `conclave run` |
//! | [`figures`] | reports that compare each result with its limit |
//! | `fixture` | the account and policies of `layers` and `scale` |
//! | [`histogram`] | latencies in buckets of under one per cent |
//! | [`tls`], [`scratch`], `random` | certificates, temporary files, repeatable random numbers |
//!
//! Nothing here asserts a speed. `results/README.md` explains how to read a report.

#![expect(
    clippy::cast_precision_loss,
    reason = "counts and times of a run stay far below 2^52, where a float is exact"
)]

pub mod audit;
pub mod calibrate;
pub mod cli;
pub mod compare;
pub mod cost;
pub mod delivery;
pub mod error;
pub mod events;
pub mod figures;
mod fixture;
pub mod histogram;
pub mod idle;
pub mod layers;
pub mod load;
pub mod measure;
pub mod paging;
mod random;
pub mod report;
pub mod revocation;
pub mod scale;
pub mod scratch;
pub mod servers;
pub mod stalls;
mod suite;
pub mod tls;
pub mod usage;
pub mod wire;

pub use error::BenchError;
