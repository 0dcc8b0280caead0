//! Tests of prompts on a pseudo-terminal.

use conclave_toolbox::program;

use crate::node::{PASSPHRASE, SingleNode};

impl SingleNode {
    /// Runs a command on a terminal and types these lines; returns its exit code and the terminal output.
    fn run_on_terminal(&self, args: &[&str], lines: &[&str]) -> (Option<i32>, String) {
        let python = program("python3").unwrap();
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/interop/terminal.py");
        let lines = self.write_secret("typed", &lines.join("\n"));
        let mut command = self.command_through(&[&python.to_string_lossy(), script], args);
        command.env("TERM", "dumb");
        let output = command.stdin(std::fs::File::open(lines).unwrap()).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(error.is_empty(), "{args:?}: {error}");
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    }
}

#[test]
fn passphrase_typed_on_a_terminal_is_not_echoed() {
    let mut node = SingleNode::new("[unseal]\nby = \"passphrase\"\n");
    let init = ["cluster", "init"];
    let (code, shown) = node.run_on_terminal(&init, &[PASSPHRASE, "a slip of the fingers"]);
    assert!(code == Some(2) && shown.contains("the entries do not match"), "{code:?} {shown}");
    let (code, shown) = node.run_on_terminal(&init, &[PASSPHRASE, PASSPHRASE]);
    assert_eq!(code, Some(0), "{shown}");
    assert!(
        shown.starts_with("New passphrase of n1: ") && shown.contains("Enter it again: "),
        "{shown}"
    );
    assert!(!shown.contains(PASSPHRASE), "{shown}");
    node.start();
    node.wait_until("a sealed answer", || node.health().0 == "502");
    let (code, shown) = node.run_on_terminal(&["unseal"], &["incorrect horse battery staple"]);
    assert!(code == Some(7) && shown.contains("the passphrase is incorrect"), "{code:?} {shown}");
    let (code, shown) = node.run_on_terminal(&["unseal"], &[PASSPHRASE]);
    assert!(code == Some(0) && shown.contains("n1 is unsealed"), "{code:?} {shown}");
    assert!(shown.starts_with("Passphrase of n1: ") && !shown.contains(PASSPHRASE), "{shown}");
    node.wait_until_healthy();
    node.assert_not_in_data_dir(PASSPHRASE);
    assert!(!node.log().contains(PASSPHRASE));
}
