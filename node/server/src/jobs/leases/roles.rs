//! Revokes the leases of a database role that has gained a privilege with which its users could keep access.

use std::collections::BTreeMap;

use conclave_databases::DatabaseError;
use conclave_domain::model::lease::{Lease, LeaseId, Phase};
use conclave_domain::rules::lease::DatabaseIssuer;
use conclave_domain::state::State;
use tokio::task::block_in_place;

use super::connector::Connector;
use super::log::LeaseLog;
use super::records;

/// A role that is refused, or could not be checked.
#[derive(Clone)]
pub(super) struct FailedRole {
    /// One of its leases, which may have ended since.
    sample: (LeaseId, Lease),
    error: DatabaseError,
    /// Whether it has been refused since it was last accepted.
    was_refused: bool,
}

impl FailedRole {
    pub(super) fn report(&self) -> (String, &DatabaseError) {
        let role = &self.sample.1.database_role;
        let action = if self.error.is_lasting_access() {
            format!(
                "keep the leases of the role {role:?} (look for logins that its users have created)"
            )
        } else {
            format!("verify the role {role:?}, which has leases")
        };
        (action, &self.error)
    }
}

/// Checks each role that has active leases, and each that was refused in the `last` check and is still offered. Returns
/// the failures, with the refused roles last, and the risks of the other roles.
pub(super) async fn check(
    log: &LeaseLog,
    connector: &Connector,
    last: &[FailedRole],
) -> (Vec<FailedRole>, Vec<String>) {
    let roles =
        block_in_place(|| log.control.state().read(|view| roles(view.state, connector, last)));
    let (mut failures, mut risks) = (Vec::new(), Vec::new());
    for (ids, sample) in roles {
        let checked = connector.check_role(sample.0, &sample.1).await;
        let Err(error) = checked.map(|risk| risks.extend(risk)) else { continue };
        if error.is_lasting_access() && !ids.is_empty() {
            let reason = error.to_string();
            log.revoke(&ids, |id, lease, at| records::of_withdrawal(id, lease, &reason, at)).await;
        }
        let is_same =
            |earlier: &FailedRole| earlier.sample.1.database_role == sample.1.database_role;
        let was_refused = error.is_lasting_access()
            || last.iter().any(|earlier| earlier.was_refused && is_same(earlier));
        failures.push(FailedRole { sample, error, was_refused });
    }
    failures.sort_by_key(|failure| failure.error.is_lasting_access());
    (failures, risks)
}

/// The active leases of each role, and the one that expires last.
fn roles(
    state: &State,
    connector: &Connector,
    last: &[FailedRole],
) -> Vec<(Vec<LeaseId>, (LeaseId, Lease))> {
    let issuer = DatabaseIssuer::of(state, &connector.key);
    let is_offered = |role| issuer.as_ref().is_some_and(|issuer| issuer.roles.contains(role));
    let mut roles: BTreeMap<_, _> = last
        .iter()
        .filter(|failure| failure.was_refused && is_offered(&failure.sample.1.database_role))
        .map(|FailedRole { sample: (id, lease), .. }| {
            (&lease.database_role, (Vec::new(), (*id, lease)))
        })
        .collect();
    for (id, lease) in state.leases().of_issuer(&connector.key, Phase::Active) {
        let (ids, sample) = roles.entry(&lease.database_role).or_insert((Vec::new(), (id, lease)));
        ids.push(id);
        *sample = (id, lease);
    }
    roles.into_values().map(|(ids, (id, lease))| (ids, (id, lease.clone()))).collect()
}
