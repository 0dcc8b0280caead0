//! Verifies that exports and archives are intact and together form one chain.
//!
//! The signature of the newest file covers all earlier records through their hashes, so the files are linked backward
//! from it, and only its key must be trusted. Files can overlap, because interrupted archiving is repeated.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::audit::{AuditChainError, ChainVerifier, RECORD_BYTES_MAX};
use conclave_domain::model::records::Digest;
use conclave_domain::types::digest::hex;

use super::export::{self, VerifiedChain};

const STDIN: &str = "-";
/// A longer line is split, and then fails verification.
const LINE_BYTES_MAX: u64 = 4 * RECORD_BYTES_MAX as u64;

/// The lines of an export, which may be compressed.
pub fn lines<'a>(
    mut input: impl Read + 'a,
) -> io::Result<impl Iterator<Item = io::Result<String>> + 'a> {
    let mut magic = Vec::new();
    input.by_ref().take(4).read_to_end(&mut magic)?;
    // Parallel compressors start with a skippable frame (RFC 8878, section 3.1.2).
    let is_compressed = matches!(magic[..], [0x50..=0x5f, 0x2a, 0x4d, 0x18])
        || magic == zstd::zstd_safe::MAGICNUMBER.to_le_bytes();
    let input = io::Cursor::new(magic).chain(input);
    let text: Box<dyn Read + 'a> =
        if is_compressed { Box::new(zstd::Decoder::new(input)?) } else { Box::new(input) };
    let mut text = BufReader::new(text);
    Ok(std::iter::from_fn(move || text.by_ref().take(LINE_BYTES_MAX).lines().next()))
}

/// Verifies files that are given in any order; `-` is standard input. `trusted` is the key of the newest file.
///
/// # Errors
/// When a file cannot be read. The inner error is the result of the verification.
pub fn verify_files(
    paths: &[PathBuf],
    trusted: Option<&[u8; 32]>,
) -> Result<Result<VerifiedChain, AuditChainError>, Failure> {
    let verified = match paths {
        [path] => VerifiedFile::read(path, trusted, 0).map(|file| file.chain),
        _ => verify_linked(paths, trusted),
    };
    match verified {
        Ok(chain) => Ok(Ok(chain)),
        Err(VerifyError::Broken(broken)) => Ok(Err(broken)),
        Err(VerifyError::Failed(failure)) => Err(failure),
    }
}

fn verify_linked(
    paths: &[PathBuf],
    trusted: Option<&[u8; 32]>,
) -> Result<VerifiedChain, VerifyError> {
    if paths.iter().any(|path| path == Path::new(STDIN)) {
        let text = "--file - cannot be combined with other files; save the input to a file first";
        return Err(Failure::new(Exit::Usage, text).into());
    }
    let files = paths.iter().map(|path| VerifiedFile::read(path, None, 0));
    let mut files = files.collect::<Result<Vec<_>, _>>()?;
    let is_trusted = |chain: &VerifiedChain| trusted.is_none_or(|key| hex(key) == chain.key);
    files.sort_by_key(|file| (file.chain.last, is_trusted(&file.chain)));
    let mut later = files.pop().ok_or_else(|| Failure::new(Exit::Usage, "specify --file"))?;
    if !is_trusted(&later.chain) {
        return Err(broken(0, "the audit key of the newest file does not match --key", later.path));
    }
    let mut whole = later.chain.clone();
    while let Some(file) = files.pop() {
        let overlap = later.link_to(&file)?;
        if file.chain.first < whole.first {
            whole.first = file.chain.first;
            whole.gaps += file.chain.gaps - overlap.gaps;
            whole.checkpoints += file.chain.checkpoints - overlap.checkpoints;
            later = file;
        }
    }
    Ok(whole)
}

#[derive(Debug, thiserror::Error)]
enum VerifyError {
    #[error(transparent)]
    Broken(AuditChainError),
    #[error(transparent)]
    Failed(#[from] Failure),
}

fn broken(number: u64, reason: &str, path: &Path) -> VerifyError {
    VerifyError::Broken(AuditChainError {
        number,
        reason: format!("{reason} ({})", path.display()),
    })
}

/// The last hash and the totals of the first records of a file.
#[derive(Clone, Copy, Default)]
struct Prefix {
    hash: Option<Digest>,
    gaps: u64,
    checkpoints: u64,
}

struct VerifiedFile<'a> {
    path: &'a Path,
    chain: VerifiedChain,
    prefix: Prefix,
}

impl<'a> VerifiedFile<'a> {
    /// The prefix consists of the records before `prefix_end`. If there are none, it has the file's base hash.
    fn read(
        path: &'a Path,
        trusted: Option<&[u8; 32]>,
        prefix_end: u64,
    ) -> Result<Self, VerifyError> {
        let input: Box<dyn Read> = if path == Path::new(STDIN) {
            Box::new(io::stdin().lock())
        } else {
            Box::new(File::open(path).context(Exit::Configuration, path.display())?)
        };
        let (mut next, mut prefix) = (0, Prefix::default());
        let observe = |verifier: &ChainVerifier| {
            next = verifier.next_number();
            if prefix.hash.is_none() || next == prefix_end {
                let (gaps, checkpoints) = (verifier.gaps(), verifier.checkpoints());
                prefix = Prefix { hash: Some(verifier.hash()), gaps, checkpoints };
            }
        };
        let verified = match lines(input).and_then(|lines| export::verify(lines, trusted, observe))
        {
            // Errors that do not come from the operating system are caused by the content.
            Err(error) if error.raw_os_error().is_none() => {
                return Err(broken(
                    next,
                    &format!("the data is truncated or damaged: {error}"),
                    path,
                ));
            }
            result => result.context(Exit::Configuration, path.display())?,
        };
        let chain = verified.map_err(|error| broken(error.number, &error.reason, path))?;
        Ok(Self { path, chain, prefix })
    }

    /// Checks that this file continues one that ends no later, and returns its records up to that end.
    fn link_to(&self, earlier: &Self) -> Result<Prefix, VerifyError> {
        let (first, next) = (self.chain.first, earlier.chain.last + 1);
        if next < first {
            let reason = format!("missing; the next file begins at record {first}");
            return Err(broken(next, &reason, self.path));
        }
        let reread = (next > first).then(|| Self::read(self.path, None, next)).transpose()?;
        let Self { chain, prefix, .. } = reread.as_ref().unwrap_or(self);
        if *chain != self.chain || prefix.hash.is_none_or(|hash| hex(&hash.0) != earlier.chain.hash)
        {
            let reason = format!("its hash differs from the one in {}", self.path.display());
            return Err(broken(earlier.chain.last, &reason, earlier.path));
        }
        Ok(*prefix)
    }
}
