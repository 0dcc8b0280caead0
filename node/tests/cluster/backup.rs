//! Tests of restoring a backup on a new machine after the whole cluster is lost.

use reqwest::{Method, StatusCode};

use crate::fixture::{DevCluster, LOOPBACK_NAMES, Machine};

const POLICY: &str = "
- !host shop
- !variable shop/token
- !permit {role: !host shop, privileges: [read, execute], resource: !variable shop/token}
";
const SECRET: &str = "shop/token";
/// The exit code for an invalid configuration or file.
const EXIT_CONFIGURATION: i32 = 3;

#[tokio::test]
async fn restored_cluster_accepts_old_api_keys_and_serves_the_secrets_of_the_backup() {
    let cluster = DevCluster::start().await;
    let old_node = cluster.leader().await;
    let admin = cluster.admin().await;
    let keys = admin.load_policy(POLICY).await;
    admin.set_secret(SECRET, "in the backup").await;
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

    let admin = restored.login("admin", cluster.admin_key()).await;
    admin.set_secret(SECRET, "after the restore").await;
    assert_eq!(shop.secret(SECRET).await, "after the restore");
}
