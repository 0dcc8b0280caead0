//! Authenticates the nodes at both ends of a connection. Their TLS certificates cannot do that,
//! because all voters share one.
//!
//! First on each new connection, both ends sign the connection's TLS exporter value with their node
//! keys. The exporter value is unique to the connection, so a signature cannot be replayed on
//! another one.
//!
//! ```text
//! dialer → acceptor   hello: version, lane, cluster, from, to, node key, disk state, signature
//! acceptor → dialer   proof: version, node id, disk state, signature    (or the connection is closed)
//!
//! signed = "conclave node proof 1" | side | lane | cluster | exporter | from | to | disk state
//! ```
//!
//! The disk state detects nodes that come back with an old copy of their disk.
//!
//! With a shared certificate and a key for each node, there is only one certificate to rotate, and a single node can
//! still be excluded.

use std::fmt;
use std::sync::Arc;

use aws_lc_rs::encoding::{AsBigEndian, Curve25519SeedBin};
use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use bytes::Bytes;
use conclave_storage::seal::Secret;

use super::peer::Lane;
use crate::wire::DecodeError;
use crate::wire::codec::{WireReader, WireWriter};

/// Label of the TLS exporter value (RFC 8446 section 7.5).
pub(crate) const EXPORTER_LABEL: &[u8] = b"EXPORTER-conclave-node-proof";
/// Maximum length of a hello or proof.
pub(crate) const PROOF_BYTES_MAX: usize = 1024;

const CONTEXT: &[u8] = b"conclave node proof 1";
const VERSION: u8 = 1;
const DISK_STATE_BYTES_MAX: usize = 256;

/// A node's Ed25519 key pair.
#[derive(Clone)]
pub struct NodeKey(Arc<Ed25519KeyPair>);

impl NodeKey {
    /// Generates a key pair; returns it with its PKCS#8 encoding, which the caller must encrypt and store.
    ///
    /// # Errors
    /// If the operating system's random generator fails.
    pub fn generate() -> Result<(Self, Vec<u8>), IdentityError> {
        let document = Ed25519KeyPair::generate_pkcs8(&aws_lc_rs::rand::SystemRandom::new())
            .map_err(|_| IdentityError::Key)?;
        let bytes = document.as_ref().to_vec();
        Ok((Self::from_pkcs8(&bytes)?, bytes))
    }

    /// Reads a PKCS#8 key pair.
    ///
    /// # Errors
    /// [`IdentityError::Key`] if the bytes are not a valid key pair.
    pub fn from_pkcs8(bytes: &[u8]) -> Result<Self, IdentityError> {
        let pair = Ed25519KeyPair::from_pkcs8(bytes).map_err(|_| IdentityError::Key)?;
        Ok(Self(Arc::new(pair)))
    }

    /// The public key, as in the member list.
    pub fn public_key(&self) -> [u8; 32] {
        let mut public = [0; 32];
        // An Ed25519 public key has 32 bytes (RFC 8032 section 5.1.5).
        public.copy_from_slice(self.0.public_key().as_ref());
        public
    }

    /// The private key as defined in RFC 8032.
    ///
    /// # Errors
    /// [`IdentityError::Key`], which does not happen for a valid key pair.
    pub fn seed(&self) -> Result<Secret, IdentityError> {
        let seed: Curve25519SeedBin<'_> =
            self.0.seed().and_then(|seed| seed.as_be_bytes()).map_err(|_| IdentityError::Key)?;
        Ok(Secret::new(seed.as_ref().to_vec()))
    }

    /// Signs a message. It must start with a context string that no other use of this key has.
    pub fn sign(&self, message: &[u8]) -> [u8; 64] {
        let mut signature = [0; 64];
        signature.copy_from_slice(self.0.sign(message).as_ref());
        signature
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeKey")
    }
}

/// Verifies a signature of [`NodeKey::sign`].
pub fn verify(node_key: &[u8; 32], message: &[u8], signature: &[u8]) -> bool {
    UnparsedPublicKey::new(&ED25519, node_key).verify(message, signature).is_ok()
}

