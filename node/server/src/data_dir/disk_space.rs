//! Reserves disk space for this node in preallocated files. When other programs fill the disk, the
//! files are deleted one by one, so that the node can go on for a while.
//!
//! ```text
//! space = free space of the file system + reserved space
//! space < reserve        nearly full: a reason to refuse writes
//! space < reserve / 16   full: this node writes nothing more
//! ```

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use conclave_api_core::disk_space::DiskSpace;
use rustix::fs::{FallocateFlags, StatVfs, fallocate, statvfs};
use serde::{Deserialize, Serialize};

/// The reserve is at most this fraction (1/n) of the file system.
const RESERVE_DIVISOR: u64 = 10;
/// The reserve is held in so many files, which together have a quarter of its size.
const FILE_COUNT: u64 = 8;
/// The size of one file, and the space to keep free while there are any, as fractions of the
/// reserve.
const FILE_DIVISOR: u64 = 4 * FILE_COUNT;
const MIN_FREE_DIVISOR: u64 = 16;
/// With fewer free inodes, the disk is nearly full; with a sixteenth of them, it is full.
const INODES_MIN: u64 = 512;
/// The directory of these files.
const RESERVE_DIR: &str = "reserve";
/// Size of a block, as `st_blocks` counts them.
const BLOCK_BYTES: u64 = 512;

/// The disk space of the cluster, as the leader sends it to all members.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ClusterDiskSpace {
    /// Why the cluster refuses client writes; none if it accepts them.
    #[serde(default)]
    pub writes_refused: Option<String>,
    /// The disk space of each member that has reported it, by node id.
    #[serde(default)]
    #[serde(rename = "rooms")]
    pub members: BTreeMap<u64, DiskSpace>,
}

/// The configured reserve, limited by the size of the file system.
pub(crate) fn effective_reserve(configured: u64, system: &StatVfs) -> u64 {
    configured.min(system.f_blocks * system.f_frsize / RESERVE_DIVISOR)
}

/// Disk space that is reserved for this node.
#[derive(Debug)]
pub struct DiskReserve {
    data_dir: PathBuf,
    max_bytes: u64,
    last: DiskSpace,
    lacks_inodes: bool,
    /// Whether the file system can preallocate space for empty files.
    can_allocate: bool,
}

impl DiskReserve {
    /// A reserve of `max_bytes`, or of a tenth of the file system if that is less.
    pub fn new(data: &Path, most: u64) -> Self {
        Self {
            data_dir: data.to_owned(),
            max_bytes: most,
            last: DiskSpace::default(),
            lacks_inodes: false,
            can_allocate: true,
        }
    }

    /// Checks the disk, releases or takes reserved space, and returns how much space there is.
    ///
    /// # Errors
    /// When the file system cannot be queried, or a file cannot be deleted.
    pub fn adjust(&mut self) -> io::Result<DiskSpace> {
        let system = statvfs(&self.data_dir)?;
        let reserve = effective_reserve(self.max_bytes, &system);
        let (piece, least) = (reserve / FILE_DIVISOR, reserve / MIN_FREE_DIVISOR);
        let mut files = self.reserve_files()?;
        let mut free = self.free_bytes()?;
        while free < least
            && let Some((path, bytes)) = files.pop()
        {
            fs::remove_file(&path)?;
            tracing::warn!(free, bytes, "disk.reserve: a reserved file was deleted to free space");
            free = self.free_bytes()?;
        }
        // Twice the minimum, so that what is reserved now is not released again at once.
        while self.can_allocate
            && piece > 0
            && (files.len() as u64) < FILE_COUNT
            && free > piece + 2 * least
        {
            match self.allocate(piece) {
                Ok(path) => files.push((path, piece)),
                Err(error) => {
                    tracing::info!(%error, "disk.reserve: this file system cannot reserve space");
                    self.can_allocate = false;
                }
            }
            free = self.free_bytes()?;
        }
        let room = free + files.iter().map(|(_, bytes)| bytes).sum::<u64>();
        // Once below a limit, the space must rise an eighth above it, so that the state does not
        // flap.
        let is_below = |was_below, bound: u64| {
            if was_below { room < bound + bound / 8 } else { room < bound }
        };
        // Some file systems have no fixed number of inodes, and report none.
        let has_fewer_inodes = |bound: u64| system.f_files > 0 && system.f_favail < bound;
        let inodes_min = INODES_MIN.min(system.f_files / RESERVE_DIVISOR);
        self.lacks_inodes = has_fewer_inodes(inodes_min);
        self.last = DiskSpace {
            free_bytes: room,
            reserve_bytes: reserve,
            is_low: is_below(self.last.is_low, reserve) || self.lacks_inodes,
            is_used_up: is_below(self.last.is_used_up, least)
                || has_fewer_inodes(inodes_min.div_ceil(MIN_FREE_DIVISOR)),
        };
        Ok(self.last)
    }

    /// Whether the last check has found too few free inodes.
    pub(crate) fn lacks_inodes(&self) -> bool {
        self.lacks_inodes
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let system = statvfs(&self.data_dir)?;
        Ok(system.f_bavail * system.f_frsize)
    }

    /// The reserved files, with the space that each takes.
    fn reserve_files(&self) -> io::Result<Vec<(PathBuf, u64)>> {
        let folder = match fs::read_dir(self.data_dir.join(RESERVE_DIR)) {
            Ok(folder) => folder,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };
        let mut files = Vec::new();
        for file in folder {
            let file = file?;
            files.push((file.path(), file.metadata()?.blocks() * BLOCK_BYTES));
        }
        Ok(files)
    }

    /// Reserves space in a new file.
    fn allocate(&self, bytes: u64) -> io::Result<PathBuf> {
        let folder = self.data_dir.join(RESERVE_DIR);
        fs::create_dir_all(&folder)?;
        let names = (0..FILE_COUNT).map(|number| folder.join(number.to_string()));
        let path = names.into_iter().find(|path| !path.exists());
        let path = path.ok_or_else(|| io::Error::other("all reserved files already exist"))?;
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
        // The file stays empty, so copying the directory copies none of it.
        if let Err(error) = fallocate(&file, FallocateFlags::KEEP_SIZE, 0, bytes) {
            fs::remove_file(&path)?;
            return Err(error.into());
        }
        Ok(path)
    }
}
