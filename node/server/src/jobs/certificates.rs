//! Keeps certificates up to date: every node loads its certificates from the state without a
//! restart or broken connections, and reports it to the leader ([`load`]); the leader renews what
//! is due ([`renew`]).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::cluster_ca::{
    CLUSTER_CERT, CertificateKey, EDGE_PREFIX, FOLLOWER_PREFIX, ROOT_CA, RenewalStatus,
};
use conclave_domain::command::Command;
use conclave_domain::state::State;
use conclave_domain::time::{Clock, Timestamp};
use conclave_raft::status::NodeState;
use conclave_storage::seal::Cipher;
use metrics::gauge;
use tokio::time::{Instant, sleep};

use crate::cluster::propose::propose;
use crate::cluster_ca::inventory::{
    CertificateReport, LoadedCertificates, REPORT_TTL, ReportSnapshot, fingerprint,
    list_certificates,
};
use crate::cluster_ca::issuer::{self, ClusterIssuer, NewCertificate};
use crate::cluster_ca::plan::{self, CertificateStep};
use crate::cluster_ca::report_schedule::ReportSchedule;
use crate::cluster_ca::retry::{ClockSkew, back_off};
use crate::cluster_ca::tls::{peer_material, server_certificates};
use crate::cluster_ca::{CertificateError, CertificateWithKey, check};
use crate::membership::seed::SeedRole;
use crate::process::cadence::next_round;
use crate::process::metrics::{
    CERTIFICATE_NOT_LOADED, CERTIFICATE_REVISION, CERTIFICATE_SECONDS_LEFT, CLOCK_AHEAD,
};
use crate::running_node::RunningNode;
use crate::running_node::peer_client::report_certificates;
use crate::timeline;

/// How often a node checks for new certificates.
const EVERY: Duration = Duration::from_millis(200);
/// How often the leader checks what is due.
const LEADER_EVERY: Duration = Duration::from_millis(500);
/// How long a report may take.
const REPORT_DEADLINE: Duration = Duration::from_secs(2);
/// Pause after loading or issuing failed.
const AFTER_FAILURE: Duration = Duration::from_secs(2);

/// The certificates in the state that this node should load.
struct CertificatesToLoad {
    own: CertificateKey,
    issued: CertificateWithKey,
    others: Vec<(Vec<String>, CertificateWithKey)>,
    presentable: Vec<CertificateKey>,
    roots: Vec<u32>,
    roots_pem: String,
    not_after: Timestamp,
    stopgap: bool,
}

/// Loads certificates and reports them, as long as the node runs.
pub async fn load(node: Arc<RunningNode>) {
    let mut measured = BTreeSet::new();
    let mut schedule = ReportSchedule::default();
    let start = Instant::now();
    let mut loaded_in = None;
    loop {
        next_round(EVERY).await;
        // A new timeline may have other certificates with the same generations.
        let timeline = timeline::current(&node.core.state);
        if (timeline != loaded_in || is_stale(&node))
            // It writes files and opens keys, and would block other tasks of this thread.
            && let Err(failure) = tokio::task::block_in_place(|| load_once(&node))
        {
            tracing::warn!(%failure, "certificates.load failed; the loaded certificates stay in use");
            sleep(AFTER_FAILURE).await;
            continue;
        }
        loaded_in = timeline;
        let Some(report) = node.loaded_certificates.load().as_deref().map(CertificateReport::from)
        else {
            continue;
        };
        let status = node.core.raft.status();
        let (what, members) = ((report, status.leader), status.members.len());
        if schedule.is_due(&what, members, start.elapsed(), random_u16()) {
            // Only voters watch what the others have loaded.
            let brief = node.identity.role == SeedRole::Follower;
            let reported = report_certificates(&node, &what.0, brief, REPORT_DEADLINE).await;
            publish_metrics(&node, reported.as_ref().ok().filter(|_| !brief), &mut measured);
            match reported {
                Ok(_reports) => schedule.succeeded(what, start.elapsed(), random_u16()),
                Err(_failure) => schedule.failed(members, start.elapsed(), random_u16()),
            }
        }
    }
}

