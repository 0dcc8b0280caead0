//! Loads this node's certificates from the state, without a restart or broken connections, and reports them to the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::model::cluster_ca::{
    CLUSTER_CERT, CertificateKey, EDGE_PREFIX, FOLLOWER_PREFIX, ROOT_CA,
};
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;
use conclave_storage::seal::Cipher;
use metrics::gauge;
use tokio::time::Instant;

use crate::cluster::certificates;
use crate::cluster_ca::inventory::{
    CertificateReport, LoadedCertificates, ReportSnapshot, fingerprint, list_certificates,
};
use crate::cluster_ca::issuer::{self, ClusterIssuer, validity_of};
use crate::cluster_ca::plan::is_valid_at;
use crate::cluster_ca::report_schedule::ReportSchedule;
use crate::cluster_ca::template::Validity;
use crate::cluster_ca::{CertificateError, CertificateWithKey, check, plan};
use crate::membership::seed::SeedRole;
use crate::process::metrics::{
    CERTIFICATE_NOT_LOADED, CERTIFICATE_REVISION, CERTIFICATE_SECONDS_LEFT, CLOCK_AHEAD,
};
use crate::running_node::member::{Member, Presented};

const WHAT: &str = "certificates in the state";
/// How long a report may take.
const REPORT_DEADLINE: Duration = Duration::from_secs(2);
/// A stopgap is replaced after this time, unless the state gets a valid certificate before.
const STOPGAP_USE: Duration = Duration::from_hours(24);

pub(super) struct CertificateLoading {
    node: Arc<dyn Member>,
    /// A new timeline may have other certificates with the same generations, so each one loads them again.
    has_loaded: bool,
    schedule: ReportSchedule<(CertificateReport, Option<u64>)>,
    /// Reports keep pace with the timers of Raft, not with those of jobs.
    started: Instant,
    /// The names of the certificates that have metrics.
    measured: BTreeSet<String>,
}

impl CertificateLoading {
    pub(super) fn new(node: Arc<dyn Member>) -> Self {
        let (schedule, measured) = Default::default();
        Self { node, has_loaded: false, schedule, started: Instant::now(), measured }
    }

    async fn report_if_due(&mut self, control: &Control) {
        let loaded = self.node.loaded_certificates().load_full();
        let Some(report) = loaded.as_deref().map(CertificateReport::from) else { return };
        let what = (report, control.raft().leader());
        let members = control.raft().members().members.len();
        if !self.schedule.is_due(&what, members, self.started.elapsed(), control.jitter()) {
            return;
        }
        // Only voters watch what the others have loaded.
        let brief = self.node.identity().role == SeedRole::Follower;
        let reports = self.node.certificate_reports();
        let reported =
            certificates::report(control, reports, &what.0, brief, REPORT_DEADLINE).await;
        publish_metrics(control, reported.as_ref().ok().filter(|_| !brief), &mut self.measured);
        match reported {
            Ok(_reports) => self.schedule.succeeded(what, self.started.elapsed(), control.jitter()),
            Err(_failure) => {
                self.schedule.failed(members, self.started.elapsed(), control.jitter());
            }
        }
    }
}

impl Job for CertificateLoading {
    const SPEC: Spec = Spec::new(
        "certificate-loading",
        Scope::Member,
        "Check the member's clock and disk, and run `conclave cluster cert list`.",
    )
    .every(Duration::from_millis(200))
    .retry(Duration::from_secs(2), Duration::from_secs(2))
    .logs_as("certificates.load failed");

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let (node, state, now) = (self.node.clone(), control.state().clone(), control.now());
        if !self.has_loaded || state.read(|view| is_stale(&*node, view.state, now)) {
            let load = move || state.read(|view| load(&*node, view.state, now));
            let result = control.blocking(load).await;
            let is_invalid = result.is_err()
                && control
                    .state()
                    .read(|view| !has_valid_certificate(&*self.node, view.state, now));
            self.node.set_invalid_certificate(is_invalid);
            if is_invalid {
                // The leader uses a new root only when the members have reported that they trust it.
                self.report_if_due(control).await;
            }
            result?;
            self.has_loaded = true;
        } else {
            self.node.set_invalid_certificate(false);
        }
        self.report_if_due(control).await;
        Ok(Next::Idle)
    }
}