/// The identity of this node towards its peers.
#[derive(Debug, Clone)]
pub struct Identity {
    /// The cluster it belongs to.
    pub cluster: [u8; 16],
    /// Its id; 0 for a node that has not joined yet.
    pub node_id: u64,
    /// Its key.
    pub key: NodeKey,
    /// Its encoded disk state; empty for a joining node.
    pub disk_state: Bytes,
}

/// Why a peer could not be authenticated, or a key is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The key is invalid, or could not be generated.
    #[error("not an Ed25519 key")]
    Key,
    /// The message cannot be decoded.
    #[error("invalid proof of identity: {0}")]
    Malformed(#[from] DecodeError),
    /// The dialer wanted to reach another node.
    #[error("the connection is intended for node {wanted}, but this is node {this}")]
    WrongNode {
        /// The node the dialer wanted.
        wanted: u64,
        /// The id of this node.
        this: u64,
    },
    /// The peer belongs to another cluster.
    #[error("the peer belongs to another cluster")]
    WrongCluster,
    /// The id is not in the member list: it never was, or was removed.
    #[error("node {0} is not a member of this cluster")]
    Unknown(u64),
    /// The signature is not valid for the key in the member list.
    #[error("node {0} has not proven possession of its node key")]
    WrongKey(u64),
    /// A lane that this version does not know.
    #[error("unknown lane {0}")]
    Lane(u8),
}

/// The two ends of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Side {
    Dialler,
    Acceptor,
}

/// The verified content of a hello.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VerifiedHello {
    pub(crate) lane: Lane,
    /// 0 for a joining node.
    pub(crate) from: u64,
    pub(crate) node_key: [u8; 32],
    pub(crate) disk_state: Bytes,
}

/// The connection and its ends, which a signature covers.
struct ProofContext<'a> {
    lane: Lane,
    cluster: [u8; 16],
    exporter: &'a [u8; 32],
    from: u64,
    to: u64,
}

impl ProofContext<'_> {
    fn message(&self, side: Side, disk_state: &[u8]) -> Bytes {
        let mut out = WireWriter::with_capacity(160);
        out.bytes(CONTEXT);
        out.u8(match side {
            Side::Dialler => 1,
            Side::Acceptor => 2,
        });
        out.u8(self.lane.tag()).raw(&self.cluster).raw(self.exporter);
        out.u64(self.from).u64(self.to).bytes(disk_state);
        out.finish()
    }
}

/// Encodes the dialer's hello. `to` is 0 if a joining node does not know the id of the peer.
pub(crate) fn encode_hello(me: &Identity, to: u64, lane: Lane, exporter: &[u8; 32]) -> Bytes {
    let subject = ProofContext { lane, cluster: me.cluster, exporter, from: me.node_id, to };
    let signature = me.key.sign(&subject.message(Side::Dialler, &me.disk_state));
    let mut out = WireWriter::with_capacity(256);
    out.u8(VERSION).u8(lane.tag()).raw(&me.cluster).u64(me.node_id).u64(to);
    out.raw(&me.key.public_key()).bytes(&me.disk_state).raw(&signature);
    out.finish()
}

/// Verifies a hello. `key_of` returns the key of a member.
pub(crate) fn check_hello(
    me: &Identity,
    bytes: Bytes,
    exporter: &[u8; 32],
    key_of: impl FnOnce(u64) -> Option<[u8; 32]>,
) -> Result<VerifiedHello, IdentityError> {
    let mut input = WireReader::new(bytes);
    read_version(&mut input)?;
    let tag = input.u8()?;
    let cluster: [u8; 16] = input.array()?;
    let (from, to) = (input.u64()?, input.u64()?);
    let claimed_key: [u8; 32] = input.array()?;
    let disk_state = read_disk_state(&mut input)?;
    let signature: [u8; 64] = input.array()?;
    input.finish()?;

    let lane = Lane::from_tag(tag).ok_or(IdentityError::Lane(tag))?;
    if cluster != me.cluster {
        return Err(IdentityError::WrongCluster);
    }
    let is_joiner = lane == Lane::Join;
    if to != me.node_id && !(is_joiner && to == 0) {
        return Err(IdentityError::WrongNode { wanted: to, this: me.node_id });
    }
    let node_key = if is_joiner {
        if from != 0 {
            return Err(IdentityError::Unknown(from));
        }
        claimed_key
    } else {
        key_of(from).ok_or(IdentityError::Unknown(from))?
    };
    let subject = ProofContext { lane, cluster, exporter, from, to };
    if !verify(&node_key, &subject.message(Side::Dialler, &disk_state), &signature) {
        return Err(IdentityError::WrongKey(from));
    }
    Ok(VerifiedHello { lane, from, node_key, disk_state })
}

