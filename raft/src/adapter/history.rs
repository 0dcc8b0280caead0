//! What a node knows about the committed entries, to compare it with what another node has committed.
//!
//! Raft never lets two nodes commit different entries at one index, provided that no disk forgets. If a voter on an old
//! copy of its disk forms a majority with voters that lag, the log forks. Along one log, terms never fall as indexes rise,
//! so two positions can prove a fork. [`crate::tasks::election_floor`] makes it unlikely that both
//! branches use the same term. If they do, only the comparison of state digests may reveal the fork.

use conclave_storage::{LogMetadata, LogStore, StateStore, StorageError};
use serde::{Deserialize, Serialize};

use super::convert;
use super::replay::{engine_id, known_committed};
use crate::timeline::codec;
use crate::timeline::lineage::Position;
use crate::transport::service::SERVICE_HISTORY;
use crate::wire::latest::Request;

/// Older terms are forgotten.
const PURGED_TERMS_MAX: usize = 4096;

/// What another node has committed.
#[derive(Serialize, Deserialize)]
pub(crate) struct History {
    /// The last known entry up to the caller's index, and the last applied one.
    pub(crate) committed: Vec<Position>,
    /// The term of the last applied entry, if the node has a majority.
    pub(crate) majority_term: Option<u64>,
}

impl History {
    /// The request of a node whose last committed entry is `own`.
    pub(crate) fn request(own: Position) -> Request {
        Request::Service { kind: SERVICE_HISTORY, body: codec::encode(&own.index).into() }
    }
}

/// Whether no log can contain both positions.
pub(crate) fn contradicts(one: Position, other: Position) -> bool {
    let (earlier, later) = (one.min(other), one.max(other));
    earlier.term < later.term && earlier.index >= later.index
}

/// Those positions of another log that are worth comparing with a log that is committed up to `own`.
pub(crate) fn comparable(
    own: Position,
    mut others: Vec<Position>,
    first_index: u64,
) -> Vec<Position> {
    // A promotion replaces committed entries on purpose.
    others.retain(|other| other.index.min(own.index) >= first_index);
    // If two logs share an entry, they share all earlier ones.
    others.sort_unstable_by(|one, other| other.cmp(one));
    others.dedup_by_key(|one| (one.term, one.index <= own.index));
    others
}

