//! Tests of keys and encryption.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use conclave_domain::model::feature_level::{NEWEST, PARTNERS};
use conclave_domain::model::lease::{Lease, LeaseId, LeaseState};
use conclave_domain::model::records::{Sealed, Version, WrappedKeyring};
use conclave_domain::types::id::ResourceKind;
use conclave_domain::types::time::Timestamp;
use conclave_storage::StorageError;
use conclave_storage::seal::{Cipher, Keyring, MasterKey, RootKey, Secret, password_with_symbols};

use crate::fixtures::{id, variable};
use crate::golden::{hex, unhex};

fn secret(text: &str) -> Secret {
    Secret::new(text.as_bytes().to_vec())
}

fn text_of(fault: Option<StorageError>) -> String {
    fault.expect("this must be refused").to_string()
}

#[test]
fn sealed_value_opens_only_for_its_resource() {
    let root = RootKey::generate().unwrap();
    let cipher = Cipher::new(&root, &Keyring::generate().unwrap());
    let sealed = cipher.seal(&variable(), &secret("s3cret")).unwrap();
    assert!(!sealed.0.windows(6).any(|window| window == b"s3cret"));
    assert!(cipher.open(&variable(), &sealed).unwrap().matches(b"s3cret"));
    let other = id(ResourceKind::Variable, "db/other");
    assert!(matches!(cipher.open(&other, &sealed), Err(StorageError::DecryptionFailed { .. })));
    let label = variable().to_string();
    assert!(matches!(
        cipher.open_labelled(&label, &sealed),
        Err(StorageError::DecryptionFailed { .. })
    ));
    assert_eq!(cipher.sealed_count(), 1);
    assert_eq!(Cipher::generation_of(&sealed), Some(1));
}

#[test]
fn sealing_twice_gives_different_bytes() {
    let cipher = Cipher::new(&RootKey::generate().unwrap(), &Keyring::generate().unwrap());
    let one = cipher.seal(&variable(), &secret("x")).unwrap();
    let two = cipher.seal(&variable(), &secret("x")).unwrap();
    assert_ne!(one, two);
}

#[test]
fn changed_or_truncated_ciphertext_is_refused() {
    let cipher = Cipher::new(&RootKey::generate().unwrap(), &Keyring::generate().unwrap());
    let sealed = cipher.seal(&variable(), &secret("value")).unwrap();
    for at in 0..sealed.0.len() {
        for bit in 0..8 {
            let mut bytes = sealed.0.clone();
            bytes[at] ^= 1 << bit;
            assert!(cipher.open(&variable(), &Sealed(bytes)).is_err(), "byte {at}, bit {bit}");
        }
    }
    for len in 0..sealed.0.len() {
        assert!(cipher.open(&variable(), &Sealed(sealed.0[..len].to_vec())).is_err());
    }
}

#[test]
fn old_values_open_until_their_data_key_is_retired() {
    let root = RootKey::generate().unwrap();
    let mut keyring = Keyring::generate().unwrap();
    let old = Cipher::new(&root, &keyring).seal(&variable(), &secret("old")).unwrap();
    assert_eq!(keyring.rotate().unwrap(), 2);
    let wrapped = keyring.wrap(&root).unwrap();
    let mut keyring = Keyring::unwrap(&wrapped, &root).unwrap();
    let cipher = Cipher::new(&root, &keyring);
    assert_eq!(cipher.generation(), 2);
    assert!(cipher.open(&variable(), &old).unwrap().matches(b"old"));
    let new = cipher.seal(&variable(), &secret("new")).unwrap();
    assert_eq!(Cipher::generation_of(&new), Some(2));
    keyring.retire_before(2);
    let cipher = Cipher::new(&root, &keyring);
    let fault = text_of(cipher.open(&variable(), &old).err());
    assert!(fault.contains("data key 1, which is not in the keyring"), "{fault}");
    assert!(cipher.open(&variable(), &new).unwrap().matches(b"new"));
}

