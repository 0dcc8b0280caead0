//! Determines which policy file is loaded into which branch, and in what order: from a manifest, or from the
//! directory tree. Files in the top directory go into `root`, those in `app/db/` into the branch `app/db`;
//! parent directories come first, and files of a directory are sorted by name.

use std::fs;
use std::path::{Path, PathBuf};

use conclave_common::exit::{Context, Exit, Failure};
use reqwest::Method;

use super::values::error_at;
use super::yaml::{self, YamlNode, YamlValue};

/// The default manifest in the top directory.
pub(super) const MANIFEST: &str = "conclave-import.yml";
/// Maximum depth of nested directories.
const DEPTH_MAX: usize = 32;

/// How a policy file is loaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum ImportMode {
    /// Add records without changing existing ones (POST).
    Load,
    /// Add and update records, and apply explicit deletions (PATCH).
    Update,
    /// Replace everything in the branch with what the file declares (PUT).
    Replace,
}

impl ImportMode {
    /// The HTTP method.
    pub(super) fn method(self) -> Method {
        match self {
            Self::Load => Method::POST,
            Self::Update => Method::PATCH,
            Self::Replace => Method::PUT,
        }
    }

    fn parse(text: &str) -> Option<Self> {
        <Self as clap::ValueEnum>::from_str(text, false).ok()
    }
}

/// A policy file and where it is loaded.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PolicyFile {
    /// The file.
    pub(super) file: PathBuf,
    /// Its path relative to the top directory, for messages and the journal.
    pub(super) name: String,
    /// The policy that it is loaded into.
    pub(super) branch: String,
    /// How.
    pub(super) mode: ImportMode,
}

/// Finds the policy files of a directory without a manifest.
///
/// # Errors
/// When a directory cannot be read, or there is no policy file.
pub(super) fn from_directories(
    top: &Path,
    mode: ImportMode,
    skip: &[PathBuf],
) -> Result<Vec<PolicyFile>, Failure> {
    let mut steps = Vec::new();
    collect_files(top, &mut Vec::new(), mode, skip, &mut steps)?;
    steps.sort_by(|a, b| {
        let depth = |step: &PolicyFile| step.name.matches('/').count();
        depth(a).cmp(&depth(b)).then_with(|| a.name.cmp(&b.name))
    });
    if steps.is_empty() {
        return Err(Failure::new(
            Exit::Configuration,
            format!("{} contains no .yml or .yaml file", top.display()),
        ));
    }
    Ok(steps)
}

fn collect_files(
    folder: &Path,
    names: &mut Vec<String>,
    mode: ImportMode,
    skip: &[PathBuf],
    steps: &mut Vec<PolicyFile>,
) -> Result<(), Failure> {
    let entries = fs::read_dir(folder).context(Exit::Configuration, folder.display())?;
    for entry in entries {
        let entry = entry.context(Exit::Configuration, folder.display())?;
        let path = entry.path();
        let Some(name) = entry.file_name().to_str().map(str::to_owned) else {
            return Err(Failure::new(
                Exit::Configuration,
                format!("{}: the file name is not UTF-8", path.display()),
            ));
        };
        let is_text = path.extension().is_some_and(|end| end == "yml" || end == "yaml");
        if name.starts_with('.') || skip.iter().any(|known| is_same(known, &path)) {
            continue;
        }
        let kind = entry.file_type().context(Exit::Configuration, path.display())?;
        // Follow links to files only: links to directories could form a loop.
        if kind.is_dir() {
            if names.len() >= DEPTH_MAX {
                return Err(Failure::new(
                    Exit::Configuration,
                    format!("{}: directories are nested too deeply", path.display()),
                ));
            }
            names.push(name);
            collect_files(&path, names, mode, skip, steps)?;
            names.pop();
        } else if is_text && path.is_file() {
            let branch = if names.is_empty() { "root".to_owned() } else { names.join("/") };
            let mut full = names.clone();
            full.push(name);
            steps.push(PolicyFile { file: path, name: full.join("/"), branch, mode });
        }
    }
    Ok(())
}

fn is_same(a: &Path, b: &Path) -> bool {
    match (fs::canonicalize(a), fs::canonicalize(b)) {
        (Ok(a), Ok(b)) => a == b,
        _ => false,
    }
}

