//! Describes users and hosts from the state and from what the audit trail says about them.

use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

use conclave_api_core::credentials::invitation;
use conclave_api_core::error::ApiError;
use conclave_api_core::wire::time::milliseconds;
use conclave_api_types::review::{
    ReviewedPermit, ReviewedRole, RoleSource, RoleState, SourceKind, UnknownReason,
};
use conclave_domain::access::rbac::{Subject, is_visible};
use conclave_domain::model::annotation;
use conclave_domain::model::records::{Credential, PermissionKey, Resource};
use conclave_domain::state::State;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{Id, ResourceKind, RoleId};
use conclave_domain::types::time::Timestamp;

use super::permits::{Period, Uses, Verdict};
use super::trail::{Activity, Trail};

/// Most roles on a page.
const ROLES_MAX: usize = 1000;
/// A page ends with the role that exceeds this number of memberships, permits and uses.
const WORK_MAX: usize = 50_000;

pub(super) struct Reviewer<'a> {
    pub(super) state: &'a State,
    pub(super) viewer: Subject<'a>,
    pub(super) trail: &'a Trail,
    /// No record after this time is missing.
    pub(super) complete_since: Timestamp,
    pub(super) now: Timestamp,
}

/// What a role gives to itself and to its members.
struct Grants {
    memberships: Vec<RoleId>,
    permits: Vec<PermissionKey>,
    owned_count: usize,
}

/// What the roles of a page share.
#[derive(Default)]
struct Page {
    grants: HashMap<RoleId, Rc<Grants>>,
    work: usize,
}

impl Reviewer<'_> {
    /// The roles after one, and the last of them if there are more.
    pub(super) fn page(
        &self,
        after: Option<&RoleId>,
        budget: Budget<'_>,
    ) -> Result<(Vec<ReviewedRole>, Option<RoleId>), ApiError> {
        let account = &self.trail.question.account;
        let all = [ResourceKind::Host, ResourceKind::User].into_iter().flat_map(|kind| {
            let rest: Box<dyn Iterator<Item = (&Id, &Resource)>> = match after {
                Some(after) if after.kind() > kind => Box::new(std::iter::empty()),
                Some(after) if after.kind() == kind => {
                    Box::new(self.state.resources_after(Some(after)))
                }
                _ => Box::new(self.state.resources(Some(account), Some(kind))),
            };
            rest.take_while(move |(id, _)| id.account() == account && id.kind() == kind)
        });
        let (mut page, mut roles, mut last) = (Page::default(), Vec::new(), None::<&RoleId>);
        for (id, resource) in all {
            budget.check()?;
            if roles.len() == ROLES_MAX || page.work > WORK_MAX {
                return Ok((roles, last.cloned()));
            }
            roles.push(self.review(&mut page, id, resource));
            last = Some(id);
        }
        Ok((roles, None))
    }

    fn review(&self, page: &mut Page, role: &RoleId, resource: &Resource) -> ReviewedRole {
        let (state, since, idle) = (self.state, self.trail.question.since, Activity::default());
        let activity = self.trail.activity(role, resource.created_at).unwrap_or(&idle);
        let temporary = state.temporary_memberships(role).into_iter();
        let temporary =
            temporary.filter(|(key, row)| key.member == *role && row.expires_at > self.now);
        let own =
            self.with_memberships(page, temporary.map(|(key, _)| key.group).chain([role.clone()]));
        let mapped = activity.mapped_groups().filter_map(|group| {
            let group = Id::new(role.account().clone(), ResourceKind::Group, group).ok();
            group.filter(|group| state.role(group).is_some())
        });
        let mapped = self.with_memberships(page, mapped);
        let doubt = if resource.created_at > since {
            Some(UnknownReason::TooRecent)
        } else {
            (self.complete_since > since).then_some(UnknownReason::MissingRecords)
        };
        let uses = Uses::new(state, self.trail, (role, activity), Period { since, doubt });
        let held: Vec<_> = own.union(&mapped).map(|one| self.grants(page, one)).collect();
        page.work += uses.count + held.iter().map(|one| one.permits.len()).sum::<usize>();
        let (unknown_permits, unused_permits) = not_used(&uses, &held);
        let credential = state.credential(role);
        let factors = credential.into_iter().flat_map(Credential::factors);
        ReviewedRole {
            role: role.to_text(),
            created_at: milliseconds(resource.created_at),
            state: credential.map_or(RoleState::Active, |one| self.state_of(role, one, activity)),
            sources: sources(state, role, resource),
            factors: factors
                .map(|one| if one.totp().is_some() { "totp" } else { "passkey" }.to_owned())
                .collect(),
            groups: self.groups(own.iter()),
            mapped_groups: self.groups(mapped.difference(&own)),
            last_login: activity.last_login.map(milliseconds),
            may_have_later_login: self.complete_since
                > activity.last_login.unwrap_or(resource.created_at),
            last_request: activity.last_request.map(milliseconds),
            owned_count: held.iter().map(|one| one.owned_count).sum(),
            unused_permits,
            unknown_permits,
        }
    }

    /// The roles, and those that they have been granted. An administrator owns all roles, so ownership is only counted.
    fn with_memberships(
        &self,
        page: &mut Page,
        roles: impl Iterator<Item = RoleId>,
    ) -> BTreeSet<RoleId> {
        let (mut pending, mut found): (Vec<_>, _) = (roles.collect(), BTreeSet::new());
        while let Some(role) = pending.pop() {
            page.work += 1;
            if !found.contains(&role) {
                pending.extend(self.grants(page, &role).memberships.iter().cloned());
                found.insert(role);
            }
        }
        found
    }

    fn grants(&self, page: &mut Page, role: &RoleId) -> Rc<Grants> {
        let state = self.state;
        let grants = page.grants.entry(role.clone()).or_insert_with(|| {
            let permits = state.permissions_of_role(role).into_iter().map(|(key, _)| key);
            let is_shown =
                |key: &PermissionKey| self.is_shown(role) && self.is_shown(&key.resource);
            let owned = state.owned_resources(role);
            page.work += owned.len();
            Rc::new(Grants {
                memberships: state.grants_to(role).into_iter().map(|(key, _)| key.role).collect(),
                permits: permits.filter(is_shown).collect(),
                owned_count: owned.iter().filter(|id| self.is_shown(id)).count(),
            })
        });
        Rc::clone(grants)
    }

    /// The audit trail reveals everything in the caller's account, but not in other accounts.
    fn is_shown(&self, id: &Id) -> bool {
        *id.account() == self.trail.question.account || is_visible(self.state, self.viewer, id)
    }

    fn groups<'r>(&self, roles: impl Iterator<Item = &'r RoleId>) -> Vec<String> {
        let is_group = |id: &Id| matches!(id.kind(), ResourceKind::Group | ResourceKind::Layer);
        roles.filter(|id| is_group(id) && self.is_shown(id)).map(Id::to_text).collect()
    }

    /// Invitations are not stored. One belongs to the API key and the incarnation that the user had when it was issued.
    fn state_of(&self, role: &RoleId, credential: &Credential, activity: &Activity) -> RoleState {
        let invited_at = activity.invited_at.filter(|at| {
            credential.password_hash.is_none()
                && credential.rotated_at <= *at
                && activity.last_login < activity.invited_at
        });
        let is_open = |at: Timestamp| {
            self.now < at.after(invitation::TTL) && self.state.incarnation(role) <= Some(at)
        };
        match invited_at {
            _ if credential.is_disabled() => RoleState::Disabled,
            Some(at) if is_open(at) => RoleState::Invited,
            Some(_) => RoleState::InvitationExpired,
            None if credential.factors.as_ref().is_some_and(|all| all.is_empty()) => {
                RoleState::Locked
            }
            None => RoleState::Active,
        }
    }
}

