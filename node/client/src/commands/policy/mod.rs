//! `policy load|update|replace|list|show`: loads and shows policies.
//!
//! The submodules load the policies that other commands generate, and describe the errors and warnings of a load.

pub(crate) mod edits;
mod impact;
mod load_error;
mod load_result;
pub(crate) mod load_warnings;

use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::types::id::ResourceKind;
use conclave_domain::types::text;
use conclave_policy::parent_branch;
use reqwest::{Method, StatusCode};
use zeroize::Zeroizing;

use self::load_error::LoadError;
use super::resources::{FolderFilter, list_kind};
use crate::api::{Caller, ClientRequest, LoadPurpose, escape_segment, parse_response};
use crate::config::settings::replace_private_file;
use crate::routes::lookup;
use crate::session::Session;
use crate::terminal::output::{self, OutputFormat, shell_word};
use crate::terminal::{input, progress};

/// Load and inspect policies.
#[derive(Debug, Subcommand)]
pub enum PolicyCommand {
    /// Add the records, memberships and permissions in a policy file, without deleting anything.
    #[command(after_help = "\
Examples:
  conclave policy load root policy.yml
  conclave policy load -b app -f - < app.yml
  conclave policy load root policy.yml --dry-run

The output is a summary on a terminal, and JSON otherwise. It contains the API keys of new users and hosts, which are
displayed only once.")]
    Load(PolicyLoadArgs),
    /// Add and update records, and apply !delete, !deny and !revoke statements.
    Update(PolicyLoadArgs),
    /// Replace the contents of a policy branch with a policy file.
    ///
    /// Whatever was loaded into the branch and is missing from the file is deleted, including secret values, and the
    /// roles and permits that commands have added. Revoked access is restored if the file declares it. On a terminal,
    /// the command names these changes and asks before it applies them. Use --dry-run to preview the changes, and `conclave undo` to revert them.
    Replace(PolicyReplaceArgs),
    /// List the policy branches that are visible to you.
    List(FolderFilter),
    /// Print the effective policy of a branch as YAML.
    ///
    /// For any branch other than `root`, the output declares the branch itself. To apply it again, load it into the
    /// parent branch, as shown in the first line of the output.
    #[command(
        visible_alias = "fetch",
        after_help = "\
Examples:
  conclave policy show root
  conclave policy show app --depth 1 -f app.yml
  conclave policy show app --output json"
    )]
    Show(PolicyShowArgs),
}

/// A branch that is positional or given with `-b`.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct BranchArg {
    /// Policy branch, such as root or app/prod.
    branch: Option<String>,
    /// Alternative to the BRANCH argument.
    #[arg(short = 'b', long = "branch", value_name = "BRANCH")]
    branch_option: Option<String>,
}

impl BranchArg {
    fn text(&self) -> &str {
        self.branch.as_deref().or(self.branch_option.as_deref()).unwrap_or_default()
    }
}

async fn resolve_branch(session: &Session, text: &str) -> Result<String, Failure> {
    Ok(lookup::resolve(session, ResourceKind::Policy, text).await?.identifier().to_owned())
}

/// Arguments of a policy load.
#[derive(Debug, Args)]
pub struct PolicyLoadArgs {
    /// Policy branch, such as root or app/prod.
    branch: Option<String>,
    /// Alternative to the BRANCH argument.
    #[arg(short = 'b', long = "branch", value_name = "BRANCH")]
    branch_option: Option<String>,
    /// Policy file in YAML, or `-` for standard input.
    file: Option<PathBuf>,
    /// Alternative to the FILE argument.
    #[arg(short = 'f', long = "file", value_name = "FILE")]
    file_option: Option<PathBuf>,
    /// Preview the changes without applying them. Prints a summary on a terminal, and JSON otherwise.
    #[arg(long)]
    dry_run: bool,
    /// Print the dry run as a summary even if standard output is not a terminal.
    #[arg(long, requires = "dry_run")]
    summary: bool,
}

impl PolicyLoadArgs {
    fn branch_and_file(&self) -> Result<(&str, &Path), Failure> {
        match (&self.branch_option, &self.branch, &self.file, &self.file_option) {
            (None, Some(branch), Some(file), None)
            | (None, Some(branch), None, Some(file))
            | (Some(branch), None, None, Some(file)) => Ok((branch, file)),
            // With `-b`, the first positional argument is the file.
            (Some(branch), Some(file), None, None) => Ok((branch, Path::new(file))),
            _ => Err(Failure::new(
                Exit::Usage,
                "exactly one policy branch and one file are required; specify them as \
                 `BRANCH FILE` or `-b BRANCH -f FILE`",
            )),
        }
    }
}

