//! Revokes the leases of a request that ends without a response that contains them: after an error, a refused second
//! check of the caller, a failed audit record, or a disconnection. If the node itself fails, they expire.

use std::sync::Arc;

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::credentials::random::unique_id;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::services::Services;
use conclave_domain::model::command::{Actor, Command, Envelope};
use conclave_domain::model::lease::{LeaseCommand, LeaseId};
use conclave_domain::model::records::RequestId;
use conclave_domain::types::id::ResourceId;
use tokio::runtime::Handle;
use tokio::time::Instant;

/// An extension of the request, which is dropped with it.
#[derive(Clone, Default)]
struct Undelivered(Vec<Arc<Guard>>);

/// Revokes its lease when it is dropped.
struct Guard(Option<NewLease>);

struct NewLease {
    services: Arc<Services>,
    request_id: String,
    variable: ResourceId,
    id: LeaseId,
}

/// Call this before proposing a lease, since the outcome of a proposal may remain unknown.
pub(super) fn register(call: &mut RequestContext, variable: &ResourceId, id: LeaseId) {
    let (services, request_id) = (call.services.clone(), call.request_id.clone());
    let lease = NewLease { services, request_id, variable: variable.clone(), id };
    call.extensions.get_or_insert_default::<Undelivered>().0.push(Arc::new(Guard(Some(lease))));
}

/// Takes back the last [`register`], because the log has rejected that lease.
pub(super) fn unregister(call: &mut RequestContext) {
    disarm(call.extensions.get_mut::<Undelivered>().and_then(|leases| leases.0.pop()));
}

/// The lease that this request has taken for a variable.
pub(super) fn lease_of(call: &RequestContext, variable: &ResourceId) -> Option<LeaseId> {
    let guards = call.extensions.get::<Undelivered>()?.0.iter();
    guards
        .flat_map(|guard| &guard.0)
        .find(|lease| lease.variable == *variable)
        .map(|lease| lease.id)
}

/// Keeps the request's leases. The pipeline calls this once nothing can prevent the response.
pub(crate) fn confirm(call: &mut RequestContext) {
    disarm(call.extensions.remove::<Undelivered>().unwrap_or_default().0);
}

fn disarm(guards: impl IntoIterator<Item = Arc<Guard>>) {
    for mut guard in guards.into_iter().filter_map(Arc::into_inner) {
        guard.0.take();
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        let Some((lease, runtime)) = self.0.take().zip(Handle::try_current().ok()) else { return };
        drop(runtime.spawn(async move {
            if let Err(error) = lease.revoke().await {
                let (reason, request_id) = (error.reason(), &lease.request_id);
                tracing::warn!(%reason, %request_id, "lease.undelivered cannot be revoked and will expire instead");
            }
        }));
    }
}

impl NewLease {
    async fn revoke(&self) -> Result<(), ApiError> {
        let services = &self.services;
        let (at, now) = (services.clock.now(), services.lease_port()?.now());
        let envelope = Envelope {
            request_id: RequestId(unique_id()?),
            actor: Actor::Node,
            at,
            client_ip: String::new(),
            body: Command::Lease { now, command: LeaseCommand::Revoke(vec![self.id]) },
        };
        let deadline = Instant::now() + services.settings().request_time_max;
        services.propose(&envelope, deadline).await?.1?;
        let id = self.id.to_text(&self.variable);
        let event = AuditEvent {
            message_id: "lease",
            operation: "revoke".into(),
            success_message: format!(
                "requested the revocation of lease {id} because it was not delivered"
            ),
            subject: vec![("resource".into(), self.variable.to_text()), ("lease".into(), id)],
            ..AuditEvent::default()
        };
        let records = [event.into_record(at, &self.request_id, "", None)];
        // The leader records the removal in any case, and the health checks report a failed spool.
        drop(services.spool.append(&records).await);
        Ok(())
    }
}
