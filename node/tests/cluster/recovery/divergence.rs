//! Tests that a member whose state has diverged is reported, stops if it is outvoted, and can be replaced.

use std::fs;

use conclave_raft::apply_committed;
use conclave_storage::{Datadir, FailPoints, LogStore, SeededBug, StateStore};

use super::damaged_data::purge_log;
use super::{SECRET, client, copy_of, init, join, node_json, path, run, start};
use crate::fixture::{Daemon, LOOPBACK_NAMES, Machine, wait_for};

const EXIT_FAULT: i32 = 70;
const EXIT_CRITICAL: i32 = 10;
const DIVERGED: &str = "member-diverged";
const DISPUTED: &str = "members-disagree";

/// Restarts a node after it has applied its log again, with a bug.
fn diverge(machine: &Machine, server: Daemon) -> Daemon {
    drop(server);
    fs::remove_dir_all(machine.path("data/state")).unwrap();
    let datadir = Datadir::open(&machine.path("data"), FailPoints::new()).unwrap();
    datadir.fail_points().seed_bug(SeededBug::HistoryEntryLost);
    let (log, _) = LogStore::open(&datadir).unwrap();
    let state = StateStore::open(&datadir).unwrap();
    apply_committed(&log, &state).unwrap();
    assert!(state.digests().is_some());
    state.sync().unwrap();
    log.close().unwrap();
    drop((log, state, datadir));
    machine.start()
}

/// Waits until a node reports exactly these problems, and returns their messages.
async fn expect(observer: &Machine, expected: &[(&str, &Machine)]) -> Vec<String> {
    wait_for("the problems are reported", async || {
        let status = run(observer, &["cluster", "status"]).await;
        let problems = status["health"]["problems"].as_array().unwrap();
        let messages = expected.iter().filter_map(|(code, machine)| {
            let mut problems = problems.iter();
            let found =
                problems.find(|one| one["code"] == *code && one["member"] == machine.name());
            Some(found?["message"].as_str()?.to_owned())
        });
        let messages: Vec<_> = messages.collect();
        // The restarts of a test can cause many elections.
        let count = problems.iter().filter(|one| one["code"] != "frequent-elections").count();
        let is_exact = [count, messages.len()] == [expected.len(); 2];
        is_exact.then_some(messages).ok_or_else(|| status.to_string())
    })
    .await
}

async fn wait_for_voters(leader: &Machine, count: usize) {
    wait_for("the voters have their votes", async || {
        let status = run(leader, &["cluster", "status"]).await;
        let members = status["members"].as_array().unwrap().iter();
        (members.filter(|one| one["votes"] == true).count() == count).then_some(()).ok_or(status)
    })
    .await;
}

async fn rejoin(voter: &Machine, machine: &Machine, role: &str) -> Daemon {
    fs::rename(machine.path("data"), machine.path("data.diverged")).unwrap();
    fs::remove_file(path(machine, "seed")).ok();
    join(voter, machine, &[role]).await
}

#[tokio::test]
async fn diverged_leader_stops_once_it_is_outvoted_and_is_reported_until_it_is_replaced() {
    let [faulty, second, third] = &[LOOPBACK_NAMES; 3].map(Machine::new);
    let (server, key) = init(faulty).await;
    let second_server = join(faulty, second, &["--role=voter"]).await;
    wait_for_voters(faulty, 2).await;
    let mut server = diverge(faulty, server);
    expect(second, &[(DISPUTED, faulty), (DISPUTED, second)]).await;
    wait_for("the faulty member leads", async || {
        let output = second.cli(&["cluster", "transfer-leader", &faulty.name()]).await;
        let response = client(faulty).get("/health/leader").send_once().await;
        response.is_ok_and(|one| one.status.is_success()).then_some(()).ok_or(output.stderr)
    })
    .await;

    let third_server = join(faulty, third, &["--role=voter"]).await;
    assert_eq!(server.exit_code().await, Some(EXIT_FAULT));
    let index = fs::read_to_string(faulty.path("data/diverged")).unwrap();
    let reported = expect(second, &[(DIVERGED, faulty)]).await;
    assert!(reported[0].contains(&format!("log index {},", index.trim())), "{reported:?}");
    second.cli(&["cluster", "status", "--check"]).await.assert_exit_code(EXIT_CRITICAL);
    let admin = client(second).login("admin", &key).await;
    admin.set_secret(SECRET, "new").await;
    let metrics = admin.get("/metrics").send().await;
    assert!(metrics.text().contains("\nconclave_diverged_members 1\n"));

    assert_eq!(faulty.start().exit_code().await, Some(EXIT_FAULT));
    let node = node_json(faulty);
    let recovery = ["cluster", "recover", "--confirm", node["cluster_id"].as_str().unwrap()];
    faulty.cli(&recovery).await.assert_exit_code(EXIT_FAULT);
    drop((second_server, third_server));
    let _servers = tokio::join!(start(second), start(third));
    assert_eq!(expect(third, &[(DIVERGED, faulty)]).await, reported);

    run(second, &["cluster", "remove", &faulty.name()]).await;
    let _server = rejoin(second, faulty, "--role=voter").await;
    for machine in [faulty, second, third] {
        expect(machine, &[]).await;
    }
    assert_eq!(client(faulty).login("admin", &key).await.secret(SECRET).await, "new");
}

