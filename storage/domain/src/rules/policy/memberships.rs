//! Decides the role memberships that are changed outside any policy.

use crate::access::rbac::{governing_policy, is_visible, may_change_members};
use crate::model::command::Actor;
use crate::model::event::Event;
use crate::model::outcome::{Outcome, Rejection};
use crate::model::records::MembershipKey;
use crate::rules::context::{Decision, DecisionContext, forbidden, not_found, single_event};
use crate::types::id::RoleId;

impl DecisionContext<'_> {
    pub(crate) fn add_member(&self, role: &RoleId, member: &RoleId) -> Decision {
        self.authorize_membership_change("create", role)?;
        if self.state.role(member).is_none() {
            return Err(not_found(member));
        }
        let key = MembershipKey { role: role.clone(), member: member.clone(), ownership: false };
        if self.state.membership(&key).is_some() {
            return Ok((Vec::new(), Outcome::Done));
        }
        single_event(Event::MembershipAdded { key, admin_option: false, policy: None })
    }

    pub(crate) fn remove_member(&self, role: &RoleId, member: &RoleId) -> Decision {
        self.authorize_membership_change("update", role)?;
        let key = MembershipKey { role: role.clone(), member: member.clone(), ownership: false };
        if self.state.membership(&key).is_none() {
            return Err(not_found(member));
        }
        single_event(Event::MembershipRemoved { key })
    }

    /// Checks that the actor sees the role and may change its members.
    fn authorize_membership_change(&self, privilege: &str, role: &RoleId) -> Result<(), Rejection> {
        if self.state.role(role).is_none() {
            return Err(not_found(role));
        }
        let Actor::Role(actor) = self.actor else { return Ok(()) };
        if !is_visible(self.state, self.subject(actor), role) {
            return Err(not_found(role));
        }
        let policy = governing_policy(self.state, role).ok_or_else(|| not_found(role))?;
        let may = may_change_members(self.state, self.subject(actor), privilege, role);
        if may { Ok(()) } else { Err(forbidden(actor, privilege, &policy)) }
    }
}
