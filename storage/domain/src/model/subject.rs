//! The role on whose behalf a request or command acts.

use crate::types::id::RoleId;

/// A role whose permissions are checked, with its groups according to an identity provider.
#[derive(Debug, Clone, Copy)]
pub struct Subject<'a> {
    /// The role.
    pub role: &'a RoleId,
    /// Groups from the identity provider. Groups that do not exist are ignored.
    pub groups: &'a [RoleId],
}

impl<'a> From<&'a RoleId> for Subject<'a> {
    fn from(role: &'a RoleId) -> Self {
        Self { role, groups: &[] }
    }
}
