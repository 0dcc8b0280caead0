//! ACME bindings and accounts: what ends them, and who can list and revoke them.

use std::time::Duration;

use conclave_api_core::credentials::api_keys::seal_api_key;
use conclave_domain::model::command::{Actor, Command, Proof};
use conclave_domain::model::feature_level;
use conclave_domain::model::outcome::{self, Rejection};
use conclave_domain::model::pki::acme::command::AcmeCommand;
use conclave_domain::model::pki::acme::records::{AcmeBinding, AcmeId};
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::model::records::Sealed;
use conclave_domain::types::id::Id;
use conclave_domain::types::time::Timestamp;
use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::fixture::{FACTORY_TOKEN, Fixture, HOME};
use crate::harness::acme::AcmeClient;
use crate::harness::{Reply, TestServer};
use crate::mocks::issuer::MockIssuer;

const ADMIN: &str = "demo/admin";
/// A host that the factory has enrolled.
const WEB: &str = "demo/host/web";
const BIND: &str = "/acme/demo/bindings?host=web&uses=5";

impl Fixture<'_> {
    async fn enroll_web(&self) {
        let token = format!("Token token=\"{FACTORY_TOKEN}\"");
        let (uri, headers) = ("/host_factories/hosts?id=web", [("authorization", token.as_str())]);
        let host = self.send(HOME, &Method::POST, uri, &headers, "").await.json();
        let key = host["api_key"].as_str().unwrap().to_owned();
        self.server.api_keys.lock().unwrap().insert(WEB.to_owned(), key);
    }

    async fn ask(&self, who: &str, method: Method, uri: &str) -> Reply {
        self.server.send_as(who, &method, uri, "").await
    }

    /// A binding for `web`, and a client that has registered with it.
    async fn client_of_web(&self, creator: &str) -> (Value, AcmeClient) {
        let binding = self.ask(creator, Method::POST, BIND).await.json();
        let mut client = AcmeClient::unregistered();
        assert_eq!(client.register_with(&self.server, "demo", &binding).await.status, 201);
        (binding, client)
    }

    /// The type of the error with which an account is refused, if it is.
    async fn refusal_of(&self, client: &AcmeClient) -> Option<String> {
        let reply =
            client.send_example(&self.server, HOME, "", "/acme/demo/internal/web/account/1").await;
        let kind = |reply: Reply| reply.json()["type"].as_str().unwrap().to_owned();
        (reply.status != StatusCode::OK)
            .then(|| kind(reply).replace("urn:ietf:params:acme:error:", ""))
    }
}

#[tokio::test]
async fn new_api_key_ends_only_the_acme_access_that_the_host_gave_itself() {
    let issuer = MockIssuer::start().await;
    let fixture = Fixture::new(&issuer, "demo").await;
    fixture.enroll_web().await;
    let (assigned_binding, assigned) = fixture.client_of_web(ADMIN).await;
    for is_enrollment in [true, false] {
        let (binding, mut own) = fixture.client_of_web(WEB).await;
        let old_token = fixture.server.auth_header(WEB).await;
        fixture.server.clock.advance(Duration::from_secs(1));
        if is_enrollment {
            fixture.enroll_web().await;
        } else {
            let rotated =
                fixture.ask(ADMIN, Method::PUT, "/authn/demo/api_key?role=host:web").await;
            assert_eq!(rotated.status, 200);
        }

        assert_eq!(fixture.refusal_of(&own).await.as_deref(), Some("accountDoesNotExist"));
        assert_eq!(own.register_with(&fixture.server, "demo", &binding).await.status, 403);
        let headers = [("authorization", old_token.as_str())];
        assert_eq!(fixture.server.send(&Method::POST, BIND, &headers, "").await.status, 401);
        assert_eq!(fixture.refusal_of(&assigned).await, None);
        assert_eq!(own.register_with(&fixture.server, "demo", &assigned_binding).await.status, 201);
    }
}

