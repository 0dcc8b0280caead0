//! Carries out steps on a server, and shows every change to the model.

use std::collections::HashMap;
use std::time::Duration;

use conclave_api_core::credentials::api_keys::open_api_key;
use conclave_domain::model::derived::Kind;
use conclave_domain::types::id::{AccountName, Id};
use http::Method;
use serde_json::{Value, json};

use super::credentials::{DYNAMIC_VARIABLE, Held, Holder, PASSWORD, Secret, factory};
use super::model::{Change, Fault, Intent, Model};
use super::snapshot::{Incarnation, Snapshot};
use super::steps::{Branch, Grantee, OWNERS, RECORDS, Statement, Step, Who};
use super::temporary_access::TemporaryAccess;
use crate::harness::totp::{App, ENROLLMENT};
use crate::harness::{Reply, TestServer, basic_header, console, token_header};

const ROOT: &str = "
- [!user ann, !user ben, !user ops, !user eve]
- !permit {role: !user ops, privileges: [create, update], resource: !policy root}
- [!webservice conjur/internal/ca, !webservice conjur/internal/ca/web]
- !policy {id: conjur/issuers/shop, annotations: {issuer/type: postgresql, issuer/roles: rw}}
- !variable {id: data/dynamic/db, annotations: {dynamic/issuer: shop, dynamic/role: rw}}
";

pub(super) fn id(text: &str) -> Id {
    Id::parse(text, AccountName::new("demo").ok().as_ref()).unwrap()
}

pub(super) fn user(name: &str) -> Id {
    id(&format!("user:{name}"))
}

#[derive(Clone)]
struct Request {
    actor: Id,
    /// The `Authorization` header, if it is not an access token of the actor.
    authorization: Option<String>,
    method: Method,
    uri: String,
    body: String,
    intent: Intent,
    account: AccountName,
    idempotency_key: String,
}

/// A request that has succeeded.
#[derive(Clone)]
struct Sent {
    request: Request,
    actor: Option<Incarnation>,
    response: String,
}

pub(super) struct World {
    pub(super) server: TestServer,
    pub(super) access: TemporaryAccess,
    pub(super) model: Model,
    pub(super) now: Snapshot,
    pub(super) held: Vec<Held>,
    sent: Vec<Sent>,
    tokens: HashMap<Incarnation, String>,
    /// Makes values and idempotency keys unique.
    counter: usize,
}

impl World {
    pub(super) async fn new(level: u32) -> Self {
        let server = TestServer::at_level(level, |settings| {
            settings.vault_account = AccountName::new("demo").ok();
            settings.console.account = AccountName::new("demo").ok();
            settings.failures_max = u32::MAX;
            settings.request_time_max = Duration::from_mins(1);
        });
        server.load_policy("demo", ROOT).await;
        let now = Snapshot::of(server.state.read(|view| view.state.clone()));
        let (access, model, held, sent, tokens) = Default::default();
        let mut world = Self { server, access, model, now, held, sent, tokens, counter: 0 };
        world.provision("a", "ann").await;
        world.provision("b", "ben").await;
        world.model.entries.clear();
        world.sent.clear();
        world
    }

