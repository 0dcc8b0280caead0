//! What policies declare: roles, resources, memberships, permissions and annotations.

pub(crate) mod folders;
pub(crate) mod memberships;
pub(crate) mod plans;
pub(crate) mod removal;
