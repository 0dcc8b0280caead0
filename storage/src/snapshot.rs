//! Snapshots: a checkpoint of the state in a directory, with a manifest that has the SHA-256 of every
//! file. They are exported in chunks, and an import can be resumed. A snapshot gets its final name only
//! when it is complete and durable, and its tables have passed their block checksums. The hashes alone would only
//! prove that a copy equals its source.
//!
//! ```text
//! snapshots/building/            an unfinished checkpoint; removed at start
//! snapshots/incoming-<digest>/   an unfinished import; resumed or reused by the next one, and removed
//!                                when the state has passed its index
//! snapshots/<index>-<digest>/    complete: `manifest` and `data/`; only the newest is kept
//! ```

pub(crate) mod applied_mark;
pub mod import;

use std::path::{Path, PathBuf};
use std::sync::PoisonError;
use std::sync::atomic::{AtomicBool, Ordering};

use aws_lc_rs::digest::{Context, SHA256};
use conclave_domain::types::digest::sha256;

use self::applied_mark::AppliedMark;
use crate::datadir::Datadir;
use crate::disk::{Disk, DiskFile, Tables};
use crate::engine::RowVisitor;
use crate::error::StorageError;
use crate::util::background::at_low_priority;
use crate::util::encoding::{Reader, hex, len_u32, put_bytes, put_checksum, verify_checksum};

/// Largest chunk read or written at a time.
pub const CHUNK_BYTES_MAX: usize = 1 << 20;
/// Largest manifest accepted.
pub const MANIFEST_BYTES_MAX: usize = 16 << 20;

const VERSION: u8 = 1;
const MAGIC: &[u8; 4] = b"CVSN";
const MANIFEST: &str = "manifest";
const DATA: &str = "data";
pub(crate) const BUILDING: &str = "building";
const INCOMING: &str = "incoming-";

/// One file of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ManifestFile {
    /// Its name, without a directory.
    pub name: String,
    /// Its length in bytes.
    pub len: u64,
    /// SHA-256 of its content.
    pub sha256: [u8; 32],
}

impl ManifestFile {
    /// Whether it is a table file, which the database never changes.
    pub(crate) fn is_immutable(&self) -> bool {
        Path::new(&self.name).extension().is_some_and(|extension| extension == "sst")
    }
}

/// The files of a snapshot and the last entry in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    /// The last entry in it.
    pub mark: AppliedMark,
    /// Its files, by name.
    pub files: Vec<ManifestFile>,
}

impl Manifest {
    /// Encodes the manifest. Its digest identifies the snapshot, and it is sent first.
    // magic | version | mark | count (u32) | each: name, len (u64), sha256 | crc32c
    pub fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        out.push(VERSION);
        put_bytes(&mut out, &self.mark.encode());
        out.extend_from_slice(&len_u32(self.files.len()).to_be_bytes());
        for file in &self.files {
            put_bytes(&mut out, file.name.as_bytes());
            out.extend_from_slice(&file.len.to_be_bytes());
            out.extend_from_slice(&file.sha256);
        }
        put_checksum(&mut out);
        out
    }

    /// Decodes a manifest; file names that could point outside the snapshot's directory are refused.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`], [`StorageError::TooNew`].
    pub fn decode(bytes: &[u8]) -> Result<Self, StorageError> {
        const WHAT: &str = "a snapshot's manifest";
        let mut reader = Reader::new(verify_checksum(bytes, WHAT)?, WHAT);
        if reader.take(4)? != MAGIC {
            return Err(StorageError::corrupt(WHAT, "it does not start with the magic bytes"));
        }
        reader.version(VERSION)?;
        let mark = AppliedMark::decode(reader.bytes()?)?;
        let count = reader.u32()?;
        let mut files: Vec<ManifestFile> = Vec::new();
        for _ in 0..count {
            let name = std::str::from_utf8(reader.bytes()?)
                .ok()
                .filter(|name| is_file_name(name))
                .ok_or_else(|| StorageError::corrupt(WHAT, "it contains an invalid file name"))?;
            if files.last().is_some_and(|last| last.name.as_str() >= name) {
                return Err(StorageError::corrupt(WHAT, "its file names are not in order"));
            }
            let (len, sha256) = (reader.u64()?, reader.array()?);
            files.push(ManifestFile { name: name.to_owned(), len, sha256 });
        }
        reader.expect_end()?;
        Ok(Self { mark, files })
    }

    /// SHA-256 of the manifest's bytes.
    pub fn digest(&self) -> [u8; 32] {
        sha256(&self.encode())
    }

    /// Total size of all files. It saturates, because a decoded manifest can declare any lengths.
    pub fn total_bytes(&self) -> u64 {
        self.files.iter().map(|file| file.len).fold(0, u64::saturating_add)
    }

    fn dir_name(&self) -> String {
        format!("{:020}-{}", self.mark.index, self.digest_name())
    }

    fn digest_name(&self) -> String {
        hex(&self.digest()[..8])
    }
}

