//! Tests of the certificate in a seed, and of the one that a node receives when it joins.

use std::fs;

use conclave_domain::model::feature_level::{NEWEST, REVOCATION};
use conclave_server::membership::seed::{self, Seed};
use time::{Duration, OffsetDateTime};

use super::pki::{Chain, Rejected, Verifier};
use crate::fixture::{LOOPBACK_NAMES, Machine};

/// Joins a second voter at a feature level. Returns its seed, and the certificate that it stores.
async fn join_at_level(level: u32) -> (Seed, String) {
    let [first, second] = [(); 2].map(|()| Machine::new(LOOPBACK_NAMES));
    let config = first.path("conclave.toml");
    let limit = format!("[cluster]\nfeature_level_max = {level}\n");
    fs::write(&config, fs::read_to_string(&config).unwrap() + &limit).unwrap();
    first.cli(&["cluster", "init"]).await.assert_success();
    let _first = first.start();
    first.wait_until_ready().await;
    let (name, file) = (second.name(), second.path("seed"));
    let path = file.to_str().unwrap();
    let create = ["cluster", "seed", "--role=voter", "--minutes=5", "--name", &name, "--out", path];
    first.cli(&create).await.assert_success();
    second.cli(&["cluster", "join", "--seed", path]).await.assert_success();
    (seed::read(&file).unwrap(), fs::read_to_string(second.path("data/tls/cluster.pem")).unwrap())
}

#[tokio::test]
async fn certificate_of_a_seed_is_for_a_client_and_expires_with_the_seed() {
    let (seed, received) = join_at_level(NEWEST).await;
    let (chain, verifier) =
        (Chain::new(&seed.certificate_pem, &seed.key_pem), Verifier::new(&seed.root_pem));
    let peer_name = format!("{}.conclave.internal", seed.cluster_id);
    assert_eq!(verifier.verify_client(&chain), Ok(()));
    assert_eq!(verifier.verify_server(&chain, &peer_name), Err(Rejected::WrongUsage));
    assert!(chain.expiry() <= OffsetDateTime::now_utc() + Duration::minutes(5));
    assert_ne!(received, seed.certificate_pem);
}

#[tokio::test]
async fn seed_for_an_earlier_release_serves_only_towards_other_nodes() {
    let (seed, received) = join_at_level(REVOCATION - 1).await;
    let (chain, verifier) =
        (Chain::new(&seed.certificate_pem, &seed.key_pem), Verifier::new(&seed.root_pem));
    let peer_name = format!("{}.conclave.internal", seed.cluster_id);
    assert_eq!(verifier.verify_server(&chain, &peer_name), Ok(()));
    assert_eq!(verifier.verify_server(&chain, "127.0.0.1"), Err(Rejected::WrongName));
    assert_ne!(received, seed.certificate_pem);
}
