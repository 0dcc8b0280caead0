//! Vault's key-value (KV) engine: the key `K` of the path `P` in the mount `M` is the variable `M/P/K`.
//!
//! What a path means depends on its mount, which is known for certain only after the barrier. So there is one
//! route for each method, and the operation is chosen here.

mod change;
mod deletion;
mod json;
mod list;
mod metadata;
mod missing;
mod read;
mod refusal;
mod settings;
mod target;
mod trash;
mod versions;
mod write;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use http::StatusCode;

use self::missing::Request;
use self::target::{Endpoint, Target, unsupported};

pub(crate) async fn get(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let outcome = show(call).await;
    // Clients take a 404 for a deletion, and the pipeline accepts plain access tokens on a stale node.
    if outcome.as_ref().map_or_else(ApiError::status, |found| found.status) == StatusCode::NOT_FOUND
    {
        call.check_staleness()?;
    }
    outcome
}

async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let target = Target::of(call)?;
    call.refuse_ignored_protections()?;
    let is_list =
        call.query.value("list") == Some("1") || call.boolean("list")? || call.method == "LIST";
    if call.services.is_edge() && target.endpoint != Endpoint::Config {
        let whole = call.require_whole(&target.path().unwrap_or(&target.mount).folder(), is_list);
        refusal::record(
            call,
            &target,
            "fetch",
            whole.map(|()| ApiResponse::empty(StatusCode::OK)),
        )?;
    }
    let outcome = match (target.endpoint, is_list) {
        (Endpoint::Unversioned | Endpoint::Data | Endpoint::Subkeys, false) => {
            read::show(call, &target).await
        }
        (Endpoint::Metadata, false) => async { metadata::show(call, target.path()?).await }.await,
        (Endpoint::Unversioned | Endpoint::Metadata, true) => {
            let outcome = list::show(call, &target).await;
            return missing::or_forbidden(call, &target, Request::List, outcome).await;
        }
        (Endpoint::Config, false) => settings::show(call, &target.mount),
        (Endpoint::Data | Endpoint::Subkeys | Endpoint::Config, true) => {
            Err(unsupported("listing this endpoint", "list MOUNT/metadata/PATH"))
        }
        (Endpoint::Versions(_), _) => Err(other_method("PUT")),
    };
    let request =
        if target.endpoint == Endpoint::Metadata { Request::Metadata } else { Request::Data };
    let outcome = missing::or_forbidden(call, &target, request, outcome).await;
    refusal::record(call, &target, "fetch", outcome)
}

pub(crate) async fn put(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let target = Target::of(call)?;
    let outcome = match target.endpoint {
        Endpoint::Unversioned => write::replace_unversioned(call, target.path()?).await,
        Endpoint::Data => write::replace(call, target.path()?).await,
        Endpoint::Metadata => metadata::update(call, &target, false).await,
        Endpoint::Versions(action) => deletion::change_versions(call, target.path()?, action).await,
        Endpoint::Config => settings::update(call, &target.mount).await,
        Endpoint::Subkeys => Err(other_method("GET")),
    };
    refusal::record(call, &target, "update", outcome)
}

pub(crate) async fn patch(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let target = Target::of(call)?;
    let outcome = match target.endpoint {
        Endpoint::Unversioned => Err(unsupported("patching in a version 1 mount", "use PUT")),
        Endpoint::Data => {
            let outcome = write::patch(call, target.path()?).await;
            missing::or_forbidden(call, &target, Request::Patch, outcome).await
        }
        Endpoint::Metadata => metadata::update(call, &target, true).await,
        Endpoint::Versions(_) | Endpoint::Config => Err(other_method("PUT")),
        Endpoint::Subkeys => Err(other_method("GET")),
    };
    refusal::record(call, &target, "update", outcome)
}

pub(crate) async fn delete(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let target = Target::of(call)?;
    // A client that selects one version must not lose another.
    if call.query.has("version") || call.query.has("versions") {
        return Err(unsupported("deleting a specific version", "omit the version"));
    }
    let outcome = match target.endpoint {
        Endpoint::Unversioned if target.deletes_like_vault => {
            metadata::purge(call, target.path()?).await
        }
        Endpoint::Data if target.deletes_like_vault => {
            deletion::delete_current(call, target.path()?).await
        }
        Endpoint::Unversioned | Endpoint::Data => write::delete(call, target.path()?).await,
        Endpoint::Metadata => metadata::purge(call, target.path()?).await,
        Endpoint::Versions(_) | Endpoint::Config => Err(other_method("PUT")),
        Endpoint::Subkeys => Err(other_method("GET")),
    };
    refusal::record(call, &target, "delete", outcome)
}

fn other_method(supported: &str) -> ApiError {
    unsupported("on this endpoint, this method", &format!("use {supported}"))
}
