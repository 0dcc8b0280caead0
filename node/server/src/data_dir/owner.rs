//! Lets a command that root has started continue as the user of the server, who must be able to read what it writes.
//!
//! Changing the owner afterwards would miss an interrupted command, and root would write through any symbolic
//! link that the user has placed in the directory.

use std::ffi::CString;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_storage::seal::Secret;
use nix::unistd::{User, geteuid, initgroups, setgid, setgroups, setuid};
use rustix::fs::{Access, Mode, OFlags, access, mkdirat, openat};
use rustix::io::Errno;

use super::NodeDir;
use crate::config::{Config, SecretSource};

/// Higher IDs belong to people, who may keep a configuration in their home directory without running the server.
const SYSTEM_UID_MAX: u32 = 999;

/// If this process runs as root, it permanently becomes the user of the node, so open all inputs first. Returns
/// `secret`, or the unseal secret if it had to be read before the switch.
///
/// # Errors
/// When that user cannot use the data directory or the file with the unseal secret.
pub fn become_node_user(
    config: &Config,
    secret: Option<Secret>,
) -> Result<Option<Secret>, Failure> {
    let Some(owner) = Owner::of_node(config).filter(|_| geteuid().is_root()) else {
        return Ok(secret);
    };
    let source = config.unseal.source();
    let secret = match (secret, source) {
        (None, Some(source @ (SecretSource::Credential(_) | SecretSource::Descriptor(_)))) => {
            Some(source.read_secret("unseal secret")?)
        }
        (secret, _) => secret,
    };
    // A failure to hand something over matters only if the access checks below fail too.
    owner.take_empty_directory(&config.node.data).ok();
    if let Some(SecretSource::File(path)) = source {
        owner.take_file(path).ok();
    }
    owner.switch()?;
    if let Some(SecretSource::File(path)) = source {
        owner.require(path, Access::READ_OK)?;
    }
    owner.require(&config.node.data, Access::WRITE_OK)?;
    Ok(secret)
}

/// If this process runs as root, it permanently becomes the owner of the directory in which it will create `file`.
///
/// # Errors
/// When the system refuses the switch.
pub fn become_directory_owner(file: &Path) -> Result<(), Failure> {
    Owner::of_parent(file).filter(|_| geteuid().is_root()).map_or(Ok(()), Owner::switch)
}

/// A user other than root.
#[derive(Clone, Copy)]
struct Owner {
    uid: u32,
    gid: u32,
}

impl Owner {
    fn of(path: &Path) -> Option<Self> {
        let link_and_target = [fs::symlink_metadata(path), fs::metadata(path)];
        let found = link_and_target.into_iter().flatten().find(|found| found.uid() != 0)?;
        Some(Self { uid: found.uid(), gid: found.gid() })
    }

    fn of_parent(path: &Path) -> Option<Self> {
        Self::of(std::path::absolute(path).ok()?.parent()?)
    }

    fn of_node(config: &Config) -> Option<Self> {
        let data = &config.node.data;
        if NodeDir::new(data).is_set_up() {
            return Self::of(data);
        }
        Self::of(data)
            .or_else(|| Self::of_parent(data))
            .or_else(|| Self::of_parent(&config.file).filter(|owner| owner.uid <= SYSTEM_UID_MAX))
    }

    /// For a data directory that was moved away, or is a new volume.
    fn take_empty_directory(self, path: &Path) -> io::Result<()> {
        let path = std::path::absolute(path)?;
        let (parent, name) = open_parent(&path)?;
        match mkdirat(&parent, name, Mode::RWXU) {
            Ok(()) | Err(Errno::EXIST) => {}
            Err(error) => return Err(error.into()),
        }
        let directory = open_in(&parent, name)?;
        let found = directory.metadata()?;
        if found.is_dir() && found.uid() == 0 && NodeDir::new(&path).is_empty() {
            fchown(directory, Some(self.uid), Some(self.gid))?;
        }
        Ok(())
    }

    /// For a key that root has copied into a directory of this user.
    fn take_file(self, path: &Path) -> io::Result<()> {
        let path = std::path::absolute(path)?;
        let (parent, name) = open_parent(&path)?;
        if parent.metadata()?.uid() != self.uid || !path.is_file() {
            return Ok(());
        }
        let file = open_in(&parent, name)?;
        let found = file.metadata()?;
        if found.uid() == 0 && found.nlink() == 1 {
            fchown(file, Some(self.uid), Some(self.gid))?;
        }
        Ok(())
    }

    fn switch(self) -> Result<(), Failure> {
        let switch = || -> io::Result<()> {
            if let Ok(Some(user)) = User::from_uid(self.uid.into()) {
                // Access to an HSM often depends on a supplementary group.
                initgroups(&CString::new(user.name)?, user.gid)?;
                setgid(user.gid)?;
            } else {
                setgroups(&[])?;
                setgid(self.gid.into())?;
            }
            Ok(setuid(self.uid.into())?)
        };
        switch().context(Exit::Failed, format_args!("cannot switch to user ID {}", self.uid))
    }

    fn require(self, path: &Path, needed: Access) -> Result<(), Failure> {
        if access(path, needed) != Err(Errno::ACCESS) {
            return Ok(());
        }
        let text = format!(
            "{} is not accessible to the user that runs the server (user ID {}); change its owner, \
             and check the permissions of its parent directories",
            path.display(),
            self.uid
        );
        Err(Failure::new(Exit::Configuration, text))
    }
}

/// Opens the parent of an absolute path without following any symbolic link, and returns the last component too.
fn open_parent(path: &Path) -> io::Result<(File, &Path)> {
    let (parent, name) = path.parent().zip(path.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
    let parent =
        parent.iter().try_fold(File::open("/")?, |above, next| open_in(&above, next.as_ref()))?;
    Ok((parent, name.as_ref()))
}

fn open_in(directory: &File, name: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(openat(directory, name, flags, Mode::empty())?.into())
}
