//! Backups: one encrypted and authenticated file with a snapshot of the state and the cluster's root
//! key. It is opened with the master key of the node that made it, or with its own [`BackupKeys`].
//!
//! ```text
//! file     = header | chunk | chunk | … | last chunk            chunks: see seal/stream.rs
//! header   = "CVBK" | version | length (u32) | body | crc32c    plaintext, authenticated by every chunk
//! body     = cluster (16) | made at (i64, ms) | node name | key of the chunks, sealed by the master key
//!            | since version 2: where that node gets its master key from (not secret)
//! chunks   = length (u32) | contents | each file of the snapshot, in the manifest's order | each audit segment
//! contents = version | node id (u64) | program | root key, sealed by the master key | manifest
//!            | in version 2, which only backups with segments have: their count, bytes and missing records (u64 each)
//! ```
//! Integers are big-endian; texts and bytes are prefixed with their length (u32).

mod source;

use std::io::{self, Read};

use aws_lc_rs::digest::{Context, SHA256};
use conclave_domain::types::time::Timestamp;

pub use self::source::{BackupSource, SegmentSummary};
use crate::audit::SealedSegment;
use crate::audit::files::SegmentFiles;
use crate::error::StorageError;
use crate::seal::{CHUNK_BYTES, ChunkCipher, MasterKey, OpenedChunk, RootKey, Secret, TAG_BYTES};
use crate::snapshot::{MANIFEST_BYTES_MAX, Manifest};
use crate::state::StateStore;
use crate::util::encoding::{Reader, put_bytes, put_checksum, verify_checksum};

const MAGIC: &[u8; 4] = b"CVBK";
const VERSION: u8 = 2;
/// Version 1 did not record where the master key comes from.
const VERSION_1: u8 = 1;
const CONTENTS_VERSION: u8 = 2;
const CONTENTS_WITHOUT_SEGMENTS: u8 = 1;
/// Maximum length of the header's body.
const HEADER_BODY_BYTES_MAX: usize = 4096;
/// Maximum length of the contents: the manifest and a little more.
const CONTENTS_BYTES_MAX: usize = MANIFEST_BYTES_MAX + 4096;
const KEY_BYTES: usize = 32;
/// Label under which the master key seals the key of the chunks.
const CHUNK_KEY_LABEL: &str = "backup key";

/// Why a backup cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// It does not start with the magic bytes.
    #[error("not a backup file")]
    NotABackup,
    /// It was written by a newer version.
    #[error(
        "the backup has format {found}, but this binary supports only formats up to {known}: use a \
     newer version of conclave"
    )]
    TooNew {
        /// Its version.
        found: u8,
        /// The newest version known here.
        known: u8,
    },
    /// It is damaged or was changed.
    #[error("the backup is damaged: {0}. Use another copy of it, or another backup")]
    Damaged(String),
    /// The file is as it was written, but the data in it cannot be read.
    #[error(
        "the backup contains damaged data: {0}. Use an earlier backup, or one that another member \
         created"
    )]
    DamagedContents(String),
    /// Another master key sealed it.
    #[error(
        "the backup was created on node {node} with master key {sealed_by}, but the given \
         master key is {given_key}: use the master key that {node} had at that time. A scheduled backup \
         needs the backup key of that time instead: pass --backup-key-file or --share, or use its original \
         file name on a member"
    )]
    WrongMasterKey {
        /// The node that made it.
        node: String,
        /// That node's master key.
        sealed_by: String,
        /// The one given.
        given_key: String,
    },
    /// The system could not read it.
    #[error("cannot read the backup")]
    Io(#[from] io::Error),
    /// An error of the local storage.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl BackupError {
    /// Converts an error from reading the unpacked data, which would advise rebuilding the node.
    pub fn in_contents(error: StorageError) -> Self {
        if let StorageError::Corrupt { what, detail } = &error {
            Self::DamagedContents(format!("{what}: {detail}"))
        } else if let StorageError::DecryptionFailed { what } = &error {
            Self::DamagedContents(format!("cannot decrypt {what}"))
        } else {
            Self::Storage(error)
        }
    }
}