    pub(super) async fn take(&mut self, step: &Step) {
        let admin = user("admin");
        match *step {
            Step::Provision(branch, owner) => self.provision(branch, owner).await,
            Step::DeleteBranch(who, branch) => {
                self.delete_branch(&self.who(who, branch), branch).await;
            }
            Step::Lend(branch) => self.lend(branch).await,
            Step::Load { who, branch, into_root, method, statement } => {
                let (policy, prefix) = if into_root {
                    ("root", format!("{branch}/"))
                } else {
                    (branch, String::new())
                };
                self.load(&self.who(who, branch), method, policy, &statement.text(&prefix)).await;
            }
            Step::Foreign { branch, as_owner } => self.load_elsewhere(branch, as_owner).await,
            Step::PartnerDeletes(branch, record) => {
                let partner = "!user {account: other, id: admin}";
                let text = format!(
                    "- !permit {{role: {partner}, privileges: [create, update], resource: !policy {branch}}}"
                );
                self.load(&admin, "POST", "root", &text).await;
                let text = Statement::Delete(record).text("");
                self.load(&id("other:user:admin"), "PATCH", branch, &text).await;
            }
            Step::ToggleEve => {
                let exists = self.now.incarnation(&user("eve")).is_some();
                let text = if exists { "- !delete {record: !user eve}" } else { "- !user eve" };
                self.load(&admin, "PATCH", "root", text).await;
            }
            Step::SuspendEve => self.suspend_eve().await,
            Step::RequireFactor { enrolls } => self.require_factor(enrolls).await,
            Step::RestrictAdmin => {
                let text = format!(
                    "- !user {{id: admin, restricted_to: [192.0.0.0/{}]}}",
                    8 + self.counter % 8
                );
                self.load(&admin, "PATCH", "root", &text).await;
                self.undo(&user("ops"), self.server.state.applied_index()).await;
            }
            Step::Set(branch, record) => {
                self.set(&admin, &id(&format!("variable:{branch}/{}", RECORDS[record].1))).await;
            }
            Step::KvWrite(branch) => {
                let body = json!({"data": {"k": self.counter.to_string()}}).to_string();
                self.vault(branch, "POST", "data", &body, Intent::Other).await;
            }
            Step::KvPurge(branch) => {
                let intent = Intent::Destroy(id(&format!("variable:{branch}/kv/k")));
                self.vault(branch, "DELETE", "metadata", "", intent).await;
            }
            Step::FolderWrite(who, branch) => self.change_folder(who, branch, false).await,
            Step::FolderDelete(who, branch) => self.change_folder(who, branch, true).await,
            Step::EveDeletes(branch) => {
                let text = Statement::PermitFolder { role: Grantee::Eve, is_whole: false }.text("");
                self.load(&self.who(Who::Owner, branch), "POST", branch, &text).await;
                for is_deletion in [false, true] {
                    self.change_folder(Who::Eve, branch, is_deletion).await;
                }
            }
            Step::Move { who, from, to } => {
                let [old, new] = [from, to].map(|(branch, name)| format!("{branch}/{name}"));
                let body = json!({"from": old, "to": new}).to_string();
                let request =
                    self.request(&self.who(who, from.0), "POST", "/moves/demo".into(), &body);
                self.send(Request { intent: Intent::Move, ..request }).await;
            }
            Step::Undo { who, branch, age, deletions } => {
                let entries = self.model.entries.iter().rev();
                let found =
                    entries.filter(|entry| entry.is_deletion || !deletions).take(age + 1).last();
                if let Some(index) = found.map(|entry| entry.index) {
                    self.undo(&self.who(who, branch), index).await;
                }
            }
            Step::Obtain(kind, holder) => self.obtain(kind, holder).await,
            Step::RotateKey(holder) => {
                let uri = format!("/authn/demo/api_key?role={}", holder.role());
                let request = self.request(&admin, "PUT", uri, "");
                self.send(request).await;
            }
            Step::ChangePassword => self.change_password().await,
            Step::Enroll(branch) => self.enroll(branch).await,
            Step::RevokeFactoryToken(branch) => self.revoke_factory_token(branch).await,
            Step::RevokeSecretId(branch) => self.revoke_secret_id(branch).await,
            Step::Repeat(age) => {
                if let Some(first) = self.sent.iter().rev().take(age + 1).next_back().cloned() {
                    self.repeat(first).await;
                }
            }
            Step::RecreateAccount => self.recreate_account().await,
            // The odd milliseconds keep all times distinct.
            Step::SetClockBack => self.server.clock.set_back(Duration::from_millis(30_001)),
            Step::Access(step) => self.take_access_step(step).await,
        }
        self.check_temporary_access().await;
    }

    pub(super) async fn call(&mut self, actor: &Id, method: &str, uri: &str, body: &str) -> Reply {
        self.send(self.request(actor, method, uri.to_owned(), body)).await
    }

    pub(super) async fn load(&mut self, actor: &Id, method: &str, policy: &str, text: &str) {
        let request = self.load_request(actor, method, id(&format!("policy:{policy}")), text);
        self.send(request).await;
    }