/// Before the first load, the node presents its copy of a certificate in the state.
fn has_valid_certificate(node: &dyn Member, state: &State, now: Timestamp) -> bool {
    match node.loaded_certificates().load().as_deref() {
        Some(loaded) => loaded.validity.contains(now),
        None => own_certificate(node, state).is_some_and(|own| is_valid_at(state, &own, now)),
    }
}

/// Whether the state has other certificates than the loaded ones, or one of them has become valid or invalid.
fn is_stale(node: &dyn Member, state: &State, now: Timestamp) -> bool {
    let loaded = node.loaded_certificates().load();
    let Some(loaded) = loaded.as_deref() else { return true };
    !loaded.validity.contains(now) || has_changed(node, loaded, state, now)
}

fn has_changed(
    node: &dyn Member,
    loaded: &LoadedCertificates,
    state: &State,
    now: Timestamp,
) -> bool {
    let own = own_certificate(node, state);
    let has_flipped =
        |key| is_valid_at(state, key, loaded.loaded_at) != is_valid_at(state, key, now);
    loaded.presentable.keys().any(has_flipped)
        || own.is_some_and(|own| own != loaded.certificate)
        || presentable(state) != loaded.presentable
        || roots(state) != loaded.roots
}

fn own_certificate(node: &dyn Member, state: &State) -> Option<CertificateKey> {
    let identity = node.identity();
    plan::presented_as(state, identity.role.into(), &identity.name).map(|(key, _)| key.clone())
}

fn roots(state: &State) -> Vec<u32> {
    let roots = state.certificates().map(|(key, _)| key).filter(|key| key.name == ROOT_CA);
    roots.map(|key| key.generation).collect()
}

/// All certificates that may be presented to clients, depending on the server name.
fn presentable(state: &State) -> BTreeMap<CertificateKey, String> {
    let prefixes = [FOLLOWER_PREFIX, EDGE_PREFIX];
    let found = state.certificates().filter(|(key, _)| {
        key.name == CLUSTER_CERT || prefixes.iter().any(|prefix| key.name.starts_with(prefix))
    });
    found.map(|(key, record)| (key.clone(), record.certificate.chain_pem.clone())).collect()
}

/// A node that has no valid certificate at all presents the one in the state. Members accept it, and the node must
/// still load the root that will replace an expired one.
fn load(node: &dyn Member, state: &State, now: Timestamp) -> Result<(), Failure> {
    let (Some(cipher), Some(key)) = (node.cipher(), own_certificate(node, state)) else {
        return Ok(());
    };
    let Some(record) = state.certificate_by_key(&key) else { return Ok(()) };
    let stored = OwnCertificate {
        issued: issuer::open(&cipher, &key, &record.certificate).context(Exit::Fault, WHAT)?,
        validity: validity_of(&record.certificate),
        key,
        stopgap: false,
    };
    let failure = match valid_certificate(node, state, &cipher, &stored, now) {
        Ok(own) => return present(node, state, &cipher, own, now),
        Err(failure) => failure,
    };
    let is_presented = node
        .loaded_certificates()
        .load()
        .as_deref()
        .is_some_and(|loaded| !loaded.stopgap && !has_changed(node, loaded, state, now));
    if !is_presented && !has_valid_certificate(node, state, now) && !stored.validity.contains(now) {
        present(node, state, &cipher, stored, now)?;
    }
    Err(failure)
}

#[derive(Clone)]
struct OwnCertificate {
    key: CertificateKey,
    issued: CertificateWithKey,
    validity: Validity,
    stopgap: bool,
}

/// If the stored certificate is not valid, because the node was down for long or the clocks were wrong, the node issues
/// a stopgap, with which it serves clients until a leader renews the certificate.
fn valid_certificate(
    node: &dyn Member,
    state: &State,
    cipher: &Cipher,
    stored: &OwnCertificate,
    now: Timestamp,
) -> Result<OwnCertificate, Failure> {
    let (identity, mut own) = (node.identity(), stored.clone());
    if !own.validity.contains(now) {
        own.issued = ClusterIssuer { cluster_id: &identity.cluster_id, state, cipher, now }
            .stopgap(identity.role.into(), &identity.name)
            .context(Exit::Fault, WHAT)?;
        let chain = check::parse_chain(&own.issued.certificate_pem).context(Exit::Fault, WHAT)?;
        let not_after = chain[0].not_after.min(now.after(STOPGAP_USE));
        own.validity = Validity { not_after, ..Validity::of_leaf(now) };
        own.stopgap = true;
    }
    check::verify_chain(&plan::roots_pem(state), &own.issued.certificate_pem, now)
        .context(Exit::Fault, format_args!("certificate {}", own.key))?;
    Ok(own)
}

