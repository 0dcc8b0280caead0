//! The seed file, which a node or an edge needs to join: versioned JSON, mode 0600. It contains a one-use token, and
//! that of a node also a private key, so it must be kept secret until it has been used.

use std::io::{Read as _, Write as _};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;

use conclave_common::exit::{Context, Exit, Failure};
pub use conclave_operations::edge::EdgeSeed;
pub use conclave_operations::seed::{Seed, SeedRole};
use serde::Serialize;

/// Seed files have a few kilobytes; larger files are refused.
const SEED_BYTES_MAX: u64 = 1 << 20;

/// Reads a seed file. Only its owner may have access to it.
///
/// # Errors
/// When the file is missing, accessible to others, of another version, or invalid.
pub fn read(path: &Path) -> Result<Seed, Failure> {
    read_with(path, Seed::parse)
}

/// Reads the seed file of an edge.
///
/// # Errors
/// As [`read`].
pub fn read_edge(path: &Path) -> Result<EdgeSeed, Failure> {
    read_with(path, EdgeSeed::parse)
}

fn read_with<S>(path: &Path, parse: fn(&str) -> Result<S, String>) -> Result<S, Failure> {
    let what = format!("seed file {}", path.display());
    if path == Path::new("-") {
        let mut text = zeroize::Zeroizing::new(String::with_capacity(64 << 10));
        let read = std::io::stdin().take(SEED_BYTES_MAX).read_to_string(&mut text);
        read.context(Exit::Configuration, "seed on standard input")?;
        return parse(&text).map_err(|message| {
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
    parse(&text).map_err(|message| Failure::new(Exit::Configuration, format!("{what}: {message}")))
}

/// Writes a seed file that only its owner can read. Never overwrites a file.
///
/// # Errors
/// When the file exists or cannot be written.
pub fn write(seed: &Seed, path: &Path) -> Result<(), Failure> {
    write_json(seed, path)
}

/// Writes the seed file of an edge.
///
/// # Errors
/// As [`write()`].
pub fn write_edge(seed: &EdgeSeed, path: &Path) -> Result<(), Failure> {
    write_json(seed, path)
}

/// Checks that a seed file can be created, for a command that must not change anything otherwise.
///
/// # Errors
/// As [`write()`].
pub fn check_writable(path: &Path) -> Result<(), Failure> {
    let created = std::fs::File::create_new(path).and_then(|_| std::fs::remove_file(path));
    created.context(Exit::Configuration, format_args!("seed file {}", path.display()))
}

fn write_json(seed: &impl Serialize, path: &Path) -> Result<(), Failure> {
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
