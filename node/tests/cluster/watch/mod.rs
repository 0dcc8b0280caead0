//! Tests of the event stream, `conclave watch` and `cert follow` across crashes, expired tokens and restores.

mod stream;

use std::fs;

use futures::StreamExt as _;
use reqwest::{Method, StatusCode};
use serde_json::Value;

use self::stream::{Stream, version};
use crate::fixture::{
    Client, Daemon, DevCluster, LOOPBACK_NAMES, Machine, run, wait_for, wait_until,
};

const SECRET: &str = "token";
const EVENTS: &str = "/events?resource=dev:variable:token";
const POLICY: &str = "
- !host shop
- !variable token
- !permit {role: !host shop, privileges: [read], resource: !variable token}
";
const WATCH: [&str; 6] = ["watch", SECRET, "--output", "json", "--cursor-file", "cursor"];
const EXIT_USAGE: i32 = 2;
const EXIT_UNAUTHENTICATED: i32 = 4;
const EXIT_REFUSED: i32 = 7;

#[tokio::test]
async fn stream_resumes_on_another_member_after_its_node_and_the_leader_are_killed() {
    const WRITES: u64 = 5000;
    let cluster = DevCluster::builder().voters(3).followers(1).start().await;
    let leader = cluster.leader().await;
    let standby = cluster.voters().find(|node| node.name() != leader.name()).unwrap();
    let admin = cluster.admin().await.at(standby);
    admin.load_policy(POLICY).await;
    let events = format!("{EVENTS}&event=secret-version-added");
    let mut stream = Stream::open(admin.at(cluster.follower()).get(&events)).await;

    let writes = futures::stream::iter(0..WRITES).for_each_concurrent(64, async |number| {
        let request = admin.secret_request(Method::POST, SECRET).body(&number.to_string());
        let request = request.header("idempotency-key", &format!("{number:032}"));
        request.wait_for_status(StatusCode::CREATED).await;
    });
    let reads = async {
        let (mut cursor, mut has_resumed) = (String::new(), false);
        for expected in 1..=WRITES {
            if expected == WRITES / 5 {
                tokio::join!(cluster.follower().kill(), leader.kill());
            }
            let mut message = stream.next("change").await;
            if message.is_none() {
                stream = Stream::open(admin.get(&events).header("last-event-id", &cursor)).await;
                (message, has_resumed) = (stream.next("change").await, true);
            }
            let message = message.unwrap();
            assert_eq!(version(&message), expected);
            message["id"].as_str().unwrap().clone_into(&mut cursor);
        }
        assert!(has_resumed);
    };
    tokio::join!(writes, reads);
}

#[tokio::test]
async fn watch_misses_nothing_across_a_restart_an_expired_token_and_a_drain() {
    let cluster = DevCluster::start().await;
    let (node, admin) = (cluster.leader().await, cluster.admin().await);
    let key = &admin.load_policy(POLICY).await["host/shop"];
    let _as_admin = spawn(&cluster, &admin, &WATCH);
    wait_until("the stream is open", async || cluster.path("cursor").exists()).await;
    node.restart_with_api_setting("host_token_ttl_s = 4").await;
    let mut command = cluster.admin_command(&admin, &WATCH[..4]);
    command.args(["--after", read(&cluster, "cursor").trim()]);
    command.env("CONJUR_AUTHN_LOGIN", "host/shop").env("CONJUR_AUTHN_API_KEY", key);
    let mut as_host = Daemon::spawn(command, cluster.path("host.log"));
    admin.set_secret(SECRET, "1").await;
    wait_for_versions(&cluster, "host.log", &[1]).await;

    // This token is newer than the command's, so it expires later.
    let mut stream = Stream::open(node.client().login("host/shop", key).await.get(EVENTS)).await;
    assert_eq!(stream.next("end").await.unwrap()["data"]["reason"], "token-expired");
    admin.set_secret(SECRET, "2").await;

    let mut stream = Stream::open(admin.get(EVENTS)).await;
    // The only voter is drained, although it cannot transfer the leadership.
    node.operator_cli(&["cluster", "drain"]).await.assert_exit_code(EXIT_REFUSED);
    assert_eq!(stream.next("end").await.unwrap()["data"]["reason"], "draining");
    admin.set_secret(SECRET, "3").await;
    node.operator_cli(&["cluster", "drain", "--undo"]).await.assert_success();
    admin.set_secret(SECRET, "4").await;
    for log in ["watch.log", "host.log"] {
        wait_for_versions(&cluster, log, &[1, 2, 3, 4]).await;
    }

    cluster.admin_cli(&["host", "rotate-api-key", "-i", "shop"]).await.assert_success();
    assert_eq!(as_host.exit_code().await, Some(EXIT_UNAUTHENTICATED));
}

