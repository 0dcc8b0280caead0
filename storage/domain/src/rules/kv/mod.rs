//! Key-value (KV) paths: a view of variables, grouped by the prefix of their IDs, for clients of Vault.

mod consequences;
pub mod convention;
mod lifecycle;
mod paths;
pub(crate) mod place;
mod versions;
mod write;

pub(crate) use consequences::consequences;
pub(crate) use lifecycle::{destroys_dropped_values, may_purge_deleted};
pub use paths::{
    BUILT_IN_MOUNT, KEYS_MAX, Mount, MountVersion, RESERVED_MOUNTS, VAULT_DELETION,
    deletes_like_vault, has_value, heir, keys, mount, mount_policy, mount_settings, own_settings,
    requires_check_and_set, variables,
};
pub use place::{
    KEY_BYTES_MAX, NARROW_PRIVILEGES, has_narrow_privileges, is_covered, is_valid_key,
    may_add_keys, may_change, may_configure, may_inspect, may_patch, may_read_settings, may_write,
    may_write_metadata,
};
pub use versions::{deleted_keys_at, history, keys_at};
pub use write::METADATA_BYTES_MAX;
pub(crate) use write::decide;