/// A complete snapshot on this node's disk. Its directory is removed when there is a newer one and the
/// last reader is done.
pub struct SnapshotFiles {
    folder: PathBuf,
    manifest: Manifest,
    datadir: Datadir,
    superseded: AtomicBool,
    /// Whether it was found at startup. Earlier releases hashed tables without verifying them.
    is_inherited: bool,
}

impl SnapshotFiles {
    /// Its manifest.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The last entry in it.
    pub fn mark(&self) -> &AppliedMark {
        &self.manifest.mark
    }

    /// Its directory.
    pub fn dir(&self) -> &Path {
        &self.folder
    }

    /// Reads a chunk of file number `file` of the manifest: up to `len` bytes (at most
    /// [`CHUNK_BYTES_MAX`]) from `offset`, fewer at the end of the file.
    ///
    /// # Errors
    /// [`StorageError::Io`]; [`StorageError::InvalidOperation`] for a file that is not in the manifest;
    /// [`StorageError::Corrupt`], which stops the node.
    pub fn read_chunk(
        &self,
        file: usize,
        offset: u64,
        len: usize,
    ) -> Result<Vec<u8>, StorageError> {
        let file = self.manifest.files.get(file).ok_or_else(|| {
            StorageError::InvalidOperation("file not found in the snapshot".to_owned())
        })?;
        let left = usize::try_from(file.len.saturating_sub(offset)).unwrap_or(usize::MAX);
        self.access(|disk, data| {
            let mut chunk = vec![0; len.min(left).min(CHUNK_BYTES_MAX)];
            if open_file(disk, data, &file.name)?.read_at(offset, &mut chunk)? < chunk.len() {
                return Err(damaged_file(data, &file.name, "is truncated"));
            }
            Ok(chunk)
        })
    }

    /// Checks every file against the manifest, and every table against its block checksums.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`] naming the file, which stops the node.
    pub fn verify(&self) -> Result<(), StorageError> {
        at_low_priority(|| self.access(|disk, data| verify_contents(disk, data, &self.manifest)))
    }

    /// Ensures that bytes with the manifest's hashes can be read.
    pub(crate) fn verify_if_inherited(&self) -> Result<(), StorageError> {
        if self.is_inherited { self.verify() } else { Ok(()) }
    }

    pub(crate) fn verify_hashes(&self) -> Result<(), StorageError> {
        self.access(|disk, data| verify_hashes(disk, data, &self.manifest))
    }

    /// Checks the hash of the chunks that were read from a file.
    pub(crate) fn check_hash(
        &self,
        file: &ManifestFile,
        read: Context,
    ) -> Result<(), StorageError> {
        self.access(|_, data| check_hash(data, file, read.finish().as_ref()))
    }

