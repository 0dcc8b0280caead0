//! Changes in the account `demo` that must succeed.

use conclave_domain::model::command::{Actor, Command};
use http::Method;
use serde_json::json;

use super::{Reply, TestServer, only_member};

impl TestServer {
    pub(crate) async fn succeed_as(
        &self,
        login: &str,
        method: Method,
        uri: &str,
        body: &str,
    ) -> Reply {
        let reply = self.send_as(&format!("demo/{login}"), &method, uri, body.to_owned()).await;
        assert!(reply.status.is_success(), "{uri} {body}: {} {}", reply.status, reply.text());
        reply
    }

    pub(crate) async fn update_root(&self, text: &str) -> Reply {
        self.succeed_as("admin", Method::PATCH, "/policies/demo/policy/root", text).await
    }

    /// Applies the command with which a restore begins the new cluster.
    pub(crate) fn refound(&self, node: u64) {
        self.propose(Actor::Node, Command::RefoundCluster { node, member: only_member() });
    }

    /// `action` is `rebind`, `unbind` or `confirm`, and `role` has no account.
    pub(crate) async fn release_binding(&self, authenticator: &str, action: &str, role: &str) {
        let body = json!({ "role": format!("demo:{role}") }).to_string();
        self.succeed_as("admin", Method::POST, &format!("/{authenticator}/demo/{action}"), &body)
            .await;
    }
}
