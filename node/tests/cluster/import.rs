//! Tests of what a migration needs from the server. `shipping/import_*.py` test whole migrations.

use reqwest::StatusCode;

use crate::fixture::DevCluster;

#[tokio::test]
async fn imported_version_numbers_only_increase_and_survive_a_restart() {
    const PATH: &str = "/secrets/dev/variable/pinned";
    let cluster = DevCluster::start().await;
    let admin = cluster.admin().await;
    admin.load_policy("- !variable pinned").await;
    let set = async |number: u32, value: &str| {
        admin.post(&format!("{PATH}?as_version={number}")).body(value).send().await
    };
    // Versions 3 and 43 use the same slot on disk.
    for (number, value) in [(3, "a"), (4, "b"), (43, "c"), (44, "c"), (49, ""), (50, "d")] {
        set(number, value).await.assert_status(StatusCode::CREATED);
    }
    for number in [0, 45, 50, u32::MAX] {
        set(number, "other").await.assert_status(StatusCode::UNPROCESSABLE_ENTITY);
    }
    admin.set_secret("pinned", "e").await;
    let node = cluster.leader().await;
    node.kill().await;
    node.restart().await;
    admin.wait_for_secret("pinned", "e").await;
    let get = async |number: u32| admin.get(&format!("{PATH}?version={number}")).send().await;
    for (number, value) in [(43, "c"), (44, "c"), (49, ""), (50, "d"), (51, "e")] {
        assert_eq!(get(number).await.text(), value);
    }
    for number in [1, 3, 4, 45] {
        get(number).await.assert_status(StatusCode::NOT_FOUND);
    }
}

#[tokio::test]
async fn only_admin_can_restrict_admin() {
    const RESTRICTION: &str = "- !user {id: admin, restricted_to: 192.0.2.0/24}";
    const DEPUTY: &str =
        "- !user deputy\n- !permit {role: !user deputy, privilege: create, resource: !policy root}";
    const ROOT: &str = "/policies/dev/policy/root";
    let cluster = DevCluster::start().await;
    let admin = cluster.admin().await;
    let created =
        admin.post(ROOT).body(DEPUTY).send().await.assert_status(StatusCode::CREATED).json();
    let api_key = created["created_roles"]["dev:user:deputy"]["api_key"].as_str().unwrap();
    let client = cluster.leader().await.client();
    let deputy = client.login("deputy", api_key).await;
    deputy
        .post(ROOT)
        .body(RESTRICTION)
        .send()
        .await
        .assert_status(StatusCode::UNPROCESSABLE_ENTITY);
    let login = client.authenticate("admin", cluster.admin_key());
    login.send().await.assert_status(StatusCode::OK);
    admin.load_policy(RESTRICTION).await;
    login.send().await.assert_status(StatusCode::UNAUTHORIZED);
}
