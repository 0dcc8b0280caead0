//! Combines the manifest and the values into the environment and the file contents that the command receives.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;

use conclave_api_types::file_writer::{Format, Style};

use super::format;
use super::manifest::{Entries, Layout, Manifest};
use super::values::Values;
use crate::api::escape_segment;
use crate::routes::batch::Secret;

/// The name of the file for `@SUMMONENVFILE` in the private directory.
pub(super) const ENV_FILE: &str = "environment";
pub(super) const ENV_FILE_PLACEHOLDER: &str = "@SUMMONENVFILE";
/// Linux's limit for `NAME=VALUE` and its terminator.
const VARIABLE_BYTES_MAX: usize = 128 << 10;

#[derive(Default, PartialEq, Eq)]
pub(super) struct Rendered {
    pub(super) environment: BTreeMap<String, Secret>,
    /// The files in the private directory, by name.
    pub(super) private_files: BTreeMap<String, Secret>,
    /// The contents of [`Manifest::files`], in the same order.
    pub(super) files: Vec<Secret>,
    /// About values that some readers of the files would change.
    pub(super) warnings: BTreeSet<String>,
}

impl Rendered {
    pub(super) fn new(
        manifest: &Manifest,
        values: &Values,
        directory: &Path,
        env_file: Option<Format>,
    ) -> Result<Self, String> {
        let mut private_files = BTreeMap::new();
        let mut resolve = |entries: &Entries, scope: &str| -> Result<BTreeMap<_, _>, String> {
            let resolved = entries.iter().map(|(name, entry)| {
                let mut value = values.resolve(entry)?;
                if entry.is_file {
                    let file = format!("{scope}-{}", escape_segment(name));
                    let path = directory.join(&file);
                    private_files.insert(file, value);
                    value = path.into_os_string().into_vec().into();
                }
                Ok((name.clone(), value))
            });
            resolved.collect()
        };
        let mut environment = values.keys.clone();
        environment.extend(resolve(&manifest.environment, "env")?);
        if let Some(section) = &manifest.section {
            environment.insert("SUMMON_ENV".to_owned(), section.as_bytes().to_vec().into());
        }
        environment.iter().try_for_each(|(name, value)| check_variable(name, value))?;
        let (mut files, mut warnings) = (Vec::new(), BTreeSet::new());
        for (number, file) in manifest.files.iter().enumerate() {
            let values = resolve(&file.entries, &number.to_string())?;
            let name = file.path.display().to_string();
            files.push(match &file.layout {
                Layout::Format(kind) => {
                    format::render(&name, (*kind, Style::Summon), &values, &mut warnings)?
                }
                Layout::Template(template) => {
                    template.render(&values).map_err(|message| format!("{name}: {message}"))?
                }
            });
        }
        if let Some(kind) = env_file {
            let layout = (kind, Style::Plain);
            let contents =
                format::render(ENV_FILE_PLACEHOLDER, layout, &environment, &mut warnings)?;
            private_files.insert(ENV_FILE.to_owned(), contents);
        }
        Ok(Self { environment, private_files, files, warnings })
    }
}

/// A running command must not be stopped for a value with which it cannot be started again.
fn check_variable(name: &str, value: &[u8]) -> Result<(), String> {
    let problem = if value.contains(&0) {
        "contains a NUL byte"
    } else if name.len() + value.len() + 2 > VARIABLE_BYTES_MAX {
        "is too large"
    } else {
        return Ok(());
    };
    Err(format!("cannot set {name}, because its value {problem}; pass it as a file with !var:file"))
}