/// Arguments of `policy replace`.
#[derive(Debug, Args)]
pub struct PolicyReplaceArgs {
    #[command(flatten)]
    load: PolicyLoadArgs,
    /// Continue even if the file declares only a policy with the name of the branch. That policy is then nested
    /// inside the branch, and everything else in the branch is deleted.
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation on a terminal.
    #[arg(long)]
    yes: bool,
}

/// Arguments of `policy show`.
#[derive(Debug, Args)]
pub struct PolicyShowArgs {
    #[command(flatten)]
    branch: BranchArg,
    /// Write the policy to this file instead of standard output.
    #[arg(short, long)]
    file: Option<PathBuf>,
    /// Omit records that are more than this many levels below the branch. Do not use such output to replace a policy.
    #[arg(short, long)]
    depth: Option<u32>,
    /// Maximum number of resources, annotations and permissions.
    #[arg(short, long)]
    limit: Option<u32>,
}

/// `conclave policy load|update|replace|list|show`.
///
/// # Errors
/// When a file cannot be read or written, or the server refuses.
pub async fn policy(command: PolicyCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        PolicyCommand::Load(args) => load(Mode::Append, args, output).await,
        PolicyCommand::Update(args) => load(Mode::Update, args, output).await,
        PolicyCommand::Replace(args) => {
            load(Mode::Replace { force: args.force, yes: args.yes }, args.load, output).await
        }
        PolicyCommand::List(filter) => list_kind(Some("policy"), filter.into(), output).await,
        PolicyCommand::Show(args) => show(args, output).await,
    }
}

/// Reads a policy file and converts it to UTF-8. Invalid text is sent unchanged; the server then reports the
/// position of the error.
fn read_policy(file: &Path) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let bytes = input::read_within_limit(file)?.ok_or_else(|| {
        Failure::new(
            Exit::Usage,
            format!("{}: {}", input::name(file), conclave_policy::ParseRejection::TooLong),
        )
    })?;
    Ok(match text::decode(&bytes) {
        Ok(text) => Zeroizing::new(text.into_owned().into_bytes()),
        Err(_not_text) => bytes,
    })
}

/// The error for an attempt to replace a branch with a text that belongs in its parent.
pub(crate) fn own_branch_error(file: &str, branch: &str, above: &str) -> String {
    format!(
        "{file} declares only the branch {branch} itself, so load it into the parent branch: \
         conclave policy update -b {} -f {}. Replacing {branch} with this file would delete \
         everything in {branch}, including secret values",
        shell_word(above),
        shell_word(file)
    )
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Append,
    Update,
    Replace { force: bool, yes: bool },
}

