//! The `UserInfo` endpoint (OpenID Connect Core, 5.3). Some providers return the claims of the requested scopes only
//! there, not in the ID token.

use conclave_outbound::client::{OutboundClient, OutboundError, Target};
use http::HeaderMap;
use http::header::{AUTHORIZATION, HeaderValue};
use serde_json::Value;
use zeroize::Zeroizing;

use super::provider_response::{RESPONSE_BYTES_MAX, provider_failure};
use crate::attempt::Denied;
use crate::jwt_verification::Claims;

/// Returns the claims about the subject of a verified ID token. A failure fails the login, because the user would
/// otherwise get a token without their groups.
pub(super) async fn fetch(
    outbound: &OutboundClient,
    endpoint: &str,
    authorities: Option<&str>,
    access_token: &str,
    id_token: &Claims,
) -> Result<Claims, Denied> {
    let claims = request(outbound, endpoint, authorities, access_token).await.map_err(|error| {
        provider_failure(&format!("The UserInfo request to {endpoint:?} failed"), &error)
    })?;
    let subject = id_token.get("sub").and_then(Value::as_str);
    if subject.is_none() || subject != claims.get("sub").and_then(Value::as_str) {
        return Err(Denied::new(
            "CONJ00035E The sub claim of the UserInfo response does not match the ID token",
        ));
    }
    Ok(claims)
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
