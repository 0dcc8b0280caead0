//! A request to a route, before it has a caller and a node.

use bytes::Bytes;
use conclave_api::router::{ROUTES, Route};

use crate::node_client::Asked;
use crate::process::command::HarnessError;

const V2_MEDIA_TYPE: &str = "application/x.secretsmgr.v2beta+json";
/// Characters of a path that a message shows.
const SHOWN_CHARS: usize = 160;

#[derive(Debug, Clone)]
pub(super) struct RouteRequest {
    pub(super) route: &'static Route,
    /// Path and query.
    pub(super) target: String,
    pub(super) body: Bytes,
}

impl RouteRequest {
    pub(super) fn new(
        name: &str,
        target: impl Into<String>,
        body: impl Into<Bytes>,
    ) -> Result<Self, HarnessError> {
        let route = ROUTES.iter().copied().find(|route| route.name == name);
        let route = route.ok_or_else(|| HarnessError(format!("no route is named {name}")))?;
        Ok(Self { route, target: target.into(), body: body.into() })
    }

    pub(super) fn with_body(&self, body: &Bytes) -> Self {
        Self { body: body.clone(), ..self.clone() }
    }

    pub(super) fn with_parameters(&self, parameters: &str) -> Self {
        let separator = if self.target.contains('?') { '&' } else { '?' };
        Self { target: format!("{}{separator}{parameters}", self.target), ..self.clone() }
    }

    /// The request with the headers that its protocol needs, and without a credential.
    pub(super) fn to_asked(&self) -> Asked {
        let mut asked = Asked::new(self.route.method.clone(), &*self.target, self.body.clone());
        if self.route.name == "vault.kv_patch" {
            asked = asked.with_header("content-type", "application/merge-patch+json");
        } else if self.body.starts_with(b"{") {
            asked = asked.with_header("content-type", "application/json");
        }
        match self.route.name.split('.').next() {
            Some("v2" | "issuers") => asked.with_header("accept", V2_MEDIA_TYPE),
            Some("console") => asked.with_header("x-conclave-console", "1"),
            Some("acme") => asked.with_header("content-type", "application/jose+json"),
            _ => asked,
        }
    }

    pub(super) fn summary(&self) -> String {
        let target: String = self.target.chars().take(SHOWN_CHARS).collect();
        let (method, name, bytes) = (&self.route.method, self.route.name, self.body.len());
        format!("{method} {target} ({name}, body of {bytes} bytes)")
    }
}
