//! Tests that a wrong clock hides no secret from `keys rotate-all`. They need no process.

use std::collections::BTreeSet;
use std::sync::Arc;

use conclave_domain::model::effect::Row;
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::keys::{Compromise, Mark};
use conclave_domain::model::records::{Credential, Digest, HostFactoryToken, Resource, Sealed};
use conclave_domain::state::State;
use conclave_domain::types::id::Id;
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_raft::NodeKey;
use conclave_server::keys::{KeySet, exposure};
use conclave_storage::seal::{Keyring, RootKey};

const NOW: Timestamp = Timestamp(1_790_000_000_000);
const LATER: Timestamp = Timestamp(NOW.0 + 86_400_000);

/// The result of `keys rotate-all` at a time, in a state with these rows.
fn compromise(rows: &[Row], at: Timestamp) -> Compromise {
    let (mut state, root) =
        (State::from_rows(vec![Row::Level(NEWEST)]), Arc::new(RootKey::generate().unwrap()));
    state.put(&Row::Keyring(Keyring::generate().unwrap().wrap(&root).unwrap()));
    for row in rows {
        state.put(row);
    }
    let keys = KeySet::open(&state, &root, &NodeKey::generate().unwrap().0).unwrap();
    let exposed = exposure::marks(&state, &keys, at).unwrap();
    Compromise { at, index: LogIndex(1), exposed, dismissed: BTreeSet::new(), completed_at: None }
}

#[test]
fn token_is_exposed_although_it_seems_to_have_expired() {
    let token = HostFactoryToken {
        factory: "demo:host_factory:hf".parse().unwrap(),
        sealed: Sealed(Vec::new()),
        cidr: Vec::new(),
        expires_at: NOW,
        uses_left: None,
    };
    let exposed = compromise(&[Row::HostFactoryToken(Digest([1; 32]), token)], LATER).exposed;
    assert_eq!(exposed, [Mark::of(&[1; 32])].into());
}

#[test]
fn api_key_is_exposed_although_it_seems_to_be_newer() {
    let host: Id = "demo:host:web".parse().unwrap();
    let resource = Resource { owner: host.clone(), created_at: NOW, policy: None };
    let key = Credential {
        disabled: false,
        factors: None,
        api_key: Sealed(Vec::new()),
        api_key_digest: Digest([1; 32]),
        rotated_at: LATER,
        password_hash: None,
        restricted_to: Vec::new(),
    };
    let rows = [Row::Resource(host.clone(), resource), Row::Credential(host, key.clone())];
    let compromise = compromise(&rows, NOW);
    assert!(compromise.has_exposed_api_key(&key));
    assert!(
        !compromise.has_exposed_api_key(&Credential { api_key_digest: Digest([2; 32]), ..key })
    );
}
