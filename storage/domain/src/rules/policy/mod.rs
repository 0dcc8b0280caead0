//! What policies declare: roles, resources, memberships, permissions and annotations.

mod effects;
mod folders;
mod memberships;
mod plans;
mod removal;

pub(crate) use self::effects::removal_effects;
pub(super) use self::removal::CascadingRemoval;
