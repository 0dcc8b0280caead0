//! The signals that `conclave run` forwards to its command.

use std::collections::VecDeque;
use std::{fs, io};

use conclave_common::exit::{Context, Exit, Failure};
use nix::unistd::{getpid, getsid};
use rustix::process::Signal;
use signal_hook::iterator::backend::SignalDelivery;
use signal_hook::iterator::exfiltrator::WithOrigin;
use signal_hook::low_level::siginfo::{Cause, Origin};
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixStream;

const FORWARDED: [(&str, Signal); 8] = [
    ("HUP", Signal::HUP),
    ("INT", Signal::INT),
    ("QUIT", Signal::QUIT),
    ("TERM", Signal::TERM),
    ("USR1", Signal::USR1),
    ("USR2", Signal::USR2),
    ("ALRM", Signal::ALARM),
    ("WINCH", Signal::WINCH),
];

pub(super) fn parse(text: &str) -> Result<Signal, String> {
    let text = text.to_ascii_uppercase();
    let text = text.strip_prefix("SIG").unwrap_or(&text);
    let found = FORWARDED
        .into_iter()
        .find(|(name, signal)| *name == text || text.parse() == Ok(signal.as_raw()));
    found
        .map(|(_, signal)| signal)
        .ok_or_else(|| format!("specify one of: {}", FORWARDED.map(|(name, _)| name).join(", ")))
}

pub(super) fn requests_shutdown(signal: Signal) -> bool {
    [Signal::INT, Signal::QUIT, Signal::TERM].contains(&signal)
}

#[derive(Clone, Copy)]
pub(super) struct Received {
    pub(super) signal: Signal,
    /// Whether the terminal sent it to our whole process group. A `kill` of the group cannot be told from a `kill` of
    /// this process.
    pub(super) reached_group: bool,
}

impl Received {
    fn of(origin: &Origin) -> Option<Self> {
        let signal = Signal::from_named_raw(origin.signal)?;
        let is_for_group = if signal == Signal::HUP {
            // A hangup signals only the session leader. The foreground group follows when the leader exits.
            getsid(None) != Ok(getpid())
        } else {
            [Signal::INT, Signal::QUIT, Signal::WINCH].contains(&signal)
        };
        Some(Self { signal, reached_group: origin.cause == Cause::Kernel && is_for_group })
    }
}

pub(super) struct Signals {
    delivery: SignalDelivery<UnixStream, WithOrigin>,
    received: VecDeque<Received>,
}

impl Signals {
    pub(super) fn listen() -> Result<Self, Failure> {
        Self::install().context(Exit::Failed, "cannot install a signal handler")
    }

    fn install() -> io::Result<Self> {
        // A handler would cancel the effect of `nohup`, for the command as well.
        let handled = FORWARDED
            .into_iter()
            .filter(|(_, signal)| *signal != Signal::HUP || !is_hangup_ignored())
            .map(|(_, signal)| signal.as_raw());
        let (read, write) = UnixStream::pair()?;
        let delivery =
            SignalDelivery::with_pipe(read, write.into_std()?, WithOrigin::default(), handled)?;
        Ok(Self { delivery, received: VecDeque::new() })
    }

    pub(super) async fn next(&mut self) -> Received {
        loop {
            self.collect();
            if let Some(received) = self.received.pop_front() {
                return received;
            }
            // Each signal writes a byte, only to wake this task.
            self.delivery.get_read_mut().read_u8().await.ok();
        }
    }

    /// Call it after starting a command, which has missed the signals that arrived until then.
    pub(super) fn mark_as_missed(&mut self) {
        self.collect();
        for received in &mut self.received {
            received.reached_group = false;
        }
    }

    fn collect(&mut self) {
        self.received.extend(self.delivery.pending().filter_map(|origin| Received::of(&origin)));
    }

    /// Waits for a signal that ends `conclave run` while no command is running.
    pub(super) async fn shutdown(&mut self) -> Signal {
        loop {
            let signal = self.next().await.signal;
            if signal == Signal::HUP || requests_shutdown(signal) {
                return signal;
            }
        }
    }
}

fn is_hangup_ignored() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
        .is_some_and(|mask| mask & 1 != 0)
}
