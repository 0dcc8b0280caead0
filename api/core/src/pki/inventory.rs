//! The inventory of certificates: which there are, in which state, and who is behind with a new one.

use std::collections::{HashMap, HashSet};

use conclave_api_types::certificates::{self, CertificateEntry};
use conclave_domain::access::rbac::{Subject, is_visible};
use conclave_domain::model::pki::issuance::Declaration;
use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::model::pki::records::{CaId, CertificateId, IssuedCertificate, Serial};
use conclave_domain::rules::pki::policy::profile::CaSettings;
use conclave_domain::rules::pki::policy::review;
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, ResourceId};
use conclave_domain::types::time::Timestamp;

use super::chain::revoked_generations;
use super::fetches::{Consumer, Fetches, key_variable};
use super::rules::{has_privilege, is_guardian};
use crate::wire::time::whole_seconds;

/// What a caller asks for.
#[derive(Debug, Default)]
pub struct Filter {
    /// Only certificates of this CA.
    pub ca: Option<String>,
    /// Only certificates in this state.
    pub state: Option<String>,
    /// Only certificates with this text in a name.
    pub name: Option<String>,
    /// Only certificates that this host has requested.
    pub host: Option<String>,
    /// Only the current certificate of this policy.
    pub policy: Option<String>,
    /// Only certificates that expire before this time.
    pub ends_before: Option<Timestamp>,
    /// Only certificates after this one, in the order of their end.
    pub after: Option<(Timestamp, Serial)>,
    /// The maximum number of certificates.
    pub limit: usize,
}

/// A certificate to show.
pub struct Entry<'a> {
    /// The CA and the serial number.
    pub id: CertificateId,
    /// What the inventory records about it.
    pub record: &'a IssuedCertificate,
}

/// The states of a certificate, in the words of the cluster's own. `revoked` are the revoked generations of its CA.
fn state_of(
    state: &State,
    id: &CertificateId,
    record: &IssuedCertificate,
    revoked: &[u32],
    now: Timestamp,
) -> &'static str {
    let life = record.not_after.0 - record.not_before.0;
    if record.revocation.is_some() {
        "Revoked"
    } else if now >= record.not_after {
        "Expired"
    } else if revoked.contains(&record.generation) {
        "Revoked"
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
    policies: HashMap<&'a CertificateId, &'a ResourceId>,
}

impl<'a> Sight<'a> {
    /// Creates the view of one caller.
    pub fn new(state: &'a State, subject: Subject<'a>) -> Self {
        let declarations = state.service_cas().declarations();
        let policies =
            declarations.filter_map(|(policy, one)| Some((&one.current.as_ref()?.id, policy)));
        Self { state, subject, known: HashMap::new(), policies: policies.collect() }
    }

    /// Its own certificates, those of CAs and profiles on which it has `read`, and the current
    /// certificates of the policies that it sees.
    pub fn sees(&mut self, id: &CertificateId, record: &IssuedCertificate) -> bool {
        let is_shown = |policy: &ResourceId| is_visible(self.state, self.subject, policy);
        self.policies.get(id).copied().is_some_and(is_shown) || self.sees_record(&id.ca, record)
    }

    /// Whether the caller may learn that this policy declares the certificate.
    fn is_declared_by(&self, id: &CertificateId, wanted: &str) -> bool {
        self.policies.get(id).is_some_and(|policy| {
            policy.identifier() == wanted && sees_declaration(self.state, self.subject, policy)
        })
    }

    fn sees_record(&mut self, ca: &CaId, record: &IssuedCertificate) -> bool {
        if record.requested_by.as_ref() == Some(self.subject.role) {
            return true;
        }
        let key = (ca.clone(), record.profile.clone());
        let (state, subject) = (self.state, self.subject);
        *self.known.entry(key).or_insert_with(|| {
            has_privilege(state, subject, "read", ca, &record.profile)
                || is_guardian(state, subject, ca)
        })
    }
}