/// The plaintext header of a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupHeader {
    /// The cluster it was made of.
    pub cluster: [u8; 16],
    /// When it was begun, by the clock of the node that made it.
    pub made_at: Timestamp,
    /// That node's name.
    pub node: String,
    /// The key of the chunks, sealed by that node's master key.
    pub sealed_key: Vec<u8>,
    /// Where that node gets its master key from, as encoded by the node; `None` in version 1.
    pub master_key_source: Option<String>,
}

impl BackupHeader {
    /// Its bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut body = self.cluster.to_vec();
        body.extend_from_slice(&self.made_at.0.to_be_bytes());
        put_bytes(&mut body, self.node.as_bytes());
        put_bytes(&mut body, &self.sealed_key);
        let mut out = MAGIC.to_vec();
        if let Some(sealing) = &self.master_key_source {
            put_bytes(&mut body, sealing.as_bytes());
            out.push(VERSION);
        } else {
            out.push(VERSION_1);
        }
        put_bytes(&mut out, &body);
        put_checksum(&mut out);
        out
    }

    /// Reads the header at the start of a file.
    ///
    /// # Errors
    /// [`BackupError::NotABackup`], [`BackupError::TooNew`], [`BackupError::Damaged`],
    /// [`BackupError::Io`].
    pub fn read(input: &mut impl Read) -> Result<Self, BackupError> {
        const WHAT: &str = "its header";
        let mut bytes = vec![0; 9];
        let read = read_full(input, &mut bytes)?;
        if !bytes[..read].starts_with(MAGIC) {
            return Err(BackupError::NotABackup);
        }
        match bytes[4] {
            _ if read < bytes.len() => return Err(truncated()),
            VERSION_1 | VERSION => {}
            0 => return Err(BackupError::NotABackup),
            found => return Err(BackupError::TooNew { found, known: VERSION }),
        }
        let len = u32::from_be_bytes([bytes[5], bytes[6], bytes[7], bytes[8]]) as usize;
        if len > HEADER_BODY_BYTES_MAX {
            return Err(damaged("its header is too long"));
        }
        let start = bytes.len();
        bytes.resize(start + len + 4, 0);
        if read_full(input, &mut bytes[start..])? < len + 4 {
            return Err(truncated());
        }
        let parse = || {
            let whole = verify_checksum(&bytes, WHAT)?;
            let mut body = Reader::new(&whole[start..], WHAT);
            let cluster = body.array()?;
            let made_at = Timestamp(i64::from_be_bytes(body.array()?));
            let node = text(body.bytes()?)?;
            let sealed_key = body.bytes()?.to_vec();
            let sealing = if bytes[4] == VERSION_1 { None } else { Some(text(body.bytes()?)?) };
            body.expect_end()?;
            Ok::<_, StorageError>(Self {
                cluster,
                made_at,
                node,
                sealed_key,
                master_key_source: sealing,
            })
        };
        parse().map_err(|_fault| damaged("its header was modified"))
    }
}

/// The encrypted metadata of a backup.
pub struct BackupContents {
    /// Id of the node that made it.
    pub node_id: u64,
    /// Version of the program that made it.
    pub program_version: String,
    /// The cluster's root key.
    pub root_key: RootKey,
    /// The snapshot in it.
    pub manifest: Manifest,
    /// The audit segments that follow it.
    pub segments: SegmentSummary,
}

/// Metadata for a new backup.
pub struct BackupOrigin {
    /// The cluster.
    pub cluster: [u8; 16],
    /// The time.
    pub made_at: Timestamp,
    /// The node's name.
    pub node: String,
    /// Its id.
    pub node_id: u64,
    /// The version of the program.
    pub program_version: String,
    /// Where the node gets its master key from; without it the backup has version 1.
    pub master_key_source: Option<String>,
}

/// What the master key protects in one backup. Unlike the master key, it opens no other backup.
pub struct BackupKeys {
    chunks: Secret,
    root: RootKey,
}

impl BackupKeys {
    /// The keys of a new backup.
    ///
    /// # Errors
    /// [`StorageError::Key`].
    pub fn generate(root: &RootKey) -> Result<Self, StorageError> {
        Ok(Self {
            chunks: Secret::random(KEY_BYTES)?,
            root: RootKey::from_secret(&root.to_secret())?,
        })
    }

