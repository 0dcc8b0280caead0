//! The decrypted keys of one version of the state, and the generation of their successors.
//!
//! A new root key travels through the log, encrypted for each member's node key. A member that was down finds its copy
//! in the state, and a former member cannot open any. Recovery from a theft is one command in the log; the leader's
//! ordinary jobs derive the remaining work from the state.

use std::sync::Arc;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::keys::{RetiredRootKey, RootRotation};
use conclave_domain::model::records::WrappedKeyring;
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;
use conclave_raft::NodeKey;
use conclave_storage::StorageError;
use conclave_storage::seal::{AuditKey, Cipher, Keyring, RootKey};

use super::envelope;
use crate::audit::keys::{AuditKeys, PreviousAuditKey};

const RETIRED_LABEL: &str = "retired root key";

/// A root key with everything that it decrypts or derives.
pub struct KeySet {
    /// The current root key.
    pub root: Arc<RootKey>,
    /// The data keys.
    pub keyring: Keyring,
    /// Signs checkpoints of the audit chain.
    pub audit_key: AuditKey,
    /// Verifies checkpoints, including those from before a rotation.
    pub audit_keys: AuditKeys,
    retired: Vec<(RootKey, Timestamp)>,
}

impl KeySet {
    /// Decrypts the keys in `state`, given the two keys in a node's data directory.
    ///
    /// The file `root.key` keeps the key that the node was set up with. A later one is taken from the node's
    /// envelope on every start, so there is no file whose update a crash could interrupt.
    ///
    /// # Errors
    /// When the state has no keyring, or its root key was not given to this node.
    pub fn open(
        state: &State,
        initial: &Arc<RootKey>,
        node_key: &NodeKey,
    ) -> Result<Self, StorageError> {
        let invalid = |reason: &str| StorageError::Key(reason.to_owned());
        let wrapped = state.keyring().ok_or_else(|| invalid("the state has no keyring"))?;
        let mut envelopes = state.root_keys().into_iter().flat_map(|keys| &keys.envelopes);
        let own = envelopes.find(|envelope| envelope.node_key == node_key.public_key());
        let received = own.and_then(|own| envelope::open(own, node_key));
        let root = received.map_or_else(|| initial.clone(), Arc::new);
        let keyring = Keyring::unwrap(wrapped, &root)?;
        let keys = Self::new(root, keyring, state.retired_root_keys())?;
        // Anyone can encrypt to a public key. Only a member can also supply the predecessors.
        let lineage = keys.retired.iter().map(|(root, _)| root);
        let initial = initial.to_secret();
        if !lineage
            .chain([&*keys.root])
            .any(|root| initial.matches(root.to_secret().expose_secret()))
        {
            return Err(invalid("the root key in the state is not a successor of root.key"));
        }
        Ok(keys)
    }

    fn new(
        root: Arc<RootKey>,
        keyring: Keyring,
        rows: &[RetiredRootKey],
    ) -> Result<Self, StorageError> {
        let cipher = Cipher::new(&root, &keyring);
        let (mut retired, mut previous) = (Vec::new(), Vec::new());
        for row in rows {
            let root = RootKey::from_secret(&cipher.open_labelled(RETIRED_LABEL, &row.sealed)?)?;
            // Derived again, because the plain copy in the row is not authenticated.
            previous.push(PreviousAuditKey::new(
                &AuditKey::derive(&root)?.public_key(),
                row.last_audit_record,
            ));
            retired.push((root, row.retired_at));
        }
        let audit_key = AuditKey::derive(&root)?;
        let audit_keys = AuditKeys { current: audit_key.public_key(), previous };
        Ok(Self { root, keyring, audit_key, audit_keys, retired })
    }

    /// A cipher with these keys.
    pub fn cipher(&self) -> Cipher {
        Cipher::new(&self.root, &self.keyring)
    }

    /// The ciphers of the root keys that were replaced after `since`.
    pub fn retired_ciphers(&self, since: Timestamp) -> impl Iterator<Item = Cipher> {
        let retired = self.retired.iter().filter(move |(_, retired_at)| *retired_at >= since);
        retired.map(|(root, _)| Cipher::new(root, &self.keyring))
    }

