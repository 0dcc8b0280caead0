//! A site returns after a promotion, with changes and keys that the new timeline lacks.

use std::fs;
use std::path::{Path, PathBuf};

use conclave_common::exit::Exit;
use conclave_operations::AwaitPromotion;
use conclave_server::admin::client::send;
use reqwest::{Method, StatusCode};
use serde_json::Value;

use crate::fixture::{ACCOUNT, Client, Daemon, LOOPBACK_NAMES, Machine, wait_for, wait_until};

const POLICY: &str = "[!host shop, !variable token, !variable retried, !variable marker]";
const LOST_VALUE: &str = "only at site a";
const LOST_READS: usize = 50;
const EXIT_NOT_FOUND: i32 = 6;
const EXIT_UNAVAILABLE: i32 = 8;

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn read(machine: &Machine, name: &str) -> String {
    fs::read_to_string(machine.path(name)).unwrap_or_default()
}

fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|found| found == extension)).collect()
}

fn client(machine: &Machine) -> Client {
    machine.client(&machine.path("data/tls/root.pem"))
}

/// Repeats a command until it prints its result.
async fn json(machine: &Machine, arguments: &[&str]) -> Value {
    wait_for(&arguments.join(" "), async || {
        let output = machine.cli(&[arguments, &["--output=json"]].concat()).await;
        serde_json::from_str(&output.stdout).map_err(|_| output.stderr)
    })
    .await
}

async fn start(machine: &Machine) -> Daemon {
    let server = machine.start();
    client(machine).get("/health/ready").wait_for_status(StatusCode::OK).await;
    server
}

async fn join(leader: &Machine, new: &Machine, options: &[&str]) -> Daemon {
    let (name, seed) = (new.name(), new.path("seed"));
    let create = ["cluster", "seed", "--name", &name, "--out", text(&seed)];
    leader.cli(&[&create[..], options].concat()).await.assert_success();
    new.cli(&["cluster", "join", "--seed", text(&seed)]).await.assert_success();
    start(new).await
}

async fn write_idempotently(admin: &Client) {
    let request = admin.secret_request(Method::POST, "retried").header("idempotency-key", "one");
    request.body("twice").send().await.assert_status(StatusCode::CREATED);
}

async fn wait_for_audit_output(machine: &Machine, record: &str) {
    wait_until(record, async || read(machine, "audit.log").contains(record)).await;
}

async fn restored_token(arguments: &[&str], key: &Path, api_key: &str) -> String {
    let machine = Machine::new(LOOPBACK_NAMES);
    let restore = ["restore", "--backup-key-file", text(key)];
    machine.cli(&[&restore[..], arguments].concat()).await.assert_success();
    let _server = start(&machine).await;
    client(&machine).login("admin", api_key).await.secret("token").await
}

