//! `GET /certificates/{account}/{serial}`: one certificate, with its PEM and, if a policy declares it,
//! which followers have its version.

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::chain::Chain;
use conclave_api_core::pki::inventory::{Entry, Sight, declared_by, document};
use conclave_api_core::pki::rules::{check_revocation, has_privilege};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::services::Services;
use conclave_api_types::certificates::FollowerProgress;
use conclave_domain::model::pki::records::{CertificateId, GenerationId};
use conclave_domain::model::records::MemberRole;
use conclave_domain::state::State;
use conclave_domain::types::id::AccountName;
use serde_json::Value;

use super::{update_fetches, usage};
use crate::routes::vault::revoke::parse_serial;

/// The certificate with a serial number, of the CA that the query names or of any.
pub(super) fn find(
    state: &State,
    account: &AccountName,
    serial: &str,
    ca: Option<&str>,
) -> Option<CertificateId> {
    let serial = parse_serial(serial)?;
    let cas = state.service_cas().cas_in(account).map(|(id, _)| id);
    let mut ids = cas
        .filter(|id| ca.is_none_or(|wanted| wanted == id.name))
        .map(|id| CertificateId { ca: id.clone(), serial });
    ids.find(|id| state.service_cas().certificate(id).is_some())
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (account, now) = (call.account()?.clone(), call.now);
    let serial = call.params.name.clone().unwrap_or_default();
    let user = call.user();
    call.add_audit_event(
        "certificate",
        "show",
        vec![("certificate".into(), serial.clone())],
        format!("{user} viewed the certificate {serial}"),
        format!("{user} failed to view the certificate {serial}"),
    );
    let issuer = call.query.non_blank("issuer").map(str::to_owned);
    let fetches = update_fetches(call.services.clone()).await?;
    let services = call.services.clone();
    let (mut row, written, followers) = call.with_view(|view, caller| {
        let (state, subject) = (view.state, caller.as_subject());
        let id = find(state, &account, &serial, issuer.as_deref()).ok_or(ApiError::NOT_FOUND)?;
        let record = state.service_cas().certificate(&id).ok_or(ApiError::NOT_FOUND)?;
        if !Sight::new(state, subject).sees(&id, record) {
            return Err(ApiError::NOT_FOUND);
        }
        let der = view.certificate_der(&id);
        let der = der
            .map_err(|fault| ApiError::Internal(format!("cannot read the certificate: {fault}")))?;
        let entry = Entry { id: id.clone(), record };
        let declared = declared_by(state, &account).get(&id).copied();
        let mut row = document(state, &entry, declared, &fetches, subject, now);
        let signer = GenerationId { ca: id.ca.clone(), number: record.generation };
        let signer = state.service_cas().generation(&signer);
        row.chain = signer.map(|signer| Chain::new(&signer.material, now).describe());
        let can_update = has_privilege(state, subject, "update", &id.ca, &record.profile);
        row.can_renew = Some(declared.is_some() && can_update);
        row.can_revoke =
            Some(record.revocation.is_none() && check_revocation(state, subject, &id).is_ok());
        row.usage = Some(der.as_deref().and_then(usage).map(str::to_owned));
        row.certificate = Some(der.map(|der| conclave_x509::pem::encode("CERTIFICATE", &der)));
        let written = declared.and_then(|(_, one)| Some(one.current.as_ref()?.written.0));
        let members = state.cluster_members().values();
        let followers = members.filter(|member| member.role == MemberRole::Follower);
        let followers: Vec<String> = followers.map(|member| member.name.clone()).collect();
        Ok((row, written, followers))
    })?;
    if let Some(written) = written {
        let asked = followers.iter().map(|name| has_applied(&services, name, written));
        let asked = futures::future::join_all(asked).await;
        let known = followers.into_iter().zip(asked);
        row.followers =
            Some(known.map(|(name, has_version)| FollowerProgress { has_version, name }).collect());
    }
    Ok(ApiResponse::json(&row))
}

/// Whether a member has applied an entry; `None` if it does not answer.
async fn has_applied(services: &Services, name: &str, index: u64) -> Option<bool> {
    let health = match services.proposer.member_health(name).await {
        Ok(health) => health,
        Err(conclave_api_core::ports::HealthError::ThisNode) => {
            return Some(services.state.applied_index() >= index);
        }
        Err(_) => return None,
    };
    let document: Value = serde_json::from_slice(&health.document).ok()?;
    document["raft"]["applied_index"].as_u64().map(|applied| applied >= index)
}
