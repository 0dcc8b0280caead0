//! Tests of unsealing with SoftHSM: unattended restarts, waiting for the HSM, and the change from one method to another.

use std::process::{Command, Stdio};

use conclave_toolbox::{installed, program};

use crate::node::{PASSPHRASE, SingleNode, assert_restarts_unattended, random_hex_key};

pub(crate) const PIN: &str = "471108";
pub(crate) const MODULE: &str = "/usr/lib/softhsm/libsofthsm2.so";

/// Creates a SoftHSM token in the node's directory.
pub(crate) fn create_hsm_token(node: &SingleNode) {
    installed(MODULE).unwrap();
    let tokens = node.path("tokens");
    std::fs::create_dir_all(&tokens).unwrap();
    let text = format!("directories.tokendir = {}\nlog.level = ERROR\n", tokens.display());
    std::fs::write(node.path("softhsm2.conf"), text).unwrap();
    let mut util = Command::new(program("softhsm2-util").unwrap());
    util.args(["--init-token", "--free", "--label", "conclave", "--pin", PIN, "--so-pin", "4711"]);
    util.env("SOFTHSM2_CONF", node.path("softhsm2.conf")).stdout(Stdio::null());
    assert!(util.status().unwrap().success());
}

pub(crate) fn hsm_section(pin_file: &str) -> String {
    format!(
        "[unseal]\nby = \"pkcs11\"\nmodule = \"{MODULE}\"\ntoken = \"conclave\"\nkey = \"n1\"\n\
         file = \"{pin_file}\"\n"
    )
}

/// Runs the hourly check until this time in its status has changed.
pub(crate) fn next_unseal_check(node: &SingleNode, field: &str) {
    let time = || {
        let status = node.run_ok(&["cluster", "status", "--output", "json"]);
        let status: serde_json::Value = serde_json::from_str(&status).unwrap();
        let mut jobs = status["jobs"].as_array().unwrap().iter();
        jobs.find(|job| job["name"] == "unseal-check").unwrap()[field].clone()
    };
    let before = time();
    node.wait_until(field, || {
        node.run_ok(&["config", "reload"]);
        time() != before
    });
}

#[test]
fn check_notices_a_missing_token_and_does_not_rewrite_one() {
    let mut node = SingleNode::new(&hsm_section("pin"));
    create_hsm_token(&node);
    node.write_secret("pin", PIN);
    node.run_ok(&["cluster", "init"]);
    node.start();
    node.wait_until_healthy();
    let token = std::fs::read_dir(node.path("tokens")).unwrap().next().unwrap().unwrap().path();
    let written = || token.join("token.object").metadata().unwrap().modified().unwrap();
    let before = written();
    // The first round after a start does nothing.
    next_unseal_check(&node, "last_success_at");
    next_unseal_check(&node, "last_success_at");
    assert_eq!(written(), before);
    std::fs::rename(&token, node.path("away")).unwrap();
    next_unseal_check(&node, "last_error_at");
}

#[test]
fn node_unseals_with_an_hsm_after_a_restart() {
    let mut node = SingleNode::new(&hsm_section("pin"));
    create_hsm_token(&node);
    node.write_secret("pin", PIN);
    assert_restarts_unattended(&mut node, &[PIN]);
    assert!(node.run_ok(&["--help"]).contains("unseal"));
}

