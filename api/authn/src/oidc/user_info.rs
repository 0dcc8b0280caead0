//! The `UserInfo` endpoint (OpenID Connect Core, 5.3). Some providers return the claims of the requested scopes only
//! there, not in the ID token.

use conclave_outbound::client::{OutboundClient, OutboundError, Target};
use http::header::{AUTHORIZATION, HeaderValue};
use http::{HeaderMap, Uri};
use serde_json::Value;
use zeroize::Zeroizing;

use super::provider_response::{RESPONSE_BYTES_MAX, provider_failure};
use crate::attempt::Denied;
use crate::jwt_verification::Claims;
use crate::key_cache::ProviderMetadata;

/// What the ID token lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Missing {
    /// The claim that identifies the user.
    Login,
    /// Only the groups, which many providers omit for a user who has none.
    Groups,
}

/// Returns the claims about the subject of a verified ID token.
///
/// Groups only add privileges, so a user logs in without them if the endpoint is unusable, which can be permanent:
/// AD FS may reject the access token, and Entra ID has the endpoint on another host. Only an outage of the server
/// that has just issued the tokens is known to be worth a retry.
pub(super) async fn fetch(
    outbound: &OutboundClient,
    provider: &ProviderMetadata,
    authorities: Option<&str>,
    access_token: &str,
    id_token: &Claims,
    missing: Missing,
) -> Result<Claims, Denied> {
    let endpoint = &provider.userinfo_endpoint;
    let (denied, is_temporary) = match request(outbound, endpoint, authorities, access_token).await
    {
        Ok(claims) if is_same_subject(id_token, &claims) => return Ok(claims),
        Ok(_) => {
            let reason =
                "CONJ00035E The sub claim of the UserInfo response does not match the ID token";
            (Denied::new(reason), false)
        }
        Err(error) => (
            provider_failure(&format!("The UserInfo request to {endpoint:?} failed"), &error),
            error.outage().is_some() && is_same_server(endpoint, &provider.token_endpoint),
        ),
    };
    if missing == Missing::Login || is_temporary {
        return Err(denied);
    }
    tracing::warn!(reason = ?denied.reason, "authn.groups_unavailable");
    Ok(Claims::new())
}

fn is_same_subject(id_token: &Claims, user_info: &Claims) -> bool {
    let subject = id_token.get("sub").and_then(Value::as_str);
    subject.is_some() && subject == user_info.get("sub").and_then(Value::as_str)
}

fn is_same_server(one: &str, other: &str) -> bool {
    let server = |url: &str| url.parse::<Uri>().ok().and_then(|uri| uri.authority().cloned());
    server(one) == server(other)
}

async fn request(
    outbound: &OutboundClient,
    endpoint: &str,
    authorities: Option<&str>,
    access_token: &str,
) -> Result<Claims, OutboundError> {
    let bearer = Zeroizing::new(format!("Bearer {access_token}"));
    let bearer = HeaderValue::try_from(bearer.as_str()).ok().filter(|_| !access_token.is_empty());
    let mut bearer = bearer
        .ok_or(OutboundError::InvalidResponse("the provider issued no valid access token"))?;
    bearer.set_sensitive(true);
    let mut headers = HeaderMap::new();
    headers.insert(AUTHORIZATION, bearer);
    let target = Target::parse(endpoint)?;
    let body = outbound.request(&target, headers, None, authorities, RESPONSE_BYTES_MAX).await?;
    serde_json::from_slice(&body).map_err(|_| {
        OutboundError::InvalidResponse(
            "the response is not a JSON object; disable signed and encrypted UserInfo responses",
        )
    })
}
