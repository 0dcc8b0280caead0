//! A server with a mount of each version, and callers with different privileges.

use std::ops::Deref;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use conclave_api_core::ports::Secret;
use conclave_api_core::request::secret_value::seal_value;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::feature_level;
use conclave_domain::model::records::NewValue;
use conclave_domain::rules::folder_write::{self, FolderWrite};
use conclave_domain::types::id::{AccountName, Id};
use serde_json::{Value, json};

use crate::harness::{Reply, TestServer};

/// The body of the policy `secret`.
pub(super) const MOUNT: &str = "[!group readers, !group writers, \
    !variable mixed/allowed, !variable mixed/visible, !variable mixed/hidden]";
pub(super) const POLICY: &str = "
- [!user reader, !user writer, !user partial, !user viewer, !user stranger]
- !policy {id: secret, annotations: {kv/version: '2'}}
- !policy {id: team/kv, annotations: {kv/version: '1'}}
- !policy {id: app, body: [!variable db/user, !variable db/password, !variable db/tls/key]}
";
pub(super) const GRANTS: &str = "
- !grant {role: !group secret/readers, member: !user reader}
- !grant {role: !group secret/writers, member: !user writer}
- !permit {role: !user partial, privileges: [execute, update], resource: !variable secret/mixed/allowed}
- !permit {role: [!user partial, !user viewer], privilege: read, resource: !variable secret/mixed/visible}
";

/// A statement that permits a role, given as its tag and ID, on a folder.
pub(super) fn permit(role: &str, privileges: &str, folder: &str) -> String {
    format!("- !permit {{role: !{role}, privileges: [{privileges}], resource: !folder {folder}}}\n")
}

pub(super) struct Kv(TestServer);

impl Deref for Kv {
    type Target = TestServer;

    fn deref(&self) -> &TestServer {
        &self.0
    }
}

impl Kv {
    pub(super) async fn start() -> Self {
        Self::at_level(feature_level::NEWEST).await
    }

    pub(super) async fn at_level(level: u32) -> Self {
        let kv = Self(TestServer::at_level(level, |settings| {
            settings.vault_account = AccountName::new("demo").ok();
            settings.request_time_max = std::time::Duration::from_mins(1);
        }));
        kv.load_policy("demo", POLICY).await;
        kv.conjur("PUT /policies/demo/policy/secret", MOUNT).await.is(201);
        kv.load_policy("demo", GRANTS).await;
        kv
    }

    pub(super) fn token(&self, user: &str) -> String {
        let key = self.api_key(&format!("demo/{user}"));
        format!("key.{}", URL_SAFE_NO_PAD.encode(format!("{user}:{key}")))
    }

    /// `request` is a method and a path below `/v1`.
    pub(super) async fn call_with(
        &self,
        headers: &[(&str, &str)],
        request: &str,
        body: &str,
    ) -> Reply {
        let (method, path) = request.split_once(' ').unwrap();
        self.send(&method.parse().unwrap(), &format!("/v1/{path}"), headers, body.to_owned()).await
    }

    pub(super) async fn call(&self, user: &str, request: &str, body: &str) -> Reply {
        let token = self.token(user);
        let mut headers = vec![("x-vault-token", token.as_str()), ("x-request-id", "same")];
        headers.extend(
            request
                .starts_with("PATCH")
                .then_some(("content-type", "application/merge-patch+json")),
        );
        self.call_with(&headers, request, body).await
    }

    /// The `data` of a successful response.
    pub(super) async fn data(&self, user: &str, request: &str) -> Value {
        self.call(user, request, "").await.is(200).json()["data"].take()
    }

    /// Writes a path of `secret` as the administrator, and returns its version.
    pub(super) async fn put(&self, path: &str, data: Value) -> Value {
        let (request, body) =
            (format!("PUT secret/data/{path}"), json!({ "data": data }).to_string());
        self.call("admin", &request, &body).await.is(200).json()["data"]["version"].take()
    }

