//! The inventory of certificates: which there are, in which state, and who is behind with a new one.

use std::collections::{HashMap, HashSet};

use conclave_domain::ca_policy::profile::CaSettings;
use conclave_domain::ca_policy::review;
use conclave_domain::id::{AccountName, ResourceId};
use conclave_domain::pki::issuance::Declaration;
use conclave_domain::pki::names::SubjectName;
use conclave_domain::pki::records::{CaId, CertificateId, IssuedCertificate, Serial};
use conclave_domain::rbac::{Subject, is_visible};
use conclave_domain::state::State;
use conclave_domain::time::Timestamp;
use serde_json::{Value, json};

use super::fetches::{Consumer, Fetches, key_variable};
use super::rules::has_privilege;
use crate::wire::time::whole_seconds;

/// What a caller asks for.
#[derive(Debug, Default)]
pub struct Filter {
    pub ca: Option<String>,
    pub state: Option<String>,
    pub name: Option<String>,
    pub host: Option<String>,
    pub ends_before: Option<Timestamp>,
    /// Only certificates after this one, in the order of their end.
    pub after: Option<(Timestamp, Serial)>,
    pub limit: usize,
}

/// A certificate to show.
pub struct Entry<'a> {
    pub id: CertificateId,
    pub record: &'a IssuedCertificate,
}

/// The states of a certificate, in the words of the cluster's own.
pub(crate) fn state_of(
    state: &State,
    id: &CertificateId,
    record: &IssuedCertificate,
    now: Timestamp,
) -> &'static str {
    let life = record.not_after.0 - record.not_before.0;
    if record.revocation.is_some() {
        "Revoked"
    } else if now >= record.not_after {
        "Expired"
    } else if state.service_cas().replacement(id).is_some() || is_of_removed_ca(state, id, record) {
        "Superseded"
    } else if record.not_after.0 - now.0 < life / 6 {
        "Expiring"
    } else {
        "Ready"
    }
}

/// Whether it is the certificate of a CA that no policy declares anymore.
fn is_of_removed_ca(state: &State, id: &CertificateId, record: &IssuedCertificate) -> bool {
    let ca = || CaId { account: id.ca.account.clone(), name: record.profile.clone() };
    id.ca.is_root() && CaSettings::read(state, &ca()).is_none()
}

/// What a caller may see, with the answer for each profile remembered.
pub struct Sight<'a> {
    state: &'a State,
    subject: Subject<'a>,
    known: HashMap<(CaId, String), bool>,
}

impl<'a> Sight<'a> {
    pub fn new(state: &'a State, subject: Subject<'a>) -> Self {
        Self { state, subject, known: HashMap::new() }
    }

    /// Its own certificates, and those of CAs and profiles on which it has `read`.
    pub fn sees(&mut self, ca: &CaId, record: &IssuedCertificate) -> bool {
        if record.requested_by.as_ref() == Some(self.subject.role) {
            return true;
        }
        let key = (ca.clone(), record.profile.clone());
        let (state, subject) = (self.state, self.subject);
        *self
            .known
            .entry(key)
            .or_insert_with(|| has_privilege(state, subject, "read", ca, &record.profile))
    }
}

impl Filter {
    fn matches(
        &self,
        state: &State,
        id: &CertificateId,
        record: &IssuedCertificate,
        has_failed: bool,
        now: Timestamp,
    ) -> bool {
        let has_name = |wanted: &String| {
            let names = record.names.iter().filter_map(|name| SubjectName::parse(name));
            names.into_iter().any(|name| name.value().contains(wanted.as_str()))
        };
        let is_of_host = |wanted: &String| {
            record.requested_by.as_ref().is_some_and(|host| {
                host.identifier() == wanted
                    || host.to_string() == *wanted
                    || host.to_login() == *wanted
            })
        };
        self.name.as_ref().is_none_or(has_name)
            && self.host.as_ref().is_none_or(is_of_host)
            && self.has_state(if has_failed { "Failed" } else { state_of(state, id, record, now) })
    }

    /// Whether a state is among those asked for, which commas separate.
    pub fn has_state(&self, state: &str) -> bool {
        let is_named =
            |wanted: &String| wanted.split(',').any(|one| one.trim().eq_ignore_ascii_case(state));
        self.state.as_ref().is_none_or(is_named)
    }

    /// The certificates of an account that match, the first to end first; one more than the limit if there
    /// are more.
    pub fn run<'a>(
        &self,
        state: &'a State,
        account: &AccountName,
        sight: &mut Sight<'_>,
        now: Timestamp,
    ) -> Vec<Entry<'a>> {
        let cas = state.service_cas();
        let from = self.after.unwrap_or((Timestamp(i64::MIN), Serial([0; 20])));
        let failed = cas.declarations().filter(|(_, one)| one.failure.is_some());
        let failed: HashSet<&CertificateId> =
            failed.filter_map(|(_, one)| Some(&one.current.as_ref()?.id)).collect();
        let mut found = Vec::new();
        for (ca, _) in cas.cas_in(account) {
            if self.ca.as_ref().is_some_and(|wanted| *wanted != ca.name) {
                continue;
            }
            let mut count = 0;
            for (end, serial, record) in cas.certificates_by_end(ca, from) {
                if self.ends_before.is_some_and(|before| end >= before) || count > self.limit {
                    break;
                }
                let id = CertificateId { ca: ca.clone(), serial: *serial };
                let is_next = self.after.is_none_or(|after| (end, *serial) > after);
                if is_next
                    && sight.sees(ca, record)
                    && self.matches(state, &id, record, failed.contains(&id), now)
                {
                    count += 1;
                    found.push(Entry { id, record });
                }
            }
        }
        found.sort_by_key(|entry| (entry.record.not_after, entry.id.serial));
        found.truncate(self.limit + 1);
        found
    }
}

