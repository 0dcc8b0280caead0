//! `static-creds`, which takes no lease.

use serde_json::json;

use super::fixture::{Shop, assert_error};

const READ: &str = "GET /v1/database/static-creds/web";
const POLICY: &str = "
- &both [!variable database/web/username, !variable database/web/password]
- !permit {role: !user app, privilege: execute, resources: *both}
- !permit {role: !user viewer, privilege: read, resources: *both}
- !permit {role: !user viewer, privilege: execute, resource: !variable database/web/username}
";
const ROTATED: &str = "
- !variable database/web/url
- !variable {id: database/web/password, annotations: {rotation/rotator: postgresql/password, rotation/ttl: PT1H}}
";

#[tokio::test]
async fn rotated_password_is_returned_with_its_user_and_schedule() {
    let shop = Shop::new().await;
    shop.server.load_policy("demo", POLICY).await;
    for key in ["username", "password"] {
        assert_error(&shop.send("app", READ, "").await, 400, "unknown role: web");
        shop.send("admin", &format!("POST /secrets/demo/variable/database/web/{key}"), &key[..4])
            .await;
    }
    assert_error(&shop.send("app", READ, "").await, 400, "is not rotated");
    assert_eq!(shop.update_policy(ROTATED).await.status, 201);
    let expected = json!({
        "username": "user", "password": "pass",
        "last_vault_rotation": "2023-11-14T22:13:20.000Z", "rotation_period": 3600, "ttl": 1,
    });
    assert_eq!(shop.send("app", READ, "").await.json()["data"], expected);
    assert_eq!(shop.status("viewer", READ).await, 403);
    assert_error(&shop.send("stranger", READ, "").await, 403, "permission denied");
}
