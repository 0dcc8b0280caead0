//! How a server learns that it must stop, and how its tasks learn that it does.

use std::io::Read;

use conclave_common::exit::{Context, Exit, Failure};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};

/// Why the server ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopReason {
    /// A signal: transfer leadership and drain.
    Asked,
    /// Standard input was closed: the parent process has ended, or wants all nodes to stop.
    Orphaned,
}

/// Listens for signals, and for the end of standard input if requested.
pub fn watch_stop_signals(
    end_with_stdin: bool,
) -> Result<mpsc::UnboundedReceiver<StopReason>, Failure> {
    let (send, ends) = mpsc::unbounded_channel();
    for kind in [SignalKind::terminate(), SignalKind::interrupt()] {
        let mut signals = signal(kind).context(Exit::Failed, "signals")?;
        let send = send.clone();
        tokio::spawn(async move {
            while signals.recv().await.is_some() {
                if send.send(StopReason::Asked).is_err() {
                    break;
                }
            }
        });
    }
    if end_with_stdin {
        // Needs its own thread: reading standard input cannot be cancelled.
        std::thread::Builder::new()
            .name("stdin".to_owned())
            .spawn(move || {
                let mut buffer = [0_u8; 256];
                while matches!(std::io::stdin().read(&mut buffer), Ok(count) if count > 0) {}
                // If the receiver is gone, the node is stopping anyway.
                let _ = send.send(StopReason::Orphaned);
            })
            .context(Exit::Failed, "thread")?;
    }
    Ok(ends)
}

/// Waits until the node stops.
pub(crate) async fn wait_for_stop(stopped: &mut watch::Receiver<bool>) {
    while !*stopped.borrow_and_update() {
        if stopped.changed().await.is_err() {
            return;
        }
    }
}
