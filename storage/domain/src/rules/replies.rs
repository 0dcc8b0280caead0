//! Stores the replies to recent commands, so that a retry changes nothing.

use crate::model::effect::{Effect, Row, RowKey};
use crate::model::records::{RequestId, StoredReply};
use crate::state::State;
use crate::types::time::LogIndex;

/// How many replies are stored for retries.
pub const STORED_REPLIES_MAX: usize = 65_536;

/// The writes that store a reply and delete the oldest ones beyond [`STORED_REPLIES_MAX`].
pub fn store_reply(
    state: &State,
    index: LogIndex,
    request: RequestId,
    reply_bytes: Vec<u8>,
) -> Vec<Effect> {
    let kept_before = STORED_REPLIES_MAX - 1;
    let mut effects: Vec<Effect> = state
        .stored_replies_oldest_first()
        .take(state.stored_reply_count().saturating_sub(kept_before))
        .map(|(index, request)| Effect::Delete(RowKey::StoredReply(request, index)))
        .collect();
    effects.push(Effect::put(Row::StoredReply(request, StoredReply { index, reply: reply_bytes })));
    effects
}
