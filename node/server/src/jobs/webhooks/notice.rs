//! What a message says, independent of its format. It contains only facts that can no longer change, so that every attempt
//! sends the same body.

use conclave_domain::model::access_request::{
    AccessRequest, Cause, RequestKey, RequestNumber, Terms,
};
use conclave_domain::model::webhook::{Message, Webhook};
use conclave_domain::state::State;
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::Timestamp;

pub(super) struct Notice<'a> {
    /// The type of the event for programs.
    pub(super) kind: &'static str,
    pub(super) title: &'static str,
    pub(super) at: Timestamp,
    pub(super) group: &'a RoleId,
    /// `None` in a test.
    pub(super) request: Option<(RequestNumber, &'a Terms)>,
    pub(super) decided_by: Vec<&'a RoleId>,
    pub(super) denial_reason: Option<&'a str>,
    pub(super) link: String,
}

impl<'a> Notice<'a> {
    /// `None` if the request no longer exists.
    pub(super) fn of(
        state: &'a State,
        group: &'a RoleId,
        webhook: &Webhook,
        message: Message,
    ) -> Option<Self> {
        let console = &webhook.receiver.console_url;
        let test = Self {
            kind: "webhook.test",
            title: "Test message from Conclave",
            at: webhook.created_at,
            group,
            request: None,
            decided_by: Vec::new(),
            denial_reason: None,
            link: format!("{console}#/requests"),
        };
        let (Message::Requested(number) | Message::Decided(number)) = message else {
            return Some(test);
        };
        let key = RequestKey { account: group.account().clone(), number };
        let request = state.access_requests().get(&key)?;
        let requested = Self {
            kind: "request.created",
            title: "Access request needs approval",
            at: request.created_at,
            request: Some((number, &request.terms)),
            link: format!("{console}#/request/{number}"),
            ..test
        };
        if matches!(message, Message::Requested(_)) {
            return Some(requested);
        }
        Some(Self { denial_reason: state.denial_reason(&key), ..requested.decided(request)? })
    }

    fn decided(self, request: &'a AccessRequest) -> Option<Self> {
        if let Some(at) = request.started_at {
            let (kind, title) = match (&request.granted_by, request.approvals.is_empty()) {
                (Some(_), _) => ("request.granted", "Temporary access granted"),
                (None, true) => ("request.started", "Temporary access started without approval"),
                (None, false) => ("request.approved", "Access request approved"),
            };
            let approvers = request.approvals.iter().map(|approval| &approval.approver);
            let decided_by = approvers.chain(&request.granted_by).collect();
            return Some(Self { kind, title, at, decided_by, ..self });
        }
        let closure = request.closure.as_ref()?;
        let (kind, title) = match closure.cause {
            Cause::Denied => ("request.denied", "Access request denied"),
            Cause::Expired => ("request.lapsed", "Access request lapsed without a decision"),
            Cause::Ended | Cause::Replaced => ("request.withdrawn", "Access request withdrawn"),
        };
        Some(Self { kind, title, at: closure.at, decided_by: closure.by.iter().collect(), ..self })
    }
}
