//! Tests of restoring a backup on a new machine after the whole cluster is lost.

use reqwest::{Method, StatusCode};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::fixture::{ACCOUNT, DevCluster, LOOPBACK_NAMES, Machine, conclave, run, wait_until};

const POLICY: &str = "
- !host shop
- !variable shop/token
- !permit {role: !host shop, privileges: [read, execute], resource: !variable shop/token}
";
const SECRET: &str = "shop/token";
const SECRET_ID: &str = "the-secret-id-of-the-shop";
/// The exit code for an invalid configuration or file.
const EXIT_CONFIGURATION: i32 = 3;

#[tokio::test]
async fn restored_cluster_accepts_old_api_keys_and_serves_the_secrets_of_the_backup() {
    let cluster = DevCluster::start().await;
    let old_node = cluster.leader().await;
    let admin = cluster.admin().await;
    let keys = admin.load_policy(POLICY).await;
    admin.set_secret(SECRET, "in the backup").await;
    let registration = admin.post(&format!("/secret-ids/{ACCOUNT}/host/shop"));
    registration.json(&json!({"secret_ids": [SECRET_ID]})).wait_for_status(StatusCode::OK).await;
    cluster.back_up().await;
    let backup = cluster.backup_path();
    old_node.operator_cli(&["backup", "verify", &backup]).await.assert_success();
    admin.set_secret(SECRET, "after the backup").await;
    let later_keys = admin.load_policy("- !host later").await;
    old_node.kill().await;

    let machine = Machine::new(LOOPBACK_NAMES);
    machine.cli(&["restore", &backup]).await.assert_exit_code(EXIT_CONFIGURATION);
    machine.restore(&cluster).await.assert_success();
    let _server = machine.start();

    // Clients keep the root certificate of the old cluster.
    let restored = machine.client(&cluster.path("root.pem"));
    let shop = restored.login("host/shop", &keys["host/shop"]).await;
    assert_eq!(shop.secret(SECRET).await, "in the backup");
    let write = shop.secret_request(Method::POST, SECRET).body("refused").send().await;
    write.assert_status(StatusCode::FORBIDDEN);
    let later = restored.authenticate("host/later", &later_keys["host/later"]).send().await;
    later.assert_status(StatusCode::UNAUTHORIZED);
    let login = restored.post("/v1/auth/approle/login").header("x-vault-namespace", ACCOUNT);
    let login = login.json(&json!({"role_id": "host/shop", "secret_id": SECRET_ID}));
    login.send().await.assert_status(StatusCode::OK);

    let admin = restored.login("admin", cluster.admin_key()).await;
    admin.set_secret(SECRET, "after the restore").await;
    assert_eq!(shop.secret(SECRET).await, "after the restore");
}

#[tokio::test]
async fn rehearsal_tests_a_backup_beside_the_running_node_and_always_cleans_up() {
    let cluster = DevCluster::start().await;
    let (node, admin) = (cluster.leader().await, cluster.admin().await);
    admin.load_policy(POLICY).await;
    admin.set_secret(SECRET, "in the backup").await;
    cluster.back_up().await;
    let scratch = tempfile::tempdir().unwrap();
    let is_clean = || std::fs::read_dir(scratch.path()).unwrap().next().is_none();
    let rehearse = |file: &str, max_age: &str| {
        let mut command = conclave(scratch.path());
        command.args(["backup", "rehearse", file, "--max-age", max_age, "--output", "json"]);
        command.arg("--config").arg(node.path("conclave.toml")).env("TMPDIR", scratch.path());
        command
    };
    let backup = cluster.backup_path();

    let output = run(rehearse(&backup, "1h")).await;
    let report: Value = serde_json::from_str(output.assert_success()).unwrap();
    assert!(report["passed"] == true && report["logins"] == 1, "{report}");
    assert!(report["values"].as_u64() > Some(2) && report["audit"]["last"].as_u64() > Some(0));
    assert!(is_clean());

    let (mut bytes, damaged) = (std::fs::read(&backup).unwrap(), cluster.path("damaged.backup"));
    let position = bytes.len() - 100;
    bytes[position] ^= 1;
    std::fs::write(&damaged, bytes).unwrap();
    run(rehearse(damaged.to_str().unwrap(), "1h")).await.assert_exit_code(1);
    assert!(is_clean());

    let mut process = tokio::process::Command::from(rehearse(&backup, "1h")).spawn().unwrap();
    wait_until("the restore has begun", async || {
        let mut directories = std::fs::read_dir(scratch.path()).unwrap();
        directories.any(|directory| directory.unwrap().path().join("data").exists())
    })
    .await;
    let pid = Pid::from_raw(process.id().unwrap().try_into().unwrap()).unwrap();
    kill_process(pid, Signal::TERM).unwrap();
    assert_eq!(process.wait().await.unwrap().code(), Some(1));
    assert!(is_clean());

    let output = run(rehearse(&backup, "0s")).await;
    output.assert_exit_code(1);
    let report = serde_json::Deserializer::from_str(&output.stdout).into_iter::<Value>().next();
    assert_eq!(report.unwrap().unwrap()["passed"], false);
    assert_eq!(admin.secret(SECRET).await, "in the backup");
}
