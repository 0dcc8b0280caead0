//! Revokes the leases of a database role that has gained a privilege with which its users could keep access.

use std::collections::BTreeMap;

use conclave_databases::DatabaseError;
use conclave_domain::lease_types::{Lease, LeaseId, Phase};
use tokio::task::block_in_place;

use super::connector::Connector;
use super::log::LeaseLog;

/// Checks each role that has active leases. Returns the roles that are refused or cannot be checked, in that order.
pub(super) async fn check(log: &LeaseLog, connector: &Connector) -> Vec<(String, DatabaseError)> {
    let mut failures = Vec::new();
    for (role, (ids, (id, lease))) in block_in_place(|| leases_by_role(log, connector)) {
        let Err(error) = connector.check_role(id, &lease).await else { continue };
        if error.is_lasting_access() {
            log.revoke(&ids, &error.to_string()).await;
            let key = &connector.key;
            tracing::warn!(account = %key.account, issuer = key.issuer, role, count = ids.len(), "lease.role_refused");
        }
        failures.push((role, error));
    }
    failures.sort_by_key(|(_, error)| !error.is_lasting_access());
    failures
}

type RoleLeases = (Vec<LeaseId>, (LeaseId, Lease));

/// The leases of each role, and the one that expires last.
fn leases_by_role(log: &LeaseLog, connector: &Connector) -> BTreeMap<String, RoleLeases> {
    log.control.state().read(|view| {
        let mut roles = BTreeMap::new();
        for (id, lease) in view.state.leases().of_issuer(&connector.key, Phase::Active) {
            let (ids, last) =
                roles.entry(&lease.database_role).or_insert((Vec::new(), (id, lease)));
            ids.push(id);
            *last = (id, lease);
        }
        let roles = roles.into_iter();
        roles.map(|(role, (ids, (id, lease)))| (role.clone(), (ids, (id, lease.clone())))).collect()
    })
}
