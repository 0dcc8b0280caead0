//! Starts, signals and stops the command.

use std::ffi::{OsStr, OsString};
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{self, Path};
use std::process::ExitStatus;
use std::time::Duration;

use conclave_common::environment::path_var;
use conclave_common::exit::{Context, Exit, Failure};
use nix::unistd;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::time::{Instant, timeout_at};

use super::args::RunArgs;
use super::delivery::Delivery;
use super::descendants::Descendants;
use super::group_probe::GroupProbe;
use super::manifest::Manifest;
use super::rendered::ENV_FILE_PLACEHOLDER;
use crate::environment::CREDENTIAL_VARIABLES;
use crate::terminal::output::print_note;

const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// Reports a mistyped command before any file is overwritten or any lease is requested.
pub(super) fn check_program(args: &RunArgs, manifest: &Manifest) -> Result<(), Failure> {
    let Some(program) = args.command.first().map(Path::new) else { return Ok(()) };
    let may_set_path = args.overrides || manifest.environment.contains_key("PATH");
    let candidates = if program.as_os_str().as_bytes().contains(&b'/') {
        vec![program.to_owned()]
    } else if let Some(all) = path_var("PATH").filter(|_| !may_set_path) {
        std::env::split_paths(&all).map(|directory| directory.join(program)).collect()
    } else {
        return Ok(());
    };
    let will_run = |path: &Path| {
        path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
            || path::absolute(path)
                .is_ok_and(|path| manifest.files.iter().any(|file| file.path == path))
    };
    if candidates.iter().any(|path| will_run(path)) {
        return Ok(());
    }
    let (exit, cause) = if candidates.iter().any(|path| path.exists()) {
        (Exit::CannotExecute, "it is not an executable file")
    } else {
        (Exit::CommandNotFound, "command not found")
    };
    Err(Failure::new(exit, format!("cannot run \"{}\": {cause}", program.display())))
}

pub(super) struct Process {
    child: Child,
    descendants: Descendants,
    probe: GroupProbe,
    kill_at: Option<Instant>,
}

impl Process {
    pub(super) fn start(
        command_line: &[OsString],
        delivery: &Delivery<'_>,
    ) -> Result<Self, Failure> {
        let env_file = delivery.env_file();
        let mut arguments = command_line.iter().map(|argument| match argument.to_str() {
            Some(text) => text.replace(ENV_FILE_PLACEHOLDER, &env_file.to_string_lossy()).into(),
            None => argument.clone(),
        });
        let program = arguments.next().unwrap_or_default();
        let mut command = Command::new(&program);
        for name in CREDENTIAL_VARIABLES {
            command.env_remove(name);
        }
        command.envs(
            delivery.environment().iter().map(|(name, value)| (name, OsStr::from_bytes(value))),
        );
        let child = command.args(arguments).kill_on_drop(true).spawn();
        let is_missing = child.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound);
        let exit = if is_missing { Exit::CommandNotFound } else { Exit::CannotExecute };
        let child = child.context(exit, format_args!("cannot run \"{}\"", program.display()))?;
        // Started second, so that it receives no signal that the command has missed.
        let probe = GroupProbe::start();
        Ok(Self { child, descendants: Descendants::default(), probe, kill_at: None })
    }

    /// Passes on a signal that this process received, unless the command received it too. Many programs take a second
    /// one as an order to exit without cleaning up.
    pub(super) async fn forward(&mut self, signal: Signal) {
        if self.probe.also_received(signal).await && self.is_in_our_group() {
            self.note_descendants(signal);
        } else {
            self.signal(signal);
        }
    }

    pub(super) fn signal(&mut self, signal: Signal) {
        let Some(pid) = self.pid() else { return };
        self.note_descendants(signal);
        if let Err(error) = kill_process(pid, signal) {
            print_note(format_args!("conclave: warning: cannot signal the command: {error}"));
        }
    }

    fn pid(&self) -> Option<Pid> {
        self.child.id().and_then(|id| Pid::from_raw(id.cast_signed()))
    }

    fn note_descendants(&mut self, signal: Signal) {
        if let Some(pid) = self.pid().filter(|_| [Signal::TERM, Signal::KILL].contains(&signal)) {
            self.descendants = Descendants::of(pid);
        }
    }

    /// Programs such as `timeout` and `setsid` leave the process group, and then miss its signals.
    fn is_in_our_group(&self) -> bool {
        self.child.id().is_some_and(|id| {
            unistd::getpgid(Some(unistd::Pid::from_raw(id.cast_signed()))) == Ok(unistd::getpgrp())
        })
    }

    /// Asks the command to exit. [`Self::wait`] kills it after the grace period.
    pub(super) fn stop(&mut self) {
        self.signal(Signal::TERM);
        self.kill_at = Some(Instant::now() + GRACE_PERIOD);
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.kill_at.is_some()
    }

    pub(super) async fn wait(&mut self) -> Result<ExitStatus, Failure> {
        if let Some(deadline) = self.kill_at
            && timeout_at(deadline, self.exit()).await.is_err()
        {
            print_note(format_args!(
                "conclave: the command did not exit within {GRACE_PERIOD:?}; sending SIGKILL"
            ));
            self.signal(Signal::KILL);
        }
        let status = self.exit().await;
        self.descendants.stop(GRACE_PERIOD).await;
        status.context(Exit::Failed, "cannot wait for the command")
    }

    async fn exit(&mut self) -> std::io::Result<ExitStatus> {
        loop {
            tokio::select! {
                status = self.child.wait() => return status,
                () = self.probe.watch() => {}
            }
        }
    }
}
