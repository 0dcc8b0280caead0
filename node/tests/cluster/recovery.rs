//! Tests of `cluster recover`: who can fence the old cluster, and what becomes of sites.

mod damaged_data;
mod divergence;

use std::fs;
use std::net::Ipv4Addr;
use std::process::Command;
use std::time::Duration;

use conclave_domain::types::digest::unhex;
use conclave_raft::transport::{is_listening, retire_call};
use conclave_raft::{CallError, Identity, NodeKey, Peer, Tls};
use conclave_server::cluster_ca::CertificateWithKey;
use conclave_server::cluster_ca::tls::peer_material;
use conclave_server::membership::seed;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::fixture::{ACCOUNT, Client, Daemon, LOOPBACK_NAMES, Machine, wait_for, wait_until};

const SECRET: &str = "token";
const DAY_MS: i64 = 86_400_000;
const EXIT_USAGE: i32 = 2;
const EXIT_REFUSED: i32 = 7;

fn client(machine: &Machine) -> Client {
    machine.client(&machine.path("data/tls/root.pem"))
}

fn path(machine: &Machine, name: &str) -> String {
    machine.path(name).to_str().unwrap().to_owned()
}

fn node_json(machine: &Machine) -> Value {
    serde_json::from_slice(&fs::read(machine.path("data/node.json")).unwrap()).unwrap()
}

async fn run(machine: &Machine, arguments: &[&str]) -> Value {
    let output = machine.cli(&[arguments, &["--output=json"]].concat()).await;
    serde_json::from_str(output.assert_success()).unwrap_or_default()
}

async fn start(machine: &Machine) -> Daemon {
    let server = machine.start();
    client(machine).get("/health/ready").wait_for_status(StatusCode::OK).await;
    server
}

/// Starts a cluster with one secret. Also returns the API key of `admin`.
async fn init(machine: &Machine) -> (Daemon, String) {
    let created = run(machine, &["cluster", "init", "--account", ACCOUNT]).await;
    let key = created["account"]["api_key"].as_str().unwrap();
    let server = start(machine).await;
    let admin = client(machine).login("admin", key).await;
    admin.load_policy("- !variable token").await;
    admin.set_secret(SECRET, "old").await;
    (server, key.to_owned())
}

async fn join(voter: &Machine, new: &Machine, options: &[&str]) -> Daemon {
    let (name, seed) = (new.name(), path(new, "seed"));
    run(voter, &[&["cluster", "seed", "--name", &name, "--out", &seed], options].concat()).await;
    run(new, &["cluster", "join", "--seed", &seed]).await;
    start(new).await
}

async fn recover(machine: &Machine) -> Value {
    let node = node_json(machine);
    run(machine, &["cluster", "recover", "--confirm", node["cluster_id"].as_str().unwrap()]).await
}

/// A machine with the disk of a stopped node, at other addresses.
fn copy_of(original: &Machine) -> Machine {
    let copy = Machine::new(LOOPBACK_NAMES);
    let paths = [original.path("data"), original.path("master.key"), copy.path("")];
    assert!(Command::new("cp").arg("-a").args(paths).status().unwrap().success());
    let config = fs::read_to_string(copy.path("conclave.toml")).unwrap();
    fs::write(copy.path("conclave.toml"), config.replace(&copy.name(), &original.name())).unwrap();
    copy
}

/// Pretends that the clock was wrong during the recovery, and perhaps that the machine was rebooted since.
fn shift_recovery(recovered: &Machine, ms: i64, is_rebooted: bool) {
    let file = recovered.path("data/former-cluster.json");
    let mut former: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    former["recovered_at"] = json!(former["recovered_at"].as_i64().unwrap() + ms);
    if is_rebooted {
        former["recovered_in"]["id"] = json!("an earlier boot");
    }
    fs::write(file, former.to_string()).unwrap();
}

