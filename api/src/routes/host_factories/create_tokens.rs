//! `POST /host_factory_tokens`: creates host factory tokens. They are sealed here; the log gets
//! only sealed tokens and their digests.

use conclave_api_core::credentials::api_keys::{api_key_digest, new_api_key};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::repetition::already_applied;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::request::secret_value::open_host_factory_token;
use conclave_api_core::wire::query::Query;
use conclave_api_core::wire::time;
use conclave_api_types::authn::HostFactoryToken;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::outcome::Outcome;
use conclave_domain::model::records::NewApiKey;
use conclave_domain::types::digest::sha256;
use conclave_domain::types::id::{Id, IdError, ResourceId, ResourceKind};
use conclave_domain::types::time::Timestamp;
use conclave_policy::parse_range;
use ipnet::IpNet;

use super::seal_token;

/// Most tokens in one request.
const TOKENS_MAX: usize = 1000;

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let params = call.take_params().await?;
    let user = call.user();
    let named = params.non_blank("host_factory").unwrap_or_default().to_owned();
    call.add_audit_event(
        "host-factory",
        "create-tokens",
        vec![("resource".into(), named.clone())],
        format!("{user} created tokens for {named}"),
        format!("{user} tried to create tokens for {named}"),
    );
    let request = CreateTokensRequest::from_params(&params, call.now)?;
    let factory = request.factory.clone();
    let permit = call
        .check_write(|view, caller| {
            authorize::require_privilege(view.state, caller.as_subject(), "execute", &factory)
        })
        .await?;
    call.add_audit_detail(&factory, "expiration", &time::whole_seconds(request.expires_at));
    let cipher = call.services.cipher()?;
    let mut fresh = Vec::with_capacity(request.count);
    let mut tokens = Vec::with_capacity(request.count);
    for _ in 0..request.count {
        let token = new_api_key()?;
        let sealed = seal_token(&cipher, &factory, &token)?;
        tokens.push(NewApiKey { sealed, digest: api_key_digest(token.as_bytes()) });
        fresh.push(token);
    }
    let new_digests: Vec<_> = tokens.iter().map(|token| token.digest).collect();
    let actor = Actor::Role(permit.role().clone());
    let id = call.command_id(&sha256(params.canonical_text().as_bytes()))?;
    let command = Command::CreateHostFactoryTokens {
        factory,
        tokens,
        cidr: request.cidr.clone(),
        expires_at: request.expires_at,
        uses: request.uses,
    };
    let outcome = call.propose(id, actor, command).await??;
    let Outcome::HostFactoryTokensIssued { digests } = outcome else {
        return Err(ApiError::Internal(format!(
            "unexpected response when creating host factory tokens: {outcome:?}"
        )));
    };
    if digests == new_digests {
        return Ok(response(&request, fresh.iter().map(|token| token.as_str())));
    }
    // The log had already applied this request: return the tokens of the first attempt.
    call.wait_for_index(call.log_index).await?;
    let stored_tokens = call.with_unauthenticated_view(|view| {
        let stored_tokens = digests
            .iter()
            .filter_map(|digest| open_host_factory_token(view, &cipher, &permit, digest));
        Ok(stored_tokens.collect::<Vec<_>>())
    })?;
    if stored_tokens.is_empty() {
        return Err(already_applied("the host factory token"));
    }
    Ok(response(
        &request,
        stored_tokens.iter().filter_map(|token| std::str::from_utf8(token.expose_secret()).ok()),
    ))
}

/// The parsed request.
struct CreateTokensRequest {
    factory: ResourceId,
    expires_at: Timestamp,
    count: usize,
    cidr: Vec<IpNet>,
    uses: Option<u32>,
}

impl CreateTokensRequest {
    fn from_params(params: &Query, now: Timestamp) -> Result<Self, ApiError> {
        let required = |name: &'static str| {
            params.non_blank(name).ok_or_else(|| ApiError::InvalidArgument(name.to_owned()))
        };
        let named = required("host_factory")?;
        let expiration = required("expiration")?;
        let factory = match Id::parse(named, None) {
            Ok(id) if id.kind() == ResourceKind::HostFactory => id,
            Ok(id) => {
                return Err(ApiError::InvalidArgument(format!(
                    "Invalid resource kind: {}",
                    id.kind()
                )));
            }
            Err(error @ IdError::TooFewTokens(_)) => return Err(error.into()),
            Err(_names_nothing) => return Err(ApiError::not_found_text(named)),
        };
        let expires_at = time::parse_iso8601(expiration).ok_or_else(|| {
            ApiError::InvalidArgument(format!(
                "Input is invalid ISO8601 datetime string: {expiration}"
            ))
        })?;
        if expires_at <= now {
            return Err(ApiError::InvalidArgument(format!(
                "Value for parameter expiration must be in the future: {expiration}"
            )));
        }
        let count = match params.value("count") {
            None => 1,
            Some(text) => {
                let number = text.trim().parse().ok();
                number.filter(|count| (1..=TOKENS_MAX).contains(count)).ok_or_else(|| {
                    ApiError::InvalidArgument(format!(
                        "Invalid value for parameter 'count': {text}"
                    ))
                })?
            }
        };
        let uses = match params.value("max_uses") {
            None => None,
            Some(text) => {
                let number = text.trim().parse().ok().filter(|uses| *uses > 0);
                let wrong = || format!("Invalid value for parameter 'max_uses': {text}");
                Some(number.ok_or_else(|| ApiError::InvalidArgument(wrong()))?)
            }
        };
        let ranges = params.values("cidr").map(parse_range);
        let cidr = ranges
            .collect::<Result<_, _>>()
            .map_err(|error| ApiError::Unprocessable(error.to_string()))?;
        Ok(Self { factory, expires_at, count, cidr, uses })
    }
}

/// The new tokens, wiped after sending.
fn response<'a>(
    request: &CreateTokensRequest,
    tokens: impl Iterator<Item = &'a str>,
) -> ApiResponse {
    let cidr: Vec<String> = request.cidr.iter().map(ToString::to_string).collect();
    let tokens = tokens.map(|token| HostFactoryToken {
        expiration: time::whole_seconds(request.expires_at),
        cidr: cidr.clone(),
        token: token.to_owned().into(),
        uses_left: request.uses,
    });
    ApiResponse::secret_json(&tokens.collect::<Vec<_>>())
}
