//! Encrypts a root key for one node.
//!
//! The recipient's X25519 key is its Ed25519 node key in Montgomery form. The member list therefore suffices, and
//! a member that is down does not have to publish another key first.

use aws_lc_rs::digest::{SHA512, digest};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::keys::RootKeyEnvelope;
use conclave_domain::model::records::Sealed;
use conclave_raft::NodeKey;
use conclave_storage::seal::RootKey;
use num_bigint::BigUint;

use crate::hpke::{self, KEY_BYTES};

const INFO: &[u8] = b"conclave root key envelope v1";

pub(super) fn seal(root: &RootKey, node_key: [u8; 32]) -> Result<RootKeyEnvelope, Failure> {
    let sealed = hpke::seal((INFO, &node_key), &root.to_secret(), &to_x25519(&node_key))
        .context(Exit::Fault, "cannot encrypt the root key")?;
    Ok(RootKeyEnvelope { node_key, sealed: Sealed(sealed) })
}

/// Returns `None` if the envelope is damaged or meant for another node.
pub(super) fn open(envelope: &RootKeyEnvelope, node_key: &NodeKey) -> Option<RootKey> {
    // The secret scalar of RFC 8032 section 5.1.5. X25519 clamps it in the same way.
    let expanded = digest(&SHA512, node_key.seed().ok()?.expose_secret());
    let private = &expanded.as_ref()[..KEY_BYTES];
    RootKey::from_secret(&hpke::open((INFO, &envelope.node_key), &envelope.sealed.0, private)?).ok()
}

/// Computes u = (1 + y) / (1 - y) as in RFC 7748 section 4.1. The input is public, so timing reveals nothing.
fn to_x25519(ed25519: &[u8; 32]) -> Vec<u8> {
    let prime = BigUint::from(2_u8).pow(255) - 19_u8;
    let mut y = BigUint::from_bytes_le(ed25519);
    y.set_bit(255, false);
    y %= &prime;
    let inverse = (&prime + 1_u8 - &y).modpow(&(&prime - 2_u8), &prime);
    let mut u = ((y + 1_u8) * inverse % prime).to_bytes_le();
    u.resize(KEY_BYTES, 0);
    u
}

#[cfg(test)]
mod tests {
    use conclave_domain::types::digest::unhex;

    use super::*;

    #[test]
    fn golden_envelope_still_opens() {
        const PKCS8_PREFIX: &str = "302e020100300506032b657004220420";
        const ENVELOPE: &str = "\
            015d5e0ab8f10860df34903e0e3ddf22c3cc3770f2d26acb03991c54451c9e965f8ccc9514123e325d\
            0424a9eafbaa89c2ae8305634c4783f191964d1daa9b65f25d1ae22f5482482a93f74f6ed0c29947";
        let pkcs8 = [&unhex::<16>(PKCS8_PREFIX).unwrap()[..], &[1; 32]].concat();
        let recipient = NodeKey::from_pkcs8(&pkcs8).unwrap();
        let sealed = Sealed(unhex::<81>(ENVELOPE).unwrap().to_vec());
        let envelope = RootKeyEnvelope { node_key: recipient.public_key(), sealed };
        assert!(open(&envelope, &recipient).unwrap().to_secret().matches(&[2; 32]));
    }

    #[test]
    fn only_the_recipient_opens_an_unmodified_envelope() {
        let root = RootKey::generate().unwrap();
        let (other, _) = NodeKey::generate().unwrap();
        for _ in 0..32 {
            let (recipient, _) = NodeKey::generate().unwrap();
            let mut envelope = seal(&root, recipient.public_key()).unwrap();
            assert_eq!(open(&envelope, &recipient).unwrap().id(), root.id());
            assert!(open(&envelope, &other).is_none());
            envelope.sealed.0[40] ^= 1;
            assert!(open(&envelope, &recipient).is_none());
        }
    }

    #[test]
    fn edwards_base_point_maps_to_the_montgomery_base_point() {
        let (mut edwards, mut montgomery) = ([0x66; 32], [0; 32]);
        (edwards[0], montgomery[0]) = (0x58, 9);
        assert_eq!(to_x25519(&edwards), montgomery);
    }

    #[test]
    fn key_of_small_order_is_refused() {
        assert!(seal(&RootKey::generate().unwrap(), [0; 32]).is_err());
    }
}
