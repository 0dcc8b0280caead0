//! Runs the operator jobs of `node/docs/operate/operations.md` one after the other under load, with HAProxy in front of the
//! voters, and counts the requests that fail.
//!
//! A request counts for a job if it was planned during the job or just after it. None may fail after retries. Jobs
//! that stop no node may not even fail a first try; this is checked for release builds only, since HAProxy removes
//! nodes that are slow to respond to health checks.

use std::path::PathBuf;
use std::time::Duration;

use conclave_operations::{
    Drain, GetKeys, ImportCertificate, Reload, RemoveCertificate, RemoveMember, RenewCertificate,
    RotateDataKey, TransferLeader,
};
use conclave_server::admin::client::send;
use conclave_server::admin::protocol::{AdminStatus, PrivateText};
use conclave_server::cluster_ca::inventory::CertificateInfo;
use conclave_server::membership::seed::SeedRole;
use tokio::time::sleep;

use super::certificates::{certificate_rows, newest_generation, wait_rotated};
use super::logins;
use super::probe::TermMonitor;
use super::report::DrillReport;
use super::results::{JobResult, Percentiles};
use super::steps::{DrillOptions, RECOVERY_TIMEOUT, finish, secret_names, verify};
use super::upgrade::load_config;
use crate::checker::Violation;
use crate::process::balancer::Balancer;
use crate::process::ca::CertificateAuthority;
use crate::process::cluster::{Cluster, HEALTH_TIMEOUT, join_cluster, run_conclave};
use crate::process::command::HarnessError;
use crate::process::node::Program;
use crate::process::poll::poll_until;
use crate::retrying_load::{RequestRecord, RequestStats, RetryingLoad};
use crate::rng::Rng;
use crate::workload::{RunClock, secrets_needed};

/// There are enough secrets for this many seconds of load.
const MAX_LOAD_SECONDS: u64 = 240;
/// Between two jobs.
const PAUSE_BETWEEN_JOBS: Duration = Duration::from_millis(500);
/// How long after its end requests still count for a job, in nanoseconds: half of the pause. A quick
/// job may only affect the requests that follow it.
const GRACE_NS: u64 = 250_000_000;
/// Timeout of a job.
const JOB_TIMEOUT: Duration = Duration::from_mins(1);
/// File names of a node's first and second master key.
const KEY: &str = "master.key";
const OTHER_KEY: &str = "another.key";
/// Network numbers and names of the standby and the follower that are added, and of the restored cluster.
const STANDBY: (u8, &str) = (5, "n5");
const FOLLOWER: (u8, &str) = (6, "f6");
const RESTORED: (u8, &str) = (7, "restored");

/// An operator job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Job {
    AddStandby,
    AddFollower,
    RemoveFollower,
    RemoveStandby,
    TransferLeader,
    LeaderFails,
    ReplaceDeadNode,
    RollingRestart,
    RotateLeaf,
    RotateIntermediate,
    RotateRoot,
    ImportCertificate,
    RemoveCertificate,
    RenameBalancer,
    ExportAudit,
    RotateKeys,
    RewrapKeys,
    BackUp,
    Restore,
}

/// All jobs in order. The root is rotated last, because the clients of the load trust only the first one.
const JOBS: [Job; 19] = [
    Job::AddStandby,
    Job::AddFollower,
    Job::RemoveFollower,
    Job::RemoveStandby,
    Job::TransferLeader,
    Job::LeaderFails,
    Job::ReplaceDeadNode,
    Job::RollingRestart,
    Job::RotateLeaf,
    Job::RotateIntermediate,
    Job::ImportCertificate,
    Job::RemoveCertificate,
    Job::RenameBalancer,
    Job::ExportAudit,
    Job::RotateKeys,
    Job::RewrapKeys,
    Job::BackUp,
    Job::Restore,
    Job::RotateRoot,
];

