//! Tests of all unseal methods with real processes: unattended restarts, waiting for a passphrase or an HSM, and the
//! change from one method to another.

use std::process::{Command, Stdio};

use crate::node::{SingleNode, get};
use crate::package::ensure_package;

pub(crate) const PASSPHRASE: &str = "correct horse battery staple";
pub(crate) const PIN: &str = "471108";
pub(crate) const MODULE: &str = "/usr/lib/softhsm/libsofthsm2.so";

/// Creates a SoftHSM token in the node's directory.
pub(crate) fn create_hsm_token(node: &SingleNode) {
    let reason = "this test keeps a master key in an HSM";
    ensure_package("softhsm2", &["softhsm2-util", "--version"], reason);
    let tokens = node.path("tokens");
    std::fs::create_dir_all(&tokens).unwrap();
    let text = format!("directories.tokendir = {}\nlog.level = ERROR\n", tokens.display());
    std::fs::write(node.path("softhsm2.conf"), text).unwrap();
    let mut util = Command::new("softhsm2-util");
    util.args(["--init-token", "--free", "--label", "conclave", "--pin", PIN, "--so-pin", "4711"]);
    util.env("SOFTHSM2_CONF", node.path("softhsm2.conf")).stdout(Stdio::null());
    assert!(util.status().unwrap().success());
}

pub(crate) fn random_hex_key() -> String {
    let mut bytes = [0; 32];
    aws_lc_rs::rand::fill(&mut bytes).unwrap();
    conclave_domain::audit::hex(&bytes)
}

pub(crate) fn hsm_section(pin_file: &str) -> String {
    format!(
        "[unseal]\nby = \"pkcs11\"\nmodule = \"{MODULE}\"\ntoken = \"conclave\"\nkey = \"n1\"\n\
         file = \"{pin_file}\"\n"
    )
}

/// Creates a cluster, then starts and kills its node twice without any input.
fn assert_restarts_unattended(node: &mut SingleNode, secrets: &[&str]) {
    node.run_ok(&["cluster", "init", "--account", "acme"]);
    for _ in 0..2 {
        node.start();
        node.wait_until_healthy();
        let status = node.run_ok(&["keys", "status"]);
        assert!(status.contains("unseal     "), "{status}");
        node.kill();
    }
    for secret in secrets {
        node.assert_not_in_data_dir(secret);
    }
}

#[test]
fn node_unseals_by_itself_after_a_restart() {
    let key = random_hex_key();
    // Run them in parallel, because they mostly wait.
    std::thread::scope(|ways| {
        ways.spawn(|| {
            let mut node = SingleNode::new("master_key_file = \"master.key\"");
            assert_restarts_unattended(&mut node, &[]);
            let key = std::fs::read_to_string(node.path("master.key")).unwrap();
            node.assert_not_in_data_dir(key.trim());
        });
        ways.spawn(|| {
            let mut node = SingleNode::new("[unseal]\nby = \"passphrase\"\nfile = \"words\"\n");
            node.write_secret("words", PASSPHRASE);
            assert_restarts_unattended(&mut node, &[PASSPHRASE]);
        });
        ways.spawn(|| {
            let mut node = SingleNode::new("[unseal]\nby = \"key\"\ncredential = \"master\"\n");
            node.write_secret("credentials/master", &key);
            assert_restarts_unattended(&mut node, &[&key]);
        });
        ways.spawn(|| {
            let section = "[unseal]\nby = \"key\"\ndescriptor = \"CONCLAVE_MASTER_KEY_FD\"\n";
            let mut node = SingleNode::new(section);
            node.write_secret("handed", &key);
            assert_restarts_unattended(&mut node, &[&key]);
            // The node has closed the file descriptor after reading it.
            node.start();
            node.wait_until_healthy();
            let descriptor = format!("/proc/{}/fd/3", node.child.as_ref().unwrap().id());
            let target = std::fs::read_link(descriptor);
            assert!(!target.is_ok_and(|path| path.ends_with("handed")), "it is still open");
        });
        ways.spawn(|| {
            let mut node = SingleNode::new(&hsm_section("pin"));
            create_hsm_token(&node);
            node.write_secret("pin", PIN);
            assert_restarts_unattended(&mut node, &[PIN]);
            assert!(node.run_ok(&["--help"]).contains("unseal"));
        });
    });
}

#[test]
fn sealed_node_reports_that_it_waits_for_its_passphrase_and_unseals() {
    let mut node = SingleNode::new("[unseal]\nby = \"passphrase\"\n");
    node.write_secret("words", PASSPHRASE);
    node.write_secret("short", "secret");
    node.write_secret("wrong", "incorrect horse battery staple");
    let init = ["cluster", "init", "--passphrase-file"];
    let error = node.run_err(&[&init[..], &["short"]].concat(), 7);
    assert!(error.contains("6 characters") && error.contains("at least 12"), "{error}");
    node.run_ok(&[&init[..], &["words"]].concat());
    node.start();
    node.wait_until("a sealed answer", || node.health().0 == "502");
    let (_, body) = node.health();
    assert!(body.contains("\"sealed\":true") && body.contains("passphrase"), "{body}");
    let https = format!("https://127.0.0.1:{}", node.api);
    let (status, answer) = get(&format!("{https}/secrets/acme/variable/x"));
    let reason = "x-conclave-reason: this node is sealed: it is waiting for its passphrase";
    assert!(status == "503" && answer.contains(reason), "{status} {answer}");
    assert_eq!(get(&format!("{https}/health/live")).0, "200");
    assert_eq!(get(&format!("{https}/v1/sys/health")).0, "503");
    assert_eq!(get(&format!("{https}/v1/sys/health?sealedcode=299")).0, "299");
    assert_eq!(get(&format!("{https}/health/leader")).0, "503");
    let status = node.run_ok(&["cluster", "status"]);
    assert!(status.contains("part       sealed (it is waiting for its passphrase"), "{status}");
    let refused = node.run_err(&["keys", "status"], 8);
    assert!(refused.contains("conclave unseal"), "{refused}");

    let unseal = ["unseal", "--passphrase-file"];
    let refused = node.run_err(&[&unseal[..], &["wrong"]].concat(), 7);
    assert!(refused.contains("that is not the passphrase of this node"), "{refused}");
    assert_eq!(node.health().0, "502");
    let output = node.run_ok(&[&unseal[..], &["words"]].concat());
    assert!(output.contains("n1 is unsealed"), "{output}");
    node.wait_until_healthy();
    let status = node.run_ok(&["keys", "status"]);
    assert!(status.contains("unseal     passphrase: typed"), "{status}");
    let again = node.run_ok(&[&unseal[..], &["words"]].concat());
    assert!(again.contains("is unsealed already"), "{again}");
    node.assert_not_in_data_dir(PASSPHRASE);
}

