//! Lists the cluster's certificates for operators, and which members have loaded them.
//!
//! The certificates come from the state; who has loaded them does not. Each member reports it to
//! the leader ([`CertificateReport`]) on every change and every few seconds, so a new leader soon
//! has all reports ([`CertificateReports`]).

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conclave_domain::model::cluster_ca::{
    BALANCER_PREFIX, CLUSTER_CA, CLUSTER_CERT, CSR_PREFIX, CertificateKey, CertificateOrigin,
    CertificateRecord, EDGE_PREFIX, FOLLOWER_PREFIX, ROOT_CA, RenewalStatus,
};
use conclave_domain::model::records::ClusterMember;
use conclave_domain::rules::pki::policy::profile::{CertificateUsage, KeyType};
use conclave_domain::state::State;
use conclave_domain::types::digest::{hex, sha256};
use conclave_domain::types::time::Timestamp;
use conclave_x509::Certificate;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::check::parse_chain;
use super::error::CertificateError;
use super::plan::{self, LoadedByMembers};
use super::template::Validity;
pub use crate::admin::protocol::{CertificateInfo, ClockOffset, Consumer};
use conclave_common::clock::format_time;

/// A renewal that is later than this is reported.
const OVERDUE_MS: i64 = 3_600_000;
/// A clock that differs by more than this is reported.
const CLOCK_OFF_MS: i64 = 30_000;
/// Every running member should load a new certificate within this time.
const ROLLED_OUT_MS: i64 = 5 * 60_000;

/// How long a member's report is valid.
pub const REPORT_TTL: Duration = Duration::from_secs(15);
/// The header of a certificate request.
const REQUEST_HEADER: &str = "-----BEGIN CERTIFICATE REQUEST-----";
/// Where private keys are stored.
const KEY_STORAGE: &str = "replicated state, sealed under the keyring";

/// The certificates that a node has loaded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadedCertificates {
    /// Its own certificate.
    pub certificate: CertificateKey,
    /// Generations of the roots that it trusts.
    pub roots: Vec<u32>,
    /// All certificates that it can present, each with its chain as PEM.
    pub presentable: BTreeMap<CertificateKey, String>,
    /// Hex SHA-256 of its own certificate.
    pub fingerprint: String,
    /// While that can be used.
    pub validity: Validity,
    /// Whether the node issued it for itself, because its real one is not valid.
    pub stopgap: bool,
    /// When it was loaded.
    pub loaded_at: Timestamp,
}

/// What a member reports to the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateReport {
    name: String,
    generation: u32,
    fingerprint: String,
    roots: Vec<u32>,
    presentable: Vec<(String, u32)>,
    /// The [`chain_fingerprint`] of each imported certificate. Older versions neither send nor relay them.
    #[serde(default)]
    imported: Option<Vec<String>>,
    stopgap: bool,
    loaded_at: i64,
    /// The member's clock when it sent the report, in milliseconds.
    clock: i64,
}

impl CertificateReport {
    /// The same report, sent at that time of the member's clock.
    #[must_use]
    pub fn with_clock(&self, clock: Timestamp) -> Self {
        Self { clock: clock.0, ..self.clone() }
    }

    fn has_imported(&self, key: &CertificateKey, record: &CertificateRecord) -> bool {
        let is_it =
            |(name, generation): &(String, u32)| *name == key.name && *generation == key.generation;
        self.presentable.iter().any(is_it)
            && self
                .imported
                .as_ref()
                .is_none_or(|all| all.contains(&chain_fingerprint(&record.certificate.chain_pem)))
    }
}

impl From<&LoadedCertificates> for CertificateReport {
    fn from(loaded: &LoadedCertificates) -> Self {
        let imported =
            loaded.presentable.iter().filter(|(key, _)| key.name.starts_with(EDGE_PREFIX));
        Self {
            name: loaded.certificate.name.clone(),
            generation: loaded.certificate.generation,
            fingerprint: loaded.fingerprint.clone(),
            roots: loaded.roots.clone(),
            presentable: loaded
                .presentable
                .keys()
                .map(|key| (key.name.clone(), key.generation))
                .collect(),
            imported: Some(imported.map(|(_, chain)| chain_fingerprint(chain)).collect()),
            stopgap: loaded.stopgap,
            loaded_at: loaded.loaded_at.0,
            clock: loaded.loaded_at.0,
        }
    }
}

/// The latest reports of all members.
#[derive(Debug, Default)]
pub struct CertificateReports(Mutex<BTreeMap<u64, ReceivedReport>>);

