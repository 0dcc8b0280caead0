//! Tests how values reach the command line: prompts on a pseudo-terminal, and arguments in the form `KEY=value`.

use std::fs::File;
use std::os::unix::process::ExitStatusExt as _;

use conclave_common::exit::Exit;
use futures::future::join_all;
use rustix::process::Signal;

use crate::fixture::{DevCluster, Terminal, run, wait_for};

const PEM: &str = "-----BEGIN KEY-----\rhunter3\r-----END KEY-----";
const USAGE: Option<i32> = Some(Exit::Usage as i32);

/// What terminals without and with bracketed paste send for a paste and Enter.
fn pastes(text: &str) -> [String; 2] {
    [format!("{text}\r"), format!("\x1b[200~{text}\x1b[201~\r")]
}

#[tokio::test]
async fn pasted_value_is_stored_exactly_or_refused() {
    let cluster = DevCluster::start().await;
    let admin = cluster.admin().await;
    let enter = async |verb: &str, id: &str, keys: &str| {
        let mut terminal = Terminal::start(&cluster.admin_command(&admin, &["secret", verb, id]));
        terminal.answer("Value of", keys).await;
        let (status, screen) = terminal.finish().await;
        assert!(!screen.contains("hunter3"), "{screen}");
        (status, screen)
    };
    let value = " hunter3\té ".repeat(1000);
    for (id, keys) in ["a/plain", "a/bracketed"].into_iter().zip(pastes(&value)) {
        let (status, screen) = enter("create", id, &keys).await;
        assert!(status.success(), "{screen}");
        assert!(admin.secret(id).await == value, "{id} has another value");
    }

    let long = "hunter3\r".repeat(1000);
    let refused = [PEM, "{\r\n\t\"a\": 1\r\n}", "\rhunter3", "hunter3\x13", &long].map(pastes);
    let attempts = refused.iter().flatten().map(|keys| enter("set", "a/plain", keys));
    for (status, screen) in join_all(attempts).await {
        assert!(status.code() == USAGE && screen.contains("--file"), "{status}: {screen}");
    }
    let (status, _) = enter("set", "a/plain", "hunter3\x03rest").await;
    assert_eq!(status.signal(), Some(Signal::INT.as_raw()));

    let from_stdin = cluster.admin_command(&admin, &["secret", "set", "a/plain", "-f", "-"]);
    let mut terminal = Terminal::start(&from_stdin);
    terminal.send(&format!("{}\r\x04", "a".repeat(5000))).await;
    assert_eq!(terminal.finish().await.0.code(), USAGE);
    assert!(admin.secret("a/plain").await == value, "a refused value was stored");
}

#[tokio::test]
async fn no_prompt_leaves_a_paste_to_the_shell() {
    let cluster = DevCluster::start().await;
    let admin = cluster.admin().await;
    admin.load_policy("- !variable key\n- !user leaver").await;
    admin.set_secret("key", "kept").await;
    let start = |line: &str| {
        Terminal::start(&cluster.admin_command(&admin, &line.split(' ').collect::<Vec<_>>()))
    };
    let prompts = [
        ("login -i leaver", "leaver: "),
        ("user accept-invitation", "Invitation: "),
        ("user delete leaver", "type yes: "),
        ("secret destroy key --version 1", "[y/N] "),
    ];
    join_all(prompts.map(async |(line, prompt)| {
        let mut terminal = start(line);
        terminal.answer(prompt, &format!("yes\r{PEM}")).await;
        let (status, screen) = terminal.finish().await;
        assert!(status.code() == USAGE && !screen.contains("hunter3"), "{line}: {screen}");
    }))
    .await;
    assert_eq!(admin.secret("key").await, "kept");

    admin.load_policy("- !variable old/A").await;
    admin.set_secret("old/A", "x").await;
    let (_, table) = start("secret list old").finish().await;
    let cells: Vec<_> = table.split_whitespace().collect();
    assert_eq!(cells[..5], ["ID", "VERSION", "UPDATED", "old/A", "1"]);
    assert!(cells[5].starts_with("20") && cells[5].ends_with('Z'), "{table}");
    let mut terminal = start("secret delete old/");
    terminal.answer("type yes: ", "no\r").await;
    let (status, screen) = terminal.finish().await;
    assert!(status.code() == USAGE && screen.contains("old/A"), "{screen}");
    assert_eq!(admin.secret("old/A").await, "x");

    admin
        .load_policy("- !permit {role: !user leaver, privilege: execute, resource: !folder shared}")
        .await;
    let (status, screen) = start("secret move old/A old/C").finish().await;
    assert!(status.success(), "a move that changes no access needs no confirmation: {screen}");
    for (answer, id) in [("no\r", "old/C"), ("yes\r", "shared/C")] {
        let mut terminal = start("secret move old/C shared/");
        terminal.answer("type yes: ", answer).await;
        let (_, screen) = terminal.finish().await;
        assert!(screen.contains("user:leaver"), "{screen}");
        assert_eq!(admin.secret(id).await, "x");
    }

    let mut terminal = start("user delete leaver");
    terminal.answer("type yes: ", "yez").await;
    terminal.answer("yez", "\x7fs\r").await;
    let (status, screen) = terminal.finish().await;
    assert!(status.success() && screen.contains("yez\x08 \x08s"), "{screen}");
}

