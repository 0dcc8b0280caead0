//! Tests of backups with all unseal methods: a backup opens with the master key that its node had, and the restored
//! node can use a different unseal method.

use crate::node::{PASSPHRASE, SingleNode, random_hex_key};
use crate::softhsm::{PIN, create_hsm_token, hsm_section};

const TYPED_PASSPHRASE: &str = "[unseal]\nby = \"passphrase\"\n";
const PASSPHRASE_FILE: &str = "[unseal]\nby = \"passphrase\"\nfile = \"words\"\n";
const KEY_DESCRIPTOR: &str = "[unseal]\nby = \"key\"\ndescriptor = \"CONCLAVE_MASTER_KEY_FD\"\n";
const PASSPHRASE_ARGS: [&str; 2] = ["--passphrase-file", "words"];

fn unseal_with_passphrase(node: &SingleNode) {
    node.wait_until("a sealed answer", || node.health().0 == "502");
    node.run_ok(&[&["unseal"], &PASSPHRASE_ARGS[..]].concat());
}

/// Restores a backup into a new node and starts it.
fn restore_node(unseal: &str, secrets: &[(&str, &str)], args: &[&str]) -> SingleNode {
    let mut node = SingleNode::new(unseal);
    for (name, text) in secrets {
        node.write_secret(name, text);
    }
    node.run_ok(&[&["restore"], args].concat());
    node.start();
    if unseal == TYPED_PASSPHRASE {
        unseal_with_passphrase(&node);
    }
    node.wait_until_healthy();
    node
}

#[test]
fn backup_opens_with_key_of_its_node_and_restored_node_has_its_own_unseal_method() {
    let mut node = SingleNode::new(TYPED_PASSPHRASE);
    create_hsm_token(&node);
    let key = random_hex_key();
    for (name, text) in [("pin", PIN), ("words", PASSPHRASE), ("handed", &key)] {
        node.write_secret(name, text);
    }
    node.write_secret("wrong", "incorrect horse battery staple");
    node.run_ok(&[&["cluster", "init"], &PASSPHRASE_ARGS[..]].concat());
    node.start();
    unseal_with_passphrase(&node);
    node.wait_until_healthy();

    // Three backups, each with a different master key and unseal method.
    let [typed, sealed, handed] = ["typed", "sealed", "handed.backup"]
        .map(|name| node.path(name).to_string_lossy().into_owned());
    let create = |file: &str| node.run_ok(&["backup", "create", "--out", file]);
    assert!(create(&typed).contains("(by passphrase)"));
    node.configure(&hsm_section("pin"));
    node.run_ok(&["keys", "rewrap"]);
    assert!(create(&sealed).contains("(by pkcs11)"));
    let verified = node.run_ok(&["backup", "verify", &sealed]);
    assert!(verified.contains("Intact") && verified.contains("(by pkcs11)"), "{verified}");
    let refused = node.run_err(&["backup", "verify", &typed], 3);
    assert!(refused.contains("sealed by \"passphrase\"") && refused.contains("uses \"pkcs11\""));
    let hsm = node.path("conclave.toml").with_file_name("hsm.toml");
    std::fs::copy(node.path("conclave.toml"), &hsm).unwrap();
    let hsm = hsm.to_string_lossy().into_owned();
    node.configure(KEY_DESCRIPTOR);
    node.run_ok(&["keys", "rewrap"]);
    assert!(create(&handed).contains("(by key)"));
    node.kill();

    // The current master key opens none of the earlier backups.
    let refused = node.run_err(&["backup", "verify", &sealed], 3);
    assert!(refused.contains("sealed by \"pkcs11\""), "{refused}");
    node.configure(PASSPHRASE_FILE);
    assert!(node.run_ok(&["backup", "verify", &typed]).contains("Intact"));

    // Restore with the same unseal method: the secret is read only once.
    let passphrase = ("words", PASSPHRASE);
    restore_node(
        TYPED_PASSPHRASE,
        &[passphrase],
        &[&[typed.as_str()], &PASSPHRASE_ARGS[..]].concat(),
    );
    restore_node(KEY_DESCRIPTOR, &[("handed", &key)], &[&handed]);
    // Restore with a different unseal method: pass the secret of the backup, or its configuration.
    let file = node.path("words").to_string_lossy().into_owned();
    let wrong = node.path("wrong").to_string_lossy().into_owned();
    let other = SingleNode::new("master_key_file = \"master.key\"");
    let refused = other.run_err(&["restore", &typed, "--backup-key-file", &wrong], 3);
    assert!(refused.contains("use the master key that n1 had"), "{refused}");
    let refused = other.run_err(&["restore", &typed], 3);
    assert!(refused.contains("--backup-config"), "{refused}");
    let refused = other.run_err(&["restore", &sealed, "--backup-key-file", &file], 3);
    assert!(refused.contains("is in an HSM"), "{refused}");
    assert!(!other.path("data/node.json").exists() && !other.path("master.key").exists());
    let by_file = "master_key_file = \"master.key\"";
    let keys = restore_node(by_file, &[], &[&typed, "--backup-key-file", &file]);
    assert!(keys.run_ok(&["keys", "status"]).contains("unseal     key: file"));
    let tokens = format!("directories.tokendir = {}\n", node.path("tokens").display());
    let conf = ("softhsm2.conf", tokens.as_str());
    let from_hsm = ["--backup-config", hsm.as_str()];
    let keys = restore_node(
        PASSPHRASE_FILE,
        &[passphrase, conf],
        &[&[sealed.as_str()], &from_hsm[..]].concat(),
    );
    assert!(keys.run_ok(&["keys", "status"]).contains("unseal     passphrase: file"));
    keys.assert_not_in_data_dir(PASSPHRASE);
}
