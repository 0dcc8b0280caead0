//! Each approval asks OpenLDAP again about the requester and the approvers. Users are known by their numbers.

use std::collections::HashSet;

use conclave_domain::model::access_request::{AccessCommand, RequestKey, RequestNumber};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::types::id::Id;
use http::Method;
use ldap3::Mod;
use serde_json::json;

use crate::harness::{Reply, token_header};
use crate::ldap::LdapFixture;
use crate::slapd::{SEARCHER_PASSWORD, attribute_sets};

const BASE: &str = "ou=others,dc=example,dc=org";
const MAPPED_GROUP: &str = "conjur/authn-ldap/teams/groups/leads";
const USERS: usize = 7;

/// Everyone is in one directory group, which may both request and approve.
struct Company {
    fixture: LdapFixture,
    tokens: Vec<String>,
}

impl Company {
    async fn new() -> Self {
        let fixture = LdapFixture::new().await;
        let names: Vec<_> = (0..USERS).map(|user| format!("many{user}")).collect();
        let mut group =
            attribute_sets(&[("objectClass", "posixGroup"), ("cn", "leads"), ("gidNumber", "7")]);
        group.push(("memberUid".to_owned(), names.iter().cloned().collect()));
        let mut root = fixture.slapd.connect_as_root().await;
        root.add(&format!("cn=leads,{BASE}"), group).await.unwrap().success().unwrap();
        let uri = fixture.slapd.start_tls_url();
        fixture
            .add_service("teams", &[("uri", &uri), ("group_base_dn", BASE)], SEARCHER_PASSWORD)
            .await;
        let users = format!("[!user {}]", names.join(", !user "));
        let policy = format!(
            "
- {users}
- !permit {{roles: {users}, privilege: authenticate, resource: !webservice conjur/authn-ldap/teams}}
- !group {MAPPED_GROUP}
- !group {{id: prod, annotations: {{access/max-ttl: PT4H, access/approvals: 2}}}}
- !permit {{role: !group {MAPPED_GROUP}, privileges: [request, approve], resource: !group prod}}
"
        );
        fixture.server.load_policy("demo", &policy).await;
        let mut tokens = Vec::new();
        for name in &names {
            let reply = fixture.authenticate("teams", name, "many-Secret1!").await;
            assert_eq!(reply.status, 200, "{}", fixture.server.last_record());
            tokens.push(token_header(&reply.body));
        }
        Self { fixture, tokens }
    }

    async fn request(&self, user: usize) -> String {
        let headers = [("authorization", self.tokens[user].as_str())];
        let body = r#"{"group": "prod", "ttl": 60, "reason": "incident"}"#;
        let reply = self.fixture.server.send(&Method::POST, "/requests/demo", &headers, body).await;
        assert_eq!(reply.status, 201, "{}", reply.text());
        reply.json()["id"].as_str().unwrap().to_owned()
    }

    async fn approve(&self, user: usize, request: &str) -> Reply {
        let headers = [("authorization", self.tokens[user].as_str())];
        self.fixture
            .server
            .send(&Method::POST, &format!("/requests/demo/{request}/approve"), &headers, "")
            .await
    }

    async fn assert_approval_drops(&self, user: usize, request: &str, dropped: usize) {
        let document = self.approve(user, request).await.json();
        assert_eq!(document["approvers"], json!([format!("demo:user:many{user}")]), "{document}");
        assert_eq!(document["status"], "pending");
        let warning = document["warnings"][0].as_str().unwrap();
        assert!(warning.contains(&format!("demo:user:many{dropped}")), "{warning}");
    }

    async fn leave_group(&self, user: usize) {
        let change = Mod::Delete("memberUid".to_owned(), HashSet::from([format!("many{user}")]));
        let mut root = self.fixture.slapd.connect_as_root().await;
        root.modify(&format!("cn=leads,{BASE}"), vec![change]).await.unwrap().success().unwrap();
    }

    async fn delete_entry(&self, user: usize) {
        let mut root = self.fixture.slapd.connect_as_root().await;
        root.delete(&format!("cn=many {user},ou=people,dc=example,dc=org"))
            .await
            .unwrap()
            .success()
            .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_counts_who_has_left_the_group_or_the_directory() {
    let company = Company::new().await;
    let request = company.request(0).await;
    assert_eq!(company.approve(1, &request).await.json()["status"], "pending");
    company.leave_group(1).await;
    company.assert_approval_drops(2, &request, 1).await;
    company.delete_entry(2).await;
    company.assert_approval_drops(3, &request, 2).await;
    // Their access tokens still name the group.
    assert_eq!(company.approve(1, &request).await.status, 403);
    assert_eq!(company.approve(2, &request).await.status, 422);
    assert_eq!(company.approve(4, &request).await.json()["status"], "active");

    let requests = [company.request(5).await, company.request(6).await];
    company.leave_group(5).await;
    company.delete_entry(6).await;
    for request in requests {
        assert_eq!(company.approve(3, &request).await.status, 422);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn approver_who_has_left_does_not_count_without_a_binding_either() {
    let mut company = Company::new().await;
    let server = &company.fixture.server;
    server
        .update_root("- !permit {role: !user many1, privilege: approve, resource: !group prod}")
        .await;
    // This token has no mapped groups, which would be confirmed anyway.
    company.tokens[1] = server.auth_header("demo/many1").await;
    let request = company.request(0).await;
    assert_eq!(company.approve(1, &request).await.json()["status"], "pending");
    server.release_binding("authn-ldap/teams", "unbind", "user:many1").await;
    company.delete_entry(1).await;
    company.assert_approval_drops(2, &request, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_a_concurrent_approval_nor_an_outage_avoids_the_check() {
    let company = Company::new().await;
    let (server, request) = (&company.fixture.server, company.request(0).await);
    let leaver: Id = "demo:user:many1".parse().unwrap();
    let key = RequestKey {
        account: leaver.account().clone(),
        number: RequestNumber::parse(&request).unwrap(),
    };
    let approval = Command::Access(AccessCommand::Approve(key)).with_claims(
        vec![format!("demo:group:{MAPPED_GROUP}").parse().unwrap()],
        server.state.read(|view| view.state.incarnation(&leaver)),
    );
    company.leave_group(1).await;
    server
        .consensus
        .commit_first
        .lock()
        .unwrap()
        .push(server.envelope(Actor::Role(leaver), approval));
    company.assert_approval_drops(2, &request, 1).await;

    let before = server.state.applied_index();
    company.fixture.slapd.signal("STOP");
    let reply = company.approve(3, &request).await;
    company.fixture.slapd.signal("CONT");
    assert_eq!(reply.status, 503, "{}", reply.text());
    assert_eq!(server.state.applied_index(), before);
}
