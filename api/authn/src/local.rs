//! Issues access tokens to programs on this machine through the node's Unix socket. They need no
//! credentials: whoever can open the socket may act as any role. Every token is audited.

use std::net::IpAddr;

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::credentials::access_token::{Provenance, TokenRestrictions};
use conclave_api_core::credentials::random::fill_random;
use conclave_api_core::error::ApiError;
use conclave_api_core::services::Services;
use conclave_domain::types::digest::hex;
use conclave_domain::types::id::{AccountName, RoleId};
use ipnet::IpNet;
use serde::Deserialize;

/// Longest lifetime of such a token in seconds, as for all tokens.
const LIFE_MAX: i64 = 5 * 60 * 60;
/// Most address ranges in one token.
const CIDRS_MAX: usize = 32;

/// One request line from the socket.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct LocalTokenRequest {
    account: String,
    sub: String,
    #[serde(default)]
    exp: Option<i64>,
    #[serde(default)]
    cidr: Option<Vec<String>>,
}

/// Why no token was issued.
#[derive(Debug, thiserror::Error)]
pub enum LocalTokenError {
    /// The request is invalid.
    #[error("{0}")]
    InvalidRequest(String),
    /// This node cannot issue tokens now.
    #[error("{0}")]
    Unavailable(String),
}

impl From<ApiError> for LocalTokenError {
    fn from(refusal: ApiError) -> Self {
        Self::Unavailable(refusal.reason().into_owned())
    }
}

/// Answers one request line `{"account","sub","exp"?,"cidr"?}` with an access token as JSON.
/// The role need not exist; its token then has no rights. The audit record is written before
/// the token is returned.
///
/// # Errors
/// [`LocalTokenError`]; the client is not told the reason.
pub async fn issue_local_token(
    services: &Services,
    line: &[u8],
) -> Result<String, LocalTokenError> {
    let question: LocalTokenRequest = serde_json::from_slice(line)
        .map_err(|error| LocalTokenError::InvalidRequest(format!("invalid request: {error}")))?;
    let account = AccountName::new(&question.account)
        .map_err(|error| LocalTokenError::InvalidRequest(error.to_string()))?;
    let role = RoleId::from_login(&account, &question.sub)
        .map_err(|error| LocalTokenError::InvalidRequest(error.to_string()))?;
    let result = create_local_token(services, &account, &role, &question).await;
    let mut id = [0_u8; 16];
    fill_random(&mut id).map_err(ApiError::from)?;
    let event = AuditEvent {
        message_id: "authn",
        operation: "authenticate".into(),
        user: Some(role.to_string()),
        authenticator: Some("authn-local".to_owned()),
        subject: vec![("role".into(), role.to_string())],
        success_message: format!(
            "{role} successfully authenticated with authenticator authn-local"
        ),
        failure_message: format!("{role} failed to authenticate with authenticator authn-local"),
        ..AuditEvent::default()
    };
    let reason = result.as_ref().err().map(ToString::to_string);
    let record = event.into_record(services.clock.now(), &hex(&id), "", reason.as_deref());
    services
        .spool
        .append(&[record])
        .await
        .map_err(|error| LocalTokenError::Unavailable(error.to_string()))?;
    result
}

async fn create_local_token(
    services: &Services,
    account: &AccountName,
    role: &RoleId,
    request: &LocalTokenRequest,
) -> Result<String, LocalTokenError> {
    let cidr = request.cidr.as_deref().unwrap_or_default();
    if cidr.len() > CIDRS_MAX {
        return Err(LocalTokenError::InvalidRequest(format!(
            "cidr has more than {CIDRS_MAX} ranges"
        )));
    }
    let cidr: Vec<IpNet> = cidr
        .iter()
        .map(|text| text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)))
        .collect::<Result<_, _>>()
        .map_err(|_no_range| {
            LocalTokenError::InvalidRequest("cidr must list IP addresses or ranges".to_owned())
        })?;
    let now = services.clock.now().seconds();
    let usual = if role.kind() == conclave_domain::types::id::ResourceKind::User {
        services.settings().user_token_seconds
    } else {
        services.settings().host_token_seconds
    };
    let expires_at = request.exp.unwrap_or(now + i64::from(usual));
    if !(0..=now + LIFE_MAX).contains(&expires_at) {
        return Err(LocalTokenError::InvalidRequest(format!(
            "exp must be a Unix time at most {LIFE_MAX} seconds from now"
        )));
    }
    if let Some(outage) = services.proposer.outage() {
        return Err(LocalTokenError::Unavailable(outage.reason().to_owned()));
    }
    // A node without contact to the leader may not know the active signing key.
    let age = services.proposer.staleness();
    if services.proposer.role().reads_locally()
        && age.is_none_or(|age| age > services.settings().staleness_max)
    {
        return Err(LocalTokenError::Unavailable(
            "this node has had no contact with the leader for too long".to_owned(),
        ));
    }
    let key = services
        .state
        .read(|view| view.state.account(account).map(|found| found.signing_key.clone()))
        .ok_or_else(|| LocalTokenError::InvalidRequest(format!("account {account} not found")))?;
    let cipher = services.cipher()?;
    let provenance = services.state.read(|view| Provenance::of(view.state, role));
    let bounds = TokenRestrictions { provenance, cidr: &cidr, ..TokenRestrictions::default() };
    let life = (now, expires_at);
    let token = services.tokens.mint_restricted(&cipher, role, &key, life, &bounds).await?;
    Ok(token.envelope)
}
