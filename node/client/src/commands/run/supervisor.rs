//! Runs the command, and restarts or notifies it when its secrets change.

use std::convert::Infallible;
use std::process::ExitCode;

use conclave_common::exit::{Failure, exit_code};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use super::args::RunArgs;
use super::delivery::{Change, Delivery};
use super::dynamic_secrets::DynamicSecrets;
use super::outage::Outage;
use super::process::Process;
use super::signals::{Signals, requests_shutdown};
use super::values::Values;
use crate::commands::watch::exec;
use crate::terminal::output::print_note;

pub(super) struct Supervisor<'a, 'm> {
    args: &'a RunArgs,
    delivery: &'a mut Delivery<'m>,
    values: watch::Receiver<Values>,
    /// The leases of the values that were last delivered.
    leases: Vec<String>,
    /// Whether the last attempt to deliver the values failed.
    is_behind: bool,
}

impl<'a, 'm> Supervisor<'a, 'm> {
    pub(super) fn new(
        args: &'a RunArgs,
        delivery: &'a mut Delivery<'m>,
        values: watch::Receiver<Values>,
    ) -> Self {
        Self { args, delivery, values, leases: Vec::new(), is_behind: false }
    }

    pub(super) async fn run(
        mut self,
        signals: &mut Signals,
        dynamic: &DynamicSecrets<'_>,
    ) -> Result<ExitCode, Failure> {
        self.deliver()?;
        let (args, hook) = (self.args, Notify::new());
        let supervision = async {
            if !args.command.is_empty() {
                return self.run_command(signals, dynamic, &hook).await;
            }
            if args.watch {
                self.keep_files_current(signals, &hook).await;
            }
            Ok(ExitCode::SUCCESS)
        };
        tokio::select! {
            result = supervision => result,
            never = run_hook(args.exec.as_deref(), &hook) => match never {},
        }
    }

    async fn keep_files_current(&mut self, signals: &mut Signals, hook: &Notify) {
        loop {
            // The reader may have started before the first files were written.
            hook.notify_one();
            tokio::select! {
                _ = signals.shutdown() => return,
                _ = self.next_change() => print_note("conclave: secrets changed; updated the files"),
            }
        }
    }

    async fn run_command(
        &mut self,
        signals: &mut Signals,
        dynamic: &DynamicSecrets<'_>,
        hook: &Notify,
    ) -> Result<ExitCode, Failure> {
        let mut process = Process::start(&self.args.command, self.delivery)?;
        let mut leases_in_use = self.leases.clone();
        let mut revocations = FuturesUnordered::new();
        let mut is_shutting_down = false;
        loop {
            tokio::select! {
                // A shutdown or an exit takes precedence over a restart.
                biased;
                signal = signals.next() => {
                    is_shutting_down |= requests_shutdown(signal);
                    process.forward(signal).await;
                }
                status = process.wait() => {
                    if is_shutting_down || !process.is_stopping() {
                        return status.map(exit_code);
                    }
                    process = Process::start(&self.args.command, self.delivery)?;
                    let previous = std::mem::replace(&mut leases_in_use, self.leases.clone());
                    for lease in previous.into_iter().filter(|lease| !self.leases.contains(lease)) {
                        revocations.push(async move { dynamic.revoke(&lease).await });
                    }
                }
                change = self.next_change() => {
                    if !is_shutting_down && !process.is_stopping() {
                        self.announce(change, &mut process, hook);
                    }
                }
                Some(()) = revocations.next() => {}
            }
        }
    }

    fn announce(&self, change: Change, process: &mut Process, hook: &Notify) {
        match (change, self.args.reload) {
            (Change::Files, Some(signal)) => {
                print_note("conclave: secrets changed; signaling the command");
                process.signal(signal);
            }
            (Change::Files, None) if self.args.exec.is_some() => {
                print_note("conclave: secrets changed; running the --exec command");
                hook.notify_one();
            }
            _ => {
                print_note("conclave: secrets changed; restarting the command");
                process.stop();
            }
        }
    }

    /// Waits until different values have been delivered. Canceling the wait loses no change.
    async fn next_change(&mut self) -> Change {
        let mut outage = Outage::default();
        loop {
            if !self.is_behind {
                self.values.changed().await.ok();
            }
            let result = self.deliver();
            self.is_behind = result.is_err();
            match result {
                Ok(Change::Nothing) => {}
                Ok(change) => return change,
                Err(failure) => {
                    let pause = outage.report("apply the new secrets", &failure);
                    timeout(pause, self.values.changed()).await.ok();
                }
            }
        }
    }

    fn deliver(&mut self) -> Result<Change, Failure> {
        let values = self.values.borrow_and_update();
        let change = self.delivery.update(&values)?;
        self.leases = values.leases();
        Ok(change)
    }
}

async fn run_hook(command: Option<&str>, requested: &Notify) -> Infallible {
    loop {
        requested.notified().await;
        if let Some(command) = command
            && let Err(failure) = exec::deliver(command, "").await
        {
            print_note(format_args!("conclave: warning: {failure}"));
        }
    }
}
