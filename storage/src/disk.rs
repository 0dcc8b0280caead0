//! The file system behind a trait. [`RealDisk`] is the operating system's; the simulated one is in
//! [`crate::disk::sim`]. All durable writes of this crate go through this trait, so that tests can crash
//! at any of them.

pub mod sim;

use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Read as _};
use std::ops::{ControlFlow, Range};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::Arc;

use crate::engine::rocks::RocksEngine;
use crate::engine::{Engine, Profile, RowVisitor};
use crate::error::StorageError;

/// Bytes read at a time when a whole file is read.
const READ_BYTES: usize = 1 << 20;

/// The table files of a database that must be verified.
#[derive(Debug, Clone, Copy)]
pub enum Tables<'a> {
    /// All of them.
    All,
    /// At least those with these names.
    Named(&'a [String]),
}

/// A file system with databases on it.
pub trait Disk: Send + Sync + 'static {
    /// Opens the database in a directory; creates it if missing.
    ///
    /// # Errors
    /// [`StorageError::Database`], [`StorageError::Corrupt`] when the database finds its files damaged.
    fn open_engine(&self, folder: &Path, profile: Profile)
    -> Result<Arc<dyn Engine>, StorageError>;

    /// Visits a range of the rows of the database in a directory without changing the database.
    ///
    /// # Errors
    /// As [`Disk::open_engine`], and those of `visit`.
    fn scan_database(
        &self,
        folder: &Path,
        keys: Range<&[u8]>,
        visit: &mut RowVisitor<'_>,
    ) -> Result<(), StorageError>;

    /// Verifies the checksum of every block of rows in the tables of a database that is not open for writing.
    ///
    /// # Errors
    /// As [`Disk::open_engine`].
    fn verify_tables(&self, folder: &Path, tables: Tables<'_>) -> Result<(), StorageError>;

    /// Opens a file for reading and writing; `None` if it does not exist.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    fn open_file(&self, path: &Path) -> Result<Option<Box<dyn DiskFile>>, StorageError>;

    /// Opens a file for reading and writing; creates it if it does not exist.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    fn open_or_create_file(&self, path: &Path) -> Result<Box<dyn DiskFile>, StorageError>;

    /// The names in a directory, sorted; empty if the directory does not exist.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    fn list_dir(&self, folder: &Path) -> Result<Vec<String>, StorageError>;

    /// Creates a directory and its parents.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    fn create_dir(&self, folder: &Path) -> Result<(), StorageError>;

    /// Renames a file or directory; durable after [`Disk::sync_dir`] of the parent directory.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    fn rename(&self, from: &Path, to: &Path) -> Result<(), StorageError>;

    /// Hard-links a file that is no longer written to, or copies and syncs it.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    fn link_or_copy(&self, from: &Path, to: &Path) -> Result<(), StorageError>;

    /// Removes a file, or a directory with its content; does nothing if it does not exist.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    fn remove(&self, path: &Path) -> Result<(), StorageError>;

    /// Makes the names in a directory durable.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    fn sync_dir(&self, folder: &Path) -> Result<(), StorageError>;

    /// Fills a buffer with random bytes; a simulated disk takes them from its seed.
    ///
    /// # Errors
    /// [`StorageError::Key`] when the system's random generator fails.
    fn fill_random(&self, buffer: &mut [u8]) -> Result<(), StorageError>;
}

/// An open file.
#[expect(clippy::len_without_is_empty, reason = "no caller needs `is_empty`")]
pub trait DiskFile: Send + Sync {
    /// Reads up to `buffer.len()` bytes from an offset; fewer only at the end of the file.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, StorageError>;

    /// Writes all bytes at an offset.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), StorageError>;

    /// Truncates or extends the file.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    fn set_len(&self, len: u64) -> Result<(), StorageError>;

    /// Length in bytes.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    fn len(&self) -> Result<u64, StorageError>;

    /// Makes the content durable.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    fn sync(&self) -> Result<(), StorageError>;
}

