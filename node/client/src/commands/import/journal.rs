//! The journal of an import: what is done so far, so that an interrupted import can resume.
//!
//! One JSON object per line: first a header, then each completed policy or value. It contains no values and no
//! hashes of them; a changed values file is recognized by its length and modification time.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use conclave_common::exit::{Context, Exit, Failure};
use serde::{Deserialize, Serialize};

/// Version of the file format.
const VERSION: u32 = 1;

/// Identifies the import that a journal belongs to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct JournalHeader {
    /// Version of the file format.
    version: u32,
    /// The server.
    pub(super) url: String,
    /// The account.
    pub(super) account: String,
    /// Length and modification time of the values file, if there is one.
    pub(super) values: Option<FileStamp>,
}

impl JournalHeader {
    /// The header for an import into an account of a server.
    pub(super) fn new(url: &str, account: &str, values: Option<FileStamp>) -> Self {
        Self { version: VERSION, url: url.to_owned(), account: account.to_owned(), values }
    }
}

/// Length and modification time of a file, to detect changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FileStamp {
    bytes: u64,
    modified_ns: u128,
}

impl FileStamp {
    /// Reads them from the file system.
    pub(super) fn of(path: &Path) -> Result<Self, Failure> {
        let metadata = fs::metadata(path).context(Exit::Configuration, path.display())?;
        let modified = metadata.modified().context(Exit::Configuration, path.display())?;
        let since = modified.duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        Ok(Self { bytes: metadata.len(), modified_ns: since.as_nanos() })
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum JournalLine {
    Import(JournalHeader),
    Policy { name: String, branch: String, sha256: String },
    Value(String),
}

/// The journal of one import.
pub(super) struct Journal {
    path: PathBuf,
    file: File,
    policies: BTreeMap<(String, String), String>,
    values: BTreeSet<String>,
}

impl Journal {
    /// Opens the journal, or creates it.
    ///
    /// # Errors
    /// When it belongs to another import, or is not a journal.
    pub(super) fn open(path: &Path, header: &JournalHeader) -> Result<Self, Failure> {
        let before = match fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(error).context(Exit::Configuration, path.display()),
        };
        let mut policies = BTreeMap::new();
        let mut values = BTreeSet::new();
        let mut known: Option<JournalHeader> = None;
        // An incomplete last line was being written when the import was interrupted.
        let whole = before.rfind('\n').map_or("", |at| &before[..=at]);
        for (number, text) in whole.lines().enumerate() {
            let line: JournalLine = serde_json::from_str(text).map_err(|error| {
                let number = number + 1;
                Failure::new(
                    Exit::Configuration,
                    format!("{}:{number}: not an import journal: {error}", path.display()),
                )
            })?;
            match line {
                JournalLine::Import(header) => known = Some(header),
                JournalLine::Policy { name, branch, sha256 } => {
                    policies.insert((name, branch), sha256);
                }
                JournalLine::Value(id) => {
                    values.insert(id);
                }
            }
        }
        if let Some(known) = &known {
            if (known.version, &known.url, &known.account)
                != (VERSION, &header.url, &header.account)
            {
                return Err(Failure::new(
                    Exit::Configuration,
                    format!(
                        "{} is the journal of an import into account {} of {}; delete it, or \
                         choose another file with --journal",
                        path.display(),
                        known.account,
                        known.url
                    ),
                ));
            }
            if known.values != header.values {
                // The values file has changed, so compare all values with the server again.
                values.clear();
            }
        }
        let is_fresh = known.as_ref() != Some(header);
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .mode(0o600)
            .open(path)
            .context(Exit::Configuration, path.display())?;
        file.set_len(whole.len() as u64).context(Exit::Configuration, path.display())?;
        let mut journal = Self { path: path.to_owned(), file, policies, values };
        if is_fresh {
            // Write the new header, so that the next run recognizes the changed values file.
            journal.rewrite(header)?;
        }
        Ok(journal)
    }

    /// Rewrites the file with the entries that are still valid.
    fn rewrite(&mut self, header: &JournalHeader) -> Result<(), Failure> {
        self.file.set_len(0).context(Exit::Configuration, self.path.display())?;
        self.write(&JournalLine::Import(header.clone()))?;
        let policies: Vec<_> = self.policies.clone().into_iter().collect();
        for ((name, branch), sha256) in policies {
            self.write(&JournalLine::Policy { name, branch, sha256 })?;
        }
        let values: Vec<_> = self.values.iter().cloned().collect();
        for id in values {
            self.write(&JournalLine::Value(id))?;
        }
        self.sync()
    }

    /// Whether this policy text is loaded into this branch already.
    pub(super) fn has_policy(&self, name: &str, branch: &str, sha256: &str) -> bool {
        let key = (name.to_owned(), branch.to_owned());
        self.policies.get(&key).is_some_and(|known| known == sha256)
    }

    /// Whether the value of this variable is set already.
    pub(super) fn has_value(&self, id: &str) -> bool {
        self.values.contains(id)
    }

    /// Records a loaded policy text.
    pub(super) fn record_policy(
        &mut self,
        name: &str,
        branch: &str,
        sha256: &str,
    ) -> Result<(), Failure> {
        let (name, branch, sha256) = (name.to_owned(), branch.to_owned(), sha256.to_owned());
        self.write(&JournalLine::Policy { name, branch, sha256 })?;
        self.sync()
    }

    /// Records a value that is set.
    pub(super) fn record_value(&mut self, id: &str) -> Result<(), Failure> {
        self.write(&JournalLine::Value(id.to_owned()))
    }

    /// Syncs the journal to disk.
    pub(super) fn sync(&mut self) -> Result<(), Failure> {
        self.file.sync_data().context(Exit::Configuration, self.path.display())
    }

    /// Removes the journal of a completed import.
    pub(super) fn finish(self) -> Result<(), Failure> {
        fs::remove_file(&self.path).context(Exit::Configuration, self.path.display())
    }

    fn write(&mut self, line: &JournalLine) -> Result<(), Failure> {
        let mut text = serde_json::to_vec(line).context(Exit::Failed, "journal")?;
        text.push(b'\n');
        self.file.write_all(&text).context(Exit::Configuration, self.path.display())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(url: &str, bytes: u64) -> JournalHeader {
        JournalHeader::new(url, "dev", Some(FileStamp { bytes, modified_ns: 1 }))
    }

    #[test]
    fn reopened_journal_ignores_incomplete_last_line() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("journal");
        let mut journal = Journal::open(&path, &header("https://a", 1)).unwrap();
        journal.record_policy("a.yml", "root", "00").unwrap();
        journal.record_value("x").unwrap();
        drop(journal);
        let mut text = fs::read(&path).unwrap();
        text.extend_from_slice(b"{\"value\":\"y");
        fs::write(&path, text).unwrap();
        let mut journal = Journal::open(&path, &header("https://a", 1)).unwrap();
        assert!(journal.has_policy("a.yml", "root", "00") && journal.has_value("x"));
        assert!(!journal.has_policy("a.yml", "root", "01") && !journal.has_value("y"));
        journal.record_value("z").unwrap();
        drop(journal);
        // With a changed values file, policies still count as loaded, values do not count as set.
        let journal = Journal::open(&path, &header("https://a", 2)).unwrap();
        assert!(journal.has_policy("a.yml", "root", "00") && !journal.has_value("z"));
        drop(journal);
        assert!(!Journal::open(&path, &header("https://a", 1)).unwrap().has_value("x"));
        let message = Journal::open(&path, &header("https://b", 1)).err().unwrap().message;
        assert!(message.contains("--journal"), "{message}");
    }
}