/// Leaves three stopped voters, of which only the first has the last write. Returns the API key.
async fn lose_write(absent: &Machine, restored: &Machine, lagging: &Machine) -> String {
    let (absent_server, key) = init(absent).await;
    let restored_server = join(absent, restored, &["--role=voter"]).await;
    let lagging_server = join(absent, lagging, &["--role=voter"]).await;
    wait_for_voters(absent, 3).await;
    drop((lagging_server, restored_server));
    let old_disk = copy_of(restored);
    let restored_server = start(restored).await;
    let admin = client(absent).login("admin", &key).await;
    admin.set_secret(SECRET, "new").await;
    assert_eq!(admin.secret(SECRET).await, "new");
    run(absent, &["cluster", "snapshot"]).await;
    drop((absent_server, restored_server));
    fs::remove_dir_all(restored.path("data")).unwrap();
    fs::rename(old_disk.path("data"), restored.path("data")).unwrap();
    key
}

#[tokio::test]
async fn lost_write_is_reported_although_the_member_that_has_it_is_damaged() {
    let [absent, restored, lagging] = &[LOOPBACK_NAMES; 3].map(Machine::new);
    lose_write(absent, restored, lagging).await;
    let _servers = tokio::join!(start(restored), start(lagging));
    purge_log(absent);
    for directory in ["data/state", "data/snapshots"] {
        fs::remove_dir_all(absent.path(directory)).unwrap();
    }
    assert_eq!(absent.start().exit_code().await, Some(EXIT_FAULT));
    expect(lagging, &[("log-conflict", absent)]).await;
}

#[tokio::test]
async fn write_that_an_old_disk_and_a_lagging_voter_lack_is_kept_and_reported() {
    let [absent, restored, lagging] = &[LOOPBACK_NAMES; 3].map(Machine::new);
    let key = lose_write(absent, restored, lagging).await;
    drop(tokio::join!(start(restored), start(lagging)));

    // Neither of these two has a majority without the other.
    let (mut absent_server, lagging_server) = (absent.start(), lagging.start());
    wait_for("the conflict is reported", async || {
        let status = absent.cli(&["cluster", "status", "--output=json"]).await.stdout;
        status.contains("log-conflict").then_some(()).ok_or(status)
    })
    .await;
    let restored_server = start(restored).await;
    assert_eq!(absent_server.exit_code().await, Some(EXIT_FAULT));
    expect(lagging, &[("log-conflict", absent)]).await;
    drop((restored_server, lagging_server));
    let _servers = tokio::join!(start(restored), start(lagging));
    expect(restored, &[("log-conflict", absent)]).await;
    assert_eq!(absent.start().exit_code().await, Some(EXIT_FAULT));
    lagging.cli(&["cluster", "status", "--check"]).await.assert_exit_code(EXIT_CRITICAL);
    let rehearsal = copy_of(absent);
    let node = node_json(&rehearsal);
    let cluster_id = node["cluster_id"].as_str().unwrap();
    run(&rehearsal, &["cluster", "recover", "--rehearsal", "--confirm", cluster_id]).await;
    let _rehearsal = start(&rehearsal).await;
    assert_eq!(client(&rehearsal).login("admin", &key).await.secret(SECRET).await, "new");

    run(lagging, &["cluster", "remove", &absent.name()]).await;
    let _server = rejoin(lagging, absent, "--role=voter").await;
    expect(restored, &[]).await;
}

#[tokio::test]
async fn follower_of_a_single_voter_stops_only_if_another_member_confirms_the_voter() {
    let [voter, first, second] = &[LOOPBACK_NAMES; 3].map(Machine::new);
    let (_server, key) = init(voter).await;
    let disputed = diverge(first, join(voter, first, &["--role=follower"]).await);
    expect(voter, &[(DISPUTED, voter), (DISPUTED, first)]).await;
    assert_eq!(client(first).login("admin", &key).await.secret(SECRET).await, "old");
    run(voter, &["cluster", "remove", &first.name()]).await;
    drop(disputed);
    expect(voter, &[]).await;

    let _follower = rejoin(voter, first, "--role=follower").await;
    let mut outvoted = diverge(second, join(voter, second, &["--role=follower"]).await);
    assert_eq!(outvoted.exit_code().await, Some(EXIT_FAULT));
    expect(first, &[(DIVERGED, second)]).await;
}
