//! Tests of restoring a backup on a new machine after the whole cluster is lost.

use std::fs;
use std::net::{TcpListener, UdpSocket};
use std::path::Path;

use reqwest::{Method, StatusCode};

use crate::fixture::{Client, Daemon, DevCluster, conclave, run};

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
    let backup = cluster.path("cluster.backup");
    let backup = backup.to_str().unwrap();
    old_node.operator_cli(&["backup", "create", "--out", backup]).await.assert_success();
    old_node.operator_cli(&["backup", "verify", backup]).await.assert_success();
    admin.set_secret(SECRET, "after the backup").await;
    let later_keys = admin.load_policy("- !host later").await;
    old_node.kill().await;

    let machine = tempfile::tempdir().unwrap();
    let url = write_config(machine.path());
    let command = |arguments: &[&str]| {
        let mut command = conclave(machine.path());
        command.args(arguments).args(["--config", "conclave.toml"]);
        command
    };
    run(command(&["restore", backup])).await.assert_exit_code(EXIT_CONFIGURATION);
    let old_key = old_node.path("master.key");
    let restore = command(&["restore", backup, "--backup-key-file", old_key.to_str().unwrap()]);
    run(restore).await.assert_success();
    let server = command(&["server", "--end-with-stdin"]);
    let _server = Daemon::spawn(server, machine.path().join("server.log"));

    // Clients keep the root certificate of the old cluster.
    let restored = Client::new(&url, &cluster.path("root.pem"));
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

/// Writes the configuration of a new node with free ports, and returns the node's URL.
fn write_config(dir: &Path) -> String {
    let api = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let peer = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let config = format!(
        r#"
        [node]
        name = "restored"
        data = "data"
        master_key_file = "master.key"
        disk_reserve_mb = 64
        [peer]
        listen = "{peer}"
        [api]
        listen = "{api}"
        [tls]
        names = ["localhost", "127.0.0.1"]
        "#
    );
    fs::write(dir.join("conclave.toml"), config).unwrap();
    format!("https://{api}")
}
