//! Ends the Vault tokens and console sessions that a role has obtained through an authenticator.
//!
//! The cluster does not store these credentials. Each contains the [epoch](State::login_epoch) of its login instead,
//! and an entry that revokes the login starts a new epoch. Allowing the login again therefore restores none of them.
//!
//! An entry revokes a login if it disables the authenticator, or takes it away from the role.

use std::cell::{LazyCell, OnceCell};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use serde_json::Value;

use crate::access::admission::{self, AUTHENTICATE, is_authenticator};
use crate::access::control::is_mapped_by;
use crate::access::rbac::members_of;
use crate::model::annotation::{self, LoginBound};
use crate::model::cluster::{ClusterSettings, SettingValues};
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::records::LoginKey;
use crate::rules::mfa::is_trusted;
use crate::rules::unbound_users;
use crate::state::{Handle, State};
use crate::types::id::{ResourceId, ResourceKind, RoleId};
use crate::types::time::{LogIndex, Timestamp};

/// How the names of authenticators begin, and those of the annotations that bound a role's logins.
pub const AUTHENTICATOR_PREFIX: &str = annotation::AUTHENTICATOR_PREFIX;
pub(crate) const ENABLED_SETTING: &str = "api.authenticators";

/// The writes that follow from an entry, whose `effects` have changed `before` into `after`.
pub(crate) fn consequences(
    before: &State,
    after: &State,
    (index, at): (LogIndex, Timestamp),
    effects: &[Effect],
) -> Vec<Effect> {
    let mut entry = Entry::new(before, after);
    for effect in effects {
        entry.follow(effect);
    }
    entry.revoke_refused();
    for webservice in std::mem::take(&mut entry.with_lost_group) {
        entry.revoke_created_users(&webservice);
    }
    if entry.deletes_authenticator {
        let all = after.login_revocations().map(|(key, _)| key);
        entry.obsolete.extend(all.filter(|key| after.resource(&key.webservice).is_none()));
    }
    let enabled = LazyCell::new(|| {
        authenticators(after).filter(|one| is_enabled(after, one)).collect::<Vec<_>>()
    });
    let bound = entry
        .former_grantees
        .into_iter()
        .filter_map(|one| unbound_users::bind(after, one, &enabled));
    // A restored cluster can repeat an index, and a clock can repeat a time.
    let stamp = at.0.saturating_add_unsigned(index.0);
    let started = entry.revoked.into_iter().map(|key| {
        let next =
            after.login_revocation(&key).map_or(stamp, |last| stamp.max(last.saturating_add(1)));
        Effect::put(Row::LoginRevocation(key, next))
    });
    let obsolete = entry.obsolete.into_iter().map(RowKey::LoginRevocation);
    obsolete.map(Effect::Delete).chain(started).chain(bound).collect()
}

struct Entry<'a> {
    before: &'a State,
    after: &'a State,
    /// The authenticators that each role was itself permitted to use, or owned.
    permitted: OnceCell<HashMap<Handle, Vec<&'a ResourceId>>>,
    /// For each authenticator, the roles that may have lost it together with their members. Handles are of `before`.
    suspects: BTreeMap<ResourceId, HashSet<Handle>>,
    /// The authenticators of which a mapped group has lost `authenticate`.
    with_lost_group: BTreeSet<ResourceId>,
    /// The users who have lost the grant or the service for which they were presumed to belong to a directory.
    former_grantees: BTreeMap<&'a RoleId, ResourceId>,
    revoked: BTreeSet<LoginKey>,
    obsolete: BTreeSet<LoginKey>,
    deletes_authenticator: bool,
}

#[expect(clippy::wildcard_enum_match_arm, reason = "most rows have no bearing on logins")]
impl<'a> Entry<'a> {
    fn new(before: &'a State, after: &'a State) -> Self {
        Self {
            before,
            after,
            permitted: OnceCell::new(),
            suspects: BTreeMap::new(),
            with_lost_group: BTreeSet::new(),
            former_grantees: BTreeMap::new(),
            revoked: BTreeSet::new(),
            obsolete: BTreeSet::new(),
            deletes_authenticator: false,
        }
    }

