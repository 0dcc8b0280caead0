//! The progress of this node's scheduled backups. Its status is derived when it is read, so that the age keeps growing
//! while a store hangs.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conclave_common::clock::format_time;
use conclave_domain::types::time::Timestamp;
use metrics::gauge;

use crate::admin::protocol::BackupStatus;
use crate::process::metrics::{BACKUP_AGE, BACKUP_FAILING, BACKUP_INTERVAL};

/// Empty without a `[backup]` section.
#[derive(Default)]
pub(crate) struct BackupSchedule(Mutex<Option<BackupProgress>>);

#[derive(Default)]
pub(crate) struct BackupProgress {
    every: Duration,
    started: Timestamp,
    pub(crate) newest: Option<Timestamp>,
    pub(crate) error: Option<String>,
    pub(crate) warning: Option<String>,
    /// From the last inspection of the store, whichever member has created its newest backup.
    pub(crate) store_warning: Option<String>,
}

impl BackupProgress {
    fn age(&self, now: Timestamp) -> Duration {
        now.since(self.newest.unwrap_or(self.started))
    }
}

impl BackupSchedule {
    pub(crate) fn restart(&self, every: Option<Duration>, started: Timestamp) {
        *self.lock() = every.map(|every| BackupProgress { every, started, ..Default::default() });
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut BackupProgress)) {
        if let Some(progress) = self.lock().as_mut() {
            change(progress);
        }
    }

    pub(crate) fn status(&self, now: Timestamp) -> Option<BackupStatus> {
        self.lock().as_ref().map(|progress| BackupStatus {
            newest_at: progress.newest.map(format_time),
            is_overdue: progress.age(now) > 2 * progress.every,
            error: progress.error.clone(),
            warning: progress.store_warning.clone().or_else(|| progress.warning.clone()),
        })
    }

    pub(crate) fn publish_metrics(&self, now: Timestamp) {
        let values = self.lock().as_ref().map_or([f64::NAN; 3], |progress| {
            let is_failing = u8::from(progress.error.is_some()).into();
            [progress.age(now).as_secs_f64(), progress.every.as_secs_f64(), is_failing]
        });
        for (metric, value) in [BACKUP_AGE, BACKUP_INTERVAL, BACKUP_FAILING].into_iter().zip(values)
        {
            gauge!(metric).set(value);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<BackupProgress>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
