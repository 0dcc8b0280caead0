//! `GET /offboarding/{account}/{id}`: lists the secrets that a user has seen, and that have not changed since.
//!
//! The audit trail says what the user saw and when, and the state says when each secret was set. The list is therefore
//! stored nowhere, and shrinks as secrets are rotated.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use conclave_api_core::audit::StoredRecord;
use conclave_api_core::audit::filter::{AuditFilter, AuditSearch as _};
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::Cipher;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::request::secret_value;
use conclave_api_core::wire::time::{milliseconds, parse_iso8601, whole_seconds};
use conclave_api_types::users::{KnownSecret, KnownSecretKind as Kind, OffboardingPage};
use conclave_domain::model::annotation;
use conclave_domain::model::audit::{AuditCheckpoint, AuditRecord};
use conclave_domain::model::records::Credential;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{Id, ResourceKind, RoleId};
use conclave_domain::types::time::Timestamp;
use conclave_storage::audit::Order;
use conclave_storage::{StorageError, View};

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
    let access = request::authorize(call)?;
    if *user.account() != call.caller()?.account {
        return Err(ApiError::not_found(&user));
    }
    let (since, now, cipher) = (access.since(None), call.now, call.services.cipher()?);
    let caller = call.caller()?.clone();
    let page = access.search(call, move |view, budget| {
        let unreadable = |fault| request::unreadable_chain(&fault);
        let first = first_own_record(view, user.account(), budget)?;
        let disabled_at = disabled_at(view, &user, budget).map_err(unreadable)?;
        let leaver = Leaver { view, cipher: &cipher, user: &user, disabled_at, now };
        let (page, is_active) =
            leaver.search(since, first..before.max(first), budget).map_err(unreadable)?;
        // A misspelled name must not look like a clean result.
        if before == u64::MAX
            && !is_active
            && disabled_at.is_none()
            && view.state.role(&user).is_none()
        {
            return Err(suggestions::not_found(view.state, caller.as_subject(), &user));
        }
        Ok(ApiResponse::json(&page))
    });
    page.await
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

struct Leaver<'a> {
    view: &'a View<'a>,
    cipher: &'a Cipher,
    user: &'a RoleId,
    disabled_at: Option<Timestamp>,
    now: Timestamp,
}

impl Leaver<'_> {
    /// Also returns whether the user has made any request.
    fn search(
        &self,
        since: Option<String>,
        numbers: Range<u64>,
        budget: Budget<'_>,
    ) -> Result<(OffboardingPage, bool), StorageError> {
        let (state, chain) = (self.view.state, self.view.audit_chain());
        let result = Some("success".to_owned());
        let mut filter = AuditFilter {
            user: Some(self.user.to_text()),
            result,
            since,
            ..AuditFilter::default()
        };
        let (mut page, mut seen, mut examined) = (OffboardingPage::default(), BTreeMap::new(), 0);
        let (mut users, mut compared, mut is_active) = (BTreeSet::new(), BTreeMap::new(), false);
        let visit = |_, record: AuditRecord| {
            if let Some(stored) = StoredRecord::from_text(&record.text) {
                is_active |= stored.user == filter.user;
                if stored.user == filter.user
                    && filter.matches_content(&[], &stored)
                    && let Some((kind, id, is_known)) = self.shown_secret(&stored, &mut compared)
                {
                    let can_log_in =
                        |one: &Credential| one.password_hash.is_some() && !one.is_disabled();
                    if kind == Kind::UserApiKey && state.credential(&id).is_some_and(can_log_in) {
                        users.insert(id.to_text());
                    }
                    if is_known {
                        seen.entry((kind, id)).or_insert(stored.at);
                    }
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
        let items = seen.into_iter().map(|((kind, id), seen_at)| KnownSecret {
            kind,
            id: id.to_text(),
            seen_at,
        });
        (page.items, page.users_to_verify) = (items.collect(), users.into_iter().collect());
        if remaining.is_empty() {
            filter.since =
                filter.since.max(state.resource(self.user).map(|row| milliseconds(row.created_at)));
            page.audited_since = filter.retention_boundary(chain)?;
        } else {
            page.next = Some(remaining.end);
        }
        Ok((page, is_active))
    }

    /// The secret that a successful request has shown to the user, and whether it is still the same. `compared` caches
    /// [`secret_value::first_set`].
    fn shown_secret(
        &self,
        record: &StoredRecord,
        compared: &mut BTreeMap<Id, Option<Timestamp>>,
    ) -> Option<(Kind, Id, bool)> {
        let (state, user, now) = (self.view.state, self.user, self.now);
        let field = |wanted: &str| {
            record.subject.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str())
        };
        let id = |name| Id::parse(field(name)?, Some(user.account())).ok();
        let seen_until = self.seen_until(parse_iso8601(&record.at)?);
        Some(match (record.msgid.as_str(), record.operation.as_str()) {
            ("fetch", "fetch") | ("update", "update") => {
                let variable = id("resource").filter(|id| id.kind() == ResourceKind::Variable)?;
                let is_known = (*compared.entry(variable.clone()).or_insert_with(|| {
                    secret_value::first_set(self.view, self.cipher, &variable)
                }))? <= seen_until;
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
                if record.msgid == "policy"
                    && state.annotation(&role, annotation::SYNC_PROFILE).is_some()
                {
                    return None;
                }
                let is_known = state.credential(&role)?.rotated_at <= seen_until;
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
                        && field("expiration")
                            .is_none_or(|at| at == whole_seconds(token.expires_at))
                });
                (Kind::HostFactoryToken, factory, is_known)
            }
            _ => return None,
        })
    }

    /// The latest time at which a secret can have been set, if a request at this time returned it.
    fn seen_until(&self, at: Timestamp) -> Timestamp {
        let latest = at.after(CLOCK_SKEW_MAX);
        let disabled_at = self.disabled_at.filter(|time| time.after(CLOCK_SKEW_MAX) >= at);
        disabled_at.map_or(latest, |disabled_at| disabled_at.clamp(at, latest))
    }
}
