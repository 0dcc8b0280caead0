//! The steps and invariants of temporary access. `eve` requests the group `temp`, which alone may use a webservice.

use std::time::Duration;

use conclave_api_core::ports::Clock as _;
use conclave_domain::model::access_request::AccessCommand;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::rules::access_request::due;
use conclave_domain::types::time::Timestamp;
use serde_json::json;

use super::model::Fault;
use super::world::{World, id, user};

const TTL: Duration = Duration::from_secs(10);
const POLICY: &str = "
- [!group {id: temp, annotations: {access/max-ttl: PT1H}}, !webservice guarded]
- !permit {role: !group temp, privilege: use, resource: !webservice guarded}
- !permit {role: !user eve, privilege: request, resource: !group temp}
- !permit {roles: [!user eve, !user ann, !user ops], privilege: approve, resource: !group temp}
";
/// Only `ann` is independent, because `ops` can obtain the credentials of `eve`.
pub(super) const APPROVERS: [&str; 3] = ["ann", "eve", "ops"];

#[derive(Debug, Clone, Copy)]
pub(super) enum AccessStep {
    /// A new request, and an approval of it if a user is named.
    Request(Option<&'static str>),
    /// Approves the newest request.
    Approve(&'static str),
    End,
    /// Lets the time of a membership pass. The leader may be slow to commit its end.
    Wait {
        commits: bool,
    },
}

#[derive(Default)]
pub(super) struct TemporaryAccess {
    /// The seeded bug: the server attributes every approval to `admin`.
    pub(super) confuses_approvers: bool,
    /// The path of the newest request.
    request: Option<String>,
    approved: Option<Approved>,
}

impl TemporaryAccess {
    pub(super) fn end_with_disabled_member(&mut self) {
        self.approved = None;
    }
}

struct Approved {
    request: String,
    until: Timestamp,
    incarnations: [Option<Timestamp>; 2],
}

impl World {
    pub(super) async fn take_access_step(&mut self, step: AccessStep) {
        if self.now.state.credential(&user("eve")).is_none() {
            return;
        }
        match step {
            AccessStep::Request(approver) => {
                self.load(&user("admin"), "POST", "root", POLICY).await;
                let body = json!({ "group": "temp", "ttl": TTL.as_secs(), "reason": "x" });
                let reply =
                    self.call(&user("eve"), "POST", "/requests/demo", &body.to_string()).await;
                if reply.status.is_success() {
                    self.access.request =
                        Some(format!("/requests/demo/{}", reply.json()["id"].as_str().unwrap()));
                }
                if let Some(approver) = approver {
                    self.approve(approver).await;
                }
            }
            AccessStep::Approve(approver) => self.approve(approver).await,
            AccessStep::End => {
                let Some(request) = self.access.request.clone() else { return };
                if self
                    .call(&user("eve"), "POST", &format!("{request}/end"), "")
                    .await
                    .status
                    .is_success()
                {
                    self.access.approved.take_if(|approved| approved.request == request);
                }
            }
            AccessStep::Wait { commits } => {
                self.server.clock.advance(TTL);
                let now = self.server.clock.now();
                if commits {
                    let keys = due(&self.now.state, now).map(|(key, _)| key.clone()).collect();
                    self.server.propose(Actor::Node, Command::Access(AccessCommand::Expire(keys)));
                    self.access.approved.take_if(|approved| approved.until <= now);
                }
            }
        }
    }

    async fn approve(&mut self, approver: &str) {
        let Some(request) = self.access.request.clone() else { return };
        let actor = user(if self.access.confuses_approvers { "admin" } else { approver });
        if self.call(&actor, "POST", &format!("{request}/approve"), "").await.status.is_success() {
            self.model.require(approver == "ann", Fault::SelfApproval, || approver.to_owned());
            let until = self.server.clock.now().after(TTL);
            self.access.approved =
                Some(Approved { request, until, incarnations: self.incarnations() });
            let has_access = self.has_access().await;
            let is_permitted = self.now.state.permissions(&id("webservice:guarded")).len() == 1;
            self.model.require(has_access == is_permitted, Fault::ValidCredentialFails, || {
                "approved access".to_owned()
            });
        }
    }

    fn incarnations(&self) -> [Option<Timestamp>; 2] {
        [user("eve"), id("group:temp")].map(|role| self.now.incarnation(&role).map(|(_, at)| at))
    }

    async fn has_access(&mut self) -> bool {
        let uri = "/resources/demo/webservice/guarded?check&privilege=use";
        let token = self.token(&user("eve")).await;
        self.server.send(&http::Method::GET, uri, &[("authorization", &token)], "").await.status
            == 204
    }

    /// After any step, `eve` has access only within the period of an approval for the same incarnations of both roles.
    pub(super) async fn check_temporary_access(&mut self) {
        let (incarnations, now) = (self.incarnations(), self.server.clock.now());
        self.access.approved.take_if(|approved| approved.incarnations != incarnations);
        let is_approved =
            self.access.approved.as_ref().is_some_and(|approved| now < approved.until);
        if self.access.request.is_some() && incarnations[0].is_some() && !is_approved {
            let has_access = self.has_access().await;
            self.model.require(!has_access, Fault::UnapprovedAccess, String::new);
        }
    }
}