    /// Both keys, to encrypt them with another key.
    pub fn to_secret(&self) -> Secret {
        Secret::new([self.chunks.expose_secret(), self.root.to_secret().expose_secret()].concat())
    }

    /// `None` unless the bytes are from [`Self::to_secret`].
    pub fn from_secret(secret: &Secret) -> Option<Self> {
        let (chunks, root) = secret.expose_secret().split_at_checked(KEY_BYTES)?;
        let root = RootKey::from_secret(&Secret::new(root.to_vec())).ok()?;
        Some(Self { chunks: Secret::new(chunks.to_vec()), root })
    }
}

/// Writes a backup of a snapshot, block by block.
pub struct BackupWriter {
    header: Option<Vec<u8>>,
    key: ChunkCipher,
    /// The contents, and after the snapshot's files the current segment.
    buffer: Vec<u8>,
    buffer_read: usize,
    source: BackupSource,
    position: (usize, u64),
    /// Of the current file, up to the position.
    hash: Context,
    /// Bytes not yet sealed.
    bytes_left: u64,
    bytes: u64,
}

impl BackupWriter {
    /// Starts a backup.
    ///
    /// # Errors
    /// [`StorageError::Key`].
    pub fn new(
        origin: BackupOrigin,
        source: BackupSource,
        keys: &BackupKeys,
        master: &MasterKey,
    ) -> Result<Self, StorageError> {
        let BackupKeys { chunks: key, root: root_key } = keys;
        let header = BackupHeader {
            cluster: origin.cluster,
            made_at: origin.made_at,
            node: origin.node,
            sealed_key: master.seal(CHUNK_KEY_LABEL, key)?,
            master_key_source: origin.master_key_source,
        };
        let header = header.encode();
        let (snapshot, segments) = (&source.snapshot, source.segments());
        let SegmentSummary { count, bytes: segment_bytes, missing_records } = segments;
        let has_segments = segments != SegmentSummary::default();
        let mut contents =
            vec![if has_segments { CONTENTS_VERSION } else { CONTENTS_WITHOUT_SEGMENTS }];
        contents.extend_from_slice(&origin.node_id.to_be_bytes());
        put_bytes(&mut contents, origin.program_version.as_bytes());
        put_bytes(&mut contents, &root_key.wrap(master)?);
        put_bytes(&mut contents, &snapshot.manifest().encode());
        if has_segments {
            contents.extend([count, segment_bytes, missing_records].map(u64::to_be_bytes).concat());
        }
        let mut preamble = Vec::with_capacity(contents.len() + 4);
        put_bytes(&mut preamble, &contents);
        let left = preamble.len() as u64 + snapshot.manifest().total_bytes() + segment_bytes;
        let chunks = left.div_ceil(CHUNK_BYTES as u64);
        Ok(Self {
            bytes: header.len() as u64 + left + chunks * TAG_BYTES as u64,
            key: ChunkCipher::new(key, header.clone())?,
            header: Some(header),
            buffer: preamble,
            buffer_read: 0,
            source,
            position: (0, 0),
            hash: Context::new(&SHA256),
            bytes_left: left,
        })
    }

    /// Total size of the backup in bytes.
    pub fn total_bytes(&self) -> u64 {
        self.bytes
    }

    /// The next block; `None` at the end. Reads from the disk.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`] if the snapshot is damaged, so that the backup is never completed;
    /// [`StorageError::Io`].
    pub fn next_block(&mut self) -> Result<Option<Vec<u8>>, StorageError> {
        if let Some(header) = self.header.take() {
            self.source.snapshot.verify_if_inherited()?;
            return Ok(Some(header));
        }
        if self.bytes_left == 0 {
            return Ok(None);
        }
        let mut chunk = Vec::with_capacity(CHUNK_BYTES + TAG_BYTES);
        let room = usize::try_from(self.bytes_left).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
        while chunk.len() < room {
            let ((file, offset), rest) = (self.position, &self.buffer[self.buffer_read..]);
            if !rest.is_empty() {
                let taken = rest.len().min(room - chunk.len());
                chunk.extend_from_slice(&rest[..taken]);
                self.buffer_read += taken;
                continue;
            }
            if file == self.source.snapshot.manifest().files.len() {
                (self.buffer, self.buffer_read) = (self.source.next_segment()?, 0);
                continue;
            }
            let piece = self.source.snapshot.read_chunk(file, offset, room - chunk.len())?;
            let listed = &self.source.snapshot.manifest().files[file];
            self.hash.update(&piece);
            self.position.1 += piece.len() as u64;
            if self.position.1 == listed.len {
                let hash = std::mem::replace(&mut self.hash, Context::new(&SHA256));
                self.source.snapshot.check_hash(listed, hash)?;
                self.position = (file + 1, 0);
            }
            chunk.extend_from_slice(&piece);
        }
        self.bytes_left -= room as u64;
        self.key.seal(&mut chunk, self.bytes_left == 0)?;
        Ok(Some(chunk))
    }
}

