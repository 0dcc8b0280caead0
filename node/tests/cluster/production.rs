//! Tests a cluster whose configuration is written by its commands, and whose backups depend only on recovery shares.

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::fixture::{self, Client, LOOPBACK_NAMES, Machine, conclave, wait_for, wait_until};

/// Replaces the machine's file by one that the command writes.
async fn set_up(machine: &Machine, arguments: &[&str]) -> Value {
    let old: toml::Table =
        fs::read_to_string(machine.path("conclave.toml")).unwrap().parse().unwrap();
    let port = |section: &str| old[section]["listen"].as_str().unwrap().rsplit(':').next().unwrap();
    fs::remove_file(machine.path("conclave.toml")).unwrap();
    let name = machine.name();
    let options = [
        "--host=127.0.0.1",
        "--node-name",
        &name,
        "--data=data",
        "--api-port",
        port("api"),
        "--peer-port",
        port("peer"),
    ];
    run(machine, &[arguments, &options].concat()).await
}

async fn run(machine: &Machine, arguments: &[&str]) -> Value {
    let output = machine.cli(&[arguments, &["--output=json"]].concat()).await;
    serde_json::from_str(output.assert_success()).unwrap_or_default()
}

async fn log_in(machine: &Machine, created: &Value) -> Client {
    machine.wait_until_ready().await;
    let client = machine.client(&machine.path("data/tls/root.pem"));
    client.login("admin", created["account"]["api_key"].as_str().unwrap()).await
}

fn count_backups(store: &Path) -> usize {
    let is_description = |path: &Path| path.extension().is_some_and(|it| it == "json");
    fs::read_dir(store)
        .unwrap()
        .filter(|entry| is_description(&entry.as_ref().unwrap().path()))
        .count()
}

async fn advice(machine: &Machine) -> Vec<String> {
    let status = run(machine, &["cluster", "status"]).await;
    let advice = status["health"]["advice"].as_array().unwrap();
    advice.iter().map(|one| one["code"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn stored_backup_store_needs_no_key_file_and_its_backups_open_with_the_shares() {
    let (first, second, new) = (Machine::new(""), Machine::new(""), Machine::new(""));
    let created =
        set_up(&first, &["cluster", "init", "--account=dev", "--shares-out=shares"]).await;
    let _first = first.start();
    let admin = log_in(&first, &created).await;
    admin.load_policy("- !variable token").await;
    admin.set_secret("token", "saved").await;
    assert_eq!(
        advice(&first).await,
        ["single-voter", "no-backups", "no-audit-collector", "no-audit-retention"]
    );

    let (name, seed) = (second.name(), second.path("seed"));
    run(
        &first,
        &["cluster", "seed", "--role=voter", "--name", &name, "--out", seed.to_str().unwrap()],
    )
    .await;
    set_up(&second, &["cluster", "join", "--seed=seed"]).await;
    let _second = second.start();
    second.wait_until_ready().await;

    let store = tempfile::tempdir().unwrap();
    let to = store.path().to_str().unwrap();
    run(
        &first,
        &["config", "set", "backup.to", to, "backup.keep", "1", "backup.keep_days", "0", "--yes"],
    )
    .await;
    wait_until("there is a backup", async || count_backups(store.path()) > 0).await;
    assert!(!advice(&second).await.contains(&"no-backups".to_owned()));

    admin.set_secret("token", "changed").await;
    let mut rehearse = conclave(&second.path("."));
    let program = rehearse.get_program().to_owned();
    rehearse.args(["backup", "rehearse", "--config=conclave.toml", "--run"]).arg(&program);
    rehearse.args(["variable", "get", "token"]);
    assert_eq!(fixture::run(rehearse).await.assert_success().trim_end(), "saved");

    let mut stored = fs::read_dir(store.path()).unwrap().map(|entry| entry.unwrap().path());
    let backup = stored.find(|path| path.extension().is_some_and(|it| it == "backup")).unwrap();
    let (bytes, file) = (fs::read(&backup).unwrap(), backup.file_name().unwrap().to_str().unwrap());
    for length in [500, 1000, 2000, 3000, 4000, bytes.len() - 1000] {
        fs::write(first.path(file), &bytes[..length]).unwrap();
        first.cli(&["backup", "verify", file]).await.assert_exit_code(1);
    }

    // A new root key changes the backup key. The earlier backup is replaced at once, and not left behind.
    let key_of_only_backup = async || {
        let list = run(&first, &["backup", "list"]).await;
        let [only] = list.as_array().unwrap().as_slice() else { return Err(list) };
        Ok(only["backup"]["master_key"].clone())
    };
    let old_key = wait_for("there is one backup", &key_of_only_backup).await;
    run(&first, &["keys", "rotate-root"]).await;
    wait_until("the backup is replaced", async || {
        key_of_only_backup().await.is_ok_and(|key| key != old_key)
    })
    .await;

    let shares = created["recovery_shares"].as_array().unwrap().iter().take(3);
    let shares: Vec<_> = shares
        .map(|file| format!("--share={}", first.path(file.as_str().unwrap()).display()))
        .collect();
    let elsewhere = tempfile::tempdir().unwrap();
    let mut rehearse = conclave(elsewhere.path());
    rehearse.args(["backup", "rehearse", "--from", to]).args(&shares);
    rehearse.arg("--run").arg(program).args(["variable", "get", "token"]);
    assert_eq!(fixture::run(rehearse).await.assert_success().trim_end(), "changed");

    let restore = ["restore", "--from", to, "--rehearsal", &shares[0], &shares[1], &shares[2]];
    assert!(set_up(&new, &restore).await["inherited_settings"]["backup.to"].is_string());
    let _new = new.start();
    assert_eq!(log_in(&new, &created).await.secret("token").await, "changed");
    for path in ["/health", "/health/ready"] {
        let response = new.client(&new.path("data/tls/root.pem")).get(path).send().await;
        assert!(response.headers.contains_key("x-conclave-rehearsal"), "{path}");
    }
}

#[tokio::test]
async fn store_is_refused_without_shares_and_a_file_overrides_the_stored_proxies() {
    let machine = Machine::new(LOOPBACK_NAMES);
    run(&machine, &["cluster", "init"]).await;
    let _server = machine.start();
    machine.wait_until_ready().await;
    machine.cli(&["config", "set", "backup.to", "/var/backups/conclave"]).await.assert_exit_code(7);
    machine
        .cli(&["config", "set", "backup.keep", "3", "backup.keep_days"])
        .await
        .assert_exit_code(2);
    machine.cli(&["cluster", "init", "--host=n1.example.com"]).await.assert_exit_code(3);

    run(&machine, &["config", "set", "api.trusted_proxies", "10.0.0.7"]).await;
    let show = async || run(&machine, &["config", "show", "api.trusted_proxies"]).await;
    assert_eq!(show().await["settings"][0]["source"], "stored");
    let text = fs::read_to_string(machine.path("conclave.toml")).unwrap();
    fs::write(machine.path("conclave.toml"), text.replace("[api]", "[api]\ntrusted_proxies = []"))
        .unwrap();
    run(&machine, &["config", "reload"]).await;
    let shown = show().await;
    assert_eq!([&shown["settings"][0]["source"], &shown["settings"][0]["value"]], ["file", "[]"]);
    assert_eq!(shown["ignored"], serde_json::json!([]));
}