    pub(crate) fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut RowVisitor<'_>,
    ) -> Result<(), StorageError> {
        self.access(|disk, data| disk.scan_database(data, from..to, visit))
    }

    pub(crate) fn ensure_not_deleted(&self) -> Result<(), StorageError> {
        self.access(<dyn Disk>::ensure_not_deleted)
    }

    /// Every read of its files goes through here, so that damage is reported while the node depends on them.
    fn access<T>(
        &self,
        read: impl FnOnce(&dyn Disk, &Path) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        self.datadir.alarm().ensure_not_diverged()?;
        let _in_place =
            self.datadir.snapshot_replacement().read().unwrap_or_else(PoisonError::into_inner);
        let result = read(self.datadir.disk(), &self.data_dir());
        if self.superseded.load(Ordering::Acquire) {
            return result;
        }
        self.datadir.alarm().watch(result)
    }

    pub(crate) fn data_dir(&self) -> PathBuf {
        self.folder.join(DATA)
    }

    pub(crate) fn supersede(&self) {
        self.superseded.store(true, Ordering::Release);
    }
}

impl std::fmt::Debug for SnapshotFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotFiles").field("folder", &self.folder).finish_non_exhaustive()
    }
}

impl Drop for SnapshotFiles {
    fn drop(&mut self) {
        if self.superseded.load(Ordering::Acquire)
            && let Err(fault) = self.datadir.disk().remove(&self.folder)
        {
            tracing::warn!(%fault, "cannot remove an old snapshot; will retry at the next startup");
        }
    }
}

/// Creates an empty directory for a new checkpoint.
pub(crate) fn create_building_dir(datadir: &Datadir) -> Result<(PathBuf, PathBuf), StorageError> {
    let folder = datadir.snapshots_dir().join(BUILDING);
    datadir.disk().remove(&folder)?;
    datadir.disk().create_dir(&folder)?;
    let data = folder.join(DATA);
    Ok((folder, data))
}

/// Writes the manifest of the checkpoint in `building`, syncs all files, and renames it. Table files that
/// were in the `earlier` snapshot of the same database are not read again.
pub(crate) fn finish_build(
    datadir: &Datadir,
    mark: AppliedMark,
    earlier: &[ManifestFile],
) -> Result<SnapshotFiles, StorageError> {
    let disk = datadir.disk();
    let points = datadir.fail_points();
    let folder = datadir.snapshots_dir().join(BUILDING);
    let data = folder.join(DATA);
    let (mut files, mut new_tables) = (Vec::new(), Vec::new());
    for name in disk.list_dir(&data)? {
        // RocksDB's own log and lock files are not part of the data.
        if name.starts_with("LOG") || name == "LOCK" {
            disk.remove(&data.join(&name))?;
            continue;
        }
        let file = match earlier.binary_search_by(|file| file.name.cmp(&name)) {
            Ok(at) if earlier[at].is_immutable() => earlier[at].clone(),
            Ok(_) | Err(_) => {
                let file = at_low_priority(|| hash_file(disk, &data, &name))?;
                new_tables.extend(file.is_immutable().then_some(name));
                file
            }
        };
        open_file(disk, &data, &file.name)?.sync()?;
        files.push(file);
    }
    // After the hashing, so that the manifest cannot have the hash of a damaged table.
    let tables = if earlier.is_empty() { Tables::All } else { Tables::Named(&new_tables) };
    at_low_priority(|| disk.verify_tables(&data, tables))?;
    disk.sync_dir(&data)?;
    let manifest = Manifest { mark, files };
    disk.write_new(&folder.join(MANIFEST), &manifest.encode())?;
    disk.sync_dir(&folder)?;
    points.hit("snapshot.build.described")?;
    let sealed = rename_to_final(datadir, &folder, manifest)?;
    points.hit("snapshot.build.renamed")?;
    Ok(sealed)
}

fn rename_to_final(
    datadir: &Datadir,
    scratch: &Path,
    manifest: Manifest,
) -> Result<SnapshotFiles, StorageError> {
    let disk = datadir.disk();
    let folder = datadir.snapshots_dir().join(manifest.dir_name());
    let replacing = (!disk.list_dir(&folder)?.is_empty())
        .then(|| datadir.snapshot_replacement().write().unwrap_or_else(PoisonError::into_inner));
    disk.remove(&folder)?;
    disk.rename(scratch, &folder)?;
    drop(replacing);
    disk.sync_dir(&datadir.snapshots_dir())?;
    datadir.set_durable_snapshot(manifest.mark.index);
    let datadir = datadir.clone();
    Ok(SnapshotFiles {
        folder,
        manifest,
        datadir,
        superseded: AtomicBool::new(false),
        is_inherited: false,
    })
}

