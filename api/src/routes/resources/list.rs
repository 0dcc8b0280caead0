//! `GET /resources[/{account}[/{kind}]]`: lists the resources that the caller may see, filtered,
//! sorted, in pages.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use conclave_api_core::audit::shortened;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize;
use conclave_api_core::request::budget::write_array;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::query::Query;
use conclave_api_core::wire::{documents, json};
use conclave_api_types::resources::{BranchCount, BranchCounts, Count};
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::state::State;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{Id, IdError, ResourceId, ResourceKind, RoleId};
use conclave_domain::types::time::Timestamp;

use super::order::Order;
use super::show::privileges;
use super::stem::stem;
use super::words::{Words, distinct_words};

/// The default limit if there is an offset.
const LIMIT_WITH_OFFSET: usize = 10;
/// Conjur always allows this limit, even above the maximum.
const LIMIT_ALWAYS_ALLOWED: usize = 10_000;
/// Most branches that a count names.
const BRANCHES_MAX: usize = 1000;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let parameters = parameters(call);
    let shown = format_parameters(&parameters);
    let user = call.user();
    let subject =
        parameters.iter().map(|(name, value)| (name.clone().into(), value.clone())).collect();
    call.add_audit_event(
        "list",
        "list",
        subject,
        format!("{user} successfully listed resources with parameters: {shown}"),
        format!("{user} failed to list resources with parameters: {shown}"),
    );
    let page =
        Page::from_query(&call.query, call.services.settings().resource_list_limit_max, call.now)?;
    let order = Order::from_query(&call.query)?;
    let account = call.params.account.clone();
    let kind = match (call.params.kind, call.query.non_blank("kind")) {
        (Some(kind), _) => Some(Ok(kind)),
        (None, Some(text)) => Some(text.parse::<ResourceKind>()),
        (None, None) => None,
    };
    let query = call.query.clone();
    let body = call.with_budget(|view, caller, budget| {
        let state = view.state;
        let requested_role = query.non_blank("role").or_else(|| query.non_blank("acting_as"));
        let role = authorize::effective_role(state, caller.as_subject(), requested_role)?;
        let owners = match query.non_blank("owner") {
            Some(owner) => {
                Some(owner_roles(state, owner, account.as_ref().unwrap_or(&caller.account))?)
            }
            None => None,
        };
        // An unknown kind has no resources.
        let kind = match kind {
            Some(Err(_unknown)) => return Ok(page.empty()),
            Some(Ok(kind)) => Some(kind),
            None => None,
        };
        let terms = query
            .non_blank("search")
            .map(|text| distinct_words("search", search_terms(text)))
            .transpose()?;
        let words = Words::parse(query.value("words").unwrap_or_default())?;
        let branch = query.non_blank("under").map(|name| name.trim_end_matches('/'));
        let prefix = branch.map_or_else(String::new, |branch| format!("{branch}/"));
        let found = rbac::visible_resources(state, role.subject(), account.as_ref(), kind)
            .take_while(|_| budget.check().is_ok())
            .filter(|(id, _)| id.identifier().starts_with(&prefix) && words.matches(state, id))
            .filter(|(_, record)| {
                owners.as_ref().is_none_or(|owners| owners.contains(&record.owner))
            })
            .filter(|(id, _)| terms.as_ref().is_none_or(|terms| matches_search(state, id, terms)))
            .map(|(id, _)| id);
        let body = if page.count && query.is_true("branches") {
            count_by_branch(found, &prefix)
        } else if let Some(order) = order {
            let mut ids: Vec<_> = found.collect();
            order.sort(state, &mut ids);
            page.write(state, role.subject(), ids.into_iter(), budget)?
        } else {
            page.write(state, role.subject(), found, budget)?
        };
        // An exhausted budget has ended the search early.
        budget.check()?;
        Ok(body)
    })?;
    Ok(ApiResponse::json_bytes(body))
}

/// The requested part of the list.
struct Page {
    count: bool,
    details: bool,
    inherited: bool,
    limit: Option<usize>,
    offset: usize,
    /// The time of the request.
    at: Timestamp,
}

impl Page {
    fn from_query(query: &Query, limit_max: usize, at: Timestamp) -> Result<Self, ApiError> {
        let limit = match query.value("limit") {
            None => None,
            Some(text) => Some(
                text.trim().parse::<usize>().ok().filter(|limit| *limit > 0).ok_or_else(|| {
                    ApiError::InvalidArgument(
                        "'limit' contains an invalid value. 'limit' must be a positive integer."
                            .to_owned(),
                    )
                })?,
            ),
        };
        let offset = match query.value("offset") {
            None => None,
            Some(text) => Some(text.trim().parse::<usize>().map_err(|_not_a_number| {
                ApiError::InvalidArgument(
                    "'offset' contains an invalid value. 'offset' must be an integer greater than \
                     or equal to 0."
                        .to_owned(),
                )
            })?),
        };
        let count = query.value("count") == Some("true");
        if !count
            && limit_max > 0
            && limit.is_some_and(|limit| limit > limit_max && limit != LIMIT_ALWAYS_ALLOWED)
        {
            return Err(ApiError::InvalidArgument(format!(
                "'Limit' parameter must not exceed {limit_max}"
            )));
        }
        let limit = match (limit, offset) {
            (Some(limit), _) => Some(limit),
            (None, Some(_)) => Some(LIMIT_WITH_OFFSET),
            // The maximum applies to documents, not to counts.
            (None, None) => (limit_max > 0 && !count).then_some(limit_max),
        };
        Ok(Self {
            count,
            details: query.is_true("details"),
            inherited: query.is_true("inherited"),
            limit,
            offset: offset.unwrap_or(0),
            at,
        })
    }

