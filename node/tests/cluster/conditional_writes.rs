//! Tests `expected_version`, with which an editor avoids overwriting another client's value.

use futures::future::join_all;
use reqwest::StatusCode;

use crate::fixture::DevCluster;

#[tokio::test]
async fn only_one_write_replaces_the_expected_version() {
    let cluster = DevCluster::start().await;
    let admin = cluster.admin().await;
    admin.load_policy("- !variable url").await;
    let write = |expected: u32, value: &str| {
        admin.post(&format!("/secrets/dev/variable/url?expected_version={expected}")).body(value)
    };
    let first = write(0, "first").header("idempotency-key", "first");
    first.send().await.assert_status(StatusCode::CREATED);
    // Neither a repetition nor an unchanged value adds a version.
    for expected in [0, 1] {
        write(expected, "first").send().await.assert_status(StatusCode::CREATED);
    }
    for expected in [0, 2] {
        write(expected, "other").send().await.assert_status(StatusCode::CONFLICT);
    }

    let values = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let responses = join_all(values.map(async |value| write(1, value).send().await)).await;
    let stored = admin.secret("url").await;
    assert!(values.contains(&stored.as_str()));
    for (value, response) in values.into_iter().zip(responses) {
        response.assert_status(if value == stored {
            StatusCode::CREATED
        } else {
            StatusCode::CONFLICT
        });
    }

    write(2, "").send().await.assert_status(StatusCode::CREATED);
    first.send().await.assert_status(StatusCode::CREATED);
    assert_eq!(admin.secret("url").await, "");
}
