//! What a restore does with the recovery shares of its backup, which may have been replaced since.

use std::io::IsTerminal;

use clap::{Args, ValueEnum};
use conclave_client::terminal::input;
use conclave_client::terminal::output::print_note;
use conclave_common::exit::{Exit, Failure};
use conclave_server::config::UnsealConfig;

#[derive(Debug, Args)]
pub(super) struct InheritedSetArg {
    /// Whether the new cluster keeps the backup's set of recovery shares. Discard a set that you have replaced since.
    /// Without this option, the command asks if the backup has a set.
    #[arg(long, value_name = "ACTION")]
    recovery_shares: Option<Action>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Action {
    Keep,
    Discard,
}

impl InheritedSetArg {
    /// Whether to keep the set with this ID.
    pub(super) fn keeps(
        &self,
        set: Option<&str>,
        unseal: &UnsealConfig,
        is_rehearsal: bool,
    ) -> Result<bool, Failure> {
        let action = match (self.recovery_shares, set) {
            (Some(action), _) => action,
            (None, Some(id)) if !is_rehearsal => ask(id)?,
            (None, _) => Action::Keep,
        };
        if action == Action::Discard && *unseal == UnsealConfig::Shares {
            let text = "nothing was changed: unseal.by is \"shares\", so the node needs the backup's set; \
                        to discard it, configure another unseal method";
            return Err(Failure::new(Exit::Usage, text));
        }
        Ok(action == Action::Keep)
    }
}

fn ask(id: &str) -> Result<Action, Failure> {
    let question = format!(
        "The backup has the recovery shares of the set {id}. If the new cluster keeps them, they open its \
         disks and backups. Discard them if you have replaced that set since."
    );
    if !std::io::stdin().is_terminal() {
        let text = format!(
            "nothing was changed. {question} Pass --recovery-shares keep or --recovery-shares discard"
        );
        return Err(Failure::new(Exit::Usage, text));
    }
    print_note(question);
    // Several people may just have entered their shares, so a typing error must not end the command.
    for _ in 0..3 {
        let answer = input::read_line("Type keep or discard: ").unwrap_or_default();
        if let Ok(action) = Action::from_str(&answer, true) {
            return Ok(action);
        }
    }
    Err(Failure::new(Exit::Usage, "nothing was changed; the answer must be keep or discard"))
}

pub(super) fn outcome(id: &str, is_kept: bool) -> String {
    if is_kept {
        return format!("The new cluster has the recovery shares of the set {id}.");
    }
    format!(
        "The set {id} was discarded, so the cluster has no recovery shares. Run `conclave cluster keys recovery create` \
         as soon as the node is running."
    )
}
