//! Ends the Vault tokens and console sessions that a role has obtained through an authenticator.
//!
//! The cluster does not store these credentials. Each contains the [epoch](State::login_epoch) of its login instead,
//! and an entry that revokes the login starts a new epoch. Allowing the login again therefore restores none of them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::effect::{Effect, Row, RowKey};
use crate::id::{AccountName, ResourceId, ResourceKind, RoleId};
use crate::rbac::{is_allowed, members_of};
use crate::records::LoginKey;
use crate::state::State;
use crate::time::Timestamp;

const AUTHENTICATE: &str = "authenticate";
const SERVICE_PREFIX: &str = "conjur/authn-";
const BOUND_PREFIX: &str = "authn-";
/// Follows the type of an authenticator in the annotations whose value is a JSON array of allowed values.
const LIST_SUFFIX: &str = "-match";

/// The writes that follow from an entry, whose `effects` have changed `before` into `after`.
pub(crate) fn consequences(
    before: &State,
    after: &State,
    at: Timestamp,
    effects: &[Effect],
) -> Vec<Effect> {
    let (revoked, obsolete) = (BTreeSet::new(), BTreeSet::new());
    let mut entry = Entry { before, after, revoked, obsolete, deletes_authenticator: false };
    let mut former_members = BTreeMap::<&RoleId, Vec<&RoleId>>::new();
    for effect in effects {
        if let Effect::Delete(RowKey::Membership(key)) = effect {
            // The members of a deleted role lose their own memberships.
            if after.role(&key.member).is_some() {
                former_members.entry(&key.role).or_default().push(&key.member);
            }
        } else {
            entry.follow(effect);
        }
    }
    if !former_members.is_empty() {
        for webservice in before.accounts().flat_map(|(name, _)| authenticators(before, name)) {
            let admitted = former_members
                .iter()
                .filter(|(role, _)| is_allowed(before, **role, AUTHENTICATE, webservice));
            entry.revoke_if_refused(admitted.flat_map(|(_, members)| members).copied(), webservice);
        }
    }
    if entry.deletes_authenticator {
        let all = after.login_revocations().map(|(key, _)| key);
        entry.obsolete.extend(all.filter(|key| after.resource(&key.webservice).is_none()));
    }
    let started = entry.revoked.into_iter().map(|key| {
        let next = after.login_revocation(&key).map_or(at, |last| at.max(Timestamp(last.0 + 1)));
        Effect::put(Row::LoginRevocation(key, next))
    });
    let obsolete = entry.obsolete.into_iter().map(RowKey::LoginRevocation);
    obsolete.map(Effect::Delete).chain(started).collect()
}

struct Entry<'a> {
    before: &'a State,
    after: &'a State,
    revoked: BTreeSet<LoginKey>,
    obsolete: BTreeSet<LoginKey>,
    deletes_authenticator: bool,
}

#[expect(clippy::wildcard_enum_match_arm, reason = "most rows have no bearing on logins")]
impl Entry<'_> {
    fn follow(&mut self, effect: &Effect) {
        match effect {
            Effect::Put(row) => match &**row {
                Row::Resource(id, _) | Row::AuthenticatorConfig(id, _) => self.follow_service(id),
                Row::Annotation(role, name, _) => self.follow_bound(role, name),
                _ => {}
            },
            Effect::Delete(RowKey::AuthenticatorConfig(id)) => self.follow_service(id),
            Effect::Delete(RowKey::Annotation(role, name)) => self.follow_bound(role, name),
            Effect::Delete(RowKey::Permission(key)) if key.privilege == AUTHENTICATE => {
                self.revoke_if_refused([&key.role].into_iter(), &key.resource);
            }
            Effect::Delete(RowKey::Resource(id)) if self.after.resource(id).is_none() => {
                self.obsolete.extend(self.after.login_revocations_of(id));
                self.deletes_authenticator |= is_authenticator(id);
            }
            Effect::Delete(_) => {}
        }
    }

    fn follow_service(&mut self, id: &ResourceId) {
        if !is_authenticator(id) {
            return;
        }
        let Some(current) = self.after.resource(id) else { return };
        let is_enabled =
            |state: &State| state.authenticator_config(id).is_some_and(|one| one.enabled);
        match self.before.resource(id) {
            Some(former) if is_enabled(self.after) || !is_enabled(self.before) => {
                if former.owner != current.owner {
                    self.revoke_if_refused([&former.owner].into_iter(), id);
                }
            }
            // A new one starts an epoch too, because an undo restores the time of its creation.
            _ => self.revoke(id, id),
        }
    }

    /// Whoever met the earlier bound may not meet the new one.
    fn follow_bound(&mut self, role: &RoleId, name: &str) {
        let Some((kind, rest)) = name.split_once('/').filter(|_| name.starts_with(BOUND_PREFIX))
        else {
            return;
        };
        let states = [self.before, self.after];
        let [old, new] = states.map(|state| state.annotation(role, name).map(|one| &*one.value));
        let list_kind = kind.strip_suffix(LIST_SUFFIX);
        if old == new
            || states.iter().any(|state| state.credential(role).is_none())
            || list_kind.is_some() && old.zip(new).is_some_and(|(old, new)| is_subset(old, new))
        {
            return;
        }
        let prefix = format!("conjur/{}/", list_kind.unwrap_or(kind));
        let service = rest.split_once('/').map(|(service, _)| service);
        for webservice in authenticators(self.before, role.account()) {
            let own = webservice.identifier().strip_prefix(&prefix);
            if own.is_some_and(|own| service.is_none_or(|service| service == own))
                && is_allowed(self.before, role, AUTHENTICATE, webservice)
            {
                self.revoke(role, webservice);
            }
        }
    }

    /// Revokes the logins of those among the roles and their former members that can no longer authenticate.
    fn revoke_if_refused<'r>(
        &mut self,
        roles: impl Iterator<Item = &'r RoleId>,
        webservice: &ResourceId,
    ) {
        let (before, after) = (self.before, self.after);
        if !is_authenticator(webservice) || after.resource(webservice).is_none() {
            return;
        }
        for role in members_of(before, roles.filter_map(|role| before.find(role)).collect()) {
            if after.credential(role).is_some()
                && !is_allowed(after, role, AUTHENTICATE, webservice)
            {
                self.revoke(role, webservice);
            }
        }
    }

    fn revoke(&mut self, subject: &ResourceId, webservice: &ResourceId) {
        self.revoked.insert(LoginKey { subject: subject.clone(), webservice: webservice.clone() });
    }
}

fn is_authenticator(id: &ResourceId) -> bool {
    id.kind() == ResourceKind::Webservice && id.identifier().starts_with(SERVICE_PREFIX)
}

fn authenticators<'a>(
    state: &'a State,
    account: &AccountName,
) -> impl Iterator<Item = &'a ResourceId> + use<'a> {
    let ids = state.ids_from(account, ResourceKind::Webservice, SERVICE_PREFIX);
    ids.take_while(|id| is_authenticator(id))
}

/// Whether both are JSON arrays, and the second has every item of the first.
fn is_subset(old: &str, new: &str) -> bool {
    let [old, new] = [old, new].map(|text| {
        let items: Vec<Value> = serde_json::from_str(text).ok()?;
        Some(items.iter().map(Value::to_string).collect::<BTreeSet<String>>())
    });
    old.zip(new).is_some_and(|(old, new)| old.is_subset(&new))
}