/// Encodes the acceptor's response to a valid hello.
pub(crate) fn encode_proof(me: &Identity, peer: &VerifiedHello, exporter: &[u8; 32]) -> Bytes {
    let subject = ProofContext {
        lane: peer.lane,
        cluster: me.cluster,
        exporter,
        from: me.node_id,
        to: peer.from,
    };
    let signature = me.key.sign(&subject.message(Side::Acceptor, &me.disk_state));
    let mut out = WireWriter::with_capacity(256);
    out.u8(VERSION).u64(me.node_id).bytes(&me.disk_state).raw(&signature);
    out.finish()
}

/// Verifies the acceptor's response. `expected` is the dialed id (0: any) and its key. Without a
/// key, as for a joining node, only the certificate authenticates the acceptor. Returns the
/// acceptor's disk state.
pub(crate) fn check_proof(
    me: &Identity,
    bytes: Bytes,
    lane: Lane,
    exporter: &[u8; 32],
    expected: (u64, Option<[u8; 32]>),
) -> Result<Bytes, IdentityError> {
    let mut input = WireReader::new(bytes);
    read_version(&mut input)?;
    let from = input.u64()?;
    let disk_state = read_disk_state(&mut input)?;
    let signature: [u8; 64] = input.array()?;
    input.finish()?;
    let (id, key) = expected;
    if id != 0 && from != id {
        return Err(IdentityError::WrongNode { wanted: id, this: from });
    }
    let subject = ProofContext { lane, cluster: me.cluster, exporter, from, to: me.node_id };
    if let Some(key) = key
        && !verify(&key, &subject.message(Side::Acceptor, &disk_state), &signature)
    {
        return Err(IdentityError::WrongKey(from));
    }
    Ok(disk_state)
}

/// The response of an acceptor whose key was not known yet. It can be verified later.
#[derive(Debug, Clone)]
pub struct UnverifiedIdentity {
    pub(crate) me: Identity,
    pub(crate) exporter: [u8; 32],
    pub(crate) proof: Bytes,
}

impl UnverifiedIdentity {
    /// Whether it came from the node with this id and key.
    pub fn matches_node(&self, id: u64, key: [u8; 32]) -> bool {
        let expected = (id, Some(key));
        check_proof(&self.me, self.proof.clone(), Lane::Join, &self.exporter, expected).is_ok()
    }
}

fn read_version(input: &mut WireReader) -> Result<(), DecodeError> {
    match input.u8()? {
        VERSION => Ok(()),
        found => Err(DecodeError::Version { what: "proof of identity", found, known: VERSION }),
    }
}