/// Reads a backup from its first byte to its last.
pub struct BackupReader<R> {
    header: BackupHeader,
    contents: BackupContents,
    chunks: ChunkReader<R>,
}

impl<R: Read> BackupReader<R> {
    /// Opens a backup and reads its metadata.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn open(mut input: R, master: &MasterKey) -> Result<Self, BackupError> {
        let header = BackupHeader::read(&mut input)?;
        let sealed_by = MasterKey::id_of(&header.sealed_key)
            .ok_or_else(|| damaged("its header contains no key"))?;
        if sealed_by != master.id() {
            let (node, given_key) = (header.node, master.id());
            return Err(BackupError::WrongMasterKey { node, sealed_by, given_key });
        }
        let key = master.open(CHUNK_KEY_LABEL, &header.sealed_key);
        let key = key.map_err(|_fault| damaged("the key in its header cannot be decrypted"))?;
        Self::decrypt(header, input, &key, |wrapped| RootKey::unwrap(wrapped, master))
    }

    /// As [`Self::open`], without the master key. `input` continues after `header`.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn open_with_keys(
        header: BackupHeader,
        input: R,
        keys: BackupKeys,
    ) -> Result<Self, BackupError> {
        Self::decrypt(header, input, &keys.chunks, |_| Ok(keys.root))
    }

    fn decrypt(
        header: BackupHeader,
        input: R,
        key: &Secret,
        root_key: impl FnOnce(&[u8]) -> Result<RootKey, StorageError>,
    ) -> Result<Self, BackupError> {
        let mut chunks = ChunkReader::new(input, key, header.encode())?;
        let mut len = [0; 4];
        chunks.read_exact(&mut len)?;
        let len = u32::from_be_bytes(len) as usize;
        if len > CONTENTS_BYTES_MAX {
            return Err(damaged("its contents are too long"));
        }
        let mut contents = vec![0; len];
        chunks.read_exact(&mut contents)?;
        let contents = parse_contents(&contents, root_key)?;
        Ok(Self { header, contents, chunks })
    }

    /// The header, which has been authenticated.
    pub fn header(&self) -> &BackupHeader {
        &self.header
    }

    /// The encrypted metadata.
    pub fn contents(&self) -> &BackupContents {
        &self.contents
    }

    /// Reads the snapshot's files. `take` gets the number of the file in the
    /// manifest, the offset in it, and the bytes.
    ///
    /// # Errors
    /// [`BackupError`], and the errors of `take`.
    pub fn read_files(
        &mut self,
        mut take: impl FnMut(usize, u64, &[u8]) -> Result<(), StorageError>,
    ) -> Result<(), BackupError> {
        for (number, file) in self.contents.manifest.files.iter().enumerate() {
            let mut offset = 0;
            while offset < file.len {
                let left = usize::try_from(file.len - offset).unwrap_or(usize::MAX);
                let piece = self.chunks.read_some(left)?;
                if piece.is_empty() {
                    return Err(damaged("it ends before the end of the snapshot"));
                }
                take(number, offset, piece)?;
                offset += piece.len() as u64;
            }
        }
        Ok(())
    }

    /// Reads the audit segments, which follow the snapshot's files, to the end of the backup.
    fn read_segments(
        &mut self,
        mut take: impl FnMut(&SealedSegment, &[u8]) -> Result<(), StorageError>,
    ) -> Result<(), BackupError> {
        let (mut header, mut file) = ([0; source::HEADER_BYTES], Vec::new());
        for _ in 0..self.contents.segments.count {
            self.chunks.read_exact(&mut header)?;
            let (segment, len) = source::parse_header(&header).map_err(BackupError::in_contents)?;
            file.resize(len, 0);
            self.chunks.read_exact(&mut file)?;
            take(&segment, &file)?;
        }
        if self.chunks.read_some(1)?.is_empty() {
            Ok(())
        } else {
            Err(damaged("there is extra data after the snapshot"))
        }
    }

    /// Reads the rest of the backup and compares each file with the manifest; returns the size of the
    /// backup. `read` is called with the number of bytes read, for progress reports. This proves only that
    /// the backup equals its snapshot; [`Self::install`] also reads the data.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn verify(&mut self, mut read: impl FnMut(usize)) -> Result<u64, BackupError> {
        let files = self.contents.manifest.files.clone();
        let mut sums: Vec<Context> = files.iter().map(|_| Context::new(&SHA256)).collect();
        self.read_files(|file, _, bytes| {
            sums[file].update(bytes);
            read(bytes.len());
            Ok(())
        })?;
        self.read_segments(|_, file| {
            read(file.len());
            Ok(())
        })?;
        for (file, sum) in files.iter().zip(sums) {
            if sum.finish().as_ref() != file.sha256 {
                return Err(damaged(format!("the SHA-256 of file {} does not match", file.name)));
            }
        }
        Ok(self.chunks.bytes)
    }

    /// Reads the rest of the backup into an empty state. On return the snapshot is verified, installed
    /// and durable. Returns the size of the backup.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn install(
        &mut self,
        state: &StateStore,
        mut read: impl FnMut(usize),
    ) -> Result<u64, BackupError> {
        let mut import = state.import_snapshot(&self.contents.manifest.encode())?;
        self.read_files(|file, offset, bytes| {
            read(bytes.len());
            import.write_chunk(file, offset, bytes)
        })?;
        let files = SegmentFiles::new(state.datadir());
        self.read_segments(|segment, file| {
            read(file.len());
            files.write(segment, file)
        })?;
        let installed = import.finish().and_then(|snapshot| state.install_snapshot(&snapshot));
        installed.map_err(BackupError::in_contents)?;
        Ok(self.chunks.bytes)
    }
}

