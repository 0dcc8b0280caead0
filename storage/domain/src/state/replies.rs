//! The replies that are kept for retries.
//!
//! Request ids are random, so a tree sorted by them would copy another path for every write. The tree is
//! sorted by log index instead, which changes only at its ends, and a hash index finds a request in it.

use std::cell::LazyCell;

use crate::model::records::{RequestId, StoredReply};
use crate::types::persistent::{HashIndex, Map};
use crate::types::time::LogIndex;

#[derive(Debug, Default, Clone)]
pub(super) struct StoredReplies {
    oldest_first: Map<(LogIndex, RequestId), StoredReply>,
    /// May still have the log indexes of removed replies.
    by_request: HashIndex<LogIndex>,
}

impl StoredReplies {
    pub(super) fn len(&self) -> usize {
        self.oldest_first.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (RequestId, &StoredReply)> {
        self.oldest_first.iter().map(|((_, request), reply)| (*request, reply))
    }

    pub(super) fn get(&self, request: &RequestId) -> Option<&StoredReply> {
        let mut candidates = self.by_request.candidates(self.by_request.hash(request));
        candidates.find_map(|index| self.oldest_first.get(&(index, *request)))
    }

    pub(super) fn insert(&mut self, request: RequestId, reply: StoredReply) {
        if let Some(earlier) = self.get(&request) {
            self.remove(request, earlier.index);
        }
        let index = reply.index;
        self.oldest_first.insert((index, request), reply);
        let oldest = LazyCell::new(|| {
            self.oldest_first.iter().next().map_or(index, |((oldest, _), _)| *oldest)
        });
        self.by_request
            .insert_and_prune(self.by_request.hash(&request), index, |one| one < *oldest);
    }

    pub(super) fn remove(&mut self, request: RequestId, index: LogIndex) {
        self.oldest_first.remove(&(index, request));
    }
}
