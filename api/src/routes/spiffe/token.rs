//! `POST /svid/{account}/{ca}/{profile}/jwt`: a token (JWT-SVID) with the one SPIFFE id that the profile
//! gives the caller.

use std::time::Duration;

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::port::TokenOrder;
use conclave_api_core::pki::rules::{self, Refusal};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time::whole_seconds;
use conclave_api_types::certificates::WorkloadToken;
use conclave_domain::model::pki::records::CaId;
use conclave_domain::rules::pki::policy::profile::OWN_NAMES;
use conclave_domain::types::duration;
use conclave_domain::types::time::Timestamp;
use http::header::{CACHE_CONTROL, HeaderValue};
use serde_json::json;

const AUDIENCE_BYTES_MAX: usize = 4096;
const LIFE: Duration = Duration::from_mins(5);
const LIFE_MAX: Duration = Duration::from_hours(1);

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let name = call.params.issuer.clone().ok_or(ApiError::NOT_FOUND)?;
    let profile = call.params.name.clone().ok_or(ApiError::NOT_FOUND)?;
    let (ca, user) = (CaId { account: call.account()?.clone(), name }, call.user());
    call.add_audit_event(
        "certificate",
        "token",
        vec![("ca".into(), ca.to_string())],
        format!("{user} obtained a JWT-SVID from {ca}"),
        format!("{user} failed to obtain a JWT-SVID from {ca}"),
    );
    let params = call.take_params().await?;
    let audience: Vec<String> = params.values("audience").map(str::to_owned).collect();
    let audience: Vec<String> = audience.into_iter().filter(|one| !one.trim().is_empty()).collect();
    if audience.is_empty() {
        return Err(ApiError::ParameterMissing { name: "audience" });
    }
    let bytes: usize = audience.iter().map(String::len).sum();
    if bytes > AUDIENCE_BYTES_MAX {
        return Err(ApiError::InvalidArgument(format!(
            "'audience' is {bytes} bytes long, and the limit is {AUDIENCE_BYTES_MAX}; send \
             fewer or shorter values"
        )));
    }
    let life = params.non_blank("ttl").map_or(Some(LIFE), duration::parse);
    let life = life.filter(|life| !life.is_zero()).ok_or_else(|| {
        ApiError::InvalidArgument("'ttl' must be a duration such as PT5M".to_owned())
    })?;
    let caller = call.ca_caller()?;
    let webservice = ca.profile_resource(&profile).map_err(|_too_long| ApiError::NOT_FOUND)?;
    let id = call.with_view(|view, _| {
        let grant = rules::check_profile(view.state, &caller, &ca, &profile, "sign");
        let grant = grant.map_err(|refusal| match refusal {
            Refusal::UnknownCa | Refusal::UnknownProfile => ApiError::not_found(&webservice),
            Refusal::Policy(text) | Refusal::Name(text) => ApiError::Unprocessable(text),
            Refusal::ReservedName(name) => {
                ApiError::Unprocessable(rules::reserved_name_text(&name))
            }
            Refusal::Forbidden => ApiError::FORBIDDEN,
        })?;
        let own = view.state.annotation(&caller.role, OWN_NAMES).map(|own| own.value.as_str());
        grant.profile.spiffe_id(&caller.role, own).map_err(ApiError::Unprocessable)
    })?;
    let (issued, life) = (call.now.seconds(), life.min(LIFE_MAX).as_secs());
    let expires = issued + i64::try_from(life).unwrap_or(i64::MAX);
    let claims = json!({ "sub": id, "aud": audience, "iat": issued, "exp": expires });
    let token = call.certificate_issuer().await?.sign_token(TokenOrder { ca, claims }).await?;
    let document = WorkloadToken {
        spiffe_id: id,
        svid: token.into(),
        expires: whole_seconds(Timestamp(expires * 1000)),
    };
    let response = ApiResponse::secret_json(&document);
    Ok(response.header(CACHE_CONTROL, HeaderValue::from_static("no-store")))
}