impl Job {
    /// The name in reports.
    fn name(self) -> &'static str {
        match self {
            Self::AddStandby => "add a standby",
            Self::AddFollower => "add a follower",
            Self::RemoveFollower => "remove a follower",
            Self::RemoveStandby => "remove a standby",
            Self::TransferLeader => "hand over",
            Self::LeaderFails => "a leader fails and comes back",
            Self::ReplaceDeadNode => "replace a dead node",
            Self::RollingRestart => "restart one after the other",
            Self::RotateLeaf => "renew what nodes present",
            Self::RotateIntermediate => "renew an intermediate",
            Self::RotateRoot => "rotate the root",
            Self::ImportCertificate => "import a certificate",
            Self::RemoveCertificate => "remove an imported certificate",
            Self::RenameBalancer => "change the load balancer's name",
            Self::ExportAudit => "send audit records out",
            Self::RotateKeys => "rotate the data key",
            Self::RewrapKeys => "change a master key",
            Self::BackUp => "back up",
            Self::Restore => "restore beside",
        }
    }

    /// Whether it stops a node that may have requests in flight.
    fn stops_a_node(self) -> bool {
        matches!(self, Self::LeaderFails | Self::ReplaceDeadNode | Self::RollingRestart)
    }
}

/// A job with its start and end time.
type JobRun = (Job, u64, u64);

/// Runs the drill: all jobs in each trial, each on a new cluster.
pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let mut turns: Vec<(Vec<JobRun>, Vec<RequestRecord>)> = Vec::new();
    for number in 0..options.trials {
        match run_trial(number, options, report).await {
            Ok(found) => turns.push(found),
            Err(error) => {
                report.add_inconclusive(format!("trial {number}: {error}"));
                break;
            }
        }
        report.trials += 1;
    }
    for job in JOBS {
        let done = summarize(job, &turns);
        let detail = |failed: u64| format!("{}: {failed} of {} requests", done.job, done.requests);
        if done.failed_after_retry > 0 {
            let detail = detail(done.failed_after_retry);
            report.add_violations([Violation { invariant: "no request fails for good", detail }]);
        }
        let is_judged = !job.stops_a_node() && !cfg!(debug_assertions);
        if done.failed_without_retry > 0 && is_judged {
            let detail = format!("{}: {:?}", detail(done.failed_without_retry), done.failures);
            report.add_violations([Violation { invariant: "no request fails", detail }]);
        }
        if done.requests == 0 && done.times > 0 {
            report.add_inconclusive(format!("no request was sent during: {}", done.job));
        }
        report.jobs.push(done);
    }
    Ok(())
}

fn summarize(job: Job, turns: &[(Vec<JobRun>, Vec<RequestRecord>)]) -> JobResult {
    let (mut tried, mut took) = (RequestStats::default(), Vec::new());
    for (turns, records) in turns {
        for (_, began, ended) in turns.iter().filter(|(of, ..)| *of == job) {
            took.push(ended - began);
            let due =
                |record: &&RequestRecord| (*began..*ended + GRACE_NS).contains(&record.planned_at);
            records.iter().filter(due).for_each(|record| tried.add(record));
        }
    }
    JobResult {
        job: job.name(),
        times: u32::try_from(took.len()).unwrap_or(u32::MAX),
        took_ms: Percentiles::from_nanos(took),
        requests: tried.requests,
        failed_without_retry: tried.failed_first_try,
        failed_after_retry: tried.failed,
        failures: tried.common_failures(),
    }
}

