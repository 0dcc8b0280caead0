//! Replaces a server that has found damage by a new image of itself, which repairs it. Nothing else reliably closes the
//! databases. The process keeps its ID and passes on its master key, so it needs neither a supervisor nor a person.

use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::process::CommandExt as _;

use conclave_domain::types::digest::hex;
use conclave_storage::seal::MasterKey;
use rustix::io::{FdFlags, fcntl_setfd};
use zeroize::Zeroizing;

use crate::config::{SecretSource, environment};
use crate::data_dir::NodeDir;
use crate::process::log_queue;

/// Has the number of a pipe that contains the master key.
const DESCRIPTOR_VARIABLE: &str = "CONCLAVE_RESTART_DESCRIPTOR";

/// Returns only if it fails, as it does after the binary was replaced.
pub(super) fn restart(master: &MasterKey) -> io::Result<std::convert::Infallible> {
    let (reader, mut writer) = io::pipe()?;
    writer.write_all(Zeroizing::new(hex(master.to_secret().expose_secret())).as_bytes())?;
    drop(writer);
    fcntl_setfd(&reader, FdFlags::empty())?;
    let (mut command, mut arguments) =
        (std::process::Command::new(std::env::current_exe()?), std::env::args_os());
    command.arg0(arguments.next().unwrap_or_default()).args(arguments);
    log_queue::flush();
    Err(command.env(DESCRIPTOR_VARIABLE, reader.as_raw_fd().to_string()).exec())
}

/// Whether this process has replaced an image that found damage.
pub fn is_restart() -> bool {
    environment::descriptor_number(DESCRIPTOR_VARIABLE).is_some()
}

/// The master key of this directory, if the previous image of this process has passed it on.
pub(super) fn inherited_master_key(folder: &NodeDir) -> Option<MasterKey> {
    environment::descriptor_number(DESCRIPTOR_VARIABLE)?;
    let source = SecretSource::Descriptor(DESCRIPTOR_VARIABLE.to_owned());
    let text = source.read_secret("master key").ok()?;
    let master = MasterKey::from_text(text.expose_secret(), "the master key").ok()?;
    folder.finish_resealing().ok()?;
    folder.check_master_key(&master, "restart").ok().map(|()| master)
}
