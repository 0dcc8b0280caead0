//! `GET /policies/{account}/policy/{id}`: shows the effective policy to its owner, as YAML, or as
//! JSON if the request's `Content-Type` asks for it.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::query::Query;
use conclave_domain::access::rbac;
use conclave_policy::effective::{RenderLimits, RenderOptions, RenderedNode, render_with, to_yaml};
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderValue};
use serde::ser::{Serialize, Serializer};

use super::editable;
use crate::routes::resources::list::recorded_parameters;

/// The media type of policies.
const YAML: HeaderValue = HeaderValue::from_static("application/x-yaml");

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let target = call.id()?;
    let user = call.user();
    let mut parameters = vec![
        ("account".to_owned(), target.account().to_string()),
        ("kind".to_owned(), target.kind().to_string()),
        ("identifier".to_owned(), target.identifier().to_owned()),
    ];
    parameters.extend(recorded_parameters(&call.query, &["depth", "limit"]));
    let shown: Vec<String> =
        parameters.iter().map(|(name, value)| format!(":{name}=>{value:?}")).collect();
    let shown = shown.join(", ");
    call.add_audit_event(
        "policy",
        "read",
        parameters.into_iter().map(|(name, value)| (name.into(), value)).collect(),
        format!("{user} readed {{{shown}}}"),
        format!("{user} failed to read {{{shown}}}"),
    );
    let wants_json = call.header(CONTENT_TYPE.as_str()) == Some("application/json");
    let query = call.query.clone();
    let most = call.services.settings().effective_policy_max;
    let cipher = call.services.cipher();
    let nodes = call.scan(|view, caller, _budget| {
        let state = view.state;
        authorize::require_visible(state, caller.as_subject(), &target)?;
        let owner = state.resource(&target).map(|resource| &resource.owner);
        if !owner.is_some_and(|owner| rbac::holds(state, caller.as_subject(), owner)) {
            return Err(ApiError::FORBIDDEN);
        }
        let bounds = bounds(&query, most)?;
        if query.is_true("editable") {
            return editable::render(view, &*cipher?, caller.as_subject(), &target, bounds);
        }
        // Only a client that asks for a part of the policy gets one; the server's own limit is an error.
        let levels = query.has("depth").then_some(bounds.depth);
        let options = RenderOptions { levels, has_json_order: wants_json };
        let nodes =
            render_with(state, &target, options, RenderLimits { depth: most.depth, ..bounds });
        nodes.map_err(|exceeded| ApiError::Unprocessable(exceeded.to_string()))
    });
    let nodes = nodes.await?;
    if query.has("depth") && !query.is_true("editable") {
        call.warn("any records below the requested depth are omitted; do not replace a policy with this output");
    }
    Ok(if wants_json {
        ApiResponse::json(&nodes.iter().map(PolicyJson).collect::<Vec<_>>())
    } else {
        ApiResponse { content_type: Some(YAML), ..ApiResponse::text(to_yaml(&nodes)) }
    })
}

/// `depth` and `limit`, within the configured maximum.
fn bounds(query: &Query, most: RenderLimits) -> Result<RenderLimits, ApiError> {
    let number = |name: &str, most: usize| match query.value(name) {
        None => Ok(most),
        Some(text) => (text.trim().parse::<usize>().ok())
            .filter(|number| *number <= most)
            .ok_or(ApiError::Empty(StatusCode::BAD_REQUEST)),
    };
    Ok(RenderLimits { depth: number("depth", most.depth)?, rows: number("limit", most.rows)? })
}

/// Serializes a part of a policy as JSON, with its fields in the order of policy texts.
struct PolicyJson<'a>(&'a RenderedNode);

impl Serialize for PolicyJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            RenderedNode::Text(text) => serializer.serialize_str(text),
            RenderedNode::Bool(flag) => serializer.serialize_bool(*flag),
            RenderedNode::InlineList(words) => serializer.collect_seq(words),
            RenderedNode::List(items) => serializer.collect_seq(items.iter().map(PolicyJson)),
            RenderedNode::Fields(fields) => {
                serializer.collect_map(fields.iter().map(|(name, field)| (name, PolicyJson(field))))
            }
            RenderedNode::Tagged(tag, inner) => serializer.collect_map([(tag, PolicyJson(inner))]),
        }
    }
}
