//! Key-value (KV) paths: a view of variables, grouped by the prefix of their IDs, for clients of Vault.

pub mod convention;
mod paths;
pub(crate) mod place;
mod versions;
mod write;

pub use paths::{
    BUILT_IN_MOUNT, KEYS_MAX, Mount, MountVersion, RESERVED_MOUNTS, has_value, heir, keys, mount,
    variables,
};
pub use place::{KEY_BYTES_MAX, may_add_keys, may_write};
pub(crate) use versions::effects_of_entry;
pub use versions::{deleted_keys_at, history, keys_at};
pub use write::METADATA_BYTES_MAX;
pub(crate) use write::decide;