#[test]
fn passphrase_typed_on_a_terminal_is_not_echoed() {
    let mut node = SingleNode::new("[unseal]\nby = \"passphrase\"\n");
    let init = ["cluster", "init"];
    let (code, shown) = node.run_on_terminal(&init, &[PASSPHRASE, "a slip of the fingers"]);
    assert!(code == Some(2) && shown.contains("the two are not the same"), "{code:?} {shown}");
    let (code, shown) = node.run_on_terminal(&init, &[PASSPHRASE, PASSPHRASE]);
    assert_eq!(code, Some(0), "{shown}");
    assert!(shown.starts_with("New passphrase of n1: ") && shown.contains("Again: "), "{shown}");
    assert!(!shown.contains(PASSPHRASE), "{shown}");
    node.start();
    node.wait_until("a sealed answer", || node.health().0 == "502");
    let (code, shown) = node.run_on_terminal(&["unseal"], &["incorrect horse battery staple"]);
    assert!(code == Some(7) && shown.contains("that is not the passphrase"), "{code:?} {shown}");
    let (code, shown) = node.run_on_terminal(&["unseal"], &[PASSPHRASE]);
    assert!(code == Some(0) && shown.contains("n1 is unsealed"), "{code:?} {shown}");
    assert!(shown.starts_with("Passphrase of n1: ") && !shown.contains(PASSPHRASE), "{shown}");
    node.wait_until_healthy();
    node.assert_not_in_data_dir(PASSPHRASE);
    assert!(!node.log().contains(PASSPHRASE));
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
    assert!(body.contains("its HSM does not answer"), "{body}");
    let status = node.run_ok(&["cluster", "status"]);
    assert!(
        status.contains("no token labelled \\\"conclave\\\"")
            || status.contains("no token labelled \"conclave\""),
        "{status}"
    );
    std::fs::remove_dir(&here).unwrap();
    std::fs::rename(&away, &here).unwrap();
    node.wait_until_healthy();
    node.kill();

    // Repeated attempts with a wrong PIN would lock the token, so the node exits.
    node.write_secret("pin", "000000");
    let error = node.run_err(&["server"], 3);
    assert!(error.contains("refuses the PIN (Login: PinIncorrect)"), "{error}");
    assert!(error.contains("pin") && !error.contains("000000"), "{error}");
    node.write_secret("pin", PIN);
    node.configure(&hsm_section("pin").replace("\"n1\"", "\"other\""));
    let error = node.run_err(&["server"], 3);
    assert!(error.contains("no key labelled \"other\"") && error.contains("unseal.key"), "{error}");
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
    assert!(error.contains("leads to the current master key"), "{error}");
    let methods = [
        ("master_key_file = \"new.key\"", "key: file"),
        ("[unseal]\nby = \"passphrase\"\nfile = \"words\"", "passphrase: file"),
        (&hsm_section("pin"), "pkcs11: token \"conclave\", key \"n1\", PIN: file"),
        ("[unseal]\nby = \"key\"\ndescriptor = \"CONCLAVE_MASTER_KEY_FD\"", "key: the descriptor"),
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

#[test]
fn error_explains_why_a_secret_cannot_be_read() {
    let node = SingleNode::new("[unseal]\nby = \"passphrase\"\nfile = \"words\"\n");
    let init = ["cluster", "init"];
    let error = node.run_err(&init, 3);
    assert!(error.contains("passphrase file") && error.contains("words"), "{error}");
    std::fs::write(node.path("words"), PASSPHRASE).unwrap();
    let mut chmod = Command::new("chmod");
    assert!(chmod.arg("644").arg(node.path("words")).status().unwrap().success());
    let error = node.run_err(&init, 3);
    assert!(
        error.contains("accessible to other users (mode 644)") && error.contains("chmod 600"),
        "{error}"
    );
    node.write_secret("words", "\n");
    assert!(node.run_err(&init, 3).contains("is empty"));
    node.configure("[unseal]\nby = \"key\"\ncredential = \"master\"\n");
    let error = node.run_err(&init, 3);
    assert!(
        error.contains("unseal.credential = \"master\"") && error.contains("credentials"),
        "{error}"
    );
    node.configure("[unseal]\nby = \"key\"\ndescriptor = \"CONCLAVE_MASTER_KEY_FD\"\n");
    let error = node.run_err(&init, 3);
    assert!(error.contains("descriptor 3 cannot be read") && error.contains("3<FILE"), "{error}");
    assert!(!node.path("data/node.json").exists());
}
