//! Tests of `conclave secret destroy`, down to the bytes on every member's disk.

use std::fs;
use std::path::{Path, PathBuf};

use conclave_common::exit::Exit;
use conclave_domain::model::records::Version;
use conclave_storage::{Datadir, FailPoints, StateStore};
use reqwest::{Method, StatusCode};

use crate::fixture::{ACCOUNT, DevCluster, Node, wait_until};

/// A random part of the ciphertext of each value, from the state of a stopped node.
fn ciphertexts<const N: usize>(node: &Node, values: [(&str, u32); N]) -> [Vec<u8>; N] {
    let store =
        StateStore::open(&Datadir::open(&node.path("data"), FailPoints::new()).unwrap()).unwrap();
    values.map(|(name, version)| {
        let id = format!("{ACCOUNT}:variable:{name}").parse().unwrap();
        let sealed =
            store.read(|view| view.secret_value(&id, Version(version))).unwrap().unwrap().0;
        sealed[sealed.len() - 16..sealed.len() - 4].to_vec()
    })
}

fn files_with(path: &Path, wanted: &[u8]) -> Vec<PathBuf> {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().flat_map(|entry| files_with(&entry.path(), wanted)).collect();
    }
    let is_found =
        fs::read(path).is_ok_and(|bytes| bytes.windows(wanted.len()).any(|part| part == wanted));
    is_found.then(|| path.to_owned()).into_iter().collect()
}

#[tokio::test]
async fn destroyed_values_are_not_served_and_leave_the_files_of_all_members() {
    let cluster = DevCluster::builder().voters(1).followers(1).start().await;
    let (admin, follower) = (cluster.admin().await, cluster.follower());
    admin.load_policy("- !variable live\n- !variable gone").await;
    for (id, value) in [("gone", "trashed"), ("live", "first"), ("live", "second")] {
        admin.set_secret(id, value).await;
    }
    admin.at(follower).wait_for_secret("live", "second").await;
    for node in cluster.nodes() {
        node.operator_cli(&["cluster", "snapshot"]).await.assert_success();
    }
    follower.kill().await;
    let [kept, destroyed @ ..] = ciphertexts(follower, [("live", 1), ("live", 2), ("gone", 1)]);
    let copies =
        |node: &Node| destroyed.each_ref().map(|bytes| files_with(&node.path("data"), bytes));
    assert!(cluster.nodes().iter().flat_map(copies).all(|files| files.len() >= 2));

    for query in
        ["versoin=2", "version=", "version=2&version=1", "deleted=false", "deleted=true&version=1"]
    {
        let request =
            admin.request(Method::DELETE, &format!("/secrets/{ACCOUNT}/variable/live?{query}"));
        assert_eq!(
            request.send_once().await.unwrap().status,
            StatusCode::UNPROCESSABLE_ENTITY,
            "{query}"
        );
    }
    cluster.admin_cli(&["variable", "delete", "gone"]).await.assert_success();
    cluster
        .admin_cli(&["variable", "destroy", "gone", "--deleted", "--yes"])
        .await
        .assert_success();
    let waited = cluster
        .admin_cli(&["variable", "destroy", "live", "--version", "2", "--wait", "--yes"])
        .await;
    waited.assert_exit_code(Exit::Unavailable as i32);
    assert!(
        waited.stderr.contains(&format!("{} (unreachable)", follower.name())),
        "{}",
        waited.stderr
    );
    assert_eq!(copies(cluster.leader().await).concat(), [] as [PathBuf; 0]);

    cluster.admin_cli(&["variable", "get", "live"]).await.assert_exit_code(Exit::NotFound as i32);
    admin.set_secret("live", "third").await;
    for (version, value) in [("1", "first"), ("3", "third")] {
        assert_eq!(
            cluster
                .admin_cli(&["variable", "get", "live", "--version", version])
                .await
                .assert_success()
                .trim(),
            value
        );
    }

    follower.enable();
    let is_done = async || {
        !cluster.admin_cli(&["variable", "destroy", "live", "--status"]).await.stdout.is_empty()
    };
    wait_until("all members have scrubbed their files", is_done).await;
    for node in cluster.nodes() {
        assert_eq!(copies(node).concat(), [] as [PathBuf; 0]);
        assert!(!files_with(&node.path("data"), &kept).is_empty());
        node.kill().await;
        node.restart().await;
        admin.at(node).wait_for_secret("live", "third").await;
    }
}
