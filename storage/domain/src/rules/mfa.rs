//! Multi-factor authentication (MFA): who needs it, and how the factors of a user change.
//!
//! Only a node can verify a code, because the seed is sealed. The log decides whether the code counts, so that it works
//! once in the whole cluster and failures on different nodes add up.
//!
//! Every credential records whether its login had a second factor, and the verifier refuses those that lack one if
//! their user needs it. A route that forgets to ask for a factor therefore issues nothing that works. Factors are part
//! of the user's credential row. Unlike a code, a passkey needs no write.

use std::collections::BTreeSet;

use crate::access::rbac::{Subject, admin_role, holds};
use crate::model::annotation;
use crate::model::effect::{Effect, Row};
use crate::model::factor::{Factor, FactorEvent, FactorId, FactorKind, Totp};
use crate::model::feature_level::SECOND_FACTORS;
use crate::model::outcome::{Rejection, reason};
use crate::model::records::{Credential, MembershipKey, Sealed};
use crate::state::State;
use crate::types::id::{AccountName, Id, ResourceId, ResourceKind, RoleId};
use crate::types::time::Timestamp;

/// The group whose members need a second factor.
pub const REQUIRED_GROUP: &str = "conjur/mfa/required";
/// The annotation of an authenticator whose logins count as having a second factor.
pub const TRUSTED_ANNOTATION: &str = annotation::MFA_TRUSTED;
/// Most factors of one user.
pub const FACTORS_MAX: usize = 10;
/// Longest name of a factor, in bytes.
pub const NAME_BYTES_MAX: usize = 100;
const FAILURES_MAX: u8 = 5;
const BLOCK_MS: u64 = 15 * 60 * 1000;
/// A used code that is this many steps ahead was accepted by a wrong clock, and must not lock its user out until then.
const POSTDATED_STEPS: i64 = 120;

/// The group [`REQUIRED_GROUP`], if the account has it and all members enforce it.
pub fn required_group(state: &State, account: &AccountName) -> Option<RoleId> {
    let group = Id::new(account.clone(), ResourceKind::Group, REQUIRED_GROUP).ok()?;
    (state.feature_level() >= SECOND_FACTORS && state.role(&group).is_some()).then_some(group)
}

/// The grant by which `admin` needs a second factor. No other counts, because `admin` holds most roles.
pub(crate) fn requirement_of_admin(state: &State, account: &AccountName) -> Option<MembershipKey> {
    let (role, member) = (required_group(state, account)?, admin_role(account));
    Some(MembershipKey { role, member, ownership: false })
        .filter(|key| state.membership(key).is_some())
}

/// Whether a subject's credentials are valid only if they were obtained with a second factor.
pub fn is_required(state: &State, subject: Subject<'_>) -> bool {
    let role = subject.role;
    if role.kind() != ResourceKind::User {
        return false;
    }
    if state.credential(role).is_some_and(|credential| credential.factors.is_some()) {
        return true;
    }
    let Some(group) = required_group(state, role.account()) else { return false };
    if *role == admin_role(role.account()) {
        return requirement_of_admin(state, role.account()).is_some();
    }
    holds(state, subject, &group) && is_member(state, subject, &group)
}

/// Unlike [`holds`], it does not follow ownership.
fn is_member(state: &State, subject: Subject<'_>, group: &RoleId) -> bool {
    let mut pending: Vec<_> = subject.groups.iter().chain([subject.role]).cloned().collect();
    let mut seen = BTreeSet::new();
    while let Some(role) = pending.pop() {
        if role == *group {
            return true;
        }
        if seen.insert(role.clone()) {
            let grants = state.memberships(&role).into_iter().filter(|(key, _)| !key.ownership);
            pending.extend(grants.map(|(key, _)| key.role));
            pending
                .extend(state.temporary_memberships(&role).into_iter().map(|(key, _)| key.group));
        }
    }
    false
}

/// Whether an administrator has declared that an authenticator's provider asks for a second factor.
pub fn is_trusted(state: &State, webservice: &ResourceId) -> bool {
    state.feature_level() >= SECOND_FACTORS
        && state.annotation(webservice, TRUSTED_ANNOTATION).is_some_and(|one| one.value == "true")
}

/// Checks that a factor can be added to a credential.
pub(crate) fn check_enrollment(credential: &Credential, factor: &Factor) -> Result<(), Rejection> {
    if factor.name.len() > NAME_BYTES_MAX {
        return Err(Rejection::Invalid(reason::factor_name_too_long(NAME_BYTES_MAX)));
    }
    if credential.factors().iter().any(|known| known.id == factor.id) {
        return Err(Rejection::Invalid(reason::factor_enrolled()));
    }
    if credential.factors().iter().filter(|known| !replaces(factor, known)).count() >= FACTORS_MAX {
        return Err(Rejection::Invalid(reason::too_many_factors(FACTORS_MAX)));
    }
    Ok(())
}