/// A random number for jitter. 0 if the system has no randomness, which does no harm.
fn random_u16() -> u16 {
    let mut bytes = [0; 2];
    aws_lc_rs::rand::fill(&mut bytes).map_or(0, |()| u16::from_be_bytes(bytes))
}

/// Whether the state has other certificates than the loaded ones, or a loaded one has expired.
fn is_stale(node: &RunningNode) -> bool {
    let loaded = node.loaded_certificates.load();
    let Some(loaded) = loaded.as_deref() else { return true };
    let now = SystemClock.now();
    if now >= loaded.not_after {
        return true;
    }
    node.core.state.read(|view| {
        let own = own_certificate(node, view.state);
        let has_expired = |key| {
            is_valid_at(view.state, key, loaded.loaded_at) && !is_valid_at(view.state, key, now)
        };
        loaded.presentable.iter().any(has_expired)
            || (own.as_ref() != Some(&loaded.certificate) && own.is_some())
            || presentable(view.state) != loaded.presentable
            || roots(view.state) != loaded.roots
            || loaded.stopgap && own.is_some_and(|own| is_valid_at(view.state, &own, now))
    })
}

fn own_certificate(node: &RunningNode, state: &State) -> Option<CertificateKey> {
    let identity = &node.identity;
    plan::presented_as(state, identity.role.into(), &identity.name).map(|(key, _)| key.clone())
}

fn is_valid_at(state: &State, key: &CertificateKey, now: Timestamp) -> bool {
    state.certificate_by_key(key).is_some_and(|record| now < record.certificate.not_after)
}

fn roots(state: &State) -> Vec<u32> {
    let roots = state.certificates().map(|(key, _)| key).filter(|key| key.name == ROOT_CA);
    roots.map(|key| key.generation).collect()
}

/// All certificates that may be presented to clients, depending on the server name.
fn presentable(state: &State) -> Vec<CertificateKey> {
    let keys = state.certificates().map(|(key, _)| key);
    let prefixes = [FOLLOWER_PREFIX, EDGE_PREFIX];
    keys.filter(|key| {
        key.name == CLUSTER_CERT || prefixes.iter().any(|prefix| key.name.starts_with(prefix))
    })
    .cloned()
    .collect()
}

/// Loads this node's certificates from the state. If its own one has expired, because the node or
/// the whole cluster was down for long, it issues a stopgap: else it could not reach the others to
/// get a new one, nor could they elect a leader that renews it.
fn load_once(node: &RunningNode) -> Result<(), Failure> {
    let Some(cipher) = node.core.keys.cipher() else { return Ok(()) };
    let found = node.core.state.read(|view| certificates_to_load(node, view.state, &cipher));
    let Some(found) = found.context(Exit::Fault, "certificates in the state")? else {
        return Ok(());
    };
    let now = SystemClock.now();
    let (issued, roots_pem) = (&found.issued, &found.roots_pem);
    check::verify_chain(roots_pem, &issued.certificate_pem, now)
        .context(Exit::Fault, format_args!("certificate {}", found.own))?;
    let peers = peer_material(&node.identity.cluster_id, roots_pem, issued)?;
    let clients = server_certificates(issued, &found.others)?;
    node.with_master_key(|master| {
        let is_kept = node.dir.root_pem()? == *roots_pem
            && node.dir.cluster_certificate(master)?.certificate_pem == issued.certificate_pem;
        if is_kept {
            return Ok(());
        }
        node.dir.replace_certificates(master, roots_pem, issued)
    })?;
    node.core.peer_tls.reload(peers).context(Exit::Fault, "TLS between nodes")?;
    node.tls.replace(clients);
    let fingerprint =
        fingerprint(&issued.certificate_pem).context(Exit::Fault, "certificates in the state")?;
    tracing::info!(
        certificate = %found.own,
        fingerprint,
        roots = ?found.roots,
        stopgap = found.stopgap,
        "certificates.loaded"
    );
    node.loaded_certificates.store(Some(Arc::new(LoadedCertificates {
        certificate: found.own,
        roots: found.roots,
        presentable: found.presentable,
        fingerprint,
        not_after: found.not_after,
        stopgap: found.stopgap,
        loaded_at: now,
    })));
    Ok(())
}

