//! `/v1/connect/ca/configuration`: how the CA signs. Secret settings are shown as `hidden`; a client
//! that sends that back, or leaves them out, keeps them.

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::mesh_settings::{hide_accidental_secrets, known_name};
use conclave_api_core::pki::port::ConfigurationOrder;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use http::StatusCode;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value};

use super::blocking::{Wait, document, with_index};
use super::caller::{add_event, bad_request, connect, failed, require};

/// Most bytes of a request: a chain of roots, a key and some settings.
const BODY_BYTES_MAX: usize = 256 << 10;

/// The name of the right in errors.
const OPERATOR_WRITE: &str = "operator:write";

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[schemars(rename = "ConnectConfiguration")]
pub(crate) struct ConfigurationDocument {
    provider: String,
    config: Map<String, Value>,
    state: Value,
    force_without_cross_signing: bool,
    create_index: u64,
    modify_index: u64,
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (_, ca) = connect(call)?;
    add_event(call, "read-configuration", "connect", "read the configuration of");
    require(call, "update", OPERATOR_WRITE, &ca, None)?;
    let wait = Wait::from_query(call, None, true)?;
    let mut changes = call.services.ca_changes.subscribe();
    loop {
        let found = call.with_view(|view, _| {
            let Some(ca) = view.state.service_cas().ca(&ca) else {
                return Err(failed("CA has not finished initializing"));
            };
            let mut config = serde_json::from_str(&ca.config.settings).unwrap_or_default();
            hide_accidental_secrets(&mut config);
            Ok(ConfigurationDocument {
                provider: ca.config.provider.clone(),
                config,
                state: serde_json::from_str(&ca.config.provider_state).unwrap_or_default(),
                force_without_cross_signing: ca.config.force_without_cross_signing,
                create_index: ca.created.0,
                modify_index: ca.modified.0,
            })
        })?;
        if wait.is_answered_by(call, found.modify_index)
            || call.services.ends_waits()
            || !call.may_wait()
        {
            return Ok(with_index(document(call, &found), found.modify_index));
        }
        if call.begin_waiting()? {
            continue;
        }
        let woken = tokio::time::timeout_at(wait.until, changes.changed()).await;
        if !matches!(woken, Ok(Ok(()))) {
            return Ok(with_index(document(call, &found), found.modify_index));
        }
    }
}

pub(crate) async fn update(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (_, ca) = connect(call)?;
    add_event(call, "configure", "connect", "changed the configuration of");
    let caller = require(call, "update", OPERATOR_WRITE, &ca, None)?;
    let body = call.take_body(BODY_BYTES_MAX).await?;
    let decode_error = |reason: String| bad_request(format!("Request decode failed: {reason}"));
    if body.iter().all(u8::is_ascii_whitespace) {
        return Err(decode_error("EOF".to_owned()));
    }
    // The parser's message quotes no values.
    let fields: Map<String, Value> = serde_json::from_slice(&body).map_err(|error| {
        let position = (error.line(), error.column());
        decode_error(format!("invalid JSON at line {}, column {}", position.0, position.1))
    })?;
    let mut order = ConfigurationOrder {
        ca,
        provider: String::new(),
        settings: Map::new(),
        provider_state: None,
        force_without_cross_signing: false,
        modify_index: 0,
    };
    for (name, value) in fields {
        let wrong_type = |wanted: &str| decode_error(format!("{name} must be {wanted}"));
        match name.to_ascii_lowercase().replace('_', "").as_str() {
            "provider" | "caprovider" => {
                let text = value.as_str().ok_or_else(|| wrong_type("a string"))?;
                text.clone_into(&mut order.provider);
            }
            "config" | "caconfig" if value.is_null() => {}
            "config" | "caconfig" => {
                let Value::Object(settings) = value else { return Err(wrong_type("an object")) };
                order.settings = settings;
            }
            "state" => order.provider_state = Some(value),
            "forcewithoutcrosssigning" => {
                let flag = value.as_bool().ok_or_else(|| wrong_type("true or false"))?;
                order.force_without_cross_signing = flag;
            }
            "createindex" => {}
            "modifyindex" => {
                order.modify_index = value.as_u64().ok_or_else(|| wrong_type("a number"))?;
            }
            _ => return Err(decode_error(format!("json: unknown field {name:?}"))),
        }
    }
    let has_key = |settings: &Map<String, Value>| {
        settings.iter().any(|(name, value)| {
            known_name(name) == Some("PrivateKey")
                && value.as_str().is_some_and(|key| !key.is_empty())
        })
    };
    let keeps_key = order.provider != "consul" || has_key(&order.settings);
    let is_own_root = call.with_view(|view, _| {
        let stored = view
            .state
            .service_cas()
            .ca(&order.ca)
            .and_then(|ca| serde_json::from_str(&ca.config.settings).ok());
        Ok(stored.is_some_and(|stored| has_key(&stored)))
    })?;
    let signer = call.certificate_issuer().await?;
    signer.configure(caller, order).await?;
    if is_own_root && !keeps_key {
        call.warn(
            "changing the configuration without RootCert and PrivateKey replaces your root with \
         a generated one",
        );
    }
    Ok(ApiResponse::empty(StatusCode::OK))
}

/// `PUT /v1/connect/ca/rotate`: a new root in the place of one that the cluster has generated.
pub(crate) async fn rotate(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (_, ca) = connect(call)?;
    add_event(call, "rotate", "connect", "rotated the root certificate of");
    let caller = require(call, "update", OPERATOR_WRITE, &ca, None)?;
    call.certificate_issuer().await?.rotate(caller, ca).await?;
    Ok(ApiResponse::empty(StatusCode::OK))
}
