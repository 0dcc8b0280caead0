//! The event stream. [`scan()`] decides what a watcher receives, without HTTP or a clock. The `reader` decodes new
//! entries once and wakes the watchers that they may concern, and a `feed` keeps the position of one request.
//! [`read_history`] searches the same entries, by the same rules.
//!
//! Invariants: applying an entry never waits for a watcher; a watcher holds no view while it waits for entries or for
//! its client; permissions are evaluated for each page.

pub(crate) mod batch;
mod by_resource;
mod describe;
mod disclosure;
pub(crate) mod edge_feed;
mod entry;
pub(crate) mod feed;
mod filter;
mod history;
mod message;
pub(crate) mod reader;
mod scan;
mod scope;
mod topic;
pub(crate) mod wire;

pub use self::batch::{Recent, ScanError};
pub use conclave_operations::results::HistoryEvent;

pub use self::describe::describe_event;
pub use self::entry::add_cascaded_removals;
pub use self::filter::Filter;
pub use self::history::read_history;
pub use self::message::{Change, EndReason, Message};
pub use self::scan::{Page, Watcher, scan};
pub use self::wire::timeline_id;
