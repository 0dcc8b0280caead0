//! Tests of replacing the keys that members share. The drill `theft` also uses the old keys against the cluster.

use conclave_common::exit::Exit;
use reqwest::{Method, StatusCode};
use serde_json::Value;

use crate::fixture::{DevCluster, LOOPBACK_NAMES, Machine, Node, wait_until};

const SECRET: &str = "rotated";

async fn json(node: &Node, command: &str) -> Value {
    let arguments: Vec<_> = command.split(' ').chain(["--output", "json"]).collect();
    serde_json::from_str(node.operator_cli(&arguments).await.assert_success()).unwrap()
}

async fn store_secret(cluster: &DevCluster) {
    let admin = cluster.admin().await;
    admin.load_policy(&format!("- !variable {SECRET}")).await;
    admin.set_secret(SECRET, "before").await;
}

async fn assert_serves(machine: &Machine, cluster: &DevCluster, value: &str) {
    let _server = machine.start();
    let client = machine.client(&cluster.path("root.pem"));
    client.get("/health/ready").wait_for_status(StatusCode::OK).await;
    client.login("admin", cluster.admin_key()).await.wait_for_secret(SECRET, value).await;
}

#[tokio::test]
async fn members_refuse_cached_tokens_and_receive_keys_that_were_replaced_while_they_were_down() {
    let cluster = DevCluster::builder().followers(1).start().await;
    let (voter, follower) = (cluster.leader().await, cluster.follower());
    store_secret(&cluster).await;
    let old = cluster.admin().await;
    old.at(follower).wait_for_secret(SECRET, "before").await;

    voter.operator_cli(&["keys", "rotate-tokens", "--account", "typo"]).await.assert_exit_code(6);
    voter.operator_cli(&["keys", "rotate-all", "--remove", "f1"]).await.assert_exit_code(2);
    follower.operator_cli(&["keys", "rotate-root"]).await.assert_exit_code(7);
    assert_eq!(old.secret(SECRET).await, "before");

    json(voter, "keys rotate-tokens").await;
    for node in cluster.nodes() {
        let read = old.at(node).secret_request(Method::GET, SECRET);
        read.wait_for_status(StatusCode::UNAUTHORIZED).await;
    }

    follower.kill().await;
    json(voter, "keys rotate-root").await;
    let started = json(voter, "keys rotate-all --yes --no-wait").await;
    assert!(started["recovery"]["completed_at"].is_null());
    let admin = cluster.admin().await;
    admin.set_secret(SECRET, "after").await;
    follower.restart().await;
    let finished = json(voter, "keys status --wait").await;
    assert_eq!(finished["recovery"]["old_certificates"], serde_json::json!([]));
    for event in ["root-key-rotated", "token-key-rotated", "key-recovery-completed"] {
        let history = voter.operator_cli(&["history", "--event", event]).await;
        assert!(history.assert_success().contains(event));
    }
    assert_eq!(json(follower, "keys status").await["root_key"], finished["root_key"]);
    admin.at(follower).wait_for_secret(SECRET, "after").await;

    assert_eq!(json(follower, "keys exposed --kind issuer").await["total"], 0);
    voter.kill().await;
    follower
        .operator_cli(&["keys", "exposed", "--kind", "issuer"])
        .await
        .assert_exit_code(Exit::Unavailable as i32);
    assert_eq!(json(follower, "keys exposed --kind admin --account dev").await["total"], 1);
}

#[tokio::test]
async fn seed_service_refuses_until_the_keys_of_admin_and_the_caller_are_rotated() {
    const POLICY: &str = "
- !webservice conjur/seed-generation
- !host old
- !group joiners
- !permit {role: !group joiners, privilege: execute, resource: !webservice conjur/seed-generation}
- !grant {role: !group joiners, member: !host old}
";
    let cluster = DevCluster::start().await;
    let node = cluster.leader().await;
    node.restart_with_api_setting(r#"seed_accounts = ["dev"]"#).await;
    let old = cluster.admin().await.load_policy(POLICY).await;
    let request_seed = async |login: &str, key: &str| {
        let request =
            node.client().login(login, key).await.post("/configuration/dev/seed/follower");
        request.form(&[("follower_hostname", "f9.example.com")]).send().await.status
    };
    assert_eq!(request_seed("host/old", &old["host/old"]).await, StatusCode::OK);

    json(node, "keys rotate-all --yes").await;
    let policy = "- !host new\n- !grant {role: !group joiners, member: !host new}";
    let new = cluster.admin().await.load_policy(policy).await;
    assert_eq!(request_seed("host/new", &new["host/new"]).await, StatusCode::UNPROCESSABLE_ENTITY);

    json(node, "account reset-admin dev").await;
    assert_eq!(request_seed("host/old", &old["host/old"]).await, StatusCode::UNPROCESSABLE_ENTITY);
    assert_eq!(request_seed("host/new", &new["host/new"]).await, StatusCode::OK);
}

#[tokio::test]
async fn backups_joins_and_audit_exports_work_across_a_root_key_rotation() {
    let cluster = DevCluster::start().await;
    let node = cluster.leader().await;
    store_secret(&cluster).await;
    let has_checkpoint = async || json(node, "audit verify").await["chain"]["checkpoints"] != 0;
    wait_until("the first audit key has signed a checkpoint", has_checkpoint).await;
    cluster.back_up().await;
    let old = json(node, "keys status").await;
    let new = json(node, "keys rotate-root").await;
    cluster.admin().await.set_secret(SECRET, "after").await;

    let chain = &json(node, "audit verify").await["chain"];
    assert_eq!(chain["previous_keys"][0]["key"], old["audit_key"]);
    let export =
        cluster.write("export", node.operator_cli(&["audit", "export"]).await.assert_success());
    for (keys, exit_code) in [(&new, 0), (&old, 1)] {
        let key = keys["audit_key"].as_str().unwrap();
        node.operator_cli(&["audit", "verify", "--file", &export, "--key", key])
            .await
            .assert_exit_code(exit_code);
    }

    for value in ["before", "after"] {
        let machine = Machine::new(LOOPBACK_NAMES);
        machine.restore(&cluster).await.assert_success();
        assert_serves(&machine, &cluster, value).await;
        std::fs::remove_file(cluster.backup_path()).unwrap();
        cluster.back_up().await;
    }

    let machine = Machine::new(LOOPBACK_NAMES);
    let (name, seed) = (machine.name(), machine.path("seed"));
    let seed = seed.to_str().unwrap();
    json(
        node,
        &format!("cluster seed --name {name} --role follower --names 127.0.0.1 --out {seed}"),
    )
    .await;
    machine.cli(&["cluster", "join", "--seed", seed]).await.assert_success();
    assert_serves(&machine, &cluster, "after").await;
}
