//! The journal: what each log entry changed in the policy, so that the change can be reviewed and undone.
//!
//! For each such entry, the journal has a [`Summary`] and a [`Delta`]. The values and credentials that the entry deleted
//! are in its **trash**. All three are on disk only, and are read through an [`Archive`].
//!
//! Invariant: a ciphertext is either live or in the trash of exactly one entry, so destroying it there is final.

mod archive;
mod authority;
mod deleters;
mod delta;
mod destroy;
mod execute;
mod kv_trash;
mod later;
mod legacy;
mod paths;
mod record;
pub mod rows;
mod selection;
pub mod undo;

pub use self::archive::{Archive, Excerpt, Write};
pub use self::authority::{Authority, Basis};
pub use self::delta::{Delta, Incarnation, Origin, RowChange, Scope, Summary};
pub use self::execute::{execute, reads_archive};
pub use self::paths::{PathChanges, PathPart};
pub use self::record::{TRASH_BYTES_MAX, check_trash_size};
pub use self::selection::SkipReason;