fn certificates_to_load(
    node: &RunningNode,
    state: &State,
    cipher: &Cipher,
) -> Result<Option<CertificatesToLoad>, CertificateError> {
    let Some(own) = own_certificate(node, state) else { return Ok(None) };
    let Some(record) = state.certificate_by_key(&own) else { return Ok(None) };
    let now = SystemClock.now();
    let stopgap = now >= record.certificate.not_after;
    let (issued, not_after) = if stopgap {
        let cluster_id = &node.identity.cluster_id;
        let certificate_issuer = ClusterIssuer { cluster_id, state, cipher, now };
        // Check again after a day, unless the state gets a newer one before.
        let until = Timestamp(now.0 + 86_400_000);
        (certificate_issuer.stopgap(node.identity.role.into(), &node.identity.name)?, until)
    } else {
        let issued = issuer::open(cipher, &own, &record.certificate)?;
        (issued, record.certificate.not_after)
    };
    let presentable = presentable(state);
    let mut others = Vec::new();
    // Edge certificates come last, so they override others with the same name: the operator
    // imported them.
    let at_edge = |key: &&CertificateKey| key.name.starts_with(EDGE_PREFIX);
    let inner = presentable.iter().filter(|key| **key != own && !at_edge(key));
    for key in inner.chain(presentable.iter().filter(at_edge)) {
        let Some(record) = state.certificate_by_key(key) else { continue };
        // For its own names, a node prefers its own certificate to others that the cluster has
        // issued.
        let is_own = |name: &String| !at_edge(&key) && record_names(state, &own, name);
        let names = record.certificate.names.iter().filter(|name| !is_own(name)).cloned();
        let is_over = now >= record.certificate.not_after;
        if !is_over {
            others.push((names.collect(), issuer::open(cipher, key, &record.certificate)?));
        }
    }
    let (roots, roots_pem) = (roots(state), plan::roots_pem(state));
    Ok(Some(CertificatesToLoad {
        own,
        issued,
        others,
        presentable,
        roots,
        roots_pem,
        not_after,
        stopgap,
    }))
}

fn record_names(state: &State, key: &CertificateKey, name: &String) -> bool {
    state.certificate_by_key(key).is_some_and(|record| record.certificate.names.contains(name))
}

