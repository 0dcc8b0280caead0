//! What a joining node is told, and what a normal join leaves in logs and in the audit trail.

use std::fs;

use serde_json::{Value, json};

use crate::fixture::{LOOPBACK_NAMES, Machine, Output};

async fn join(voter: &Machine, new: &Machine) -> Output {
    let (name, seed) = (new.name(), new.path("seed"));
    let seed = seed.to_str().unwrap();
    let create = ["cluster", "seed", "--role=follower", "--name", &name, "--out", seed];
    voter.cli(&create).await.assert_success();
    new.cli(&["cluster", "join", "--seed", seed, "--output=json"]).await
}

#[tokio::test]
async fn joining_node_learns_differing_settings_and_is_not_taken_for_an_intruder() {
    let [voter, same, different] = [(); 3].map(|()| Machine::new(LOOPBACK_NAMES));
    voter.cli(&["cluster", "init"]).await.assert_success();
    let _voter = voter.start();
    voter.wait_until_ready().await;
    let joined = join(&voter, &same).await;
    joined.assert_success();
    assert_eq!(joined.stderr, "");

    let file = voter.path("conclave.toml");
    let output = "[[audit.output]]\nto = 'file'\npath = 'audit.log'\n";
    fs::write(&file, fs::read_to_string(&file).unwrap() + output).unwrap();
    voter.cli(&["config", "reload"]).await.assert_success();
    let joined = join(&voter, &different).await;
    let result: Value = serde_json::from_str(joined.assert_success()).unwrap();
    let expected = json!([{"key": "audit.output", "local": "[]", "cluster": r#"["file"]"#}]);
    assert_eq!(result["differing_settings"], expected);
    assert!(joined.stderr.contains("audit.output"), "{}", joined.stderr);

    let _followers = [different.start(), same.start()];
    for machine in [&different, &same, &voter] {
        machine.wait_until_ready().await;
        let log = fs::read_to_string(machine.path("server.log")).unwrap();
        assert!(!log.contains("peer refused") && !log.contains("peer.refused"), "{log}");
    }
    let trail = voter.cli(&["audit", "query"]).await;
    assert!(!trail.assert_success().contains("was refused"), "{}", trail.stdout);
}