/// Reads and decrypts the chunks of a backup in order.
struct ChunkReader<R> {
    input: R,
    key: ChunkCipher,
    /// The next sealed chunk; empty at the end.
    sealed: Vec<u8>,
    /// The decrypted chunk, consumed up to `taken`.
    plain: Vec<u8>,
    plain_read: usize,
    /// Bytes of the file read so far, including the header.
    bytes: u64,
}

impl<R: Read> ChunkReader<R> {
    fn new(input: R, key: &Secret, header: Vec<u8>) -> Result<Self, BackupError> {
        let bytes = header.len() as u64;
        let key = ChunkCipher::new(key, header)?;
        let mut chunks =
            Self { input, key, sealed: Vec::new(), plain: Vec::new(), plain_read: 0, bytes };
        chunks.sealed = chunks.read_sealed()?;
        Ok(chunks)
    }

    fn read_sealed(&mut self) -> Result<Vec<u8>, BackupError> {
        let mut sealed = vec![0; CHUNK_BYTES + TAG_BYTES];
        let read = read_full(&mut self.input, &mut sealed)?;
        sealed.truncate(read);
        self.bytes += read as u64;
        Ok(sealed)
    }

    /// The next bytes, at most `most`; empty at the end.
    fn read_some(&mut self, most: usize) -> Result<&[u8], BackupError> {
        if self.plain_read == self.plain.len() {
            self.open_next()?;
        }
        let start = self.plain_read;
        self.plain_read += (self.plain.len() - start).min(most);
        Ok(&self.plain[start..self.plain_read])
    }

    fn read_exact(&mut self, out: &mut [u8]) -> Result<(), BackupError> {
        let mut at = 0;
        while at < out.len() {
            let piece = self.read_some(out.len() - at)?;
            if piece.is_empty() {
                return Err(truncated());
            }
            out[at..at + piece.len()].copy_from_slice(piece);
            at += piece.len();
        }
        Ok(())
    }