impl dyn Disk {
    /// Reads one row as [`Disk::scan_database`] does.
    pub(crate) fn read_key(
        &self,
        folder: &Path,
        key: &[u8],
    ) -> Result<Option<Vec<u8>>, StorageError> {
        let (end, mut found) = ([key, &[0]].concat(), None);
        self.scan_database(folder, key..&end[..], &mut |_, value| {
            found = Some(value.to_vec());
            Ok(ControlFlow::Break(()))
        })?;
        Ok(found)
    }

    /// Fails if a directory that is in use is missing or empty.
    pub(crate) fn ensure_not_deleted(&self, folder: &Path) -> Result<(), StorageError> {
        if self.list_dir(folder)?.is_empty() { Err(StorageError::deleted(folder)) } else { Ok(()) }
    }

    /// Reads a small file whole; `None` if it does not exist.
    ///
    /// # Errors
    /// [`StorageError::Io`]; [`StorageError::Corrupt`] when it is longer than `max`.
    pub fn read_file(&self, path: &Path, max: usize) -> Result<Option<Vec<u8>>, StorageError> {
        let Some(file) = self.open_file(path)? else { return Ok(None) };
        let len = usize::try_from(file.len()?).unwrap_or(usize::MAX);
        if len > max {
            let detail = format!("it is {len} bytes long, the limit is {max}");
            return Err(StorageError::corrupt(path.display().to_string(), detail));
        }
        let mut bytes = vec![0; len];
        let read = file.read_at(0, &mut bytes)?;
        bytes.truncate(read);
        Ok(Some(bytes))
    }

    /// Replaces a small file so that after a crash it holds the old bytes or the new ones; durable
    /// on return.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    pub fn replace_file(&self, path: &Path, bytes: &[u8]) -> Result<(), StorageError> {
        let folder = path.parent().unwrap_or(Path::new("."));
        let mut name = path.file_name().unwrap_or_default().to_owned();
        name.push(".tmp");
        let scratch = folder.join(name);
        self.remove(&scratch)?;
        self.write_new(&scratch, bytes)?;
        self.rename(&scratch, path)?;
        self.sync_dir(folder)
    }

    /// Writes a file and syncs its content, not its name.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    pub fn write_new(&self, path: &Path, bytes: &[u8]) -> Result<(), StorageError> {
        let file = self.open_or_create_file(path)?;
        file.set_len(0)?;
        file.write_at(0, bytes)?;
        file.sync()
    }

    /// Copies a file and syncs the content of the copy, not its name.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    pub(crate) fn copy_file(&self, from: &Path, to: &Path) -> Result<(), StorageError> {
        let Some(source) = self.open_file(from)? else {
            return Err(StorageError::io("copy", from, ErrorKind::NotFound.into()));
        };
        let target = self.open_or_create_file(to)?;
        source.for_each_chunk(|offset, chunk| target.write_at(offset, chunk))?;
        target.sync()
    }
}

impl dyn DiskFile {
    /// Passes the whole content to `visit` in chunks, each with its offset.
    ///
    /// # Errors
    /// [`StorageError::Io`], and the errors of `visit`.
    pub(crate) fn for_each_chunk(
        &self,
        mut visit: impl FnMut(u64, &[u8]) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut chunk = vec![0; READ_BYTES];
        let mut offset = 0;
        loop {
            let read = self.read_at(offset, &mut chunk)?;
            if read == 0 {
                return Ok(());
            }
            visit(offset, &chunk[..read])?;
            offset += read as u64;
        }
    }
}

