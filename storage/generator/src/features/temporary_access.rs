//! Requests for temporary memberships, and their approval and expiry.

use conclave_domain::model::access_request::{
    AccessCommand, Confirmation, RequestKey, RequestNumber, TemporaryKey, Terms,
};
use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level::TEMPORARY_ACCESS;
use conclave_domain::model::webhook::{Attempt, Format, Receiver, WebhookCommand};
use conclave_domain::types::time::LogIndex;

use super::journal::undo_last;
use super::users::{disable, enable};
use crate::context::{Context, Proposal, by_node};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 3,
    level: TEMPORARY_ACCESS,
    setup: &[declare],
    scripts: &[
        (4, &[request, approve, approve, use_access]),
        (3, &[request, approve_confirmed, use_access]),
        (2, &[change_rules, request, approve, approve_confirmed, undo_last]),
        (2, &[request, deny]),
        (2, &[set_webhook, request, deny_with_reason, record_attempt, record_attempt]),
        (1, &[set_webhook, test_webhook, record_attempt, delete_webhook]),
        (2, &[grant, use_access, use_access]),
        (2, &[end]),
        (2, &[expire]),
        (3, &[change_rules, request, approve, undo_last]),
        (1, &[grant, disable, enable]),
        (1, &[grant, delete_role, undo_last]),
    ],
};

const POLICY: &str = "
- !group {id: oncall, annotations: {access/max-ttl: 2h}}
- !variable emergency
- !permit {role: !group staff, privileges: [read, request], resource: !group oncall}
- !permit {role: [!user alice, !user carol], privileges: [read, approve], resource: !group oncall}
- !permit {role: !group oncall, privilege: update, resource: !variable emergency}
";

fn declare(cx: &Context<'_>) -> Option<Proposal> {
    cx.update(POLICY)
}

fn change_rules(cx: &Context<'_>) -> Option<Proposal> {
    let rule = cx.one_of([
        "access/approvals: 0",
        "access/approvals: 2",
        "access/approvals: 11",
        "access/aprovals: 2",
        "acess-approvals: 2",
        "access/max-ttl: PT1M",
        "access/max-ttl: 1h30m",
        "access/max-ttl: soon",
    ]);
    cx.update(&format!("- !group {{id: oncall, annotations: {{{rule}}}}}"))
}

fn delete_role(cx: &Context<'_>) -> Option<Proposal> {
    cx.delete(cx.one_of(["!group oncall", "!user bob"]))
}

fn new_key(cx: &Context<'_>) -> RequestKey {
    RequestKey { account: cx.account.clone(), number: RequestNumber(cx.bytes()) }
}

fn terms(cx: &Context<'_>, group: &str) -> Terms {
    let key = TemporaryKey { group: cx.id(group), member: cx.id("user:bob") };
    let ttl_seconds = if cx.one_in(8) { cx.one_of([0, 9000]) } else { cx.one_of([2, 60, 3600]) };
    Terms { key, ttl_seconds, reason: if cx.one_in(16) { "" } else { "incident" }.into() }
}

fn newest(cx: &Context<'_>) -> Option<RequestKey> {
    let requests = cx.state.access_requests().of_account(cx.account).into_iter();
    requests.max_by_key(|(_, request)| request.changed_in).map(|(key, _)| key.clone())
}

fn open(cx: &Context<'_>) -> Vec<RequestKey> {
    cx.state
        .access_requests()
        .open()
        .map(|(key, _)| key)
        .filter(|key| key.account == *cx.account)
        .cloned()
        .collect()
}

fn request(cx: &Context<'_>) -> Option<Proposal> {
    cx.by(
        "user:bob",
        Command::Access(AccessCommand::Request(new_key(cx), terms(cx, "group:oncall"))),
    )
}

fn grant(cx: &Context<'_>) -> Option<Proposal> {
    let terms = terms(cx, cx.one_of(["group:oncall", "group:oncall", "group:staff"]));
    cx.by_admin(Command::Access(AccessCommand::Grant(new_key(cx), terms)))
}

fn approve(cx: &Context<'_>) -> Option<Proposal> {
    cx.by(
        cx.one_of(["user:alice", "user:carol", "user:admin"]),
        Command::Access(AccessCommand::Approve(newest(cx)?)),
    )
}

fn approve_confirmed(cx: &Context<'_>) -> Option<Proposal> {
    let key = newest(cx)?;
    let based_on =
        LogIndex(cx.state.access_requests().get(&key)?.changed_in.0 + u64::from(cx.one_in(12)));
    let present = ["user:admin", "user:alice", "user:bob", "user:carol"]
        .into_iter()
        .filter(|_| !cx.one_in(8));
    let groups = present.map(|user| (cx.id(user), vec![cx.id("group:staff")])).collect();
    cx.by(
        cx.one_of(["user:alice", "user:carol"]),
        Command::Access(AccessCommand::ApproveConfirmed(key, Confirmation { based_on, groups })),
    )
}

fn deny(cx: &Context<'_>) -> Option<Proposal> {
    cx.by("user:carol", Command::Access(AccessCommand::Deny(newest(cx)?)))
}

fn end(cx: &Context<'_>) -> Option<Proposal> {
    cx.by(
        cx.one_of(["user:bob", "user:carol"]),
        Command::Access(AccessCommand::End(cx.pick(open(cx))?)),
    )
}

fn expire(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::Access(AccessCommand::Expire(open(cx))))
}

fn use_access(cx: &Context<'_>) -> Option<Proposal> {
    cx.by(
        "user:bob",
        Command::SetSecret {
            resource: cx.id("variable:emergency"),
            value: cx.sealed(),
            fingerprint: cx.value().fingerprint,
        },
    )
}

fn deny_with_reason(cx: &Context<'_>) -> Option<Proposal> {
    cx.by("user:carol", Command::Access(AccessCommand::DenyWithReason(newest(cx)?, "no".into())))
}

fn webhook(cx: &Context<'_>, command: WebhookCommand) -> Command {
    Command::Webhook(cx.id("group:oncall"), command)
}

fn set_webhook(cx: &Context<'_>) -> Option<Proposal> {
    let receiver = Receiver {
        secrets: cx.sealed(),
        format: cx.one_of([Format::Text, Format::Teams, Format::Json]),
        ca_cert: None,
        console_url: "https://conclave.example".into(),
    };
    cx.by_admin(webhook(cx, WebhookCommand::Set(Box::new(receiver))))
}

fn test_webhook(cx: &Context<'_>) -> Option<Proposal> {
    cx.by_admin(webhook(cx, WebhookCommand::Test(RequestNumber(cx.bytes()))))
}

fn delete_webhook(cx: &Context<'_>) -> Option<Proposal> {
    cx.by_admin(webhook(cx, WebhookCommand::Delete))
}

fn record_attempt(cx: &Context<'_>) -> Option<Proposal> {
    let group = cx.id("group:oncall");
    let settings = cx.state.webhook(&group)?.created_at;
    let message = *cx.state.webhook_deliveries(&group)?.pending.first()?;
    let attempt = cx.pick([
        Attempt::Delivered,
        Attempt::Failed("503".into()),
        Attempt::Abandoned("400".into()),
        Attempt::Obsolete,
    ])?;
    by_node(webhook(cx, WebhookCommand::Record(settings, message, attempt)))
}
