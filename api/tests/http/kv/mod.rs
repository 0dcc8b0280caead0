//! Vault's key-value API.

mod coverage;
mod discovery;
mod fixture;
mod folder_deletions;
mod folder_permits;
mod lifecycle;
mod metadata;
mod narrow_privileges;
mod policy_changes;
mod reads;
mod routing;
mod scoped_folders;
mod standby;
mod undo;
mod writes;
