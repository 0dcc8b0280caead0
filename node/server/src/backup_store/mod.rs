//! Scheduled backups and audit archives in a directory or a bucket.
//!
//! The store is the schedule: any member that finds the newest backup too old creates one. There is no lock,
//! because a duplicate does no harm.

mod audit_archive;
mod bucket;
mod catalog;
mod directory;
mod key;
mod mount;
mod name;
mod retention;
mod selection;
mod store;
mod upload;
mod verify;

pub(crate) use audit_archive::{archive_name, store_archive};
pub use catalog::Catalog;
pub use conclave_operations::results::StoredBackup;
pub(crate) use directory::ensure_space;
pub use key::load_key;
pub(crate) use key::{NEEDS_SHARES, cluster_key};
pub use name::is_scheduled;
pub use selection::Selection;
pub(crate) use upload::{BACKUP_JOB, back_up, count_expired, inspect_newest, record_failure};
pub(crate) use verify::read_everything;
pub use verify::verify;
