//! Closes the requests for access whose time is up. Their memberships are refused even before that, but the entry ends
//! leases, and tells watchers and the journal.

use std::time::Duration;

use conclave_api_core::audit::{AuditEvent, Record};
use conclave_common::exit::Failure;
use conclave_control::{Change, Control, Job, Next, Scope, Spec};
use conclave_domain::model::access_request::{
    AccessCommand, AccessRequest, RequestKey, TemporaryKey,
};
use conclave_domain::model::command::Command;
use conclave_domain::rules::access_request;

const CHECK_EVERY: Duration = Duration::from_secs(2);
const BATCH_MAX: usize = 200;

pub(super) struct AccessExpiry;

impl Job for AccessExpiry {
    const SPEC: Spec = Spec::new(
        "access-expiry",
        Scope::WritingLeader,
        "Fix the cause. Until then, expired memberships are refused, but their database leases are not revoked.",
    )
    .every(CHECK_EVERY);

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let now = control.clock().access_time();
        let (due, next): (Vec<_>, _) = control.state().read(|view| {
            let due = access_request::due(view.state, now).take(BATCH_MAX);
            let next =
                view.state.access_requests().open().next().map(|(_, request)| request.deadline());
            (due.map(|(key, request)| (key.clone(), record(control, key, request))).collect(), next)
        });
        if due.is_empty() {
            return Ok(
                next.map_or(Next::Idle, |next| Next::After(next.since(now).min(CHECK_EVERY)))
            );
        }
        let (keys, records) = due.into_iter().unzip();
        control
            .commit(
                Change::from(Command::Access(AccessCommand::Expire(keys))).at(now).audited(records),
            )
            .await?;
        Ok(Next::After(Duration::ZERO))
    }
}

fn record(control: &Control, key: &RequestKey, request: &AccessRequest) -> Record {
    let (TemporaryKey { group, member }, id) = (&request.terms.key, key.number.to_string());
    let what =
        if request.started_at.is_some() { "temporary membership" } else { "pending request" };
    let event = AuditEvent {
        message_id: "request",
        operation: "expire".into(),
        success_message: format!("the {what} {id} of {member} in {group} expired"),
        subject: vec![
            ("request".into(), id),
            ("role".into(), group.to_text()),
            ("member".into(), member.to_text()),
        ],
        is_notice: true,
        ..AuditEvent::default()
    };
    event.into_record(control.now(), &control.process_id().to_string(), "", None)
}