/// A report, when it was received, and how many milliseconds the member's clock is ahead of this
/// node's.
#[derive(Debug)]
struct ReceivedReport {
    report: CertificateReport,
    received_at: Instant,
    clock_ahead: i64,
}

/// The reports at one moment.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ReportSnapshot {
    /// By node id: the report, and how many milliseconds the member's clock is ahead of the
    /// receiver's.
    pub members: BTreeMap<u64, (CertificateReport, i64)>,
}

impl CertificateReports {
    /// Stores a member's report, received at that time of this node's clock.
    pub fn record(&self, node: u64, report: CertificateReport, now: Timestamp) {
        let ahead = report.clock.saturating_sub(now.0);
        self.lock().insert(
            node,
            ReceivedReport { report, received_at: Instant::now(), clock_ahead: ahead },
        );
    }

    /// The time on a member's clock, if it has not jumped since its last report.
    pub(crate) fn clock_of(&self, node: u64) -> Option<Timestamp> {
        let reports = self.lock();
        let (clock, age) =
            reports.get(&node).map(|one| (one.report.clock, one.received_at.elapsed()))?;
        (age < REPORT_TTL).then(|| Timestamp(clock).after(age))
    }

    /// The reports received within that time.
    pub fn snapshot(&self, within: Duration) -> ReportSnapshot {
        let mut reports = self.lock();
        reports.retain(|_, entry| entry.received_at.elapsed() < within);
        let members =
            reports.iter().map(|(node, entry)| (*node, (entry.report.clone(), entry.clock_ahead)));
        ReportSnapshot { members: members.collect() }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, ReceivedReport>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ReportSnapshot {
    /// By how many milliseconds the median clock is ahead of the receiver's.
    pub fn median_clock(&self) -> i64 {
        let mut ahead: Vec<i64> = self.members.values().map(|(_, ahead)| *ahead).collect();
        ahead.sort_unstable();
        ahead.get(ahead.len() / 2).copied().unwrap_or_default()
    }
}

impl LoadedByMembers for ReportSnapshot {
    fn trusts(&self, node: u64, root: &CertificateKey) -> bool {
        self.members.get(&node).is_some_and(|(report, _)| report.roots.contains(&root.generation))
    }

    fn presents(&self, node: u64, certificate: &CertificateKey) -> bool {
        self.members.get(&node).is_some_and(|(report, _)| {
            !report.stopgap
                && report.name == certificate.name
                && report.generation == certificate.generation
        })
    }
}

/// The members whose clocks are wrong.
pub fn clock_offsets(state: &State, reports: &ReportSnapshot) -> Vec<ClockOffset> {
    let middle = reports.median_clock();
    let off = reports.members.iter().filter_map(|(id, (_, ahead))| {
        let ahead = ahead.saturating_sub(middle);
        let member = state.cluster_members().get(id)?;
        let (node, seconds_ahead) = (member.name.clone(), ahead / 1000);
        (ahead.abs() > CLOCK_OFF_MS).then_some(ClockOffset { node, seconds_ahead })
    });
    off.collect()
}

/// All certificates in the state.
///
/// # Errors
/// When a certificate in the state cannot be read.
pub fn list_certificates(
    state: &State,
    reports: &ReportSnapshot,
    now: Timestamp,
) -> Result<Vec<CertificateInfo>, CertificateError> {
    let rows = state.certificates().map(|(key, record)| {
        let is_request = record.certificate.chain_pem.contains(REQUEST_HEADER);
        if is_request {
            Ok(request_info(key, record, now))
        } else {
            certificate_info(state, key, record, reports, now)
        }
    });
    rows.collect()
}

fn certificate_info(
    state: &State,
    key: &CertificateKey,
    record: &CertificateRecord,
    reports: &ReportSnapshot,
    now: Timestamp,
) -> Result<CertificateInfo, CertificateError> {
    let certificate = &record.certificate;
    let parsed = parse_chain(&certificate.chain_pem)?.swap_remove(0);
    let fingerprint = hex(&parsed.fingerprint());
    let consumers = consumers(state, key, record, &fingerprint, reports);
    let group = key.name.strip_prefix(BALANCER_PREFIX);
    let (state_word, reason) = match group {
        Some(group) => balancer_condition(state, group, record, now)?,
        None => condition_of(state, key, record, &consumers, now),
    };
    Ok(CertificateInfo {
        name: key.name.clone(),
        revision: key.generation,
        issuer: match &certificate.issuer {
            Some(issuer) => issuer.to_string(),
            None if certificate.origin == CertificateOrigin::Internal => key.to_string(),
            None => parsed.issuer.to_string(),
        },
        usage: usage(&parsed).to_owned(),
        subject: parsed.subject.to_string(),
        names: certificate.names.clone(),
        key_algorithm: key_algorithm(&parsed),
        serial: hex(&parsed.raw_serial),
        not_before: format_time(certificate.not_before),
        not_after: format_time(certificate.not_after),
        renew_at: format_time(certificate.renew_at),
        installed_at: format_time(record.installed_at),
        seconds_left: (certificate.not_after.0 - now.0).div_euclid(1000),
        state: state_word.to_owned(),
        reason,
        storage: group.map_or(KEY_STORAGE, |_| "only on the load balancer").to_owned(),
        origin: match certificate.origin {
            CertificateOrigin::Imported if group.is_none() => "imported",
            CertificateOrigin::Internal | CertificateOrigin::Imported => "internal",
        }
        .to_owned(),
        consumers,
        fingerprint,
        pem: certificate.chain_pem.clone(),
    })
}

/// A request that waits for an external authority to sign it.
fn request_info(
    key: &CertificateKey,
    record: &CertificateRecord,
    now: Timestamp,
) -> CertificateInfo {
    let certificate = &record.certificate;
    CertificateInfo {
        name: key.name.clone(),
        revision: key.generation,
        issuer: String::new(),
        usage: "authority".to_owned(),
        subject: String::new(),
        names: Vec::new(),
        key_algorithm: "ECDSA P-256".to_owned(),
        serial: String::new(),
        fingerprint: String::new(),
        not_before: format_time(certificate.not_before),
        not_after: format_time(certificate.not_after),
        renew_at: format_time(certificate.renew_at),
        // A request does not expire.
        seconds_left: i64::MAX,
        state: "Issuing".to_owned(),
        reason: Some(
            "waiting for its signed certificate: conclave cluster cert import cluster-ca"
                .to_owned(),
        ),
        storage: KEY_STORAGE.to_owned(),
        installed_at: format_time(record.installed_at.min(now)),
        origin: "imported".to_owned(),
        consumers: Vec::new(),
        pem: certificate.chain_pem.clone(),
    }
}

fn consumers(
    state: &State,
    key: &CertificateKey,
    record: &CertificateRecord,
    fingerprint: &str,
    reports: &ReportSnapshot,
) -> Vec<Consumer> {
    let is_leaf = key.name.starts_with(FOLLOWER_PREFIX) || key.name == CLUSTER_CERT;
    let uses = |member: &ClusterMember| {
        let presented = plan::presented_by(state, member);
        key.name == ROOT_CA
            || key.name.starts_with(EDGE_PREFIX)
            || is_leaf && presented.is_some_and(|(own, _)| own == key)
    };
    let members = state.cluster_members().iter().filter(|(_, member)| uses(member));
    let consumer = |(id, member): (&u64, &ClusterMember)| {
        let report = reports.members.get(id).map(|(report, _)| report);
        let loaded = if key.name == ROOT_CA {
            reports.trusts(*id, key)
        } else if !is_leaf {
            report.is_some_and(|report| report.has_imported(key, record))
        } else {
            report.is_some_and(|report| report.fingerprint == fingerprint)
        };
        Consumer {
            node: member.name.clone(),
            loaded,
            fingerprint: if is_leaf {
                report.map(|report| report.fingerprint.clone())
            } else {
                loaded.then(|| fingerprint.to_owned())
            },
            loaded_at: report.map(|report| format_time(Timestamp(report.loaded_at))),
        }
    };
    members.map(consumer).collect()
}

fn balancer_condition(
    state: &State,
    group: &str,
    record: &CertificateRecord,
    now: Timestamp,
) -> Result<(&'static str, Option<String>), CertificateError> {
    let certificate = &record.certificate;
    let root = plan::active_root(state).and_then(|key| state.certificate_by_key(key));
    let roots = root.map(|root| parse_chain(&root.certificate.chain_pem)).transpose()?;
    let has_active_root = parse_chain(&certificate.chain_pem)?
        .iter()
        .any(|link| roots.iter().flatten().take(1).any(|root| link.verify_issuer(root).is_ok()));
    let remedy = format!(
        "replace it with conclave cluster cert issue-balancer --group {group}, or if it is no longer \
         used, run conclave cluster cert remove {BALANCER_PREFIX}{group}"
    );
    Ok(if now >= certificate.not_after {
        ("Expired", Some(remedy))
    } else if !has_active_root {
        ("Expiring", Some(format!("its root has been replaced; {remedy}")))
    } else if now >= certificate.renew_at {
        ("Expiring", Some(remedy))
    } else {
        ("Ready", None)
    })
}

fn condition_of(
    state: &State,
    key: &CertificateKey,
    record: &CertificateRecord,
    consumers: &[Consumer],
    now: Timestamp,
) -> (&'static str, Option<String>) {
    let certificate = &record.certificate;
    if now >= certificate.not_after {
        let remedy = "if the clocks are right, run conclave cluster cert rotate-ca --activate and give \
         clients the new root certificate, or have your own CA sign a CSR: conclave cluster cert request";
        let is_blocking = key.name == CLUSTER_CA && plan::needs_new_root(state, now);
        return ("Expired", is_blocking.then(|| remedy.to_owned()));
    }
    if now < certificate.not_before {
        let remedy = if key.name == ROOT_CA {
            "run conclave cluster cert rotate-ca --activate, and give clients the new root certificate"
        } else {
            "it must be replaced"
        };
        return ("Failed", Some(format!("it is not yet valid; if the clocks are right, {remedy}")));
    }
    let is_abandoned = plan::is_import_abandoned(state, now);
    if is_abandoned && state.newest_certificate(ROOT_CA).is_some_and(|(newest, _)| newest == key) {
        let text = "the CA that was imported under this root was discarded, has expired or has an exposed \
         key; import another one, or run conclave cluster cert rotate-ca to stop trusting the root";
        return ("Failed", Some(text.to_owned()));
    }
    let prepared = plan::prepared_root(state);
    if prepared == Some(key) || key.name == plan::PREPARED_CA {
        let next = "add it to the trust store of every client (conclave cluster cert export-ca), then run \
         conclave cluster cert rotate-ca --activate";
        return ("Prepared", Some(next.to_owned()));
    }
    let is_in_use = (prepared.is_some() || is_abandoned) && plan::active_root(state) == Some(key);
    if is_in_use && now < certificate.renew_at {
        return ("Ready", None);
    }
    if !is_in_use && state.newest_certificate(&key.name).is_some_and(|(newest, _)| newest != key) {
        return ("Superseded", Some("trusted until no certificate depends on it".to_owned()));
    }
    if key.name.starts_with(CSR_PREFIX) {
        return ("Issuing", Some("waiting until all members trust its root".to_owned()));
    }
    if certificate.origin == CertificateOrigin::Imported && now >= certificate.renew_at {
        let what = match &certificate.issuer {
            None if key.name != ROOT_CA => "import a new certificate: conclave cluster cert import",
            None | Some(_) => "create a new CSR and have it signed: conclave cluster cert request",
        };
        return ("Expiring", Some(what.to_owned()));
    }
    match &record.renewal {
        RenewalStatus::Failed { reason, attempts, retry_at: next_try } => {
            let text =
                format!("{reason} ({attempts} attempts; next attempt {})", format_time(*next_try));
            ("Failed", Some(text))
        }
        RenewalStatus::Issuing => ("Issuing", None),
        RenewalStatus::Ready if now.0 - certificate.renew_at.0 > OVERDUE_MS => {
            ("Expiring", Some("renewal is overdue".to_owned()))
        }
        RenewalStatus::Ready => ("Ready", not_loaded(record, consumers, now)),
    }
}

/// Names the members that should have loaded it by now.
fn not_loaded(
    record: &CertificateRecord,
    consumers: &[Consumer],
    now: Timestamp,
) -> Option<String> {
    let without = consumers.iter().filter(|consumer| !consumer.loaded);
    let without: Vec<&str> = without.map(|consumer| consumer.node.as_str()).collect();
    let is_late = now.0 - record.installed_at.0 > ROLLED_OUT_MS;
    (is_late && !without.is_empty()).then(|| format!("not loaded by {}", without.join(", ")))
}

fn usage(certificate: &Certificate) -> &'static str {
    match certificate.usage() {
        _ if certificate.is_ca => "authority",
        Some(CertificateUsage::Both) => "client and server",
        Some(CertificateUsage::Client) => "client",
        Some(CertificateUsage::Server) => "server",
        None => "other",
    }
}

fn key_algorithm(certificate: &Certificate) -> String {
    match certificate.public_key.key_type() {
        Some(KeyType::EcP256) => "ECDSA P-256".to_owned(),
        Some(KeyType::EcP384) => "ECDSA P-384".to_owned(),
        Some(KeyType::EcP521) => "ECDSA P-521".to_owned(),
        Some(KeyType::Rsa(bits)) => format!("RSA {bits}"),
        Some(KeyType::Ed25519) | None => "other".to_owned(),
    }
}

/// Hex SHA-256 of a whole chain. It identifies a certificate whose name and generation were reused after a removal.
fn chain_fingerprint(chain_pem: &str) -> String {
    hex(&sha256(chain_pem.as_bytes()))
}

/// Hex SHA-256 of the first certificate of a chain.
///
/// # Errors
/// When there is none, or it is not valid PEM.
pub fn fingerprint(chain_pem: &str) -> Result<String, CertificateError> {
    Ok(hex(&parse_chain(chain_pem)?[0].fingerprint()))
}

#[cfg(test)]
mod tests {
    use conclave_domain::model::effect::{Effect, Row as StateRow};
    use conclave_domain::model::feature_level::NEWEST;
    use conclave_domain::model::records::MemberRole;

