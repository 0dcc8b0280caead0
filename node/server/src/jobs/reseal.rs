//! Seals old values again with the newest data key after a key rotation: on the leader, in the
//! background, at a limited rate.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::model::command::Command;
use conclave_domain::model::effect::RowKey;
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::model::keys::KeyCommand;
use conclave_domain::rules::RESEAL_VALUES_MAX;
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::LogIndex;
use conclave_storage::seal::Cipher;

use crate::cluster_ca::inventory::REPORT_TTL;
use crate::cluster_ca::plan;
use crate::keys::sealed_values::{TrashPage, is_old, read_page, read_trash_page};
use crate::running_node::RunningNode;
use crate::running_node::reseal_progress::ResealState;

/// The pause after each page, which limits the rate to some thousands of resources a second.
const PAUSE: Duration = Duration::from_millis(5);

pub(super) struct Reseal {
    node: Arc<RunningNode>,
    pass: Option<Pass>,
}

/// A check of all sealed values. The trash comes last, so that a deletion cannot hide a value from the pass. An undo
/// can, so the pass then starts again.
struct Pass {
    cipher: Arc<Cipher>,
    /// The recovery that ends with this pass.
    recovery: Option<LogIndex>,
    last_undo: LogIndex,
    position: Position,
}

/// Where the next page starts.
enum Position {
    Live(Option<ResourceId>),
    Trash(Option<(LogIndex, RowKey)>),
    End,
}

impl Reseal {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        Self { node, pass: None }
    }

    fn begin_pass(&self) -> Option<Pass> {
        let (node, cipher) = (&self.node, self.node.core.keys.cipher()?);
        // A recovery ends with one more pass, after the last member has stopped using the old keys.
        let recovery = recovery_awaiting_last_pass(node, cipher.generation());
        if recovery.is_none() && node.reseal_progress.status(cipher.generation()).complete {
            return None;
        }
        node.reseal_progress.start();
        Some(Pass { cipher, recovery, last_undo: last_undo(node), position: Position::Live(None) })
    }

    /// Returns the position after the page.
    async fn reseal_page(&self, control: &Control, pass: &Pass) -> Result<Position, Failure> {
        let (state, cipher) = (control.state().clone(), pass.cipher.clone());
        let progress = &self.node.reseal_progress;
        Ok(match &pass.position {
            Position::Live(after) => {
                let after = after.clone();
                let read = move || {
                    read_page(&state, &cipher, after.as_ref(), is_old).context(Exit::Fault, "keys")
                };
                let page = control.blocking(read).await?;
                for values in page.values.chunks(RESEAL_VALUES_MAX) {
                    control.commit(Command::Reseal { values: values.to_vec() }).await?;
                    progress.lock().resealed += values.len() as u64;
                }
                progress.lock().looked_at += page.looked_at;
                page.last.map_or(Position::Trash(None), |last| Position::Live(Some(last)))
            }
            Position::Trash(after) => {
                let after = after.clone();
                let read = move || {
                    read_trash_page(&state, &cipher, after.as_ref(), is_old)
                        .context(Exit::Fault, "keys")
                };
                let TrashPage { values, last } = control.blocking(read).await?;
                if let count @ 1.. = values.len() as u64 {
                    control.commit(Command::Journal(JournalCommand::Reseal(values))).await?;
                    progress.lock().resealed += count;
                }
                last.map_or(Position::End, |last| Position::Trash(Some(last)))
            }
            Position::End => Position::End,
        })
    }
}

impl Drop for Reseal {
    fn drop(&mut self) {
        *self.node.reseal_progress.lock() = ResealState::default();
    }
}

impl Job for Reseal {
    const SPEC: Spec = Spec::new(
        "reseal",
        Scope::WritingLeader,
        "Run `conclave cluster keys status` on the leader.",
    )
    .every(Duration::from_secs(1))
    .retry(Duration::from_secs(1), Duration::from_secs(10));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let Some(mut pass) = self.pass.take().or_else(|| self.begin_pass()) else {
            return Ok(Next::Idle);
        };
        let (progress, generation) = (&self.node.reseal_progress, pass.cipher.generation());
        let next = self.reseal_page(control, &pass).await;
        pass.position = next.inspect_err(|failure| progress.finish(generation, Err(failure)))?;
        if matches!(pass.position, Position::End) && last_undo(&self.node) != pass.last_undo {
            (pass.position, pass.last_undo) = (Position::Live(None), last_undo(&self.node));
        }
        if !matches!(pass.position, Position::End) {
            self.pass = Some(pass);
            return Ok(Next::After(PAUSE));
        }
        progress.finish(generation, Ok(()));
        if let Some(compromise) = pass.recovery.filter(|_| progress.status(generation).complete) {
            control.commit(Command::Keys(KeyCommand::CompleteRecovery { compromise })).await?;
            tracing::info!(generation, "keys.recovered");
        }
        Ok(Next::After(Duration::from_secs(1)))
    }
}

fn last_undo(node: &RunningNode) -> LogIndex {
    node.core.state.read(|view| view.state.retention().map_or_default(|kept| kept.last_undo))
}

fn recovery_awaiting_last_pass(node: &RunningNode, generation: u32) -> Option<LogIndex> {
    node.core.state.read(|view| {
        let compromise = view.state.compromise().filter(|latest| latest.completed_at.is_none())?;
        let reports = node.core.certificate_reports.snapshot(REPORT_TTL);
        let is_ready = view.state.keyring()?.generation == generation
            && plan::exposed_certificates(view.state).next().is_none()
            && plan::members_behind(view.state, &reports).next().is_none();
        is_ready.then_some(compromise.index)
    })
}
