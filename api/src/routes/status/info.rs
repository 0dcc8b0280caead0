//! `GET /info`: shows version, role and authenticators, in the format of Conjur's appliance.
//! Clients read the version from `services.possum`.

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::RaftRole;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::settings::CONJUR_VERSION;
use conclave_authn::Registry;
use serde_json::json;

use super::authenticators::configured_authenticators;

pub(crate) async fn show(
    call: &mut RequestContext,
    authenticators: &Registry,
) -> Result<ApiResponse, ApiError> {
    let services = call.services.clone();
    let (configured, enabled) = call.with_unauthenticated_view(|view| {
        Ok((configured_authenticators(view), authenticators.enabled(view.state)))
    })?;
    let part = services.proposer.role();
    let role = match part {
        RaftRole::Leader => "master",
        RaftRole::Standby
        | RaftRole::Passive
        | RaftRole::Candidate
        | RaftRole::Joining
        | RaftRole::Stopped => "standby",
        RaftRole::Follower => "follower",
    };
    Ok(ApiResponse::json(&json!({
        "release": env!("CARGO_PKG_VERSION"),
        "version": services.settings().version,
        "services": {
            "possum": {
                "desired": "i",
                "status": "i",
                "err": null,
                "description": "Conclave server",
                "name": "conclave",
                "version": CONJUR_VERSION,
                "arch": std::env::consts::ARCH,
            },
        },
        "container": services.settings().node_name,
        "role": role,
        "part": part.as_str(),
        "configuration": {"conjur": {"role": role}},
        "authenticators": {
            "installed": authenticators.installed(),
            "configured": configured,
            "enabled": enabled,
        },
        "fips_mode": "disabled",
        "feature_flags": {},
    })))
}