    fn empty(&self) -> Vec<u8> {
        if self.count { json::to_vec(&Count { count: 0 }) } else { b"[]".to_vec() }
    }

    fn write<'a>(
        &self,
        state: &State,
        subject: Subject<'_>,
        found: impl Iterator<Item = &'a ResourceId>,
        budget: Budget<'_>,
    ) -> Result<Vec<u8>, ApiError> {
        let found = found.skip(self.offset).take(self.limit.unwrap_or(usize::MAX));
        if self.count {
            return Ok(json::to_vec(&Count { count: found.count() }));
        }
        let listed = found.filter_map(|id| {
            let mut document = documents::resource(state, id, self.at)?;
            if self.details {
                document.add_details(state, privileges(state, subject, id));
            }
            if self.inherited {
                document.add_inherited_permissions(state);
            }
            Some(document)
        });
        let mut body = Vec::new();
        write_array(&mut body, listed, budget)?;
        Ok(body)
    }
}

/// How many resources there are, and how many of them in each branch directly below the prefix.
fn count_by_branch<'a>(found: impl Iterator<Item = &'a ResourceId>, prefix: &str) -> Vec<u8> {
    let mut count = 0_usize;
    let mut branches = BTreeMap::<&str, usize>::new();
    for id in found {
        count += 1;
        if let Some((branch, _)) = id.identifier()[prefix.len()..].split_once('/') {
            *branches.entry(branch).or_default() += 1;
        }
    }
    let listed = branches.iter().take(BRANCHES_MAX);
    let listed =
        listed.map(|(name, count)| BranchCount { count: *count, name: (*name).to_owned() });
    json::to_vec(&BranchCounts { branch_count: branches.len(), branches: listed.collect(), count })
}

/// The given role, and every role that it holds.
fn owner_roles(
    state: &State,
    text: &str,
    account: &conclave_domain::types::id::AccountName,
) -> Result<Vec<RoleId>, ApiError> {
    let owner = match Id::parse(text, Some(account)) {
        Ok(owner) => owner,
        Err(error @ IdError::TooFewTokens(_)) => return Err(error.into()),
        Err(_names_nothing) => return Err(ApiError::not_found_text(text)),
    };
    if state.role(&owner).is_none() {
        return Err(ApiError::not_found(&owner));
    }
    Ok(rbac::held_roles(state, &owner))
}

/// The stems of a text's words, without stop words.
fn search_terms(text: &str) -> Vec<String> {
    text.split(|c: char| !c.is_alphanumeric())
        .filter(|word| !word.is_empty())
        .filter_map(|word| stem(&word.to_lowercase()))
        .collect()
}

/// Whether every word is in the identifier, the kind or an annotation's value.
fn matches_search(state: &State, id: &ResourceId, terms: &[String]) -> bool {
    let mut present = search_terms(id.identifier());
    present.extend(search_terms(id.kind().as_str()));
    for (_, annotation) in state.annotations(id) {
        present.extend(search_terms(&annotation.value));
    }
    // A search that has only stop words finds nothing.
    !terms.is_empty() && terms.iter().all(|word| present.contains(word))
}

/// Path and query parameters, for the audit record.
fn parameters(call: &RequestContext) -> Vec<(String, String)> {
    let path = [
        ("account", call.params.account.as_ref().map(ToString::to_string)),
        ("kind", call.params.kind.map(|kind| kind.to_string())),
    ];
    let known = [
        "kind",
        "search",
        "words",
        "under",
        "limit",
        "offset",
        "count",
        "owner",
        "role",
        "acting_as",
    ];
    path.into_iter()
        .filter_map(|(name, value)| Some((name.to_owned(), value?)))
        .chain(recorded_parameters(&call.query, &known))
        .collect()
}

/// The parameters with these names, shortened for an audit record. A repeated one has its last value.
pub(crate) fn recorded_parameters(query: &Query, names: &[&str]) -> Vec<(String, String)> {
    let mut parameters = Vec::new();
    for (name, value) in query.iter().filter(|(name, _)| names.contains(name)) {
        parameters.retain(|(earlier, _)| *earlier != name);
        parameters.push((name, value));
    }
    parameters.into_iter().map(|(name, value)| (name.to_owned(), shortened(value))).collect()
}

/// `{:account=>"a", :limit=>"1"}`, as Conjur's audit records have it.
pub(crate) fn format_parameters(parameters: &[(String, String)]) -> String {
    let mut text = String::from("{");
    for (at, (name, value)) in parameters.iter().enumerate() {
        let comma = if at > 0 { ", " } else { "" };
        let _infallible = write!(text, "{comma}:{name}=>{value:?}");
    }
    text.push('}');
    text
}
