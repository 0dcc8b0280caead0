//! The first half of a sweep: compares the users in a database with the leases, and checks their roles.

use std::collections::HashSet;

use conclave_databases::DatabaseError;
use conclave_domain::model::lease::{LeaseId, Phase, Step};
use conclave_domain::state::State;
use tokio::task::block_in_place;

use super::connector::Connector;
use super::log::LeaseLog;
use super::records;
use super::roles::{self, FailedRole};

pub(super) struct Survey {
    /// Listed names that have no lease and will never have one.
    pub(super) unleased: HashSet<String>,
    /// The number of leases that were ended because their user is missing.
    pub(super) lost: usize,
    pub(super) failed_roles: Vec<FailedRole>,
    pub(super) role_risks: Vec<String>,
}

/// The order is what makes this safe. A lease is active only after its user exists, so lost leases are taken from
/// before the listing. A user exists only after its lease does, so unleased users are taken from after it.
///
/// `None` if the leader or the issuer's settings have changed in the meantime.
pub(super) async fn survey(
    log: &LeaseLog,
    connector: &Connector,
    failed_roles: &[FailedRole],
) -> Result<Option<Survey>, DatabaseError> {
    let store = &log.node.core.state;
    let active: Vec<_> = block_in_place(|| {
        store.read(|view| {
            view.state.leases().of_issuer(&connector.key, Phase::Active).map(|(id, _)| id).collect()
        })
    });
    let names = connector.list_users().await?;
    if !log.control.barrier().await || !store.read(|view| connector.is_current(view.state)) {
        return Ok(None);
    }
    let (losses, unleased) =
        block_in_place(|| store.read(|view| compare(view.state, active, names)));
    let lost = if connector.finds_sessions_by_name() {
        log.revoke(&losses, records::of_loss).await
    } else {
        let steps: Vec<_> = losses.into_iter().map(|id| (id, Step::Lose)).collect();
        log.commit(&steps).await
    };
    if lost > 0 {
        tracing::warn!(account = %connector.key.account, issuer = connector.key.issuer, count = lost, "lease.lost");
    }
    let (failed_roles, role_risks) = roles::check(log, connector, failed_roles).await;
    Ok(Some(Survey { unleased, lost, failed_roles, role_risks }))
}

fn compare(
    state: &State,
    active: Vec<LeaseId>,
    names: Vec<String>,
) -> (Vec<LeaseId>, HashSet<String>) {
    let mut names: HashSet<_> = names.into_iter().collect();
    let is_lost = |id: &LeaseId| {
        state.leases().get(*id).is_some_and(|lease| !names.contains(&lease.username))
    };
    let losses = active.iter().copied().filter(is_lost).collect();
    // Other issuers may share the database. Their leases are searched only if the issuer's own leave a name over.
    let own = active.into_iter().filter_map(|id| state.leases().get(id));
    for lease in own.chain(state.leases().all().map(|(_, lease)| lease)) {
        names.remove(&lease.username);
        if names.is_empty() {
            break;
        }
    }
    names.shrink_to_fit();
    (losses, names)
}