    fn follow(&mut self, effect: &Effect) {
        match effect {
            Effect::Put(row) => match &**row {
                Row::Resource(id, _) | Row::AuthenticatorConfig(id, _) => self.follow_service(id),
                Row::Annotation(role, name, _) => self.follow_bound(role, name),
                Row::ClusterSettings(_) => self.follow_settings(),
                _ => {}
            },
            Effect::Delete(RowKey::AuthenticatorConfig(id)) => self.follow_service(id),
            Effect::Delete(RowKey::Annotation(role, name)) => self.follow_bound(role, name),
            Effect::Delete(RowKey::Permission(key)) if key.privilege == AUTHENTICATE => {
                self.suspect(&key.role, &key.resource);
            }
            // The members of a deleted role lose their own memberships.
            Effect::Delete(RowKey::Membership(key)) if self.after.role(&key.member).is_some() => {
                for webservice in self.usable_by(&key.role) {
                    self.suspect(&key.member, webservice);
                }
            }
            Effect::Delete(RowKey::TemporaryMembership(key))
                if self.after.role(&key.member).is_some() =>
            {
                for webservice in self.usable_by(&key.group) {
                    self.suspect(&key.member, webservice);
                }
            }
            Effect::Delete(RowKey::Resource(id)) if self.after.resource(id).is_none() => {
                self.obsolete.extend(self.after.login_revocations_of(id));
                self.deletes_authenticator |= is_authenticator(id);
                self.retire(id);
                if id.kind() == ResourceKind::Group && id.identifier().starts_with("conjur/") {
                    for webservice in
                        self.usable_by(id).into_iter().filter(|one| is_mapped_by(id, one))
                    {
                        self.with_lost_group.insert(webservice.clone());
                    }
                }
            }
            Effect::Delete(_) => {}
        }
    }

    fn follow_service(&mut self, id: &ResourceId) {
        if !is_authenticator(id) {
            return;
        }
        let Some(current) = self.after.resource(id) else { return };
        match self.before.resource(id) {
            Some(former) if is_enabled(self.after, id) || !is_enabled(self.before, id) => {
                if former.owner != current.owner {
                    self.suspect(&former.owner, id);
                }
            }
            // A new one starts an epoch too, because an undo restores the time of its creation.
            _ => {
                self.revoke(id, id);
                self.retire(id);
            }
        }
    }

    /// Follows a resource that is disabled or deleted, if it was an enabled LDAP service.
    fn retire(&mut self, id: &ResourceId) {
        if unbound_users::is_ldap(id) && is_enabled(self.before, id) {
            for user in admission::grantees(self.before, id) {
                if unbound_users::is_presumed(self.before, id, user) {
                    self.former_grantees.entry(user).or_insert_with(|| id.clone());
                }
            }
        }
    }

    fn follow_settings(&mut self) {
        let (kept, listed) = (enabled_by_settings(self.after), enabled_by_settings(self.before));
        if !listed.is_subset(&kept) {
            for id in authenticators(self.after) {
                self.follow_service(id);
            }
        }
    }

    /// Whoever met the earlier bound may not meet the new one.
    fn follow_bound(&mut self, role: &RoleId, name: &str) {
        if name == annotation::MFA_TRUSTED
            && is_authenticator(role)
            && self.after.resource(role).is_some()
            && is_trusted(self.before, role)
            && !is_trusted(self.after, role)
        {
            return self.revoke(role, role);
        }
        let Some(bound) = LoginBound::of(name) else { return };
        let states = [self.before, self.after];
        let [old, new] = states.map(|state| state.annotation(role, name).map(|one| &*one.value));
        if old == new
            || states.iter().any(|state| state.credential(role).is_none())
            || bound.is_list && old.zip(new).is_some_and(|(old, new)| is_subset(old, new))
        {
            return;
        }
        let prefix = format!("conjur/{}/", bound.authenticator);
        for webservice in self.usable_by(role) {
            let own = webservice.identifier().strip_prefix(&prefix);
            if own.is_some_and(|own| bound.service.is_none_or(|service| service == own)) {
                self.revoke(role, webservice);
            }
        }
    }