#[tokio::test]
async fn returning_site_reports_its_lost_changes_and_adopts_the_keys_and_audit_chain_of_the_new_timeline()
 {
    let with = |section: &str| Machine::new(&format!("{LOOPBACK_NAMES}\n{section}"));
    let (a, newcomer) = (with(""), with(""));
    let follower = with("[[audit.output]]\nto = 'file'\npath = 'audit.log'");
    let store = tempfile::tempdir().unwrap();
    let (store, store_key) = (store.path(), a.path("master.key"));
    let b = with(&format!("[backup]\nto = '{}'\nkey_file = '{}'", text(store), text(&store_key)));
    let cluster_id = json(&a, &["cluster", "init"]).await["cluster_id"].take();
    let server_a = start(&a).await;
    a.cli(&["site", "lost"]).await.assert_exit_code(EXIT_NOT_FOUND);
    json(&a, &["site", "name", "a"]).await;
    let account = json(&a, &["account", "create", ACCOUNT]).await;
    let api_key = account["api_key"].as_str().unwrap();
    let login = async |machine: &Machine| client(machine).login("admin", api_key).await;
    let admin = login(&a).await;
    let keys = admin.load_policy(POLICY).await;
    let _follower = join(&a, &follower, &["--role=follower"]).await;
    let server_b = join(&a, &b, &["--role=voter", "--site=b"]).await;
    admin.set_secret("token", "at both sites").await;
    login(&b).await.wait_for_secret("token", "at both sites").await;
    b.cli(&["backup", "create", "--store"]).await.assert_success();

    // Only site a and the follower get these changes. The follower keeps running throughout.
    drop(server_b);
    write_idempotently(&admin).await;
    json(&a, &["keys", "rotate-root"]).await;
    admin.set_secret("token", LOST_VALUE).await;
    admin.put("/authn/dev/api_key?role=host:shop").send().await.assert_status(StatusCode::OK);
    json(&a, &["cluster", "cert", "renew"]).await;
    let reader = login(&follower).await;
    for _ in 0..LOST_READS {
        reader.wait_for_secret("token", LOST_VALUE).await;
    }
    reader.secret("retried").await;
    wait_for_audit_output(&follower, "variable:retried").await;
    drop(server_a);
    for spool in files(&a.path("data/audit"), "jsonl") {
        fs::remove_file(spool).unwrap();
    }

    // The new timeline reuses the generations of the lost data key and certificate.
    let _server_b = b.start();
    let promotion = json(&b, &["site", "promote", "--confirm", cluster_id.as_str().unwrap()]).await;
    // A concurrent command that has won an earlier election asks for a lower number.
    let rival = AwaitPromotion { timeline: Some(promotion["timeline"].as_u64().unwrap() - 1) };
    assert_eq!(send(&b.path("data"), &rival).await.unwrap_err().exit, Exit::Refused);
    let promoted = login(&b).await;
    let old_cursor = format!("/events?after={:.8}.1", cluster_id.as_str().unwrap());
    let gone = promoted.get(&old_cursor).send().await;
    assert_eq!(
        gone.assert_status(StatusCode::GONE).json()["common_index"],
        promotion["kept_index"]
    );
    write_idempotently(&promoted).await;
    json(&b, &["keys", "rotate-root"]).await;
    json(&b, &["cluster", "cert", "renew"]).await;
    promoted.set_secret("token", "only at site b").await;
    reader.wait_for_secret("token", "only at site b").await;
    client(&follower).login("host/shop", &keys["host/shop"]).await;
    wait_for_audit_output(&follower, "save-lost-changes").await;
    let output = read(&follower, "audit.log");
    let reads = output.lines().filter(|line| line.contains("variable:token")).count();
    assert!(reads >= 2 * LOST_READS, "each read is in both chains: {output}");

    // A member that cannot save its files stays fenced, and is reported as missing.
    fs::write(a.path("data/lost"), "").unwrap();
    let server_a = a.start();
    wait_until("saving fails", async || read(&a, "server.log").contains("cannot write")).await;
    let partial = b.cli(&["site", "lost"]).await;
    partial.assert_exit_code(EXIT_UNAVAILABLE);
    assert!(partial.stderr.contains(&a.name()), "{}", partial.stderr);
    drop(server_a);
    fs::remove_file(a.path("data/lost")).unwrap();
    let _server_a = start(&a).await;
    admin.wait_for_secret("token", "only at site b").await;
    let certificate = |machine| read(machine, "data/tls/cluster.pem");
    wait_until("both sites have one certificate", async || certificate(&a) == certificate(&b))
        .await;

    let report = wait_for("all members report", async || {
        let report = json(&follower, &["site", "lost"]).await;
        if report["missing"][0].is_null() { Ok(report) } else { Err(report) }
    })
    .await;
    assert_eq!(report["saved_by"], serde_json::json!([a.name(), follower.name()]));
    let changes = report["changes"].as_array().unwrap();
    assert!(changes.iter().all(|change| change["is_committed"] == true), "{report:#}");
    let events = changes.iter().map(|change| change["events"][0]["event"].as_str().unwrap());
    let events: Vec<_> = events.filter(|event| !event.starts_with("certificate")).collect();
    assert_eq!(
        events,
        ["root-key-rotated", "api-key-rotated", "secret-version-added"],
        "{report:#}"
    );
    let list = fs::read_to_string(&files(&a.path("data/lost"), "json")[0]).unwrap();
    assert!(list.contains("variable:token") && !list.contains(LOST_VALUE), "{list}");

    let lost_value_is_restored = async {
        let backup = files(&a.path("data/lost"), "backup").remove(0);
        assert_eq!(
            restored_token(&[text(&backup)], &a.path("master.key"), api_key).await,
            LOST_VALUE
        );
    };
    let new_timeline_is_restored = async {
        b.cli(&["backup", "create", "--store"]).await.assert_success();
        assert_eq!(
            restored_token(&["--from", text(store)], &store_key, api_key).await,
            "only at site b"
        );
    };
    let cluster_continues = async {
        let _newcomer = join(&b, &newcomer, &["--role=follower"]).await;
        json(&b, &["site", "switch", "a"]).await;
        admin.set_secret("marker", "after the switch").await;
        login(&newcomer).await.wait_for_secret("marker", "after the switch").await;
        wait_until("the chain records the gap", async || {
            json(&b, &["audit", "verify"]).await["chain"]["gaps"] == 1
        })
        .await;
        a.cli(&["audit", "verify"]).await.assert_success();
    };
    tokio::join!(lost_value_is_restored, new_timeline_is_restored, cluster_continues);
}