    use super::*;

    const NOW: Timestamp = Timestamp(1_790_000_000_000);
    const HOUR_MS: i64 = 3_600_000;

    fn report(clock: Timestamp) -> CertificateReport {
        CertificateReport {
            name: CLUSTER_CERT.to_owned(),
            generation: 2,
            fingerprint: "aa".to_owned(),
            roots: vec![1],
            presentable: vec![("edge/shop".to_owned(), 3)],
            imported: None,
            stopgap: false,
            loaded_at: clock.0,
            clock: clock.0,
        }
    }

    /// The reports of members whose clocks differ by `off` from that of the leader.
    fn snapshot_with_clocks(off: &[i64]) -> ReportSnapshot {
        let reports = CertificateReports::default();
        for (id, off) in (1..).zip(off) {
            reports.record(id, report(Timestamp(NOW.0 + off)), NOW);
        }
        reports.snapshot(Duration::from_mins(1))
    }

    #[test]
    fn median_clock_follows_the_majority() {
        let cases: [(&[i64], i64); 5] = [
            (&[], 0),
            (&[0], 0),
            (&[0, HOUR_MS, -3], 0),
            // Here the leader's own clock is wrong.
            (&[0, HOUR_MS, HOUR_MS + 5], HOUR_MS),
            (&[0, -HOUR_MS, -HOUR_MS, 7, -HOUR_MS], -HOUR_MS),
        ];
        for (off, middle) in cases {
            assert_eq!(snapshot_with_clocks(off).median_clock(), middle, "{off:?}");
        }
    }