#[test]
fn unavailable_hsm_is_retried_and_a_wrong_pin_is_not() {
    let mut node = SingleNode::new(&hsm_section("pin"));
    create_hsm_token(&node);
    node.write_secret("pin", PIN);
    node.run_ok(&["cluster", "init"]);
    let (here, away) = (node.path("tokens"), node.path("away"));
    std::fs::rename(&here, &away).unwrap();
    std::fs::create_dir(&here).unwrap();
    node.start();
    node.wait_until("a sealed answer", || node.health().0 == "502");
    let (_, body) = node.health();
    assert!(body.contains("its HSM is not responding"), "{body}");
    let status = node.run_ok(&["cluster", "status"]);
    assert!(
        status.contains("no token labeled \\\"conclave\\\"")
            || status.contains("no token labeled \"conclave\""),
        "{status}"
    );
    std::fs::remove_dir(&here).unwrap();
    std::fs::rename(&away, &here).unwrap();
    node.wait_until_healthy();
    node.kill();

    // Repeated attempts with a wrong PIN would lock the token, so the node exits.
    node.write_secret("pin", "000000");
    let error = node.run_err(&["server"], 3);
    assert!(error.contains("rejected the PIN (Login: PinIncorrect)"), "{error}");
    assert!(error.contains("pin") && !error.contains("000000"), "{error}");
    // systemd would restart it, so there it stays sealed.
    let mut service = node.command_through(&[], &["server"]);
    node.child = Some(service.env("NOTIFY_SOCKET", node.path("notify")).spawn().unwrap());
    node.wait_until("sealed", || node.health().1.contains("its HSM rejected the login"));
    node.kill();
    node.write_secret("pin", PIN);
    node.configure(&hsm_section("pin").replace("\"n1\"", "\"other\""));
    let error = node.run_err(&["server"], 3);
    assert!(error.contains("no key labeled \"other\"") && error.contains("unseal.key"), "{error}");
    node.configure(&hsm_section("pin").replace(MODULE, "/usr/lib/none.so"));
    let error = node.run_err(&["server"], 3);
    assert!(error.contains("unseal.module = \"/usr/lib/none.so\" is not valid"), "{error}");
}

#[test]
fn unseal_method_changes_while_the_node_runs() {
    let mut node = SingleNode::new("master_key_file = \"old.key\"");
    create_hsm_token(&node);
    node.write_secret("pin", PIN);
    node.write_secret("words", PASSPHRASE);
    node.write_secret("handed", &random_hex_key());
    let founded = node.run_ok(&["cluster", "init", "--account", "acme", "--output", "json"]);
    node.start();
    node.wait_until_healthy();
    node.log_in(&founded);
    let error = node.run_err(&["keys", "rewrap"], 7);
    assert!(error.contains("provides the current master key"), "{error}");
    let methods = [
        ("master_key_file = \"new.key\"", "key: file"),
        ("[unseal]\nby = \"passphrase\"\nfile = \"words\"", "passphrase: file"),
        (&hsm_section("pin"), "pkcs11: token \"conclave\", key \"n1\", PIN: file"),
        (
            "[unseal]\nby = \"key\"\ndescriptor = \"CONCLAVE_MASTER_KEY_FD\"",
            "key: the file descriptor",
        ),
        ("[unseal]\nby = \"passphrase\"", "passphrase: typed"),
        ("master_key_file = \"old.key\"", "key: file"),
    ];
    let mut before = "master_key_file = \"old.key\"";
    let mut requests = 0;
    for (section, expected) in methods {
        node.configure(section);
        let args = ["keys", "rewrap", "--passphrase-file", "words"];
        let (status, answers) = node.while_reading(|| node.run_ok(&args));
        assert!(status.contains(&format!("unseal     {expected}")), "{status}");
        assert!(answers.iter().all(|answer| answer == "200"), "{expected}: {answers:?}");
        requests += answers.len();
        // The old secret no longer works, and the error says what to do.
        node.kill();
        if !before.ends_with("\"passphrase\"") {
            node.configure(before);
            let output = node.run(&["server"]);
            let error = String::from_utf8_lossy(&output.stderr).into_owned();
            assert!(!output.status.success(), "{before} opens it still");
            let is_explained =
                error.contains("keys rewrap") || error.contains("was encrypted with master key");
            assert!(is_explained, "{error}");
        }
        node.configure(section);
        node.start();
        if expected.ends_with("typed") {
            node.wait_until("a sealed answer", || node.health().0 == "502");
            node.run_ok(&["unseal", "--passphrase-file", "words"]);
        }
        node.wait_until_healthy();
        before = section;
    }
    println!("{requests} requests during {} changes of the master key, none failed", methods.len());
    let query = ["audit", "query", "--operation", "rewrap-master-key"];
    // One for each method, and one for the refused change.
    node.wait_until("records of it", || node.run_ok(&query).lines().count() == 7);
    for secret in [PASSPHRASE, PIN] {
        node.assert_not_in_data_dir(secret);
    }
}
