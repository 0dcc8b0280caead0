//! Repairs a damaged state before the member starts, with a snapshot from a voter if its own files do not suffice.
//! [`conclave_storage::repair`] decides what is needed.
//!
//! The member takes no part in Raft meanwhile, and its log stays as it is, so to the others it is merely down. A snapshot
//! has only committed entries, so that of any voter will do, unless the log has [forked](crate::adapter::history).
//! Followers are not asked, because they may not change the state.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conclave_storage::repair::Assessment;
use conclave_storage::{Datadir, LogStore, SnapshotFiles, StorageError};
use futures::future::{BoxFuture, join_all};
use tokio::time::{sleep, timeout};

use crate::adapter::history::{self, History};
use crate::adapter::snapshot::{
    INSTALL_MAX, SnapshotSender, next_frame, offer_snapshot, receive_snapshot, refused_frame,
};
use crate::adapter::{convert, disk_state, replay};
use crate::config::Config;
use crate::engine::runtime::run_blocking;
use crate::engine::types::EngineVote;
use crate::handle::RaftHandle;
use crate::node::RaftNode;
use crate::node::conflict::LOG_CONFLICT;
use crate::timeline::fence::tag;
use crate::timeline::lineage::Position;
use crate::timeline::record::Record;
use crate::timeline::{TimelineId, codec};
use crate::transport::members::{MemberList, Members};
use crate::transport::{
    AdmissionError, Lane, Origin, Peer, PeerIdentity, PeerKind, PeerServer, Pipe, Priority,
    RefusedPeer, Transport,
};
use crate::wire::latest::{Refusal, Response, SnapshotFrame};

/// The pause after all voters have been asked in vain.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// How long a voter that is down may delay the snapshot of another.
const WITNESS_RESPONSE_MAX: Duration = Duration::from_secs(1);

/// Repairs a data directory in which damage was found, and returns whether that was needed. It waits for as long as no
/// voter in `config.known_members` supplies a snapshot. Afterwards, use a new [`Datadir`] and a new transport.
///
/// # Errors
/// [`StorageError::Unrepairable`], [`StorageError::OnlyCopyDamaged`]; errors of the disk.
pub async fn repair(
    datadir: &Datadir,
    config: &Config,
    transport: &dyn Transport,
) -> Result<bool, StorageError> {
    let directory = datadir.clone();
    let assessed = blocking(move || {
        let Some(assessment) = Assessment::after_alarm(&directory)? else { return Ok(None) };
        let (log, _) = LogStore::open(&directory).map_err(StorageError::with_remedy)?;
        Ok(Some((assessment, Arc::new(log))))
    });
    let Some((mut assessment, log)) = assessed.await? else { return Ok(false) };
    let list = MemberList::from_known(&config.known_members);
    let voters =
        list.members.values().filter(|one| one.id != config.node_id && list.may_vote(one.id));
    let voters: Vec<_> =
        voters.map(|one| Peer { id: one.id, address: one.info.peer_address.clone() }).collect();
    if history::has_conflict(&log)? {
        return blocking(move || repair_forked(assessment, &log)).await;
    }
    let Some(index) = assessment.required_index(&log, !voters.is_empty())? else {
        return blocking(move || assessment.finish(None)).await;
    };
    let disk_state =
        disk_state::encode_disk_state(&log).map_err(|error| replay::damaged(&error))?;
    transport.serve(Arc::new(Absent), Members::new(config.node_id, list), disk_state);
    let timeline = Record::load(&log)?.timeline;
    let request = SnapshotRequest {
        datadir,
        transport,
        voters: &voters,
        log: Arc::clone(&log),
        committed: history::committed(&log)?,
        own: assessment.take_snapshot().map(Arc::new),
        timeline: timeline.id,
        first_index: timeline.first_index,
        index,
        stall: config.snapshot_stall,
    };
    let fetched = request.ask_in_turn().await;
    blocking(move || {
        let Some((vote, snapshot)) = fetched else {
            history::set_conflict(&log, true)?;
            return repair_forked(assessment, &log);
        };
        adopt_later_vote(&log, &vote)?;
        assessment.finish(Some(&snapshot))
    })
    .await
}

/// A member with entries that the majority lacks can use only its own files.
fn repair_forked(assessment: Assessment, log: &LogStore) -> Result<bool, StorageError> {
    if assessment.required_index(log, false).is_ok() {
        return assessment.finish(None);
    }
    Err(StorageError::Unrepairable(format!(
        "{LOG_CONFLICT}, probably because another voter was started from an old copy of its disk. \
         Look for them in the records of your audit collector, and repeat the revocations. They \
         cannot be read here, because this node's data is damaged: {}",
        assessment.finding()
    )))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
) -> Result<T, StorageError> {
    run_blocking(work).await.map_err(|error| StorageError::InvalidOperation(error.to_string()))?
}