fn present(
    node: &dyn Member,
    state: &State,
    cipher: &Cipher,
    OwnCertificate { key: certificate, issued: own, validity, stopgap }: OwnCertificate,
    now: Timestamp,
) -> Result<(), Failure> {
    let roots_pem = plan::roots_pem(state);
    let fingerprint = fingerprint(&own.certificate_pem).context(Exit::Fault, WHAT)?;
    let others = other_certificates(state, cipher, &certificate, now).context(Exit::Fault, WHAT)?;
    node.present(&Presented { roots_pem, own, others })?;
    let roots = roots(state);
    tracing::info!(%certificate, fingerprint, ?roots, stopgap, "certificates.loaded");
    node.loaded_certificates().store(Some(Arc::new(LoadedCertificates {
        certificate,
        roots,
        presentable: presentable(state),
        fingerprint,
        validity,
        stopgap,
        loaded_at: now,
    })));
    Ok(())
}

/// The valid certificates for other server names.
fn other_certificates(
    state: &State,
    cipher: &Cipher,
    own: &CertificateKey,
    now: Timestamp,
) -> Result<Vec<(Vec<String>, CertificateWithKey)>, CertificateError> {
    let (presentable, mut others) = (presentable(state), Vec::new());
    // Edge certificates come last, so they override others with the same name: the operator
    // imported them.
    let at_edge = |key: &&CertificateKey| key.name.starts_with(EDGE_PREFIX);
    let inner = presentable.keys().filter(|key| *key != own && !at_edge(key));
    for key in inner.chain(presentable.keys().filter(at_edge)) {
        let Some(record) = state.certificate_by_key(key) else { continue };
        // For its own names, a node prefers its own certificate to others that the cluster has
        // issued.
        let is_own = |name: &String| !at_edge(&key) && record_names(state, own, name);
        let names = record.certificate.names.iter().filter(|name| !is_own(name)).cloned();
        if is_valid_at(state, key, now) {
            others.push((names.collect(), issuer::open(cipher, key, &record.certificate)?));
        }
    }
    Ok(others)
}

fn record_names(state: &State, key: &CertificateKey, name: &String) -> bool {
    state.certificate_by_key(key).is_some_and(|record| record.certificate.names.contains(name))
}

/// Publishes metrics of the certificates and the members' clocks. `measured` has the names of
/// earlier certificates; the metrics of deleted ones become NaN.
fn publish_metrics(
    control: &Control,
    reports: Option<&ReportSnapshot>,
    measured: &mut BTreeSet<String>,
) {
    // Gauges are floats, which represent every 32-bit number exactly.
    let exact = |number: i64| f64::from(i32::try_from(number).unwrap_or(i32::MAX));
    let now = control.now();
    let nobody = ReportSnapshot::default();
    let rows =
        control.state().read(|view| list_certificates(view.state, reports.unwrap_or(&nobody), now));
    let Ok(rows) = rows else { return };
    let deleted: Vec<String> =
        measured.iter().filter(|name| rows.iter().all(|row| row.name != **name)).cloned().collect();
    for name in deleted {
        measured.remove(&name);
        for metric in [CERTIFICATE_SECONDS_LEFT, CERTIFICATE_REVISION, CERTIFICATE_NOT_LOADED] {
            gauge!(metric, "name" => name.clone()).set(f64::NAN);
        }
    }
    for row in rows {
        gauge!(CERTIFICATE_SECONDS_LEFT, "name" => row.name.clone()).set(exact(row.seconds_left));
        gauge!(CERTIFICATE_REVISION, "name" => row.name.clone()).set(f64::from(row.revision));
        if reports.is_some() && !row.consumers.is_empty() {
            let loaded = row.consumers.iter().filter(|consumer| consumer.loaded).count();
            let all = i64::try_from(row.consumers.len()).unwrap_or(i64::MAX);
            let lacking = all - i64::try_from(loaded).unwrap_or(i64::MAX);
            gauge!(CERTIFICATE_NOT_LOADED, "name" => row.name.clone()).set(exact(lacking));
        }
        measured.insert(row.name);
    }
    for (id, (_, ahead)) in reports.iter().flat_map(|snapshot| &snapshot.members) {
        gauge!(CLOCK_AHEAD, "member" => id.to_string()).set(exact(*ahead) / 1000.0);
    }
}
