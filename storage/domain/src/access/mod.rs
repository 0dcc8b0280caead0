//! Who may do what: the permission check, the permits on folders, and the explanation of both.

mod explanation;
pub mod folder;
pub mod rbac;

pub use self::explanation::{Access, Grant, GrantKind};
