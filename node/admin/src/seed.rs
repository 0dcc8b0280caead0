//! The seed file, which a node needs to join: versioned JSON, mode 0600. It contains a private
//! key and a one-use token, so it must be kept secret until it has been used.

use std::io::{Read as _, Write as _};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;

use conclave_common::exit::{Context, Exit, Failure};
pub use conclave_operations::seed::{Seed, SeedRole};

/// Seed files have a few kilobytes; larger files are refused.
const SEED_BYTES_MAX: u64 = 1 << 20;

/// Reads a seed file. Only its owner may have access to it.
///
/// # Errors
/// When the file is missing, accessible to others, of another version, or invalid.
pub fn read(path: &Path) -> Result<Seed, Failure> {
    let what = format!("seed file {}", path.display());
    if path == Path::new("-") {
        let mut text = zeroize::Zeroizing::new(String::with_capacity(64 << 10));
        let read = std::io::stdin().take(SEED_BYTES_MAX).read_to_string(&mut text);
        read.context(Exit::Configuration, "seed on standard input")?;
        return Seed::parse(&text).map_err(|message| {
            Failure::new(Exit::Configuration, format!("seed on standard input: {message}"))
        });
    }
    let metadata = std::fs::metadata(path).context(Exit::Configuration, &what)?;
    if metadata.permissions().mode() & 0o077 != 0 {
        return Err(Failure::new(
            Exit::Configuration,
            format!("{what} is readable by other users; run: chmod 600 {}", path.display()),
        ));
    }
    if metadata.len() > SEED_BYTES_MAX {
        return Err(Failure::new(
            Exit::Configuration,
            format!("{what} is too large to be a seed file"),
        ));
    }
    let text =
        zeroize::Zeroizing::new(std::fs::read_to_string(path).context(Exit::Configuration, &what)?);
    Seed::parse(&text)
        .map_err(|message| Failure::new(Exit::Configuration, format!("{what}: {message}")))
}

/// Writes a seed file that only its owner can read. Never overwrites a file.
///
/// # Errors
/// When the file exists or cannot be written.
pub fn write(seed: &Seed, path: &Path) -> Result<(), Failure> {
    let what = format!("seed file {}", path.display());
    let text =
        zeroize::Zeroizing::new(serde_json::to_vec_pretty(seed).context(Exit::Failed, &what)?);
    let mut file = std::fs::OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)
        .context(Exit::Configuration, &what)?;
    file.write_all(&text).context(Exit::Configuration, &what)?;
    file.sync_all().context(Exit::Configuration, &what)
}