    #[test]
    fn clock_offsets_lists_only_members_with_wrong_clocks() {
        let mut state = State::from_rows(vec![StateRow::Level(NEWEST)]);
        for (id, name) in [(1, "n1"), (2, "n2"), (3, "n3")] {
            let member = ClusterMember {
                name: name.to_owned(),
                role: MemberRole::Voter,
                node_key: [1; 32],
                peer_address: String::new(),
                api_url: String::new(),
            };
            state.apply(&Effect::put(StateRow::Member(id, member)));
        }
        assert_eq!(clock_offsets(&state, &snapshot_with_clocks(&[0, 900, -900])), []);
        let n2 = ClockOffset { node: "n2".to_owned(), seconds_ahead: 3600 };
        assert_eq!(clock_offsets(&state, &snapshot_with_clocks(&[0, HOUR_MS, 0])), [n2]);
    }

    #[test]
    fn reported_roots_and_certificates_count_until_the_report_expires() {
        let snapshot = snapshot_with_clocks(&[0]);
        let key = |name: &str, generation| CertificateKey { name: name.to_owned(), generation };
        assert!(snapshot.trusts(1, &key(ROOT_CA, 1)) && !snapshot.trusts(1, &key(ROOT_CA, 2)));
        assert!(
            snapshot.presents(1, &key(CLUSTER_CERT, 2))
                && !snapshot.presents(1, &key(CLUSTER_CERT, 1))
        );
        assert!(!snapshot.trusts(2, &key(ROOT_CA, 1)), "it has not reported");
        let reports = CertificateReports::default();
        reports.record(1, CertificateReport { stopgap: true, ..report(NOW) }, NOW);
        let alone = reports.snapshot(Duration::from_mins(1));
        assert!(!alone.presents(1, &key(CLUSTER_CERT, 2)), "it presents a stopgap certificate");
        assert_eq!(reports.snapshot(Duration::ZERO).members.len(), 0, "the report has expired");
    }
}