/// Waits until a recovered node has recorded this result, and has stopped sending notices.
async fn wait_for_fencing(recovered: &Machine, result: &str) {
    wait_for(result, async || {
        let trail = recovered.cli(&["audit", "query", "--operation", "fence"]).await.stdout;
        trail.contains(result).then_some(()).ok_or(trail)
    })
    .await;
    let former = fs::read(recovered.path("data/former-cluster.json")).ok();
    let has_refused =
        former.map(|json| serde_json::from_slice::<Value>(&json).unwrap()["refusal"].is_string());
    assert_eq!(has_refused, (result != "was fenced").then_some(true));
}

async fn assert_fenced(admin: &Client) {
    let read = admin.secret_request(Method::GET, SECRET).header("x-conclave-consistency", "local");
    let write = admin.secret_request(Method::POST, SECRET).body("refused");
    admin.get("/health/live").wait_for_status(StatusCode::OK).await;
    for request in [read, write] {
        let response = request.send_once().await.unwrap();
        response.assert_status(StatusCode::SERVICE_UNAVAILABLE);
        assert!(response.header("x-conclave-reason").contains("recovery"), "{response:?}");
    }
    let ready = admin.get("/health/ready").send_once().await.unwrap();
    assert!(ready.assert_status(StatusCode::SERVICE_UNAVAILABLE).text().contains("recovery"));
}

/// Sends a notice in the name of a stopped member, with the certificate in a seed.
async fn notice_from_seed_holder(voter: &Machine, member: &Machine) -> Value {
    let file = path(voter, "unused.seed");
    run(voter, &["cluster", "seed", "--name=unused", "--role=voter", "--out", &file]).await;
    let seed = seed::read(file.as_ref()).unwrap();
    let issued = CertificateWithKey {
        certificate_pem: seed.certificate_pem.clone(),
        key_pem: seed.key_pem.clone().into(),
    };
    let tls = Tls::new(peer_material(&seed.cluster_id, &seed.root_pem, &issued).unwrap()).unwrap();
    let (cluster, (key, _)) = (unhex(&seed.cluster_id).unwrap(), NodeKey::generate().unwrap());
    let notice = json!({"node_id": node_json(member)["node_id"], "node_key": key.public_key(), "successor": cluster});
    let identity = Identity { cluster, node_id: 0, key, disk_state: bytes::Bytes::new() };
    let peer = Peer { id: 0, address: seed.peers[0].clone() };
    let notify = async |peer_key| {
        retire_call(&tls, identity.clone(), Ipv4Addr::LOCALHOST.into(), &peer, peer_key, || {
            notice.to_string().into_bytes()
        })
        .await
    };
    let response = wait_for("the voter responds", async || notify(None).await).await;
    let impostor = notify(Some(identity.key.public_key())).await;
    assert!(matches!(impostor, Err(CallError::Refused { .. })), "{impostor:?}");
    serde_json::from_slice(&response).unwrap()
}

