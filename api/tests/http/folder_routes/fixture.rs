//! A server with the folders `shop/dev` and `shop/prod`, and callers with different privileges on them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_domain::types::id::AccountName;
use http::Method;
use serde_json::{Value, json};

use crate::harness::{Reply, TestServer};

const POLICY: &str = "
- [!user dev, !user blind, !user viewer, !user eve]
- !permit {role: !user dev, privileges: [read, execute, update, create], resource: !folder shop/dev}
- !permit {role: !user blind, privileges: [update, create], resource: !folder shop/dev}
- !permit {role: !user viewer, privileges: [read], resource: !folder shop}
- !policy {id: conjur/issuers/db, annotations: {issuer/type: mysql, issuer/roles: ro}}
- !variable {id: data/dynamic/db, annotations: {dynamic/issuer: db, dynamic/role: ro}}
";
pub(super) const DEV: &str = "/folders/demo/shop%2Fdev";
pub(super) const PROD: &str = "/folders/demo/shop%2Fprod";

pub(super) struct Shop {
    pub(super) server: TestServer,
}

/// A response with what its request has caused.
pub(super) struct Outcome {
    pub(super) reply: Reply,
    /// The operation, result and resource of each audit record.
    pub(super) audit: Vec<String>,
    pub(super) has_written: bool,
}

impl Shop {
    pub(super) async fn start() -> Self {
        let server = TestServer::with_settings(|settings| {
            settings.dynamic_secrets_enabled = true;
            settings.vault_account = AccountName::new("demo").ok();
            settings.request_time_max = std::time::Duration::from_mins(1);
        });
        server.load_policy("demo", POLICY).await;
        Self { server }
    }

    pub(super) async fn send(
        &self,
        user: &str,
        uri: &str,
        headers: &[(&str, &str)],
        body: Option<&Value>,
    ) -> Outcome {
        let server = &self.server;
        let token = server.auth_header(&format!("demo/{user}")).await;
        let headers = [&[("authorization", token.as_str())][..], headers].concat();
        let (records, index) = (server.spooled().len(), server.state.applied_index());
        let method = if body.is_some() { Method::POST } else { Method::GET };
        let body = body.filter(|body| !body.is_null()).map_or_default(Value::to_string);
        let reply = server.send(&method, uri, &headers, body).await;
        let records = server.audit_records_after(records);
        assert!(!format!("{records:?}").contains("s3cret"), "{records:?}");
        let summary = |record: &Value| {
            let parts = [&record["operation"], &record["result"], &record["subject"]["resource"]];
            parts.map(|part| part.as_str().unwrap_or("-").replace("demo:variable:", "")).join(" ")
        };
        let audit = records.iter().map(summary).collect();
        Outcome { reply, audit, has_written: server.state.applied_index() > index }
    }

    pub(super) async fn get(&self, user: &str, uri: &str) -> Outcome {
        self.send(user, uri, &[], None).await
    }

    pub(super) async fn post(&self, user: &str, uri: &str, body: Value) -> Outcome {
        self.send(user, uri, &[], Some(&body)).await
    }

    pub(super) async fn set(&self, uri: &str, values: Value) {
        self.post("admin", uri, json!({"values": values, "overwrite": true})).await.ok();
    }

    pub(super) async fn value(&self, id: &str) -> Vec<u8> {
        let reply = self.get("admin", &format!("/secrets/demo/variable/{id}")).await.reply;
        assert_eq!(reply.status, 200, "{id}: {}", reply.text());
        reply.body
    }

    /// The values of a folder and its subfolders, by name.
    pub(super) async fn values(&self, folder: &str) -> Value {
        let export = self.get("admin", &format!("/folder-exports/demo/{folder}?format=json")).await;
        serde_json::from_str(export.ok()["content"].as_str().unwrap()).unwrap()
    }

    pub(super) async fn undo(&self, user: &str, uri: &str) -> Outcome {
        self.send(user, uri, &[], Some(&Value::Null)).await
    }

    pub(super) async fn destroy(&self, id: &str, version: u32) {
        let token = self.server.auth_header("demo/admin").await;
        let uri = format!("/secrets/demo/variable/{id}?version={version}");
        let reply = self.server.send(&Method::DELETE, &uri, &[("authorization", &token)], "").await;
        assert_eq!(reply.status, 200, "{}", reply.text());
    }

    /// Asserts that a change and its dry run fail in the same way, and returns the message.
    pub(super) async fn refuses(&self, user: &str, uri: &str, body: Value, status: u16) -> String {
        let preview = self.post(user, &format!("{uri}?dryRun=true"), body.clone()).await;
        let message = self.post(user, uri, body).await.error(status);
        assert_eq!(preview.error(status), message);
        message
    }
}

impl Outcome {
    #[track_caller]
    pub(super) fn ok(&self) -> Value {
        assert_eq!(self.reply.status, 200, "{}", self.reply.text());
        assert!(self.audit.iter().all(|record| record.contains(" success ")), "{:?}", self.audit);
        self.reply.json()
    }

    /// The name, action and version of each key of a change.
    #[track_caller]
    pub(super) fn keys(&self) -> Vec<String> {
        let summary = |key: &Value| {
            format!("{} {} {}", key["name"], key["action"], key["version"]).replace('"', "")
        };
        self.ok()["keys"].as_array().unwrap().iter().map(summary).collect()
    }

    #[track_caller]
    pub(super) fn undo_uri(&self) -> String {
        self.ok();
        format!("/undo/demo/{}", self.reply.headers["x-conclave-undo"].to_str().unwrap())
    }

    /// The action, ID, previous version and version of each secret of a change.
    #[track_caller]
    pub(super) fn secrets(&self) -> Vec<String> {
        summaries(&self.ok()["secrets"], &["action", "id", "previous_version", "version"])
    }

    /// The reason and resource of each conflict of an undo.
    #[track_caller]
    pub(super) fn conflicts(&self) -> Vec<String> {
        self.error(409);
        summaries(&self.reply.json()["conflicts"], &["reason", "resource"])
    }

    #[track_caller]
    pub(super) fn error(&self, status: u16) -> String {
        let text = self.reply.text();
        assert_eq!(self.reply.status, status, "{text}");
        assert!(!self.has_written && !text.contains("s3cret"), "{text}");
        self.reply.json()["error"]["message"].as_str().unwrap().to_owned()
    }
}

fn summaries(items: &Value, fields: &[&str]) -> Vec<String> {
    let summary = |item: &Value| {
        let parts: Vec<_> = fields.iter().map(|field| item[field].to_string()).collect();
        parts.join(" ").replace('"', "").replace("demo:variable:", "")
    };
    items.as_array().unwrap().iter().map(summary).collect()
}

pub(super) fn file(name: &str, text: &str) -> Value {
    json!({"file": {"name": name, "content": STANDARD.encode(text)}})
}
