//! Keeps the copy of an edge up to date, from any member.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::edge::replica::{Replica, ReplicaError};
use conclave_api_core::edge::wire::{Frame, Inventory, summary};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_outbound::client::ResponseBody;
use conclave_raft::node::resume::{Host as _, Moment};
use http::StatusCode;
use http_body_util::BodyExt as _;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep, timeout};
use zeroize::Zeroizing;

use super::link::LinkError;
use super::node::EdgeNode;
use super::progress::Progress;
use crate::process::host::SystemHost;

/// A member sends a heartbeat each second.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// The edge tries the next member if its own has been this far behind for this long.
const LAG_MAX: Duration = Duration::from_secs(3);
/// A new request compares the whole copy again, and keeps the two clocks from drifting apart.
const STREAM_TIME_MAX: Duration = Duration::from_mins(10);
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// Each refusal is an audit record.
const PAUSE_WHEN_REFUSED: Duration = Duration::from_secs(15);
/// With more rows, the edge first sends only their summary.
const LISTED_ROWS_MAX: usize = 1024;
const REFUSED: &str = "the cluster has refused this edge, which has therefore deleted its copy";

enum Stop {
    Link(LinkError),
    /// The disk has failed.
    Fault(Failure),
}

impl From<LinkError> for Stop {
    fn from(error: LinkError) -> Self {
        Self::Link(error)
    }
}

impl From<ReplicaError> for Stop {
    fn from(error: ReplicaError) -> Self {
        match error {
            ReplicaError::Wire(error) => failed(error),
            ReplicaError::Storage(_) | ReplicaError::Credential(_) => {
                Self::Fault(Failure::new(Exit::Fault, format!("cannot store the copy: {error}")))
            }
        }
    }
}

fn failed(reason: impl std::fmt::Display) -> Stop {
    Stop::Link(LinkError::Failed(format!("{reason}")))
}

/// Returns only after a fault.
pub(super) async fn follow(node: Arc<EdgeNode>, replica: Replica) -> Failure {
    let mut sync =
        Follower { node, replica, moves: 0, pause: PAUSE_MIN, saved: Progress::default() };
    loop {
        let pause = match sync.stream().await {
            Ok(()) => continue,
            Err(Stop::Fault(failure)) => return failure,
            Err(Stop::Link(LinkError::Refused)) => match sync.delete_copy() {
                Ok(()) => PAUSE_WHEN_REFUSED,
                Err(failure) => return failure,
            },
            Err(Stop::Link(error)) => {
                sync.node.note("sync", Some(error.to_string()));
                sync.pause
            }
        };
        (sync.moves, sync.pause) = (sync.moves + 1, PAUSE_MAX.min(sync.pause * 2));
        sleep(pause).await;
    }
}

struct Follower {
    node: Arc<EdgeNode>,
    replica: Replica,
    moves: usize,
    pause: Duration,
    /// What is on the disk.
    saved: Progress,
}

impl Follower {
    /// Follows one member until it is time for a new request.
    async fn stream(&mut self) -> Result<(), Stop> {
        let (sent, mut body) = self.connect().await?;
        let (began, mut buffer) = (Instant::now(), Buffer::default());
        let mut current_at = began;
        loop {
            let next = timeout(SILENCE_MAX, body.frame()).await;
            let next = next.map_err(|_| failed("the member has stopped responding"))?;
            let next = next.ok_or_else(|| failed("the member has ended the stream"))?;
            buffer.push(next.map_err(failed)?.data_ref().map_or(&[], |data| data));
            while let Some(frame) = buffer.pop()? {
                let Frame::Commit { synced_ms, .. } = frame else {
                    self.replica.apply(frame)?;
                    continue;
                };
                self.commit(frame)?;
                self.save_progress();
                if self.node.freshness.confirm(&sent, synced_ms).is_some_and(|lag| lag <= LAG_MAX) {
                    (current_at, self.pause) = (Instant::now(), PAUSE_MIN);
                    self.node.note("sync", None);
                } else if current_at.elapsed() > LAG_MAX {
                    return Err(failed("the member or the link is behind"));
                }
                if began.elapsed() > STREAM_TIME_MAX {
                    return Ok(());
                }
            }
        }
    }

    /// Also returns when the request was sent.
    async fn connect(&self) -> Result<(Moment, ResponseBody), Stop> {
        let rows = self.replica.rows();
        let short = (rows.len() > LISTED_ROWS_MAX).then(|| Inventory::Summary(summary(&rows)));
        for inventory in short.into_iter().chain([Inventory::Rows(rows)]) {
            let sent = SystemHost.now().map_err(failed)?;
            let request = self.node.request(self.moves, "sync", inventory.encode());
            let response = self.node.link.open(request).await?;
            if response.status() == StatusCode::OK {
                return Ok((sent, response.into_body()));
            }
        }
        Err(failed("the member has not started a stream"))
    }

    fn commit(&mut self, commit: Frame) -> Result<(), ReplicaError> {
        if self.replica.has_changes() {
            block_in_place(|| self.replica.apply(commit))?;
            self.node.follow_profile();
        } else {
            self.replica.apply(commit)?;
        }
        self.published();
        Ok(())
    }

    fn delete_copy(&mut self) -> Result<(), Failure> {
        self.node.note("sync", Some(REFUSED.to_owned()));
        self.node.app.set_stuck(Some(REFUSED));
        self.node.freshness.forget();
        self.save_progress();
        block_in_place(|| self.replica.clear()).context(Exit::Fault, "cannot delete the copy")?;
        self.published();
        Ok(())
    }

    /// A full disk must not keep revocations from the edge, so a failure is only reported.
    fn save_progress(&mut self) {
        let progress = self.node.link.progress().clone();
        if progress != self.saved {
            let saved = block_in_place(|| progress.save(&self.node.config.node.data));
            if saved.is_ok() {
                self.saved = progress;
            }
            self.node.note("progress", saved.err().map(|failure| failure.message));
        }
    }

    fn published(&mut self) {
        self.node.applied.send_replace(self.node.app.state.applied_index());
        if self.replica.take_remnants() {
            self.node.remnants.notify_one();
        }
    }
}

/// Received bytes. They contain secrets, so they are wiped whenever they move.
#[derive(Default)]
struct Buffer {
    bytes: Zeroizing<Vec<u8>>,
    start: usize,
}

impl Buffer {
    fn push(&mut self, data: &[u8]) {
        let unread = &self.bytes[self.start..];
        if self.start > 0 || self.bytes.len() + data.len() > self.bytes.capacity() {
            let mut larger = Zeroizing::new(Vec::with_capacity(2 * unread.len() + data.len()));
            larger.extend_from_slice(unread);
            (self.bytes, self.start) = (larger, 0);
        }
        self.bytes.extend_from_slice(data);
    }

    fn pop(&mut self) -> Result<Option<Frame>, ReplicaError> {
        let Some((frame, size)) = Frame::decode(&self.bytes[self.start..])? else {
            return Ok(None);
        };
        self.start += size;
        Ok(Some(frame))
    }
}
