//! `GET /ca/{account}`: the CAs of an account that the caller may see, each generation with its chain from
//! the root down.

use conclave_domain::id::ResourceKind;
use conclave_domain::rbac::{self, Subject};
use conclave_domain::service_ca::records::{CaId, GenerationStatus};
use conclave_domain::state::State;
use conclave_domain::time::Timestamp;
use serde_json::{Value, json};
use x509_parser::pem::parse_x509_pem;
use x509_parser::time::ASN1Time;

use crate::certificates::chain::Chain;
use crate::digest::{hex, sha256};
use crate::error::ApiError;
use crate::request::context::RequestContext;
use crate::request::response::ApiResponse;
use crate::wire::time::whole_seconds;

pub(crate) async fn list(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (account, now, user) = (call.account()?.clone(), call.now, call.user());
    call.add_audit_event(
        "certificate",
        "list-cas",
        vec![("account".into(), account.to_string())],
        format!("{user} listed the CAs of {account}"),
        format!("{user} failed to list the CAs of {account}"),
    );
    let cas: Vec<Value> = call
        .with_view(|view, caller| {
            let state = view.state;
            let all = state.service_cas().cas_in(&account);
            let visible = all.filter(|(id, _)| is_visible(state, caller.as_subject(), id));
            let documents = visible.map(|(id, ca)| {
                let failure = ca.failure.as_ref().map(|failure| &failure.reason);
                json!({ "name": id.name, "failure": failure, "generations": generations(state, id, now) })
            });
            Ok(documents.collect())
        })?;
    Ok(ApiResponse::json(&json!({ "cas": cas })))
}

/// Whether a role sees the CA's webservice or that of a profile.
fn is_visible(state: &State, subject: Subject<'_>, ca: &CaId) -> bool {
    let Ok(webservice) = ca.resource() else { return false };
    let prefix = format!("{}/", webservice.identifier());
    let profiles = state.resources_with_prefix(&ca.account, &prefix).map(|(id, _)| id);
    let mut ids = profiles.filter(|id| id.kind() == ResourceKind::Webservice).chain([&webservice]);
    ids.any(|id| rbac::is_visible(state, subject, id))
}

fn generations(state: &State, ca: &CaId, now: Timestamp) -> Vec<Value> {
    let documents = state.service_cas().generations(ca).map(|(number, generation)| {
        let status = match generation.status {
            GenerationStatus::Published => "published",
            GenerationStatus::Active => "active",
            GenerationStatus::Retired { .. } => "retired",
        };
        let chain = Chain::new(&generation.material, now).with_root();
        let chain: Vec<Value> = chain.iter().rev().filter_map(|pem| describe(pem)).collect();
        json!({ "generation": number, "status": status, "chain": chain })
    });
    documents.collect()
}

fn describe(pem: &str) -> Option<Value> {
    let (_, block) = parse_x509_pem(pem.as_bytes()).ok()?;
    let certificate = block.parse_x509().ok()?;
    let time = |at: ASN1Time| whole_seconds(Timestamp(at.timestamp().saturating_mul(1000)));
    Some(json!({
        "subject": certificate.subject().to_string(),
        "fingerprint": hex(&sha256(&block.contents)),
        "not_before": time(certificate.validity().not_before),
        "not_after": time(certificate.validity().not_after),
    }))
}
