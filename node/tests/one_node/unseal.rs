//! Tests of the unseal methods that need no HSM: unattended restarts, and waiting for a passphrase.

use std::process::Command;

use crate::node::{PASSPHRASE, SingleNode, assert_restarts_unattended, get, random_hex_key};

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
    assert!(refused.contains("conclave cluster unseal"), "{refused}");

    let unseal = ["unseal", "--passphrase-file"];
    let refused = node.run_err(&[&unseal[..], &["wrong"]].concat(), 7);
    assert!(refused.contains("the passphrase is incorrect for this node"), "{refused}");
    assert_eq!(node.health().0, "502");
    let output = node.run_ok(&[&unseal[..], &["words"]].concat());
    assert!(output.contains("n1 is unsealed"), "{output}");
    node.wait_until_healthy();
    let status = node.run_ok(&["keys", "status"]);
    assert!(status.contains("unseal     passphrase: typed"), "{status}");
    let again = node.run_ok(&[&unseal[..], &["words"]].concat());
    assert!(again.contains("is already unsealed"), "{again}");
    node.assert_not_in_data_dir(PASSPHRASE);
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
