//! `GET /offboarding/{account}/{id}`: lists the secrets that a user has seen, and that have not changed since.
//!
//! The audit trail says what the user saw and when, and the state says when each secret was set. The list is therefore
//! stored nowhere, and shrinks as secrets are rotated.

pub(crate) mod edge;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use conclave_api_core::audit::StoredRecord;
use conclave_api_core::audit::filter::{AuditFilter, AuditSearch as _};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time::{milliseconds, parse_iso8601, whole_seconds};
use conclave_api_types::users::{KnownSecret, KnownSecretKind as Kind, OffboardingPage};
use conclave_domain::access::control::{authenticators_controlled_by, issued_by};
use conclave_domain::access::rbac::{Subject, is_allowed, is_visible, root_policy};
use conclave_domain::model::annotation;
use conclave_domain::model::audit::{AuditCheckpoint, AuditRecord};
use conclave_domain::model::records::Credential;
use conclave_domain::state::State;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{Id, ResourceKind, RoleId};
use conclave_domain::types::time::Timestamp;
use conclave_storage::audit::Order;
use conclave_storage::{StorageError, View};

use self::values::{Sighting, Values, is_public_setting};
use super::arrival::late_members;
use super::losses::may_have_lost_records;
use super::moves::Moves;
use super::predecessor::first_own_record;
use super::request;
use crate::routes::users::{named_user, suggestions};

/// Most records of the user that one request examines.
const EXAMINED_MAX: usize = 20_000;
/// A read and the write before it may have been dated by different nodes. Health reports any larger offset.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(30);

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let user = named_user(call)?;
    request::add_audit_event(call, &format!("the secrets that {} has seen", user.to_login()));
    let before = request::number(&call.query, "before")?.unwrap_or(u64::MAX);
    let mut access = request::authorize_report(call)?;
    if *user.account() != call.caller()?.account {
        return Err(ApiError::not_found(&user));
    }
    let mut late = 0;
    if before == u64::MAX {
        late = late_members(call).await?;
        access = request::authorize_report(call)?;
    }
    let (since, now, cipher) = (access.since(None), call.now, call.services.cipher()?);
    let caller = call.caller()?.clone();
    let page = access.search(call, move |view, budget| {
        let unreadable = |fault| ApiError::unreadable_chain(&fault);
        let first = first_own_record(view, user.account(), budget)?;
        let disabled_at = disabled_at(view, &user, budget).map_err(unreadable)?;
        let leaver = Leaver { view, user: &user, disabled_at, now };
        let (mut page, mut trail) =
            leaver.search(since, first..before.max(first), budget).map_err(unreadable)?;
        let (state, subject) = (view.state, caller.as_subject());
        if before == u64::MAX {
            // A misspelled name must not look like a clean result.
            if !trail.is_active && disabled_at.is_none() && state.role(&user).is_none() {
                return Err(suggestions::not_found(state, subject, &user));
            }
            page.roles_to_review = visible(state, subject, &issued_by(state, &user));
            page.authenticators_to_review =
                visible(state, subject, &authenticators_controlled_by(state, &user));
            let webhooks = state.webhooks().filter(|(_, webhook, _)| webhook.created_by == user);
            let groups = webhooks.map(|(group, ..)| group).filter(|group| {
                group.account() == user.account() || is_visible(state, subject, group)
            });
            page.webhooks_to_replace = groups.map(Id::to_text).collect();
            let created_at = state.resource(&user).map_or_default(|row| row.created_at);
            page.has_gaps |= may_have_lost_records(view, created_at, budget)?;
        }
        for (factory, tokens) in &trail.tokens {
            for (host, at) in leaver.enrolled_hosts(factory, tokens, budget)? {
                trail.credentials.entry((Kind::HostApiKey, host)).or_insert(at);
            }
        }
        // Anyone else could store a guess in a variable, and learn which secrets have that value.
        let may_compare = is_allowed(state, subject, "update", &root_policy(user.account()));
        let values = Values { view, cipher: &cipher, budget };
        let seen = follow_moves(view, &trail.variables, budget)?;
        let exposure = values.exposure(&seen, may_compare.then_some(user.account()))?;
        let credentials = trail.credentials.iter().map(|((kind, id), at)| item(*kind, id, *at));
        let variable = |(id, at): (Id, Timestamp)| item(Kind::Variable, &id, at);
        page.items = credentials.chain(exposure.current.into_iter().map(variable)).collect();
        page.deleted_variables = exposure.deleted.into_iter().map(variable).collect();
        page.untraced_variables = exposure.untraced.into_iter().map(variable).collect();
        page.omits_copies = !may_compare && !trail.variables.is_empty();
        page.late_members = late;
        page.users_to_verify = trail.users.into_iter().collect();
        Ok(ApiResponse::json(&page))
    });
    page.await
}