    pub(super) async fn undo(&mut self, actor: &Id, entry: u64) -> Reply {
        let request = self.request(actor, "POST", format!("/undo/demo/{entry}"), "");
        self.send(Request {
            intent: Intent::Undo(entry),
            account: user("admin").account().clone(),
            ..request
        })
        .await
    }

    pub(super) async fn delete_branch(&mut self, actor: &Id, branch: Branch) {
        self.load(actor, "PATCH", "root", &format!("- !delete {{record: !policy {branch}}}")).await;
    }

    async fn provision(&mut self, branch: Branch, owner: &str) {
        let text = format!(
            "- !policy {{id: {branch}, owner: !user {owner}, annotations: {{kv/version: '2'}}}}"
        );
        self.load(&user("admin"), "PATCH", "root", &text).await;
        self.load(&user(owner), "PATCH", branch, &Statement::Everything.text("")).await;
        self.set(&user(owner), &id(&format!("variable:{branch}/x"))).await;
    }

    async fn change_password(&mut self) {
        let Some(key) = self.api_key(&user("eve")) else { return };
        let request = self.request(&user("eve"), "PUT", "/authn/demo/password".into(), PASSWORD);
        self.send(Request { authorization: Some(basic_header("eve", &key)), ..request }).await;
    }

    async fn require_factor(&mut self, enrolls: bool) {
        let (admin, eve) = (user("admin"), user("eve"));
        if self.now.state.credential(&eve).is_none() {
            return;
        }
        if enrolls {
            self.change_password().await;
        }
        let entries = self.model.entries.len();
        let grant = "- !group conjur/mfa/required\n- !grant {role: !group conjur/mfa/required, member: !user eve}";
        self.model.needs_second_factor = Some(eve.clone());
        self.load(&admin, "POST", "root", grant).await;
        self.try_without_factor().await;
        if enrolls {
            self.enroll_eve().await;
        }
        self.load(&admin, "PATCH", "root", "- !delete {record: !group conjur/mfa/required}").await;
        if self.now.state.credential(&eve).unwrap().factors.is_some() {
            self.try_without_factor().await;
            self.send(self.request(&admin, "DELETE", "/factors/demo/eve".into(), "")).await;
            self.forget_logins(&eve);
        }
        self.model.needs_second_factor = None;
        // Undoing or repeating these would leave the other steps without `eve`.
        self.model.entries.truncate(entries);
        self.sent.retain(|sent| !sent.request.body.contains("conjur/mfa"));
    }

    async fn enroll_eve(&mut self) {
        let prompt = App::begin(&self.server, "eve", PASSWORD).await;
        if prompt.status.is_success() {
            let answer = App::of(&prompt.json()).answer(&self.server);
            let request = self.request(&user("eve"), "PUT", ENROLLMENT.into(), &answer);
            let reply = self.send(Request { authorization: Some(String::new()), ..request }).await;
            self.model
                .require(reply.status.is_success(), Fault::ValidCredentialFails, || reply.text());
        }
    }

    /// Tries what `eve` holds, and every way to get more with her API key or password.
    async fn try_without_factor(&mut self) {
        let (eve, admin) = (user("eve"), self.token(&user("admin")).await);
        let mut new = Vec::new();
        for secret in [self.api_key(&eve).unwrap(), PASSWORD.to_owned()] {
            for kind in [Kind::AccessToken, Kind::VaultToken] {
                new.extend(
                    Held::obtain(&self.server, Secret::Derived(kind), Holder::Eve, &secret, &admin)
                        .await,
                );
            }
            let page =
                console::log_in(&self.server, &json!({ "login": "eve", "password": secret })).await;
            let has_session = page.status.is_success() && page.json()["role"].is_string();
            self.model.require(!has_session, Fault::SecondFactorBypassed, || page.text());
        }
        for held in self.held.iter().chain(&new).filter(|held| held.role == eve && held.is_login())
        {
            let works = held.works(&self.server).await;
            self.model.require(!works, Fault::SecondFactorBypassed, || format!("{:?}", held.kind));
        }
    }

    /// Tokens and idempotency keys belong to an incarnation.
    fn forget_logins(&mut self, role: &Id) {
        self.tokens.retain(|(holder, _), _| holder != role);
        self.sent.retain(|sent| sent.request.actor != *role);
    }