/// The policies by their declared certificate.
pub fn declared_by<'a>(
    state: &'a State,
    account: &AccountName,
) -> HashMap<CertificateId, (&'a ResourceId, &'a Declaration)> {
    let all = state.service_cas().declarations().filter(|(policy, _)| policy.account() == account);
    let current =
        all.filter_map(|(policy, one)| Some((one.current.as_ref()?.id.clone(), (policy, one))));
    current.collect()
}

/// Whether a consumer still uses the certificate before: half of the time in which both are valid is over.
fn is_behind(
    state: &State,
    declaration: &Declaration,
    consumer: &Consumer,
    now: Timestamp,
) -> bool {
    let cas = state.service_cas();
    let Some(current) = &declaration.current else { return false };
    let replaced = cas.issuance(&current.id).and_then(|issuance| issuance.replaces);
    let before = replaced
        .and_then(|serial| cas.certificate(&CertificateId { ca: current.id.ca.clone(), serial }));
    let Some(before) = before else { return false };
    let overlap = before.not_after.0 - current.written_at.0;
    let has_it = consumer.fetched_at.is_some_and(|fetched| fetched >= current.written_at);
    !has_it && overlap > 0 && now.0 > current.written_at.0 + overlap / 2
}

/// A certificate as a row of the list.
pub fn document(
    state: &State,
    entry: &Entry<'_>,
    declared: Option<(&ResourceId, &Declaration)>,
    fetches: &Fetches,
    viewer: Subject<'_>,
    now: Timestamp,
) -> Value {
    let (id, record) = (&entry.id, entry.record);
    let issuance = state.service_cas().issuance(id);
    let serial = |serial: Serial| serial.to_string();
    let mut row = json!({
        "serial_number": serial(id.serial),
        "issuer": id.ca.name,
        "generation": record.generation,
        "profile": record.profile,
        "names": record.names,
        "host": record.requested_by.as_ref().map(ToString::to_string),
        "protocol": issuance.map_or("connect", |issuance| issuance.protocol.name()),
        "not_before": whole_seconds(record.not_before),
        "not_after": whole_seconds(record.not_after),
        "state": state_of(state, id, record, now),
        "replaces": issuance.and_then(|issuance| issuance.replaces).map(serial),
        "replaced_by": state.service_cas().replacement(id).map(serial),
    });
    if let Some(revocation) = record.revocation {
        row["revoked_at"] = whole_seconds(revocation.at).into();
    }
    if let Some((policy, declaration)) = declared {
        add_declaration(&mut row, state, policy, declaration, fetches, viewer, now);
    }
    row
}

/// What a declaration adds: its policy, version and consumers, and why it cannot be renewed. A viewer
/// who may not see the private key gets only the number of consumers.
pub fn add_declaration(
    row: &mut Value,
    state: &State,
    policy: &ResourceId,
    declaration: &Declaration,
    fetches: &Fetches,
    viewer: Subject<'_>,
    now: Timestamp,
) {
    let sees_key = key_variable(policy).is_some_and(|key| is_visible(state, viewer, &key));
    let sees_policy = sees_key || is_visible(state, viewer, policy);
    row["policy"] = sees_policy.then(|| policy.identifier()).into();
    let mistakes = review::mistakes(state, policy);
    if sees_policy && !mistakes.is_empty() {
        row["warnings"] = mistakes.into();
    }
    if let Some(current) = &declaration.current {
        row["version"] = current.version.into();
        row["renew_at"] = whole_seconds(current.renew_at).into();
        row["written_at"] = whole_seconds(current.written_at).into();
    }
    if let Some(failure) = &declaration.failure {
        row["state"] = "Failed".into();
        row["reason"] = failure.reason.clone().into();
    }
    let consumers = fetches.consumers(state, policy);
    let is_late = |consumer: &Consumer| is_behind(state, declaration, consumer, now);
    row["consumer_count"] = consumers.len().into();
    row["behind_count"] = consumers.iter().filter(|consumer| is_late(consumer)).count().into();
    let named = consumers.iter().filter(|_| sees_key).map(|consumer| {
        json!({
            "role": consumer.role.to_string(),
            "fetched_at": consumer.fetched_at.map(whole_seconds),
            "is_behind": is_late(consumer),
        })
    });
    row["consumers"] = named.collect();
}

/// Declarations without a certificate that a caller may see.
pub fn waiting<'a>(
    state: &'a State,
    account: &'a AccountName,
    subject: Subject<'a>,
) -> impl Iterator<Item = (&'a ResourceId, Option<&'a Declaration>)> {
    let policies =
        state.policies_with_certificate().filter(move |policy| policy.account() == account);
    policies
        .map(|policy| (policy, state.service_cas().declaration(policy)))
        .filter(|(_, found)| found.is_none_or(|found| found.current.is_none()))
        .filter(move |(policy, _)| is_visible(state, subject, policy))
}

/// The number of consumers that are behind, in all accounts.
pub(crate) fn count_behind(state: &State, fetches: &Fetches, now: Timestamp) -> usize {
    let declarations = state.service_cas().declarations();
    let behind = declarations.map(|(policy, declaration)| {
        let consumers = fetches.consumers(state, policy);
        consumers.iter().filter(|one| is_behind(state, declaration, one, now)).count()
    });
    behind.sum()
}
