//! `GET /offboarding/{account}/{id}`: lists the secrets that a user has seen, and that have not changed since.
//!
//! The audit trail says what the user saw and when, and the state says when each secret was set. The list is therefore
//! stored nowhere, and shrinks as secrets are rotated.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use conclave_api_core::audit::StoredRecord;
use conclave_api_core::audit::filter::AuditFilter;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time::{milliseconds, parse_iso8601, whole_seconds};
use conclave_api_types::users::{KnownSecret, KnownSecretKind as Kind, OffboardingPage};
use conclave_domain::audit::{AuditCheckpoint, AuditRecord};
use conclave_domain::budget::Budget;
use conclave_domain::id::{Id, ResourceKind, RoleId};
use conclave_domain::records::Secret;
use conclave_domain::state::State;
use conclave_domain::time::Timestamp;
use conclave_storage::audit::Order;
use conclave_storage::{StorageError, View};

use super::predecessor::first_own_record;
use super::request;
use crate::routes::users::named_user;

/// Most records of the user that one request examines.
const EXAMINED_MAX: usize = 20_000;
/// A read and the write before it may have been dated by different nodes. Health reports any larger offset.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(30);

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let user = named_user(call)?;
    request::add_audit_event(call, &format!("the secrets that {} has seen", user.to_login()));
    let before = request::number(&call.query, "before")?.unwrap_or(u64::MAX);
    let access = request::authorize(call)?;
    if *user.account() != call.caller()?.account {
        return Err(ApiError::not_found(&user));
    }
    let (since, now) = (access.since(None), call.now);
    let page = access.search(call, move |view, budget| {
        let first = first_own_record(view, user.account(), budget)?;
        let page = search(view, &user, since, first..before.max(first), now, budget);
        Ok(ApiResponse::json(&page.map_err(|fault| request::unreadable_chain(&fault))?))
    });
    page.await
}

fn search(
    view: &View<'_>,
    user: &RoleId,
    since: Option<String>,
    numbers: Range<u64>,
    now: Timestamp,
    budget: Budget<'_>,
) -> Result<OffboardingPage, StorageError> {
    let (state, chain) = (view.state, view.audit_chain());
    let result = Some("success".to_owned());
    let mut filter =
        AuditFilter { user: Some(user.to_text()), result, since, ..AuditFilter::default() };
    let (mut page, mut seen, mut examined) = (OffboardingPage::default(), BTreeMap::new(), 0);
    let visit = |_, record: AuditRecord| {
        if let Some(stored) = StoredRecord::from_text(&record.text) {
            if stored.user == filter.user
                && filter.matches_content(&[], &stored)
                && let Some(key) = known_secret(state, user, &stored, now)
            {
                seen.entry(key).or_insert(stored.at);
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
    let remaining = chain.search(&filter.query(), numbers, Order::NewestFirst, visit)?.remaining;
    let items = seen.into_iter().map(|((kind, id), seen_at)| KnownSecret {
        kind,
        id: id.to_text(),
        seen_at,
    });
    page.items = items.collect();
    if remaining.is_empty() {
        filter.since =
            filter.since.max(state.resource(user).map(|row| milliseconds(row.created_at)));
        page.audited_since = filter.retention_boundary(chain)?;
    } else {
        page.next = Some(remaining.end);
    }
    Ok(page)
}

/// The secret that a successful request has shown to the user, unless it has been replaced since.
fn known_secret(
    state: &State,
    user: &RoleId,
    record: &StoredRecord,
    now: Timestamp,
) -> Option<(Kind, Id)> {
    let field = |wanted: &str| {
        record.subject.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str())
    };
    let id = |name| Id::parse(field(name)?, Some(user.account())).ok();
    let seen_until = seen_until(state, user, parse_iso8601(&record.at)?);
    let (kind, id, is_known) = match (record.msgid.as_str(), record.operation.as_str()) {
        ("fetch", "fetch") | ("update", "update") => {
            let variable = id("resource").filter(|id| id.kind() == ResourceKind::Variable)?;
            let is_known = has_value_from(state.secret(&variable)?, seen_until);
            (Kind::Variable, variable, is_known)
        }
        // The records of memberships and permits name a role too.
        ("policy", "add")
            if record.subject.iter().any(|(name, _)| name != "role" && name != "account") =>
        {
            return None;
        }
        ("policy", "add") | ("api-key", "rotate") | ("user", "invite") => {
            let role = id("role").filter(|role| role != user)?;
            // LDAP Sync shows nobody the keys of the users that it creates.
            let is_synced =
                record.msgid == "policy" && state.annotation(&role, "ldap-sync/profile").is_some();
            let is_known = !is_synced && state.credential(&role)?.rotated_at <= seen_until;
            let kind =
                if role.kind() == ResourceKind::User { Kind::UserApiKey } else { Kind::HostApiKey };
            (kind, role, is_known)
        }
        ("secret-id", "add") => {
            let host = id("resource")?;
            let mut all = state.secret_ids().of_host(&host).into_iter();
            let is_known = all.any(|(_, one)| one.created_at <= seen_until && !one.is_expired(now));
            (Kind::SecretId, host, is_known)
        }
        ("host-factory", "create-tokens") => {
            let factory = id("resource")?;
            // Tokens have no time of creation, and the records of release 0.1.0 have no expiry.
            let is_known = state.host_factory_tokens(&factory).any(|(_, token)| {
                token.expires_at > now
                    && field("expiration").is_none_or(|at| at == whole_seconds(token.expires_at))
            });
            (Kind::HostFactoryToken, factory, is_known)
        }
        _ => return None,
    };
    is_known.then_some((kind, id))
}

/// The latest time at which a secret can have been set, if a request at this time returned it.
fn seen_until(state: &State, user: &RoleId, at: Timestamp) -> Timestamp {
    let is_disabled = state.credential(user).is_some_and(|credential| credential.disabled);
    let disabled_at = state.incarnation(user).filter(|_| is_disabled);
    let latest = at.after(CLOCK_SKEW_MAX);
    disabled_at.map_or(latest, |disabled_at| disabled_at.clamp(at, latest))
}

/// Whether the newest stored value equals one that was set by that time. A deleted value can be restored, so it counts.
fn has_value_from(secret: &Secret, time: Timestamp) -> bool {
    let stored =
        || secret.versions.iter().map(|(_, version)| version).filter(|one| one.is_stored());
    stored().next_back().is_some_and(|current| {
        stored()
            .any(|old| old.created_at <= time && old.fingerprint.is_same_value(current.fingerprint))
    })
}
