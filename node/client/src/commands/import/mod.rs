//! `import`: loads a directory of policy files and a file of values into an account. All files are validated
//! before anything is sent. A [`journal`] records what is done, so that an interrupted import resumes when it
//! is run again. [`remote`] imports from another server instead.

mod journal;
mod policy_files;
pub(crate) mod remote;
mod send;
mod values;
pub(crate) mod vault_access;
pub(crate) mod yaml;

use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use conclave_common::exit::{Context, Exit, Failure};
use serde_json::json;
use zeroize::Zeroizing;

use super::policy;
use crate::api::retry::IMPORT_WINDOW;
use crate::session::Session;
use crate::terminal::input;
use crate::terminal::labels::label;
use crate::terminal::output::OutputFormat;
use journal::{FileStamp, Journal, JournalHeader};
use policy_files::{ImportMode, PolicyFile};
use send::{ImportSummary, PolicySource, ensure_appendable, load_texts, set_values};

/// Arguments of `import`.
#[derive(Debug, Args)]
pub struct ImportArgs {
    /// Directory of policy files.
    #[arg(short = 'd', long = "dir", value_name = "DIR", required_unless_present_any = ["values", "source", "resume_schedules"])]
    folder: Option<PathBuf>,
    /// Manifest that maps policy files to branches. Defaults to `conclave-import.yml` in the directory. Without a
    /// manifest, each subdirectory corresponds to a branch.
    #[arg(long, value_name = "FILE", requires = "folder")]
    manifest: Option<PathBuf>,
    /// YAML file of `id: value` pairs. A file with the .json extension is parsed as JSON.
    #[arg(short, long, value_name = "FILE")]
    values: Option<PathBuf>,
    /// Load mode for policies that have no mode in the manifest.
    #[arg(long, value_enum, default_value = "load")]
    mode: ImportMode,
    /// Journal file used to resume an interrupted import. By default, it is stored with the input files.
    #[arg(long, value_name = "FILE")]
    journal: Option<PathBuf>,
    /// File to which the API keys of new users and hosts are appended (mode 0600).
    #[arg(long, value_name = "FILE", default_value = "conclave-import-keys.jsonl")]
    keys_file: PathBuf,
    /// Validate the input without importing it.
    #[arg(long)]
    check: bool,
    /// In replace mode, continue even if a file declares only a policy with the name of its branch. That policy
    /// is then nested inside the branch and replaces everything else in it.
    #[arg(long)]
    force: bool,
    /// Resume the password rotations and LDAP Sync schedules that an import paused: all of them, or those of the
    /// specified variables and webservices. With --check, only list them.
    #[arg(long, value_name = "KIND:ID", num_args = 0..)]
    #[arg(conflicts_with_all = ["folder", "values", "journal", "mode", "force", "source", "strict"])]
    resume_schedules: Option<Vec<String>>,
    #[command(flatten)]
    remote: remote::RemoteArgs,
}

/// `conclave migrate`.
///
/// # Errors
/// [`Exit::Configuration`] for invalid files, with file and line, before anything is sent; [`Exit::Refused`]
/// when the server refuses a policy or some values; [`Exit::Unavailable`] when no server answers.
pub async fn import(args: ImportArgs, output: OutputFormat) -> Result<(), Failure> {
    if let Some(ids) = &args.resume_schedules {
        return remote::resume(ids, args.check, &args.keys_file, output).await;
    }
    if args.remote.is_given() {
        return remote::import(&args.remote, args.check, &args.keys_file, output).await;
    }
    let texts = read_texts(&args)?;
    let source = args.values.as_deref().map(read_values).transpose()?;
    if args.check {
        let count = match (&args.values, &source) {
            (Some(path), Some(text)) => values::parse(path, text, None)?.len(),
            _ => 0,
        };
        return output.show(&json!({ "policies": texts.len(), "values": count }), || {
            let files = label("files", "texts");
            format!("{} policy {files} and {count} values are valid", texts.len())
        });
    }
    let mut session = Session::open().await?;
    session.api.set_retry_window(IMPORT_WINDOW);
    let account = session.api.account().to_owned();
    let entries = match (&args.values, source) {
        (Some(path), Some(text)) => values::parse(path, &text, Some(&account))?,
        _ => Vec::new(),
    };
    let stamp = args.values.as_deref().map(FileStamp::of).transpose()?;
    let header = JournalHeader::new(session.api.url(), &account, stamp);
    let mut journal = Journal::open(&journal_path(&args), &header)?;
    let mut tally = ImportSummary::default();
    if !texts.is_empty() {
        ensure_appendable(&args.keys_file)?;
    }
    load_texts(&mut session, &texts, Some(&mut journal), &args.keys_file, &mut tally).await?;
    let values_name = args.values.clone().unwrap_or_default();
    let entries = entries.iter().collect();
    let ended =
        set_values(&mut session, &values_name, entries, Some(&mut journal), &mut tally).await;
    journal.sync()?;
    tally.print_notes(&args.keys_file);
    output.show(&tally.to_json(), || tally.to_text())?;
    ended?;
    if tally.refused.is_empty() {
        return journal.finish();
    }
    Err(Failure::new(
        Exit::Refused,
        format!(
            "{} values were rejected; correct them and run the import again",
            tally.refused.len()
        ),
    ))
}

fn journal_path(args: &ImportArgs) -> PathBuf {
    if let Some(path) = &args.journal {
        return path.clone();
    }
    match (&args.folder, &args.values) {
        (Some(folder), _) => folder.join(".conclave-import.journal"),
        (None, values) => {
            let mut name = values.clone().unwrap_or_default().into_os_string();
            name.push(".journal");
            name.into()
        }
    }
}

fn read_texts(args: &ImportArgs) -> Result<Vec<PolicySource>, Failure> {
    let Some(folder) = &args.folder else { return Ok(Vec::new()) };
    let found = folder.join(policy_files::MANIFEST);
    let manifest = args.manifest.clone().or_else(|| found.is_file().then_some(found));
    let steps = if let Some(path) = &manifest {
        let text = input::decode_text(path, &input::read_bytes(path)?)?;
        policy_files::from_manifest(path, folder, &text, args.mode)?
    } else {
        let skip: Vec<PathBuf> = args.values.iter().cloned().collect();
        policy_files::from_directories(folder, args.mode, &skip)?
    };
    let read = |step: PolicyFile| {
        let text = input::decode_text(&step.file, &input::read_bytes(&step.file)?)?;
        if text.trim().is_empty() {
            return Err(values::error_at(&step.file, 1, "the policy file is empty"));
        }
        let bytes = Zeroizing::new(text.as_bytes().to_vec());
        let above = conclave_policy::parent_branch(&step.branch, &bytes);
        if let Some(above) = above.filter(|_| step.mode == ImportMode::Replace && !args.force) {
            let reason = policy::own_branch_error(&step.name, &step.branch, above);
            return Err(Failure::new(
                Exit::Configuration,
                format!("{reason}; use --force to continue anyway"),
            ));
        }
        Ok(PolicySource { step, bytes })
    };
    steps.into_iter().map(read).collect()
}

fn read_values(path: &Path) -> Result<Zeroizing<String>, Failure> {
    let bytes = fs::read(path).context(Exit::Configuration, path.display())?;
    let bytes = Zeroizing::new(bytes);
    input::decode_secret_text(path, &bytes).map_err(|failure| {
        Failure::new(failure.exit, format!("{failure}; encode binary values as base64"))
    })
}
