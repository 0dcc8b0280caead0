//! The credentials that clients hold: how they get and use each kind, and when it has to end.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::derived::{Kind, Source};
use conclave_domain::model::lease::{LeaseCommand, LeaseState, Phase, Step};
use conclave_domain::types::id::Id;
use conclave_domain::types::time::Clock;
use http::Method;
use serde_json::json;

use super::model::{Change, Fault, Intent, Model};
use super::steps::Branch;
use crate::harness::acme::AcmeClient;
use crate::harness::console::{self, cookie};
use crate::harness::totp::{App, ENROLLMENT};
use crate::harness::{TestServer, token_header};

pub(super) const PASSWORD: &str = "Correct-Horse-9-Battery";
pub(super) const DYNAMIC_VARIABLE: &str = "data/dynamic/db";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Secret {
    ApiKey,
    Derived(Kind),
}

/// The kinds that end with anything. The others are verified elsewhere, and only expire.
pub(super) fn revocable() -> Vec<Secret> {
    let ends = |kind: &Kind| Source::ALL.iter().any(|source| kind.ends_with(*source));
    Kind::ALL.into_iter().filter(ends).map(Secret::Derived).chain([Secret::ApiKey]).collect()
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Holder {
    Eve,
    Host(Branch),
}

impl Holder {
    pub(super) fn role(self) -> Id {
        let text = match self {
            Self::Eve => "demo:user:eve".to_owned(),
            Self::Host(branch) => format!("demo:host:{branch}/h"),
        };
        text.parse().unwrap()
    }
}

pub(super) fn factory(branch: Branch) -> Id {
    format!("demo:host_factory:{branch}/f").parse().unwrap()
}

pub(super) struct Held {
    pub(super) kind: Secret,
    pub(super) role: Id,
    pub(super) text: String,
    acme: Option<AcmeClient>,
    /// Only a secret ID has one.
    pub(super) accessor: Option<String>,
    /// The entry that ended it.
    pub(super) ended_by: Option<u64>,
}

impl Held {
    /// `None` if the server refuses. `key` is the holder's API key, and `admin` an access token of `admin`.
    pub(super) async fn obtain(
        server: &TestServer,
        kind: Secret,
        holder: Holder,
        key: &str,
        admin: &str,
    ) -> Option<Self> {
        let mut role = holder.role();
        let login = role.to_login();
        let post = async |uri: String, headers: &[(&str, &str)], body: String| {
            Some(server.send(&Method::POST, &uri, headers, body).await)
                .filter(|reply| reply.status.is_success())
        };
        let access_token = async || {
            let uri = format!("/authn/demo/{}/authenticate", login.replace('/', "%2F"));
            Some(token_header(&post(uri, &[], key.to_owned()).await?.body))
        };
        let (mut acme, mut accessor) = (None, None);
        let text = match kind {
            Secret::ApiKey => key.to_owned(),
            Secret::Derived(Kind::AccessToken) => access_token().await?,
            Secret::Derived(Kind::VaultToken) => {
                let body = json!({ "role_id": login, "secret_id": key }).to_string();
                let reply = post("/v1/auth/approle/login".to_owned(), &[], body).await?;
                reply.json()["auth"]["client_token"].as_str()?.to_owned()
            }
            Secret::Derived(Kind::ConsoleSession) => {
                let reply =
                    console::log_in(server, &json!({ "login": login, "password": key })).await;
                reply.status.is_success().then(|| cookie(&reply))?
            }
            Secret::Derived(Kind::LoginTicket) => {
                let prompt = App::begin(server, &login, PASSWORD).await;
                prompt.status.is_success().then(|| App::of(&prompt.json()).ticket)?
            }
            Secret::Derived(Kind::SessionKey) => console::session_key(server, &login, key).await?,
            Secret::Derived(Kind::HostFactoryToken) => {
                let Holder::Host(branch) = holder else { return None };
                role = factory(branch);
                let uri = format!(
                    "/host_factory_tokens?host_factory={role}&expiration=2024-01-01T00:00:00Z"
                );
                let reply = post(uri, &[("authorization", admin)], String::new()).await?;
                reply.json()[0]["token"].as_str()?.to_owned()
            }
            Secret::Derived(
                kind @ (Kind::OwnAcmeBinding
                | Kind::OwnAcmeAccount
                | Kind::AssignedAcmeBinding
                | Kind::AssignedAcmeAccount),
            ) => {
                let Holder::Host(branch) = holder else { return None };
                let is_own = matches!(kind, Kind::OwnAcmeBinding | Kind::OwnAcmeAccount);
                let creator = if is_own { access_token().await? } else { admin.to_owned() };
                let uri = format!("/acme/demo/bindings?host={branch}/h&uses=50");
                let binding = post(uri, &[("authorization", &creator)], String::new()).await?;
                if matches!(kind, Kind::OwnAcmeAccount | Kind::AssignedAcmeAccount) {
                    let client = acme.insert(AcmeClient::unregistered());
                    assert_eq!(
                        client.register_with(server, "demo", &binding.json()).await.status,
                        201
                    );
                }
                binding.text()
            }
            Secret::Derived(Kind::SecretId) => {
                let Holder::Host(branch) = holder else { return None };
                let value = format!("the-secret-id-of-entry-{}", server.state.applied_index());
                let uri = format!("/secret-ids/demo/host/{branch}/h");
                let body = json!({ "secret_ids": [value] }).to_string();
                let reply = post(uri, &[("authorization", admin)], body).await?;
                accessor = reply.json()[0]["accessor"].as_str().map(str::to_owned);
                value
            }
            Secret::Derived(Kind::Invitation) => {
                panic!("it replaces a key, which the model must see")
            }
            Secret::Derived(Kind::Lease) => take_lease(server, &access_token().await?).await?,
            Secret::Derived(
                Kind::Seed | Kind::Certificate | Kind::JwtSvid | Kind::AwsCredentials,
            ) => {
                panic!("the model cannot check {kind:?}")
            }
        };
        Some(Self { kind, role, text, acme, accessor, ended_by: None })
    }

    pub(super) fn invitation(text: &str) -> Self {
        let (kind, role) = (Secret::Derived(Kind::Invitation), Holder::Eve.role());
        Self { kind, role, text: text.to_owned(), acme: None, accessor: None, ended_by: None }
    }

    /// Uses the credential without changing the policy.
    pub(super) async fn works(&self, server: &TestServer) -> bool {
        let get = async |uri: &str, header: (&str, &str)| {
            server.send(&Method::GET, uri, &[header], "").await.status.is_success()
        };
        let vault =
            async |token: &str| get("/v1/auth/token/lookup-self", ("x-vault-token", token)).await;
        match self.kind {
            Secret::ApiKey => {
                let pair = format!("{}:{}", self.role.to_login(), self.text);
                vault(&format!("key.{}", URL_SAFE_NO_PAD.encode(pair))).await
            }
            Secret::Derived(Kind::AccessToken) => {
                get("/whoami", ("authorization", &self.text)).await
            }
            Secret::Derived(Kind::VaultToken) => vault(&self.text).await,
            Secret::Derived(Kind::ConsoleSession) => {
                console::ask(server, &self.text, "/ui/api/whoami").await.status.is_success()
            }
            Secret::Derived(Kind::SessionKey) => {
                let login = self.role.to_login().replace('/', "%2F");
                let uri = format!("/authn/demo/{login}/authenticate");
                server.send(&Method::POST, &uri, &[], self.text.clone()).await.status.is_success()
            }
            Secret::Derived(Kind::LoginTicket) => {
                let without_factor = json!({ "ticket": self.text }).to_string();
                server.send(&Method::PUT, ENROLLMENT, &[], without_factor).await.status == 422
            }
            Secret::Derived(Kind::Invitation) => {
                let body = json!({ "invitation": self.text, "password": "too weak to be set" });
                server.send(&Method::POST, "/invitations", &[], body.to_string()).await.status
                    == 422
            }
            Secret::Derived(Kind::HostFactoryToken) => {
                let header = format!("Token token=\"{}\"", self.text);
                let uri = "/host_factories/hosts?id=conjur/reserved";
                server.send(&Method::POST, uri, &[("authorization", &header)], "").await.status
                    != 401
            }
            Secret::Derived(Kind::SecretId) => {
                let body = json!({ "role_id": self.role.to_login(), "secret_id": self.text });
                let uri = "/v1/auth/approle/login";
                server.send(&Method::POST, uri, &[], body.to_string()).await.status.is_success()
            }
            Secret::Derived(Kind::Lease) => server.state.read(|view| {
                let mut leases = view.state.leases().all();
                leases.any(|(id, lease)| {
                    format!("{id:?}") == self.text && lease.state == LeaseState::Active
                })
            }),
            Secret::Derived(_) => {
                let reply = if let Some(client) = &self.acme {
                    client
                        .send_example(server, "192.0.2.7", "", "/acme/demo/internal/web/account/1")
                        .await
                } else {
                    let binding = serde_json::from_str(&self.text).unwrap();
                    AcmeClient::unregistered().register_with(server, "demo", &binding).await
                };
                reply.status.is_success()
            }
        }
    }

    /// Whether it gives access to secrets through the API, and therefore needs a second factor.
    pub(super) fn is_login(&self) -> bool {
        !matches!(self.kind, Secret::Derived(Kind::Invitation | Kind::LoginTicket | Kind::Lease))
    }

    fn ends_with(&self, source: Source) -> bool {
        match self.kind {
            Secret::ApiKey => matches!(source, Source::Role | Source::ApiKey),
            Secret::Derived(kind) => kind.ends_with(source),
        }
    }

    /// Tries the credential again if its role has changed.
    pub(super) async fn check(
        &mut self,
        server: &TestServer,
        change: &Change<'_>,
        model: &mut Model,
    ) {
        let [before, after] = [change.before, change.after].map(|side| {
            let stored = side.state.credential(&self.role);
            let (key, password) =
                stored.map(|row| (row.api_key_digest, &row.password_hash)).unzip();
            (side.incarnation(&self.role), key, password, stored.is_some_and(|row| row.disabled))
        });
        let [was_enrolled, is_enrolled] = [change.before, change.after]
            .map(|side| side.state.credential(&self.role).is_some_and(|row| row.factors.is_some()));
        let is_restoration = self.is_restored_by(change);
        if before == after && was_enrolled == is_enrolled && !is_restoration {
            return;
        }
        let changed = [
            (
                Source::Role,
                before.0 != after.0
                    || (after.3
                        || was_enrolled != is_enrolled
                            && self.kind != Secret::Derived(Kind::Lease))
                        && self.kind != Secret::ApiKey,
            ),
            (Source::ApiKey, before.1 != after.1),
            (Source::Password, before.2 != after.2),
        ];
        if changed.iter().any(|(source, has_changed)| *has_changed && self.ends_with(*source)) {
            self.ended_by.get_or_insert(change.index);
        }
        let works = self.works(server).await;
        // A factory that was declared again is not the one that the token came from.
        if works && is_restoration && before.0 != after.0 {
            self.ended_by = None;
        }
        let fault = if works { Fault::RevokedCredentialWorks } else { Fault::ValidCredentialFails };
        if !works && model.needs_second_factor == Some(self.role.clone()) {
            return;
        }
        model.require(works == (self.ended_by.is_none() && !after.3), fault, || {
            format!("{:?} of {} at {}", self.kind, self.role, change.index)
        });
    }

    /// Whether the request undoes the deletion of this very credential, and says so.
    fn is_restored_by(&self, change: &Change<'_>) -> bool {
        let is_listed = change.response["restored"].as_array().into_iter().flatten().any(|item| {
            match self.kind {
                Secret::ApiKey => item["kind"] == "api-key" && item["id"] == self.role.to_string(),
                Secret::Derived(Kind::SecretId) => {
                    item["kind"] == "secret-id" && item["id"] == self.role.to_string()
                }
                Secret::Derived(kind) => {
                    kind == Kind::HostFactoryToken && item["kind"] == "host-factory-token"
                }
            }
        });
        is_listed && matches!(change.intent, Intent::Undo(entry) if self.ended_by == Some(*entry))
    }
}

/// Takes the leader's step, and returns the ID of the lease.
async fn take_lease(server: &TestServer, token: &str) -> Option<String> {
    let mut granted = None;
    let leader = async {
        let mut applied = server.consensus.applied.subscribe();
        loop {
            let new = server.state.read(|view| {
                let mut leases = view.state.leases().all();
                leases.find(|(_, lease)| lease.due().0 == Phase::Creating).map(|(id, _)| id)
            });
            if let Some(id) = new {
                let command = LeaseCommand::Advance(vec![(id, Step::Activate)]);
                server.propose(Actor::Node, Command::Lease { now: server.clock.now(), command });
                granted = Some(format!("{id:?}"));
            }
            applied.changed().await.unwrap();
        }
    };
    let (uri, headers) =
        (format!("/secrets/demo/variable/{DYNAMIC_VARIABLE}"), [("authorization", token)]);
    let reply = tokio::select! {
        reply = server.send(&Method::GET, &uri, &headers, "") => reply,
        never = leader => never,
    };
    granted.filter(|_| reply.status.is_success())
}
