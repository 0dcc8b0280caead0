//! The marker: a small file next to the databases that detects an old copy of the disk.
//!
//! It contains:
//! - the storage id: random, created with the data directory;
//! - the generation: the number of opens, and random bits that tell this run from one on a copy of the
//!   same disk. It is new at every open and durable before anything else happens;
//! - the number of saved votes, and index and digest of the last durable entry. They are written only
//!   *after* the log database has synced them, so a database without them is older than its marker: see
//!   [`StorageError::OldDisk`].
//!
//! The marker is written after each flush of the log and each vote, and synced every
//! [`ENTRIES_PER_SYNC`] entries and at each open.
//!
//! This detects lost entries and a log directory that was restored alone. If the whole data directory is
//! restored, only other nodes can detect it. So a node sends its [`DiskState`] to each peer it connects
//! to, and the peer saves the latest one in its own log database:
//!
//! ```text
//! saved (storage, generation g, progress p)   received (storage', generation g', progress p')
//!   storage' != storage                     → another disk with this node's id: refuse
//!   g' != g, and not more opens             → an earlier run, or a copy: refuse
//!   g' >  g and p' < p                      → it has lost entries that it had acknowledged: refuse
//!   otherwise                               → accept; save the later of both
//! ```
//!
//! A state is saved only if it comes from the member's own address, so that a copy of its disk cannot displace it. A run
//! that a voter has refused is not counted, because a supervisor's restarts would otherwise overtake any saved count.
//!
//! [`LogProgress`] is ordered by vote term first, because a newer leader may truncate the log. The saved
//! progress is what the node has *acknowledged* to this peer as durable. Of the received progress only
//! the vote term is saved, because its log may still be truncated in that term.

use super::Datadir;
use crate::disk::DiskFile;
use crate::error::StorageError;
use crate::util::encoding::{Reader, hex, put_checksum, verify_checksum};

/// Number of durable entries after which the marker is synced.
pub const ENTRIES_PER_SYNC: u64 = 8192;

const VERSION: u8 = 1;
const MAGIC: &[u8; 4] = b"CVMK";
/// The slots are written alternately, each in its own disk block, so that a torn write damages only one.
const SLOT_OFFSETS: [u64; 2] = [0, 4096];
const SLOT_BYTES: usize = 82;

/// Identifies a data directory: random, created with it, never changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StorageId(pub [u8; 16]);

impl std::fmt::Display for StorageId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&hex(&self.0))
    }
}

/// The position of a node's log. A later state of the same disk never compares lower.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogProgress {
    /// Term of the saved vote.
    pub vote_term: u64,
    /// Term of the last entry.
    pub last_term: u64,
    /// Index of the last entry.
    pub last_index: u64,
}

/// The state of a node's disk, as sent to its peers and saved by them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskState {
    /// Its data directory.
    pub storage: StorageId,
    /// The run of the node on that directory; see [`open_count`].
    pub generation: u64,
    /// If sent: the position at the start of the node. If saved: the latest acknowledged one.
    pub progress: LogProgress,
}

/// The number of opens in a generation; the other bits are random.
pub const fn open_count(generation: u64) -> u64 {
    generation >> 32
}

/// The result of checking a peer's [`DiskState`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskCheck {
    /// The disk is up to date.
    Current,
    /// The disk has lost data that the node had acknowledged. The node must not vote; replace it.
    OldDisk {
        /// The saved state.
        remembered: DiskState,
    },
    /// Two data directories use the same node id. One of them must be removed.
    OtherStorage {
        /// The saved state.
        remembered: DiskState,
    },
}

impl DiskState {
    /// Compares the state that a node sends with the saved one.
    pub fn check(remembered: &Self, shown: &Self) -> DiskCheck {
        let remembered = *remembered;
        if shown.storage != remembered.storage {
            DiskCheck::OtherStorage { remembered }
        } else if shown.generation == remembered.generation {
            // The same run reconnects: it sends its position at start.
            DiskCheck::Current
        } else if open_count(shown.generation) <= open_count(remembered.generation)
            || shown.progress < remembered.progress
        {
            DiskCheck::OldDisk { remembered }
        } else {
            DiskCheck::Current
        }
    }