#[tokio::test]
async fn old_cluster_is_fenced_only_by_a_member_that_has_left_it() {
    let [voter, removed, survivor] = [(); 3].map(|()| Machine::new(LOOPBACK_NAMES));
    let follower = ["--role=follower", "--names=127.0.0.1"];
    let (server, key) = init(&voter).await;
    drop(join(&voter, &removed, &follower).await);
    run(&voter, &["cluster", "remove", &removed.name()]).await;
    drop(join(&voter, &survivor, &follower).await);
    assert_eq!(
        notice_from_seed_holder(&voter, &survivor).await,
        json!({"rejected": "not_a_member"})
    );
    survivor.cli(&["cluster", "recover"]).await.assert_exit_code(EXIT_REFUSED);
    drop(server);

    let copy = copy_of(&survivor);
    tokio::join!(recover(&removed), recover(&copy));
    // The notices have no time limit.
    shift_recovery(&removed, -400 * DAY_MS, false);
    let originals = tokio::join!(start(&voter), start(&survivor));
    let impostors = [removed.start(), copy.start()];
    wait_for_fencing(&removed, "not a member").await;
    wait_for_fencing(&copy, "still running").await;
    let old_admin = client(&voter).login("admin", &key).await;
    old_admin.set_secret(SECRET, "still writable").await;
    drop((impostors, originals));

    let recovered = recover(&survivor).await;
    // The old cluster has been back for longer than the recovered one has been running.
    shift_recovery(&survivor, DAY_MS, true);
    let (old, led_at) = (start(&voter).await, Instant::now());
    wait_until("the majority is old enough", async || led_at.elapsed() > Duration::from_secs(2))
        .await;
    let new = survivor.start();
    wait_for_fencing(&survivor, "was fenced").await;
    assert_fenced(&old_admin).await;
    drop((new, old));
    let restarted = voter.start();
    assert_fenced(&old_admin).await;
    let successor = recovered["cluster_id"].as_str().unwrap();
    voter.cli(&["cluster", "unfence", "--confirm", successor]).await.assert_exit_code(EXIT_REFUSED);
    assert_fenced(&old_admin).await;
    drop(restarted);

    assert_eq!(recover(&voter).await["survivor"]["replaced_by"], recovered["cluster_id"]);
    let _server = voter.start();
    assert_eq!(old_admin.secret(SECRET).await, "still writable");
}

#[tokio::test]
async fn recovery_and_restore_drop_the_sites_and_their_lease() {
    let [active, passive, restored] = [(); 3].map(|()| Machine::new(LOOPBACK_NAMES));
    let (server, key) = init(&active).await;
    run(&active, &["site", "name", "a"]).await;
    let standby = join(&active, &passive, &["--role=voter", "--site=b"]).await;
    run(&active, &["site", "lease", "600"]).await;
    let old_admin = client(&active).login("admin", &key).await;
    old_admin.set_secret(SECRET, "with a lease").await;
    client(&passive).login("admin", &key).await.wait_for_secret(SECRET, "with a lease").await;
    let (backup, backup_key) = (path(&active, "backup"), path(&active, "master.key"));
    run(&active, &["backup", "create", "--out", &backup]).await;
    drop((standby, server));

    // The passive voter does not count, so the active one is a majority.
    active.cli(&["cluster", "recover"]).await.assert_exit_code(EXIT_REFUSED);
    assert!(
        passive.cli(&["cluster", "recover"]).await.stderr.contains("conclave cluster site promote")
    );
    let restore = ["restore", &backup, "--backup-key-file", &backup_key];
    tokio::join!(recover(&passive), run(&restored, &restore));
    assert!(!restored.path("data/former-cluster.json").exists());

    let _servers = [&active, &passive, &restored].map(Machine::start);
    for machine in [&passive, &restored] {
        let admin = client(machine).login("admin", &key).await;
        assert_eq!(admin.secret(SECRET).await, "with a lease");
        admin.set_secret(SECRET, "without a lease").await;
        let seed = path(machine, "next.seed");
        run(machine, &["cluster", "seed", "--name=next", "--role=voter", "--out", &seed]).await;
    }
    wait_for_fencing(&passive, "was fenced").await;
    assert_fenced(&old_admin).await;
}

/// A recovered copy of a stopped member. A recovery that was begun does not look for the other members again.
async fn recovered_copy(original: &Machine, cluster_id: &str) -> Machine {
    let copy = copy_of(original);
    fs::write(copy.path("data/recovering"), cluster_id).unwrap();
    recover(&copy).await;
    copy
}

