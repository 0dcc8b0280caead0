//! Reads the spool in order to send its records to the audit chain, and deletes files that are
//! fully in the chain.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

use conclave_domain::model::audit::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX, RECORD_BYTES_MAX};

/// Bytes read from a file at a time.
const READ_BYTES: usize = 64 << 10;

/// Consecutive records of a spool.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SpoolBatch {
    /// Number of the first.
    pub first: u64,
    /// Number of records missing directly before the first.
    pub lost: u64,
    /// Their texts, unchanged.
    pub records: Vec<String>,
}

/// Reads a spool's files. Keeps its position, so that reading on needs no search.
#[derive(Debug)]
pub struct SpoolReader {
    folder: PathBuf,
    open: Option<(PathBuf, BufReader<File>)>,
    /// Read, but not returned yet.
    pending: Option<(u64, String)>,
    /// Number of the next record.
    next: u64,
}

impl SpoolReader {
    /// Creates a reader for the spool in a directory.
    pub fn new(folder: PathBuf) -> Self {
        Self { folder, open: None, pending: None, next: 0 }
    }

    /// Reads up to `records` records, from number `from` to at most `through`. All of them must be
    /// fsynced. If records are missing at the start, the batch says how many; if all are missing,
    /// it contains only that count.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn read(&mut self, from: u64, through: u64, records: usize) -> io::Result<SpoolBatch> {
        if self.next != from {
            self.open = None;
            self.pending = None;
        }
        let mut batch = SpoolBatch { first: from, ..SpoolBatch::default() };
        let mut next = from;
        let mut bytes = 0;
        while next <= through && batch.records.len() < records.min(BATCH_RECORDS_MAX) {
            let (number, text) = match self.next_record_from(next)? {
                Some(found) if found.0 <= through => found,
                beyond => {
                    self.pending = beyond;
                    if batch.records.is_empty() {
                        next = through + 1;
                        batch = SpoolBatch { first: next, lost: next - from, records: Vec::new() };
                    }
                    break;
                }
            };
            let is_first = batch.records.is_empty();
            if !is_first && (number > next || bytes + text.len() > BATCH_BYTES_MAX) {
                self.pending = Some((number, text));
                break;
            }
            if is_first {
                (batch.first, batch.lost) = (number, number - from);
            }
            bytes += text.len();
            batch.records.push(text);
            next = number + 1;
        }
        self.next = next;
        Ok(batch)
    }

    /// Deletes files whose records all have numbers up to `through`, but never the newest file.
    ///
    /// # Errors
    /// When a file cannot be deleted.
    pub fn delete_through(&mut self, through: u64) -> io::Result<()> {
        let files = spool_files(&self.folder)?;
        for pair in files.windows(2) {
            let [(_, path), (next_first, _)] = pair else { continue };
            if *next_first > through.saturating_add(1) {
                break;
            }
            if self.open.as_ref().is_some_and(|(open, _)| open == path) {
                self.open = None;
            }
            std::fs::remove_file(path)?;
        }
        Ok(())
    }

    /// The next record with number `start` or higher.
    fn next_record_from(&mut self, start: u64) -> io::Result<Option<(u64, String)>> {
        if let Some(pending) = self.pending.take_if(|(number, _)| *number >= start) {
            return Ok(Some(pending));
        }
        self.pending = None;
        let mut line = Vec::new();
        loop {
            let Some((path, reader)) = &mut self.open else {
                let files = spool_files(&self.folder)?;
                // The last file that starts at or before it, or else the first file.
                let index = files.iter().rposition(|(first, _)| *first <= start).unwrap_or(0);
                let Some((_, path)) = files.get(index) else { return Ok(None) };
                self.open =
                    Some((path.clone(), BufReader::with_capacity(READ_BYTES, File::open(path)?)));
                continue;
            };
            line.clear();
            let read = reader.read_until(b'\n', &mut line)?;
            if line.last() != Some(&b'\n') {
                // The end of the file, or an incomplete line.
                reader.seek_relative(-i64::try_from(read).unwrap_or(0))?;
                let files = spool_files(&self.folder)?;
                let index = files.iter().position(|(_, known)| known == path);
                let after = index.and_then(|index| files.get(index + 1));
                let Some((_, path)) = after else { return Ok(None) };
                self.open =
                    Some((path.clone(), BufReader::with_capacity(READ_BYTES, File::open(path)?)));
                continue;
            }
            line.pop();
            let Some(number) = line_number(&line).filter(|number| *number >= start) else {
                continue;
            };
            // Damaged and oversized records count as lost.
            if line.len() <= RECORD_BYTES_MAX
                && let Ok(text) = String::from_utf8(std::mem::take(&mut line))
            {
                return Ok(Some((number, text)));
            }
            tracing::error!(number, "audit.spool contains a record that cannot be shipped");
        }
    }
}