    // storage (16) | generation (u64) | vote term, last term, last index (u64 each) | crc32c,
    // behind a version byte.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        out.extend_from_slice(&self.storage.0);
        let LogProgress { vote_term, last_term, last_index } = self.progress;
        for number in [self.generation, vote_term, last_term, last_index] {
            out.extend_from_slice(&number.to_be_bytes());
        }
        put_checksum(&mut out);
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, StorageError> {
        const WHAT: &str = "the saved disk state of a peer";
        let mut reader = Reader::new(verify_checksum(bytes, WHAT)?, WHAT);
        reader.version(VERSION)?;
        let storage = StorageId(reader.array()?);
        let generation = reader.u64()?;
        let progress = LogProgress {
            vote_term: reader.u64()?,
            last_term: reader.u64()?,
            last_index: reader.u64()?,
        };
        reader.expect_end()?;
        Ok(Self { storage, generation, progress })
    }
}

/// What is known to be durable in the log database.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct DurableState {
    /// Number of saved votes.
    pub(crate) vote_count: u64,
    /// Index of the last durable entry; 0 if there is none.
    pub(crate) last_index: u64,
    /// Digest of that entry's record.
    pub(crate) last_digest: [u8; 16],
}

/// The open marker file.
pub(crate) struct Marker {
    file: Box<dyn DiskFile>,
    storage: StorageId,
    generation: u64,
    sequence: u64,
    durable: DurableState,
    synced_index: u64,
    datadir: Datadir,
}

impl Marker {
    /// Opens the marker, or creates it for an empty log. Returns what the log must contain. The new
    /// generation is durable on return.
    pub(crate) fn open(
        datadir: &Datadir,
        log_is_empty: bool,
    ) -> Result<(Self, DurableState), StorageError> {
        let path = datadir.marker_path();
        let disk = datadir.disk();
        let opened = disk.open_file(&path)?;
        let mut found: Option<(u64, StorageId, u64, DurableState)> = None;
        let mut decode_error = None;
        if let Some(file) = &opened {
            for offset in SLOT_OFFSETS {
                let mut slot = [0; SLOT_BYTES];
                let read = file.read_at(offset, &mut slot)?;
                match decode(&slot[..read]) {
                    Ok(slot) if found.as_ref().is_none_or(|best| slot.0 > best.0) => {
                        found = Some(slot);
                    }
                    Ok(_) => {}
                    Err(fault) => decode_error = Some(fault),
                }
            }
        }
        if let Some(fault @ StorageError::TooNew { .. }) = decode_error {
            return Err(fault);
        }
        let (sequence, storage, generation, durable) = match found {
            Some(found) => found,
            None if log_is_empty => {
                let mut id = [0; 16];
                disk.fill_random(&mut id)?;
                (0, StorageId(id), 0, DurableState::default())
            }
            None => {
                let detail = format!("{} is missing or unreadable", path.display());
                return Err(StorageError::OldDisk { detail });
            }
        };
        let file = match opened {
            Some(file) => file,
            None => disk.open_or_create_file(&path)?,
        };
        let mut run_id = [0; 4];
        disk.fill_random(&mut run_id)?;
        let generation =
            ((open_count(generation) + 1) << 32) | u64::from(u32::from_be_bytes(run_id));
        let mut marker = Self {
            file,
            storage,
            generation,
            sequence,
            durable,
            synced_index: durable.last_index,
            datadir: datadir.clone(),
        };
        marker.write(durable, true)?;
        disk.sync_dir(datadir.root())?;
        Ok((marker, durable))
    }

