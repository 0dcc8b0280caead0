//! `GET /diff/{account}?from=&to=&prefix=`: the net differences between two moments.

use conclave_api_core::error::ApiError;
use conclave_api_core::page_cache::Cacheable;
use conclave_api_core::request::budget::write_array;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::journal::NewVersions;
use conclave_domain::journal::RowChange;
use conclave_domain::types::id::{AccountName, ResourceId};
use conclave_domain::types::time::LogIndex;

use super::journal::{path_prefix, row_document};
use super::past::{describe, for_auditor, moment};
use crate::footprint;
use crate::past::{Moment, PastError, Versions};

const LIMIT: u32 = 100;
const LIMIT_MAX: u32 = 10_000;

/// Everything on which a comparison depends.
#[derive(Clone, PartialEq)]
struct Question {
    account: AccountName,
    prefix: String,
    rows_after: LogIndex,
    versions_after: LogIndex,
    to: LogIndex,
}

/// All pages of a response. The first page needs them too, because it has the counts.
struct Comparison {
    question: Question,
    rows: Vec<RowChange>,
    variables: Vec<(ResourceId, Versions)>,
}

impl Cacheable for Comparison {
    fn records(&self) -> usize {
        self.rows.len() + self.variables.len()
    }

    fn bytes(&self) -> usize {
        let variables = self.variables.iter().map(|(id, _)| footprint::of_id(id));
        footprint::of_changes(&self.rows) + variables.sum::<usize>()
    }

    fn replaces(&self, earlier: &Self) -> bool {
        self.question == earlier.question
    }
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (account, now) = (call.account()?.clone(), call.now);
    let start = moment(call, "from")?.ok_or_else(|| {
        ApiError::InvalidArgument("'from' is required; specify a time or a log index".into())
    })?;
    let end = moment(call, "to")?;
    let prefix = path_prefix(call)?.unwrap_or_default();
    let limit = call.number("limit", 1..=LIMIT_MAX)?.unwrap_or(LIMIT) as usize;
    let offset = call.number("offset", 0..=u32::MAX)?.unwrap_or(0) as usize;
    let cache = call.services.page_cache.clone();
    call.with_budget(|view, caller, budget| {
        let past = for_auditor(view, caller.as_subject(), &account, budget)?;
        let end = end.unwrap_or(Moment::Index(view.applied));
        let (from, to) = (past.resolve(start, now)?, past.resolve(end, now)?);
        if from > to
            || matches!((start, end), (Moment::Time(start), Moment::Time(end)) if start > end)
        {
            return Err(ApiError::InvalidArgument(format!(
                "'from' ({}) must not be later than 'to' ({})",
                describe(start),
                describe(end)
            )));
        }
        let question = Question {
            account: account.clone(),
            prefix,
            rows_after: past.within_account(from),
            versions_after: past.versions_after(from),
            to,
        };
        let compare = || {
            let rows = past.changes(from, to, &question.prefix)?;
            let variables = past.versions(from, to, &question.prefix)?.into_iter().collect();
            Ok::<_, PastError>(Comparison { question: question.clone(), rows, variables })
        };
        let found = cache.find_or_compute(
            view.state,
            |one: &Comparison| one.question == question,
            compare,
        )?;
        let Comparison { question, rows, variables } = &*found;
        if offset + limit < rows.len().max(variables.len()) {
            cache.keep(view.state, &found);
        }
        let mut body = format!(
            r#"{{"from":{},"to":{},"count":{},"variable_count":{},"variables_after":{},"rows":"#,
            from.0,
            to.0,
            rows.len(),
            variables.len(),
            question.versions_after.0
        )
        .into_bytes();
        write_array(
            &mut body,
            rows.iter().skip(offset).take(limit).filter_map(row_document),
            budget,
        )?;
        body.extend_from_slice(br#","variables":"#);
        let page = variables.iter().skip(offset).take(limit).map(|(id, versions)| NewVersions {
            id: id.to_string(),
            count: versions.count,
            latest: versions.latest.0,
        });
        write_array(&mut body, page, budget)?;
        body.push(b'}');
        Ok(ApiResponse::json_bytes(body))
    })
}
