//! Tests Vault's key-value API across voters. Its rules are tested in `api/tests/http/kv`.

use std::cell::Cell;

use futures::future::join_all;
use reqwest::StatusCode;
use serde_json::json;

use crate::fixture::{Client, DevCluster};

const POLICY: &str = "
- !policy {id: secret, annotations: {kv/version: '2'}}
- !policy
  id: conjur/secret/ca
  body:
  - !webservice
";
/// It also has the form of a CA's route.
const PATH: &str = "/v1/secret/data/app/ca";

#[tokio::test]
async fn one_of_twenty_writers_wins_in_a_mount_that_shares_its_name_with_a_ca() {
    let cluster = DevCluster::builder().voters(3).start().await;
    cluster.admin().await.load_policy(POLICY).await;
    let token = cluster.admin_cli(&["cert", "token"]).await;
    let token = token.assert_success().trim();
    let voters: Vec<Client> =
        cluster.voters().map(|node| node.client().with_header("x-vault-token", token)).collect();
    let write = async |writer: usize, cas: usize| {
        let body = json!({"data": {"a": writer, "b": writer}, "options": {"cas": cas}});
        // The client repeats a request after an election.
        let request = voters[writer % 3].put(PATH).header("idempotency-key", "once");
        request.json(&body).send().await.status
    };
    let read = async |voter: &Client| {
        let secret =
            voter.get(PATH).send().await.assert_status(StatusCode::OK).json()["data"].take();
        assert_eq!(secret["data"]["a"], secret["data"]["b"]);
        json!([secret["data"]["a"], secret["metadata"]["version"]])
    };
    assert_eq!(write(0, 0).await, StatusCode::OK);

    let is_done = Cell::new(false);
    let writers = async {
        for cas in 1..=3 {
            let statuses = join_all((0..20).map(|writer| write(writer, cas))).await;
            let winner = statuses.iter().position(StatusCode::is_success).unwrap();
            assert_eq!(
                statuses.iter().filter(|status| **status == StatusCode::BAD_REQUEST).count(),
                19
            );
            assert_eq!(read(&voters[cas % 3]).await, json!([winner, cas + 1]));
        }
        is_done.set(true);
    };
    let readers = async {
        while !is_done.get() {
            join_all(voters.iter().map(&read)).await;
        }
    };
    tokio::join!(writers, readers);

    let ca = voters[0].get("/v1/secret/ca/pem");
    ca.wait_for_status(StatusCode::OK).await;
    assert!(ca.send().await.text().starts_with("-----BEGIN CERTIFICATE-----"));
}