/// The variables, and all names to which they have been moved since the user saw them.
fn follow_moves(
    view: &View<'_>,
    seen: &BTreeMap<Id, Sighting>,
    budget: Budget<'_>,
) -> Result<BTreeMap<Id, Sighting>, ApiError> {
    let mut all = seen.clone();
    let Some((first, Sighting { at, .. })) = seen.iter().min_by_key(|(_, one)| one.at) else {
        return Ok(all);
    };
    let moves = Moves::search(view, first.account(), at.before(CLOCK_SKEW_MAX), budget)?;
    for (id, sighting) in seen {
        budget.check()?;
        for name in moves.later_names(id, sighting.at.before(CLOCK_SKEW_MAX)) {
            let known = all.entry(name.clone()).or_insert(*sighting);
            if known.at < sighting.at {
                *known = *sighting;
            }
        }
    }
    for (id, sighting) in &mut all {
        sighting.has_moved = moves.has_left(id, sighting.at);
    }
    Ok(all)
}

fn item(kind: Kind, id: &Id, seen_at: Timestamp) -> KnownSecret {
    KnownSecret { kind, id: id.to_text(), seen_at: milliseconds(seen_at) }
}

fn visible(state: &State, caller: Subject<'_>, ids: &[Id]) -> Vec<String> {
    ids.iter().filter(|id| is_visible(state, caller, id)).map(Id::to_text).collect()
}

/// When the user was disabled. After a deletion, only the audit trail knows.
fn disabled_at(
    view: &View<'_>,
    user: &RoleId,
    budget: Budget<'_>,
) -> Result<Option<Timestamp>, StorageError> {
    if let Some(credential) = view.state.credential(user) {
        return Ok(view.state.incarnation(user).filter(|_| credential.is_disabled()));
    }
    let filter = AuditFilter {
        subject: Some(user.to_text()),
        operation: Some("disable".to_owned()),
        result: Some("success".to_owned()),
        ..AuditFilter::default()
    };
    let mut found = None;
    view.audit_chain().search(
        &filter.query(),
        0..u64::MAX,
        Order::NewestFirst,
        |_, record: AuditRecord| {
            let stored = StoredRecord::from_text(&record.text)
                .filter(|one| filter.matches_content(&[], one));
            found = stored.and_then(|one| parse_iso8601(&one.at));
            if found.is_some() || budget.check().is_err() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        },
    )?;
    Ok(found)
}

/// When a user first created tokens of one host factory, by their expiry. Audit records identify a token only by its
/// expiry, and those of earlier releases can lack it.
type Tokens = BTreeMap<Option<Timestamp>, Timestamp>;

/// What a user has done in one section of the audit trail.
#[derive(Default)]
struct Trail {
    /// Whether any request has succeeded. A failed login can name a user who has never existed.
    is_active: bool,
    variables: BTreeMap<Id, Sighting>,
    /// The credentials that are still valid, and when the user last saw them.
    credentials: BTreeMap<(Kind, Id), Timestamp>,
    tokens: BTreeMap<Id, Tokens>,
    /// The users whose password this user could have chosen.
    users: BTreeSet<String>,
}

struct Leaver<'a> {
    view: &'a View<'a>,
    user: &'a RoleId,
    disabled_at: Option<Timestamp>,
    now: Timestamp,
}

