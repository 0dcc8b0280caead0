//! Runs of LDAP Sync, and how they are saved: as versions of the profile's variable `runs`.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::credentials::random::fill_random;
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::Secret;
use conclave_api_core::request::secret_value::{open_setting, seal_value};
use conclave_api_core::services::Services;
use conclave_api_types::ldap_sync::SyncRun;
use conclave_domain::model::command::{Actor, Command, Envelope};
use conclave_domain::model::records::RequestId;
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::Timestamp;
use tokio::time::Instant;

use crate::ldap_sync::error::LdapSyncError;
use crate::ldap_sync::matching::Rebind;
use crate::ldap_sync::profile::runs_variable;

/// The least time for the policy load, so that a slow read of the directory is not wasted.
pub(super) const LOAD_TIME_MIN: Duration = Duration::from_secs(10);
/// Longest reason that is stored, in bytes.
const REASON_BYTES_MAX: usize = 2048;

/// Who starts a run, and how.
pub(crate) struct SyncRequest {
    pub(crate) webservice: ResourceId,
    /// Whether it may remove more than the guard allows.
    pub(crate) force: bool,
    pub(crate) rebind: Rebind,
    /// How many removals the caller has seen in a preview.
    pub(crate) removed_max: Option<u32>,
    /// As it is shown in audit records.
    pub(crate) by: String,
    /// The id of the request that starts it; empty for a scheduled run.
    pub(crate) request_id: String,
    /// The audit event of a scheduled run; a request records its own.
    pub(crate) run_event: Option<AuditEvent>,
    pub(crate) client_ip: String,
    pub(crate) at: Timestamp,
    pub(crate) deadline: Instant,
}

/// Why a run failed, as it is stored.
pub(super) fn failure_reason(failure: &LdapSyncError) -> String {
    let mut text = match failure {
        LdapSyncError::ProfileNotFound => "profile not found".to_owned(),
        LdapSyncError::Invalid(text) | LdapSyncError::GuardExceeded(text) => text.clone(),
        LdapSyncError::Directory(trouble) => format!("LDAP directory error: {}", trouble.reason),
        LdapSyncError::Refused(refusal) => refusal.reason().into_owned(),
    };
    let mut end = text.len().min(REASON_BYTES_MAX);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    text.truncate(end);
    text
}

/// Saves the result of a run, if policy has the variable for it. An error is only logged, since the
/// run is over.
pub(crate) async fn save_run(services: &Arc<Services>, order: &SyncRequest, run: &SyncRun) {
    if let Err(failure) = try_save_run(services, order, run).await {
        let (webservice, reason) = (&order.webservice, failure_reason(&failure));
        tracing::warn!(%webservice, %reason, "ldap_sync.run could not be saved to the history");
    }
}

async fn try_save_run(
    services: &Arc<Services>,
    order: &SyncRequest,
    run: &SyncRun,
) -> Result<(), LdapSyncError> {
    let found = services.state.read(|view| {
        let owner = view.state.resource(&order.webservice).map(|one| one.owner.clone())?;
        Some((runs_variable(view.state, &order.webservice)?, owner))
    });
    let Some((runs, owner)) = found else { return Ok(()) };
    let cipher = services.cipher()?;
    let text = serde_json::to_vec(run).map_err(|error| ApiError::Internal(error.to_string()))?;
    let secret = Secret::new(text);
    let (value, fingerprint) = seal_value(&cipher, &runs, &secret)?;
    let mut id = [0_u8; 16];
    fill_random(&mut id).map_err(ApiError::from)?;
    let envelope = Envelope {
        request_id: RequestId(id),
        actor: Actor::Role(owner),
        at: order.at,
        client_ip: order.client_ip.clone(),
        body: Command::SetSecret { resource: runs, value, fingerprint },
    };
    let deadline = order.deadline.max(Instant::now() + LOAD_TIME_MIN);
    match services.propose(&envelope, deadline).await?.1 {
        Ok(_) => Ok(()),
        Err(rejection) => Err(LdapSyncError::Invalid(rejection.to_string())),
    }
}

/// Past runs, the last one first. Values that are not runs are skipped.
///
/// # Errors
/// [`LdapSyncError`].
pub(crate) fn past_runs(
    services: &Services,
    webservice: &ResourceId,
) -> Result<Vec<SyncRun>, LdapSyncError> {
    let cipher = services.cipher()?;
    services.state.read(|view| {
        if view.state.resource(webservice).is_none() {
            return Err(LdapSyncError::ProfileNotFound);
        }
        let Some(runs) = runs_variable(view.state, webservice) else {
            return Err(LdapSyncError::Invalid(format!(
                "the sync history is not saved; declare a variable `runs` next to {webservice}"
            )));
        };
        let versions = view.state.secret(&runs).into_iter().flat_map(|one| one.versions.iter());
        let mut all = Vec::new();
        for (version, _) in versions {
            let value = open_setting(view, &cipher, &runs, Some(*version))?;
            all.extend(
                value.and_then(|value| {
                    serde_json::from_slice::<SyncRun>(value.expose_secret()).ok()
                }),
            );
        }
        all.reverse();
        Ok(all)
    })
}

/// The audit event of a run.
pub(crate) fn audit_event(webservice: &ResourceId, user: &str) -> AuditEvent {
    AuditEvent {
        message_id: "ldap-sync",
        operation: "run".into(),
        user: Some(user.to_owned()),
        subject: vec![("resource".into(), webservice.to_string())],
        success_message: format!("{user} ran {webservice}"),
        failure_message: format!("{user} tried to run {webservice}"),
        ..AuditEvent::default()
    }
}
