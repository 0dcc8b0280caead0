//! Every error that the API can respond with, and the one table from errors to statuses and bodies.
//!
//! Inner crates know no HTTP statuses. An error has one text for the client and, where that would
//! reveal too much, another for the log ([`ApiError::reason`]).

use std::borrow::Cow;
use std::time::Duration;

use axum::body::Body;
use conclave_domain::model::outcome::Rejection;
use conclave_domain::types::budget::Exhausted;
use conclave_domain::types::id::{AccountName, Id, IdError, ResourceId, RoleId};
use conclave_outbound::rehearsal::Blocked;
use conclave_storage::StorageError;
use http::header::{CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER};
use http::{Response, StatusCode};
use serde_json::{Value, json};

use crate::leaderless::Leaderless;
use crate::ports::{ProposeError, ReadError, Refusal};
use crate::wire::json;

/// JSON bodies.
pub const JSON: HeaderValue = HeaderValue::from_static("application/json; charset=utf-8");
/// Text bodies.
pub const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
/// URL of the leader's API, on responses that refuse a write.
pub(crate) const LEADER_HEADER: HeaderName = HeaderName::from_static("x-conclave-leader");

/// An error response.
#[derive(Debug, Clone, PartialEq)]
pub enum ApiError {
    /// Only a status, without a body.
    Empty(StatusCode),
    /// Plain text, as Conjur's token middleware sends it.
    Text(StatusCode, &'static str),
    /// A status with a plain text that is made for the request.
    Plain(StatusCode, String),
    /// A console session has no valid proof of reauthentication. Not 401, because the session remains valid.
    ReauthenticationRequired,
    /// The caller lacks a privilege; the text says which.
    MissingPrivilege(String),
    /// The record does not exist, or the caller may not see it.
    RecordMissing {
        /// Kind as text; can be unknown, where requests name any kind.
        kind: String,
        /// The account asked for.
        account: String,
        /// The identifier asked for.
        identifier: String,
    },
    /// As [`Self::RecordMissing`], with a text that suggests other names.
    RecordMisnamed(String),
    /// The secret does not exist, has no value, or the caller may not see it.
    SecretMissing {
        /// The full id asked for.
        id: String,
    },
    /// The role whose credentials were requested does not exist, or the caller may not see it.
    CredentialMissing {
        /// The role asked for.
        target: String,
        /// The caller.
        role: String,
    },
    /// The caller's credential is not valid.
    Credential {
        /// What Conjur's clients get. Other protocols have one response for all such refusals.
        response: Box<Self>,
        /// Why, for the audit record.
        reason: Cow<'static, str>,
    },
    /// 401 with JSON, whose text clients print.
    Unauthorized(&'static str),
    /// An error of the v2 API with its own text.
    V2(StatusCode, String),
    /// The request is malformed; the text says how.
    BadRequest(String),
    /// The issuer does not exist, or the caller may not read it.
    IssuerMissing {
        /// Its name.
        id: String,
    },
    /// A database or STS refused to issue credentials.
    IssuerRefused(String),
    /// An issuer cannot be changed in this way while it has leases.
    IssuerInUse(String),
    /// A repeated request cannot get the credential that its first attempt created.
    AlreadyApplied(String),
    /// A change would overwrite a value without having been asked to.
    ValueExists(String),
    /// A value that a change depends on was modified before the commit. The same request can be sent again.
    ConcurrentChange(String),
    /// A variable has as many leases as it allows.
    LeaseLimit(String),
    /// An authenticator cannot be used.
    AuthenticatorStatus {
        /// The status.
        status: StatusCode,
        /// What is wrong, in the form that clients know.
        error: String,
    },
    /// A parameter is invalid.
    InvalidArgument(String),
    /// A required parameter is missing.
    ParameterMissing {
        /// Which.
        name: &'static str,
    },
    /// The account does not exist.
    AccountMissing {
        /// Its name.
        account: String,
    },
    /// The values are well-formed, but break a rule.
    Unprocessable(String),
    /// A field of the request is invalid.
    InvalidField {
        /// The field.
        field: &'static str,
        /// What is wrong with it.
        message: String,
    },
    /// The policy is invalid.
    InvalidPolicy {
        /// What is wrong with it.
        message: String,
        /// Line and column as the parser counts them, if the text itself is malformed.
        position: Option<(usize, usize)>,
    },
    /// The requested part of the past is no longer retained.
    Gone {
        /// What is missing, and what is still available.
        message: String,
        /// An object with further fields of the response, such as `reason` and `oldest`.
        fields: Value,
    },
    /// An operator's operation has failed.
    Operation(Refusal),
    /// Later changes prevent an undo.
    UndoConflict {
        /// Which change cannot be undone.
        message: String,
        /// The rows, and what to do about each.
        conflicts: Vec<conclave_api_types::undo::UndoConflict>,
    },
    /// A dry run of an invalid policy.
    DryRunFailed {
        /// The response document, in the same form as for a valid policy.
        document: Value,
        /// What is wrong with the text.
        message: String,
    },
    /// The account kept changing while the policy was being planned.
    PolicyConflict {
        /// Seconds to wait before a retry.
        retry_after: u64,
    },
    /// Something with this name already exists.
    Conflict {
        /// Its type.
        what: String,
        /// Its name.
        id: String,
    },
    /// The operation is not supported for this resource.
    MethodNotAllowed(String),
    /// This node accepts no writes.
    ReadOnly {
        /// The URL that accepts them, where known.
        leader: Option<String>,
    },
    /// This node accepts no writes, so it cannot spend a one-time code.
    CodeNeedsVoter {
        /// The URL that accepts the code, where known.
        leader: Option<String>,
    },
    /// A batch has a value that is not UTF-8, which JSON cannot represent.
    NotUtf8,
    /// The body is larger than allowed.
    BodyTooLarge {
        /// The bound.
        bytes_max: usize,
    },
    /// Path and query are longer than allowed.
    UriTooLong {
        /// Their length.
        bytes: usize,
        /// The bound.
        bytes_max: usize,
    },
    /// Too many failed logins from this address.
    TooManyFailures {
        /// When to try again.
        retry_after: Duration,
    },
    /// An LDAP directory failed or timed out.
    Directory {
        /// Whether it timed out.
        is_slow: bool,
        /// What was wrong.
        message: String,
    },
    /// The request would remove more than the guard allows without `force`.
    ConfirmationRequired(String),
    /// An error of ACME.
    Acme {
        /// The status.
        status: StatusCode,
        /// Its type, such as `badNonce`.
        kind: &'static str,
        /// A text for people.
        detail: String,
        /// Seconds to wait before a retry.
        retry_after: Option<u64>,
        /// URL of what is in the way.
        location: Option<String>,
    },
    /// Temporarily unavailable: sealed, overloaded, without a leader, or the outcome of a write is
    /// unknown.
    Unavailable {
        /// Why, for the log, the body and the header `X-Conclave-Reason`.
        reason: Cow<'static, str>,
        /// Whether it lasts until an operator acts. The response then has no `Retry-After`.
        needs_operator: bool,
    },
    /// Disks are nearly full: writes are refused, reads still work.
    DiskFull(String),
    /// An internal error, such as a failed disk. The text goes to the log only.
    Internal(String),
}

impl ApiError {
    /// The resource is visible, but the privilege is missing.
    pub const FORBIDDEN: Self = Self::Empty(StatusCode::FORBIDDEN);
    /// Invalid or missing credentials.
    pub const UNAUTHENTICATED: Self = Self::Empty(StatusCode::UNAUTHORIZED);
    /// The route does not exist.
    pub const NOT_FOUND: Self = Self::Empty(StatusCode::NOT_FOUND);

    /// The record does not exist or is not visible.
    pub fn not_found(id: &Id) -> Self {
        Self::RecordMissing {
            kind: id.kind().as_str().to_owned(),
            account: id.account().as_str().to_owned(),
            identifier: id.identifier().to_owned(),
        }
    }

    /// As [`ApiError::not_found`], for an id that is only text.
    pub fn not_found_text(text: &str) -> Self {
        let mut tokens = text.splitn(3, ':');
        let mut next = || tokens.next().unwrap_or_default().to_owned();
        Self::RecordMissing { account: next(), kind: next(), identifier: next() }
    }

    /// A secret that has no value or is not visible.
    pub fn secret_missing(id: &ResourceId) -> Self {
        Self::SecretMissing { id: id.to_string() }
    }

    /// Credentials of a role that does not exist or is not visible.
    pub fn credential_missing(target: &str, role: &RoleId) -> Self {
        Self::CredentialMissing { target: target.to_owned(), role: role.to_string() }
    }

    /// Refuses the caller's credential.
    pub fn credential(response: Self, reason: impl Into<Cow<'static, str>>) -> Self {
        Self::Credential { response: Box::new(response), reason: reason.into() }
    }

    /// The audit chain cannot be read. If this member merely lacks a part of it, another may succeed.
    pub fn unreadable_chain(fault: &StorageError) -> Self {
        if let StorageError::AuditRecordsMissing { status, .. } = fault {
            return Self::Unavailable {
                reason: fault.to_string().into(),
                needs_operator: *status != conclave_storage::MissingStatus::Fetching,
            };
        }
        Self::Internal(format!("cannot read the audit chain: {fault}"))
    }

    /// Temporarily unavailable; clients may retry.
    pub fn unavailable(reason: impl Into<Cow<'static, str>>) -> Self {
        Self::Unavailable { reason: reason.into(), needs_operator: false }
    }

    /// The status.
    pub fn status(&self) -> StatusCode {
        match self {
            Self::Empty(status)
            | Self::Text(status, _)
            | Self::Plain(status, _)
            | Self::V2(status, _)
            | Self::Acme { status, .. }
            | Self::AuthenticatorStatus { status, .. } => *status,
            Self::Credential { response, .. } => response.status(),
            Self::Gone { .. } => StatusCode::GONE,
            Self::Operation(refusal) => describe_exit(refusal.exit).0,
            Self::ReauthenticationRequired | Self::MissingPrivilege(_) => StatusCode::FORBIDDEN,
            Self::BadRequest(_) => StatusCode::BAD_REQUEST,
            Self::RecordMissing { .. }
            | Self::IssuerMissing { .. }
            | Self::SecretMissing { .. }
            | Self::CredentialMissing { .. }
            | Self::RecordMisnamed(_)
            | Self::AccountMissing { .. } => StatusCode::NOT_FOUND,
            Self::Unauthorized(_) => StatusCode::UNAUTHORIZED,
            Self::InvalidArgument(_)
            | Self::ParameterMissing { .. }
            | Self::Unprocessable(_)
            | Self::IssuerRefused(_)
            | Self::InvalidField { .. }
            | Self::InvalidPolicy { .. }
            | Self::DryRunFailed { .. } => StatusCode::UNPROCESSABLE_ENTITY,
            Self::PolicyConflict { .. }
            | Self::Conflict { .. }
            | Self::UndoConflict { .. }
            | Self::IssuerInUse(_)
            | Self::AlreadyApplied(_)
            | Self::ValueExists(_)
            | Self::ConcurrentChange(_)
            | Self::ConfirmationRequired(_) => StatusCode::CONFLICT,
            Self::Directory { is_slow: true, .. } => StatusCode::GATEWAY_TIMEOUT,
            Self::Directory { is_slow: false, .. } => StatusCode::BAD_GATEWAY,
            Self::MethodNotAllowed(_) | Self::ReadOnly { .. } => StatusCode::METHOD_NOT_ALLOWED,
            Self::NotUtf8 => StatusCode::NOT_ACCEPTABLE,
            Self::BodyTooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
            Self::UriTooLong { .. } => StatusCode::URI_TOO_LONG,
            Self::TooManyFailures { .. } | Self::LeaseLimit(_) => StatusCode::TOO_MANY_REQUESTS,
            Self::Unavailable { .. } | Self::CodeNeedsVoter { .. } => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            Self::DiskFull(_) => StatusCode::INSUFFICIENT_STORAGE,
            Self::Internal(_) => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }

    /// The reason, as it appears in the audit record.
    pub fn reason(&self) -> Cow<'_, str> {
        match self {
            Self::Empty(status) => status.canonical_reason().unwrap_or("refused").into(),
            Self::V2(_, text)
            | Self::Plain(_, text)
            | Self::BadRequest(text)
            | Self::DiskFull(text)
            | Self::InvalidArgument(text)
            | Self::Unprocessable(text)
            | Self::IssuerRefused(text)
            | Self::IssuerInUse(text)
            | Self::AlreadyApplied(text)
            | Self::ValueExists(text)
            | Self::ConcurrentChange(text)
            | Self::RecordMisnamed(text)
            | Self::MissingPrivilege(text)
            | Self::LeaseLimit(text)
            | Self::MethodNotAllowed(text) => text.into(),
            Self::ReauthenticationRequired => {
                "this action requires recent authentication; authenticate again and retry".into()
            }
            Self::IssuerMissing { .. } => ISSUER_MISSING.into(),
            Self::AuthenticatorStatus { error, .. } => error.into(),
            Self::Text(_, text) | Self::Unauthorized(text) => (*text).into(),
            Self::RecordMissing { kind, account, identifier } => {
                record_missing(kind, account, identifier).into()
            }
            Self::SecretMissing { id } => secret_missing(id).into(),
            Self::CredentialMissing { target, role } => credential_missing(target, role).into(),
            Self::ParameterMissing { name } => {
                format!("param is missing or the value is empty: {name}").into()
            }
            Self::AccountMissing { account } => format!("Account '{account}' not found").into(),
            Self::InvalidField { field, message } => format!("{field} {message}").into(),
            Self::InvalidPolicy { message, .. }
            | Self::DryRunFailed { message, .. }
            | Self::Gone { message, .. }
            | Self::Operation(Refusal { message, .. })
            | Self::UndoConflict { message, .. }
            | Self::Directory { message, .. }
            | Self::ConfirmationRequired(message) => message.into(),
            Self::PolicyConflict { .. } => POLICY_CONFLICT.into(),
            Self::Conflict { what, id } => format!("{what} \"{id}\" already exists").into(),
            Self::ReadOnly { .. } => READ_ONLY.into(),
            Self::CodeNeedsVoter { leader } => format!(
                "this follower is read-only, so it cannot record the use of a code; log in at {}, \
                 or use a passkey",
                leader.as_deref().unwrap_or("a voter")
            )
            .into(),
            Self::Acme { detail, .. } => detail.into(),
            Self::NotUtf8 => NOT_UTF8.into(),
            Self::BodyTooLarge { bytes_max } => {
                format!("the request body exceeds the limit of {bytes_max} bytes").into()
            }
            Self::UriTooLong { bytes, bytes_max } => format!(
                "the path and query are {bytes} bytes long, but the limit is {bytes_max}; \
                 request fewer items"
            )
            .into(),
            Self::TooManyFailures { .. } => "too many failed attempts".into(),
            Self::Unavailable { reason, .. } | Self::Credential { reason, .. } => {
                reason.as_ref().into()
            }
            Self::Internal(_) => "internal error".into(),
        }
    }

    fn document(&self) -> Option<Value> {
        let plain = |code: &str| json!({"error": {"code": code, "message": self.reason()}});
        Some(match self {
            Self::Empty(_)
            | Self::Acme { .. }
            | Self::Credential { .. }
            | Self::Text(..)
            | Self::Plain(..)
            | Self::TooManyFailures { .. }
            | Self::Internal(_) => return None,
            Self::Unavailable { .. } | Self::CodeNeedsVoter { .. } => plain("unavailable"),
            Self::BadRequest(_) => plain("bad_request"),
            Self::BodyTooLarge { .. } => plain("payload_too_large"),
            Self::ReauthenticationRequired => plain("reauthentication_required"),
            Self::MissingPrivilege(_) => plain("forbidden"),
            Self::IssuerMissing { id } => json!({"error": {
                "code": "not_found",
                "message": ISSUER_MISSING,
                "target": null,
                "details": {"code": "not_found", "target": "id", "message": id},
            }}),
            Self::V2(status, text) => json!({"code": status.as_str(), "message": text}),
            Self::AuthenticatorStatus { error, .. } => json!({"status": "error", "error": error}),
            Self::RecordMissing { kind, account, identifier } => json!({"error": {
                "code": "not_found",
                "message": self.reason(),
                "target": kind,
                "details": {
                    "code": "not_found",
                    "target": "id",
                    "message": format!("{account}:{kind}:{identifier}"),
                },
            }}),
            Self::SecretMissing { .. }
            | Self::CredentialMissing { .. }
            | Self::RecordMisnamed(_) => plain("not_found"),
            Self::Unauthorized(_) => plain("unauthorized"),
            Self::InvalidArgument(_) => plain("argument_error"),
            Self::ParameterMissing { .. } => plain("parameter_missing"),
            Self::AccountMissing { .. } => json!({"error": {
                "code": "not_found",
                "message": self.reason(),
                "target": "accounts",
            }}),
            Self::Unprocessable(_) | Self::IssuerRefused(_) => plain("unprocessable_entity"),
            Self::IssuerInUse(_)
            | Self::AlreadyApplied(_)
            | Self::ValueExists(_)
            | Self::ConcurrentChange(_) => plain("conflict"),
            Self::LeaseLimit(_) => plain("too_many_leases"),
            Self::InvalidField { field, message } => json!({"error": {
                "code": "validation_failed",
                "message": self.reason(),
                "details": [
                    {"code": "validation_failed", "target": field, "message": message},
                ],
            }}),
            Self::InvalidPolicy { message, position: None } => {
                json!({"error": {"code": "policy_invalid", "message": message}})
            }
            Self::InvalidPolicy { message, position: Some((line, column)) } => json!({"error": {
                "code": "policy_invalid",
                "message": message,
                "innererror": {
                    "code": "policy_invalid",
                    "filename": "policy",
                    "line": line,
                    "column": column,
                },
            }}),
            Self::DryRunFailed { document, .. } => document.clone(),
            Self::Gone { message, fields } => {
                let mut document = fields.clone();
                document["error"] = json!({"code": "gone", "message": message});
                document
            }
            Self::Operation(Refusal { exit, message }) => {
                json!({"error": {"code": describe_exit(*exit).1, "message": message, "exit": exit}})
            }
            Self::UndoConflict { message, conflicts } => {
                json!({"error": {"code": "conflict", "message": message}, "conflicts": conflicts})
            }
            Self::PolicyConflict { .. } => plain("policy_conflict"),
            Self::Conflict { what, id } => json!({"error": {
                "code": "conflict",
                "message": self.reason(),
                "target": what,
                "details": {"code": "conflict", "target": "id", "message": id},
            }}),
            Self::MethodNotAllowed(_) => plain("method_not_allowed"),
            Self::ReadOnly { .. } => json!({"error": {"code": 405, "message": READ_ONLY}}),
            Self::NotUtf8 => plain("not_acceptable"),
            Self::UriTooLong { .. } => plain("uri_too_long"),
            Self::Directory { .. } => plain("directory"),
            Self::ConfirmationRequired(_) => plain("guarded"),
            Self::DiskFull(_) => plain("insufficient_storage"),
        })
    }

    /// Seconds to wait before a retry, if that makes sense.
    fn retry_after(&self) -> Option<u64> {
        if let Self::PolicyConflict { retry_after } = self {
            Some(*retry_after)
        } else if let Self::Acme { retry_after, .. } = self {
            *retry_after
        } else if let Self::TooManyFailures { retry_after } = self {
            Some(retry_after.as_secs().max(1))
        } else {
            matches!(
                self,
                Self::Unavailable { needs_operator: false, .. }
                    | Self::CodeNeedsVoter { .. }
                    | Self::LeaseLimit(_)
                    | Self::ConcurrentChange(_)
            )
            .then_some(1)
        }
    }

    /// The response for the client.
    pub fn into_response(self) -> Response<Body> {
        if let Self::Credential { response, .. } = self {
            return response.into_response();
        }
        let status = self.status();
        let (body, content_type) = match (self.document(), &self) {
            (Some(document), _) => (Body::from(json::to_vec(&document)), Some(JSON)),
            (None, Self::Text(_, text)) => (Body::from(*text), Some(TEXT)),
            (None, Self::Plain(_, text)) => (Body::from(text.clone()), Some(TEXT)),
            (None, _) => (Body::empty(), None),
        };
        let mut response = Response::new(body);
        if let Some(content_type) = content_type {
            response.headers_mut().insert(CONTENT_TYPE, content_type);
        }
        *response.status_mut() = status;
        let headers = response.headers_mut();
        if let Some(seconds) = self.retry_after() {
            headers.insert(RETRY_AFTER, HeaderValue::from(seconds));
        }
        if matches!(
            self,
            Self::Unavailable { .. } | Self::CodeNeedsVoter { .. } | Self::DiskFull(_)
        ) && let Ok(reason) = HeaderValue::from_bytes(self.reason().as_bytes())
        {
            headers.insert(HeaderName::from_static("x-conclave-reason"), reason);
        }
        if let Self::ReadOnly { leader: Some(leader) }
        | Self::CodeNeedsVoter { leader: Some(leader) } = &self
            && let Ok(leader) = HeaderValue::from_bytes(leader.as_bytes())
        {
            headers.insert(LEADER_HEADER, leader);
        }
        response
    }
}

const ISSUER_MISSING: &str = "Issuer not found";
const POLICY_CONFLICT: &str = "Concurrent policy load in progress, please retry";
const READ_ONLY: &str = "Write operations are not allowed";
const NOT_UTF8: &str = "CONJ00074E Issue encoding secret into JSON format, try including \
                        'Accept-Encoding: base64' header in request.";

/// `Variable 'x' not found in account 'acct'`, with the first letter of the kind capitalised.
pub fn record_missing(kind: &str, account: &str, identifier: &str) -> String {
    let kind = if kind.is_empty() { "unknown kind" } else { kind };
    let mut letters = kind.chars();
    let first = letters.next().map(|letter| letter.to_ascii_uppercase());
    let kind: String = first.into_iter().chain(letters).collect();
    format!("{kind} '{identifier}' not found in account '{account}'")
}

/// The status and the error code for an exit code of the command line.
const fn describe_exit(exit: u8) -> (StatusCode, &'static str) {
    match exit {
        2 => (StatusCode::BAD_REQUEST, "bad_request"),
        3 => (StatusCode::UNPROCESSABLE_ENTITY, "configuration"),
        5 => (StatusCode::FORBIDDEN, "forbidden"),
        6 => (StatusCode::NOT_FOUND, "not_found"),
        7 => (StatusCode::CONFLICT, "refused"),
        8 => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
        _ => (StatusCode::INTERNAL_SERVER_ERROR, "failed"),
    }
}

fn secret_missing(id: &str) -> String {
    format!("CONJ00076E Variable {id} is empty or not found.")
}

fn credential_missing(target: &str, role: &str) -> String {
    format!("CONJ00123E Resource '{target}' requested by role '{role}' not found")
}

impl From<Blocked> for ApiError {
    fn from(blocked: Blocked) -> Self {
        Self::Unprocessable(blocked.to_string())
    }
}

impl From<Rejection> for ApiError {
    fn from(rejection: Rejection) -> Self {
        match rejection {
            Rejection::NotFound { resource } => Self::not_found(&resource),
            Rejection::Forbidden { .. } | Rejection::JoinTokenRefused(_) => Self::FORBIDDEN,
            Rejection::Unauthenticated | Rejection::NoCredentials { .. } => Self::UNAUTHENTICATED,
            Rejection::Stale { .. } => Self::PolicyConflict { retry_after: 1 },
            Rejection::Exists { what, id } => Self::Conflict { what, id },
            Rejection::VersionMismatch | Rejection::LeaseNotFound => {
                Self::Plain(StatusCode::BAD_REQUEST, rejection.to_string())
            }
            Rejection::LeaseLimit { .. } => Self::LeaseLimit(rejection.to_string()),
            Rejection::IssuerInUse { .. } => Self::IssuerInUse(rejection.to_string()),
            Rejection::UndoConflict => Self::Plain(StatusCode::CONFLICT, rejection.to_string()),
            Rejection::UndoExpired => Self::Plain(StatusCode::GONE, rejection.to_string()),
            Rejection::Invalid(reason) => Self::Unprocessable(reason.into()),
        }
    }
}

impl From<ProposeError> for ApiError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::TooLarge => Self::Unprocessable(format!(
                "the change exceeds the limit of {} MiB for one log entry; split it into several \
                 smaller changes",
                crate::ports::COMMAND_BYTES_MAX >> 20
            )),
            ProposeError::Unreadable(_) => Self::Unprocessable(error.to_string()),
            ProposeError::DiskFull => Self::DiskFull(error.to_string()),
            ProposeError::NoLeader
            | ProposeError::NotAVoter
            | ProposeError::Overloaded
            | ProposeError::WritesSuspended
            | ProposeError::Deferred
            | ProposeError::OutcomeUnknown
            | ProposeError::Stopped => Self::unavailable(error.to_string()),
        }
    }
}

impl From<Leaderless> for ApiError {
    fn from(leaderless: Leaderless) -> Self {
        Self::Unavailable { reason: leaderless.reason().into(), needs_operator: true }
    }
}

impl From<ReadError> for ApiError {
    fn from(error: ReadError) -> Self {
        Self::unavailable(error.to_string())
    }
}

impl From<Exhausted> for ApiError {
    fn from(error: Exhausted) -> Self {
        Self::unavailable(error.to_string())
    }
}

impl From<IdError> for ApiError {
    fn from(error: IdError) -> Self {
        Self::InvalidArgument(error.to_string())
    }
}

/// Parses an account name in a URL; an invalid name is 404 like an unknown route.
pub fn parse_account(text: &str) -> Result<AccountName, ApiError> {
    AccountName::new(text).map_err(|_not_a_name| ApiError::NOT_FOUND)
}