#[test]
fn fingerprint_depends_on_value_resource_and_root_key() {
    let (root, keyring) = (RootKey::generate().unwrap(), Keyring::generate().unwrap());
    let cipher = Cipher::new(&root, &keyring);
    let of = |text| cipher.fingerprint(&variable(), &secret(text));
    assert_eq!(of("a"), of("a"));
    assert_ne!(of("a"), of("b"));
    assert_ne!(of("a"), cipher.fingerprint(&id(ResourceKind::Variable, "x"), &secret("a")));
    let other = Cipher::new(&RootKey::generate().unwrap(), &keyring);
    assert_ne!(of("a"), other.fingerprint(&variable(), &secret("a")));
    let again = Cipher::new(&RootKey::from_secret(&root.to_secret()).unwrap(), &keyring);
    assert_eq!(of("a"), again.fingerprint(&variable(), &secret("a")));
}

#[test]
fn hmac_tag_is_stable_and_depends_on_all_inputs() {
    let root = |byte| RootKey::from_secret(&Secret::new(vec![byte; 32])).unwrap();
    let keyring = Keyring::generate().unwrap();
    let cipher = Cipher::new(&root(7), &keyring);
    let tag = cipher.hmac_tag("a purpose", &[b"one", b"two"]);
    assert_eq!(hex(&*tag), "e5cbb4fd9818d9a265f371608f27134c73a37562d02d2167ab126a788baffe42");
    for other in [
        cipher.hmac_tag("another", &[b"one", b"two"]),
        cipher.hmac_tag("a purpose", &[b"onet", b"wo"]),
        cipher.hmac_tag("a purpose", &[b"one", b"two", b""]),
        cipher.hmac_tag("a purposeone", &[b"two"]),
        Cipher::new(&root(8), &keyring).hmac_tag("a purpose", &[b"one", b"two"]),
    ] {
        assert_ne!(tag, other);
    }
}

#[test]
fn wrong_master_key_error_names_both_keys() {
    let folder = tempfile::tempdir().unwrap();
    let master_key = MasterKey::create(&folder.path().join("mine")).unwrap();
    let other = MasterKey::create(&folder.path().join("other")).unwrap();
    let root = RootKey::generate().unwrap();
    let wrapped = root.wrap(&master_key).unwrap();
    let fault = text_of(RootKey::unwrap(&wrapped, &other).err());
    assert!(fault.contains(&master_key.id()) && fault.contains(&other.id()), "{fault}");
    assert!(fault.contains("configure the master key file"), "{fault}");
    let master_key = MasterKey::load(&folder.path().join("mine")).unwrap();
    assert!(
        RootKey::unwrap(&wrapped, &master_key)
            .unwrap()
            .to_secret()
            .matches(root.to_secret().expose_secret())
    );
    let blob = master_key.seal("node key", &secret("k")).unwrap();
    assert!(master_key.open("node key", &blob).unwrap().matches(b"k"));
    assert!(matches!(
        master_key.open("root key", &blob),
        Err(StorageError::DecryptionFailed { .. })
    ));
}

#[test]
fn world_readable_or_malformed_master_key_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("master.key");
    let created = MasterKey::create(&path).unwrap();
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(MasterKey::create(&path).is_err(), "an existing key was overwritten");
    assert_eq!(MasterKey::load(&path).unwrap().id(), created.id());
    fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
    let fault = text_of(MasterKey::load(&path).err());
    assert!(fault.contains("chmod 600"), "{fault}");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    for text in ["", "00", &"0".repeat(63), &"g".repeat(64), &"0".repeat(2000)] {
        fs::write(&path, text).unwrap();
        assert!(MasterKey::load(&path).is_err(), "{text:?}");
    }
    fs::remove_file(&path).unwrap();
    assert!(matches!(MasterKey::load(&path), Err(StorageError::Key(_))));
}

/// Data encrypted by the first version of the program must stay readable.
#[test]
fn golden_sealed_values_still_open() {
    let root = RootKey::from_secret(&Secret::new(vec![1; 32])).unwrap();
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/sealed_v1.txt");
    let Ok(text) = fs::read_to_string(&path) else {
        let keyring = Keyring::generate().unwrap();
        let cipher = Cipher::new(&root, &keyring);
        let lines = [
            hex(&keyring.wrap(&root).unwrap().wrapped.0),
            hex(&cipher.seal(&variable(), &secret("value")).unwrap().0),
            hex(&cipher.seal_labelled("token key", &secret("key")).unwrap().0),
        ];
        fs::write(&path, lines.join("\n") + "\n").unwrap();
        panic!("sealed_v1.txt was missing and has been written: look at it and commit it");
    };
    let mut lines = text.lines().map(unhex);
    let wrapped = WrappedKeyring { generation: 1, wrapped: Sealed(lines.next().unwrap()) };
    let cipher = Cipher::new(&root, &Keyring::unwrap(&wrapped, &root).unwrap());
    let (value, key) = (Sealed(lines.next().unwrap()), Sealed(lines.next().unwrap()));
    assert!(cipher.open(&variable(), &value).unwrap().matches(b"value"));
    assert!(cipher.open_labelled("token key", &key).unwrap().matches(b"key"));
    let fingerprint = cipher.fingerprint(&variable(), &secret("value"));
    assert_eq!(hex(&fingerprint.0), "4745cfc1917d4e3b21a4b76360750600");
}