/// Publishes metrics of the certificates and the members' clocks. `measured` has the names of
/// earlier certificates; the metrics of deleted ones become NaN.
fn publish_metrics(
    node: &RunningNode,
    reports: Option<&ReportSnapshot>,
    measured: &mut BTreeSet<String>,
) {
    // Gauges are floats, which represent every 32-bit number exactly.
    let exact = |number: i64| f64::from(i32::try_from(number).unwrap_or(i32::MAX));
    let now = SystemClock.now();
    let nobody = ReportSnapshot::default();
    let rows =
        node.core.state.read(|view| list_certificates(view.state, reports.unwrap_or(&nobody), now));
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

/// Renews certificates while this node leads.
pub async fn renew(node: Arc<RunningNode>) {
    loop {
        next_round(LEADER_EVERY).await;
        if node.core.raft.status().state != NodeState::Leader {
            continue;
        }
        let reports = node.core.certificate_reports.snapshot(REPORT_TTL);
        let Some(step) = due_step(&node, &reports) else { continue };
        // A new leader's state may be far behind its log, so check again.
        if node.core.raft.read_barrier().await.is_err()
            || due_step(&node, &reports).as_ref() != Some(&step)
        {
            continue;
        }
        if !matches!(step, CertificateStep::Retire(_))
            && let Some(skew) = ClockSkew::excessive(reports.median_clock())
        {
            tracing::warn!(?step, failure = %skew, "certificates.step failed; will retry");
            mark(&node, &step, |status| skew.status(status, SystemClock.now())).await;
            sleep(AFTER_FAILURE).await;
            continue;
        }
        // Taken last, so that a step caused by a key rotation seals with the new key.
        let Some(cipher) = node.core.keys.cipher() else { continue };
        match run_step(&node, &cipher, &step).await {
            Ok(()) => tracing::info!(?step, "certificates.step"),
            Err(failure) => {
                tracing::warn!(?step, %failure, "certificates.step failed; will retry");
                if failure.exit != Exit::Unavailable {
                    let failed =
                        |status: &_| Some(back_off(status, failure.message, SystemClock.now()));
                    mark(&node, &step, failed).await;
                }
                sleep(AFTER_FAILURE).await;
            }
        }
    }
}

fn due_step(node: &RunningNode, reports: &ReportSnapshot) -> Option<CertificateStep> {
    let config = node.config();
    let (names, now) = (&config.tls.names, SystemClock.now());
    node.core.state.read(|view| plan::next_step(view.state, names, reports, now))
}

async fn run_step(
    node: &RunningNode,
    cipher: &Cipher,
    step: &CertificateStep,
) -> Result<(), Failure> {
    if let CertificateStep::Retire(key) = step {
        let command = Command::RetireCertificate { key: key.clone() };
        return propose(&node.core.raft, command).await.map(drop);
    }
    let cluster_id = &node.identity.cluster_id;
    // Signing takes less than a millisecond, so it may hold the state's lock.
    let certificates: Result<Vec<NewCertificate>, CertificateError> =
        node.core.state.read(|view| {
            let certificate_issuer =
                ClusterIssuer { cluster_id, state: view.state, cipher, now: SystemClock.now() };
            match step {
                CertificateStep::Issue { name, .. } => certificate_issuer
                    .next_generation(name, &node.config().tls.names)
                    .map(|certificate| vec![certificate]),
                CertificateStep::PublishRoot => {
                    certificate_issuer.next_root().map(|certificate| vec![certificate])
                }
                CertificateStep::UseRoot(key) => certificate_issuer.use_root(key),
                CertificateStep::Retire(_) => Ok(Vec::new()),
            }
        });
    let certificates = certificates.context(Exit::Failed, "issue")?;
    install(node, cipher, &certificates).await
}

/// Installs certificates in the cluster's state.
///
/// # Errors
/// When a key cannot be sealed, the command is rejected, or there is no leader.
pub async fn install(
    node: &RunningNode,
    cipher: &Cipher,
    issued: &[NewCertificate],
) -> Result<(), Failure> {
    let sealed = issued.iter().map(|certificate| certificate.seal(cipher));
    let certificates = sealed.collect::<Result<_, _>>().context(Exit::Failed, "issue")?;
    propose(&node.core.raft, Command::InstallCertificates { certificates }).await.map(drop)
}

/// Records in the state that a renewal failed, and when it is tried again.
async fn mark(
    node: &RunningNode,
    step: &CertificateStep,
    next: impl FnOnce(&RenewalStatus) -> Option<RenewalStatus>,
) {
    let name = match step {
        CertificateStep::Issue { name, .. } => name.as_str(),
        CertificateStep::PublishRoot | CertificateStep::UseRoot(_) | CertificateStep::Retire(_) => {
            ROOT_CA
        }
    };
    let marked = node.core.state.read(|view| {
        let (key, record) = view.state.newest_certificate(name)?;
        Some((key.clone(), next(&record.renewal)?))
    });
    let Some((key, condition)) = marked else { return };
    let command = Command::MarkCertificate { key, status: condition };
    if let Err(failure) = propose(&node.core.raft, command).await {
        tracing::debug!(%failure, "certificates.mark");
    }
}
