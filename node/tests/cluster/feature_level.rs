//! Tests of the feature level in a cluster whose members differ.

use std::fs;

use conclave_domain::model::feature_level::NEWEST;

use crate::fixture::{LOOPBACK_NAMES, Machine, wait_until};

#[tokio::test]
async fn release_names_another_member_that_keeps_the_level_down() {
    let [voter, follower] = [(); 2].map(|()| Machine::new(LOOPBACK_NAMES));
    let unlimited = fs::read_to_string(voter.path("conclave.toml")).unwrap();
    for config in [&voter, &follower].map(|machine| machine.path("conclave.toml")) {
        let limit = format!("[cluster]\nfeature_level_max = {}\n", NEWEST - 1);
        fs::write(&config, fs::read_to_string(&config).unwrap() + &limit).unwrap();
    }
    voter.cli(&["cluster", "init"]).await.assert_success();
    let limited_voter = voter.start();
    voter.wait_until_ready().await;
    let (name, seed) = (follower.name(), follower.path("seed"));
    let seed = seed.to_str().unwrap();
    let create = ["cluster", "seed", "--role=follower", "--name", &name, "--out", seed];
    voter.cli(&create).await.assert_success();
    follower.cli(&["cluster", "join", "--seed", seed]).await.assert_success();
    let _follower = follower.start();
    follower.wait_until_ready().await;

    drop(limited_voter);
    fs::write(voter.path("conclave.toml"), unlimited).unwrap();
    let _voter = voter.start();
    voter.wait_until_ready().await;
    let release = ["cluster", "feature-level", "release"];
    wait_until("the voter names the follower", async || {
        voter.cli(&release).await.assert_success().contains(&name)
    })
    .await;
    let json = voter.cli(&[&release[..], &["--output", "json"]].concat()).await;
    let json: serde_json::Value = serde_json::from_str(json.assert_success()).unwrap();
    assert_eq!(json["held"], true);
}
