//! Warnings about the parts of a valid policy text that have no effect.

use conclave_domain::model::records::{MembershipKey, PermissionKey};
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::text::excerpt;

use super::resolve::Deletion;
use super::warning_list::WarningList;

#[derive(Debug, Default)]
pub(super) struct NoEffectWarnings(WarningList);

impl NoEffectWarnings {
    /// Does not reveal whether another branch declared the row, which may be hidden from the caller.
    pub(super) fn unmatched(&mut self, deletion: &Deletion, target: &ResourceId) {
        let branch = target.identifier();
        self.add(|| match deletion {
            Deletion::Record(id) => format!(
                "!delete has no effect because {id} does not exist. If an earlier load deleted \
                 it, you can remove the statement. Otherwise, check the ID, which is relative to \
                 branch '{branch}'."
            ),
            Deletion::Membership(MembershipKey { role, member, .. }) => format!(
                "!revoke has no effect because branch '{branch}' does not grant {role} to \
                 {member}. If an earlier load revoked it, you can remove the statement. Otherwise, \
                 check the IDs, and use the branch that declared the membership."
            ),
            Deletion::Permission(PermissionKey { role, privilege, resource }) => format!(
                "!deny has no effect because branch '{branch}' does not give {role} the \
                 {privilege} privilege on {resource}. If an earlier load revoked it, you can remove \
                 the statement. Otherwise, check the IDs, and use the branch that declared the \
                 permission."
            ),
        });
    }

    pub(super) fn ignored_annotation(&mut self, resource: &ResourceId, name: &str) {
        self.add(|| {
            let name = excerpt(name);
            format!(
                "The change to annotation '{name}' of {resource} is ignored in append mode. To \
                 apply it, run `conclave policy update` on the branch that declared the record."
            )
        });
    }

    pub(super) fn foreign_annotation(
        &mut self,
        resource: &ResourceId,
        name: &str,
        target: &ResourceId,
    ) {
        self.add(|| {
            let (name, branch) = (excerpt(name), target.identifier());
            format!(
                "The change to annotation '{name}' of {resource} is ignored, because the record or \
                 the annotation was not declared in branch '{branch}'. To apply it, run `conclave \
                 policy update` on the branch that declared it."
            )
        });
    }

    pub(super) fn created_user(&mut self, user: &ResourceId) {
        self.0.add(|| {
            format!(
                "The declaration of {user} creates no user, because a single sign-on has already created one \
                 of that name. That person gets the grants of this policy. If you mean someone else, choose \
                 another name."
            )
        });
    }

    pub(super) fn ignored_owner(&mut self, variable: &ResourceId) {
        self.0.add(|| {
            format!(
                "The owner of {variable} is ignored, because the variable was added without a \
                 policy file. Use !permit to give the role access to it."
            )
        });
    }

    pub(super) fn ignored_restriction(&mut self, role: &ResourceId) {
        self.add(|| {
            format!(
                "The change to restricted_to of {role} is ignored. To apply it, run `conclave policy \
                 update` on the branch that declared the role. A host from a host factory cannot be \
                 restricted or disabled; delete it instead."
            )
        });
    }

    fn add(&mut self, warning: impl FnOnce() -> String) {
        self.0.add(warning);
    }

    pub(super) fn into_texts(self) -> Vec<String> {
        self.0.into_texts("changes that have no effect")
    }
}