    pub(crate) fn storage(&self) -> StorageId {
        self.storage
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    /// Makes the next open repeat the count of this one; durable on return.
    pub(crate) fn uncount_open(&mut self, generation: u64) -> Result<(), StorageError> {
        self.generation = generation - (1 << 32);
        self.write(self.durable, true)
    }

    /// Records the last durable entry; syncs every [`ENTRIES_PER_SYNC`] entries.
    pub(crate) fn record_durable_entry(
        &mut self,
        index: u64,
        digest: [u8; 16],
    ) -> Result<(), StorageError> {
        let durable = DurableState { last_index: index, last_digest: digest, ..self.durable };
        if durable == self.durable {
            return Ok(());
        }
        self.write(durable, index.abs_diff(self.synced_index) >= ENTRIES_PER_SYNC)
    }

    /// Records the end of the log; durable on return.
    pub(crate) fn record_log_end(
        &mut self,
        index: u64,
        digest: [u8; 16],
    ) -> Result<(), StorageError> {
        self.write(DurableState { last_index: index, last_digest: digest, ..self.durable }, true)
    }

    /// Records the number of saved votes. Not synced: elections wait for this, and the vote itself is durable.
    pub(crate) fn record_vote_count(&mut self, votes: u64) -> Result<(), StorageError> {
        self.write(DurableState { vote_count: votes, ..self.durable }, false)
    }

    /// Index of the last entry recorded as durable.
    pub(crate) fn last_index(&self) -> u64 {
        self.durable.last_index
    }

    fn write(&mut self, durable: DurableState, sync: bool) -> Result<(), StorageError> {
        self.datadir.fail_points().hit("marker.write.before")?;
        self.sequence += 1;
        let slot = encode(self.sequence, self.storage, self.generation, &durable);
        let offset = SLOT_OFFSETS[usize::from(self.sequence.is_multiple_of(2))];
        self.file.write_at(offset, &slot)?;
        if sync {
            self.file.sync()?;
            self.synced_index = durable.last_index;
        }
        self.durable = durable;
        self.datadir.fail_points().hit("marker.write.after")
    }
}

// magic (4) | version (1) | sequence (u64) | storage id (16) | generation (u64) | votes (u64)
// | last index (u64) | last digest (16) | spare (9, zero) | crc32c (4)
fn encode(sequence: u64, storage: StorageId, generation: u64, durable: &DurableState) -> Vec<u8> {
    let mut out = Vec::with_capacity(SLOT_BYTES);
    out.extend_from_slice(MAGIC);
    out.push(VERSION);
    out.extend_from_slice(&sequence.to_be_bytes());
    out.extend_from_slice(&storage.0);
    out.extend_from_slice(&generation.to_be_bytes());
    out.extend_from_slice(&durable.vote_count.to_be_bytes());
    out.extend_from_slice(&durable.last_index.to_be_bytes());
    out.extend_from_slice(&durable.last_digest);
    out.extend_from_slice(&[0; 9]);
    put_checksum(&mut out);
    out
}

fn decode(slot: &[u8]) -> Result<(u64, StorageId, u64, DurableState), StorageError> {
    const WHAT: &str = "the marker";
    let mut reader = Reader::new(verify_checksum(slot, WHAT)?, WHAT);
    if reader.take(4)? != MAGIC {
        return Err(StorageError::corrupt(WHAT, "it does not start with the magic bytes"));
    }
    reader.version(VERSION)?;
    let sequence = reader.u64()?;
    let storage = StorageId(reader.array()?);
    let generation = reader.u64()?;
    let durable = DurableState {
        vote_count: reader.u64()?,
        last_index: reader.u64()?,
        last_digest: reader.array()?,
    };
    Ok((sequence, storage, generation, durable))
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORAGE: StorageId = StorageId([7; 16]);

    fn standing(generation: u64, vote_term: u64, last_term: u64, last_index: u64) -> DiskState {
        let progress = LogProgress { vote_term, last_term, last_index };
        DiskState { storage: STORAGE, generation: generation << 32, progress }
    }

    #[test]
    fn marker_slot_encoding_is_stable() {
        let durable = DurableState { vote_count: 3, last_index: 258, last_digest: [0xab; 16] };
        let slot = encode(5, STORAGE, 2, &durable);
        assert_eq!(
            hex(&slot),
            "43564d4b01000000000000000507070707070707070707070707070707000000000000000200000000000\
             000030000000000000102abababababababababababababababab000000000000000000df5e336d"
        );
        assert_eq!(slot.len(), SLOT_BYTES);
        assert_eq!(decode(&slot).unwrap(), (5, STORAGE, 2, durable));
    }

    #[test]
    fn restored_old_disk_is_detected() {
        let remembered = standing(4, 2, 2, 1000);
        let old = DiskCheck::OldDisk { remembered };
        // The same run reconnects: its position at start is lower.
        assert_eq!(DiskState::check(&remembered, &standing(4, 1, 1, 10)), DiskCheck::Current);
        // A restart that kept everything, and one that lost entries, and one that lost a vote.
        assert_eq!(DiskState::check(&remembered, &standing(5, 2, 2, 1000)), DiskCheck::Current);
        assert_eq!(DiskState::check(&remembered, &standing(5, 2, 2, 999)), old);
        assert_eq!(DiskState::check(&remembered, &standing(5, 1, 2, 1000)), old);
        // Truncated by a newer leader: the vote is newer too.
        assert_eq!(DiskState::check(&remembered, &standing(5, 3, 2, 990)), DiskCheck::Current);
        // An earlier run, and one on a copy of the same disk.
        assert_eq!(DiskState::check(&remembered, &standing(3, 9, 9, 9000)), old);
        let mut twin = standing(4, 9, 9, 9000);
        twin.generation += 1;
        assert_eq!(DiskState::check(&remembered, &twin), old);
        let other = DiskState { storage: StorageId([8; 16]), ..remembered };
        assert_eq!(DiskState::check(&remembered, &other), DiskCheck::OtherStorage { remembered });
        assert_eq!(DiskState::decode(&remembered.encode()).unwrap(), remembered);
    }
}