fn read_disk_state(input: &mut WireReader) -> Result<Bytes, DecodeError> {
    let disk_state = input.bytes()?;
    if disk_state.len() > DISK_STATE_BYTES_MAX {
        let found = disk_state.len();
        return Err(DecodeError::Bound { what: "disk state", found, most: DISK_STATE_BYTES_MAX });
    }
    Ok(disk_state)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(node_id: u64) -> Identity {
        let (key, _) = NodeKey::generate().unwrap();
        Identity { cluster: [7; 16], node_id, key, disk_state: Bytes::from_static(b"disk") }
    }

    /// Verifies a hello from `dialler` on an acceptor that knows `members`.
    fn check_hello_of(
        dialler: &Identity,
        to: u64,
        lane: Lane,
        acceptor: &Identity,
        members: &[&Identity],
        exporters: (&[u8; 32], &[u8; 32]),
    ) -> Result<VerifiedHello, IdentityError> {
        let bytes = encode_hello(dialler, to, lane, exporters.0);
        check_hello(acceptor, bytes, exporters.1, |id| {
            members.iter().find(|member| member.node_id == id).map(|member| member.key.public_key())
        })
    }

    #[test]
    fn members_verify_each_other() {
        let (one, two) = (identity(1), identity(2));
        let exporter = [1; 32];
        let both = (&exporter, &exporter);
        let proven = check_hello_of(&one, 2, Lane::Control, &two, &[&one], both).unwrap();
        assert_eq!((proven.from, proven.lane), (1, Lane::Control));
        assert_eq!(proven.disk_state, one.disk_state);
        let answer = encode_proof(&two, &proven, &exporter);
        let key = Some(two.key.public_key());
        let disk_state = check_proof(&one, answer, Lane::Control, &exporter, (2, key)).unwrap();
        assert_eq!(disk_state, two.disk_state);
    }

    #[test]
    fn invalid_hellos_are_refused() {
        let (one, two, stranger) = (identity(1), identity(2), identity(9));
        let x = [1; 32];
        let same = (&x, &x);
        let impostor = Identity { node_id: 1, ..identity(1) };
        assert_eq!(
            check_hello_of(&impostor, 2, Lane::Control, &two, &[&one], same),
            Err(IdentityError::WrongKey(1))
        );
        assert_eq!(
            check_hello_of(&stranger, 2, Lane::Control, &two, &[&one], same),
            Err(IdentityError::Unknown(9))
        );
        assert_eq!(
            check_hello_of(&one, 3, Lane::Control, &two, &[&one], same),
            Err(IdentityError::WrongNode { wanted: 3, this: 2 })
        );
        let foreign = Identity { cluster: [8; 16], ..one.clone() };
        assert_eq!(
            check_hello_of(&foreign, 2, Lane::Control, &two, &[&one], same),
            Err(IdentityError::WrongCluster)
        );
        assert_eq!(
            check_hello_of(&one, 2, Lane::Control, &two, &[&one], (&x, &[2; 32])),
            Err(IdentityError::WrongKey(1)),
            "a proof replayed on another connection"
        );
        assert_eq!(
            check_hello_of(&one, 2, Lane::Join, &two, &[&one], same),
            Err(IdentityError::Unknown(1)),
            "a member must not use the join lane"
        );
    }

    #[test]
    fn joining_node_proves_its_own_key() {
        let two = identity(2);
        let joiner = Identity { node_id: 0, ..identity(0) };
        let x = [1; 32];
        let proven = check_hello_of(&joiner, 0, Lane::Join, &two, &[], (&x, &x)).unwrap();
        assert_eq!((proven.from, proven.node_key), (0, joiner.key.public_key()));
        assert_eq!(
            check_hello_of(&joiner, 2, Lane::Append, &two, &[], (&x, &x)),
            Err(IdentityError::Unknown(0))
        );

        // The responder can be verified once its key is known.
        let answer = encode_proof(&two, &proven, &x);
        let met = UnverifiedIdentity { me: joiner, exporter: x, proof: answer };
        assert!(met.matches_node(2, two.key.public_key()));
        assert!(!met.matches_node(3, two.key.public_key()) && !met.matches_node(2, [1; 32]));
    }

    #[test]
    fn proof_of_another_acceptor_is_refused() {
        let (one, two, three) = (identity(1), identity(2), identity(3));
        let x = [1; 32];
        let proven = check_hello_of(&one, 2, Lane::Append, &two, &[&one], (&x, &x)).unwrap();
        let key = Some(two.key.public_key());
        let other = encode_proof(&three, &proven, &x);
        assert_eq!(
            check_proof(&one, other, Lane::Append, &x, (2, key)),
            Err(IdentityError::WrongNode { wanted: 2, this: 3 })
        );
        let impostor = Identity { node_id: 2, ..three };
        let forged = encode_proof(&impostor, &proven, &x);
        assert_eq!(
            check_proof(&one, forged, Lane::Append, &x, (2, key)),
            Err(IdentityError::WrongKey(2))
        );
    }
}