async fn run_trial(
    number: u32,
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(Vec<JobRun>, Vec<RequestRecord>), HarnessError> {
    let mut cluster = Cluster::create(options.adapt(logins::cluster_config(options))).await?;
    let mixed = logins::set_up(options, &mut cluster).await?;
    let balancer = cluster.start_balancer().await?;
    let watch = TermMonitor::start(&mut cluster).await?;
    let pace = load_config(options);
    let secrets =
        secret_names(&format!("j{number}"), secrets_needed(pace.writes, MAX_LOAD_SECONDS));
    cluster.declare_secrets(&secrets).await?;
    let clock = RunClock::start();
    let client = cluster.client(0)?.with_address(0, balancer.address());
    let rng = Rng::new(options.seed).fork(&format!("trial {number}"));
    let identities = logins::identities(mixed.as_ref(), &cluster, &secrets).await?;
    let endpoints = [(&client, RECOVERY_TIMEOUT)];
    let logins = mixed.as_ref().map(|mixed| mixed.start(&endpoints, clock, rng.fork("logins")));
    let clients = RetryingLoad::start(&client, identities, secrets, pace, clock, rng);
    let mut operator = Operator { cluster: &mut cluster, balancer: &balancer, watch: &watch };
    let mut turns = Vec::new();
    let mut failed = None;
    sleep(PAUSE_BETWEEN_JOBS).await;
    for job in JOBS {
        let began = clock.now();
        if let Err(error) = operator.run_job(job).await {
            failed = Some(HarnessError(format!("{}: {error}", job.name())));
            break;
        }
        let ended = clock.now();
        eprintln!("jobs {number}: {} took {} ms", job.name(), (ended - began) / 1_000_000);
        turns.push((job, began, ended));
        sleep(PAUSE_BETWEEN_JOBS).await;
    }
    if let Some(logins) = logins {
        logins.stop().await.report(&format!("trial {number}"), |_, _| true, report);
    }
    let (history, records) = clients.stop().await;
    watch.stop(report).await;
    if let Some(error) = failed {
        finish(cluster, options, report);
        return Err(error);
    }
    verify(&mut cluster, &history, report).await?;
    drop((balancer, mixed));
    finish(cluster, options, report);
    Ok((turns, records))
}

/// Runs the jobs.
struct Operator<'a> {
    cluster: &'a mut Cluster,
    balancer: &'a Balancer,
    watch: &'a TermMonitor,
}

