//! Creates a backup whenever the newest one in the store is too old.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};

use crate::backup_store::{BACKUP_JOB, back_up, inspect_newest, record_failure};
use crate::cluster::backup_progress::BackupProgress;
use crate::config::BackupConfig;
use crate::membership::seed::SeedRole;
use crate::running_node::RunningNode;

const FIRST_RETRY: Duration = Duration::from_secs(2);
/// The store is checked at least this often, so that a problem is reported before the next backup is due.
const PAUSE_MAX: Duration = Duration::from_mins(5);
/// The time between the turns of two members.
const TURN: Duration = Duration::from_secs(3);

pub(super) struct Backups {
    node: Arc<RunningNode>,
    /// The configuration to which the progress belongs.
    config: Option<BackupConfig>,
    has_caught_up: bool,
    has_waited_for_turn: bool,
}

impl Backups {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        Self { node, config: None, has_caught_up: false, has_waited_for_turn: false }
    }

    fn update(&self, change: impl FnOnce(&mut BackupProgress)) {
        self.node.core.peer_service.backups.update(change);
    }

    /// Returns the pause until the next check.
    async fn back_up_if_due(
        &mut self,
        control: &Control,
        config: &BackupConfig,
    ) -> Result<Duration, Failure> {
        let found = inspect_newest(&self.node, config).await?;
        self.update(|progress| {
            progress.warning.take_if(|_| progress.newest != found.verified_at);
            (progress.newest, progress.store_warning) = (found.verified_at, found.warning);
        });
        let until_due =
            |newest| config.every.saturating_sub(control.clock().last_agreed_time().since(newest));
        if let Some(pause) = found.stored_at.map(until_due).filter(|pause| !pause.is_zero()) {
            self.has_waited_for_turn = false;
            return Ok(pause);
        }
        if !std::mem::replace(&mut self.has_waited_for_turn, true) {
            return Ok(turn(control, config));
        }
        let (at, is_verified, warning) = back_up(&self.node, config).await?.into_progress();
        self.update(|progress| {
            progress.newest = is_verified.then_some(at).or(progress.newest);
            (progress.warning, progress.store_warning) = (warning, None);
        });
        self.has_waited_for_turn = false;
        Ok(until_due(at))
    }
}

impl Job for Backups {
    const SPEC: Spec = Spec::new(
        BACKUP_JOB,
        Scope::Member,
        "Fix the cause, and then run `conclave backup create --store` on that member.",
    )
    .external()
    .retry(FIRST_RETRY, PAUSE_MAX)
    .problem("backup-failing");

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let mut reloads = self.node.watch_config();
        let all = self.node.config();
        // A follower is often in another network, without access to the voters' store.
        let is_excused =
            all.has_stored_backup_store() && self.node.identity.role == SeedRole::Follower;
        let config = all.backup.clone().filter(|_| !is_excused);
        if config != self.config {
            let every = config.as_ref().map(|config| config.every);
            self.node.core.peer_service.backups.restart(every, control.now());
            self.config.clone_from(&config);
        }
        let Some(config) = config else { return Ok(Next::Idle) };
        // A node that is still starting has not failed; if it never catches up, its backups become overdue.
        self.has_caught_up = self.has_caught_up || control.barrier().await;
        if !self.has_caught_up {
            return Ok(Next::After(FIRST_RETRY));
        }
        let result = tokio::select! {
            result = self.back_up_if_due(control, &config) => result,
            // The operator may be replacing a store that hangs.
            _ = reloads.wait_for(|reloaded| reloaded.backup.as_ref() != Some(&config)) => {
                return Ok(Next::After(Duration::ZERO));
            }
        };
        if let Err(failure) = &result {
            record_failure(&self.node, &config, failure).await;
        }
        self.update(|progress| progress.error = result.as_ref().err().map(Failure::to_string));
        result.map(|pause| Next::After(pause.min(PAUSE_MAX)))
    }

    fn longest_pause(&self) -> Duration {
        self.config.as_ref().map_or(PAUSE_MAX, |config| config.every)
    }
}

/// Followers go first and the leader goes last, because a backup takes disk and processor time.
fn turn(control: &Control, config: &BackupConfig) -> Duration {
    let mut status = control.raft().status();
    status
        .members
        .sort_by_key(|member| (member.voter, status.leader == Some(member.id), member.id));
    let ahead = status.members.iter().take_while(|member| member.id != status.node_id);
    ahead.map(|_| TURN.min(config.every / 10)).sum::<Duration>().min(config.every / 2)
}
