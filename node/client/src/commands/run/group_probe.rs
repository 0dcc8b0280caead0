//! Tells whether a signal was sent to `conclave run` alone, or to its command as well.
//!
//! A terminal and a shell's `kill %1` signal the whole process group, and systemd signals the whole control group. A
//! signal does not say who else received it, so an idle `cat` runs beside the command, and dies of what reaches both.

use std::future::pending;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Stdio;
use std::time::Duration;

use conclave_common::environment::path_var;
use rustix::process::Signal;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::{Instant, timeout};

/// Time for a sender that signals the processes one after another.
const SENDER_TIME: Duration = Duration::from_millis(20);
/// How long the probe may take to respond, and how long its death explains a signal.
const PATIENCE: Duration = Duration::from_secs(1);

pub(super) struct GroupProbe {
    /// `None` on a system without `cat`, where every signal seems to be for `conclave run` alone.
    cat: Option<Cat>,
    last_death: Option<(i32, Instant)>,
}

struct Cat {
    child: Child,
    /// Not in `child`, which would close it when it is awaited.
    input: ChildStdin,
}

impl GroupProbe {
    pub(super) fn start() -> Self {
        Self { cat: spawn_cat(), last_death: None }
    }

    /// Waits until the probe dies, and replaces it.
    pub(super) async fn watch(&mut self) {
        let Some(cat) = &mut self.cat else { return pending().await };
        let signal = cat.child.wait().await.ok().and_then(|status| status.signal());
        self.last_death = signal.map(|signal| (signal, Instant::now()));
        self.cat = signal.and_then(|_| spawn_cat());
    }

    /// Whether the probe also received a signal that has just reached this process.
    pub(super) async fn also_received(&mut self, signal: Signal) -> bool {
        if self.take_death_by(signal) {
            return true;
        }
        if timeout(SENDER_TIME, self.watch()).await.is_err() {
            // On a busy machine the probe dies late, but it never responds after a fatal signal.
            timeout(PATIENCE, async {
                if self.echo().await.is_none() && self.cat.is_some() {
                    self.watch().await;
                }
            })
            .await
            .ok();
        }
        self.take_death_by(signal)
    }

    fn take_death_by(&mut self, signal: Signal) -> bool {
        let death = self.last_death.take_if(|(cause, _)| *cause == signal.as_raw());
        death.is_some_and(|(_, at)| at.elapsed() < PATIENCE)
    }

    async fn echo(&mut self) -> Option<u8> {
        let cat = self.cat.as_mut()?;
        cat.input.write_u8(b'\n').await.ok()?;
        cat.child.stdout.as_mut()?.read_u8().await.ok()
    }
}

fn spawn_cat() -> Option<Cat> {
    let mut cat = Command::new("cat");
    cat.env_clear().envs(path_var("PATH").map(|path| ("PATH", path))).current_dir("/");
    cat.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = cat.kill_on_drop(true).spawn().ok()?;
    Some(Cat { input: child.stdin.take()?, child })
}