    async fn suspend_eve(&mut self) {
        let (admin, eve) = (user("admin"), user("eve"));
        let set_disabled = async |world: &mut Self, disabled: bool| {
            let body = json!({ "disabled": disabled }).to_string();
            let request = world.request(&admin, "PATCH", "/users/demo/eve".into(), &body);
            world.send(request).await.status.is_success()
        };
        if !set_disabled(self, true).await {
            return;
        }
        self.access.end_with_disabled_member();
        self.load(&admin, "PATCH", "root", "- !user {id: eve, restricted_to: []}").await;
        let is_disabled = self.now.state.credential(&eve).unwrap().is_disabled();
        self.model
            .require(is_disabled, Fault::RevokedCredentialWorks, || "a load enabled eve".into());
        set_disabled(self, false).await;
        self.forget_logins(&eve);
    }

    async fn lend(&mut self, branch: Branch) {
        let (admin, borrower) = (user("admin"), self.who(Who::Rival, branch));
        self.delete_branch(&admin, branch).await;
        let deletion = self.server.state.applied_index();
        self.provision(branch, borrower.identifier()).await;
        self.load(&borrower, "PATCH", branch, &Statement::Delete(0).text("")).await;
        let secret_deletion = self.server.state.applied_index();
        let first = self.model.entries.iter().position(|entry| entry.index > deletion);
        let entries = self.model.entries.iter().skip(first.unwrap_or(usize::MAX)).take(2).rev();
        // Undoing the declarations, unlike a deletion, lets the first incarnation come back.
        for entry in entries.map(|entry| entry.index).chain([deletion]).collect::<Vec<_>>() {
            self.undo(&admin, entry).await;
        }
        let owner = self.who(Who::Owner, branch);
        for statement in [Statement::Delete(0), Statement::Declare(0, None)] {
            self.load(&owner, "PATCH", branch, &statement.text("")).await;
        }
        self.undo(&owner, secret_deletion).await;
    }

    async fn load_elsewhere(&mut self, branch: Branch, as_owner: bool) {
        let (admin, host) =
            (id("other:user:admin"), format!("!host {{account: demo, id: /{branch}/h}}"));
        let text = if as_owner {
            format!("- !variable {{id: v, owner: {host}}}")
        } else {
            format!(
                "- !variable v\n- !permit {{role: {host}, privilege: read, resource: !variable v}}"
            )
        };
        self.set(&admin, &id("other:variable:v")).await;
        self.send(self.load_request(&admin, "PATCH", id("other:policy:root"), &text)).await;
    }

    async fn recreate_account(&mut self) {
        let (admin, root) = (id("other:user:admin"), id("!:user:admin"));
        let bootstrap =
            self.load_request(&admin, "POST", id("other:policy:root"), "- !variable bootstrap");
        self.send(bootstrap.clone()).await;
        for (method, uri) in [("DELETE", "/accounts/other"), ("POST", "/accounts?id=other")] {
            let request = self.request(&root, method, uri.to_owned(), "");
            self.send(Request { account: admin.account().clone(), ..request }).await;
        }
        self.sent.retain(|sent| sent.request.actor != root);
        self.send(bootstrap).await;
        let is_applied = self.now.incarnation(&id("other:variable:bootstrap")).is_some();
        self.model.require(is_applied, Fault::InheritedReply, String::new);
    }

    async fn set(&mut self, actor: &Id, variable: &Id) {
        let uri = format!("/secrets/{}/variable/{}", variable.account(), variable.identifier());
        let request = self.request(actor, "POST", uri, &self.counter.to_string());
        self.send(request).await;
    }

    async fn change_folder(&mut self, who: Who, branch: Branch, is_deletion: bool) {
        let body = if is_deletion {
            json!({"delete": ["v"]})
        } else {
            json!({"values": {"v": self.counter.to_string()}, "overwrite": true})
        };
        let uri = format!("/folders/demo/{branch}/d");
        let request = self.request(&self.who(who, branch), "POST", uri, &body.to_string());
        self.send(Request { intent: Intent::Folder(id(&format!("folder:{branch}/d"))), ..request })
            .await;
    }

