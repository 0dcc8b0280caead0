//! Tests of `conclave access --at` and `conclave policy diff`.

use conclave_common::exit::Exit;
use serde_json::Value;

use crate::fixture::DevCluster;

#[tokio::test]
async fn access_and_diff_show_a_deleted_variable() {
    let cluster = DevCluster::start().await;
    let admin = cluster.admin().await;
    let run = async |line: &str| cluster.admin_cli(&line.split(' ').collect::<Vec<_>>()).await;
    let json = async |line: &str| {
        serde_json::from_str::<Value>(run(&format!("{line} --output json")).await.assert_success())
            .unwrap()
    };
    admin.load_policy("- !variable db\n- !webservice conjur/audit").await;
    let (then, roles) = (json("diff --from 0s").await["to"].take(), json("access db").await);
    admin.set_secret("db", "value").await;
    run("variable delete db").await.assert_success();

    assert_eq!(json(&format!("access db --at {then}")).await, roles);
    assert!(run("access db --at 0s").await.stderr.contains("did not exist"));
    let diff = run(&format!("diff --from {then}")).await;
    let words = diff.assert_success().split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains("removed resource variable:db owner user:admin"), "{words}");
    assert!(words.ends_with("variable:db 1 1"), "{words}");
    run("access db --at 7d").await.assert_exit_code(Exit::Refused as i32);
    run("diff --from yesterday").await.assert_exit_code(Exit::Usage as i32);
}
