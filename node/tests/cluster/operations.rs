//! Tests that are generated from the table of operations, and of an operator who has only a login.

use conclave_common::exit::Exit;
use conclave_operations::{Privilege, TABLE};
use reqwest::{Method, StatusCode};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use crate::fixture::{
    DevCluster, LOOPBACK_NAMES, Machine, Node, Output, run, wait_for, wait_until,
};

const RELEASED_REQUESTS: &str = include_str!("../../../api/operations/tests/socket-0.1.0.jsonl");
/// For the operations that have required fields, and no suitable request in the file above.
const REQUESTS: &str = r#"{"ask":"drain"}
{"ask":"confirm-time","date":"2001-01-01","after_downtime":false}
{"ask":"resend-audit","from":1}
{"ask":"add-edge","host":"branch","names":["branch.example.com"]}
{"ask":"revoke-edge","host":"branch"}
{"ask":"remove-edge","host":"branch"}
{"ask":"issue-balancer-certificate","group":"readers","days":90}
{"ask":"prepare-authority","chain_pem":""}
{"ask":"unseal-with-share","share":""}
{"ask":"replace-recovery-shares","set":"","authentication_key":""}
{"ask":"change-settings","set":{"vault.token_ttl":"60"}}"#;
const POLICY: &str = "- !webservice conjur/audit\n- !webservice conjur/cluster\n- !webservice conjur/seed-generation\n";

async fn records(machine: &Machine, operation: &str) -> Vec<Value> {
    let found = machine.cli(&["audit", "query", "--operation", operation, "--output=json"]).await;
    let lines = found.assert_success().lines();
    lines.map(|line| serde_json::from_str::<Value>(line).unwrap()["record"].take()).collect()
}

