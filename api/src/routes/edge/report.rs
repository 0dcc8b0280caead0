//! `POST /edge/{account}/{host}/reports`: notes the status of an edge, and appends its audit records to the chain.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::edge::{EdgeReceipt, EdgeReport};
use conclave_domain::model::audit::{AuditTexts, BATCH_BYTES_MAX};
use conclave_domain::model::command::Command;
use conclave_domain::model::outcome::Outcome;

use super::record::Reporter;

/// More than a batch that cannot be compressed has in Base64.
const BODY_BYTES_MAX: usize = 2 * BATCH_BYTES_MAX;
/// What a log entry counts as, apart from its records.
const ENTRY_BYTES: usize = 1024;
/// Rewriting this many bytes counts as one in the log, because a small request can contain many.
const REWRITTEN_BYTES: usize = 64;

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let EdgeReport { status, first, lost, records } =
        super::take_json(call, BODY_BYTES_MAX).await?;
    let (host, edge) = super::caller(call)?;
    call.services.edge_reports.record(&host, status);
    let mut last = call.version().view().state.last_audit_sequence(edge.audit_source);
    if records.is_some() || lost > 0 {
        call.services.edge_limits.charge(&host, ENTRY_BYTES)?;
        let records = records.as_deref().map(decode).transpose()?;
        let work = records.as_ref().map_or(0, AuditTexts::uncompressed_len) / REWRITTEN_BYTES;
        call.services.edge_limits.charge(&host, work)?;
        let member = call.services.settings().node_name.clone();
        let reporter =
            Reporter { edge: &host, member, times: edge.added_at..=call.now.max(edge.added_at) };
        let numbered = records.iter().flat_map(AuditTexts::iter).zip(0..);
        let rewritten = numbered.map(|(text, at)| reporter.rewrite(first.saturating_add(at), text));
        // The records have grown, so the edge may have to send the last ones again.
        let mut bytes = 0;
        let fitting = rewritten.take_while(|text| {
            bytes += text.len();
            bytes <= BATCH_BYTES_MAX
        });
        let texts = AuditTexts::compressed(&fitting.collect::<Vec<_>>());
        call.services.edge_limits.charge(&host, texts.as_bytes().len())?;
        let command = Command::ChainEdgeAudit { host, key: edge.key, first, lost, texts };
        if let Outcome::AuditAppended { last: chained } = super::commit(call, command).await? {
            last = chained;
        }
    }
    call.progress.is_routine = true;
    Ok(ApiResponse::json(&EdgeReceipt { last }))
}

fn decode(records: &str) -> Result<AuditTexts, ApiError> {
    let invalid = |error: &dyn std::fmt::Display| ApiError::BadRequest(format!("records: {error}"));
    let bytes = BASE64_STANDARD.decode(records).map_err(|error| invalid(&error))?;
    AuditTexts::from_bytes(bytes).map_err(|error| invalid(&error))
}