impl Filter {
    fn matches(&self, record: &IssuedCertificate, state: &str) -> bool {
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
            && self.has_state(state)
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
            let (mut count, revoked) = (0, revoked_generations(state, ca));
            for (end, serial, record) in cas.certificates_by_end(ca, from) {
                if self.ends_before.is_some_and(|before| end >= before) || count > self.limit {
                    break;
                }
                let id = CertificateId { ca: ca.clone(), serial: *serial };
                let is_next = self.after.is_none_or(|after| (end, *serial) > after);
                let condition = || {
                    if failed.contains(&id) {
                        "Failed"
                    } else {
                        state_of(state, &id, record, &revoked, now)
                    }
                };
                if is_next
                    && self.policy.as_deref().is_none_or(|wanted| sight.is_declared_by(&id, wanted))
                    && sight.sees(&id, record)
                    && self.matches(record, condition())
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
) -> CertificateEntry {
    let (id, record) = (&entry.id, entry.record);
    let issuance = state.service_cas().issuance(id);
    let serial = |serial: Serial| serial.to_string();
    let mut row = CertificateEntry {
        serial_number: Some(serial(id.serial)),
        issuer: Some(id.ca.name.clone()),
        generation: Some(record.generation),
        profile: Some(record.profile.clone()),
        names: Some(record.names.clone()),
        host: Some(record.requested_by.as_ref().map(ToString::to_string)),
        protocol: Some(issuance.map_or("connect", |issuance| issuance.protocol.name()).to_owned()),
        not_before: Some(whole_seconds(record.not_before)),
        not_after: Some(whole_seconds(record.not_after)),
        state: state_of(state, id, record, &revoked_generations(state, &id.ca), now).to_owned(),
        replaces: Some(issuance.and_then(|issuance| issuance.replaces).map(serial)),
        replaced_by: Some(state.service_cas().replacement(id).map(serial)),
        revocation_reason: record.revocation.map(|revocation| revocation.reason),
        revoked_at: record.revocation.map(|revocation| whole_seconds(revocation.at)),
        ..CertificateEntry::default()
    };
    if let Some((policy, declaration)) = declared {
        add_declaration(&mut row, state, policy, declaration, fetches, viewer, now);
    }
    row
}

/// What a declaration adds: its policy, version and consumers, and why it cannot be renewed. A viewer
/// who may not see the private key gets only the number of consumers.
pub fn add_declaration(
    row: &mut CertificateEntry,
    state: &State,
    policy: &ResourceId,
    declaration: &Declaration,
    fetches: &Fetches,
    viewer: Subject<'_>,
    now: Timestamp,
) {
    let sees_key = key_variable(policy).is_some_and(|key| is_visible(state, viewer, &key));
    let sees_policy = sees_declaration(state, viewer, policy);
    row.policy = Some(sees_policy.then(|| policy.identifier().to_owned()));
    if sees_policy {
        row.warnings = review::mistakes(state, policy);
    }
    if let Some(current) = &declaration.current {
        row.version = Some(current.version);
        row.renew_at = Some(whole_seconds(current.renew_at));
        row.written_at = Some(whole_seconds(current.written_at));
    }
    if let Some(failure) = &declaration.failure {
        "Failed".clone_into(&mut row.state);
        row.reason = Some(failure.reason.clone());
    }
    let consumers = fetches.consumers(state, policy);
    let is_late = |consumer: &Consumer| is_behind(state, declaration, consumer, now);
    row.consumer_count = Some(consumers.len());
    row.behind_count = Some(consumers.iter().filter(|consumer| is_late(consumer)).count());
    let named = consumers.iter().filter(|_| sees_key).map(|consumer| certificates::Consumer {
        role: consumer.role.to_string(),
        fetched_at: consumer.fetched_at.map(whole_seconds),
        is_behind: is_late(consumer),
    });
    row.consumers = Some(named.collect());
}

fn sees_declaration(state: &State, viewer: Subject<'_>, policy: &ResourceId) -> bool {
    key_variable(policy).iter().chain([policy]).any(|id| is_visible(state, viewer, id))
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
