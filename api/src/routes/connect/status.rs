//! `GET /v1/connect/ca/status`: the state of the CA for people: roots, certificates of each service, and
//! why renewals wait.

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::mesh_settings::{known_name, unknown_setting};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time::whole_seconds;
use conclave_domain::model::pki::records::{GenerationId, GenerationStatus};
use conclave_domain::types::time::Timestamp;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value};

use super::blocking::document;
use super::caller::{add_event, connect, failed, require};

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[schemars(rename = "ConnectStatus")]
pub(crate) struct StatusDocument {
    provider: String,
    trust_domain: String,
    /// The reason that certificates cannot be issued, or null if the CA is operational.
    failure: Option<FailureDocument>,
    generations: Vec<GenerationDocument>,
    services: Vec<ServiceDocument>,
    /// Stored settings that have no effect.
    warnings: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[schemars(rename = "ConnectFailure")]
pub(crate) struct FailureDocument {
    reason: String,
    since: String,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[schemars(rename = "ConnectGeneration")]
pub(crate) struct GenerationDocument {
    number: u32,
    status: &'static str,
    signs_since: String,
    not_after: String,
    /// The latest expiration time of any certificate issued under this root.
    last_certificate_ends: Option<String>,
    certificates: usize,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[schemars(rename = "ConnectService")]
pub(crate) struct ServiceDocument {
    service: String,
    serial_number: String,
    generation: u32,
    valid_before: String,
    renewal_due: String,
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (_, ca) = connect(call)?;
    add_event(call, "read-status", "connect", "read the status of");
    require(call, "read", "operator:read", &ca, None)?;
    let found = call.with_unauthenticated_view(|view| {
        let cas = view.state.service_cas();
        let Some(record) = cas.ca(&ca) else {
            return Err(failed("CA has not finished initializing"));
        };
        let mut by_generation = std::collections::BTreeMap::<u32, usize>::new();
        for (_, certificate) in cas.certificates(&ca) {
            *by_generation.entry(certificate.generation).or_default() += 1;
        }
        let generations = cas.generations(&ca).map(|(number, one)| {
            let id = GenerationId { ca: ca.clone(), number };
            GenerationDocument {
                number,
                status: match one.status {
                    GenerationStatus::Published => "published",
                    GenerationStatus::Active => "active",
                    GenerationStatus::Retired { .. } => "retired",
                },
                signs_since: whole_seconds(one.signs_since),
                not_after: whole_seconds(one.material.not_after),
                last_certificate_ends: cas.last_end(&id).map(whole_seconds),
                certificates: by_generation.get(&number).copied().unwrap_or_default(),
            }
        });
        let services = cas.leaves(&ca).map(|(service, leaf)| {
            let id = conclave_domain::model::pki::records::CertificateId {
                ca: ca.clone(),
                serial: leaf.serial,
            };
            let end = cas.certificate(&id).map_or(Timestamp(0), |found| found.not_after);
            ServiceDocument {
                service: service.to_owned(),
                serial_number: leaf.serial.to_string(),
                generation: leaf.signed_by.0,
                valid_before: whole_seconds(end),
                renewal_due: whole_seconds(leaf.renew_at),
            }
        });
        let settings: Map<String, Value> =
            serde_json::from_str(&record.config.settings).unwrap_or_default();
        let unknown = settings.keys().filter(|name| known_name(name).is_none());
        Ok(StatusDocument {
            warnings: unknown.map(|name| unknown_setting(name)).collect(),
            provider: record.config.provider.clone(),
            trust_domain: record.trust_domain.clone(),
            failure: record.failure.as_ref().map(|failure| FailureDocument {
                reason: failure.reason.clone(),
                since: whole_seconds(failure.since),
            }),
            generations: generations.collect(),
            services: services.collect(),
        })
    })?;
    Ok(document(call, &found))
}