#[test]
fn rotation_bytes_depend_only_on_root_key_and_inputs() {
    let root = RootKey::generate().unwrap();
    let mut keyring = Keyring::generate().unwrap();
    let bytes = |cipher: &Cipher, name: &str, version: u32, seed: &[u8]| {
        let resource = id(ResourceKind::Variable, name);
        let mut random = cipher.rotation_bytes(&resource, Version(version), seed);
        (0..100).map(|_| random.next_byte()).collect::<Vec<u8>>()
    };
    let cipher = Cipher::new(&root, &keyring);
    let first = bytes(&cipher, "db/password", 1, b"seed");
    // Another node, or the same one after its data keys have changed, makes the same.
    keyring.rotate().unwrap();
    assert_eq!(bytes(&Cipher::new(&root, &keyring), "db/password", 1, b"seed"), first);
    let other = Cipher::new(&RootKey::generate().unwrap(), &keyring);
    let different = [
        bytes(&cipher, "db/password", 2, b"seed"),
        bytes(&cipher, "db/passwor", 1, b"dseed"),
        bytes(&cipher, "db/password", 1, b"other"),
        bytes(&other, "db/password", 1, b"seed"),
    ];
    assert!(different.iter().all(|one| *one != first));
    // Blocks do not repeat.
    assert_ne!(first[..32], first[32..64]);
}

fn cipher_of(byte: u8) -> Cipher {
    let root = RootKey::from_secret(&Secret::new(vec![byte; 32])).unwrap();
    Cipher::new(&root, &Keyring::generate().unwrap())
}

#[test]
fn lease_keeps_the_password_of_the_level_at_which_it_was_requested() {
    let (cipher, other) = (cipher_of(7), cipher_of(8));
    // The first row is what release 0.1.0 derives.
    for (level, key_check, password) in [
        (PARTNERS - 1, [157, 169, 197, 139, 246, 65, 54, 59], "HIPIrbM98Wf5h0fK9fMbQ1WzuelAv86E"),
        (NEWEST, [59, 104, 112, 162, 255, 59, 50, 34], "DMXXQ2J_RqiagtV69_1UUHaY4gCxaFpx"),
    ] {
        assert_eq!(cipher.lease_key_check(level), key_check);
        let lease = Lease {
            variable: "acme:variable:data/dynamic/db/rw".parse().unwrap(),
            issuer: "shop".into(),
            database_role: "rw".into(),
            holder: "acme:host:h".parse().unwrap(),
            groups: Vec::new(),
            token: None,
            username: "cv_user".into(),
            key_check,
            issued_at: Timestamp(4),
            renewed_at: None,
            expires_at: Timestamp(6),
            max_expires_at: Timestamp(7),
            state: LeaseState::Creating,
        };
        assert_eq!(cipher.lease_password(LeaseId([1; 16]), &lease).unwrap().as_str(), password);
        assert!(other.lease_password(LeaseId([1; 16]), &lease).is_none());
    }
}

#[test]
fn password_with_symbols_has_two_characters_of_each_class() {
    let cipher = cipher_of(7);
    let mut random = cipher.rotation_bytes(&variable(), Version(1), b"");
    for length in [0, 16, 20, 32, 256].repeat(100) {
        let password = password_with_symbols(length, || random.next_byte());
        let counts = [
            password.matches(char::is_uppercase).count(),
            password.matches(char::is_lowercase).count(),
            password.matches(char::is_numeric).count(),
            password.matches(['-', '_']).count(),
        ];
        assert!(counts.iter().all(|count| *count >= 2), "{counts:?}");
        assert_eq!([password.len(), counts.iter().sum::<usize>()], [length.max(16); 2]);
        assert!(!password.starts_with(['-', '_']));
    }
}