/// The permits whose use is unknown, and those that are unused.
fn not_used(uses: &Uses<'_>, held: &[Rc<Grants>]) -> (Vec<ReviewedPermit>, Vec<ReviewedPermit>) {
    let mut found: Vec<ReviewedPermit> = Vec::new();
    let on_one_resource =
        |one: &PermissionKey, other: &PermissionKey| one.resource == other.resource;
    for permits in held.iter().flat_map(|grants| grants.permits.chunk_by(on_one_resource)) {
        let first = found.len();
        for permit in permits {
            let reason = match uses.verdict(permit) {
                Verdict::Used => continue,
                Verdict::Unused => None,
                Verdict::Unknown(reason) => Some(reason),
            };
            match found[first..].iter_mut().find(|one| one.reason == reason) {
                Some(same) => same.privileges.push(permit.privilege.clone()),
                None => found.push(ReviewedPermit {
                    resource: permit.resource.to_text(),
                    privileges: vec![permit.privilege.clone()],
                    granted_to: permit.role.to_text(),
                    reason,
                }),
            }
        }
    }
    found.into_iter().partition(|permit| permit.reason.is_some())
}

fn sources(state: &State, role: &RoleId, resource: &Resource) -> Vec<RoleSource> {
    let bound = state.bindings(role).map(|(webservice, _)| {
        let name = webservice.identifier().trim_start_matches("conjur/");
        let is_directory = name.starts_with("authn-ldap");
        (if is_directory { SourceKind::Directory } else { SourceKind::Provider }, name.to_owned())
    });
    let synced = state.annotation(role, annotation::SYNC_PROFILE);
    let synced =
        synced.map(|profile| (SourceKind::Directory, format!("ldap-sync/{}", profile.value)));
    let factory = Some(&resource.owner).filter(|owner| owner.kind() == ResourceKind::HostFactory);
    let enrolled = factory.map(|id| (SourceKind::HostFactory, id.identifier().to_owned()));
    bound.chain(synced).chain(enrolled).map(|(kind, name)| RoleSource { kind, name }).collect()
}
