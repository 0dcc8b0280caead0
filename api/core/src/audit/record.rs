//! Audit records, with their syslog and JSON formats.

use std::borrow::Cow;

use conclave_domain::types::id::AccountName;
use conclave_domain::types::time::Timestamp;
use serde::ser::{Serialize, SerializeMap, Serializer};

use super::syslog::{SyslogFields, truncate_middle};
use crate::wire::time;

/// Longest text in a record that would otherwise be too large for the chain: more than any id has.
const TEXT_BYTES_MAX: usize = 6000;
/// Longest name and longest message in the record of a failure. Anyone can cause such records, and
/// they are kept.
const FAILURE_NAME_BYTES_MAX: usize = 512;
const FAILURE_MESSAGE_BYTES_MAX: usize = 1024;
/// Longest search parameter in the record of a success.
const PARAMETER_BYTES_MAX: usize = 1024;
/// Most subjects in the record of a failure.
const FAILURE_SUBJECTS_MAX: usize = 12;
/// The subjects whose value is the ID of a role or resource. All others can contain any text.
const ID_SUBJECTS: [&str; 7] =
    ["acting_as", "member", "owner", "policy", "reported_by", "resource", "role"];

/// The outcome of a decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// It was allowed and succeeded.
    Success,
    /// It was refused or failed.
    Failure,
}

impl Outcome {
    /// The value in the record.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Success => "success",
            Self::Failure => "failure",
        }
    }
}

/// Syslog severity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    /// A refusal or failure.
    Warning,
    /// A policy change.
    Notice,
    /// Any other success.
    Info,
}

impl Severity {
    const fn code(self) -> u8 {
        match self {
            Self::Warning => 4,
            Self::Notice => 5,
            Self::Info => 6,
        }
    }
}

/// One decision: what, for whom and from where.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// When, by the clock of the node that decided.
    pub at: Timestamp,
    /// The request's id, or the process id where there was none.
    pub request_id: String,
    /// The kind of record: `authn`, `fetch`, `policy`, …
    pub message_id: &'static str,
    /// The requested operation.
    pub operation: Cow<'static, str>,
    /// The outcome.
    pub outcome: Outcome,
    /// The syslog severity.
    pub severity: Severity,
    /// Full id of the acting role; `not-found` where the attempted one does not exist.
    pub user: Option<String>,
    /// The authenticator, in records of authentication.
    pub authenticator: Option<String>,
    /// Its service, where it has one.
    pub service: Option<String>,
    /// What the operation was applied to.
    pub subject: Vec<(Cow<'static, str>, String)>,
    /// The client's address.
    pub client_ip: String,
    /// Policy id and version, in records of a policy change.
    pub policy: Option<(String, u32)>,
    /// The message for people.
    pub message: String,
}

impl Record {
    /// The record with long texts truncated.
    pub(super) fn truncated(&self) -> Self {
        let cut = |text: &String| truncate_middle(text, TEXT_BYTES_MAX, |_| 1).into_owned();
        Self {
            user: self.user.as_ref().map(cut),
            authenticator: self.authenticator.as_ref().map(cut),
            service: self.service.as_ref().map(cut),
            subject: self.subject.iter().map(|(name, value)| (name.clone(), cut(value))).collect(),
            message: cut(&self.message),
            ..self.clone()
        }
    }

    /// Shortens everything that a client can make long.
    fn shorten_failure(&mut self) {
        let shorten = |text: &mut String, bytes_max: usize| {
            if let Cow::Owned(short) = truncate_middle(text, bytes_max, json_width) {
                *text = short;
            }
        };
        // The last one may be the account, which decides who sees the record.
        let surplus = self.subject.len().saturating_sub(FAILURE_SUBJECTS_MAX);
        self.subject.drain(
            self.subject.len().saturating_sub(surplus + 1)..self.subject.len().saturating_sub(1),
        );
        let names =
            [&mut self.user, &mut self.authenticator, &mut self.service].into_iter().flatten();
        let policy = self.policy.iter_mut().map(|(id, _)| id);
        for text in names.chain(policy).chain(self.subject.iter_mut().map(|(_, value)| value)) {
            shorten(text, FAILURE_NAME_BYTES_MAX);
        }
        shorten(&mut self.message, FAILURE_MESSAGE_BYTES_MAX);
    }

