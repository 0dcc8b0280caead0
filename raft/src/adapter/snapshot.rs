//! Sends snapshots between nodes, on a separate connection: first the manifest, then the bytes that
//! the receiver does not have yet. Storage verifies every file before the snapshot is installed.
//! The receiver only refuses a damaged snapshot. The sender then verifies its own copy, and repairs it if that is the cause.
//!
//! ```text
//! sender                                    receiver
//! offer (vote, manifest)   ──▶              reuses its own snapshot and earlier imports
//!                          ◀──  missing (file, offset), …
//! chunk, chunk, …          ──▶              full pipe: the sender waits
//! done                     ──▶              verifies, installs
//!                          ◀──  installed (vote), or refused
//! ```
//!
//! Below feature level 28, the sender begins with a header, and sends everything from the offset that the receiver names.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conclave_storage::{Datadir, SnapshotFiles, SnapshotImport, StorageError};
use openraft::Snapshot;

use super::catch_up::CatchUps;
use super::convert;
use crate::engine::runtime::run_blocking;
use crate::engine::types::{EngineSnapshotMeta, EngineVote, TypeConfig};
use crate::error::CallError;
use crate::timeline::fence::Fence;
use crate::transport::{Lane, Peer, Pipe};
use crate::wire::codec::len_u32;
use crate::wire::latest::{Refusal, SnapshotFrame};
use crate::wire::{DecodeError, SEND_BUFFER_BYTES, SNAPSHOT_CHUNK_BYTES, transfer_time_max};

/// How long the receiver may take to install a complete snapshot.
pub(crate) const INSTALL_MAX: Duration = Duration::from_mins(10);

/// A snapshot on this node's disk, as the engine passes it around.
#[derive(Debug, Clone)]
pub(crate) struct SnapshotHandle(pub(crate) Arc<SnapshotFiles>);

pub(crate) type EngineSnapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotHandle>;

/// Converts a snapshot on disk for the engine.
pub(crate) fn to_engine_snapshot(files: Arc<SnapshotFiles>) -> Result<EngineSnapshot, DecodeError> {
    let mark = files.mark();
    let meta = EngineSnapshotMeta {
        last_log_id: Some(convert::decode_log_id(&mark.log_id)?),
        last_membership: convert::decode_stored_membership(&mark.membership)?,
    };
    Ok(Snapshot { meta, snapshot: SnapshotHandle(files) })
}

/// Sends a snapshot and waits until it is installed. Returns the receiver's vote.
pub(crate) async fn send_snapshot(
    fence: &Fence,
    peer: &Peer,
    vote: &EngineVote,
    meta: &EngineSnapshotMeta,
    folder: &SnapshotHandle,
    stall: Duration,
    catch_ups: &CatchUps,
) -> Result<EngineVote, CallError> {
    let files = &folder.0;
    tracing::info!(peer = %peer, %meta, bytes = files.manifest().total_bytes(), "sending a snapshot");
    let pipe = with_timeout(stall, peer, fence.open(peer, Lane::Snapshot)).await??;
    let is_incremental = fence.state.supports_distant_members();
    let sender = SnapshotSender { pipe, peer, stall };
    // The engine then tries again with the newest snapshot, on the connection that is now open.
    if catch_ups.is_outdated(peer.id, files.mark().index) {
        return Err(sender.broken("a newer snapshot was built while connecting".to_owned()));
    }
    offer_snapshot(sender, vote, files, is_incremental, catch_ups).await
}

