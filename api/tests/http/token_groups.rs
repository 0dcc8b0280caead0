//! Groups from an identity provider: a login makes a role member of them for the life of its access
//! token.

use http::{Method, StatusCode};
use serde_json::{Value, json};

use crate::harness::{Reply, token_header};
use crate::jwt;
use crate::mocks::issuer::keys;

const POLICY: &str = "
- !policy
  id: conjur/authn-jwt/ci
  body:
  - !variable groups-claim
  - !group groups/platform/eng
  - !group groups/ops
- !policy
  id: shop
  body:
  - !variable password
  - !variable other
  - !group admins
  - !permit {role: !group admins, privileges: [read, execute, update], resource: !variable password}
- !grant {role: !group shop/admins, member: !group conjur/authn-jwt/ci/groups/platform/eng}
- !permit {role: !group conjur/authn-jwt/ci/groups/ops, privileges: [read, create], resource: !policy shop}
";

struct TokenGroupsFixture {
    jwt: jwt::JwtFixture,
}

impl TokenGroupsFixture {
    async fn new() -> Self {
        let jwt = jwt::start_fixture().await;
        jwt.server.load_policy("demo", POLICY).await;
        jwt.set_variable("ci", "groups-claim", "groups").await;
        let fixture = Self { jwt };
        let path = "/secrets/demo/variable/shop%2Fpassword";
        let set = fixture.jwt.server.send_as("demo/admin", &Method::POST, path, "first").await;
        assert_eq!(set.status, StatusCode::CREATED);
        fixture
    }

    /// The access token of a login with these groups at the provider.
    async fn log_in(&self, groups: &Value) -> String {
        let token = keys()[0].token(&jwt::claims_with(&json!({"groups": groups})));
        let reply = self.jwt.try_token("ci", &token).await;
        assert_eq!(reply.status, StatusCode::OK, "{}", self.jwt.server.last_record());
        token_header(&reply.body)
    }

    async fn send(&self, token: &str, method: &Method, path: &str, body: &'static str) -> Reply {
        self.jwt.server.send(method, path, &[("authorization", token)], body).await
    }
}

const PASSWORD: &str = "/secrets/demo/variable/shop%2Fpassword";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_in_a_jwt_grant_their_rights_to_that_token_only() {
    let fixture = TokenGroupsFixture::new().await;
    let member = fixture.log_in(&json!(["/platform/eng", "/unknown", 7])).await;
    let record = fixture.jwt.server.last_record();
    let groups = "conjur/authn-jwt/ci/groups/platform/eng";
    assert!(record.to_string().contains(&format!("\"groups\":\"{groups}\"")), "{record}");
    let who = fixture.send(&member, &Method::GET, "/whoami", "").await.json();
    assert_eq!((&who["username"], &who["groups"]), (&json!("host/apps/web"), &json!([groups])));

    // The group counts for reads, writes, lists and privilege checks.
    assert_eq!(fixture.send(&member, &Method::GET, PASSWORD, "").await.text(), "first");
    let set = fixture.send(&member, &Method::POST, PASSWORD, "second").await;
    assert_eq!(set.status, StatusCode::CREATED, "{}", set.text());
    assert_eq!(fixture.send(&member, &Method::GET, PASSWORD, "").await.text(), "second");
    let list = fixture.send(&member, &Method::GET, "/resources/demo/variable", "").await.json();
    assert_eq!(list.as_array().unwrap().len(), 1, "{list}");
    assert_eq!(list[0]["id"], "demo:variable:shop/password");
    let check = "/resources/demo/variable/shop%2Fpassword?check=true&privilege=update";
    assert_eq!(fixture.send(&member, &Method::GET, check, "").await.status, StatusCode::NO_CONTENT);
    let as_group = "/resources/demo/variable?role=demo:group:shop%2Fadmins";
    assert_eq!(fixture.send(&member, &Method::GET, as_group, "").await.status, StatusCode::OK);

    // Neither other tokens of the same host nor its API key have the group.
    for other in [fixture.log_in(&json!([])).await, fixture.log_in(&json!("unknown")).await] {
        let reply = fixture.send(&other, &Method::GET, PASSWORD, "").await;
        assert_eq!(reply.status, StatusCode::NOT_FOUND);
        assert_eq!(
            fixture.send(&other, &Method::GET, "/whoami", "").await.json()["groups"],
            Value::Null
        );
    }
    let reply = fixture.jwt.server.send_as("demo/host/apps/web", &Method::GET, PASSWORD, "").await;
    assert_eq!(reply.status, StatusCode::NOT_FOUND);

    // Removing the group from policy takes effect at once.
    let without = "- !delete {record: !group conjur/authn-jwt/ci/groups/platform/eng}\n";
    let path = "/policies/demo/policy/root";
    let reply = fixture.jwt.server.send_as("demo/admin", &Method::PATCH, path, without).await;
    assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
    let reply = fixture.send(&member, &Method::GET, PASSWORD, "").await;
    assert_eq!(reply.status, StatusCode::NOT_FOUND);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn group_in_a_jwt_may_load_policy_with_its_create_privilege() {
    let fixture = TokenGroupsFixture::new().await;
    let path = "/policies/demo/policy/shop";
    let text = "- !variable brought\n";
    let nobody = fixture.log_in(&json!(["platform/eng"])).await;
    let refused = fixture.send(&nobody, &Method::POST, path, text).await;
    assert_eq!(refused.status, StatusCode::NOT_FOUND, "{}", refused.text());
    let member = fixture.log_in(&json!("ops")).await;
    let loaded = fixture.send(&member, &Method::POST, path, text).await;
    assert_eq!(loaded.status, StatusCode::CREATED, "{}", loaded.text());
    // Replacing a policy needs `update`.
    let refused = fixture.send(&member, &Method::PUT, path, text).await;
    assert_eq!(refused.status, StatusCode::FORBIDDEN, "{}", refused.text());
}
