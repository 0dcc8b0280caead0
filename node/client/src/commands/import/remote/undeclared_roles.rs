//! Creates the enrolled hosts and the memberships that no policy declares, so that replacing a policy keeps them.

use std::path::Path;

use conclave_api_types::imports::EnrolledHost;
use conclave_common::exit::Failure;
use reqwest::Method;

use super::concurrent;
use super::contents::{Contents, LocalId, Relation};
use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, parse_response};
use crate::commands::import::send::{CreatedRole, ImportSummary};
use crate::session::Session;

pub(super) async fn add_hosts(
    session: &mut Session,
    hosts: &[LocalId],
    source: &Contents,
    keys_file: &Path,
    summary: &mut ImportSummary,
) -> Result<(), Failure> {
    let send = async |session: &Session, id: &LocalId| -> Result<CreatedRole, Failure> {
        let record = &source.records[id];
        let host = EnrolledHost {
            host_factory: record.owner.identifier.clone(),
            annotations: record.annotations.clone(),
            restricted_to: record.restricted_to.iter().cloned().collect(),
        };
        let path = format!("/enrolled-hosts/{}", id.in_account(session.api.account()).path());
        let request =
            ClientRequest::new(Method::POST, path).json(&host)?.retry(Retry::WithIdempotencyKey);
        parse_response(&session.api.send(Caller::Token(&session.token), request).await?.success()?)
    };
    // Later loads refer to these hosts, so the import cannot continue without one.
    concurrent::for_each(session, "enrolled hosts", hosts, send, |id, created| {
        let created =
            created.map_err(|failure| Failure::new(failure.exit, format!("{id}: {failure}")))?;
        summary.save_api_keys(keys_file, [&created].into_iter())
    })
    .await
}

pub(super) async fn add_members(
    session: &mut Session,
    grants: &[Relation],
    summary: &mut ImportSummary,
) -> Result<(), Failure> {
    let send = async |session: &Session, grant: &Relation| -> Result<(), Failure> {
        let [role, member] = grant.ids().map(|id| id.in_account(session.api.account()));
        let request = ClientRequest::new(Method::POST, format!("/roles/{}?members", role.path()))
            .query("member", &member.to_string())
            .retry(Retry::WithIdempotencyKey);
        session.api.send(Caller::Token(&session.token), request).await?.success().map(drop)
    };
    concurrent::for_each(session, "memberships", grants, send, |grant, result| match result {
        Err(failure) if concurrent::is_refusal(&failure) => {
            summary.refused.push(format!("{grant}: {failure}"));
            Ok(())
        }
        result => result,
    })
    .await
}
