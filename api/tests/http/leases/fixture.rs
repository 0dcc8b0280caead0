//! A database issuer with two variables, and roles with different privileges on them.

use std::time::Duration;

use conclave_api_core::ports::Clock;
use conclave_api_core::wire::base64;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::lease::{LeaseCommand, LeaseId, Phase, Step};
use conclave_domain::model::outcome;
use serde_json::{Value, json};

use crate::harness::{Reply, TestServer};

pub(super) const CREDS: &str = "GET /v1/database/creds/rw";
pub(super) const FETCH: &str = "GET /secrets/demo/variable/data/dynamic/database/rw";
pub(super) const BATCH: &str = "GET /secrets?variable_ids=demo:variable:data/dynamic/database/rw,demo:variable:data/dynamic/database/rw2";
pub(super) const DENY: &str =
    "- !deny {role: !user app, privilege: execute, resource: !variable data/dynamic/database/rw}";

const ISSUER: &str = "
- !policy
  id: conjur/issuers/shop
  annotations: {issuer/type: postgresql, issuer/roles: shop_rw shop_ro}
  body: [!variable url, !variable username, !variable password]
";
const VARIABLES: &str = "
- &variables
  - !variable
    id: data/dynamic/database/rw
    annotations: {dynamic/issuer: shop, dynamic/role: shop_rw, dynamic/ttl: 60, dynamic/max-ttl: 100}
  - !variable
    id: data/dynamic/database/rw2
    annotations: {dynamic/issuer: shop, dynamic/role: shop_ro, dynamic/max-leases: 1}
- [!user app, !user peer, !user manager, !user viewer, !user stranger]
- !permit {role: !user app, privileges: [read, execute], resources: *variables}
- !permit {role: !user peer, privilege: execute, resources: *variables}
- !permit {role: !user manager, privilege: update, resources: *variables}
- !permit {role: !user viewer, privilege: read, resources: *variables}
";

pub(super) struct Shop {
    pub(super) server: TestServer,
}

impl Shop {
    pub(super) async fn new() -> Self {
        let server = TestServer::with_settings(|settings| {
            settings.request_time_max = Duration::from_secs(30);
            settings.vault_account = conclave_domain::types::id::AccountName::new("demo").ok();
        });
        server.load_policy("demo", ISSUER).await;
        server.load_policy("demo", VARIABLES).await;
        Self { server }
    }

    /// Sends `METHOD PATH` with a credential for that path's protocol.
    pub(super) async fn send(&self, login: &str, request: &str, body: impl ToString) -> Reply {
        let (method, path) = request.split_once(' ').unwrap();
        let (method, who) = (method.parse().unwrap(), format!("demo/{login}"));
        if !path.starts_with("/v1/") {
            return self.server.send_as(&who, &method, path, body.to_string()).await;
        }
        let key = format!("{login}:{}", self.server.api_key(&who));
        let token = format!("key.{}", base64::encode_url(key.as_bytes()));
        self.server.send(&method, path, &[("x-vault-token", &token)], body.to_string()).await
    }

    pub(super) async fn status(&self, login: &str, request: &str) -> u16 {
        self.send(login, request, "").await.status.as_u16()
    }

    /// Sends a request while the leader takes one step for each lease that reaches a phase.
    pub(super) async fn send_with_leader(
        &self,
        login: &str,
        request: &str,
        phase: Phase,
        step: Step,
    ) -> Reply {
        let leader = async {
            loop {
                assert!(self.advance(self.next(phase).await, step.clone()));
            }
        };
        tokio::select! {
            reply = self.send(login, request, "") => reply,
            never = leader => never,
        }
    }

    pub(super) async fn issue(&self, login: &str, request: &str) -> Value {
        let reply = self.send_with_leader(login, request, Phase::Creating, Step::Activate).await;
        assert_eq!(reply.status, 200, "{}", reply.text());
        assert_eq!(reply.header("cache-control"), "no-store");
        reply.json()
    }

    /// The ID of a new, active lease.
    pub(super) async fn take(&self, login: &str) -> String {
        self.issue(login, CREDS).await["lease_id"].as_str().unwrap().to_owned()
    }

    pub(super) async fn renew(&self, login: &str, id: &str, increment: Value) -> Reply {
        self.send(
            login,
            "PUT /v1/sys/leases/renew",
            json!({"lease_id": id, "increment": increment}),
        )
        .await
    }

    pub(super) async fn update_policy(&self, text: &str) -> Reply {
        self.send("admin", "PATCH /policies/demo/policy/root", text).await
    }

    pub(super) fn leases(&self, phase: Phase) -> Vec<LeaseId> {
        self.server.state.read(|view| {
            view.state
                .leases()
                .all()
                .filter(|(_, lease)| lease.due().0 == phase)
                .map(|(id, _)| id)
                .collect()
        })
    }

    pub(super) fn has_leases(&self) -> bool {
        !self.server.state.read(|view| view.state.leases().is_empty())
    }

    /// Waits for a lease in this phase.
    pub(super) async fn next(&self, phase: Phase) -> LeaseId {
        let mut applied = self.server.consensus.applied.subscribe();
        let found = applied.wait_for(|_| !self.leases(phase).is_empty());
        drop(tokio::time::timeout(Duration::from_mins(1), found).await.unwrap());
        self.leases(phase)[0]
    }

    /// Whether the log accepts this step of the leader.
    pub(super) fn advance(&self, id: LeaseId, step: Step) -> bool {
        let command = Command::Lease {
            now: self.server.clock.now(),
            command: LeaseCommand::Advance(vec![(id, step)]),
        };
        let reply = self.server.consensus.commit(self.server.envelope(Actor::Node, command)).reply;
        outcome::codec::decode(&reply).unwrap().is_ok()
    }

    pub(super) fn pass(&self, seconds: u64) {
        self.server.clock.advance(Duration::from_secs(seconds));
    }
}

#[track_caller]
pub(super) fn assert_error(reply: &Reply, status: u16, text: &str) {
    assert!(
        reply.status == status && reply.text().contains(text),
        "{} {}",
        reply.status,
        reply.text()
    );
}