/// The snapshot may have entries of a later term. With its old vote, the member would acknowledge a deposed leader's
/// entries at the same indexes.
fn adopt_later_vote(log: &LogStore, vote: &EngineVote) -> Result<(), StorageError> {
    let own = log.vote().map(|bytes| convert::decode_vote(&bytes)).transpose();
    let own = own.map_err(|error| replay::damaged(&error))?;
    if own.is_none_or(|own| convert::term(&own) < convert::term(vote)) {
        log.save_vote(&convert::encode_vote(vote))?;
    }
    Ok(())
}

/// Why a voter has supplied no snapshot.
enum Obstacle {
    /// Its majority lacks entries that this member has committed.
    Conflict,
    /// It is on another branch, but has no majority.
    OtherBranch,
    Temporary(String),
}

impl From<String> for Obstacle {
    fn from(reason: String) -> Self {
        Self::Temporary(reason)
    }
}

struct SnapshotRequest<'a> {
    datadir: &'a Datadir,
    transport: &'a dyn Transport,
    voters: &'a [Peer],
    log: Arc<LogStore>,
    committed: Position,
    own: Option<Arc<SnapshotFiles>>,
    timeline: TimelineId,
    first_index: u64,
    index: u64,
    stall: Duration,
}

impl SnapshotRequest<'_> {
    /// `None` after an [`Obstacle::Conflict`].
    async fn ask_in_turn(&self) -> Option<(EngineVote, Arc<SnapshotFiles>)> {
        let (mut round, mut is_forked) = (0_u64, false);
        loop {
            round += 1;
            for voter in self.voters {
                let result = self.ask(voter).await;
                is_forked |= matches!(result, Err(Obstacle::OtherBranch));
                match result {
                    Ok(received) => return Some(received),
                    Err(Obstacle::Conflict) => return None,
                    // The first attempt may only establish the connection, and voters may be down for days.
                    Err(Obstacle::Temporary(reason))
                        if !is_forked && round > 1 && round.is_power_of_two() =>
                    {
                        tracing::warn!(%voter, reason, "storage.repairing: cannot fetch a snapshot; start a voter of version 0.3.0 or later, or \
                            replace this member with `conclave cluster seed --replace`");
                    }
                    Err(Obstacle::OtherBranch) if round.is_power_of_two() => {
                        tracing::warn!(%voter, "storage.repairing: this voter and this node have each acknowledged changes that the other \
                            lacks; keep all data directories, and start the voters that are down");
                    }
                    Err(Obstacle::Temporary(_) | Obstacle::OtherBranch) => {}
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Asks the other voters too, because one that has caught up by a snapshot does not know where its term began.
    async fn check_source(&self, source: &Peer) -> Result<(), Obstacle> {
        let others = self.voters.iter().filter(|voter| voter.id != source.id);
        let others = join_all(others.map(|voter| self.compare_with(voter, WITNESS_RESPONSE_MAX)));
        let (result, others) = tokio::join!(biased; self.compare_with(source, self.stall), others);
        others.into_iter().find(|other| matches!(other, Err(Obstacle::Conflict))).unwrap_or(result)
    }

    async fn compare_with(&self, voter: &Peer, within: Duration) -> Result<(), Obstacle> {
        let request = History::request(self.committed).encode();
        let request = [tag(self.timeline).unwrap_or_default(), request].concat().into();
        let response = self.transport.call(voter, Priority::High, request, within).await;
        let response = Response::decode(response.map_err(text)?).map_err(text)?;
        if let Response::Refused { text, .. } = response {
            return Err(text.into());
        }
        let Response::Service { body } = response else {
            return Err(text("unexpected response").into());
        };
        let theirs: History = codec::decode(&body).map_err(text)?;
        let (log, own, first_index) = (Arc::clone(&self.log), self.committed, self.first_index);
        let others = history::comparable(own, theirs.committed, first_index);
        let compared = blocking(move || history::contradicts_log(&log, own, &others, first_index));
        match (compared.await.map_err(text)?, theirs.majority_term) {
            (false, _) => Ok(()),
            (true, Some(_)) => Err(Obstacle::Conflict),
            (true, None) => Err(Obstacle::OtherBranch),
        }
    }

    async fn ask(&self, voter: &Peer) -> Result<(EngineVote, Arc<SnapshotFiles>), Obstacle> {
        self.check_source(voter).await?;
        let opened = self.transport.open(voter, Lane::Snapshot).await;
        let mut pipe = opened.map_err(text)?;
        for frame in
            tag(self.timeline).into_iter().chain([SnapshotFrame::Request(self.index).encode()])
        {
            pipe.outgoing.send(frame).await.map_err(|_| text("the voter has disconnected"))?;
        }
        // The voter repeats the request while it builds the snapshot.
        let offer = loop {
            let frame = next_frame(&mut pipe, self.stall).await.map_err(reason_of)?;
            if matches!(frame, SnapshotFrame::Refused { .. }) {
                return Err(reason_of(frame).into());
            }
            if !matches!(frame, SnapshotFrame::Request(_)) {
                break frame.encode();
            }
        };
        // A voter that was behind may have caught up with another branch before it built the snapshot.
        self.check_source(voter).await?;
        let received =
            receive_snapshot(self.datadir, self.own.clone(), offer, &mut pipe, self.stall, |_| {
                true
            });
        let (last, result) = match received.await {
            Ok((vote, snapshot)) => {
                (SnapshotFrame::Installed(convert::vote(&vote)), Ok((vote, snapshot.snapshot.0)))
            }
            Err(refusal) => (refusal.clone(), Err(reason_of(refusal).into())),
        };
        drop(pipe.outgoing.send(last.encode()).await);
        result
    }
}

fn text(reason: impl Display) -> String {
    reason.to_string()
}

fn reason_of(refusal: SnapshotFrame) -> String {
    let SnapshotFrame::Refused { text, .. } = refusal else {
        return "frames out of order".to_owned();
    };
    text
}

impl RaftNode {
    /// Sends a new snapshot that includes the entry at `index` to a member that repairs its state.
    pub(crate) async fn supply_snapshot(
        self: Arc<Self>,
        from: PeerIdentity,
        timeline: TimelineId,
        index: u64,
        pipe: Pipe,
    ) {
        let PeerKind::Member(id) = from.who else { return };
        let Ok(peer) = self.peer(id) else { return };
        let (vote, files) = match self.build_snapshot_for(timeline, index, &pipe).await {
            Ok(built) => built,
            Err(reason) => return drop(pipe.outgoing.send(refused_frame(&reason).encode()).await),
        };
        tracing::info!(%peer, index = files.mark().index, "sending a snapshot for a repair");
        let sender = SnapshotSender { pipe, peer: &peer, stall: self.config.snapshot_stall };
        if let Err(error) = offer_snapshot(sender, &vote, &files, true, &self.catch_ups).await {
            tracing::warn!(%error, "cannot send a snapshot for a repair");
        }
    }

    async fn build_snapshot_for(
        self: &Arc<Self>,
        timeline: TimelineId,
        index: u64,
        pipe: &Pipe,
    ) -> Result<(EngineVote, Arc<SnapshotFiles>), String> {
        let is_current = || self.fence.is_established() && self.fence.current() == Some(timeline);
        if !is_current() || self.state.applied_index() < index {
            return Err(format!("this voter has not applied entry {index} of that timeline yet"));
        }
        let handle = RaftHandle(Arc::clone(self));
        let mut building = std::pin::pin!(handle.create_snapshot(INSTALL_MAX));
        let built = loop {
            match timeout(self.config.snapshot_stall / 4, &mut building).await {
                Ok(built) => break built,
                Err(_) => drop(pipe.outgoing.try_send(SnapshotFrame::Request(index).encode())),
            }
        };
        built.map_err(|error| error.to_string())?;
        let files = self.state.current_snapshot().filter(|files| files.mark().index >= index);
        // Read after the snapshot, so that its term is not lower than that of any entry there.
        let offer = files.and_then(|files| Some((self.saved_vote()?, files)));
        offer.filter(|_| is_current()).ok_or_else(|| "this voter is changing its state".to_owned())
    }
}

/// The server of a member that only dials.
struct Absent;

impl PeerServer for Absent {
    fn admit(&self, _: u64, _: Bytes, _: Origin) -> BoxFuture<'_, Result<(), AdmissionError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn on_shut_out(&self, _by: PeerIdentity, _reason: &str) {}

    fn on_refused(&self, _refused: RefusedPeer) {}

    fn call(&self, _from: PeerIdentity, _request: Bytes) -> BoxFuture<'_, Bytes> {
        let refusal = Response::refused(Refusal::Stopped, "the node is repairing its data");
        Box::pin(std::future::ready(refusal.encode()))
    }

    fn pipe(&self, _from: PeerIdentity, _lane: Lane, _pipe: Pipe) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
}