    /// The authenticators on which a role had `authenticate` before the entry.
    fn usable_by(&self, role: &RoleId) -> BTreeSet<&'a ResourceId> {
        let permitted = self.permitted.get_or_init(|| {
            let mut permitted = HashMap::<_, Vec<_>>::new();
            for webservice in authenticators(self.before) {
                for grantee in grantees(self.before, webservice) {
                    permitted.entry(grantee).or_default().push(webservice);
                }
            }
            permitted
        });
        let role = self.before.find(role).filter(|_| !permitted.is_empty());
        let Some(held) = role.map(|role| self.before.closure_of(role)) else {
            return BTreeSet::new();
        };
        held.among(permitted.keys().copied(), |role| permitted.contains_key(role))
            .filter_map(|role| permitted.get(&role))
            .flatten()
            .copied()
            .collect()
    }

    fn suspect(&mut self, role: &RoleId, webservice: &ResourceId) {
        if is_authenticator(webservice) && self.after.resource(webservice).is_some() {
            self.suspects.entry(webservice.clone()).or_default().extend(self.before.find(role));
        }
    }

    fn revoke_refused(&mut self) {
        let (before, after) = (self.before, self.after);
        for (webservice, roles) in std::mem::take(&mut self.suspects) {
            // A webservice can have thousands of permits, which a permission check would read for each role.
            let grantees: HashSet<Handle> = grantees(after, &webservice).collect();
            let is_admitted = |role| {
                after
                    .closure_of(role)
                    .among(grantees.iter().copied(), |one| grantees.contains(one))
                    .next()
                    .is_some()
            };
            let (mut has_lost_group, was_enabled) = (false, is_enabled(before, &webservice));
            for role in members_of(before, roles.into_iter().collect()) {
                let is_kept = after.find(role).is_some_and(is_admitted);
                if after.credential(role).is_some()
                    && (!is_kept || self.is_left_as_owner(role, &webservice))
                {
                    self.revoke(role, &webservice);
                }
                if was_enabled
                    && unbound_users::is_presumed(before, &webservice, role)
                    && !admission::is_granted(after, role, &webservice)
                {
                    self.former_grantees.entry(role).or_insert_with(|| webservice.clone());
                }
                has_lost_group |= !is_kept && is_mapped_by(role, &webservice);
            }
            if has_lost_group {
                self.with_lost_group.insert(webservice);
            }
        }
    }

    /// Whether a role has lost its grant, and keeps only an ownership that does not admit it.
    fn is_left_as_owner(&self, role: &RoleId, webservice: &ResourceId) -> bool {
        let is_admitted = |state| admission::is_admitted(state, role.into(), webservice);
        owns_anything(self.after, role) && !is_admitted(self.after) && is_admitted(self.before)
    }

    /// Only their credentials say which mapped group has admitted them.
    fn revoke_created_users(&mut self, webservice: &ResourceId) {
        let after = self.after;
        for (user, _) in after.bindings_at(webservice).filter(|(_, binding)| binding.is_creator) {
            self.revoke(user, webservice);
        }
    }

    fn revoke(&mut self, subject: &ResourceId, webservice: &ResourceId) {
        if self.after.resource(webservice).is_some() {
            let (subject, webservice) = (subject.clone(), webservice.clone());
            self.revoked.insert(LoginKey { subject, webservice });
        }
    }
}

fn authenticators(state: &State) -> impl Iterator<Item = &ResourceId> {
    state.accounts().flat_map(|(account, _)| admission::webservices(state, account))
}

/// The owner of a webservice, and the roles with a permit to authenticate.
fn grantees<'a>(state: &'a State, id: &ResourceId) -> impl Iterator<Item = Handle> + use<'a> {
    admission::permitted(state, id)
        .chain(state.find(id).and_then(|handle| state.slot(handle).owner()))
}

fn owns_anything(state: &State, role: &RoleId) -> bool {
    admission::granted_roles(state, role).into_iter().any(|one| state.slot(one).owns_anything())
}

pub(super) fn is_enabled(state: &State, webservice: &ResourceId) -> bool {
    let name = webservice.identifier().trim_start_matches("conjur/");
    state.authenticator_config(webservice).is_some_and(|config| config.enabled)
        || enabled_by_settings(state).contains(name)
}

/// The authenticators that the stored setting enables, or else the file of any member.
fn enabled_by_settings(state: &State) -> BTreeSet<String> {
    let Some(settings) = state.cluster_settings() else { return BTreeSet::new() };
    names_in(&settings.stored).unwrap_or_else(|| enabled_by_files(settings))
}

pub(crate) fn enabled_by_files(settings: &ClusterSettings) -> BTreeSet<String> {
    settings.files.values().filter_map(names_in).flatten().collect()
}

fn names_in(values: &SettingValues) -> Option<BTreeSet<String>> {
    values.get(ENABLED_SETTING).map(|text| serde_json::from_str(text).unwrap_or_default())
}

/// Whether both are JSON arrays, and the second has every item of the first.
fn is_subset(old: &str, new: &str) -> bool {
    let [old, new] = [old, new].map(|text| {
        let items: Vec<Value> = serde_json::from_str(text).ok()?;
        Some(items.iter().map(Value::to_string).collect::<BTreeSet<String>>())
    });
    old.zip(new).is_some_and(|(old, new)| old.is_subset(&new))
}