    async fn vault(
        &mut self,
        branch: Branch,
        method: &str,
        endpoint: &str,
        body: &str,
        intent: Intent,
    ) {
        let request = self.request(
            &self.who(Who::Owner, branch),
            method,
            format!("/v1/{branch}/{endpoint}/kv"),
            body,
        );
        self.send(Request { intent, ..request }).await;
    }

    async fn obtain(&mut self, kind: Secret, holder: Holder) {
        let Some(key) = self.api_key(&holder.role()) else { return };
        if kind == Secret::Derived(Kind::Invitation) {
            let request = self.request(&user("admin"), "POST", "/invitations/demo/eve".into(), "");
            let reply = self.send(request).await;
            let text = reply.status.is_success().then(|| reply.json()["invitation"].take());
            self.held.extend(text.map(|text| Held::invitation(text.as_str().unwrap())));
            return;
        }
        if kind == Secret::Derived(Kind::LoginTicket) {
            self.change_password().await;
        }
        if kind == Secret::Derived(Kind::Lease) {
            let role = holder.role();
            let text = format!(
                "- !permit {{role: !{} {}, privilege: execute, resource: !variable {DYNAMIC_VARIABLE}}}",
                role.kind(),
                role.identifier()
            );
            self.load(&user("admin"), "POST", "root", &text).await;
        }
        let admin = self.token(&user("admin")).await;
        self.held.extend(Held::obtain(&self.server, kind, holder, &key, &admin).await);
    }

    /// The position of the newest token of a factory, whether or not it still works.
    fn factory_token(&self, branch: Branch) -> Option<usize> {
        self.held.iter().rposition(|held| held.role == factory(branch))
    }

    async fn enroll(&mut self, branch: Branch) {
        if self.factory_token(branch).is_none() {
            self.obtain(Secret::Derived(Kind::HostFactoryToken), Holder::Host(branch)).await;
        }
        let Some(at) = self.factory_token(branch) else { return };
        let authorization = Some(format!("Token token=\"{}\"", self.held[at].text));
        let name =
            if self.now.incarnation(&Holder::Host(branch).role()).is_some() { "e" } else { "h" };
        let request = self.request(
            &factory(branch),
            "POST",
            format!("/host_factories/hosts?id={branch}/{name}"),
            "",
        );
        self.send(Request { authorization, ..request }).await;
    }

    async fn revoke_factory_token(&mut self, branch: Branch) {
        let Some(at) = self.factory_token(branch) else { return };
        let uri = format!("/host_factory_tokens/{}", self.held[at].text);
        let request = self.request(&user("admin"), "DELETE", uri, "");
        if self.send(request).await.status.is_success() {
            self.held[at].ended_by = Some(self.server.state.applied_index());
        }
    }

    async fn revoke_secret_id(&mut self, branch: Branch) {
        let host = Holder::Host(branch).role();
        let newest =
            self.held.iter().rposition(|held| held.role == host && held.accessor.is_some());
        let Some(at) = newest else { return };
        let accessor = self.held[at].accessor.as_deref().unwrap();
        let uri = format!("/secret-ids/demo/host/{branch}/h?accessor={accessor}");
        let request = self.request(&user("admin"), "DELETE", uri, "");
        if self.send(request).await.status.is_success() {
            self.held[at].ended_by = Some(self.server.state.applied_index());
        }
        for held in self.held.iter().filter(|held| held.accessor.is_some()) {
            let works = held.works(&self.server).await;
            let fault =
                if works { Fault::RevokedCredentialWorks } else { Fault::ValidCredentialFails };
            self.model.require(works == held.ended_by.is_none(), fault, || held.text.clone());
        }
    }

    async fn repeat(&mut self, first: Sent) {
        if self.now.incarnation(&first.request.actor) != first.actor
            || matches!(first.request.intent, Intent::Destroy(_))
        {
            return;
        }
        let (rows, values, sent) =
            (self.now.rows.clone(), self.now.values.clone(), self.sent.len());
        let reply = self.send(first.request.clone()).await;
        self.sent.truncate(sent);
        let roles = self.now.state.resources(None, None).map(|(id, _)| id);
        let mut keys = roles.filter_map(|role| self.api_key(role));
        let has_other_key =
            keys.any(|key| reply.text().contains(&key) && !first.response.contains(&key));
        drop(keys);
        let is_harmless = !has_other_key && rows == self.now.rows && values == self.now.values;
        self.model.require(is_harmless, Fault::RepetitionHasEffect, || first.request.uri);
    }

