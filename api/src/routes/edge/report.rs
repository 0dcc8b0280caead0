//! `POST /edge/{account}/{host}/reports`: notes the status of an edge, and appends its audit records to the chain.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::edge::{EdgeReceipt, EdgeReport};
use conclave_domain::model::audit::{AuditTexts, BATCH_BYTES_MAX, BATCH_RECORDS_MAX};
use conclave_domain::model::command::Command;
use conclave_domain::model::outcome::Outcome;

use super::record::Reporter;

/// JSON can double the size of a batch.
const BODY_BYTES_MAX: usize = 3 * BATCH_BYTES_MAX;
/// What a log entry counts as, apart from its records.
const ENTRY_BYTES: usize = 1024;

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let EdgeReport { status, first, lost, records } =
        super::take_json(call, BODY_BYTES_MAX).await?;
    let (host, edge) = super::caller(call)?;
    call.services.edge_reports.record(&host, status);
    let mut last = call.version().view().state.last_audit_sequence(edge.audit_source);
    if !records.is_empty() || lost > 0 {
        let member = call.services.settings().node_name.clone();
        let reporter =
            Reporter { edge: &host, member, times: edge.added_at..=call.now.max(edge.added_at) };
        let numbered = records.iter().zip(0..).take(BATCH_RECORDS_MAX);
        let rewritten = numbered.map(|(text, at)| reporter.rewrite(first.saturating_add(at), text));
        // The records have grown, so the edge may have to send the last ones again.
        let mut bytes = 0;
        let fitting = rewritten.take_while(|text| {
            bytes += text.len();
            bytes <= BATCH_BYTES_MAX
        });
        let texts = AuditTexts::compressed(&fitting.collect::<Vec<_>>());
        call.services.edge_limits.charge(&host, ENTRY_BYTES + texts.as_bytes().len())?;
        let command = Command::ChainEdgeAudit { host, key: edge.key, first, lost, texts };
        if let Outcome::AuditAppended { last: chained } = super::commit(call, command).await? {
            last = chained;
        }
    }
    call.progress.is_routine = true;
    Ok(ApiResponse::json(&EdgeReceipt { last }))
}