/// The newest complete snapshot; removes everything else in the directory except unfinished imports.
pub(crate) fn newest(datadir: &Datadir) -> Result<Option<SnapshotFiles>, StorageError> {
    let disk = datadir.disk();
    let mut newest: Option<SnapshotFiles> = None;
    // Sorted names put the highest index last.
    for name in disk.list_dir(&datadir.snapshots_dir())?.into_iter().rev() {
        let folder = datadir.snapshots_dir().join(&name);
        if name.starts_with(INCOMING) {
            continue;
        }
        let manifest = match disk.read_file(&folder.join(MANIFEST), MANIFEST_BYTES_MAX)? {
            Some(bytes) if newest.is_none() && name != BUILDING => Manifest::decode(&bytes)?,
            _ => {
                disk.remove(&folder)?;
                continue;
            }
        };
        datadir.set_durable_snapshot(manifest.mark.index);
        let superseded = AtomicBool::new(false);
        newest = Some(SnapshotFiles {
            folder,
            manifest,
            datadir: datadir.clone(),
            superseded,
            is_inherited: true,
        });
    }
    Ok(newest)
}

/// Removes unfinished imports that are not needed any more: of snapshots up to entry `index`, and those
/// without a readable manifest.
pub(crate) fn remove_stale_imports(datadir: &Datadir, index: u64) -> Result<(), StorageError> {
    let disk = datadir.disk();
    for name in disk.list_dir(&datadir.snapshots_dir())? {
        let folder = datadir.snapshots_dir().join(&name);
        if !name.starts_with(INCOMING) {
            continue;
        }
        if manifest_of_import(disk, &folder)?.is_none_or(|manifest| manifest.mark.index <= index) {
            disk.remove(&folder)?;
        }
    }
    Ok(())
}

fn manifest_of_import(disk: &dyn Disk, folder: &Path) -> Result<Option<Manifest>, StorageError> {
    let bytes = disk.read_file(&folder.join(MANIFEST), MANIFEST_BYTES_MAX)?;
    Ok(bytes.and_then(|bytes| Manifest::decode(&bytes).ok()))
}

fn is_file_name(name: &str) -> bool {
    !name.is_empty()
        && name.len() <= 255
        && !name.starts_with('.')
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

fn verify_contents(disk: &dyn Disk, data: &Path, manifest: &Manifest) -> Result<(), StorageError> {
    verify_hashes(disk, data, manifest)?;
    disk.verify_tables(data, Tables::All)
}

fn verify_hashes(disk: &dyn Disk, data: &Path, manifest: &Manifest) -> Result<(), StorageError> {
    for file in &manifest.files {
        check_hash(data, file, &hash_file(disk, data, &file.name)?.sha256)?;
    }
    Ok(())
}

fn check_hash(data: &Path, file: &ManifestFile, found: &[u8]) -> Result<(), StorageError> {
    if found == file.sha256 {
        return Ok(());
    }
    Err(damaged_file(data, &file.name, "does not match its SHA-256"))
}

fn damaged_file(data: &Path, name: &str, problem: &str) -> StorageError {
    StorageError::corrupt(format!("snapshot {}", data.display()), format!("file {name} {problem}"))
}

fn open_file(disk: &dyn Disk, data: &Path, name: &str) -> Result<Box<dyn DiskFile>, StorageError> {
    disk.open_file(&data.join(name))?.ok_or_else(|| damaged_file(data, name, "is missing"))
}

fn hash_file(disk: &dyn Disk, data: &Path, name: &str) -> Result<ManifestFile, StorageError> {
    let file = open_file(disk, data, name)?;
    let mut context = Context::new(&SHA256);
    let mut len = 0;
    file.for_each_chunk(|offset, chunk| {
        context.update(chunk);
        len = offset + chunk.len() as u64;
        Ok(())
    })?;
    let mut sha256 = [0; 32];
    sha256.copy_from_slice(context.finish().as_ref());
    Ok(ManifestFile { name: name.to_owned(), len, sha256 })
}
