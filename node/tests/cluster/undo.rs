//! Tests of `conclave undo` together with the jobs that maintain the trash.

use std::fs;

use conclave_common::exit::Exit;
use reqwest::StatusCode;

use crate::fixture::{DevCluster, Node, wait_until};

/// Deletes the secret, and returns the index in the undo command that is printed.
async fn delete(cluster: &DevCluster) -> String {
    let deleted = cluster.admin_cli(&["variable", "delete", "kept"]).await;
    deleted.assert_success();
    let (_, rest) = deleted.stderr.split_once("conclave undo ").unwrap();
    rest.lines().next().unwrap().to_owned()
}

/// Rotates the data key, and returns the number of ciphertexts that the cluster stores.
async fn rotate(node: &Node, generation: u32) -> u64 {
    node.operator_cli(&["keys", "rotate"]).await.assert_success();
    // `keys status` has the count of the last pass only, which finds nothing left to do.
    let first_pass = || {
        let log = fs::read_to_string(node.path("server.log")).unwrap();
        let (_, rest) = log.split_once(&format!("keys.reseal generation={generation} "))?;
        rest.split_once("resealed=")?.1.split_once('\n')?.0.parse::<u64>().ok()
    };
    wait_until("all values are resealed", async || first_pass().is_some()).await;
    first_pass().unwrap()
}

#[tokio::test]
async fn trash_is_resealed_by_a_key_rotation_and_emptied_when_undo_is_disabled() {
    let cluster = DevCluster::start().await;
    let (node, admin) = (cluster.leader().await, cluster.admin().await);
    // The mesh CA has ciphertexts too, so it must exist before the first count.
    node.client().get("/v1/connect/ca/roots").wait_for_status(StatusCode::OK).await;
    admin.load_policy("- !variable kept").await;
    admin.set_secret("kept", "value").await;
    let entry = delete(&cluster).await;
    cluster
        .admin_cli(&["variable", "delete", "kept"])
        .await
        .assert_exit_code(Exit::NotFound as i32);
    let list = cluster.admin_cli(&["undo"]).await;
    let output = list.assert_success();
    let newest = output.lines().nth(1).unwrap();
    assert!(newest.starts_with(&entry) && newest.contains("Deleted secret kept"), "{newest}");

    let with_trash = rotate(node, 2).await;
    cluster.back_up().await;
    node.operator_cli(&["backup", "verify", "--deep", &cluster.backup_path()])
        .await
        .assert_success();
    cluster.admin_cli(&["undo", &entry, "--dry-run"]).await.assert_success();
    cluster.admin_cli(&["undo", &entry]).await.assert_success();
    assert_eq!(admin.secret("kept").await, "value");
    cluster.admin_cli(&["undo", &entry]).await.assert_exit_code(Exit::Refused as i32);

    let entry = delete(&cluster).await;
    let config = node.path("conclave.toml");
    fs::write(&config, fs::read_to_string(&config).unwrap() + "\n[history]\nundo_days = 0\n")
        .unwrap();
    node.operator_cli(&["config", "reload"]).await.assert_success();
    wait_until("the deletion is final", async || {
        cluster.admin_cli(&["undo", &entry, "--dry-run"]).await.stderr.contains("410 Gone")
    })
    .await;
    assert_eq!(rotate(node, 3).await, with_trash - 1);
}