    /// The syslog priority: facility and severity.
    pub fn priority(&self) -> u8 {
        let facility = if self.message_id == "identity-check" { 32 } else { 80 };
        facility + self.severity.code()
    }

    /// The RFC 5424 line, without a line break. Control characters in values become spaces and long
    /// values are truncated, so that no value can start a record of its own.
    pub fn to_rfc5424(&self) -> String {
        let policy = self.policy.as_ref();
        let fields = SyslogFields {
            priority: self.priority(),
            at: time::milliseconds(self.at).into(),
            host: "-",
            request_id: &self.request_id,
            message_id: self.message_id,
            subject: self.subject.iter().map(|(name, value)| (&**name, &**value)).collect(),
            user: self.user.as_deref(),
            authenticator: self.authenticator.as_deref(),
            service: self.service.as_deref(),
            client_ip: &self.client_ip,
            result: self.outcome.as_str(),
            operation: &self.operation,
            policy: policy.map(|(id, version)| (&**id, *version)),
            message: &self.message,
            ..SyslogFields::default()
        };
        fields.to_line()
    }
}

/// A search parameter as it is recorded. Any role can send a long one.
pub fn shortened(parameter: &str) -> String {
    truncate_middle(parameter, PARAMETER_BYTES_MAX, json_width).into_owned()
}

fn json_width(c: char) -> usize {
    if c.is_control() { 6 } else { 1 + usize::from(c == '"' || c == '\\') }
}

impl Serialize for Record {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("at", &time::milliseconds(self.at))?;
        map.serialize_entry("request_id", &self.request_id)?;
        map.serialize_entry("priority", &self.priority())?;
        map.serialize_entry("msgid", self.message_id)?;
        map.serialize_entry("operation", &self.operation)?;
        map.serialize_entry("result", self.outcome.as_str())?;
        let optional = [
            ("user", &self.user),
            ("authenticator", &self.authenticator),
            ("service", &self.service),
        ];
        for (name, value) in optional {
            if let Some(value) = value {
                map.serialize_entry(name, value)?;
            }
        }
        map.serialize_entry("subject", &Pairs(&self.subject))?;
        map.serialize_entry("client_ip", &self.client_ip)?;
        if let Some((id, version)) = &self.policy {
            map.serialize_entry("policy", &serde_json::json!({"id": id, "version": version}))?;
        }
        map.serialize_entry("message", &self.message)?;
        map.end()
    }
}

