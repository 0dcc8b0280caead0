//! Reads a signed request, and finds the account that has sent it.

use std::sync::Arc;

use conclave_api_core::acme::jws::{Jws, PublicKey};
use conclave_api_core::acme::problem::{bad_nonce, malformed, problem, unauthorized};
use conclave_api_core::credentials::random::fill_random;
use conclave_api_core::error::ApiError;
use conclave_api_core::pki::port::CaCaller;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_api_core::request::route_info::Auth;
use conclave_api_core::wire::base64;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::pki::acme::command::{
    ACCOUNT_KEY, AcmeCommand, NONCE, Nonce, REPLACEMENT,
};
use conclave_domain::model::pki::acme::records::{AcmeAccount, AcmeId};
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::types::id::RoleId;
use http::header::CONTENT_TYPE;
use serde::de::DeserializeOwned;

use crate::acme::nonce;
use crate::acme::urls::{Directory, host};

const BODY_BYTES_MAX: usize = 128 << 10;
const MEDIA_TYPE: &str = "application/jose+json";

/// A request whose signature is right.
#[derive(Clone)]
pub(super) struct SignedRequest {
    pub(super) directory: Directory,
    pub(super) payload: Vec<u8>,
    pub(super) nonce: Nonce,
    pub(super) url: String,
}

/// Who has signed a request.
pub(super) enum Signer {
    /// An account.
    Account(AcmeId, Box<AcmeAccount>),
    /// A key, which may be that of an account or of a certificate.
    Key(Arc<PublicKey>),
}

impl SignedRequest {
    /// The payload as a document.
    pub(super) fn document<T: DeserializeOwned>(
        &self,
        call: &RequestContext,
    ) -> Result<T, ApiError> {
        let parsed = call.parse_json(&self.payload);
        parsed.map_err(|error| malformed(format!("cannot parse the JWS payload: {error}")))
    }
}

/// A request as [`read`] leaves it for its handler.
#[derive(Clone)]
struct Envelope(SignedRequest, NamedSigner);

#[derive(Clone)]
enum NamedSigner {
    Account(AcmeId),
    Key(Arc<PublicKey>),
}

/// Reads the body. The account that claims to have signed it is the request's credential; a request
/// that is signed with a bare key has none.
pub(crate) async fn read(call: &mut RequestContext) -> Result<Option<Credential>, ApiError> {
    let directory = Directory::of(call)?;
    let media_type = call.header(CONTENT_TYPE.as_str()).unwrap_or_default();
    if media_type.split(';').next().unwrap_or_default().trim() != MEDIA_TYPE {
        return Err(problem(415, "malformed", format!("the Content-Type must be {MEDIA_TYPE}")));
    }
    let body = call.take_body(BODY_BYTES_MAX).await?;
    let jws = Jws::parse(&body)?;
    let asked = format!("https://{}{}", host(call), call.path);
    let url = jws.header.url.clone().unwrap_or_default();
    if !is_same_url(&url, &asked) {
        return Err(unauthorized(format!(
            "the JWS URL {url:?} does not match the request URL {asked}"
        )));
    }
    let cipher = call.services.cipher()?;
    let nonce = jws.header.nonce.as_deref().and_then(|text| nonce::check(&cipher, text, call.now));
    let nonce = nonce.ok_or_else(bad_nonce)?;
    let account = directory.account().clone();
    let request = SignedRequest { directory, payload: jws.payload.clone(), nonce, url: asked };
    if let Some(jwk) = &jws.header.jwk {
        if call.route.auth == Auth::Token {
            return Err(malformed("the JWS header must contain a kid with the account URL"));
        }
        let key = PublicKey::from_jwk(jwk)?;
        jws.verify(&key)?;
        call.extensions.insert(Envelope(request, NamedSigner::Key(Arc::new(key))));
        return Ok(None);
    }
    let id = jws.header.kid.as_deref().and_then(|kid| kid.rsplit_once("/account/"));
    let id = AcmeId { account, id: id.map_or_default(|(_, id)| id.to_owned()) };
    call.extensions.insert(Envelope(request, NamedSigner::Account(id.clone())));
    Ok(Some(Credential::AcmeAccount { id, request: Arc::new(jws) }))
}

