//! What the tests of all authenticators need: servers that may call mocks, variables, and checks of
//! logins that succeed, fail or find the node overloaded.

use std::time::Duration;

use axum::body::Body;
use conclave_api::Settings;
use conclave_api_core::ports::RaftRole;
use http::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::{Reply, TestServer};

impl TestServer {
    /// A server that may call this machine, has time for it, and does not limit failed logins.
    pub(crate) fn with_outbound_calls(adjust: impl FnOnce(&mut Settings)) -> Self {
        Self::with_settings(|settings| {
            settings.failures_max = u32::MAX;
            settings.request_time_max = Duration::from_secs(20);
            settings.outbound_networks = vec!["127.0.0.0/8".parse().unwrap()];
            settings.outbound_time_max = Duration::from_millis(1500);
            adjust(settings);
        })
    }

    /// Texts that [`TestServer::assert_refused`] must not find in an audit record.
    pub(crate) fn with_secrets(mut self, secrets: &[&'static str]) -> Self {
        self.secrets = secrets.to_vec();
        self
    }

    /// Sets a variable of the account `demo`.
    pub(crate) async fn set_variable(&self, id: &str, value: &str) {
        let uri = format!("/secrets/demo/variable/{}", utf8_percent_encode(id, NON_ALPHANUMERIC));
        let reply = self.send_as("demo/admin", &Method::POST, &uri, value.to_owned()).await;
        assert_eq!(reply.status, StatusCode::CREATED, "{id}: {}", reply.text());
    }

    pub(crate) async fn post_form(&self, path: &str, body: impl Into<Body>) -> Reply {
        let form = [("content-type", "application/x-www-form-urlencoded")];
        self.send(&Method::POST, path, &form, body).await
    }

    /// Posts to `/v1/auth/PATH` in the account `demo`.
    pub(crate) async fn post_vault_auth(&self, path: &str, body: &Value) -> Reply {
        let namespace = [("x-vault-namespace", "demo")];
        self.send(&Method::POST, &format!("/v1/auth/{path}"), &namespace, body.to_string()).await
    }

    /// The last login through Vault's API was refused, with the reason only in the audit record.
    pub(crate) fn assert_vault_refused(&self, reply: &Reply, reason: &str) {
        let record = self.last_record();
        assert_eq!(reply.status, StatusCode::BAD_REQUEST, "{reason}: {record}");
        assert!(record["message"].as_str().unwrap().contains(reason), "{reason}: {record}");
        assert!(!reply.text().contains("CONJ"), "{}", reply.text());
    }

    /// The status of an authenticator of the account `demo`, such as `authn-jwt/ci`.
    pub(crate) async fn authenticator_status(&self, authenticator: &str) -> Reply {
        let path = format!("/{authenticator}/demo/status");
        self.send_as("demo/admin", &Method::GET, &path, "").await
    }

    /// Makes this node a follower that finds no leader, with a state that is fresh enough for
    /// logins.
    pub(crate) fn become_follower_without_leader(&self) {
        *self.consensus.role.lock().unwrap() = RaftRole::Follower;
        *self.consensus.age.lock().unwrap() = Some(Duration::from_secs(5));
        *self.consensus.read_barrier_fails.lock().unwrap() = true;
    }

    pub(crate) fn last_record(&self) -> Value {
        self.audit_records().pop().unwrap()
    }

    /// Checks that the audit log has this many refused logins or more, each with a reason.
    pub(crate) fn assert_refused_logins_at_least(&self, expected: usize) {
        let mut found = 0;
        for record in self.audit_records() {
            let message = record["message"].as_str().unwrap();
            if record["result"] == "failure" && message.contains(" with authenticator authn") {
                let (_, reason) = message.split_once(": ").unwrap_or_default();
                assert!(!reason.is_empty(), "refused without a reason: {record}");
                found += 1;
            }
        }
        assert!(found >= expected, "{found} logins were refused, expected {expected}");
    }

    /// The last login succeeded, as this role: `demo:host:apps/web`.
    pub(crate) fn assert_logged_in(&self, what: &str, reply: &Reply, role: &str) {
        let record = self.last_record();
        assert_eq!(reply.status, StatusCode::OK, "{what}: {record}");
        assert_eq!(record["user"], role, "{what}");
    }

    /// The last login was refused with this status, and with the reason in the audit record, not in
    /// the response. Clients learn only that a token has expired.
    pub(crate) fn assert_refused(&self, what: &str, reply: &Reply, status: u16, reason: &str) {
        let record = self.last_record();
        assert_eq!(reply.status.as_u16(), status, "{what}: {record}");
        if reason.starts_with("CONJ00016E") {
            let error = reply.json();
            assert_eq!(error["error"]["message"], "CONJ00016E Token expired", "{what}: {error}");
        } else if reply.status == StatusCode::SERVICE_UNAVAILABLE {
            assert_eq!(reply.json()["error"]["code"], "unavailable", "{what}");
            assert!(!reply.text().contains(reason), "{what}: {}", reply.text());
        } else if reply.status == StatusCode::PAYLOAD_TOO_LARGE {
            assert_eq!(reply.json()["error"]["code"], "payload_too_large", "{what}");
        } else {
            assert_eq!(reply.text(), "", "{what}");
        }
        assert_eq!(record["result"], "failure", "{what}");
        let message = record["message"].as_str().unwrap();
        assert!(message.contains(reason), "{what}: {message:?} does not contain {reason:?}");
        for value in reply.headers.values() {
            let value = value.to_str().unwrap_or_default();
            assert!(!value.contains("CONJ"), "{what}: a header contains {value:?}");
        }
        let record = record.to_string();
        for secret in &self.secrets {
            assert!(!record.contains(secret), "{what}: the record contains {secret}");
        }
    }

    /// So many of these logins got 503, each with this reason in its audit record.
    pub(crate) fn assert_overloaded(&self, replies: &[Reply], count: usize, reason: &str) {
        let refused = |reply: &&Reply| reply.status == StatusCode::SERVICE_UNAVAILABLE;
        assert_eq!(replies.iter().filter(refused).count(), count);
        let records = self.audit_records();
        let has_reason = |record: &&Value| record["message"].as_str().unwrap().contains(reason);
        assert_eq!(records.iter().filter(has_reason).count(), count, "{reason}");
    }
}

/// The status of a login whose reason, in a table of bad responses, is an outage.
pub(crate) fn outage_status(reason: &str) -> Option<u16> {
    match reason {
        "the server returned 500" => Some(502),
        "no response within" => Some(504),
        _ => None,
    }
}

/// Annotations of a webservice: those in `changes`, and the defaults that they do not replace.
pub(crate) fn with_defaults<'a>(
    changes: &[(&'a str, &'a str)],
    defaults: &[(&'a str, &'a str)],
) -> Vec<(&'a str, &'a str)> {
    let is_changed = |name: &str| changes.iter().any(|(changed, _)| *changed == name);
    let others = defaults.iter().filter(|(name, _)| !is_changed(name));
    changes.iter().chain(others).copied().collect()
}

/// An object, such as the claims of a token, with changes; null removes a field.
pub(crate) fn with_changes(mut object: Value, changes: &Value) -> Value {
    let fields = object.as_object_mut().unwrap();
    for (name, value) in changes.as_object().unwrap() {
        if value.is_null() {
            fields.remove(name);
        } else {
            fields.insert(name.clone(), value.clone());
        }
    }
    object
}