#[tokio::test]
async fn value_in_the_place_of_an_id_is_neither_sent_nor_printed() {
    let cluster = DevCluster::start().await;
    let admin = cluster.admin().await;
    let command = |line: &str| cluster.admin_command(&admin, &line.split(' ').collect::<Vec<_>>());
    let pipe = async |input: &str, line: &str| {
        let mut command = command(line);
        command.stdin(File::open(cluster.write("stdin", input)).unwrap());
        run(command).await
    };
    for verb in ["set", "create", "create --dry-run", "create --print"] {
        let line = format!("secret {verb} shop/DB=hunter3");
        let output = pipe("", &line).await;
        output.assert_exit_code(Exit::Usage as i32);
        let (status, screen) = Terminal::start(&command(&line)).finish().await;
        assert_eq!(status.code(), USAGE);
        for text in [screen, output.stderr] {
            assert!(text.contains("--id") && !text.contains("hunter3"), "{text}");
        }
    }
    // In a loop over the lines of a file, standard input has the remaining lines.
    for rest in ["NEXT=line", "# The end"] {
        pipe(rest, "secret create shop/DB=hunter3").await.assert_exit_code(Exit::Usage as i32);
    }
    for arguments in
        ["shop/DB=hunter3 B=2", "shop/DB=hunter3 x", "shop DB=hunter3", "shop/DB stdin"]
    {
        let output = pipe("", &format!("secret create {arguments}")).await;
        output.assert_exit_code(Exit::Usage as i32);
        assert!(!output.stderr.contains("hunter3"), "{}", output.stderr);
    }
    pipe("", "secret create shop/PADDED YQ==").await.assert_success();
    assert_eq!(admin.secret("shop/PADDED").await, "YQ==");
    let output = pipe("NEXT=line", "secret set shop/DB=hunter3/x").await;
    output.assert_exit_code(Exit::NotFound as i32);
    assert!(!output.stderr.contains("hunter3"), "{}", output.stderr);

    for (value, line) in [
        ("1", "secret create shop/cn=web"),
        ("2", "secret set shop/cn=web"),
        ("3", "secret set dev:variable:shop/cn=web"),
        ("4", "secret set shop/cn=web -v 4"),
    ] {
        pipe(value, line).await.assert_success();
        assert_eq!(admin.secret("shop/cn=web").await, value);
    }
    let mut terminal = Terminal::start(&command("secret create --id shop/cn=last"));
    terminal.answer("Value of", "5\r").await;
    assert!(terminal.finish().await.0.success());

    let trail = wait_for("the last audit record", async || {
        let trail = pipe("", "audit query --limit 1000 --output json").await;
        if trail.assert_success().contains("cn=last") { Ok(trail.stdout) } else { Err(()) }
    });
    assert!(!trail.await.contains("hunter3"));
}
