//! Tests of `conclave-cli`, the client without the server.

use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::fixture::{ACCOUNT, DevCluster, run};

#[tokio::test]
async fn client_logs_in_runs_a_program_and_operates_the_cluster() {
    let program = Path::new(env!("CARGO_BIN_EXE_conclave")).with_file_name("conclave-cli");
    assert!(program.exists(), "run the tests with --workspace, which builds the client");
    let (cluster, home) = (DevCluster::start().await, tempfile::tempdir().unwrap());
    let client = async |arguments: &[&str]| {
        let mut command = Command::new(&program);
        command.args(arguments).env_clear().env("HOME", home.path()).env("PATH", env!("PATH"));
        command.current_dir(home.path()).stdin(Stdio::null());
        run(command).await.assert_success().to_owned()
    };
    let (url, roots) = (cluster.leader().await.client().url(), cluster.path("root.pem"));
    client(&["init", "-u", url, "-a", ACCOUNT, "-c", roots.to_str().unwrap()]).await;
    client(&["login", "admin", "--password-file", &cluster.write("key", cluster.admin_key())])
        .await;
    client(&["secret", "create", "shop/TOKEN", "-v", "value"]).await;
    assert_eq!(
        client(&["run", "--from", "shop", "--", "sh", "-c", "printf %s \"$TOKEN\""]).await,
        "value"
    );
    let members: Value =
        serde_json::from_str(&client(&["--output", "json", "cluster", "members"]).await).unwrap();
    assert_eq!(members[0]["name"], cluster.nodes()[0].name());
    client(&["keys", "status"]).await;
    let export = home.path().join("audit.jsonl").display().to_string();
    cluster
        .leader()
        .await
        .operator_cli(&["audit", "export", "--out", &export])
        .await
        .assert_success();
    client(&["audit", "verify", "--file", &export]).await;
}