#[tokio::test]
async fn every_changing_operation_is_audited_with_its_caller() {
    let machine = Machine::new(LOOPBACK_NAMES);
    machine.cli(&["cluster", "init", "--account", "acme"]).await.assert_success();
    let _server = machine.start();
    machine.wait_until_ready().await;
    let uid = rustix::process::getuid().as_raw().to_string();
    for entry in TABLE {
        let (name, Some(operation)) = (entry.spec.name, entry.audit_operation) else { continue };
        let count = async || {
            records(&machine, operation)
                .await
                .iter()
                .filter(|record| record["subject"]["uid"] == *uid)
                .count()
        };
        let mut requests = REQUESTS.lines().chain(RELEASED_REQUESTS.lines());
        let request =
            requests.find(|line| serde_json::from_str::<Value>(line).unwrap()["ask"] == name);
        let request = request.map_or_else(|| format!(r#"{{"ask":"{name}"}}"#), str::to_owned);
        let before = count().await;
        let mut socket =
            BufReader::new(UnixStream::connect(machine.path("data/admin.sock")).await.unwrap());
        socket.write_all(format!("{request}\n").as_bytes()).await.unwrap();
        let mut response = String::new();
        socket.read_line(&mut response).await.unwrap();
        wait_until(&format!("{name} is audited after {response}"), async || count().await > before)
            .await;
    }
}

async fn remote(cluster: &DevCluster, via: &Node, line: &str) -> Output {
    run(cluster.admin_command(via.client(), &line.split(' ').collect::<Vec<_>>())).await
}

/// Repeats the command, because a node of an overloaded machine can be unhealthy for a while.
async fn succeed(cluster: &DevCluster, via: &Node, line: &str) -> Value {
    wait_for(line, async || {
        let output = remote(cluster, via, &format!("{line} --output=json")).await;
        serde_json::from_str(&output.stdout).map_err(|_| output.stderr)
    })
    .await
}

#[tokio::test]
async fn operator_works_over_https_only_after_the_opt_in() {
    let cluster = DevCluster::builder().sites(2).voters(2).followers(1).start().await;
    let (admin, (a, b)) = (cluster.admin().await, cluster.sites());
    admin.load_policy(POLICY).await;
    for route in TABLE
        .iter()
        .filter_map(|entry| entry.spec.route)
        .filter(|route| route.privilege != Privilege::Read)
    {
        let response = admin.request(Method::POST, &format!("{}?node=a1", route.path)).send().await;
        response.assert_status(StatusCode::FORBIDDEN);
        assert!(response.text().contains("api.operator_accounts"), "{route:?}");
    }
    remote(&cluster, &a[0], "site switch b").await.assert_exit_code(Exit::Forbidden as i32);
    succeed(&cluster, &a[0], "config show").await;

    for node in cluster.voters() {
        node.reload_with("[api]\n", "operator_accounts = ['dev']").await;
    }
    drain_each_voter(&cluster).await;
    succeed(&cluster, &b[0], "config set audit.retention_days 400 --yes").await;
    remote(&cluster, &a[0], "config set api.seed_accounts dev")
        .await
        .assert_exit_code(Exit::Refused as i32);
    assert_eq!(succeed(&cluster, &a[0], "site switch b").await["active"], "b");
    replace_the_follower(&cluster).await;
    succeed(&cluster, &b[0], "cluster cert renew root").await;
    for line in [
        "cluster seed --role voter --name x --site a --out x.seed",
        "keys rotate-all --yes",
        "account reset-admin dev",
    ] {
        remote(&cluster, &b[0], line).await.assert_exit_code(Exit::Configuration as i32);
    }
    for operation in
        ["drain", "undrain", "change-settings", "switch-site", "remove-member", "renew-certificate"]
    {
        let query = format!("audit query --user admin --result success --operation {operation}");
        wait_until(&query, async || {
            !remote(&cluster, &b[0], &query).await.assert_success().is_empty()
        })
        .await;
    }
}

async fn drain_each_voter(cluster: &DevCluster) {
    let (a, b) = cluster.sites();
    remote(cluster, &b[0], "cluster drain").await.assert_exit_code(Exit::Usage as i32);
    for node in a {
        succeed(cluster, &b[0], &format!("cluster drain --node {}", node.name())).await;
        assert!(!node.client().get("/health").send_once().await.unwrap().status.is_success());
        succeed(cluster, &b[0], &format!("cluster drain --undo --node {}", node.name())).await;
        node.client().get("/health").wait_for_status(StatusCode::OK).await;
    }
}

async fn replace_the_follower(cluster: &DevCluster) {
    let (via, new) = (&cluster.sites().1[0], Machine::new(LOOPBACK_NAMES));
    via.operator_cli(&["config", "set", "api.seed_accounts", "dev"]).await.assert_success();
    let (old, seed) = (cluster.follower().name(), new.path("seed"));
    let line = format!(
        "cluster seed --role follower --replace {old} --name {} --out {}",
        new.name(),
        seed.display()
    );
    remote(cluster, via, &line).await.assert_success();
    // Records reach the trail in order, so a refused check would precede the seed.
    let seeds = wait_for("the seed is in the audit trail", async || {
        let output = via.operator_cli(&["audit", "query", "--operation", "issue"]).await;
        if output.assert_success().contains("created a seed for the follower") {
            Ok(output.stdout)
        } else {
            Err(output.stdout)
        }
    })
    .await;
    assert!(!seeds.contains("tried to create a seed"), "{seeds}");
    new.cli(&["cluster", "join", "--seed", "seed"]).await.assert_success();
    let _server = new.start();
    new.wait_until_ready().await;
    let members = succeed(cluster, via, "cluster members").await.to_string();
    assert!(members.contains(&new.name()) && !members.contains(&format!("\"{old}\"")), "{members}");
}

#[tokio::test]
async fn mistakes_with_drain_and_remove_do_not_stop_the_cluster() {
    let cluster = DevCluster::builder().voters(3).start().await;
    let (leader, admin) = (cluster.leader().await, cluster.admin().await);
    let others: Vec<_> = cluster.voters().filter(|node| node.name() != leader.name()).collect();
    for node in &others {
        node.operator_cli(&["cluster", "drain"]).await.assert_success();
    }
    let term = async || {
        let status = leader.operator_cli(&["cluster", "status", "--output=json"]).await;
        serde_json::from_str::<Value>(status.assert_success()).unwrap()["term"].as_u64().unwrap()
    };
    let before = term().await;
    // It waits in vain for a successor, unless a report was too old to show the drain.
    drop(leader.operator_cli(&["cluster", "drain"]).await);
    admin.set_secret("app/db/password", "drained").await;
    assert!(term().await < before + 8);
    for node in cluster.voters() {
        node.operator_cli(&["cluster", "drain", "--undo"]).await.assert_success();
    }

    others[0].kill().await;
    for node in [leader, others[1]] {
        node.operator_cli(&["cluster", "remove", node.name()])
            .await
            .assert_exit_code(Exit::Refused as i32);
    }
    let replace = [
        "cluster",
        "seed",
        "--role=voter",
        "--out=seed",
        "--name",
        leader.name(),
        "--replace",
        others[0].name(),
    ];
    leader.operator_cli(&replace).await.assert_exit_code(Exit::Refused as i32);
    leader.operator_cli(&["cluster", "remove", others[0].name()]).await.assert_success();
    admin.set_secret("app/db/password", "removed").await;
}
