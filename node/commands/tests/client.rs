//! Tests of the client's own binary that need no server. `node/tests/cluster/client.rs` has the others.

#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

use std::process::{Command, Output};

fn client(line: &str) -> Output {
    Command::new(env!("CARGO_BIN_EXE_conclave-cli"))
        .env_clear()
        .args(line.split(' '))
        .output()
        .unwrap()
}

#[test]
fn help_lists_only_what_the_client_has() {
    let help = String::from_utf8(client("--help").stdout).unwrap();
    let has = |name| help.lines().any(|line| line.split_whitespace().next() == Some(name));
    assert!(["run", "login", "request", "cluster", "audit"].into_iter().all(has), "{help}");
    assert!(
        !["server", "dev", "unseal", "restore"].into_iter().any(has)
            && !help.contains("conclave dev"),
        "{help}"
    );
    assert!(client("--version").stdout.starts_with(b"conclave-cli "));
    assert!(client("completions bash").status.success());
}

#[test]
fn commands_that_need_a_node_name_the_program_of_the_server() {
    for (line, code) in [
        ("server", 2),
        ("cluster init", 2),
        ("cluster status --config n1.toml", 3),
        ("account create acme", 3),
    ] {
        let output = client(line);
        assert_eq!(output.status.code(), Some(code), "{line}");
        assert!(String::from_utf8(output.stderr).unwrap().contains("server's program"), "{line}");
    }
}