    /// The keys of a path of `secret`.
    pub(super) async fn get(&self, path: &str) -> Value {
        self.data("admin", &format!("GET secret/data/{path}")).await["data"].take()
    }

    /// Asserts that a request fails and leaves the mount `secret` as it was, and returns the error.
    pub(super) async fn refuses(
        &self,
        user: &str,
        request: &str,
        body: &str,
        status: u16,
    ) -> String {
        let rows = || {
            let rows = self.state.read(|view| view.state.rows());
            let texts = rows.iter().map(|row| format!("{row:?}"));
            texts.filter(|text| text.contains("secret/")).collect::<Vec<_>>()
        };
        let before = rows();
        let reply = self.call(user, request, body).await;
        assert_eq!(reply.status, status, "{user}: {request} {body:.80}: {}", reply.text());
        assert!(!before.is_empty() && before == rows(), "{request} changed the state");
        reply.json()["errors"][0].as_str().unwrap_or_default().to_owned()
    }

    /// Sends a request to Conjur's API as the administrator.
    pub(super) async fn conjur(&self, request: &str, body: impl Into<axum::body::Body>) -> Reply {
        self.conjur_as("admin", request, body).await
    }

    pub(super) async fn conjur_as(
        &self,
        user: &str,
        request: &str,
        body: impl Into<axum::body::Body>,
    ) -> Reply {
        let (method, path) = request.split_once(' ').unwrap();
        self.send_as(&format!("demo/{user}"), &method.parse().unwrap(), path, body).await
    }

    /// Loads a text into the root policy, and returns the warnings, which its dry run must have too.
    pub(super) async fn load_warnings(&self, method: &str, text: &str) -> String {
        let request = format!("{method} /policies/demo/policy/root");
        let preview = self.conjur(&format!("{request}?dryRun=true"), text.to_owned()).await.json();
        let loaded = self.conjur(&request, text.to_owned()).await.is(201).json();
        assert_eq!(preview["warnings"], loaded["warnings"]);
        let warnings = loaded["warnings"].as_array().into_iter().flatten();
        warnings.filter_map(Value::as_str).collect::<Vec<_>>().join("\n")
    }

    /// Commits a write to a folder, and returns its index.
    pub(super) fn write_folder(
        &self,
        user: &str,
        folder: &str,
        values: &[(&str, Option<&str>)],
    ) -> u64 {
        let folder: Id = format!("demo:folder:{folder}").parse().unwrap();
        let cipher = self.cipher.load_full().unwrap();
        let seal = |name: &str, text: &str| {
            let id = folder_write::variable(&folder, name).unwrap();
            let (sealed, fingerprint) =
                seal_value(&cipher, &id, &Secret::new(text.into())).unwrap();
            NewValue { sealed, fingerprint }
        };
        let values = values.iter();
        let values = values
            .map(|&(name, text)| (name.to_owned(), text.map(|text| seal(name, text))))
            .collect();
        let actor = Actor::Role(format!("demo:user:{user}").parse().unwrap());
        let write = FolderWrite { folder, values, overwrite: true, unchanged: [].into() };
        self.propose(actor, Command::WriteFolder(write, None));
        self.state.applied_index()
    }

    pub(super) async fn variable(&self, id: &str) -> Reply {
        self.conjur(&format!("GET /secrets/demo/variable/{id}"), "").await
    }

    /// The operation, result and resource of each audit record of a request.
    pub(super) async fn audit(&self, user: &str, request: &str, body: &str) -> Vec<String> {
        let before = self.spooled().len();
        self.call(user, request, body).await;
        let summary = |record: &Value| {
            let parts = [&record["operation"], &record["result"], &record["subject"]["resource"]];
            parts.map(|part| part.as_str().unwrap_or("-").replace("demo:variable:", "")).join(" ")
        };
        self.audit_records_after(before).iter().map(summary).collect()
    }
}

pub(super) trait Status {
    fn is(&self, status: u16) -> &Self;
}

impl Status for Reply {
    #[track_caller]
    fn is(&self, status: u16) -> &Self {
        assert_eq!(self.status, status, "{}", self.text());
        self
    }
}
