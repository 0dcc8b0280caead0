//! Tests with the different rules of HSMs for the IV of AES-GCM and for sessions: a node either unseals again after a
//! restart, or refuses the HSM and changes nothing. `hsm.c` simulates these HSMs.

use std::process::Command;

use crate::node::{PASSPHRASE, SingleNode};
use crate::softhsm::{MODULE, PIN, create_hsm_token, hsm_section, next_unseal_check};

/// Prepares a simulated HSM with these rules, and returns its section `[unseal]`.
fn hsm_module_config(node: &SingleNode, rules: &str) -> String {
    if !node.path("tokens").exists() {
        create_hsm_token(node);
        node.write_secret("pin", PIN);
    }
    let module = node.path(&format!("{rules}.so"));
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", &format!("-DRULES={rules}"), "-o"]).arg(&module);
    compiler.arg(format!("-DLOGINS=\"{}\"", node.path("logins").display()));
    compiler.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/interop/hsm.c")).arg("-ldl");
    assert!(compiler.status().unwrap().success());
    hsm_section("pin").replace(MODULE, &module.display().to_string())
}

#[test]
fn node_unseals_again_with_hsms_that_make_their_own_iv() {
    // Run them in parallel, because they mostly wait.
    std::thread::scope(|hsms| {
        for rules in ["LUNA", "LUNA_STRICT", "CLOUDHSM"] {
            hsms.spawn(move || {
                let mut node = SingleNode::new("master_key_file = \"old.key\"");
                let section = hsm_module_config(&node, rules);
                node.run_ok(&["cluster", "init", "--account", "acme"]);
                node.start();
                node.wait_until_healthy();
                node.configure(&section);
                let status = node.run_ok(&["keys", "rewrap"]);
                assert!(status.contains("unseal     pkcs11"), "{rules}: {status}");
                // Keys that earlier versions wrapped with a Luna HSM have this size and can still be unwrapped.
                let sealed = std::fs::read_to_string(node.path("data/unseal.json")).unwrap();
                let sealed: serde_json::Value = serde_json::from_str(&sealed).unwrap();
                let bytes = sealed["way"]["wrapped"].as_str().unwrap().len() / 2;
                assert_eq!(bytes, if rules == "CLOUDHSM" { 60 } else { 76 }, "{rules}");
                node.kill();
                node.start();
                node.wait_until_healthy();
                node.kill();

                let mut founded = SingleNode::new("master_key_file = \"none\"");
                let section = hsm_module_config(&founded, rules);
                founded.configure(&section);
                founded.run_ok(&["cluster", "init"]);
                founded.start();
                founded.wait_until_healthy();
            });
        }
    });
}

#[test]
fn hsm_that_could_not_decrypt_again_is_refused_and_nothing_changes() {
    let mut node = SingleNode::new("master_key_file = \"old.key\"");
    let silent = hsm_module_config(&node, "SILENT");
    let without_gcm = hsm_module_config(&node, "YUBIHSM");
    for (section, expected) in [
        (&silent, "cannot encrypt and decrypt data with AES-GCM"),
        (&without_gcm, "does not support AES-GCM (CKM_AES_GCM)"),
    ] {
        node.configure(section);
        let error = node.run_err(&["cluster", "init"], 3);
        assert!(
            error.contains(expected) && error.contains("another method in [unseal]"),
            "{error}"
        );
        assert!(!node.path("data/node.json").exists());
    }
    node.configure("master_key_file = \"old.key\"");
    node.run_ok(&["cluster", "init"]);
    node.start();
    node.wait_until_healthy();
    for section in [&silent, &without_gcm] {
        node.configure(section);
        let error = node.run_err(&["keys", "rewrap"], 3);
        assert!(error.contains("AES-GCM"), "{error}");
    }
    node.kill();
    node.configure("master_key_file = \"old.key\"");
    node.start();
    node.wait_until_healthy();
    // Other unseal methods still work.
    node.write_secret("words", PASSPHRASE);
    node.configure("[unseal]\nby = \"passphrase\"\nfile = \"words\"");
    node.run_ok(&["keys", "rewrap"]);
}

#[test]
fn check_logs_in_to_an_hsm_but_never_locks_it() {
    let mut node = SingleNode::new("master_key_file = \"none\"");
    let section = hsm_module_config(&node, "HARDWARE");
    node.configure(&section);
    node.run_ok(&["cluster", "init"]);
    node.start();
    node.wait_until_healthy();
    let logins = || std::fs::read(node.path("logins")).unwrap().len();
    let before = logins();
    node.write_secret("pin", "000000");
    next_unseal_check(&node, "last_error_at");
    next_unseal_check(&node, "last_error_at");
    assert_eq!(logins(), before + 1);
    node.write_secret("pin", PIN);
    next_unseal_check(&node, "last_success_at");
    assert!(logins() > before + 1);

    std::fs::write(node.path("logins.final"), "").unwrap();
    next_unseal_check(&node, "last_error_at");
    let before = logins();
    next_unseal_check(&node, "last_error_at");
    assert_eq!(logins(), before);
}