#[tokio::test]
async fn message_is_repeated_until_its_command_succeeds_even_after_a_kill() {
    let cluster = DevCluster::start().await;
    let admin = cluster.admin().await;
    admin.load_policy(POLICY).await;
    // The creation of the mesh CA would otherwise appear in the replays.
    cluster.nodes()[0].client().get("/v1/connect/ca/roots").wait_for_status(StatusCode::OK).await;
    let with_exec = |command| [&WATCH[..], &["--exec", command]].concat();
    // Version 2 fails, and its second attempt kills `conclave watch`.
    let failing = "cat >> seen; case $(grep -c . seen) in 1) ;; 2) false ;; *) kill -9 $PPID; esac";
    let mut watch = spawn(&cluster, &admin, &with_exec(failing));
    wait_until("the stream is open", async || cluster.path("cursor").exists()).await;
    for value in ["1", "2", "3"] {
        admin.set_secret(SECRET, value).await;
    }
    assert_eq!(watch.exit_code().await, None);

    let _watch = spawn(&cluster, &admin, &with_exec("cat >> seen"));
    wait_for_versions(&cluster, "seen", &[1, 2, 2, 2, 3]).await;

    let seen = messages(&read(&cluster, "seen"));
    let (after, until) = (seen[0]["id"].as_str().unwrap(), seen[1]["data"]["index"].to_string());
    let replay = async |filter: [&str; 2]| {
        let range = ["watch", "--output", "json", "--after", after, "--until", &until];
        cluster.admin_cli(&[&range[..], &filter].concat()).await
    };
    for filter in
        [["--event", "secret-version-added"], ["--prefix", SECRET], [SECRET, "--exec=true"]]
    {
        assert_eq!(messages(replay(filter).await.assert_success()), seen[1..2]);
    }
    for filter in [["--event", "role-added"], ["--prefix", "tok"]] {
        assert_eq!(replay(filter).await.assert_success(), "");
    }
    replay(["--event", "misspelled"]).await.assert_exit_code(EXIT_REFUSED);
    for range in [&["watch", "--until", "1"][..], &["watch", "--after", after, "--until", "1"]] {
        cluster.admin_cli(range).await.assert_exit_code(EXIT_USAGE);
    }
}

#[tokio::test]
async fn cursor_from_before_a_restore_is_rejected_unless_watch_may_restart() {
    let cluster = DevCluster::start().await;
    let admin = cluster.admin().await;
    admin.load_policy(POLICY).await;
    cluster.back_up().await;
    let mut stream = Stream::open(admin.get(EVENTS)).await;
    admin.set_secret(SECRET, "lost").await;
    let lost = stream.next("change").await.unwrap();
    let cursor = lost["id"].as_str().unwrap();
    cluster.write("cursor", cursor);

    let machine = Machine::new(LOOPBACK_NAMES);
    machine.restore(&cluster).await.assert_success();
    let _server = machine.start();
    let admin = machine.client(&cluster.path("root.pem")).login("admin", cluster.admin_key()).await;
    let response = admin.get(EVENTS).header("last-event-id", cursor).send().await;
    assert_eq!(response.assert_status(StatusCode::GONE).json()["reason"], "diverged");
    run(cluster.admin_command(&admin, &WATCH)).await.assert_exit_code(EXIT_REFUSED);
    assert_eq!(read(&cluster, "cursor"), cursor);

    let _watch = spawn(&cluster, &admin, &[&WATCH[..], &["--restart"]].concat());
    wait_until("the cursor is replaced", async || read(&cluster, "cursor") != cursor).await;
    assert_eq!(messages(&read(&cluster, "watch.log"))[0]["event"], "access-changed");
    admin.set_secret(SECRET, "new").await;
    wait_for_versions(&cluster, "watch.log", &[1]).await;
}

#[tokio::test]
async fn cert_follow_applies_changes_without_waiting_for_its_polling_interval() {
    let cluster = DevCluster::start().await;
    let admin = cluster.admin().await;
    admin.load_policy("[!variable web/tls.crt, !variable web/tls.key]").await;
    admin.set_secret("web/tls.key", "key").await;
    let follow = ["cert", "follow", "web", "--dir", "tls", "--every", "3600"];
    let _follow = spawn(&cluster, &admin, &follow);
    for value in ["1", "2", "3"] {
        admin.set_secret("web/tls.crt", value).await;
        wait_until("the file is updated", async || read(&cluster, "tls/tls.crt") == value).await;
    }
}

fn spawn(cluster: &DevCluster, server: &Client, arguments: &[&str]) -> Daemon {
    Daemon::spawn(cluster.admin_command(server, arguments), cluster.path("watch.log"))
}

fn read(cluster: &DevCluster, file: &str) -> String {
    fs::read_to_string(cluster.path(file)).unwrap_or_default()
}

/// The messages in the output of `conclave watch`, without its notes.
fn messages(output: &str) -> Vec<Value> {
    output.lines().filter_map(|line| line.parse().ok()).collect()
}

async fn wait_for_versions(cluster: &DevCluster, file: &str, expected: &[u64]) {
    wait_for(&format!("{file} has the versions {expected:?}"), async || {
        let messages = messages(&read(cluster, file));
        let changes = messages.iter().filter(|message| message["event"] == "change");
        let found: Vec<u64> = changes.map(version).collect();
        (found == expected).then_some(()).ok_or(found)
    })
    .await;
}
