//! Who may do what: the permission check, the permits on folders, the explanation of both, and who can become a role.

pub mod admission;
pub mod control;
mod explanation;
pub mod folder;
pub mod governance;
pub mod rbac;

pub use self::explanation::{Access, Grant, GrantKind};
