//! A separate file system for each node, on a loop device, that can simulate a power cut: everything
//! that was not synced is lost.
//!
//! See "Fault model" in `node/docs/development/invariants.md`.
//! An ioctl shuts ext4 down without flushing its journal, so that the device
//! keeps only what has reached it. Canary files verify each cut: an unsynced file must be lost, a
//! synced one must be there. Needs root.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::command::{HarnessError, run_command};
use super::poll::poll_until;

const DETACH_TIMEOUT: Duration = Duration::from_secs(20);
/// Size of an image. It is sparse and uses less space on disk.
const IMAGE_BYTES: u64 = 2 << 30;

/// A mounted image, which is unmounted on drop.
#[derive(Debug)]
pub struct Disk {
    image: PathBuf,
    mount_point: PathBuf,
    mounted: bool,
}

/// The canary files after a power cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Canary {
    /// The synced file is there with its content.
    pub synced_is_there: bool,
    /// The unsynced file is missing or empty.
    pub unsynced_is_gone: bool,
}

impl Disk {
    /// Creates an image beside the mount point and mounts it.
    ///
    /// # Errors
    /// Without root, or when `mkfs.ext4` or `mount` refuses.
    pub fn create(mount_point: &Path) -> Result<Self, HarnessError> {
        let image = mount_point.with_extension("ext4");
        File::create(&image)?.set_len(IMAGE_BYTES)?;
        std::fs::create_dir_all(mount_point)?;
        run_command(&["mkfs.ext4", "-q", "-F", &image.to_string_lossy()])?;
        let mut disk = Self { image, mount_point: mount_point.to_owned(), mounted: false };
        disk.mount()?;
        Ok(disk)
    }

    /// Mounts it.
    ///
    /// # Errors
    /// When `mount` refuses.
    pub fn mount(&mut self) -> Result<(), HarnessError> {
        let (image, point) = (self.image.to_string_lossy(), self.mount_point.to_string_lossy());
        run_command(&["mount", "-o", "loop", &image, &point])?;
        self.mounted = true;
        Ok(())
    }

    /// Writes the canary files, then simulates the power cut: nothing more reaches the device, and
    /// every access fails. Freeze the process that uses the disk before this, and kill it afterwards:
    /// a pending fsync may succeed although nothing has reached the device.
    ///
    /// # Errors
    /// When the file system cannot be shut down.
    pub(super) fn cut_power(&self) -> Result<(), HarnessError> {
        let (synced, unsynced) =
            (self.mount_point.join("canary.synced"), self.mount_point.join("canary.unsynced"));
        // Remove old canary files first: ext4 flushes files that are truncated and rewritten.
        for earlier in [&synced, &unsynced] {
            if earlier.exists() {
                std::fs::remove_file(earlier)?;
            }
        }
        let mut synced = File::create_new(synced)?;
        synced.write_all(b"synced")?;
        synced.sync_all()?;
        File::open(&self.mount_point)?.sync_all()?;
        File::create_new(unsynced)?.write_all(b"unsynced")?;
        // EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH.
        let shutdown = "open(my $disk, '<', $ARGV[0]) or die $!; my $flags = pack('L', 2); \
                        ioctl($disk, 0x8004587d, $flags) or die $!;";
        run_command(&["perl", "-e", shutdown, &self.mount_point.to_string_lossy()]).map(drop)
    }

    /// Ends the power cut: remounts the disk and checks the canary files. No process may have a file
    /// open.
    ///
    /// # Errors
    /// When `umount` or `mount` refuses.
    pub async fn restore_power(&mut self) -> Result<Canary, HarnessError> {
        if self.mounted {
            run_command(&["umount", &self.mount_point.to_string_lossy()])?;
            self.mounted = false;
        }
        poll_until(DETACH_TIMEOUT, async || self.check_detached()).await?;
        self.mount()?;
        let synced = std::fs::read(self.mount_point.join("canary.synced")).unwrap_or_default();
        let unsynced = std::fs::read(self.mount_point.join("canary.unsynced")).unwrap_or_default();
        Ok(Canary { synced_is_there: synced == b"synced", unsynced_is_gone: unsynced.is_empty() })
    }

    /// Another process, such as `ip netns exec`, may have a copy of the mount. Until it exits, `mount` would reuse the
    /// file system that was shut down.
    fn check_detached(&self) -> Result<(), HarnessError> {
        match run_command(&["losetup", "--associated", &self.image.to_string_lossy()])?.trim() {
            "" => Ok(()),
            device => Err(HarnessError(format!("the disk is still attached: {device}"))),
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if self.mounted
            && let Err(error) = run_command(&["umount", "-l", &self.mount_point.to_string_lossy()])
        {
            eprintln!("conclave-chaos: cleanup failed: {error}");
        }
    }
}