/// Reads the policy files from a manifest.
///
/// # Errors
/// What is invalid, with file and line.
pub(super) fn from_manifest(
    path: &Path,
    top: &Path,
    text: &str,
    mode: ImportMode,
) -> Result<Vec<PolicyFile>, Failure> {
    let wrong = |line: usize, reason: &str| error_at(path, line, reason);
    let root = yaml::parse(text).map_err(|(line, error)| wrong(line, &error))?;
    let root = root.ok_or_else(|| wrong(1, "expected `policies:`"))?;
    let YamlValue::Map(pairs) = root.value else {
        return Err(wrong(root.line, "expected `policies:`"));
    };
    let mut steps = Vec::new();
    for (key, value) in pairs {
        match (key.text(), value.value) {
            (Some("policies"), YamlValue::List(items)) => {
                for item in items {
                    steps.push(parse_policy_file(path, top, mode, item)?);
                }
            }
            (Some("policies"), _) => return Err(wrong(value.line, "expected a list of policies")),
            (other, _) => {
                let name = other.unwrap_or("that");
                return Err(wrong(key.line, &format!("unknown key {name}; expected `policies`")));
            }
        }
    }
    Ok(steps)
}

fn parse_policy_file(
    path: &Path,
    top: &Path,
    mode: ImportMode,
    item: YamlNode,
) -> Result<PolicyFile, Failure> {
    let wrong = |line: usize, reason: &str| error_at(path, line, reason);
    let YamlValue::Map(pairs) = item.value else {
        return Err(wrong(item.line, "expected `branch:` and `file:`"));
    };
    let (mut branch, mut file, mut mode) = (None, None, mode);
    for (key, value) in pairs {
        let text = value.text().map(str::to_owned);
        match (key.text(), text) {
            (Some("branch"), Some(text)) => branch = Some(text),
            (Some("file"), Some(text)) => file = Some((text, value.line)),
            (Some("mode"), Some(text)) => {
                mode = ImportMode::parse(&text)
                    .ok_or_else(|| wrong(value.line, "mode must be load, update or replace"))?;
            }
            (Some(name @ ("branch" | "file" | "mode")), None) => {
                return Err(wrong(key.line, &format!("{name} has no value")));
            }
            (name, _) => {
                let name = name.unwrap_or("that");
                return Err(wrong(
                    key.line,
                    &format!("unknown key {name}; expected branch, file or mode"),
                ));
            }
        }
    }
    let branch = branch.ok_or_else(|| wrong(item.line, "branch is missing"))?;
    let (name, line) = file.ok_or_else(|| wrong(item.line, "file is missing"))?;
    let file = top.join(&name);
    if !file.is_file() {
        return Err(wrong(line, &format!("file {} not found", file.display())));
    }
    Ok(PolicyFile { file, name, branch, mode })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_become_branches_parents_first() {
        let top = tempfile::tempdir().unwrap();
        fs::create_dir_all(top.path().join("app/db")).unwrap();
        for name in ["z.yml", "app/db/a.yaml", "app/b.yml", "app/a.yml", ".hidden.yml", "notes.md"]
        {
            fs::write(top.path().join(name), "- !user x\n").unwrap();
        }
        let steps = from_directories(top.path(), ImportMode::Load, &[]).unwrap();
        let got: Vec<_> = steps.iter().map(|s| (s.name.as_str(), s.branch.as_str())).collect();
        assert_eq!(
            got,
            [
                ("z.yml", "root"),
                ("app/a.yml", "app"),
                ("app/b.yml", "app"),
                ("app/db/a.yaml", "app/db"),
            ]
        );
    }

    #[test]
    fn invalid_manifest_is_refused_with_line_number() {
        let top = tempfile::tempdir().unwrap();
        fs::write(top.path().join("a.yml"), "- !user x\n").unwrap();
        let read =
            |text: &str| from_manifest(Path::new("m.yml"), top.path(), text, ImportMode::Load);
        let good = read("policies:\n- branch: root\n  file: a.yml\n  mode: replace\n").unwrap();
        assert_eq!((good[0].branch.as_str(), good[0].mode), ("root", ImportMode::Replace));
        let cases = [
            ("policies:\n- branch: root\n  file: b.yml\n", "m.yml:3: file "),
            ("policies:\n- branch: root\n", "m.yml:2: file is missing"),
            ("policies:\n- branch: root\n  file: a.yml\n  mode: x\n", "m.yml:4: mode must be"),
            ("steps: []\n", "m.yml:1: unknown key steps"),
        ];
        for (text, expected) in cases {
            let message = read(text).unwrap_err().message;
            assert!(message.contains(expected), "{text:?}: {message}");
        }
    }
}