/// The operating system's file system.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn open_engine(
        &self,
        folder: &Path,
        profile: Profile,
    ) -> Result<Arc<dyn Engine>, StorageError> {
        Ok(Arc::new(RocksEngine::open(folder, profile)?))
    }

    fn scan_database(
        &self,
        folder: &Path,
        keys: Range<&[u8]>,
        visit: &mut RowVisitor<'_>,
    ) -> Result<(), StorageError> {
        crate::engine::rocks::scan_read_only(folder, keys, visit)
    }

    fn verify_tables(&self, folder: &Path, tables: Tables<'_>) -> Result<(), StorageError> {
        match tables {
            Tables::All => crate::engine::table_check::verify_all(folder),
            Tables::Named(names) => crate::engine::table_check::verify_named(folder, names),
        }
    }

    fn open_file(&self, path: &Path) -> Result<Option<Box<dyn DiskFile>>, StorageError> {
        match OpenOptions::new().read(true).write(true).open(path) {
            Ok(file) => Ok(Some(Box::new(RealFile { file, path: path.into() }))),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(StorageError::io("open", path, error)),
        }
    }

    fn open_or_create_file(&self, path: &Path) -> Result<Box<dyn DiskFile>, StorageError> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let file = options.open(path).map_err(|error| StorageError::io("open", path, error))?;
        Ok(Box::new(RealFile { file, path: path.into() }))
    }

    fn list_dir(&self, folder: &Path) -> Result<Vec<String>, StorageError> {
        let entries = match fs::read_dir(folder) {
            Ok(entries) => entries,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(StorageError::io("list", folder, error)),
        };
        let mut names = Vec::new();
        for entry in entries {
            let entry = entry.map_err(|error| StorageError::io("list", folder, error))?;
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
        names.sort_unstable();
        Ok(names)
    }

    fn create_dir(&self, folder: &Path) -> Result<(), StorageError> {
        use std::os::unix::fs::DirBuilderExt as _;
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(folder)
            .map_err(|error| StorageError::io("create", folder, error))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<(), StorageError> {
        fs::rename(from, to).map_err(|error| StorageError::io("rename", from, error))
    }

    fn link_or_copy(&self, from: &Path, to: &Path) -> Result<(), StorageError> {
        fs::hard_link(from, to)
            .or_else(|_| fs::copy(from, to).and_then(|_| File::open(to)?.sync_all()))
            .map_err(|error| StorageError::io("link", from, error))
    }

    fn remove(&self, path: &Path) -> Result<(), StorageError> {
        let removed = match fs::symlink_metadata(path) {
            Ok(meta) if meta.is_dir() => fs::remove_dir_all(path),
            Ok(_) => fs::remove_file(path),
            Err(error) => Err(error),
        };
        match removed {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(StorageError::io("remove", path, error))
            }
            _ => Ok(()),
        }
    }

    fn sync_dir(&self, folder: &Path) -> Result<(), StorageError> {
        File::open(folder)
            .and_then(|file| file.sync_all())
            .map_err(|error| StorageError::io("sync", folder, error))
    }

    fn fill_random(&self, buffer: &mut [u8]) -> Result<(), StorageError> {
        crate::util::random::fill_random(buffer)
    }
}

struct RealFile {
    file: File,
    path: Box<Path>,
}

impl DiskFile for RealFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, StorageError> {
        let mut read = 0;
        while read < buffer.len() {
            match self.file.read_at(&mut buffer[read..], offset + read as u64) {
                Ok(0) => break,
                Ok(n) => read += n,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(StorageError::io("read", &self.path, error)),
            }
        }
        Ok(read)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), StorageError> {
        self.file
            .write_all_at(bytes, offset)
            .map_err(|error| StorageError::io("write", &self.path, error))
    }

    fn set_len(&self, len: u64) -> Result<(), StorageError> {
        self.file.set_len(len).map_err(|error| StorageError::io("resize", &self.path, error))
    }

    fn len(&self) -> Result<u64, StorageError> {
        let meta =
            self.file.metadata().map_err(|error| StorageError::io("inspect", &self.path, error))?;
        Ok(meta.len())
    }

    fn sync(&self) -> Result<(), StorageError> {
        self.file.sync_all().map_err(|error| StorageError::io("sync", &self.path, error))
    }
}

/// Reads a small file outside the data directory (a key file).
///
/// # Errors
/// [`StorageError::Io`]; [`StorageError::Corrupt`] when it is longer than `max`.
pub(crate) fn read_small_file(path: &Path, max: u64) -> Result<Vec<u8>, StorageError> {
    let file = File::open(path).map_err(|error| StorageError::io("open", path, error))?;
    let mut bytes = Vec::with_capacity(256);
    file.take(max + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| StorageError::io("read", path, error))?;
    if bytes.len() as u64 > max {
        let detail = format!("it is longer than {max} bytes");
        return Err(StorageError::corrupt(path.display().to_string(), detail));
    }
    Ok(bytes)
}
