//! What a node needs for its own work, as the request pipeline is for that of its clients. This crate must not know
//! about a particular job, the node's configuration, sockets or the system clock; it reaches its machine through
//! [`Host`], so that the simulation can run the same code.
//!
//! A [`Job`] has one repeatable round. The [`Supervisor`] decides where and when it runs, and records the results on
//! the `board`. A round works with a [`Control`], which provides the state, the time (`clock`), and the only way to
//! commit a [`Change`].

#![deny(clippy::disallowed_types)]

mod backoff;
mod board;
mod change;
mod clock;
mod control;
mod host;
mod job;
mod spec;
mod supervisor;
mod tenure;

pub use backoff::Backoff;
pub use board::{Condition, JobReport};
pub use change::{Change, ChangeError};
pub use clock::{Advance, ClusterClock, Retention, SERVICE_TIME};
pub use control::Control;
pub use host::Host;
pub use job::{Job, Next};
pub use spec::{Scope, Spec};
pub use supervisor::{Row, Supervisor};
