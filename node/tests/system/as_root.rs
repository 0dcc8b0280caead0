//! Tests that commands started by root leave only files of the server's user.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown, symlink};
use std::process::Command;

use crate::node::{MASTER_KEY_SETTING, SingleNode, random_hex_key};

const USER: u32 = 987;

fn installed_node() -> SingleNode {
    let node = SingleNode::new(MASTER_KEY_SETTING);
    chown(node.path(""), Some(USER), Some(USER)).unwrap();
    node
}

fn assert_owned_by_user(node: &SingleNode) {
    let mut find = Command::new("find");
    find.current_dir(node.path("")).args(["data", "master.key", "!", "-uid", &USER.to_string()]);
    let found = find.output().unwrap();
    assert!(found.status.success() && found.stdout.is_empty(), "{found:?}");
}

#[test]
fn setup_commands_read_inputs_as_root_and_write_as_the_user() {
    let (mut first, second) = (installed_node(), installed_node());
    first.run_ok(&["cluster", "init"]);
    first.run_err(&["cluster", "recover"], 7);
    assert_owned_by_user(&first);

    first.start();
    first.wait_until_healthy();
    let (seed, backup) = (second.path("seed"), second.path("backup"));
    first.run_ok(&["backup", "create", "--out", backup.to_str().unwrap()]);
    first.run_ok(&[
        "cluster",
        "seed",
        "--name=n2",
        "--role=follower",
        "--out",
        seed.to_str().unwrap(),
    ]);
    let config = fs::read_to_string(second.path("conclave.toml")).unwrap();
    second.write_secret("conclave.toml", &config.replace("\"n1\"", "\"n2\""));
    second.run_ok(&["cluster", "join", "--seed", "seed"]);
    assert_owned_by_user(&second);

    fs::rename(second.path("data"), second.path("moved")).unwrap();
    fs::remove_file(second.path("master.key")).unwrap();
    fs::copy(first.path("master.key"), second.path("master.key")).unwrap();
    second.run_ok(&["restore", "backup"]);
    assert_owned_by_user(&second);
}

#[test]
fn root_does_not_hand_over_the_target_of_a_link() {
    let node = installed_node();
    node.write_secret("private/master.key", &random_hex_key());
    fs::create_dir(node.path("private/data")).unwrap();
    for name in ["data", "master.key"] {
        let target = node.path("private").join(name);
        symlink(&target, node.path(name)).unwrap();
        let error = node.run_err(&["cluster", "init"], 3);
        assert!(error.contains(&format!("{name} is not accessible")), "{error}");
        assert_eq!(target.metadata().unwrap().uid(), 0);
    }
}