/// As [`send_snapshot`], on a pipe that is open.
pub(crate) async fn offer_snapshot(
    mut sender: SnapshotSender<'_>,
    vote: &EngineVote,
    files: &Arc<SnapshotFiles>,
    is_incremental: bool,
    catch_ups: &CatchUps,
) -> Result<EngineVote, CallError> {
    let peer = sender.peer;
    let manifest = Bytes::from(files.manifest().encode());
    let (vote, listed) = (convert::vote(vote), &files.manifest().files);
    let header = if is_incremental {
        SnapshotFrame::Offer { vote, manifest }
    } else {
        SnapshotFrame::Header { vote, manifest }
    };
    let _transfer = catch_ups.begin(peer.id, files.mark().index);
    sender.send(&header).await?;
    // The receiver first hashes the files that it has.
    let missing = match sender.receive(INSTALL_MAX).await? {
        SnapshotFrame::Missing(missing) => missing,
        SnapshotFrame::Next(None) => Vec::new(),
        SnapshotFrame::Next(Some((first, offset))) => {
            let later = (first..len_u32(listed.len())).skip(1).map(|file| (file, 0));
            std::iter::once((first, offset)).chain(later).collect()
        }
        last @ (SnapshotFrame::Header { .. }
        | SnapshotFrame::Offer { .. }
        | SnapshotFrame::Request(_)
        | SnapshotFrame::Chunk { .. }
        | SnapshotFrame::Done
        | SnapshotFrame::Installed(_)
        | SnapshotFrame::Refused { .. }) => return sender.end(last),
    };
    for (file, mut offset) in missing {
        let Some(length) = listed.get(file as usize).map(|file| file.len) else {
            return Err(
                sender.malformed("the receiver requested a file that is not in the snapshot")
            );
        };
        while offset < length {
            let reader = Arc::clone(files);
            let chunk = run_blocking(move || {
                reader.read_chunk(file as usize, offset, SNAPSHOT_CHUNK_BYTES)
            })
            .await
            .map_err(|error| sender.broken(error.to_string()))?
            .map_err(|fault| sender.broken(fault.to_string()))?;
            let end = offset + chunk.len() as u64;
            sender.send(&SnapshotFrame::Chunk { file, offset, bytes: chunk.into() }).await?;
            offset = end;
        }
    }
    sender.send(&SnapshotFrame::Done).await?;
    // The receiver now verifies and installs all files, which may take long; if it dies, the stream
    // breaks. Sent data may also still be in transit on a slow link.
    let bytes = usize::try_from(files.manifest().total_bytes()).unwrap_or(usize::MAX);
    let last =
        sender.receive(INSTALL_MAX + transfer_time_max(bytes.min(SEND_BUFFER_BYTES))).await?;
    // Earlier refusals, as for a full disk, do not depend on the contents, and are too frequent for this.
    if let SnapshotFrame::Refused { text, .. } = last {
        let own = Arc::clone(files);
        run_blocking(move || own.verify())
            .await
            .map_err(|error| sender.broken(error.to_string()))?
            .map_err(|fault| sender.broken(fault.to_string()))?;
        let reason = format!("the sender's copy is intact, so check {peer}, which reports: {text}");
        return Err(CallError::Refused { peer: peer.to_string(), reason });
    }
    sender.end(last)
}

pub(crate) struct SnapshotSender<'a> {
    pub(crate) pipe: Pipe,
    pub(crate) peer: &'a Peer,
    pub(crate) stall: Duration,
}

impl SnapshotSender<'_> {
    async fn send(&mut self, frame: &SnapshotFrame) -> Result<(), CallError> {
        let sent =
            with_timeout(self.stall, self.peer, self.pipe.outgoing.send(frame.encode())).await?;
        if sent.is_ok() {
            return Ok(());
        }
        // The receiver closed the stream; it may have sent a reason.
        let last = self.receive(Duration::from_secs(1)).await?;
        self.end(last).map(|_| ())
    }

    async fn receive(&mut self, wait: Duration) -> Result<SnapshotFrame, CallError> {
        let frame = match with_timeout(wait, self.peer, self.pipe.incoming.recv()).await? {
            Some(frame) => frame?,
            None => return Err(self.broken("the receiver closed the stream".to_owned())),
        };
        SnapshotFrame::decode(frame).map_err(|error| self.malformed(&error.to_string()))
    }

    fn end(&self, last: SnapshotFrame) -> Result<EngineVote, CallError> {
        match last {
            SnapshotFrame::Installed(vote) => Ok(convert::engine_vote(vote)),
            SnapshotFrame::Refused { text, .. } => {
                Err(CallError::Refused { peer: self.peer.to_string(), reason: text })
            }
            SnapshotFrame::Header { .. }
            | SnapshotFrame::Offer { .. }
            | SnapshotFrame::Request(_)
            | SnapshotFrame::Missing(_)
            | SnapshotFrame::Next(_)
            | SnapshotFrame::Chunk { .. }
            | SnapshotFrame::Done => Err(self.malformed("frames out of order")),
        }
    }

    fn broken(&self, reason: String) -> CallError {
        CallError::Broken { peer: self.peer.to_string(), reason }
    }

    fn malformed(&self, reason: &str) -> CallError {
        CallError::Malformed { peer: self.peer.to_string(), reason: reason.to_owned() }
    }
}