/// The spool's files in order, each with the number of its first record.
pub(super) fn spool_files(folder: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let is_spool = name.starts_with("spool-");
        if is_spool && path.extension().is_some_and(|extension| extension == "jsonl") {
            files.push((first_number(&path), path));
        }
    }
    // Sort by the number of the first record, since the clock may have changed.
    files.sort();
    Ok(files)
}

fn first_number(path: &Path) -> u64 {
    let stem = path.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
    stem.rsplit('-').next().and_then(|number| number.parse().ok()).unwrap_or(0)
}

/// The sequence number at the start of a line.
pub(super) fn line_number(line: &[u8]) -> Option<u64> {
    let digits = line.strip_prefix(b"{\"seq\":")?;
    let end = digits.iter().position(|byte| !byte.is_ascii_digit())?;
    std::str::from_utf8(&digits[..end]).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(folder: &Path, first: u64, lines: &str) {
        let name = format!("spool-{:015}-{first:012}.jsonl", 7);
        std::fs::write(folder.join(name), lines).unwrap();
    }

    fn texts(numbers: impl IntoIterator<Item = u64>) -> Vec<String> {
        numbers.into_iter().map(|number| format!("{{\"seq\":{number},\"a\":1}}")).collect()
    }

    fn lines(numbers: impl IntoIterator<Item = u64>) -> String {
        texts(numbers).iter().flat_map(|text| [text.as_str(), "\n"]).collect()
    }

    #[test]
    fn records_are_read_across_files_and_after_torn_lines() {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path(), 1, &(lines(1..=3) + "{\"seq\":4,\"to"));
        write(folder.path(), 4, &lines(4..=6));
        let mut reader = SpoolReader::new(folder.path().to_owned());
        let batch = |first, lost, numbers| SpoolBatch { first, lost, records: texts(numbers) };
        assert_eq!(reader.read(1, 6, 2).unwrap(), batch(1, 0, 1..=2));
        assert_eq!(reader.read(3, 6, 9).unwrap(), batch(3, 0, 3..=6));
        // More records arrive, then reading restarts from an earlier position.
        write(folder.path(), 4, &lines(4..=8));
        assert_eq!(reader.read(7, 8, 9).unwrap(), batch(7, 0, 7..=8));
        assert_eq!(reader.read(5, 8, 9).unwrap(), batch(5, 0, 5..=8));
    }

    #[test]
    fn missing_records_are_reported_as_lost() {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path(), 5, &(lines(5..=6) + "damage\n" + &lines(9..=9)));
        let mut reader = SpoolReader::new(folder.path().to_owned());
        let batch = |first, lost, numbers: &[u64]| SpoolBatch {
            first,
            lost,
            records: texts(numbers.iter().copied()),
        };
        assert_eq!(reader.read(1, 9, 9).unwrap(), batch(5, 4, &[5, 6]));
        assert_eq!(reader.read(7, 9, 9).unwrap(), batch(9, 2, &[9]));
        assert_eq!(reader.read(10, 12, 1).unwrap(), batch(13, 3, &[]));
    }

    #[test]
    fn files_fully_in_the_chain_are_deleted_except_the_newest() {
        let folder = tempfile::tempdir().unwrap();
        for first in [1, 4, 7] {
            write(folder.path(), first, &lines(first..first + 3));
        }
        let mut reader = SpoolReader::new(folder.path().to_owned());
        let firsts =
            || spool_files(folder.path()).unwrap().iter().map(|(first, _)| *first).collect();
        let left = |reader: &mut SpoolReader, through| -> Vec<u64> {
            reader.delete_through(through).unwrap();
            firsts()
        };
        assert_eq!(left(&mut reader, 2), [1, 4, 7]);
        assert_eq!(left(&mut reader, 3), [4, 7]);
        assert_eq!(left(&mut reader, 100), [7]);
    }

    #[test]
    fn batch_size_is_limited() {
        let folder = tempfile::tempdir().unwrap();
        let long = |number: u64| {
            format!("{{\"seq\":{number},\"a\":\"{}\"}}\n", "x".repeat(BATCH_BYTES_MAX / 5))
        };
        write(folder.path(), 1, &(1..=9).map(long).collect::<String>());
        let mut reader = SpoolReader::new(folder.path().to_owned());
        assert_eq!(reader.read(1, 9, 9).unwrap().records.len(), 4);
        assert_eq!(reader.read(5, 9, 9).unwrap().first, 5);
    }
}
