//! Rewrites an audit record of an edge, which is untrusted. The result names the edge, belongs only to the edge's
//! account, and cannot pass for a checkpoint or a gap.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use conclave_api_core::audit::{RECEIVED_BY, REPORTED_BY, StoredRecord, is_foreign};
use conclave_api_core::wire::time;
use conclave_domain::model::audit::RECORD_BYTES_MAX;
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::Timestamp;
use serde::{Serialize, Serializer};

const USUAL_RECORD_BYTES: usize = 640;
const WORD_BYTES_MAX: usize = 32;
/// The syslog priorities of a member's records, of which the first is that of a failure.
const PRIORITIES: [u8; 5] = [84, 85, 86, 36, 38];
/// What can succeed at an edge. Reports trust other records: a move, for example, takes a secret off the list of what to
/// rotate.
const READS: [(&str, &str); 11] = [
    ("authn", "authenticate"),
    ("authn", "create"),
    ("authn", "login"),
    ("authn", "renew"),
    ("authn", "show"),
    ("certificate", "show"),
    ("check", "check"),
    ("fetch", "fetch"),
    ("identity-check", "check"),
    ("list", "list"),
    ("status", "show"),
];

pub(crate) struct Reporter<'a> {
    pub(crate) edge: &'a RoleId,
    /// The name of this member, whose audit outputs get the records.
    pub(crate) member: String,
    /// When its records can have been made.
    pub(crate) times: RangeInclusive<Timestamp>,
}

/// The fields of a member's record, in the same order.
#[derive(Serialize, Default)]
struct Rewritten {
    seq: u64,
    at: String,
    request_id: String,
    priority: u8,
    msgid: String,
    operation: String,
    result: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    authenticator: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    service: Option<String>,
    #[serde(serialize_with = "as_object")]
    subject: Vec<(String, String)>,
    client_ip: String,
    message: String,
}

impl Reporter<'_> {
    /// A record that cannot be read is replaced, so that it does not hold up the later ones.
    pub(crate) fn rewrite(&self, seq: u64, text: &str) -> String {
        let record = StoredRecord::from_text(text).and_then(|record| self.checked(record));
        let text = record.map(|record| self.marked(Rewritten { seq, ..record }));
        text.filter(|text| text.len() <= RECORD_BYTES_MAX).unwrap_or_else(|| {
            self.marked(Rewritten {
                seq,
                at: time::milliseconds(*self.times.end()),
                priority: PRIORITIES[0],
                msgid: "edge".to_owned(),
                operation: "report".to_owned(),
                result: "failure",
                message: "the record is malformed".to_owned(),
                ..Rewritten::default()
            })
        })
    }

    fn checked(&self, record: StoredRecord) -> Option<Rewritten> {
        let StoredRecord { request_id, priority, msgid, operation, message, mut subject, .. } =
            record;
        let words = [&msgid, &operation].into_iter().chain(subject.iter().map(|(name, _)| name));
        if !words.into_iter().all(|word| is_word(word)) || !PRIORITIES.contains(&priority) {
            return None;
        }
        let (msgid, operation) = if record.result != "success"
            || READS.contains(&(msgid.as_str(), operation.as_str()))
        {
            (msgid, operation)
        } else {
            subject.push(("claimed_action".to_owned(), format!("{msgid} {operation}")));
            ("edge".to_owned(), "report".to_owned())
        };
        let (account, mut user) = (self.edge.account(), record.user);
        for (name, value) in &mut subject {
            if name == REPORTED_BY || name == RECEIVED_BY || is_foreign(name, value, account) {
                name.insert_str(0, "claimed_");
            }
        }
        let foreign = user.take_if(|user| is_foreign("role", user, account));
        subject.extend(foreign.map(|user| ("claimed_user".to_owned(), user)));
        let claimed = time::parse_iso8601(&record.at)?;
        let at = claimed.clamp(*self.times.start(), *self.times.end());
        subject.extend((at != claimed).then(|| ("claimed_time".to_owned(), record.at)));
        Some(Rewritten {
            seq: 0,
            at: time::milliseconds(at),
            request_id: request_id.chars().filter(char::is_ascii_graphic).take(128).collect(),
            priority,
            msgid,
            operation,
            result: if record.result == "success" { "success" } else { "failure" },
            user,
            authenticator: record.authenticator,
            service: record.service,
            subject,
            client_ip: Some(record.client_ip)
                .filter(|ip| ip.parse::<IpAddr>().is_ok())
                .unwrap_or_default(),
            message,
        })
    }

    fn marked(&self, mut record: Rewritten) -> String {
        record.subject.retain(|(name, _)| name != "account");
        record.subject.push((REPORTED_BY.to_owned(), self.edge.to_text()));
        record.subject.push((RECEIVED_BY.to_owned(), self.member.clone()));
        record.subject.push(("account".to_owned(), self.edge.account().as_str().to_owned()));
        record.message = ["[edge ", self.edge.identifier(), "] ", &record.message].concat();
        let mut text = Vec::with_capacity(USUAL_RECORD_BYTES);
        let written = serde_json::to_writer(&mut text, &record).ok();
        written.and_then(|()| String::from_utf8(text).ok()).unwrap_or_default()
    }
}

fn is_word(text: &str) -> bool {
    (1..=WORD_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

fn as_object<S: Serializer>(pairs: &[(String, String)], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(pairs.iter().map(|(name, value)| (name, value)))
}
