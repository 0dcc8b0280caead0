//! Keeps the messages of different timelines apart.
//!
//! Each request, and each pipe, starts with the tag of its sender's timeline. The first timeline has no tag, so a
//! cluster that was never promoted can include members of earlier versions.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use conclave_storage::StateStore;

use super::lineage::TimelineId;
use super::record::{Phase, Record};
use crate::error::CallError;
use crate::transport::{Lane, Peer, Pipe, Priority, Transport};
use crate::wire::codec::{DecodeError, WireReader, WireWriter};

/// No message starts with this version.
const TAG: u8 = 0xfe;
const TAG_BYTES: usize = 1 + 8 + 16;

pub(crate) struct Fence {
    /// Replaced only after the new record is on disk.
    pub(crate) record: ArcSwap<Record>,
    pub(crate) state: StateStore,
    pub(crate) transport: Arc<dyn Transport>,
    /// Seeded bug: messages of any timeline are accepted.
    pub(crate) is_disabled: bool,
}

impl Fence {
    pub(crate) fn phase(&self) -> Phase {
        self.record.load().phase(self.state.applied_index())
    }

    /// The timeline in which this node may act, if any.
    pub(crate) fn current(&self) -> Option<TimelineId> {
        let record = self.record.load();
        (record.phase(self.state.applied_index()) == Phase::Current).then_some(record.timeline.id)
    }

    /// Whether this node is current in a timeline that is known to be committed.
    pub(crate) fn is_established(&self) -> bool {
        self.current().is_some_and(|id| {
            id.is_first() || self.state.applied_index() > self.record.load().timeline.first_index
        })
    }

    pub(crate) fn accepts(&self, timeline: TimelineId) -> bool {
        let record = self.record.load();
        self.is_disabled || record.is_listening() && record.timeline.id == timeline
    }

    pub(crate) async fn call(
        &self,
        peer: &Peer,
        priority: Priority,
        request: Bytes,
        within: Duration,
    ) -> Result<Bytes, CallError> {
        let request = match self.tag(peer)? {
            Some(tag) => [tag, request].concat().into(),
            None => request,
        };
        self.transport.call(peer, priority, request, within).await
    }

    pub(crate) async fn open(&self, peer: &Peer, lane: Lane) -> Result<Pipe, CallError> {
        let tag = self.tag(peer)?;
        let pipe = self.transport.open(peer, lane).await?;
        if let Some(tag) = tag {
            // The caller notices a closed pipe with its first frame.
            drop(pipe.outgoing.send(tag).await);
        }
        Ok(pipe)
    }

    fn tag(&self, peer: &Peer) -> Result<Option<Bytes>, CallError> {
        let timeline = self.current().ok_or_else(|| CallError::Unreachable {
            peer: peer.to_string(),
            reason: "this node has left its timeline".to_owned(),
        })?;
        Ok(tag(timeline))
    }
}

pub(crate) fn tag(timeline: TimelineId) -> Option<Bytes> {
    (!timeline.is_first()).then(|| {
        let mut out = WireWriter::with_capacity(TAG_BYTES);
        out.u8(TAG).u64(timeline.number).raw(&timeline.random);
        out.finish()
    })
}

/// Splits a frame into its sender's timeline and the rest.
pub(crate) fn untag(frame: Bytes) -> Result<(TimelineId, Bytes), DecodeError> {
    if frame.first() != Some(&TAG) {
        return Ok((TimelineId::default(), frame));
    }
    let mut input = WireReader::new(frame.slice(1..));
    Ok((TimelineId { number: input.u64()?, random: input.array()? }, frame.slice(TAG_BYTES..)))
}

/// Reads the sender's timeline and the first message of an accepted pipe.
pub(crate) async fn first_frame(pipe: &mut Pipe) -> Option<(TimelineId, Bytes)> {
    let (timeline, rest) = untag(pipe.incoming.recv().await?.ok()?).ok()?;
    Some((timeline, if rest.is_empty() { pipe.incoming.recv().await?.ok()? } else { rest }))
}