impl Leaver<'_> {
    /// The page says only how far the search got, and whether records are missing.
    fn search(
        &self,
        since: Option<String>,
        numbers: Range<u64>,
        budget: Budget<'_>,
    ) -> Result<(OffboardingPage, Trail), StorageError> {
        let (state, chain) = (self.view.state, self.view.audit_chain());
        let result = Some("success".to_owned());
        let mut filter = AuditFilter {
            user: Some(self.user.to_text()),
            result,
            since,
            ..AuditFilter::default()
        };
        let (mut page, mut trail, mut examined) = (OffboardingPage::default(), Trail::default(), 0);
        let visit = |_, record: AuditRecord| {
            if let Some(stored) = StoredRecord::from_text(&record.text) {
                if stored.user == filter.user
                    && filter.matches_content(&[], &stored)
                    && let Some(at) = parse_iso8601(&stored.at)
                {
                    self.add_to(&mut trail, &stored, at);
                }
            } else {
                page.has_gaps |= AuditCheckpoint::from_text(&record.text).is_none();
            }
            examined += 1;
            if examined == EXAMINED_MAX || budget.check().is_err() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        let remaining =
            chain.search(&filter.query(), numbers, Order::NewestFirst, visit)?.remaining;
        if remaining.is_empty() {
            filter.since =
                filter.since.max(state.resource(self.user).map(|row| milliseconds(row.created_at)));
            page.audited_since = filter.retention_boundary(chain)?;
        } else {
            page.next = Some(remaining.end);
        }
        Ok((page, trail))
    }

    /// Adds a successful request. Newer ones must be added first.
    fn add_to(&self, trail: &mut Trail, record: &StoredRecord, at: Timestamp) {
        trail.is_active = true;
        let until = self.seen_until(at);
        let action = (record.msgid.as_str(), record.operation.as_str());
        if matches!(action, ("fetch", "fetch") | ("update", "update"))
            && let Some(id) = self.id(record, "resource")
            && id.kind() == ResourceKind::Variable
            && !is_public_setting(&id)
        {
            trail.variables.entry(id).or_insert(Sighting { at, until, has_moved: false });
        }
        let Some((kind, id, is_known)) = self.shown_credential(record, until) else { return };
        let can_log_in = |one: &Credential| one.password_hash.is_some() && !one.is_disabled();
        if kind == Kind::UserApiKey && self.view.state.credential(&id).is_some_and(can_log_in) {
            trail.users.insert(id.to_text());
        }
        if kind == Kind::HostFactoryToken {
            let expiry = record.field("expiration").and_then(parse_iso8601);
            trail.tokens.entry(id.clone()).or_default().insert(expiry, at);
        }
        if is_known {
            trail.credentials.entry((kind, id)).or_insert(at);
        }
    }

    fn id(&self, record: &StoredRecord, name: &str) -> Option<Id> {
        Id::parse(record.field(name)?, Some(self.user.account())).ok()
    }

    /// The credential that a successful request has shown to the user, and whether it is still the same.
    fn shown_credential(
        &self,
        record: &StoredRecord,
        seen_until: Timestamp,
    ) -> Option<(Kind, Id, bool)> {
        let (state, user, now) = (self.view.state, self.user, self.now);
        let id = |name| self.id(record, name);
        Some(match (record.msgid.as_str(), record.operation.as_str()) {
            // The records of memberships and permits name a role too.
            ("policy", "add")
                if record.subject.iter().any(|(name, _)| name != "role" && name != "account") =>
            {
                return None;
            }
            ("policy", "add") | ("api-key", "rotate") | ("user", "invite") => {
                let role = id("role").filter(|role| role != user)?;
                // LDAP Sync shows nobody the keys of the users that it creates.
                if record.msgid == "policy"
                    && state.annotation(&role, annotation::SYNC_PROFILE).is_some()
                {
                    return None;
                }
                let is_known = self.may_know_key(&role, seen_until)?;
                let kind = if role.kind() == ResourceKind::User {
                    Kind::UserApiKey
                } else {
                    Kind::HostApiKey
                };
                (kind, role, is_known)
            }
            ("secret-id", "add") => {
                let host = id("resource")?;
                let mut all = state.secret_ids().of_host(&host).into_iter();
                let is_known =
                    all.any(|(_, one)| one.created_at <= seen_until && !one.is_expired(now));
                (Kind::SecretId, host, is_known)
            }
            ("host-factory", "create-tokens") => {
                let factory = id("resource")?;
                // Tokens have no time of creation, and the records of release 0.1.0 have no expiry.
                let is_known = state.host_factory_tokens(&factory).any(|(_, token)| {
                    token.expires_at > now
                        && record
                            .field("expiration")
                            .is_none_or(|at| at == whole_seconds(token.expires_at))
                });
                (Kind::HostFactoryToken, factory, is_known)
            }
            _ => return None,
        })
    }

    /// The hosts that may have received their current API keys for one of the tokens, and when.
    fn enrolled_hosts(
        &self,
        factory: &Id,
        tokens: &Tokens,
        budget: Budget<'_>,
    ) -> Result<Vec<(Id, Timestamp)>, ApiError> {
        let last_expiry = tokens.keys().flatten().max().filter(|_| !tokens.contains_key(&None));
        let filter = AuditFilter {
            user: Some(factory.to_text()),
            operation: Some("create-host".to_owned()),
            result: Some("success".to_owned()),
            since: tokens.values().min().map(|at| milliseconds(at.before(CLOCK_SKEW_MAX))),
            until: last_expiry
                .filter(|at| **at < self.now)
                .map(|at| milliseconds(at.after(CLOCK_SKEW_MAX))),
            ..AuditFilter::default()
        };
        let (chain, mut hosts, mut numbers) = (self.view.audit_chain(), Vec::new(), 0..u64::MAX);
        while !numbers.is_empty() {
            budget.check()?;
            let progress =
                chain.search(&filter.query(), numbers, Order::NewestFirst, |_, record| {
                    let stored = StoredRecord::from_text(&record.text)
                        .filter(|one| filter.matches_content(&[], one));
                    hosts.extend(stored.and_then(|one| self.enrolled_host(&one, tokens)));
                    ControlFlow::Continue(())
                });
            numbers = progress.map_err(|fault| ApiError::unreadable_chain(&fault))?.remaining;
        }
        Ok(hosts)
    }

    fn enrolled_host(&self, record: &StoredRecord, tokens: &Tokens) -> Option<(Id, Timestamp)> {
        let (host, at) = (self.id(record, "role")?, parse_iso8601(&record.at)?);
        let expiry = record.field("expiration").and_then(parse_iso8601);
        let may_be_own =
            expiry.is_none() || tokens.contains_key(&None) || tokens.contains_key(&expiry);
        let is_known = self.may_know_key(&host, self.seen_until(at))?;
        (may_be_own && is_known).then_some((host, at))
    }

    /// Whether someone who had a role's API key can have the current one. They could have rotated it as that role.
    fn may_know_key(&self, role: &Id, seen_until: Timestamp) -> Option<bool> {
        let state = self.view.state;
        let rotated_at = state.credential(role)?.rotated_at;
        if rotated_at <= seen_until
            || role.kind() != ResourceKind::Host
            || state.resource(role)?.created_at > seen_until
        {
            return Some(rotated_at <= seen_until);
        }
        let own = self.has_rotation(role, true, rotated_at.before(CLOCK_SKEW_MAX), rotated_at);
        Some(
            own.unwrap_or(true)
                && !self.has_rotation(role, false, seen_until, rotated_at).unwrap_or(false),
        )
    }

    /// Whether a host itself, or else another role, has rotated its key between two times.
    fn has_rotation(
        &self,
        host: &Id,
        is_own: bool,
        since: Timestamp,
        until: Timestamp,
    ) -> Result<bool, StorageError> {
        let filter = AuditFilter {
            subject: Some(host.to_text()),
            operation: Some("rotate".to_owned()),
            result: Some("success".to_owned()),
            since: Some(milliseconds(since)),
            until: Some(milliseconds(until.after(CLOCK_SKEW_MAX))),
            ..AuditFilter::default()
        };
        let (chain, mut numbers, mut is_found) = (self.view.audit_chain(), 0..u64::MAX, false);
        while !numbers.is_empty() && !is_found {
            let progress =
                chain.search(&filter.query(), numbers, Order::NewestFirst, |_, record| {
                    is_found = StoredRecord::from_text(&record.text).is_some_and(|one| {
                        filter.matches_content(&[], &one) && (one.user == filter.subject) == is_own
                    });
                    if is_found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
                });
            numbers = progress?.remaining;
        }
        Ok(is_found)
    }

    /// The latest time at which a secret can have been set, if a request at this time returned it.
    fn seen_until(&self, at: Timestamp) -> Timestamp {
        let latest = at.after(CLOCK_SKEW_MAX);
        let disabled_at = self.disabled_at.filter(|time| time.after(CLOCK_SKEW_MAX) >= at);
        disabled_at.map_or(latest, |disabled_at| disabled_at.clamp(at, latest))
    }
}
