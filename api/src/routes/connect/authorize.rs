//! `POST /v1/agent/connect/authorize`: whether a client's certificate may call a service.

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::mesh_settings::find_name;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::model::pki::records::CertificateId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::blocking::document;
use super::caller::{SERVICE_WRITE, add_event, bad_request, connect, require};
use crate::connect::intentions;
use crate::connect::spiffe::{self, NotAService};
use crate::routes::vault::revoke::parse_serial;

const BODY_BYTES_MAX: usize = 16 << 10;

#[derive(Deserialize, Default, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
#[schemars(rename = "ConnectAuthorizeRequest")]
pub(crate) struct AuthorizeRequest {
    target: String,
    #[serde(rename = "ClientCertURI")]
    client_cert_uri: String,
    client_cert_serial: String,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[schemars(rename = "ConnectDecision")]
pub(crate) struct Decision {
    authorized: bool,
    reason: String,
}

/// Consul accepts the names of fields in any case.
fn with_usual_names(body: &[u8]) -> serde_json::Result<Vec<u8>> {
    const FIELDS: [&str; 3] = ["Target", "ClientCertURI", "ClientCertSerial"];
    let fields: Map<String, Value> = serde_json::from_slice(body)?;
    let renamed = fields
        .into_iter()
        .map(|(name, value)| (find_name(&FIELDS, &name).map_or(name, str::to_owned), value));
    serde_json::to_vec(&renamed.collect::<Map<String, Value>>())
}

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (settings, ca) = connect(call)?;
    let body = call.take_body(BODY_BYTES_MAX).await?;
    let sent: AuthorizeRequest = with_usual_names(&body)
        .and_then(|body| call.parse_json(&body))
        .map_err(|error| bad_request(format!("Request decode failed: {error}")))?;
    if sent.target.is_empty() {
        return Err(bad_request("Target service must be specified"));
    }
    let source = spiffe::parse(&sent.client_cert_uri).map_err(|error| {
        bad_request(match error {
            NotAService::Unknown => "ClientCertURI not a valid Connect identifier",
            NotAService::Other => "ClientCertURI not a valid Service identifier",
        })
    })?;
    add_event(call, "authorize", &sent.target, "checked authorization for a connection to");
    require(call, "issue", SERVICE_WRITE, &ca, Some(&sent.target))?;
    let serial = parse_serial(&sent.client_cert_serial);
    let certificate = serial.map(|serial| CertificateId { ca: ca.clone(), serial });
    let is_revoked = call.with_unauthenticated_view(|view| {
        let found = certificate.and_then(|id| view.state.service_cas().certificate(&id));
        Ok(found.is_some_and(|found| found.revocation.is_some()))
    })?;
    if is_revoked {
        let reason = "The certificate was revoked".to_owned();
        return Ok(document(call, &Decision { authorized: false, reason }));
    }
    let found = call.with_unauthenticated_view(|view| {
        let (source, target) = (&source.service, &sent.target);
        let found = intentions::find(view.state, &settings.account, source, target);
        Ok(found.map(|(id, intention)| (intentions::precedence(&id), id, intention.allowed)))
    })?;
    let decision = match found {
        Some((precedence, id, authorized)) => Decision {
            authorized,
            reason: format!(
                "Matched L4 intention: default/{} => default/{} (Precedence: {precedence})",
                id.source, id.destination
            ),
        },
        None => Decision {
            authorized: settings.allows_by_default,
            reason: "Default behavior configured by ACLs".to_owned(),
        },
    };
    Ok(document(call, &decision))
}
