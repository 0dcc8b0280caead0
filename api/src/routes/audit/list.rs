//! `GET /audit[/resources|/roles|/entities/{full id}]`: searches the audit records of the caller's
//! account, newest first, within a limit for each request.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

use conclave_api_core::audit::StoredRecord;
use conclave_api_core::audit::filter::{
    AuditFilter, AuditSearch as _, FolderSieve, widen_to_folder,
};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::query::Query;
use conclave_api_core::wire::time::milliseconds;
use conclave_api_types::audit::{AuditPage, AuditRecord};
use conclave_domain::model::audit::{self, AuditCheckpoint};
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::AccountName;
use conclave_storage::StorageError;
use conclave_storage::audit::{AuditChain, AuditQuery, IdField, Order};
use http::StatusCode;
use http::header::{HeaderName, HeaderValue};

use super::predecessor::first_own_record;
use super::request;

/// Number of the oldest record searched. To continue, send it as `before`.
const SEARCHED_FROM_HEADER: HeaderName = HeaderName::from_static("x-conclave-audit-from");

/// Most records in a response, and the default.
const LIMIT_MAX: usize = 1000;
/// Most records examined for one request. Those that the index rules out do not count.
const EXAMINED_MAX: usize = 20_000;
/// How far the clock of a node may be ahead of the leader's without a search missing its records.
const CLOCK_SKEW_MAX: Duration = Duration::from_hours(1);
/// The suffix of structured data element names.
const ELEMENT_SUFFIX: &str = "@43868";

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    request::add_audit_event(call, "audit records");
    let about = call.params.identifier.clone();
    let account = call.caller()?.account.clone();
    let mut search = Search::from_query(account.clone(), call.route.name, about, &call.query)?;
    let access = request::authorize(call)?;
    search.filter.since = access.since(search.filter.since);
    let is_paged = call.query.is_true("paged");
    let page = access.search(call, move |view, budget| {
        widen_to_folder(view.state, Some(&account), &mut search.filter.subject);
        let found =
            search.run(view.audit_chain(), first_own_record(view, &account, budget)?, budget);
        let found = found.map_err(|fault| ApiError::unreadable_chain(&fault))?;
        // Without pages, the route responds as Conjur's does.
        if is_paged && search.before.is_none() && found.records.is_empty() {
            request::check_spelling(&search.filter)?;
        }
        response(found, is_paged)
    });
    page.await
}

fn response(found: Found, is_paged: bool) -> Result<ApiResponse, ApiError> {
    let Found { records, from, from_time, is_complete, has_gaps } = found;
    if is_paged {
        let next = (!is_complete).then_some(from);
        return Ok(ApiResponse::json(&AuditPage {
            has_gaps,
            next,
            records,
            searched_back_to: from_time,
        }));
    }
    if records.is_empty() && is_complete {
        return Err(ApiError::Empty(StatusCode::NOT_FOUND));
    }
    Ok(ApiResponse::json(&records).header(SEARCHED_FROM_HEADER, HeaderValue::from(from)))
}

/// The result of a search, with number and time of the last record searched.
#[derive(Default)]
struct Found {
    records: Vec<AuditRecord>,
    from: u64,
    from_time: String,
    is_complete: bool,
    has_gaps: bool,
}

/// A parsed search.
struct Search {
    account: AccountName,
    /// Fields and the values that they must have.
    fields: BTreeSet<(String, String)>,
    facility: Option<u8>,
    severity: Option<u8>,
    subject: Option<SubjectFilter>,
    filter: AuditFilter,
    /// Message ids to leave out.
    except: BTreeSet<String>,
    before: Option<u64>,
    limit: usize,
    offset: usize,
}

/// The id that records must be about.
enum SubjectFilter {
    Resource(String),
    Role(String),
    Entity(String),
}

