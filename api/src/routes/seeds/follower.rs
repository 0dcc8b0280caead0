//! `POST /configuration/{account}/seed/follower`: issues a seed, valid for one use, for a new
//! follower. A follower gets all data of the cluster, so the operator decides which accounts may
//! allow this.

use std::time::Duration;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::{FollowerSeedRequest, SeedError};
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::{ApiResponse, into_wiped_bytes};
use conclave_api_core::wire::query::Query;
use conclave_domain::access::rbac::seed_service_resource;
use conclave_policy::parse_range;
use ipnet::IpNet;

/// Default lifetime of a seed.
const MINUTES_DEFAULT: u32 = 60;
/// Longest lifetime of a seed: a week.
const MINUTES_MAX: u32 = 10_080;
/// Most additional DNS names of a follower.
const NAMES_MAX: usize = 32;

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let params = call.take_params().await?;
    let account = call.account()?.clone();
    let service = seed_service_resource(&account);
    let user = call.user();
    let group = params.non_blank("follower_hostname").unwrap_or_default().to_owned();
    let named = params.non_blank("name").unwrap_or_else(|| first_label(&group)).to_owned();
    call.add_audit_event(
        "seed",
        "issue",
        vec![
            ("resource".into(), service.to_string()),
            ("name".into(), named.clone()),
            ("group".into(), group.clone()),
        ],
        format!("{user} created a seed for the follower {named}"),
        format!("{user} tried to create a seed for the follower {named}"),
    );
    let caller = call.caller()?.role.clone();
    // An account cannot allow this to roles of others, since a seed gives access to all accounts.
    if *caller.account() != account || !call.services.settings().seed_accounts.contains(&account) {
        return Err(ApiError::not_found(&service));
    }
    // The node's command does not name the caller's incarnation, so the log cannot check it.
    call.linearizable_barrier().await?;
    let permit = call.with_view(|view, caller| {
        authorize::require_privilege(view.state, caller.as_subject(), "execute", &service)
    })?;
    if group.is_empty() {
        return Err(ApiError::InvalidArgument("follower_hostname".to_owned()));
    }
    let order = FollowerSeedRequest {
        role: permit.role().clone(),
        groups: call.caller()?.groups.clone(),
        client_ip: call.client_ip.to_string(),
        name: named,
        group: Some(group),
        names: parse_names(&params)?,
        cidr: parse_cidr(&params)?,
        lifetime: Duration::from_secs(u64::from(parse_minutes(&params)?) * 60),
    };
    call.refuse_ignored_protections()?;
    let seeds =
        call.services.seed_issuer().ok_or(ApiError::unavailable("this node is still starting"))?;
    match seeds.issue(order).await {
        Ok(seed) => Ok(ApiResponse::json_bytes(into_wiped_bytes(seed))),
        Err(SeedError::Rejected(rejection)) => Err(rejection.into()),
        Err(SeedError::Invalid(text)) => Err(ApiError::Unprocessable(text)),
        Err(SeedError::Unavailable(text)) => Err(ApiError::unavailable(text)),
    }
}

/// The first label of a DNS name: the follower's default name.
fn first_label(name: &str) -> &str {
    name.split('.').next().unwrap_or_default()
}

fn parse_names(params: &Query) -> Result<Vec<String>, ApiError> {
    let lists = params.values("names");
    let names: Vec<String> = lists
        .flat_map(|list| list.split(',').map(str::trim).map(str::to_owned).collect::<Vec<_>>())
        .filter(|name| !name.is_empty())
        .collect();
    if names.len() > NAMES_MAX {
        let found = names.len();
        let text = format!("'names' contains {found} entries; the limit is {NAMES_MAX}");
        return Err(ApiError::Unprocessable(text));
    }
    Ok(names)
}

fn parse_cidr(params: &Query) -> Result<Vec<IpNet>, ApiError> {
    let ranges = params.values("cidr").map(parse_range);
    ranges.collect::<Result<_, _>>().map_err(|error| ApiError::Unprocessable(error.to_string()))
}

fn parse_minutes(params: &Query) -> Result<u32, ApiError> {
    let Some(text) = params.non_blank("minutes") else { return Ok(MINUTES_DEFAULT) };
    let minutes = text.trim().parse().ok().filter(|minutes| (1..=MINUTES_MAX).contains(minutes));
    minutes.ok_or_else(|| {
        ApiError::Unprocessable(format!(
            "'minutes' must be a number from 1 to {MINUTES_MAX}, got {text:?}"
        ))
    })
}