#[tokio::test]
async fn own_binding_that_reaches_the_log_after_a_rotation_is_rejected() {
    let server = TestServer::at_level(feature_level::REVOCATION - 1, |_| {});
    server.load_policy("demo", "- !host web").await;
    let host: Id = "demo:host:web".parse().unwrap();
    let digest = || server.state.read(|view| view.state.credential(&host).unwrap().api_key_digest);
    let id = |text| AcmeId::new(host.account().clone(), text, false);
    let binding = AcmeBinding {
        host: host.clone(),
        key: Sealed(vec![1]),
        uses_left: 1,
        expires_at: Timestamp(i64::MAX),
    };
    let acme = |command| Command::ServiceCa(CaCommand::Acme(Box::new(command)));
    let rotate = |key| {
        let key = seal_api_key(&server.cipher.load_full().unwrap(), &host, key).unwrap();
        let command = Command::RotateApiKey { role: host.clone(), key, proof: Proof::Token };
        server.propose(Actor::Role("demo:user:admin".parse().unwrap()), command);
    };
    let has_old =
        || server.state.read(|view| view.state.service_cas().acme().binding(&id("old")).is_some());

    // Members of the earlier release keep the binding, so all must.
    server.propose(
        Actor::Node,
        acme(AcmeCommand::AddBinding { id: id("old"), binding: binding.clone() }),
    );
    rotate("second");
    assert!(has_old());

    server.upgrade();
    let late = AcmeCommand::AddOwnBinding { id: id("late"), binding, api_key_digest: digest().0 };
    rotate("third");
    assert!(!has_old());
    let reply =
        server.consensus.commit(server.envelope(Actor::Role(host.clone()), acme(late))).reply;
    assert_eq!(outcome::codec::decode(&reply), Ok(Err(Rejection::Unauthenticated)));
}

#[tokio::test]
async fn acme_bindings_and_accounts_are_listed_and_deactivated() {
    let issuer = MockIssuer::start().await;
    let fixture = Fixture::new(&issuer, "demo").await;
    fixture.enroll_web().await;
    let policy = "- !user reader\n- !user eve\n- !permit {role: !user reader, privilege: read, resource: !host web}";
    fixture.server.load_policy("demo", policy).await;
    let ((binding, own), (_, assigned)) =
        (fixture.client_of_web(WEB).await, fixture.client_of_web(ADMIN).await);
    AcmeClient::register(&fixture.server, "demo").await;
    let list =
        async |who, path: &str| fixture.ask(who, Method::GET, &format!("/acme/demo/{path}")).await;
    let entries = async |who, path: &str| {
        list(who, path).await.json()[path.split('?').next().unwrap()].as_array().unwrap().clone()
    };

    for path in ["bindings", "accounts"] {
        for (who, count) in
            [(ADMIN, 3), (WEB, 2), ("demo/reader", 2), ("demo/eve", 0), ("other/admin", 0)]
        {
            assert_eq!(entries(who, path).await.len(), count, "{path} of {who}");
        }
        assert_eq!(entries(ADMIN, &format!("{path}?host=app")).await.len(), 1);
        let next = list(ADMIN, &format!("{path}?limit=2")).await.json()["next"].take();
        let rest = format!("{path}?after={}", next.as_str().unwrap());
        assert_eq!(entries(ADMIN, &rest).await, entries(ADMIN, path).await[2..]);
        for (who, query, status) in
            [(ADMIN, "host=typo", 404), ("demo/eve", "host=web", 404), (ADMIN, "limit=0", 422)]
        {
            assert_eq!(list(who, &format!("{path}?{query}")).await.status, status, "{query}");
        }
    }
    let expected = json!({
        "kid": binding["kid"], "host": "demo:host:web", "uses_left": 4, "expires": binding["expires"],
        "ends_with_api_key": true,
    });
    assert!(entries(WEB, "bindings").await.contains(&expected));

    let uri = format!("/acme/demo/accounts/{}", assigned.id);
    for (who, status) in [("demo/eve", 404), ("demo/reader", 403), (ADMIN, 204), (ADMIN, 204)] {
        assert_eq!(fixture.ask(who, Method::DELETE, &uri).await.status, status, "{who}");
    }
    assert_eq!(fixture.server.last_record()["operation"], "deactivate");
    assert_eq!(fixture.refusal_of(&assigned).await.as_deref(), Some("unauthorized"));
    assert_eq!(fixture.refusal_of(&own).await, None);
    let listed = entries(WEB, "accounts").await;
    let listed = listed.iter().find(|entry| entry["id"] == assigned.id).unwrap();
    assert_eq!(
        (&listed["status"], &listed["ends_with_api_key"]),
        (&json!("deactivated"), &json!(false))
    );
}
