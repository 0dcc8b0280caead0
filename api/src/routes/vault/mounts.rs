//! `/v1/sys/mounts` and `/v1/sys/internal/ui/mounts`: describes the secrets engines.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::vault::NO_MOUNT;
use conclave_domain::model::kv::KvPath;
use conclave_domain::model::records::IssuerKey;
use conclave_domain::rules::kv::{self, MountVersion};
use conclave_domain::state::State;
use conclave_domain::types::digest::{hex, sha256};
use conclave_domain::types::id::AccountName;
use conclave_policy::dynamic::{DYNAMIC_PREFIX, ISSUER_ANNOTATION};
use serde_json::{Map, Value, json};

use super::body::{Frame, refused};
use super::caller::denied;
use super::resolve::{Engine, Mounted, is_ca, resolve};
use super::usable_mounts;

/// Tells any caller which engine is behind a path, as clients ask before they use it.
pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (account, path) =
        (call.account()?.clone(), call.params.identifier.take().unwrap_or_default());
    let found = call.with_view(|view, _| Ok(describe(view.state, &account, &path)))?;
    let (name, kind, version) = found.ok_or_else(|| denied(NO_MOUNT))?;
    let mut data = document(&account, name, kind, version);
    data["path"] = json!(format!("{name}/"));
    Ok(Frame::default().around(call, &data))
}

pub(crate) async fn list(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let mounts = usable(call).await?;
    Ok(Frame::default().around_and_beside(call, &Value::Object(mounts)))
}

/// The list in the form of `sys/internal/ui/mounts`.
pub(crate) async fn list_by_class(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let mounts = usable(call).await?;
    Ok(Frame::default().around(call, &json!({ "secret": mounts, "auth": {} })))
}

/// One entry of the list.
pub(crate) async fn show_listed(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let path = call.params.identifier.take().unwrap_or_default();
    let path = format!("{}/", path.trim_end_matches('/'));
    // The Terraform provider recognizes a missing mount by the beginning of this text.
    let mount = usable(call).await?.remove(&path).ok_or_else(|| {
        refused(format!(
            "No secret engine mount at {}; list the mounts with `vault secrets list`",
            path.escape_debug()
        ))
    })?;
    Ok(Frame::default().around_and_beside(call, &mount))
}

/// The mounts that the caller can use, by their paths.
async fn usable(call: &mut RequestContext) -> Result<Map<String, Value>, ApiError> {
    let (account, services) = (call.account()?.clone(), call.services.clone());
    call.scan(|view, caller, budget| {
        let mut mounts = Map::new();
        for name in
            usable_mounts::names(view.state, &services.settings(), caller.as_subject(), budget)?
        {
            budget.check()?;
            let found = describe(view.state, &account, name).filter(|(found, ..)| *found == name);
            if let Some((_, kind, version)) = found {
                mounts.insert(format!("{name}/"), document(&account, name, kind, version));
            }
        }
        Ok(mounts)
    })
    .await
}

fn document(account: &AccountName, name: &str, kind: &str, version: Option<&str>) -> Value {
    let digest = sha256(format!("{account}:{name}").as_bytes());
    json!({
        "type": kind,
        "accessor": format!("{kind}_{}", hex(&digest[..4])),
        "options": version.map(|version| json!({ "version": version })),
        "local": false,
        "seal_wrap": false,
        "external_entropy_access": false,
        "description": "",
        "config": { "default_lease_ttl": 0, "max_lease_ttl": 0, "force_no_cache": false },
    })
}

/// The name, type and version of the mount.
fn describe<'a>(
    state: &State,
    account: &AccountName,
    path: &'a str,
) -> Option<(&'a str, &'static str, Option<&'static str>)> {
    // What is not the path of a route may be the bare name of a mount.
    let Mounted { name, engine } = resolve(state, account, path).unwrap_or_else(|| {
        let engine = if is_ca(state, account, path) { Engine::Pki } else { Engine::Credentials };
        Mounted { name: path, engine }
    });
    Some(match engine {
        Engine::Pki => (name, "pki", None),
        Engine::Kv(MountVersion::V1) => (name, "kv", Some("1")),
        Engine::Kv(MountVersion::V2) => (name, "kv", Some("2")),
        Engine::Credentials => (name, credential_type(state, account, name)?, None),
    })
}

/// The type of the mount's first dynamic variable, or `database` if it has only rotated passwords.
fn credential_type(state: &State, account: &AccountName, mount: &str) -> Option<&'static str> {
    let dynamic = KvPath::new(account, &[DYNAMIC_PREFIX, mount].concat()).ok()?;
    let issuer =
        kv::variables(state, &dynamic).find_map(|(_, id)| state.annotation(id, ISSUER_ANNOTATION));
    if let Some(issuer) = issuer {
        let key = IssuerKey { account: account.clone(), issuer: issuer.value.clone() };
        return Some(if state.issuer(&key).is_some() { "aws" } else { "database" });
    }
    let mut rotated = state.resources_with_rotator().filter(|id| id.account() == account);
    rotated.any(|id| id.identifier().rsplitn(3, '/').nth(2) == Some(mount)).then_some("database")
}
