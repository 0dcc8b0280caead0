//! The job that creates a backup whenever the newest one in the store is too old.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::clock::{SystemClock, format_time};
use conclave_common::exit::Failure;
use conclave_domain::time::{Clock, Timestamp};
use metrics::gauge;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::catalog::Catalog;
use super::key::load_key;
use super::name::timeline_of;
use super::upload::{back_up, blocking, record_failure};
use crate::admin::protocol::BackupStatus;
use crate::config::BackupConfig;
use crate::process::metrics::{BACKUP_AGE, BACKUP_FAILING, BACKUP_INTERVAL};
use crate::running_node::RunningNode;
use crate::timeline;

const FIRST_RETRY: Duration = Duration::from_secs(2);
/// The store is checked at least this often, so that a problem is reported before the next backup is due.
const PAUSE_MAX: Duration = Duration::from_mins(5);
/// The time between the turns of two members.
const TURN: Duration = Duration::from_secs(3);
const PUBLISH_EVERY: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Progress {
    newest: Option<Timestamp>,
    error: Option<String>,
    warning: Option<String>,
    key_warning: Option<String>,
}

/// Runs as long as the node. A reload of the configuration or a promotion causes an immediate check.
pub async fn run(node: Arc<RunningNode>) {
    let mut reloads = node.watch_config();
    loop {
        let config = node.config().backup.clone();
        node.backup_status.store(None);
        for metric in [BACKUP_AGE, BACKUP_FAILING, BACKUP_INTERVAL] {
            gauge!(metric).set(f64::NAN);
        }
        let scheduled = async {
            let Some(config) = &config else { return std::future::pending().await };
            let schedule = Schedule { node: &node, config, progress: watch::Sender::default() };
            // Published separately, so that the age keeps growing while a store hangs.
            tokio::join!(schedule.keep(), schedule.publish());
        };
        tokio::select! {
            _ = timeline::during(&node.core.state, Box::pin(scheduled)) => {}
            _ = reloads.wait_for(|reloaded| reloaded.backup != config) => {}
        }
    }
}

struct Schedule<'a> {
    node: &'a RunningNode,
    config: &'a BackupConfig,
    progress: watch::Sender<Progress>,
}

impl Schedule<'_> {
    async fn keep(&self) {
        let (mut reloads, mut retry) = (self.node.watch_config(), Duration::ZERO);
        // A node that is still starting has not failed; if it never catches up, its backups become overdue.
        while self.node.core.raft.read_barrier().await.is_err() {
            sleep(FIRST_RETRY).await;
        }
        loop {
            let result = self.back_up_if_due().await;
            let pause = if let Err(failure) = &result {
                record_failure(self.node, self.config, failure).await;
                retry = (retry * 2).clamp(FIRST_RETRY, PAUSE_MAX).min(self.config.every);
                retry
            } else {
                retry = Duration::ZERO;
                self.until_due().min(PAUSE_MAX)
            };
            self.progress.send_modify(|progress| {
                progress.error = result.err().map(|failure| failure.message);
            });
            tokio::select! {
                _ = timeout(pause, reloads.changed()) => {}
                () = self.node.backup_attempted.notified() => {}
            }
        }
    }

    async fn back_up_if_due(&self) -> Result<(), Failure> {
        if !self.is_due().await? {
            return Ok(());
        }
        sleep(self.turn()).await;
        if self.is_due().await? {
            let uploaded = back_up(self.node, self.config).await?;
            self.progress.send_replace(Progress {
                newest: Some(uploaded.name.at),
                warning: uploaded.warning,
                ..Progress::default()
            });
        }
        Ok(())
    }

    async fn is_due(&self) -> Result<bool, Failure> {
        let (config, cluster) = (self.config.clone(), self.node.identity.cluster_id.clone());
        let timeline = timeline_of(self.node);
        let (newest, key_warning) = blocking(move || {
            let (key, catalog) = (load_key(&config.key_file)?.id(), Catalog::open(&config.store)?);
            let newest = catalog.verified_of(&cluster, &timeline, SystemClock.now())?.pop();
            let used = newest.as_ref().and_then(|name| Some(catalog.describe(name)?.master_key));
            let warning = used.filter(|used| *used != key).map(|used| {
                format!(
                    "the newest backup requires key {used}, but backup.key_file contains key {key}"
                )
            });
            Ok((newest.map(|name| name.at), warning))
        })
        .await?;
        self.progress.send_modify(|progress| {
            progress.warning.take_if(|_| progress.newest != newest);
            (progress.newest, progress.key_warning) = (newest, key_warning);
        });
        Ok(self.until_due().is_zero())
    }

    fn until_due(&self) -> Duration {
        let newest = self.progress.borrow().newest;
        newest.map_or(Duration::ZERO, |at| {
            self.config.every.saturating_sub(SystemClock.now().since(at))
        })
    }

    /// Followers go first and the leader goes last, because a backup takes disk and processor time.
    fn turn(&self) -> Duration {
        let mut status = self.node.core.raft.status();
        status
            .members
            .sort_by_key(|member| (member.voter, status.leader == Some(member.id), member.id));
        let ahead = status.members.iter().take_while(|member| member.id != status.node_id);
        ahead.map(|_| TURN.min(self.config.every / 10)).sum::<Duration>().min(self.config.every / 2)
    }

    async fn publish(&self) {
        let (started, every) = (SystemClock.now(), self.config.every);
        let mut changes = self.progress.subscribe();
        loop {
            {
                let progress = changes.borrow_and_update();
                let age = SystemClock.now().since(progress.newest.unwrap_or(started));
                gauge!(BACKUP_AGE).set(age);
                gauge!(BACKUP_INTERVAL).set(every);
                gauge!(BACKUP_FAILING).set(u8::from(progress.error.is_some()));
                self.node.backup_status.store(Some(Arc::new(BackupStatus {
                    newest_at: progress.newest.map(format_time),
                    is_overdue: age > 2 * every,
                    error: progress.error.clone(),
                    warning: progress.key_warning.clone().or_else(|| progress.warning.clone()),
                })));
            }
            timeout(PUBLISH_EVERY, changes.changed()).await.ok();
        }
    }
}
