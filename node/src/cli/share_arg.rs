//! The option `--share`, and how commands read recovery shares.

use std::cell::RefCell;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use clap::Args;
use conclave_client::terminal::input;
use conclave_client::terminal::output::print_note;
use conclave_common::exit::{Exit, Failure};
use conclave_domain::model::recovery_set::RecoverySet;
use conclave_server::unseal::{RecoveryKey, ShareCollection};
use zeroize::Zeroizing;

/// Stands for `--share` without a file. No file can have this name.
const PROMPT: &str = "\0";
const START: &str = "conclave-share-";

/// The option `--share`.
#[derive(Debug, Args)]
pub(super) struct ShareArg {
    /// Use the recovery share in FILE (- for standard input), or prompt for one if FILE is omitted. Can be repeated.
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = PROMPT)]
    share: Vec<PathBuf>,
}

/// The text of a share that has not been checked.
pub(super) struct Entry {
    /// Its file and line, or nothing for a typed one.
    place: String,
    pub(super) text: Zeroizing<String>,
}

impl Entry {
    pub(super) fn report(&self, problem: impl std::fmt::Display) {
        print_note(format_args!("conclave: {}{problem}", self.place));
    }
}

impl ShareArg {
    pub(super) fn is_given(&self) -> bool {
        !self.share.is_empty()
    }

    /// Reads each file and prompts for each bare option, or once if there is no option at all.
    pub(super) fn read(&self) -> Result<Vec<Entry>, Failure> {
        let mut entries = self.read_files()?;
        let bare = self.share.iter().filter(|file| is_prompt(file)).count();
        let wanted = entries.len() + if self.is_given() { bare } else { 1 };
        while entries.len() < wanted {
            entries.extend(read_entries(None, "Recovery share: ")?);
            // Standard input is read to its end.
            if !is_interactive() {
                break;
            }
        }
        Ok(entries)
    }

    /// Collects enough shares of a set. A wrong one is reported, and the others still count.
    pub(super) fn collect(&self, set: RecoverySet) -> Result<ShareCollection, Failure> {
        let (id, threshold) = (set.id(), set.threshold);
        let mut shares = ShareCollection::new(set);
        let add = |shares: &mut ShareCollection, entries: Vec<Entry>| {
            for entry in entries {
                if let Err(error) = shares.add(&entry.text) {
                    entry.report(error);
                }
            }
        };
        add(&mut shares, self.read_files()?);
        let mut may_prompt = !self.is_given() || self.share.iter().any(|file| is_prompt(file));
        while may_prompt && shares.missing() > 0 {
            let next = shares.shares().len() + 1;
            let prompt = format!("Recovery share of the set {id} ({next} of {threshold}): ");
            add(&mut shares, read_entries(None, &prompt)?);
            may_prompt = is_interactive();
        }
        shares.key()?;
        Ok(shares)
    }

    /// Returns a function that collects the shares when it is first called, and then reuses them.
    pub(super) fn on_demand(&self) -> impl Fn(RecoverySet) -> Result<RecoveryKey, Failure> {
        let collected = RefCell::new(None);
        move |set| {
            let shares = collected.take().map_or_else(|| self.collect(set), Ok)?;
            let key = shares.key();
            collected.replace(Some(shares));
            key
        }
    }

    fn read_files(&self) -> Result<Vec<Entry>, Failure> {
        let mut entries = Vec::new();
        for file in self.share.iter().filter(|file| !is_prompt(file)) {
            if file.to_string_lossy().to_lowercase().starts_with(START) && !file.exists() {
                let text = "--share takes a file, because other users can see the command line; omit \
                            the value to be prompted, and consider replacing these shares";
                return Err(Failure::new(Exit::Usage, text));
            }
            entries.extend(read_entries(Some(file), "")?);
        }
        Ok(entries)
    }
}

fn is_prompt(file: &Path) -> bool {
    file.as_os_str() == PROMPT
}

fn is_interactive() -> bool {
    std::io::stdin().is_terminal()
}

/// Each line is a share, unless it is blank or a comment.
fn read_entries(file: Option<&Path>, prompt: &str) -> Result<Vec<Entry>, Failure> {
    let text = input::read_secret_text(file, prompt)?;
    let name = input::name(file.unwrap_or(Path::new("-")));
    let is_typed = file.is_none() && is_interactive();
    let lines = text.lines().zip(1..).flat_map(|(line, number)| {
        // Files that were joined each bring their byte order mark.
        line.split('\r').map(move |part| (part.trim_start_matches('\u{feff}').trim(), number))
    });
    let entries: Vec<Entry> = lines
        .filter(|(line, _)| !line.is_empty() && !line.starts_with('#'))
        .map(|(line, number)| Entry {
            place: if is_typed { String::new() } else { format!("{name}, line {number}: ") },
            text: Zeroizing::new(line.to_owned()),
        })
        .collect();
    if entries.is_empty() && !is_typed {
        return Err(Failure::new(Exit::Usage, format!("{name} contains no recovery share")));
    }
    Ok(entries)
}