    fn open_next(&mut self) -> Result<(), BackupError> {
        self.plain.clear();
        self.plain_read = 0;
        let number = self.key.next_number();
        if self.sealed.is_empty() {
            // Without any chunk nothing authenticates the end of the file.
            return if number == 0 { Err(truncated()) } else { Ok(()) };
        }
        // Read ahead to know whether this chunk is the last.
        let following = self.read_sealed()?;
        let is_last = following.is_empty();
        match self.key.open(&self.sealed, is_last, &mut self.plain)? {
            OpenedChunk::Valid if self.plain.is_empty() => Err(damaged("its last chunk is empty")),
            OpenedChunk::Valid => {
                self.sealed = following;
                Ok(())
            }
            OpenedChunk::WrongEnd if is_last => Err(truncated()),
            OpenedChunk::WrongEnd => Err(damaged("it has unexpected trailing data")),
            OpenedChunk::Invalid => {
                Err(damaged(format!("chunk {number} was changed, truncated or moved")))
            }
        }
    }
}

fn parse_contents(
    bytes: &[u8],
    root_key: impl FnOnce(&[u8]) -> Result<RootKey, StorageError>,
) -> Result<BackupContents, BackupError> {
    const WHAT: &str = "a backup's contents";
    let mut reader = Reader::new(bytes, WHAT);
    let version = reader.version(CONTENTS_VERSION)?;
    let node_id = reader.u64()?;
    let program = text(reader.bytes()?)?;
    let root_key = root_key(reader.bytes()?)?;
    let manifest = Manifest::decode(reader.bytes()?)?;
    let segments = if version == CONTENTS_WITHOUT_SEGMENTS {
        SegmentSummary::default()
    } else {
        SegmentSummary {
            count: reader.u64()?,
            bytes: reader.u64()?,
            missing_records: reader.u64()?,
        }
    };
    reader.expect_end()?;
    Ok(BackupContents { node_id, program_version: program, root_key, manifest, segments })
}

fn text(bytes: &[u8]) -> Result<String, StorageError> {
    String::from_utf8(bytes.to_vec())
        .map_err(|_not_utf8| StorageError::corrupt("a backup", "a string is not valid UTF-8"))
}

/// Reads until the buffer is full or the input ends.
fn read_full(input: &mut impl Read, buffer: &mut [u8]) -> io::Result<usize> {
    let mut at = 0;
    while at < buffer.len() {
        match input.read(&mut buffer[at..]) {
            Ok(0) => break,
            Ok(read) => at += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(at)
}

fn damaged(why: impl Into<String>) -> BackupError {
    BackupError::Damaged(why.into())
}

fn truncated() -> BackupError {
    damaged("it is truncated")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::encoding::hex;

    #[test]
    fn backup_header_encoding_is_stable() {
        let mut header = BackupHeader {
            cluster: [0xc1; 16],
            made_at: Timestamp(1_700_000_000_123),
            node: "n1".to_owned(),
            sealed_key: vec![0xab; 8],
            master_key_source: None,
        };
        let first = "4356424b010000002ac1c1c1c1c1c1c1c1c1c1c1c1c1c1c1c10000018bcfe5687b000000026e31000000\
                     08abababababababab";
        let second = "4356424b0200000030c1c1c1c1c1c1c1c1c1c1c1c1c1c1c1c10000018bcfe5687b000000026e31000000\
                      08abababababababab000000027b7d";
        for (sealing, golden) in [(None, first), (Some("{}".to_owned()), second)] {
            header.master_key_source = sealing;
            let bytes = header.encode();
            assert_eq!(
                hex(&bytes),
                golden.to_owned() + &hex(&crc32c::crc32c(&bytes[..bytes.len() - 4]).to_be_bytes())
            );
            assert_eq!(BackupHeader::read(&mut bytes.as_slice()).unwrap(), header);
        }
        let bytes = header.encode();
        let newer = [&bytes[..4], &[3], &bytes[5..]].concat();
        let refused = BackupHeader::read(&mut newer.as_slice()).unwrap_err();
        assert!(matches!(refused, BackupError::TooNew { found: 3, known: 2 }));
    }
}
