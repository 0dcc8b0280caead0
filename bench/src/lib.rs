//! Benchmarks of Conclave and of the servers it is compared with.
//!
//! One run starts a server on loopback (Conclave's own development cluster, or a peer with the same
//! durability, TLS and value size), drives it with the same generator, and reports medians and ratios
//! together with what the machine could do in the same minute.
//!
//! Each module uses only those above it in this table.
//!
//! | Module | Contents |
//! |---|---|
//! | [`error`] | The error type |
//! | [`util`] | Certificates, temporary directories and repeatable random numbers |
//! | [`metrics`] | Latency histograms, resource usage, and the machine's current fsync latency and RSA signing rate |
//! | [`wire`] | One keep-alive connection: HTTP/1.1, or gRPC over HTTP/2, with requests built beforehand |
//! | [`load`] | The closed loop (peak rate) and the open loop (latency from the intended start) |
//! | [`servers`] | The servers under test: `conclave`, `etcd`, `openbao`, `nginx`, `slapd` |
//! | [`compare`] | Measurements of two servers in turn (A/B/A/B) |
//! | [`report`] | Medians, ratios and limits, as text and as JSON |
//! | [`benchmarks`] | The benchmarks that have a report of their own, such as `scale`, `stalls` and `cost` |
//! | `suite` | The list of the published reports |
//! | [`cli`] | The arguments, and the run from start to exit code |
//!
//! Nothing here asserts a speed. `results/README.md` explains how to read a report.

#![expect(
    clippy::cast_precision_loss,
    reason = "counts and times of a run stay far below 2^52, where a float is exact"
)]

pub mod benchmarks;
pub mod cli;
pub mod compare;
pub mod error;
mod former_paths;
pub mod load;
pub mod metrics;
pub mod report;
pub mod servers;
mod suite;
pub mod util;
pub mod wire;

pub use error::BenchError;

#[doc(hidden)]
pub use former_paths::*;
