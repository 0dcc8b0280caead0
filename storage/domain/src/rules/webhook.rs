//! Configures the webhooks of groups, and keeps the messages that they have yet to send.

use super::access_request::may_decide;
use super::context::{Decision, DecisionContext, done, forbidden, not_found};
use super::keys::ensure_current_key;
use super::writer::EffectWriter;
use crate::access::rbac::{Subject, governing_policy, is_allowed, is_visible};
use crate::model::access_request::{AccessEvent, AccessRequest};
use crate::model::effect::{Row, RowKey};
use crate::model::outcome::{Rejection, reason};
use crate::model::webhook::{
    Attempt, Deliveries, Message, Outage, PENDING_MAX, Webhook, WebhookCommand,
};
use crate::state::State;
use crate::types::id::{ResourceKind, RoleId};
use crate::types::time::Timestamp;

/// Checks that a subject manages the webhook of a group. The messages contain the reasons of requests, so it must be
/// able to read those: `update` on the group alone is not enough.
///
/// # Errors
/// When it lacks the privilege, or cannot see the group.
pub fn authorize(state: &State, subject: Subject<'_>, group: &RoleId) -> Result<(), Rejection> {
    if group.kind() != ResourceKind::Group || state.resource(group).is_none() {
        return Err(not_found(group));
    }
    let policy = governing_policy(state, group).ok_or_else(|| not_found(group))?;
    if is_allowed(state, subject, "update", &policy)
        || (is_allowed(state, subject, "update", group) && may_decide(state, subject, group))
    {
        Ok(())
    } else if is_visible(state, subject, group) {
        Err(forbidden(subject.role, "update", &policy))
    } else {
        Err(not_found(group))
    }
}

impl DecisionContext<'_> {
    pub(super) fn change_webhook(&self, group: &RoleId, command: &WebhookCommand) -> Decision {
        match command {
            WebhookCommand::Set(receiver) => {
                authorize(self.state, self.require_role()?, group)?;
                ensure_current_key(self.state, &receiver.secrets)?;
            }
            WebhookCommand::Delete | WebhookCommand::Test(_) => {
                authorize(self.state, self.require_role()?, group)?;
                if self.state.webhook(group).is_none() {
                    return Err(Rejection::Invalid(reason::no_webhook(group)));
                }
            }
            WebhookCommand::Record(..) => self.require_node("record the delivery of a message")?,
        }
        Ok(done(Vec::new()))
    }
}

impl EffectWriter<'_> {
    pub(super) fn webhook_changed(
        &mut self,
        actor: Option<&RoleId>,
        group: &RoleId,
        command: &WebhookCommand,
    ) {
        let at = self.at;
        match command {
            WebhookCommand::Set(receiver) => {
                let Some(created_by) = actor.cloned() else { return };
                let webhook =
                    Webhook { receiver: (**receiver).clone(), created_by, created_at: at };
                self.put(Row::Webhook(group.clone(), webhook));
                self.update_deliveries(group, |deliveries| {
                    *deliveries = Deliveries {
                        pending: std::mem::take(&mut deliveries.pending),
                        ..Deliveries::default()
                    };
                });
            }
            WebhookCommand::Delete => {
                self.delete(RowKey::Webhook(group.clone()));
                self.delete(RowKey::WebhookDeliveries(group.clone()));
            }
            WebhookCommand::Test(id) => self.update_deliveries(group, |deliveries| {
                deliveries.pending.retain(|message| !message.is_test());
                deliveries.pending.insert(0, Message::Test(*id));
            }),
            WebhookCommand::Record(settings, message, attempt) => {
                if self.state.webhook(group).is_some_and(|webhook| webhook.created_at == *settings)
                {
                    self.update_deliveries(group, |one| record(one, *message, attempt, at));
                }
            }
        }
    }

    /// Adds a message if a request is new, or has just ceased to be pending.
    pub(super) fn announce(&mut self, AccessEvent { key, request }: &AccessEvent) {
        let group = &request.terms.key.group;
        if self.state.webhook(group).is_none() {
            return;
        }
        let is_undecided = |one: &AccessRequest| one.started_at.is_none() && one.closure.is_none();
        let before = self.state.access_requests().get(key).map(is_undecided);
        let message = match (before, is_undecided(request)) {
            (None, true) => Message::Requested(key.number),
            (None | Some(true), false) => Message::Decided(key.number),
            (Some(_), true) | (Some(false), false) => return,
        };
        self.update_deliveries(group, |Deliveries { pending, discarded, .. }| {
            let tests = pending.iter().take_while(|one| one.is_test()).count();
            if pending.len() - tests >= PENDING_MAX {
                pending.remove(tests);
                *discarded += 1;
            }
            pending.push(message);
        });
    }

    fn update_deliveries(&mut self, group: &RoleId, change: impl FnOnce(&mut Deliveries)) {
        let mut deliveries = self.state.webhook_deliveries(group).cloned().unwrap_or_default();
        change(&mut deliveries);
        self.put(Row::WebhookDeliveries(group.clone(), deliveries));
    }
}

fn record(deliveries: &mut Deliveries, message: Message, attempt: &Attempt, at: Timestamp) {
    let Some(place) = deliveries.pending.iter().position(|one| *one == message) else { return };
    match attempt {
        Attempt::Delivered => (deliveries.delivered_at, deliveries.outage) = (Some(at), None),
        Attempt::Failed(error) | Attempt::Abandoned(error) => {
            let (since, earlier) =
                deliveries.outage.as_ref().map_or((at, 0), |one| (one.since, one.attempts));
            let attempts = earlier.saturating_add(1);
            deliveries.outage = Some(Outage { since, attempts, error: error.clone() });
        }
        Attempt::Obsolete => {}
    }
    if message.is_test() || !matches!(attempt, Attempt::Failed(_)) {
        deliveries.pending.remove(place);
        deliveries.discarded += u64::from(!message.is_test() && *attempt != Attempt::Delivered);
    }
}