impl Search {
    fn from_query(
        account: AccountName,
        route: &str,
        about: Option<String>,
        query: &Query,
    ) -> Result<Self, ApiError> {
        let number = |name| request::number::<u64>(query, name);
        let small = |number: u64| u8::try_from(number).unwrap_or(u8::MAX);
        let size = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
        let limit = number("limit")?.map_or(LIMIT_MAX, size);
        if limit == 0 || limit > LIMIT_MAX {
            return Err(ApiError::InvalidArgument(format!(
                "'limit' must be between 1 and {LIMIT_MAX}"
            )));
        }
        let is_part = |name: &str| {
            matches!(name, "hostname" | "appname" | "procid" | "msgid")
                || name.contains(ELEMENT_SUFFIX)
        };
        let parts = query.iter().filter(|(name, _)| is_part(name));
        let about = about.map(|id| match route {
            "audit.resources" => SubjectFilter::Resource(id),
            "audit.roles" => SubjectFilter::Role(id),
            _ => SubjectFilter::Entity(id),
        });
        Ok(Self {
            account,
            fields: parts.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            facility: number("facility")?.map(small),
            severity: number("severity")?.map(small),
            subject: about,
            filter: request::common_filter(query)?,
            except: query.items("except").into_iter().collect(),
            before: number("before")?,
            limit,
            offset: number("offset")?.map_or(0, size),
        })
    }

    /// Searches from the newest record back to the number `first`.
    fn run(
        &self,
        chain: AuditChain<'_>,
        first: u64,
        budget: Budget<'_>,
    ) -> Result<Found, StorageError> {
        let (mut found, words) = (Found::default(), self.filter.lowercase_words());
        let (mut skip, mut examined) = (self.offset, 0);
        let mut sieve = FolderSieve::new(&self.filter);
        let visit = |number, record: audit::AuditRecord| {
            if let Some(flow) = sieve.skip(&record.text, budget) {
                return flow;
            }
            examined += 1;
            if let Some(stored) = StoredRecord::from_text(&record.text) {
                match self.matching_document(&words, &stored, record.origin(), number) {
                    Some(_) if skip > 0 => skip -= 1,
                    document => found.records.extend(document),
                }
                found.from_time = stored.at;
            } else if let Some(checkpoint) = AuditCheckpoint::from_text(&record.text) {
                found.is_complete = self.starts_after(&checkpoint);
            } else {
                found.has_gaps = true;
            }
            let is_over =
                found.is_complete || found.records.len() == self.limit || examined == EXAMINED_MAX;
            if is_over || budget.check().is_err() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        let progress = chain.search(
            &self.query(),
            first..self.before.unwrap_or(u64::MAX).max(first),
            Order::NewestFirst,
            visit,
        )?;
        found.from = progress.remaining.end.max(chain.head.first);
        if let Some(time) = progress.segment_time
            && (found.from_time.is_empty() || time < found.from_time)
        {
            found.from_time = time;
        }
        if progress.remaining.is_empty() && !found.is_complete {
            found.is_complete = true;
            if let Some(oldest) = self.filter.retention_boundary(chain)? {
                (found.has_gaps, found.from_time) = (true, oldest);
            }
        }
        Ok(found)
    }

    fn query(&self) -> AuditQuery<'_> {
        let mut query = self.filter.query();
        match &self.subject {
            Some(SubjectFilter::Resource(id) | SubjectFilter::Role(id)) => {
                query.ids.push((&[IdField::Subject], id));
            }
            Some(SubjectFilter::Entity(id)) => {
                query.ids.push((&[IdField::Actor, IdField::Subject], id));
            }
            None => {}
        }
        for (name, id) in &self.fields {
            match name.split_once(ELEMENT_SUFFIX) {
                Some(("auth", "/user")) => query.ids.push((&[IdField::Actor], id)),
                Some(("subject", _)) => query.ids.push((&[IdField::Subject], id)),
                _ => {}
            }
        }
        query
    }

