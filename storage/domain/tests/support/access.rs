//! Samples of the commands and events of temporary access.

use conclave_domain::model::access_request::{
    AccessCommand, AccessEvent, AccessRequest, Approval, Cause, Closure, Confirmation, RequestKey,
    RequestNumber, TemporaryKey, Terms,
};
use conclave_domain::model::command::Command;
use conclave_domain::model::event::Event;
use conclave_domain::model::records::Sealed;
use conclave_domain::model::webhook::{Attempt, Format, Message, Receiver, WebhookCommand};
use conclave_domain::types::time::{LogIndex, Timestamp};

use super::{account, id};

fn key() -> RequestKey {
    RequestKey { account: account("demo"), number: RequestNumber([1, 2, 3, 4, 5, 6]) }
}

fn terms() -> Terms {
    let key = TemporaryKey { group: id("group:ops"), member: id("user:bob") };
    Terms { key, ttl_seconds: 3600, reason: "why".to_owned() }
}

pub(super) fn commands() -> [Command; 6] {
    [
        AccessCommand::Request(key(), terms()),
        AccessCommand::Grant(key(), terms()),
        AccessCommand::Approve(key()),
        AccessCommand::Deny(key()),
        AccessCommand::End(key()),
        AccessCommand::Expire(vec![key()]),
    ]
    .map(Command::Access)
}

pub(super) fn confirmed_approval() -> Command {
    let groups = [(id("user:alice"), vec![id("group:leads")]), (id("user:bob"), Vec::new())].into();
    Command::Access(AccessCommand::ApproveConfirmed(
        key(),
        Confirmation { based_on: LogIndex(6), groups },
    ))
}

pub(super) fn notifications() -> Vec<Command> {
    let receiver = Receiver {
        secrets: Sealed(vec![1, 2]),
        format: Format::Json,
        ca_cert: Some("pem".to_owned()),
        console_url: "https://conclave.example".to_owned(),
    };
    let attempt = Attempt::Abandoned("rejected".to_owned());
    let commands = [
        WebhookCommand::Set(Box::new(receiver)),
        WebhookCommand::Delete,
        WebhookCommand::Test(key().number),
        WebhookCommand::Record(Timestamp(1), Message::Decided(key().number), attempt),
    ];
    let denial = Command::Access(AccessCommand::DenyWithReason(key(), "why not".to_owned()));
    commands.map(|one| Command::Webhook(id("group:ops"), one)).into_iter().chain([denial]).collect()
}

pub(super) fn event() -> Event {
    let approval = Approval {
        approver: id("user:alice"),
        incarnation: Some(Timestamp(1)),
        groups: vec![id("group:leads")],
        at: Timestamp(3),
    };
    let request = AccessRequest {
        terms: terms(),
        groups: vec![id("group:staff")],
        granted_by: Some(id("user:admin")),
        created_at: Timestamp(2),
        approvals_required: 1,
        approvals: vec![approval],
        started_at: Some(Timestamp(4)),
        closure: Some(Closure {
            cause: Cause::Replaced,
            by: Some(id("user:bob")),
            at: Timestamp(5),
        }),
        changed_in: LogIndex(6),
    };
    Event::Access(Box::new(AccessEvent { key: key(), request }))
}
