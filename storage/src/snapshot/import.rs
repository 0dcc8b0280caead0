//! Receives the files of a snapshot, except for the bytes that this node already has.

use std::collections::{HashMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{
    DATA, INCOMING, MANIFEST, Manifest, ManifestFile, SnapshotFiles, hash_file, manifest_of_import,
    open_file, rename_to_final, verify_contents,
};
use crate::datadir::Datadir;
use crate::disk::Disk;
use crate::error::StorageError;

/// A snapshot being received. Dropping it keeps the received data, and a new import continues from there.
pub struct SnapshotImport {
    folder: PathBuf,
    manifest: Manifest,
    datadir: Datadir,
    /// The incomplete files by their number in the manifest, each with the length that it has.
    missing: VecDeque<(usize, u64)>,
}

impl SnapshotImport {
    /// Starts or resumes the import of the snapshot with this encoded manifest, from a sender that sends everything
    /// after the first missing byte. Unfinished imports of other snapshots are removed.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`] or [`StorageError::TooNew`] for the manifest; [`StorageError::Io`].
    pub fn begin(datadir: &Datadir, manifest: &[u8]) -> Result<Self, StorageError> {
        let mut import = Self::create(datadir, manifest)?;
        import.remove_other_imports()?;
        import.find_missing(true)?;
        Ok(import)
    }

    /// As [`Self::begin`], from a sender that sends only what is [missing](Self::missing). Tables with the same hash are
    /// taken from unfinished imports and from this node's `own` snapshot.
    ///
    /// # Errors
    /// As [`Self::begin`].
    pub fn begin_incremental(
        datadir: &Datadir,
        manifest: &[u8],
        own: Option<&SnapshotFiles>,
    ) -> Result<Self, StorageError> {
        let (mut import, disk) = (Self::create(datadir, manifest)?, datadir.disk());
        for folder in import.other_imports()? {
            let Some(other) = manifest_of_import(disk, &folder)? else { continue };
            let data = folder.join(DATA);
            for (ManifestFile { name, .. }, to) in import.tables_in(&other)? {
                // If it is damaged, the verification removes the only copy, and the next attempt succeeds.
                if length(disk, &data.join(name))? > length(disk, &to)? {
                    disk.rename(&data.join(name), &to)?;
                }
            }
        }
        import.remove_other_imports()?;
        if let Some(own) = own {
            let data = own.data_dir();
            for (ManifestFile { name, sha256, .. }, to) in import.tables_in(own.manifest())? {
                // A damaged table would make every attempt fail.
                if hash_file(disk, &data, name).is_ok_and(|found| found.sha256 == *sha256) {
                    disk.remove(&to)?;
                    disk.link_or_copy(&data.join(name), &to)?;
                }
            }
        }
        import.find_missing(false)?;
        Ok(import)
    }

    fn create(datadir: &Datadir, manifest: &[u8]) -> Result<Self, StorageError> {
        let manifest = Manifest::decode(manifest)?;
        let folder = datadir.snapshots_dir().join(format!("{INCOMING}{}", manifest.digest_name()));
        datadir.disk().create_dir(&folder.join(DATA))?;
        // It tells later whether the import is still useful.
        datadir.disk().write_new(&folder.join(MANIFEST), &manifest.encode())?;
        Ok(Self { folder, manifest, datadir: datadir.clone(), missing: VecDeque::new() })
    }

    fn other_imports(&self) -> Result<Vec<PathBuf>, StorageError> {
        let parent = self.datadir.snapshots_dir();
        let names = self.datadir.disk().list_dir(&parent)?.into_iter();
        let folders = names.filter(|name| name.starts_with(INCOMING)).map(|name| parent.join(name));
        Ok(folders.filter(|folder| *folder != self.folder).collect())
    }

    fn remove_other_imports(&self) -> Result<(), StorageError> {
        self.other_imports()?.iter().try_for_each(|folder| self.datadir.disk().remove(folder))
    }

    /// The incomplete tables that another manifest also lists: each as it is listed there, with its path here.
    fn tables_in<'a>(
        &self,
        other: &'a Manifest,
    ) -> Result<Vec<(&'a ManifestFile, PathBuf)>, StorageError> {
        let tables = other.files.iter().filter(|file| file.is_immutable());
        let listed: HashMap<_, _> = tables.map(|file| ((file.sha256, file.len), file)).collect();
        let mut found = Vec::new();
        for file in self.manifest.files.iter().filter(|file| file.is_immutable()) {
            let path = self.folder.join(DATA).join(&file.name);
            if let Some(same) = listed.get(&(file.sha256, file.len))
                && length(self.datadir.disk(), &path)? != file.len
            {
                found.push((*same, path));
            }
        }
        Ok(found)
    }

    fn find_missing(&mut self, is_sequential: bool) -> Result<(), StorageError> {
        let disk = self.datadir.disk();
        for (number, file) in self.manifest.files.iter().enumerate() {
            let path = self.folder.join(DATA).join(&file.name);
            if file.len == 0 {
                disk.write_new(&path, &[])?;
                continue;
            }
            let mut len = length(disk, &path)?;
            // It may be a link to a table in use, which must not be written to.
            if len > file.len || (len > 0 && is_sequential && !self.missing.is_empty()) {
                disk.remove(&path)?;
                len = 0;
            }
            if len < file.len {
                self.missing.push_back((number, len));
            }
        }
        Ok(())
    }

    /// The manifest of the snapshot being received.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The incomplete files in the order in which they are expected: number in the manifest, and offset.
    pub fn missing(&self) -> impl Iterator<Item = (usize, u64)> {
        self.missing.iter().copied()
    }

    /// The next expected chunk: number of the file in the manifest, and offset. `None` when complete.
    pub fn next_chunk(&self) -> Option<(usize, u64)> {
        self.missing.front().copied()
    }

    /// Writes the chunk that [`SnapshotImport::next_chunk`] expects.
    ///
    /// # Errors
    /// [`StorageError::InvalidOperation`] for any other chunk, and for an empty or too long one;
    /// [`StorageError::Io`].
    pub fn write_chunk(
        &mut self,
        file: usize,
        offset: u64,
        chunk: &[u8],
    ) -> Result<(), StorageError> {
        let end = offset.saturating_add(chunk.len() as u64);
        let listed = self.manifest.files.get(file);
        let fits = self.next_chunk() == Some((file, offset)) && !chunk.is_empty();
        let Some(manifest_file) = listed.filter(|manifest_file| fits && end <= manifest_file.len)
        else {
            return Err(StorageError::InvalidOperation(format!(
                "unexpected snapshot chunk {file}:{offset}"
            )));
        };
        let path = self.folder.join(DATA).join(&manifest_file.name);
        let open = self.datadir.disk().open_or_create_file(&path)?;
        open.write_at(offset, chunk)?;
        if end == manifest_file.len {
            open.sync()?;
            self.missing.pop_front();
        } else {
            self.missing[0] = (file, end);
        }
        Ok(())
    }

    /// Verifies every file and gives the snapshot its final name; durable on return.
    ///
    /// # Errors
    /// [`StorageError::InvalidOperation`] if chunks are missing; [`StorageError::Corrupt`] if a
    /// file is damaged. The import is then removed, and the node keeps running.
    pub fn finish(self) -> Result<Arc<SnapshotFiles>, StorageError> {
        if let Some((file, offset)) = self.next_chunk() {
            return Err(StorageError::InvalidOperation(format!(
                "snapshot chunk {file}:{offset} is still missing"
            )));
        }
        let disk = self.datadir.disk();
        let data = self.folder.join(DATA);
        if let Err(mut fault) = verify_contents(disk, &data, &self.manifest) {
            disk.remove(&self.folder)?;
            if let StorageError::Corrupt { what, detail } = &mut fault {
                // A local path would point to the wrong machine.
                "the snapshot".clone_into(what);
                *detail = detail.replace(&format!("{}/", data.display()), "");
            }
            return Err(fault);
        }
        // Files received by an earlier process may not be synced yet.
        for file in &self.manifest.files {
            open_file(disk, &data, &file.name)?.sync()?;
        }
        disk.sync_dir(&data)?;
        disk.sync_dir(&self.folder)?;
        self.datadir.fail_points().hit("snapshot.import.before_rename")?;
        let sealed = rename_to_final(&self.datadir, &self.folder, self.manifest)?;
        self.datadir.fail_points().hit("snapshot.import.after_rename")?;
        Ok(Arc::new(sealed))
    }
}

/// 0 for a file that does not exist.
fn length(disk: &dyn Disk, path: &Path) -> Result<u64, StorageError> {
    disk.open_file(path)?.map_or(Ok(0), |file| file.len())
}
