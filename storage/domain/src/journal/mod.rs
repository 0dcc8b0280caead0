//! The journal: what each log entry changed in the policy or in a folder, so that the change can be reviewed and undone.
//!
//! For each such entry, the journal has a [`Summary`] and a [`Delta`]. The values and credentials that the entry deleted
//! are in its **trash**. All three are on disk only, and are read through an [`Archive`].
//!
//! Invariant: a ciphertext is either live or in the trash of exactly one entry, so destroying it there is final.

mod archive;
mod authority;
mod decide;
mod deleters;
mod delta;
mod destroy;
pub(crate) mod kv_trash;
mod later;
pub(crate) mod legacy;
mod memory;
pub mod overtaken;
mod paths;
mod readers;
mod record;
mod retention;
mod reversal;
pub mod rows;
mod selection;
pub mod undo;

pub(crate) use self::archive::Changes;
pub use self::archive::{Archive, Excerpt, Write};
pub use self::authority::{Authority, Basis};
pub(crate) use self::decide::decide;
pub use self::delta::{
    Delta, Incarnation, Origin, RowChange, Scope, SecretChange, Source, Summary,
};
pub use self::memory::MemoryArchive;
pub use self::paths::{PathChanges, PathPart};
pub use self::readers::reads_archive;
pub(crate) use self::readers::{is_compared, origin};
pub(crate) use self::record::Applied;
pub use self::record::{TRASH_BYTES_MAX, check_trash_size};
pub(crate) use self::retention::next_retention;
pub use self::selection::SkipReason;