struct Pairs<'a>(&'a [(Cow<'static, str>, String)]);

impl Serialize for Pairs<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

/// What a request attempts: becomes a [`Record`] once the outcome is known.
#[derive(Debug, Clone, Default)]
pub struct AuditEvent {
    /// The syslog message ID, such as `fetch`.
    pub message_id: &'static str,
    /// What was attempted.
    pub operation: Cow<'static, str>,
    /// The role that acted.
    pub user: Option<String>,
    /// The authenticator of a login.
    pub authenticator: Option<String>,
    /// The webservice of that authenticator.
    pub service: Option<String>,
    /// What the operation concerns, as names and values.
    pub subject: Vec<(Cow<'static, str>, String)>,
    /// The policy and its version, for a policy load.
    pub policy: Option<(String, u32)>,
    /// Whether a success has the severity notice instead of info.
    pub is_notice: bool,
    /// Whether a success has the severity warning.
    pub is_warning: bool,
    /// The message on success.
    pub success_message: String,
    /// The message on failure; the reason follows after a colon.
    pub failure_message: String,
}

impl AuditEvent {
    /// Whether the account's audit trail would show the record.
    pub fn concerns(&self, account: &AccountName) -> bool {
        let subjects = self.subject.iter().map(|(name, value)| (&**name, &**value));
        names_account(self.user.as_deref(), subjects, account)
    }

    /// The record with the outcome: `failure_reason` is the reason for the failure, or `None` on success.
    pub fn into_record(
        self,
        at: Timestamp,
        request_id: &str,
        client_ip: &str,
        failure_reason: Option<&str>,
    ) -> Record {
        let (outcome, severity, message) = match failure_reason {
            None if self.is_warning => (Outcome::Success, Severity::Warning, self.success_message),
            None if self.is_notice => (Outcome::Success, Severity::Notice, self.success_message),
            None => (Outcome::Success, Severity::Info, self.success_message),
            Some("") => (Outcome::Failure, Severity::Warning, self.failure_message),
            Some(reason) => {
                (Outcome::Failure, Severity::Warning, format!("{}: {reason}", self.failure_message))
            }
        };
        let mut record = Record {
            at,
            request_id: request_id.to_owned(),
            message_id: self.message_id,
            operation: self.operation,
            outcome,
            severity,
            user: self.user,
            authenticator: self.authenticator,
            service: self.service,
            subject: self.subject,
            client_ip: client_ip.to_owned(),
            policy: self.policy,
            message,
        };
        if outcome == Outcome::Failure {
            record.shorten_failure();
        }
        record
    }
}

/// Whether the user of a record, or a role or resource that it is about, belongs to the account.
pub(super) fn names_account<'a>(
    user: Option<&str>,
    mut subjects: impl Iterator<Item = (&'a str, &'a str)>,
    account: &AccountName,
) -> bool {
    let account = account.as_str();
    // A client may send `KIND:ID`, and an account may have the name of a kind.
    let is_of = |id: &str| {
        id.split_once(':').is_some_and(|(first, rest)| first == account && rest.contains(':'))
    };
    user.is_some_and(is_of)
        || subjects.any(|(name, value)| match name {
            "account" => value == account,
            _ => ID_SUBJECTS.contains(&name) && is_of(value),
        })
}

/// Whether a subject of a record would put it into the audit trail of another account than this one.
pub fn is_foreign(name: &str, value: &str, account: &AccountName) -> bool {
    let named = match value.split_once(':') {
        _ if name == "account" => Some(value),
        Some((first, _)) if ID_SUBJECTS.contains(&name) => Some(first),
        Some(_) | None => None,
    };
    named.is_some_and(|named| named != account.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn audit_event() -> AuditEvent {
        AuditEvent {
            message_id: "fetch",
            operation: "fetch".into(),
            user: Some("a:user:u".into()),
            subject: vec![("resource".into(), "a:variable:x\"]\\\n<86>1".into())],
            success_message: "a:user:u fetched a:variable:x".into(),
            failure_message: "a:user:u tried to fetch a:variable:x".into(),
            ..AuditEvent::default()
        }
    }

    #[test]
    fn syslog_line_has_conjurs_structured_data() {
        let record = audit_event().into_record(Timestamp(0), "rid", "10.0.0.1", None);
        assert_eq!(
            record.to_rfc5424(),
            "<86>1 1970-01-01T00:00:00.000Z - conjur rid fetch [auth@43868 user=\"a:user:u\"]\
             [subject@43868 resource=\"a:variable:x\\\"\\]\\\\ <86>1\"][client@43868 ip=\"10.0.0.1\"]\
             [action@43868 result=\"success\" operation=\"fetch\"] a:user:u fetched a:variable:x"
        );
        let refused = audit_event().into_record(Timestamp(0), "rid", "10.0.0.1", Some("Forbidden"));
        assert_eq!(refused.priority(), 84);
        assert!(refused.message.ends_with("tried to fetch a:variable:x: Forbidden"));
    }
}