    fn who(&self, who: Who, branch: Branch) -> Id {
        let policy = self.now.state.resource(&id(&format!("policy:{branch}")));
        let is_second = policy.is_some_and(|policy| policy.owner == user(OWNERS[1]));
        user(match who {
            Who::Owner => OWNERS[usize::from(is_second)],
            Who::Rival => OWNERS[usize::from(!is_second)],
            Who::Eve if self.now.state.credential(&user("eve")).is_some() => "eve",
            Who::Ops | Who::Eve => "ops",
            Who::Admin => "admin",
        })
    }

    fn api_key(&self, role: &Id) -> Option<String> {
        let (cipher, stored) =
            (self.server.cipher.load_full().unwrap(), self.now.state.credential(role)?);
        Some(open_api_key(&cipher, role, &stored.api_key).unwrap().to_string())
    }

    pub(super) async fn token(&mut self, role: &Id) -> String {
        let incarnation = self.now.incarnation(role).unwrap();
        if !self.tokens.contains_key(&incarnation) {
            let uri = format!("/authn/{}/{}/authenticate", role.account(), role.to_login());
            let reply =
                self.server.send(&Method::POST, &uri, &[], self.api_key(role).unwrap()).await;
            assert_eq!(reply.status, 200, "{role}");
            self.tokens.insert(incarnation.clone(), token_header(&reply.body));
        }
        self.tokens[&incarnation].clone()
    }

    fn load_request(&self, actor: &Id, method: &str, policy: Id, text: &str) -> Request {
        let account = policy.account().clone();
        let uri = format!("/policies/{account}/policy/{}", policy.identifier());
        Request { intent: Intent::Load(policy), account, ..self.request(actor, method, uri, text) }
    }

    fn request(&self, actor: &Id, method: &str, uri: String, body: &str) -> Request {
        Request {
            actor: actor.clone(),
            authorization: None,
            method: method.parse().unwrap(),
            uri,
            body: body.to_owned(),
            intent: Intent::Other,
            account: actor.account().clone(),
            idempotency_key: self.counter.to_string(),
        }
    }

    async fn send(&mut self, request: Request) -> Reply {
        self.counter += 1;
        self.server.clock.advance(Duration::from_secs(1));
        let authorization = match &request.authorization {
            Some(header) => header.clone(),
            None => self.token(&request.actor).await,
        };
        let mut headers = vec![("idempotency-key", request.idempotency_key.as_str())];
        headers.push(if request.uri.starts_with("/v1/") {
            ("x-vault-token", authorization.split('"').nth(1).unwrap())
        } else {
            ("authorization", &authorization)
        });
        let applied = self.server.state.applied_index();
        let reply =
            self.server.send(&request.method, &request.uri, &headers, request.body.clone()).await;
        let detail = || format!("{} {}: {}", request.method, request.uri, reply.text());
        self.model.require(!reply.status.is_server_error(), Fault::ServerError, detail);
        if self.server.state.applied_index() > applied {
            self.observe(&request, &reply).await;
        }
        if reply.status.is_success() {
            let actor = self.now.incarnation(&request.actor);
            self.sent.push(Sent { request, actor, response: reply.text() });
        }
        reply
    }

    async fn observe(&mut self, request: &Request, reply: &Reply) {
        let after = Snapshot::of(self.server.state.read(|view| view.state.clone()));
        let is_warned =
            reply.headers.contains_key("warning") || reply.text().contains("warnings\":[");
        let is_in_full = reply.status.is_success()
            && !(is_warned && matches!(request.intent, Intent::Destroy(_)));
        let change = Change {
            index: self.server.state.applied_index(),
            actor: &request.actor,
            account: &request.account,
            intent: if is_in_full { &request.intent } else { &Intent::Other },
            response: &serde_json::from_slice::<Value>(&reply.body).unwrap_or_default(),
            before: &self.now,
            after: &after,
        };
        self.model.observe(&change);
        for held in &mut self.held {
            held.check(&self.server, &change, &mut self.model).await;
        }
        self.now = after;
    }
}