impl Operator<'_> {
    async fn run_job(&mut self, job: Job) -> Result<(), HarnessError> {
        match job {
            Job::AddStandby => self.add(STANDBY, SeedRole::Voter).await,
            Job::AddFollower => self.add(FOLLOWER, SeedRole::Follower).await,
            Job::RemoveFollower => self.remove(FOLLOWER.1).await,
            Job::RemoveStandby => {
                // The leader cannot be removed as a standby, so transfer leadership first.
                if self.leader().await? == self.position(STANDBY.1)? {
                    self.transfer_leader().await?;
                }
                self.remove(STANDBY.1).await
            }
            Job::TransferLeader => self.transfer_leader().await,
            Job::LeaderFails => self.leader_fails().await,
            Job::ReplaceDeadNode => self.replace_dead().await,
            Job::RollingRestart => self.rolling_restart().await,
            Job::RotateLeaf => self.renew_certificate("cluster").await,
            Job::RotateIntermediate => self.renew_certificate("cluster-ca").await,
            Job::RotateRoot => self.renew_certificate("root").await,
            Job::ImportCertificate => self.import_certificate().await,
            Job::RemoveCertificate => self.remove_certificate().await,
            Job::RenameBalancer => self.rename_balancer().await,
            Job::ExportAudit => self.export_audit().await,
            Job::RotateKeys => self.rotate_keys().await,
            Job::RewrapKeys => self.change_master_key().await,
            Job::BackUp => self.back_up().await,
            Job::Restore => self.restore().await,
        }
    }

    fn position(&self, name: &str) -> Result<usize, HarnessError> {
        let found = self.cluster.nodes.iter().position(|node| node.spec.name == name);
        found.ok_or_else(|| HarnessError(format!("no node {name}")))
    }

    async fn leader(&self) -> Result<usize, HarnessError> {
        self.cluster.wait_leader(None).await
    }

    async fn leader_data(&self) -> Result<PathBuf, HarnessError> {
        Ok(self.data(self.leader().await?))
    }

    fn data(&self, position: usize) -> PathBuf {
        self.cluster.nodes[position].spec.data()
    }

    /// Waits until the leader's status fulfils a condition.
    async fn wait_members(
        &self,
        what: &str,
        holds: impl Fn(&AdminStatus) -> bool,
    ) -> Result<(), HarnessError> {
        let by_leader = |statuses: &[Option<AdminStatus>]| {
            statuses.iter().flatten().any(|status| status.part == "leader" && holds(status))
        };
        self.cluster.wait_for(what, by_leader).await.map(drop)
    }

    async fn add(
        &mut self,
        (number, name): (u8, &str),
        role: SeedRole,
    ) -> Result<(), HarnessError> {
        let leader_data = self.leader_data().await?;
        let at = self.cluster.add_node(number, name, role)?;
        join_cluster(&self.cluster.nodes[at].spec.clone(), &Program::this()?, &leader_data).await?;
        self.cluster.nodes[at].start()?;
        self.watch.add_node(self.data(at));
        let votes = role == SeedRole::Voter;
        self.wait_members("a joining node to play its part", |leader| {
            leader.members.iter().any(|member| member.name == name && member.votes == votes)
        })
        .await?;
        self.cluster.wait_healthy_under_load().await
    }

    async fn remove(&mut self, name: &str) -> Result<(), HarnessError> {
        let request =
            RemoveMember { member: name.to_owned(), lose_audit_records: false, confirm: None };
        send(&self.leader_data().await?, &request).await?;
        self.cluster.remove_node(self.position(name)?);
        let is_gone =
            |leader: &AdminStatus| leader.members.iter().all(|member| member.name != name);
        self.wait_members("a member to be gone", is_gone).await
    }

    async fn transfer_leader(&mut self) -> Result<(), HarnessError> {
        let old = self.leader().await?;
        send(&self.data(old), &TransferLeader { to: None }).await?;
        self.cluster.wait_leader(Some(old)).await.map(drop)
    }

    async fn leader_fails(&mut self) -> Result<(), HarnessError> {
        let old = self.leader().await?;
        self.cluster.nodes[old].kill().await?;
        self.cluster.wait_leader(Some(old)).await?;
        self.cluster.nodes[old].start()?;
        self.wait_all_up().await
    }

    /// Replaces a standby that is lost with its disk by a new node at the same address.
    async fn replace_dead(&mut self) -> Result<(), HarnessError> {
        let leader = self.leader().await?;
        let voters = self.cluster.voters();
        let dead = voters.into_iter().find(|at| *at != leader);
        let dead = dead.ok_or_else(|| HarnessError::new("no standby"))?;
        let spec = self.cluster.nodes[dead].spec.clone();
        self.cluster.nodes[dead].kill().await?;
        self.remove(&spec.name).await?;
        let name = format!("r{}", spec.number());
        self.add((spec.number(), &name), SeedRole::Voter).await?;
        self.wait_all_up().await
    }

    async fn wait_all_up(&self) -> Result<(), HarnessError> {
        self.cluster.wait_healthy_under_load().await?;
        self.balancer.wait_up(self.cluster.voters().len(), HEALTH_TIMEOUT).await
    }

    /// Restarts followers first and the leader last. Each node is drained, and HAProxy stops using it.
    async fn rolling_restart(&mut self) -> Result<(), HarnessError> {
        let leader = self.leader().await?;
        let standbys = self.cluster.voters().into_iter().filter(|at| *at != leader);
        let order: Vec<usize> =
            self.cluster.followers().into_iter().chain(standbys).chain([leader]).collect();
        for at in order {
            send(&self.data(at), &Drain { undo: false }).await?;
            if self.cluster.voters().contains(&at) {
                // HAProxy names its servers by their numbers.
                let server = format!("n{}", self.cluster.nodes[at].spec.number());
                self.balancer.wait_down(&server, HEALTH_TIMEOUT).await?;
                self.cluster.wait_leader(Some(at)).await?;
            }
            self.cluster.nodes[at].stop().await?;
            self.cluster.nodes[at].start()?;
            self.wait_all_up().await?;
        }
        Ok(())
    }

    async fn renew_certificate(&mut self, name: &str) -> Result<(), HarnessError> {
        let before = newest_generation(&certificate_rows(self.cluster).await?, name);
        let request = RenewCertificate { name: name.to_owned() };
        send(&self.leader_data().await?, &request).await?;
        wait_rotated(self.cluster, name, before).await.map(drop)
    }

    /// Waits until the inventory fulfils a condition.
    async fn wait_rows(
        &self,
        what: &str,
        holds: impl Fn(&[CertificateInfo]) -> bool,
    ) -> Result<(), HarnessError> {
        poll_until(JOB_TIMEOUT, async || {
            let rows = certificate_rows(self.cluster).await?;
            if holds(&rows) {
                return Ok(());
            }
            let text =
                |row: &CertificateInfo| format!("{} {} {:?}", row.name, row.revision, row.names);
            let rows: Vec<String> = rows.iter().map(text).collect();
            Err(HarnessError(format!("{what}: {rows:?}")))
        })
        .await
    }

    /// Imports a certificate of an external CA.
    async fn import_certificate(&mut self) -> Result<(), HarnessError> {
        let external_ca = CertificateAuthority::create("A company's root")?;
        let extensions = ["subjectAltName=DNS:edge.test", "extendedKeyUsage=serverAuth"];
        let leaf = external_ca.issue("edge.test", &extensions)?;
        let request = ImportCertificate {
            name: "edge".to_owned(),
            chain_pem: std::fs::read_to_string(&leaf.certificate)?,
            key_pem: PrivateText::new(std::fs::read_to_string(&leaf.key)?),
            roots_pem: external_ca.pem()?,
        };
        send(&self.leader_data().await?, &request).await?;
        self.wait_rows("the imported certificate is not loaded by all", |rows| {
            rows.iter().any(|row| {
                row.name == "edge/edge"
                    && row.state == "Ready"
                    && row.consumers.iter().all(|consumer| consumer.loaded)
            })
        })
        .await
    }

    async fn remove_certificate(&mut self) -> Result<(), HarnessError> {
        let request = RemoveCertificate { name: "edge/edge".to_owned(), generation: None };
        send(&self.leader_data().await?, &request).await?;
        self.wait_rows("the imported certificate stays", |rows| {
            rows.iter().all(|row| row.name != "edge/edge")
        })
        .await
    }

    /// Changes the configuration of some nodes and reloads it.
    async fn reload(
        &self,
        positions: Vec<usize>,
        edit: impl Fn(&str) -> String,
    ) -> Result<(), HarnessError> {
        for at in positions {
            let spec = &self.cluster.nodes[at].spec;
            let text = std::fs::read_to_string(spec.config())?;
            std::fs::write(spec.config(), edit(&text))?;
            let reloaded = send(&spec.data(), &Reload {}).await?;
            if reloaded.applied.is_empty() {
                return Err(HarnessError(format!("{} applied no change on reload", spec.name)));
            }
        }
        Ok(())
    }

    async fn rename_balancer(&mut self) -> Result<(), HarnessError> {
        let before = newest_generation(&certificate_rows(self.cluster).await?, "cluster");
        let edit = |text: &str| text.replace("names = [", "names = [\"secrets.test\", ");
        self.reload(self.cluster.voters(), edit).await?;
        wait_rotated(self.cluster, "cluster", before).await?;
        self.wait_rows("no certificate with the new name", |rows| {
            let newest = rows.iter().rev().find(|row| row.name == "cluster");
            newest.is_some_and(|row| row.subject.contains("CN=secrets.test"))
        })
        .await
    }

    async fn export_audit(&mut self) -> Result<(), HarnessError> {
        let all = (0..self.cluster.nodes.len()).collect();
        let target = |path: &str| format!("\n[[audit.output]]\nto = \"file\"\npath = \"{path}\"\n");
        let file = self.cluster.nodes[0].spec.folder.with_extension("audit");
        let shown = file.to_string_lossy().into_owned();
        self.reload(all, |text| text.to_owned() + &target(&shown)).await?;
        poll_until(JOB_TIMEOUT, async || {
            let length = std::fs::metadata(&file).map_or(0, |found| found.len());
            if length == 0 { Err(HarnessError::new("no audit record")) } else { Ok(()) }
        })
        .await
    }

    async fn rotate_keys(&mut self) -> Result<(), HarnessError> {
        send(&self.leader_data().await?, &RotateDataKey {}).await?;
        poll_until(JOB_TIMEOUT, async || {
            let keys = send(&self.leader_data().await?, &GetKeys {}).await?;
            let is_done = keys.resealing.as_ref().is_some_and(|resealing| resealing.complete);
            if keys.generation > 1 && is_done {
                Ok(())
            } else {
                Err(HarnessError(format!("{keys:?}")))
            }
        })
        .await
    }

    /// Changes the master key of the leader, to a new key in another file.
    async fn change_master_key(&mut self) -> Result<(), HarnessError> {
        let spec = self.cluster.nodes[self.leader().await?].spec.clone();
        let new = spec.folder.join(OTHER_KEY);
        let text = std::fs::read_to_string(spec.config())?;
        std::fs::write(spec.config(), text.replace(KEY, OTHER_KEY))?;
        let config = spec.config();
        let args = ["keys", "rewrap", "--config", &config.to_string_lossy()];
        run_conclave(&spec, &Program::this()?, &args).await?;
        if !new.exists() {
            return Err(HarnessError(format!("no {}", new.display())));
        }
        Ok(())
    }

    fn backup_file(&self) -> PathBuf {
        self.cluster.nodes[0].spec.folder.with_extension("backup")
    }

    async fn back_up(&mut self) -> Result<(), HarnessError> {
        let spec = self.cluster.nodes[0].spec.clone();
        let (config, file) = (spec.config(), self.backup_file());
        let (config, file) = (config.to_string_lossy(), file.to_string_lossy());
        let program = Program::this()?;
        let args = ["backup", "create", "--config", &config, "--out", &file];
        run_conclave(&spec, &program, &args).await?;
        let args = ["backup", "verify", "--config", &config, &file];
        run_conclave(&spec, &program, &args).await.map(drop)
    }

    /// Restores the backup as a second cluster, while this one keeps running.
    async fn restore(&mut self) -> Result<(), HarnessError> {
        let source = self.cluster.nodes[0].spec.clone();
        let at = self.cluster.add_node(RESTORED.0, RESTORED.1, SeedRole::Voter)?;
        let spec = self.cluster.nodes[at].spec.clone();
        let (config, file) = (spec.config(), self.backup_file());
        let keys = [OTHER_KEY, KEY].map(|name| source.folder.join(name));
        let key = keys.iter().find(|key| key.exists()).unwrap_or(&keys[1]);
        let args = [
            "restore",
            &file.to_string_lossy(),
            "--config",
            &config.to_string_lossy(),
            "--backup-key-file",
            &key.to_string_lossy(),
        ];
        let restored = run_conclave(&spec, &Program::this()?, &args).await;
        let started = restored.and_then(|_| self.cluster.nodes[at].start());
        let served = match started {
            Ok(()) => {
                poll_until(JOB_TIMEOUT, async || {
                    let status = crate::process::cluster::status(spec.data()).await;
                    let leads = status.is_some_and(|status| status.part == "leader");
                    leads
                        .then_some(())
                        .ok_or_else(|| HarnessError::new("the restored cluster does not serve"))
                })
                .await
            }
            Err(error) => Err(error),
        };
        self.cluster.remove_node(at);
        served
    }
}
