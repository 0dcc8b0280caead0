//! The signals that `conclave run` forwards to its command.

use std::future::poll_fn;
use std::task::Poll;

use conclave_common::exit::{Context, Exit, Failure};
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

use super::platform::{Native, Platform as _};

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

pub(super) struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    pub(super) fn listen() -> Result<Self, Failure> {
        // A handler would cancel the effect of `nohup`, for the command as well.
        let handled = FORWARDED
            .into_iter()
            .filter(|(_, signal)| *signal != Signal::HUP || !Native::is_hangup_ignored());
        let listeners = handled.map(|(_, signal)| {
            unix::signal(SignalKind::from_raw(signal.as_raw())).map(|listener| (signal, listener))
        });
        listeners
            .collect::<Result<_, _>>()
            .map(Self)
            .context(Exit::Failed, "cannot install a signal handler")
    }

    pub(super) async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            let received = self.0.iter_mut().find_map(|(signal, listener)| {
                listener.poll_recv(context).is_ready().then_some(*signal)
            });
            received.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Waits for a signal that ends `conclave run` while no command is running.
    pub(super) async fn shutdown(&mut self) -> Signal {
        loop {
            let signal = self.next().await;
            if signal == Signal::HUP || requests_shutdown(signal) {
                return signal;
            }
        }
    }
}