    /// The keyring with one more data key.
    ///
    /// # Errors
    /// When the system's random generator fails.
    pub fn rotate_data_key(&self) -> Result<WrappedKeyring, Failure> {
        let keyring = self.keyring.rotated().and_then(|keyring| keyring.wrap(&self.root));
        keyring.context(Exit::Fault, "cannot generate a data key")
    }

    /// Generates a root key and a data key for the members in `state`. The returned keys serve to prepare the
    /// rest of the command.
    ///
    /// # Errors
    /// When the system's random generator fails, or a node key is invalid.
    pub fn rotate_root(&self, state: &State) -> Result<(RootRotation, Self), Failure> {
        const WHAT: &str = "cannot generate a root key";
        let root = Arc::new(RootKey::generate().context(Exit::Fault, WHAT)?);
        let next = self.keyring.rotated().and_then(|keyring| Self::new(root, keyring, &[]));
        let next = next.context(Exit::Fault, WHAT)?;
        let members = state.cluster_members().values();
        let envelopes = members.map(|member| envelope::seal(&next.root, member.node_key));
        let previous = next.cipher().seal_labelled(RETIRED_LABEL, &self.root.to_secret());
        let rotation = RootRotation {
            keyring: next.keyring.wrap(&next.root).context(Exit::Fault, WHAT)?,
            envelopes: envelopes.collect::<Result<_, _>>()?,
            previous: previous.context(Exit::Fault, WHAT)?,
            previous_audit_key: self.audit_keys.current,
        };
        Ok((rotation, next))
    }
}

#[cfg(test)]
mod tests {
    use conclave_domain::model::effect::Row;
    use conclave_domain::model::event::Event;
    use conclave_domain::model::feature_level::NEWEST;
    use conclave_domain::model::keys::KeyEvent;
    use conclave_domain::model::records::{ClusterMember, MemberRole};
    use conclave_domain::rules::evolve;
    use conclave_domain::types::time::LogIndex;
    use conclave_storage::seal::Secret;

    use super::*;

    fn generate() -> KeySet {
        KeySet::new(Arc::new(RootKey::generate().unwrap()), Keyring::generate().unwrap(), &[])
            .unwrap()
    }

    fn cluster_of_one() -> (State, NodeKey) {
        let (mut state, (key, _)) =
            (State::from_rows(vec![Row::Level(NEWEST)]), NodeKey::generate().unwrap());
        let member = ClusterMember {
            name: "n1".to_owned(),
            role: MemberRole::Voter,
            node_key: key.public_key(),
            peer_address: String::new(),
            api_url: String::new(),
        };
        state.put(&Row::Member(1, member));
        (state, key)
    }

    fn rotate(state: &mut State, keys: &KeySet) -> KeySet {
        let (rotation, next) = keys.rotate_root(state).unwrap();
        let event = Event::Keys(KeyEvent::RootRotated(rotation));
        for effect in evolve(state, LogIndex(1), Timestamp(1), &event) {
            state.apply(&effect);
        }
        next
    }

    #[test]
    fn member_that_missed_two_rotations_gets_the_keys_and_a_former_member_does_not() {
        let ((mut state, member), first) = (cluster_of_one(), generate());
        let old = first.cipher().seal_labelled("x", &Secret::new(vec![7])).unwrap();
        let second = rotate(&mut state, &first);
        let third = rotate(&mut state, &second);

        let opened = KeySet::open(&state, &first.root, &member).unwrap();
        assert_eq!(opened.root.id(), third.root.id());
        assert!(opened.cipher().open_labelled("x", &old).unwrap().matches(&[7]));
        let (outsider, _) = NodeKey::generate().unwrap();
        assert!(KeySet::open(&state, &second.root, &outsider).is_err());
        assert!(KeySet::open(&state, &third.root, &outsider).is_ok(), "a node that joins later");
    }

    #[test]
    fn root_key_from_someone_who_lacks_its_predecessor_is_refused() {
        let (mut state, member) = cluster_of_one();
        rotate(&mut state, &generate());
        assert!(KeySet::open(&state, &generate().root, &member).is_err());
    }
}