async fn load(mode: Mode, args: PolicyLoadArgs, output: OutputFormat) -> Result<(), Failure> {
    let (branch, file) = args.branch_and_file()?;
    let text = read_policy(file)?;
    let session = Session::open().await?;
    let branch = resolve_branch(&session, branch).await?;
    if matches!(mode, Mode::Replace { force: false, .. })
        && let Some(above) = parent_branch(&branch, &text)
    {
        let reason = own_branch_error(&file.display().to_string(), &branch, above);
        if !args.dry_run {
            return Err(Failure::new(
                Exit::Usage,
                format!("{reason}; use --force to replace it anyway"),
            ));
        }
        output::print_note(reason);
    }
    let (method, done) = match mode {
        Mode::Append => (Method::POST, "Loaded"),
        Mode::Update => (Method::PATCH, "Updated"),
        Mode::Replace { .. } => (Method::PUT, "Replaced"),
    };
    let send = async |dry_run| {
        let label = format!("{} policy '{branch}'", if dry_run { "Checking" } else { "Loading" });
        let purpose = if dry_run { LoadPurpose::DryRun } else { LoadPurpose::ApplyAndReport };
        let request =
            session.api.load_policy(&session.token, method.clone(), &branch, text.clone(), purpose);
        progress::while_waiting(&label, request).await
    };
    let is_summary =
        output == OutputFormat::Text && (args.summary || std::io::stdout().is_terminal());
    let asks = matches!(mode, Mode::Replace { yes: false, .. })
        && !args.dry_run
        && input::is_interactive();
    let mut response = send(args.dry_run || asks).await?;
    if asks && response.status.is_server_error() {
        let hint = "The preview failed, and nothing was changed. To skip the preview, add --yes.";
        return Err(output::with_hint(&response.to_failure(), hint));
    }
    if asks && response.status.is_success() {
        impact::confirm(&branch, &parse_response(&response.body)?)?;
        response = send(false).await?;
    }
    if response.status == StatusCode::UNPROCESSABLE_ENTITY {
        if args.dry_run && !is_summary {
            output::show_document(&response.body, output, output::pretty_json)?;
        }
        let mut error = LoadError::new(&response);
        if mode == Mode::Append {
            let update = format!(
                "conclave policy update -b {} -f {}{}",
                shell_word(&branch),
                shell_word(&file.display().to_string()),
                if args.dry_run { " --dry-run" } else { "" }
            );
            error.explain_deletions(&text, &update);
        }
        // As in Conjur, a real load reports the position of syntax errors only.
        if !args.dry_run
            && !error.has_position()
            && let Ok(preview) = send(true).await
        {
            error.locate(&preview);
        }
        return Err(error.in_file(file));
    }
    let undo_index = response.undo_index;
    let body = response.success()?;
    let outcome =
        load_result::Outcome { branch: &branch, done, is_dry_run: args.dry_run, undo_index };
    outcome.show(parse_response(&body)?, &load_warnings::parse(&body), is_summary, output)
}

async fn show(args: PolicyShowArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let branch = resolve_branch(&session, args.branch.text()).await?;
    let Session { api, token, .. } = session;
    let path =
        format!("/policies/{}/policy/{}", escape_segment(api.account()), escape_segment(&branch));
    // The server chooses the output format by the content type of the request.
    let media_type = match output {
        OutputFormat::Text => "application/x-yaml",
        OutputFormat::Json => "application/json",
    };
    let ask = ClientRequest::new(Method::GET, path)
        .media_type(media_type)
        .query_opt("depth", args.depth)
        .query_opt("limit", args.limit);
    let mut body = api.send(Caller::Token(&token), ask).await?.success()?;
    let above = parent_branch(&branch, &body).filter(|_| output == OutputFormat::Text);
    if let Some(above) = above {
        let head = Text::line(format_args!(
            "# Current policy of {branch}. Load it into the parent branch: conclave policy update -b \
             {}",
            shell_word(above)
        ));
        body = Zeroizing::new([format!("{head}\n").as_bytes(), body.as_slice()].concat());
    }
    match &args.file {
        Some(file) if file != Path::new("-") => {
            replace_private_file(file, &body)?;
            let hint = above.map(|above| format!("; load it into the parent branch {above}"));
            output::print_note(format_args!(
                "Wrote {}{}",
                file.display(),
                hint.unwrap_or_default()
            ));
            Ok(())
        }
        _ => match output {
            OutputFormat::Text => output::print_document(&body),
            OutputFormat::Json => {
                let value: serde_json::Value = parse_response(&body)?;
                output.show(&value, String::new)
            }
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_policy_is_refused_with_the_limit_for_its_text() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(17 << 20).unwrap();
        let failure = read_policy(file.path()).err().unwrap();
        assert_eq!(failure.exit, Exit::Usage);
        assert!(failure.message.ends_with(&conclave_policy::ParseRejection::TooLong.to_string()));
    }

    #[test]
    fn text_that_declares_its_own_branch_belongs_into_parent_branch() {
        let above = |branch, text: &str| parent_branch(branch, text.as_bytes());
        let shown = "# a comment\n---\n- !policy\n  id: trap\n  body:\n  - !variable v\n";
        assert_eq!(above("trap", shown), Some("root"));
        assert_eq!(above("prod/trap", shown), Some("prod"));
        assert_eq!(above("a/b", "- !policy a/b"), Some("root"));
        for (branch, text) in [
            ("bear-trap", shown),
            ("root", shown),
            ("root", "- !policy root"),
            ("trap", "- !variable trap"),
            ("trap", "- !policy trap\n- !variable v"),
            ("trap", "- !policy [trap"),
        ] {
            assert_eq!(above(branch, text), None, "{branch}: {text}");
        }
    }
}
