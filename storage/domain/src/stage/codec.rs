//! Splits a command into parts, and assembles it again.
//!
//! The content of a stage is one LZ4 block, preceded by its uncompressed length. It consists of frames, each of which is
//! a length and that many bytes. The first frame is the command without its planned changes, and each further one is a
//! change. Lengths have 32 bits, and are little-endian.

use crate::model::command::{self, Command, Envelope};
use crate::model::event::Event;
use crate::model::outcome::{Rejection, reason};
use crate::model::stage::{Part, StageId};
use crate::state::State;
use crate::types::codec::{decode_body, encode_body};
use crate::types::digest::sha256;
use crate::types::time::{LogIndex, Timestamp};

/// Most bytes of a staged command before compression.
pub const CHANGE_BYTES_MAX: usize = 128 << 20;
/// The size of a part that delays other entries by about a millisecond.
pub const PART_BYTES: usize = 128 << 10;

/// A command that exceeds [`CHANGE_BYTES_MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the change requires {} MiB, and the limit is {} MiB; split it into several smaller changes",
    .0.div_ceil(1 << 20),
    CHANGE_BYTES_MAX >> 20
)]
pub struct TooLarge(pub usize);

/// A command in the form in which it is proposed.
#[derive(Debug)]
pub struct Stage {
    /// Its ID.
    pub id: StageId,
    /// Its parts, in order.
    pub parts: Vec<Part>,
}

/// The command that the parts of a stage form.
#[derive(Debug)]
pub struct Staged {
    /// The command.
    pub envelope: Envelope,
    /// The entry of the newest part. It stands in for the entry of the commit until that is known.
    pub index: LogIndex,
    parts: usize,
}

impl Staged {
    /// Whether the stage still has the same parts. They are only added one by one, and only removed together.
    pub fn is_current(&self, state: &State, stage_id: StageId) -> bool {
        let indexes = || state.parts_of(stage_id).map(|(_, part)| part.index);
        (indexes().count(), indexes().max()) == (self.parts, Some(self.index))
    }
}

/// Splits a command that is dated `at`. Its audit records, if any, are left out, because they belong to the commit.
///
/// # Errors
/// [`TooLarge`].
pub fn split(envelope: &Envelope, at: Timestamp, part_bytes: usize) -> Result<Stage, TooLarge> {
    let head = envelope.with_body(without_changes(&envelope.body));
    let mut frames = Vec::new();
    put_frame(&mut frames, &command::codec::encode_at(&head, at));
    for change in envelope.unwrapped().1.planned_changes() {
        put_frame(&mut frames, &encode_body(change));
    }
    if frames.len() > CHANGE_BYTES_MAX {
        return Err(TooLarge(frames.len()));
    }
    let content = lz4_flex::block::compress_prepend_size(&frames);
    let parts = content.chunks(part_bytes).map(|bytes| Part(bytes.to_vec())).collect();
    Ok(Stage { id: id_of(&content), parts })
}

/// Decodes the command of a stage.
///
/// # Errors
/// The reason `stage_lost` if a part is missing, and `malformed_stage` if the parts do not form a command that can be
/// staged.
pub fn assemble(state: &State, stage_id: StageId) -> Result<Staged, Rejection> {
    let (mut content, mut index) = (Vec::new(), LogIndex(0));
    for (_, staged) in state.parts_of(stage_id) {
        content.extend_from_slice(&staged.part.0);
        index = index.max(staged.index);
    }
    if id_of(&content) != stage_id {
        return Err(Rejection::Invalid(reason::stage_lost()));
    }
    let envelope = decode(&content).ok_or_else(|| Rejection::Invalid(reason::malformed_stage()))?;
    Ok(Staged { envelope, index, parts: state.parts_of(stage_id).count() })
}

fn decode(content: &[u8]) -> Option<Envelope> {
    let (length, block) = split_length(content)?;
    let frames =
        lz4_flex::block::decompress(block, Some(length).filter(|n| *n <= CHANGE_BYTES_MAX)?);
    let frames = frames.ok()?;
    let mut rest = &frames[..];
    let mut envelope = command::codec::decode(take_frame(&mut rest)?).ok()?;
    if !envelope.unwrapped().1.can_be_staged() || matches!(envelope.body, Command::WithAudit { .. })
    {
        return None;
    }
    while !rest.is_empty() {
        let change = decode_body("a change", take_frame(&mut rest)?).ok()?;
        changes_mut(&mut envelope.body)?.push(change);
    }
    Some(envelope)
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the other commands have no planned changes")]
fn without_changes(command: &Command) -> Command {
    match command {
        Command::WithAudit { command, .. } => without_changes(command),
        Command::AsMember { incarnation, groups, command } => {
            without_changes(command).with_claims(groups.clone(), *incarnation)
        }
        Command::LoadPolicy { policy, mode, text, text_sha256, based_on, .. } => {
            Command::LoadPolicy {
                policy: policy.clone(),
                mode: *mode,
                text: text.clone(),
                text_sha256: text_sha256.clone(),
                changes: Vec::new(),
                based_on: based_on.clone(),
            }
        }
        Command::ChangeAccount { account, required_privileges, based_on, .. } => {
            Command::ChangeAccount {
                account: account.clone(),
                required_privileges: required_privileges.clone(),
                changes: Vec::new(),
                based_on: based_on.clone(),
            }
        }
        other => other.clone(),
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the other commands have no planned changes")]
fn changes_mut(command: &mut Command) -> Option<&mut Vec<Event>> {
    match command {
        Command::AsMember { command, .. } => changes_mut(command),
        Command::LoadPolicy { changes, .. } | Command::ChangeAccount { changes, .. } => {
            Some(changes)
        }
        _ => None,
    }
}

fn id_of(content: &[u8]) -> StageId {
    let mut id = [0; 16];
    id.copy_from_slice(&sha256(content)[..16]);
    StageId(id)
}

fn put_frame(out: &mut Vec<u8>, frame: &[u8]) {
    out.extend_from_slice(&u32::try_from(frame.len()).unwrap_or(u32::MAX).to_le_bytes());
    out.extend_from_slice(frame);
}

fn take_frame<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = split_length(bytes)?;
    let (frame, rest) = rest.split_at_checked(length)?;
    *bytes = rest;
    Some(frame)
}

fn split_length(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    Some((u32::from_le_bytes(*length) as usize, rest))
}