/// The request that the pipeline has verified, and its signer.
pub(super) fn take(call: &mut RequestContext) -> Result<(SignedRequest, Signer), ApiError> {
    let Envelope(request, signer) = call.extensions.remove().ok_or(ApiError::UNAUTHENTICATED)?;
    let signer = match signer {
        NamedSigner::Key(key) => Signer::Key(key),
        NamedSigner::Account(id) => call.with_view(|view, _| {
            let account = view.state.service_cas().acme().account(&id).cloned();
            Ok(Signer::Account(id, Box::new(account.ok_or(ApiError::UNAUTHENTICATED)?)))
        })?,
    };
    Ok((request, signer))
}

fn is_same_url(one: &str, other: &str) -> bool {
    let split = |url: &str| {
        let rest = url.strip_prefix("https://")?;
        let (host, path) = rest.split_once('/')?;
        Some((host.trim_end_matches(":443").to_ascii_lowercase(), path.to_owned()))
    };
    split(one).is_some() && split(one) == split(other)
}

/// As [`take`], for requests that only accounts may send.
pub(super) fn take_from_account(
    call: &mut RequestContext,
) -> Result<(SignedRequest, AcmeId, AcmeAccount), ApiError> {
    match take(call)? {
        (request, Signer::Account(id, account)) => Ok((request, id, *account)),
        (_, Signer::Key(_)) => {
            Err(malformed("the JWS header must contain a kid with the account URL"))
        }
    }
}

/// The host whose rights an account has, as the caller.
pub(super) fn caller_of(call: &RequestContext, host: &RoleId) -> CaCaller {
    CaCaller {
        role: host.clone(),
        groups: Vec::new(),
        incarnation: None,
        client_ip: call.client_ip.to_string(),
    }
}

/// Proposes a change for the host of an account.
pub(super) async fn propose(
    call: &mut RequestContext,
    host: &RoleId,
    command: AcmeCommand,
) -> Result<(), ApiError> {
    let mut id = [0; 16];
    fill_random(&mut id)?;
    let command = Command::ServiceCa(CaCommand::Acme(Box::new(command)));
    let request_id = conclave_domain::model::records::RequestId(id);
    let reply = call.propose(request_id, Actor::Role(host.clone()), command).await?;
    reply.map(drop).map_err(rejected)
}

/// How ACME calls what the log has rejected.
pub(super) fn rejected(rejection: Rejection) -> ApiError {
    match rejection {
        Rejection::Exists { what, .. } if what == NONCE => bad_nonce(),
        Rejection::Exists { what, .. } if what == REPLACEMENT => {
            problem(409, "alreadyReplaced", "another order already replaces this certificate")
        }
        Rejection::Exists { what, .. } if what == ACCOUNT_KEY => {
            problem(409, "malformed", "the key belongs to another account")
        }
        Rejection::Invalid(reason) => problem(400, "malformed", reason.to_string()),
        Rejection::Stale { .. } => {
            ApiError::unavailable("the order was modified by another request")
        }
        other @ (Rejection::NotFound { .. }
        | Rejection::Forbidden { .. }
        | Rejection::Unauthenticated
        | Rejection::NoCredentials { .. }
        | Rejection::Exists { .. }
        | Rejection::UndoConflict
        | Rejection::UndoExpired
        | Rejection::VersionMismatch
        | Rejection::LeaseNotFound
        | Rejection::LeaseLimit { .. }
        | Rejection::IssuerInUse { .. }
        | Rejection::JoinTokenRefused(_)) => unauthorized(other.to_string()),
    }
}

/// A random id that fits into a URL.
pub(super) fn random_id() -> Result<String, ApiError> {
    let mut bytes = [0; 16];
    fill_random_argument(&mut bytes)?;
    Ok(base64::encode_url(&bytes))
}

/// Random bytes whose base64url does not begin with a hyphen, which certbot would take for an option.
pub(super) fn fill_random_argument(bytes: &mut [u8]) -> Result<(), ApiError> {
    const HYPHEN: u8 = 62;
    loop {
        fill_random(bytes)?;
        if bytes.first().is_none_or(|first| first >> 2 != HYPHEN) {
            return Ok(());
        }
    }
}

/// Adds the audit event of a request.
pub(super) fn add_event(
    call: &mut RequestContext,
    host: &RoleId,
    operation: &'static str,
    subject: &str,
    did: &str,
) {
    call.add_audit_event(
        "certificate",
        operation,
        vec![("ca".into(), subject.to_owned())],
        format!("{host} {did} {subject}"),
        format!("{host} failed to perform the {operation} operation on {subject}"),
    );
    if let Some(event) = call.audit_events.last_mut() {
        event.user = Some(host.to_string());
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn ids_never_look_like_options() {
        assert!((0..2000).all(|_| !super::random_id().unwrap().starts_with('-')));
    }
}