    fn matching_document(
        &self,
        words: &[String],
        record: &StoredRecord,
        (node, sequence): (u64, u64),
        number: u64,
    ) -> Option<AuditRecord> {
        let matches = record.concerns(&self.account)
            && self.matches_subject(record)
            && self.filter.matches_content(words, record)
            && !self.except.contains(&record.msgid);
        matches
            .then(|| document(record, node, sequence, number))
            .filter(|document| self.matches_fields(document))
    }

    /// Records can arrive late, so only a checkpoint shows that all records before it are too old.
    fn starts_after(&self, checkpoint: &AuditCheckpoint) -> bool {
        let latest = milliseconds(checkpoint.at.after(CLOCK_SKEW_MAX));
        self.filter.since.as_ref().is_some_and(|since| latest < *since)
    }

    fn matches_subject(&self, record: &StoredRecord) -> bool {
        let has = |names: &[&str], id: &str| {
            record.subject.iter().any(|(name, value)| names.contains(&name.as_str()) && value == id)
        };
        let is_about = match &self.subject {
            None => true,
            Some(SubjectFilter::Resource(id)) => has(&["resource"], id),
            Some(SubjectFilter::Role(id)) => has(&["role", "member", "owner"], id),
            Some(SubjectFilter::Entity(id)) => {
                record.user.as_ref() == Some(id)
                    || record.subject.iter().any(|(_, value)| value == id)
            }
        };
        let is =
            |expected: Option<u8>, number: u8| expected.is_none_or(|expected| expected == number);
        is_about && is(self.facility, record.priority / 8) && is(self.severity, record.priority % 8)
    }

    fn matches_fields(&self, record: &AuditRecord) -> bool {
        self.fields.iter().all(|(name, expected)| {
            let value = match name.split_once('/') {
                Some((element, parameter)) => {
                    record.sdata.get(element).and_then(|element| element.get(parameter))
                }
                None => match name.as_str() {
                    "appname" => Some(&record.appname),
                    "message" => Some(&record.message),
                    "msgid" => Some(&record.msgid),
                    "procid" => Some(&record.procid),
                    "timestamp" => Some(&record.timestamp),
                    _ => None,
                },
            };
            value == Some(expected)
        })
    }
}

/// A record in Conjur's format, with its position in the chain.
fn document(record: &StoredRecord, node: u64, sequence: u64, number: u64) -> AuditRecord {
    let mut sdata = BTreeMap::new();
    let mut element = |name: &str, pairs: &[(&str, Option<&str>)]| {
        let pairs = pairs.iter().filter_map(|(name, value)| Some((*name, (*value)?)));
        let pairs = pairs.map(|(name, value)| (name.to_owned(), value.into())).collect();
        sdata.insert(format!("{name}{ELEMENT_SUFFIX}"), pairs);
    };
    let subject: Vec<_> =
        record.subject.iter().map(|(name, value)| (name.as_str(), Some(value.as_str()))).collect();
    element("subject", &subject);
    element(
        "auth",
        &[
            ("user", record.user.as_deref()),
            ("authenticator", record.authenticator.as_deref()),
            ("service", record.service.as_deref()),
        ],
    );
    element("client", &[("ip", Some(&record.client_ip))]);
    element("action", &[("result", Some(&record.result)), ("operation", Some(&record.operation))]);
    if let Some(policy) = &record.policy {
        let version = policy.version.to_string();
        element("policy", &[("id", Some(&policy.id)), ("version", Some(&version))]);
    }
    let position = [("node", node), ("sequence", sequence), ("number", number)];
    let position = position.map(|(name, number)| (name, number.to_string()));
    let position: Vec<_> =
        position.iter().map(|(name, text)| (*name, Some(text.as_str()))).collect();
    element("meta", &position);
    AuditRecord {
        facility: record.priority / 8,
        severity: record.priority % 8,
        timestamp: record.at.clone(),
        appname: "conjur".to_owned(),
        procid: record.request_id.clone(),
        msgid: record.msgid.clone(),
        sdata,
        message: record.message.clone(),
    }
}
