//! `policy load|update|replace|show`: loads and shows policies.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::text;
use reqwest::{Method, StatusCode};
use zeroize::Zeroizing;

use super::api::{Caller, ClientRequest, ClientResponse, escape_segment, parse_response};
use super::input;
use super::session::session;
use super::settings::replace_private_file;
use crate::output::{self, OutputFormat};

/// The root policy.
const ROOT: &str = "root";

/// What can be done with policies.
#[derive(Debug, Subcommand)]
pub enum PolicyCommand {
    /// Add what the file declares; change and delete nothing (POST).
    #[command(after_help = "\
Examples:
  conclave policy load -b root -f policy.yml
  conclave policy load -b app -f - < app.yml
  conclave policy load -b root -f policy.yml --dry-run      preview the changes

The output contains the API keys of new users and hosts, which cannot be shown again.")]
    Load(PolicyLoadArgs),
    /// Add and change; delete only what the file explicitly deletes (PATCH).
    Update(PolicyLoadArgs),
    /// Replace everything in the branch with what the file declares (PUT).
    ///
    /// Deletes everything in the branch that the file does not declare, including secret values. The output of
    /// `policy show` must be loaded into the parent branch, so it is refused here.
    Replace(PolicyReplaceArgs),
    /// Print the current policy of a branch, as YAML that can be loaded again.
    ///
    /// Load the output for `root` into `root`. For any other branch, the output declares the branch itself, so load it
    /// into the parent branch, which is named in its first line.
    #[command(
        visible_alias = "fetch",
        after_help = "\
Examples:
  conclave policy show -b root
  conclave policy show -b app --depth 1 -f app.yml     to load it again: conclave policy update -b root -f app.yml
  conclave policy show -b app --output json"
    )]
    Show(PolicyShowArgs),
}

/// Arguments of a policy load.
#[derive(Debug, Args)]
pub struct PolicyLoadArgs {
    /// Policy to load into: `root`, or `app/prod`.
    #[arg(short, long)]
    branch: String,
    /// YAML file, `-` for standard input.
    #[arg(short, long)]
    file: PathBuf,
    /// Preview the changes, and who gains and loses access by them; change nothing.
    #[arg(long)]
    dry_run: bool,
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
}

/// Arguments of `policy show`.
#[derive(Debug, Args)]
pub struct PolicyShowArgs {
    /// Policy to show.
    #[arg(short, long)]
    branch: String,
    /// Write it to this file instead of standard output.
    #[arg(short, long)]
    file: Option<PathBuf>,
    /// Maximum depth of nested policies.
    #[arg(short, long)]
    depth: Option<u32>,
    /// Maximum number of resources, annotations and permissions.
    #[arg(short, long)]
    limit: Option<u32>,
}

/// `conclave policy load|update|replace|show`.
///
/// # Errors
/// When a file cannot be read or written, or the server refuses.
pub async fn policy(command: PolicyCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        PolicyCommand::Load(args) => {
            let text = read_policy(&args)?;
            load(Method::POST, "Loaded", args, text, output).await
        }
        PolicyCommand::Update(args) => {
            let text = read_policy(&args)?;
            load(Method::PATCH, "Updated", args, text, output).await
        }
        PolicyCommand::Replace(PolicyReplaceArgs { load: args, force }) => {
            let text = read_policy(&args)?;
            if let Some(above) = parent_branch(&args.branch, &text).filter(|_| !force) {
                let reason =
                    own_branch_error(&args.file.display().to_string(), &args.branch, above);
                if !args.dry_run {
                    return Err(Failure::new(
                        Exit::Usage,
                        format!("{reason}; pass --force to do it anyway"),
                    ));
                }
                output::print_note(reason);
            }
            load(Method::PUT, "Replaced", args, text, output).await
        }
        PolicyCommand::Show(args) => show(args, output).await,
    }
}

/// Reads a policy file and converts it to UTF-8. Invalid text is sent unchanged; the server then reports the
/// position of the error.
fn read_policy(args: &PolicyLoadArgs) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let bytes = input::read_bytes(&args.file)?;
    Ok(match text::decode(&bytes) {
        Ok(text) => Zeroizing::new(text.into_owned().into_bytes()),
        Err(_not_text) => bytes,
    })
}

/// The parent branch, if the text declares only the branch itself, like the output of [`show`]. Such a text must
/// be loaded into the parent.
pub(super) fn parent_branch<'b>(branch: &'b str, text: &[u8]) -> Option<&'b str> {
    let id = conclave_policy::single_policy_id(std::str::from_utf8(text).ok()?)?;
    match branch.strip_suffix(id.as_str())? {
        "" if branch == ROOT => None,
        "" => Some(ROOT),
        above => above.strip_suffix('/'),
    }
}

/// The error for an attempt to replace a branch with such a text.
pub(super) fn own_branch_error(file: &str, branch: &str, above: &str) -> String {
    format!(
        "{file} declares only the branch {branch} itself, so load it into the parent branch: \
         conclave policy update -b {above} -f {file}. Replacing {branch} with it would delete \
         everything in {branch}, including values"
    )
}

async fn load(
    method: Method,
    done: &str,
    args: PolicyLoadArgs,
    text: Zeroizing<Vec<u8>>,
    output: OutputFormat,
) -> Result<(), Failure> {
    let (api, token) = session().await?;
    let answer = api.load_policy(&token, method, &args.branch, text, args.dry_run).await?;
    if args.dry_run && answer.status == StatusCode::UNPROCESSABLE_ENTITY {
        // The output of the dry run describes the errors and their positions.
        output::show_document(&answer.body, output, output::pretty_json)?;
        return Err(Failure::new(Exit::Refused, dry_run_error(&answer)));
    }
    let body = answer.success()?;
    if !args.dry_run {
        output::print_note(format_args!("{done} policy '{}'", args.branch));
    }
    let document: Warnings = serde_json::from_slice(&body).unwrap_or_default();
    for warning in document.warnings {
        output::print_note(format_args!("Warning: {warning}"));
    }
    // Like Conjur's clients, always print the response: it contains new API keys.
    output::show_document(&body, output, output::pretty_json)
}

/// The part of a load's response that must not be overlooked.
#[derive(Default, serde::Deserialize)]
struct Warnings {
    warnings: Vec<String>,
}

/// The first error of a dry run as one line, in the format of a refused load.
fn dry_run_error(answer: &ClientResponse) -> String {
    let document: serde_json::Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    let error = &document["errors"][0];
    let mut text = "422 Unprocessable Entity. Invalid policy".to_owned();
    if let Some(message) = error["message"].as_str().and_then(|message| message.lines().next()) {
        text.extend([": ", message]);
    }
    if let (Some(line), Some(column)) = (error["line"].as_u64(), error["column"].as_u64()) {
        text.extend([" (line ", &line.to_string(), ", column ", &column.to_string(), ")"]);
    }
    text
}

async fn show(args: PolicyShowArgs, output: OutputFormat) -> Result<(), Failure> {
    let (api, token) = session().await?;
    let path = format!(
        "/policies/{}/policy/{}",
        escape_segment(api.account()),
        escape_segment(&args.branch)
    );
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
    let above = parent_branch(&args.branch, &body).filter(|_| output == OutputFormat::Text);
    if let Some(above) = above {
        let head = Text::line(format_args!(
            "# Current policy of {}. Load it into the parent branch: conclave policy update -b \
             {above}",
            args.branch
        ));
        body = Zeroizing::new([format!("{head}\n").as_bytes(), body.as_slice()].concat());
    }
    match &args.file {
        Some(file) if file != std::path::Path::new("-") => {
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