fn replaces(new: &Factor, old: &Factor) -> bool {
    new.totp().is_some() && old.totp().is_some()
}

/// Whether wrong codes have blocked an app. A node whose clock is far ahead cannot block it until that time.
pub fn is_blocked(totp: &Totp, now: Timestamp) -> bool {
    totp.blocked_at.is_some_and(|at| at.0.abs_diff(now.0) < BLOCK_MS)
}

/// Decides about a code. `step` is the time step whose code it is, and `None` if it is wrong.
pub(crate) fn decide_code(
    credential: &Credential,
    id: &FactorId,
    step: Option<i64>,
    now: Timestamp,
) -> Result<FactorEvent, Rejection> {
    let totp = credential.factors().iter().find(|factor| factor.id == *id).and_then(Factor::totp);
    let totp = totp.ok_or(Rejection::Unauthenticated)?;
    if is_blocked(totp, now) {
        return Err(Rejection::Invalid(reason::totp_blocked()));
    }
    match step {
        None => Ok(FactorEvent::CodeRejected),
        Some(step) if !(step..step.saturating_add(POSTDATED_STEPS)).contains(&totp.last_step) => {
            Ok(FactorEvent::CodeAccepted(step))
        }
        Some(_) => Err(Rejection::Invalid(reason::totp_code_used())),
    }
}

/// The write that an event causes.
pub(crate) fn effect(
    state: &State,
    user: &RoleId,
    event: &FactorEvent,
    at: Timestamp,
) -> Option<Effect> {
    update(state, user, |factors| match event {
        FactorEvent::Enrolled(factor) => {
            factors.retain(|known| !replaces(factor, known));
            factors.push(factor.clone());
        }
        FactorEvent::Removed(id) => factors.retain(|known| id.is_some_and(|id| id != known.id)),
        FactorEvent::CodeAccepted(step) => {
            update_totp(factors, |totp| (totp.last_step, totp.failures) = (*step, 0));
        }
        FactorEvent::CodeRejected => update_totp(factors, |totp| {
            totp.failures += 1;
            if totp.failures >= FAILURES_MAX {
                (totp.failures, totp.blocked_at) = (0, Some(at));
            }
        }),
    })
}

/// The write that stores a seed under another data key.
pub(crate) fn reseal(state: &State, user: &RoleId, seed: Sealed) -> Option<Effect> {
    update(state, user, |factors| update_totp(factors, |totp| totp.seed = seed))
}

/// Drops the seed of a credential from the trash if the data key has been replaced since. Its user still needs a second
/// factor, even if none is left, because a password alone could otherwise enroll another.
pub(crate) fn drop_outdated_seed(state: &State, credential: &mut Credential) {
    let current = state.keyring().map(|keyring| keyring.generation);
    let is_outdated =
        |factor: &Factor| factor.totp().is_some_and(|totp| totp.seed.generation() < current);
    if let Some(factors) = &mut credential.factors {
        *factors = factors.iter().filter(|factor| !is_outdated(factor)).cloned().collect();
    }
}

/// Whether a user has got their first factor or has lost one, which ends their logins.
pub(crate) fn ends_logins(before: &Credential, after: &Credential) -> bool {
    let is_kept = |old: &Factor| after.factors().iter().any(|new| new.id == old.id);
    before.factors.is_some() != after.factors.is_some() || !before.factors().iter().all(is_kept)
}

/// Rejects a change by which `admin` would need a second factor, unless it is its own and leaves it a way to log in.
pub(crate) fn check_admin(
    before: &State,
    after: &State,
    actor: Option<Subject<'_>>,
    effects: &[Effect],
) -> Result<(), Rejection> {
    for effect in effects {
        let Effect::Put(row) = effect else { continue };
        let Row::Membership(key, _) = &**row else { continue };
        if key.role.identifier() != REQUIRED_GROUP
            || before.membership(key).is_some()
            || requirement_of_admin(after, key.role.account()).as_ref() != Some(key)
        {
            continue;
        }
        let has_password =
            after.credential(&key.member).is_some_and(|one| one.password_hash.is_some());
        if !has_password || actor.is_none_or(|actor| *actor.role != key.member) {
            return Err(Rejection::Invalid(reason::admin_requirement()));
        }
    }
    Ok(())
}

fn update(state: &State, user: &RoleId, change: impl FnOnce(&mut Vec<Factor>)) -> Option<Effect> {
    let credential = state.credential(user)?;
    let mut factors = credential.factors().to_vec();
    change(&mut factors);
    let factors = (!factors.is_empty()).then(|| factors.into());
    Some(Effect::put(Row::Credential(user.clone(), Credential { factors, ..credential.clone() })))
}

fn update_totp(factors: &mut [Factor], change: impl FnOnce(&mut Totp)) {
    let mut kinds = factors.iter_mut().map(|factor| &mut factor.kind);
    if let Some(FactorKind::Totp(totp)) = kinds.find(|kind| matches!(kind, FactorKind::Totp(_))) {
        change(totp);
    }
}
