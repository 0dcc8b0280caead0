//! Preserves, as stored settings, what the Vault clients of an existing cluster may rely on when it reaches
//! [`VAULT_SEMANTICS`].

use crate::model::cluster::ClusterEvent;
use crate::model::event::Event;
use crate::model::feature_level::VAULT_SEMANTICS;
use crate::state::State;

/// A path that the caller cannot see is reported as missing.
pub const HIDE_FORBIDDEN_PATHS: &str = "vault.hide_forbidden_paths";
/// Without a maximum TTL of its role, a token is extended only while it has a lease, and no lease ends with it.
pub const RENEWAL_NEEDS_LEASE: &str = "vault.renewal_needs_lease";
const ON: &str = "true";

/// Whether an earlier behavior applies. A node's configuration follows the state with a delay, so it cannot be
/// relied on at the moment of the upgrade.
pub fn is_preserved(state: &State, key: &str) -> bool {
    state.feature_level() < VAULT_SEMANTICS || stored(state, key).is_some_and(|value| value == ON)
}

fn stored<'a>(state: &'a State, key: &str) -> Option<&'a String> {
    state.cluster_settings()?.stored.get(key)
}

/// A new cluster reaches the level before it has an account, and therefore gets neither setting.
pub(super) fn events(state: &State) -> impl Iterator<Item = Event> {
    let has_clients = state.accounts().any(|(name, _)| !name.is_internal());
    let keys = [HIDE_FORBIDDEN_PATHS, RENEWAL_NEEDS_LEASE].into_iter();
    keys.filter(move |key| has_clients && stored(state, key).is_none()).map(|key| {
        let (key, to) = (key.to_owned(), Some(ON.to_owned()));
        Event::Cluster(Box::new(ClusterEvent::SettingChanged { key, from: None, to, by: None }))
    })
}
