//! Property tests of the decoders: no input makes them panic, and encoded values are decoded again.

use conclave_domain::model::records::{Sealed, Version};
use conclave_storage::seal::{Cipher, Keyring, MasterKey, RootKey, Secret};
use conclave_storage::snapshot::ManifestFile;
use conclave_storage::{AppliedMark, Manifest, keys};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::fixtures::variable;
use crate::golden::rows;

#[test]
fn total_size_of_a_manifest_does_not_overflow() {
    let file = |name: &str| ManifestFile { name: name.to_owned(), len: 1 << 63, sha256: [3; 32] };
    let mark = AppliedMark { index: 1, log_id: vec![1].into(), membership: vec![2].into() };
    let bytes = Manifest { mark, files: vec![file("a"), file("b")] }.encode();
    assert_eq!(Manifest::decode(&bytes).unwrap().total_bytes(), u64::MAX);
}

proptest! {
    #[test]
    fn random_bytes_do_not_panic_decoders(key in vec(any::<u8>(), 0..80), value in vec(any::<u8>(), 0..200)) {
        drop(keys::decode_row(&key, &value));
        drop(Manifest::decode(&value));
        drop(keys::decode_secret_value(&value, Version(2)));
        let sealed = Sealed(value);
        prop_assert!(Cipher::generation_of(&sealed).is_none() || sealed.0[0] == 1);
    }

    #[test]
    fn damaged_rows_do_not_panic_decoders(
        which in 0_usize..14, at in any::<prop::sample::Index>(), byte in any::<u8>(), cut in any::<prop::sample::Index>(),
    ) {
        let (row, _) = &rows()[which];
        let (mut key, mut value) = (Vec::new(), Vec::new());
        keys::put_key(&mut key, &row.key());
        keys::put_row_value(&mut value, row).unwrap();
        value[0] = 1;
        let mut damaged = value.clone();
        let position = at.index(damaged.len());
        damaged[position] = byte;
        drop(keys::decode_row(&key, &damaged));
        drop(keys::decode_row(&key[..cut.index(key.len())], &value));
        drop(keys::decode_row(&key, &value[..cut.index(value.len())]));
    }

    #[test]
    fn manifest_round_trips_and_flipped_bit_is_detected(
        index in any::<u64>(), log_id in vec(any::<u8>(), 0..40), membership in vec(any::<u8>(), 0..40),
        names in prop::collection::btree_set("[a-zA-Z0-9][a-zA-Z0-9_.-]{0,20}", 0..8), len in any::<u64>(),
        flip in any::<prop::sample::Index>(),
    ) {
        let mark = AppliedMark { index, log_id: log_id.into(), membership: membership.into() };
        let files = names.into_iter().map(|name| ManifestFile { name, len, sha256: [3; 32] }).collect();
        let manifest = Manifest { mark, files };
        let mut bytes = manifest.encode();
        prop_assert_eq!(&Manifest::decode(&bytes).unwrap(), &manifest);
        let at = flip.index(bytes.len());
        bytes[at] ^= 1;
        prop_assert!(Manifest::decode(&bytes).is_err());
    }

    #[test]
    fn sealed_values_round_trip_and_noise_is_refused(value in vec(any::<u8>(), 0..500), noise in vec(any::<u8>(), 0..120)) {
        let root = RootKey::from_secret(&Secret::new(vec![1; 32])).unwrap();
        let master = MasterKey::from_secret(&Secret::new(vec![2; 32])).unwrap();
        let cipher = Cipher::new(&root, &Keyring::generate().unwrap());
        let secret = Secret::new(value.clone());
        let sealed = cipher.seal(&variable(), &secret).unwrap();
        prop_assert!(cipher.open(&variable(), &sealed).unwrap().matches(&value));
        let labelled = cipher.seal_labelled("token key", &secret).unwrap();
        prop_assert!(cipher.open_labelled("token key", &labelled).unwrap().matches(&value));
        prop_assert!(cipher.open(&variable(), &Sealed(noise.clone())).is_err());
        prop_assert!(RootKey::unwrap(&noise, &master).is_err());
    }
}