/// Whether one of the positions contradicts the entries from `first_index` to the committed entry `own`. Blocks on the disk.
pub(crate) fn contradicts_log(
    log: &LogStore,
    own: Position,
    others: &[Position],
    first_index: u64,
) -> Result<bool, StorageError> {
    for other in others {
        let mut known = committed_up_to(log, own, other.index)?.into_iter().chain([own]);
        if known.any(|one| one.index >= first_index && contradicts(one, *other)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The last entry that the log alone shows to be committed.
pub(crate) fn committed(log: &LogStore) -> Result<Position, StorageError> {
    let purged = log.last_purged().map(|(_, id)| engine_id(&id)).transpose()?;
    Ok(Position::of(known_committed(log)?.max(purged)))
}

/// The last applied entry, which is committed.
pub(crate) fn applied(state: &StateStore) -> Position {
    Position::of(state.applied().and_then(|mark| convert::decode_log_id(&mark.log_id).ok()))
}

/// The last entry up to `index` that is known to be committed. Blocks on the disk.
pub(crate) fn committed_up_to(
    log: &LogStore,
    applied: Position,
    index: u64,
) -> Result<Option<Position>, StorageError> {
    if index >= applied.index {
        return Ok(Some(applied));
    }
    // Just after a snapshot was installed, the log may still have entries that were never committed.
    if entry(log, applied.index)? == Some(applied)
        && let Some(found) = entry(log, index)?
    {
        return Ok(Some(found));
    }
    let terms: Vec<Position> = codec::load(log, LogMetadata::PurgedTerms)?;
    Ok(terms.into_iter().rfind(|first| first.index <= index))
}

/// Saves the first known entry of each term up to the committed entry `last`, before these entries are purged.
pub(super) fn record_purged_terms(log: &LogStore, last: Position) -> Result<(), StorageError> {
    let mut terms: Vec<Position> = codec::load(log, LogMetadata::PurgedTerms)?;
    let known = terms.last().map(|first| first.term);
    if known >= Some(last.term) {
        return Ok(());
    }
    let found =
        if entry(log, last.index)? == Some(last) { first_entries(log, last)? } else { vec![last] };
    terms.extend(found.into_iter().filter(|first| Some(first.term) > known));
    let kept = &terms[terms.len().saturating_sub(PURGED_TERMS_MAX)..];
    log.save_metadata(LogMetadata::PurgedTerms, &codec::encode(&kept))
}

/// The first entry of each term in the log, up to `last`.
fn first_entries(log: &LogStore, last: Position) -> Result<Vec<Position>, StorageError> {
    let mut found = Vec::new();
    let mut from = log.last_purged().map_or(1, |(index, _)| index + 1);
    while from <= last.index
        && let Some(first) = entry(log, from)?
    {
        found.push(first);
        let mut end = last.index + 1;
        while from < end {
            let middle = from.midpoint(end);
            if entry(log, middle)?.is_some_and(|one| one.term == first.term) {
                from = middle + 1;
            } else {
                end = middle;
            }
        }
    }
    Ok(found)
}

fn entry(log: &LogStore, index: u64) -> Result<Option<Position>, StorageError> {
    let record = log.read(index..index.saturating_add(1), 0)?.pop();
    record.map(|record| Ok(Position::of(Some(engine_id(&record.log_id)?)))).transpose()
}

/// Whether this node has found that the majority lacks entries that it has committed.
pub(crate) fn has_conflict(log: &LogStore) -> Result<bool, StorageError> {
    codec::load(log, LogMetadata::Conflict)
}

pub(crate) fn set_conflict(log: &LogStore, has_conflict: bool) -> Result<(), StorageError> {
    log.save_metadata(LogMetadata::Conflict, &codec::encode(&has_conflict))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use conclave_storage::{Datadir, FailPoints, LogRecord};

    use super::*;

    const fn at(term: u64, index: u64) -> Position {
        Position { term, index }
    }

    #[test]
    fn positions_contradict_if_the_later_term_is_not_at_a_later_index() {
        for (other, expected) in [
            (at(3, 9), false),
            (at(3, 11), false),
            (at(4, 11), false),
            (at(2, 9), false),
            (at(4, 10), true),
            (at(4, 9), true),
            (at(2, 10), true),
            (at(2, 11), true),
        ] {
            assert_eq!(contradicts(at(3, 10), other), expected, "{other:?}");
            assert_eq!(contradicts(other, at(3, 10)), expected, "{other:?}");
        }
    }

    #[test]
    fn only_terms_of_committed_entries_are_recorded() {
        let folder = tempfile::tempdir().unwrap();
        let datadir = Datadir::open(folder.path(), FailPoints::default()).unwrap();
        let (log, _) = LogStore::open(&datadir).unwrap();
        let records: Vec<_> = (1..)
            .zip([1, 1, 1, 2, 4, 4, 4, 4, 5, 6])
            .map(|(index, term)| {
                let id = convert::engine_log_id(at(term, index).log_id());
                LogRecord {
                    index,
                    log_id: convert::encode_log_id(&id).into(),
                    payload: Bytes::new(),
                }
            })
            .collect();
        log.append(&records).unwrap();
        let recorded = |last| {
            record_purged_terms(&log, last).unwrap();
            codec::load::<Vec<Position>>(&log, LogMetadata::PurgedTerms).unwrap()
        };
        assert_eq!(recorded(at(1, 2)), [at(1, 1)]);
        assert_eq!(recorded(at(4, 7)), [at(1, 1), at(2, 4), at(4, 5)]);
        assert_eq!(committed_up_to(&log, at(4, 8), 6).unwrap(), Some(at(4, 6)));
        // A snapshot replaces the entries of terms 5 and 6.
        assert_eq!(recorded(at(7, 20)), [at(1, 1), at(2, 4), at(4, 5), at(7, 20)]);
        assert_eq!(committed_up_to(&log, at(7, 20), 10).unwrap(), Some(at(4, 5)));
    }
}