async fn with_timeout<T>(
    wait: Duration,
    peer: &Peer,
    future: impl Future<Output = T>,
) -> Result<T, CallError> {
    tokio::time::timeout(wait, future)
        .await
        .map_err(|_| CallError::Timeout { peer: peer.to_string(), waited: wait })
}

/// Receives a snapshot on a pipe. The caller installs it and then sends the last frame.
///
/// # Errors
/// The frame to send as the reason of the failure.
pub(crate) async fn receive_snapshot(
    datadir: &Datadir,
    own: Option<Arc<SnapshotFiles>>,
    header: Bytes,
    pipe: &mut Pipe,
    stall: Duration,
    may_send: impl Fn(&EngineVote) -> bool,
) -> Result<(EngineVote, EngineSnapshot), SnapshotFrame> {
    let (vote, manifest, is_incremental) = match SnapshotFrame::decode(header) {
        Ok(SnapshotFrame::Header { vote, manifest }) => (vote, manifest, false),
        Ok(SnapshotFrame::Offer { vote, manifest }) => (vote, manifest, true),
        _ => return Err(refused_frame("the snapshot does not start with a header")),
    };
    let vote = convert::engine_vote(vote);
    if !may_send(&vote) {
        let text = "the sender is not allowed to act as leader".to_owned();
        return Err(SnapshotFrame::Refused { refusal: Refusal::Forbidden, text });
    }
    let datadir = datadir.clone();
    let mut import = run_disk_work(move || {
        if !is_incremental {
            return SnapshotImport::begin(&datadir, &manifest);
        }
        SnapshotImport::begin_incremental(&datadir, &manifest, own.as_deref())
    })
    .await?;
    let missing: Vec<_> = import.missing().map(|(file, offset)| (len_u32(file), offset)).collect();
    let reply = if is_incremental {
        SnapshotFrame::Missing(missing)
    } else {
        SnapshotFrame::Next(missing.first().copied())
    };
    if pipe.outgoing.send(reply.encode()).await.is_err() {
        return Err(refused_frame("the sender has disconnected"));
    }
    loop {
        let frame = next_frame(pipe, stall).await?;
        if frame == SnapshotFrame::Done {
            break;
        }
        let SnapshotFrame::Chunk { file, offset, bytes } = frame else {
            return Err(refused_frame("frames out of order"));
        };
        import = run_disk_work(move || {
            import.write_chunk(file as usize, offset, &bytes).map(|()| import)
        })
        .await?;
    }
    let files = run_disk_work(move || import.finish()).await?;
    let snapshot = to_engine_snapshot(files).map_err(|error| refused_frame(&error.to_string()))?;
    Ok((vote, snapshot))
}

async fn run_disk_work<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
) -> Result<T, SnapshotFrame> {
    match run_blocking(work).await {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(fault)) => Err(refused_frame(&fault.to_string())),
        Err(error) => Err(refused_frame(&error.to_string())),
    }
}

pub(crate) async fn next_frame(
    pipe: &mut Pipe,
    stall: Duration,
) -> Result<SnapshotFrame, SnapshotFrame> {
    match tokio::time::timeout(stall, pipe.incoming.recv()).await {
        Ok(Some(Ok(frame))) => {
            SnapshotFrame::decode(frame).map_err(|error| refused_frame(&error.to_string()))
        }
        Ok(Some(Err(error))) => Err(refused_frame(&error.to_string())),
        Ok(None) => Err(refused_frame("the sender closed the stream")),
        Err(_) => Err(refused_frame("no progress")),
    }
}

pub(crate) fn refused_frame(text: &str) -> SnapshotFrame {
    SnapshotFrame::Refused { refusal: Refusal::Failed, text: text.to_owned() }
}
