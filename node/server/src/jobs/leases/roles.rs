//! Revokes the leases of a database role that has gained a privilege with which its users could keep access.

use std::collections::BTreeMap;

use conclave_databases::{DatabaseError, ErrorKind};
use conclave_domain::lease_types::{Lease, LeaseId, Phase};
use tokio::task::block_in_place;

use super::connector::Connector;
use super::log::LeaseLog;

/// Checks each role that has active leases. Returns the last refusal, which concerns only one role.
pub(super) async fn check(
    log: &LeaseLog,
    connector: &Connector,
) -> Result<Option<DatabaseError>, DatabaseError> {
    let mut refusal = None;
    for (role, (ids, last)) in block_in_place(|| leases_by_role(log, connector)) {
        let Err(error) = connector.check_role(last.0, &last.1).await else { continue };
        if error.kind() != ErrorKind::Refused {
            return Err(error);
        }
        if error.is_lasting_access() {
            log.revoke(&ids, &error.to_string()).await;
            let key = &connector.key;
            tracing::warn!(account = %key.account, issuer = key.issuer, role, count = ids.len(), "lease.role_refused");
        }
        refusal = Some(error);
    }
    Ok(refusal)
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
