//! Key-value (KV) paths: a view of variables, grouped by the prefix of their IDs, for clients of Vault.

mod paths;
mod versions;
mod write;

pub use paths::{
    BUILT_IN_MOUNT, KEYS_MAX, Mount, MountVersion, RESERVED_MOUNTS, keys, may_add_keys, may_write,
    mount, owning_policy, variables,
};
pub(crate) use versions::effects_of_entry;
pub use versions::{history, keys_at};
pub(crate) use write::decide;
pub use write::{GROUP_PRIVILEGES, KEY_BYTES_MAX, METADATA_BYTES_MAX};
