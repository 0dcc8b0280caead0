//! The invariants of a move, and of an undo that moves secrets back.

use std::collections::BTreeSet;

use conclave_domain::access::folder::covers;
use conclave_domain::access::rbac::{is_allowed, is_visible, permitted_roles};
use conclave_domain::model::effect::RowKey;
use conclave_domain::types::id::{Id, ResourceKind};

use super::model::{Change, Fault, Intent, Model};
use super::snapshot::Snapshot;

impl Model {
    /// Returns whether the response reports a move, which must then explain every value that has come or gone.
    pub(super) fn observe_moves(&mut self, change: &Change<'_>) -> bool {
        let Change { before, after, actor, response, .. } = *change;
        let id = |text: &serde_json::Value| text.as_str()?.parse::<Id>().ok();
        let secrets = response["secrets"].as_array().into_iter().flatten();
        let pairs: Vec<(Id, Id)> =
            secrets.filter_map(|one| id(&one["from"]).zip(id(&one["id"]))).collect();
        // A repeated request reports its move again.
        if pairs.is_empty() || before.rows == after.rows && before.values == after.values {
            return false;
        }
        self.moves += pairs.len();
        let detail = || format!("{actor} at {}: {pairs:?}", change.index);
        let is_reported = |id: &Id| pairs.iter().any(|(from, to)| from == id || to == id);
        let mut differing = before.values.symmetric_difference(&after.values);
        self.require(differing.all(|(id, _)| is_reported(id)), Fault::Unreported, detail);
        for (from, to) in &pairs {
            let is_whole = versions(before, from) == versions(after, to)
                && versions(before, to).is_empty()
                && versions(after, from).is_empty();
            self.require(is_whole, Fault::ValueLost, detail);
            let may = |privilege, id: &Id| is_allowed(&before.state, actor, privilege, id);
            let is_undo = matches!(change.intent, Intent::Undo(_));
            let needed = if is_undo { "update" } else { "create" };
            let may_write = if before.state.resource(to).is_some() {
                may("update", to)
            } else {
                before.policies_above(to).iter().any(|(policy, _)| may(needed, policy))
                    || !before.inherited_by(actor, needed, to).is_empty()
            };
            let may_take = may("execute", from) && may("update", from);
            self.require(may_take && may_write, Fault::Escalation, detail);
            if !is_undo {
                self.check_new_readers(change, from, to);
            }
        }
        if matches!(change.intent, Intent::Move) {
            self.check_new_permits(change, &pairs);
        }
        true
    }

    /// The response lists or counts everyone who can read a secret only since its move.
    fn check_new_readers(&mut self, change: &Change<'_>, from: &Id, to: &Id) {
        let Change { before, after, actor, response, .. } = *change;
        let access = &response["access"];
        for role in permitted_roles(&after.state, "execute", to) {
            let is_listed = access["changes"].as_array().unwrap().iter().any(|listed| {
                let resource: Id = listed["resource"].as_str().unwrap().parse().unwrap();
                listed["role"] == role.to_string() && (resource == *to || covers(&resource, to))
            });
            let is_hidden = access["hidden_roles"] != 0 && !is_visible(&after.state, actor, &role);
            let could_read = is_allowed(&before.state, &role, "execute", from);
            let is_known =
                could_read || is_listed || is_hidden || role.kind() == ResourceKind::Policy;
            self.require(is_known, Fault::Unreported, || format!("{role} can now read {to}"));
        }
    }

    /// A permit that follows is one that the actor could have loaded, and covers no secret that has not moved.
    fn check_new_permits(&mut self, change: &Change<'_>, pairs: &[(Id, Id)]) {
        let Change { before, after, actor, .. } = *change;
        for key in after.rows.keys().filter(|key| !before.rows.contains_key(key)) {
            let RowKey::Permission(permit) = key else { continue };
            let policies = before.policies_above(&permit.resource);
            let could_load = policies.iter().any(|policy| before.governs(actor, policy));
            let variables = after.state.resources(None, Some(ResourceKind::Variable));
            let mut covered = variables
                .map(|(id, _)| id)
                .filter(|id| **id == permit.resource || covers(&permit.resource, id));
            let had_access = covered.all(|id| {
                pairs.iter().any(|(from, to)| {
                    to == id && is_allowed(&before.state, &permit.role, &permit.privilege, from)
                })
            });
            self.require(could_load && had_access, Fault::Escalation, || {
                format!("{actor} at {}: {permit:?}", change.index)
            });
        }
    }
}

/// The numbers of the versions that have a stored value.
fn versions(side: &Snapshot, id: &Id) -> BTreeSet<u32> {
    let versions = side.state.secret(id).into_iter().flat_map(|secret| secret.versions.iter());
    versions.filter(|(_, record)| record.is_stored()).map(|(version, _)| version.0).collect()
}
