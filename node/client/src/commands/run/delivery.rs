//! Writes the files of the command, reports what has changed, and removes the files at the end.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use conclave_api_types::file_writer::Format;
use conclave_common::exit::{Context, Exit, Failure};
use tempfile::{NamedTempFile, TempDir};

use super::manifest::{FileSpec, Manifest};
use super::platform::{Native, Platform as _};
use super::rendered::{ENV_FILE, Rendered};
use super::values::Values;
use crate::files::atomic_directory::{self, File};
use crate::routes::batch::Secret;
use crate::terminal::output::print_note;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Nothing,
    Files,
    Environment,
}

pub(super) struct Delivery<'a> {
    manifest: &'a Manifest,
    /// The format of `@SUMMONENVFILE`, if the command uses it.
    env_file_format: Option<Format>,
    private_directory: Option<TempDir>,
    current: Rendered,
    written: BTreeSet<&'a Path>,
}

impl<'a> Delivery<'a> {
    pub(super) fn new(
        manifest: &'a Manifest,
        env_file_format: Option<Format>,
    ) -> Result<Self, Failure> {
        manifest.files.iter().try_for_each(check_destination)?;
        let needs_directory =
            env_file_format.is_some() || manifest.entries().any(|entry| entry.is_file);
        let private_directory = needs_directory.then(create_private_directory).transpose()?;
        Ok(Self {
            manifest,
            env_file_format,
            private_directory,
            current: Rendered::default(),
            written: BTreeSet::new(),
        })
    }

    pub(super) fn environment(&self) -> &BTreeMap<String, Secret> {
        &self.current.environment
    }

    pub(super) fn env_file(&self) -> PathBuf {
        self.directory().join(ENV_FILE)
    }

    fn directory(&self) -> &Path {
        self.private_directory.as_ref().map_or(Path::new(""), TempDir::path)
    }

    pub(super) fn update(&mut self, values: &Values) -> Result<Change, Failure> {
        let next = Rendered::new(self.manifest, values, self.directory(), self.env_file_format)
            .map_err(|message| Failure::new(Exit::Configuration, message))?;
        if next == self.current {
            return Ok(Change::Nothing);
        }
        self.write(&next)?;
        for warning in next.warnings.difference(&self.current.warnings) {
            print_note(format_args!("conclave: warning: {warning}"));
        }
        let change = if next.environment == self.current.environment {
            Change::Files
        } else {
            Change::Environment
        };
        self.current = next;
        Ok(change)
    }

    /// Writes all contents before it replaces any file, so that a full disk changes nothing.
    fn write(&mut self, next: &Rendered) -> Result<(), Failure> {
        let mut staged = Vec::new();
        for (number, (file, contents)) in self.manifest.files.iter().zip(&next.files).enumerate() {
            if self.current.files.get(number) != Some(contents) {
                staged.push((
                    file,
                    stage(file, contents).context(Exit::Configuration, file.path.display())?,
                ));
            }
        }
        if next.private_files != self.current.private_files {
            let files = next.private_files.iter().map(|(name, contents)| File {
                name,
                mode: 0o600,
                contents,
            });
            atomic_directory::replace(self.directory(), files)
                .context(Exit::Configuration, self.directory().display())?;
        }
        for (FileSpec { path, overwrite, .. }, temporary) in staged {
            let replaces = *overwrite || self.written.contains(path.as_path());
            let result =
                if replaces { temporary.persist(path) } else { temporary.persist_noclobber(path) };
            result.context(Exit::Configuration, path.display())?;
            self.written.insert(path);
        }
        Ok(())
    }

    pub(super) fn remove_files(self) {
        for path in self.written {
            if let Err(error) = fs::remove_file(path)
                && error.kind() != io::ErrorKind::NotFound
            {
                print_note(format_args!(
                    "conclave: warning: cannot remove {}: {error}",
                    path.display()
                ));
            }
        }
    }
}

fn check_destination(file: &FileSpec) -> Result<(), Failure> {
    let problem = match file.path.symlink_metadata() {
        Ok(metadata) if !metadata.is_file() => "is not a regular file; specify another path",
        Ok(_) if !file.overwrite => "already exists; remove it, or set `overwrite: true`",
        _ => return Ok(()),
    };
    Err(Failure::new(Exit::Configuration, format!("{} {problem}", file.path.display())))
}

fn create_private_directory() -> Result<TempDir, Failure> {
    let mut builder = tempfile::Builder::new();
    builder.prefix("conclave-run-").permissions(Permissions::from_mode(0o700));
    let mut errors = Vec::new();
    for parent in Native::private_directories() {
        match builder.tempdir_in(&parent) {
            Ok(directory) => return Ok(directory),
            Err(error) => errors.push(error.to_string()),
        }
    }
    let text = format!(
        "cannot create a directory: {}; set XDG_RUNTIME_DIR to a writable one",
        errors.join("; ")
    );
    Err(Failure::new(Exit::Configuration, text))
}

fn stage(file: &FileSpec, contents: &[u8]) -> io::Result<NamedTempFile> {
    let parent = file.path.parent().unwrap_or(&file.path);
    let parent_mode = match file.mode {
        mode if mode & 0o007 != 0 => 0o755,
        mode if mode & 0o070 != 0 => 0o750,
        _ => 0o700,
    };
    DirBuilder::new().recursive(true).mode(parent_mode).create(parent)?;
    let mut temporary = NamedTempFile::new_in(parent)?;
    temporary.write_all(contents)?;
    temporary.as_file().set_permissions(Permissions::from_mode(file.mode))?;
    temporary.as_file().sync_all()?;
    Ok(temporary)
}