#[tokio::test]
async fn unbroken_majority_refuses_a_fence_and_an_operator_lifts_a_mistaken_one() {
    let voters = [(); 3].map(|()| Machine::new(LOOPBACK_NAMES));
    let follower = Machine::new(LOOPBACK_NAMES);
    let (first, key) = init(&voters[0]).await;
    let (led_at, mut servers) = (Instant::now(), vec![first]);
    for voter in &voters[1..] {
        servers.push(join(&voters[0], voter, &["--role=voter"]).await);
    }
    drop(join(&voters[0], &follower, &["--role=follower", "--names=127.0.0.1"]).await);
    wait_until("all voters vote, and the majority is older than a notice can be", async || {
        let members = run(&voters[0], &["cluster", "members"]).await;
        members.as_array().unwrap().iter().filter(|one| one["votes"] == true).count() == 3
            && led_at.elapsed() > Duration::from_secs(2)
    })
    .await;
    let (refused_id, mistaken_id) = ("1".repeat(32), "2".repeat(32));
    let rebooted_id = "3".repeat(32);
    let (rebooted, refused, mistaken) = tokio::join!(
        recovered_copy(&follower, &rebooted_id),
        recovered_copy(&follower, &refused_id),
        recovered_copy(&follower, &mistaken_id)
    );

    for voter in &voters {
        run(voter, &["cluster", "drain"]).await;
        drop(servers.remove(0));
        servers.push(start(voter).await);
    }
    shift_recovery(&refused, -DAY_MS, false);
    shift_recovery(&rebooted, -DAY_MS, true);
    let copy = rebooted.start();
    wait_for_fencing(&rebooted, "has had a majority").await;
    drop(copy);
    let copy = refused.start();
    wait_for_fencing(&refused, "has had a majority").await;
    drop(copy);
    let copy = start(&refused).await;
    wait_until("the recovered cluster reports the refusal after a restart", async || {
        let status = run(&refused, &["cluster", "status"]).await;
        let problems = status["health"]["problems"].as_array().unwrap();
        problems.iter().any(|one| one["code"] == "fencing-failed" && one["severity"] == "critical")
    })
    .await;
    drop(copy);
    let admin = client(&voters[0]).login("admin", &key).await;
    admin.set_secret(SECRET, "still writable").await;
    wait_until("the attempt is reported and audited", async || {
        let status = run(&voters[0], &["cluster", "status"]).await;
        let trail = voters[0].cli(&["audit", "query", "--operation", "fence"]).await.stdout;
        status["health"]["problems"].to_string().contains("recovery-refused")
            && trail.contains("has had a majority")
    })
    .await;

    let former = fs::read(mistaken.path("data/former-cluster.json")).unwrap();
    let former: Value = serde_json::from_slice(&former).unwrap();
    let peer_address = former["members"][0]["peer_address"].as_str().unwrap();
    assert!(is_listening(peer_address));
    servers.clear();
    assert!(!is_listening(peer_address));
    let (_copy, _servers) = (mistaken.start(), voters.each_ref().map(Machine::start));
    wait_for_fencing_of_all(&voters).await;
    let unfence = ["cluster", "unfence", "--confirm", &mistaken_id];
    voters[0].cli(&unfence).await.assert_exit_code(EXIT_REFUSED);
    let _follower = follower.start();
    let wrong_id = async || voters[0].cli(&["cluster", "unfence", "--confirm", &refused_id]).await;
    wait_until("all members respond", async || wrong_id().await.stderr.contains("--confirm")).await;
    wrong_id().await.assert_exit_code(EXIT_USAGE);
    assert_fenced(&admin).await;
    assert_eq!(run(&voters[0], &unfence).await["unconfirmed"], json!([]));
    for machine in voters.iter().chain([&follower]) {
        client(machine).get("/health/ready").wait_for_status(StatusCode::OK).await;
    }
    assert_eq!(admin.secret(SECRET).await, "still writable");
    admin.set_secret(SECRET, "writable again").await;
}

async fn wait_for_fencing_of_all(machines: &[Machine]) {
    for machine in machines {
        wait_until("the member is fenced", async || {
            machine
                .cli(&["cluster", "status", "--output=json"])
                .await
                .stdout
                .contains("cluster-replaced")
        })
        .await;
    }
}
