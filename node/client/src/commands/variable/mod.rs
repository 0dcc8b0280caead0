//! Defines the `secret` commands, and implements `secret get`.

mod create;
mod delete;
mod delete_many;
mod destroy;
mod metadata;
mod writes;

use std::io::IsTerminal;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, Subcommand};
use conclave_common::exit::{Exit, Failure};
use conclave_domain::types::id::{IDENTIFIER_BYTES_MAX, ResourceKind};
use serde_json::{Map, Value, json};
use zeroize::Zeroizing;

use self::create::CreateArgs;
use self::delete::DeleteArgs;
use self::destroy::DestroyArgs;
use self::metadata::ShowSecretArgs;
use self::writes::{RestoreArgs, UpdateArgs};
use super::folders::copy::{CopyArgs, copy};
use super::folders::diff::{DiffFoldersArgs, diff};
use super::folders::export::{ExportFolderArgs, export};
use super::folders::import::{ImportFolderArgs, import};
use super::folders::moves::{MoveArgs, move_secrets};
use super::resources::FolderFilter;
use crate::routes::{batch, lookup};
use crate::session::Session;
use crate::terminal::output::{self, OutputFormat};

/// Create, read and update secrets.
#[derive(Debug, Subcommand)]
pub enum VariableCommand {
    /// List the secrets that are visible to you.
    ///
    /// On a terminal, the list has the current version of each secret and its time. Otherwise, it has one full ID per
    /// line.
    #[command(after_help = "\
Examples:
  conclave secret list
  conclave secret list shop/prod")]
    List(FolderFilter),
    /// Show the version, owner and annotations of a secret, without its value.
    #[command(after_help = "\
Example:
  conclave secret show app/db/password")]
    Show(ShowSecretArgs),
    /// Print the value of a secret, or the values of several secrets as JSON.
    #[command(after_help = "\
Examples:
  conclave secret get app/db/password
  conclave secret get app/db/password --version 3
  conclave secret get app/db/url app/db/password

When you request several secrets, binary values are printed as {\"base64\": …}, which `conclave migrate` accepts.")]
    Get(VariableGetArgs),
    /// Set the value of an existing secret.
    #[command(after_help = "\
Examples:
  conclave secret set app/db/password                 # Prompt for the value
  conclave secret set app/tls/key -f key.pem          # Store the exact contents of a file
  conclave secret set app/db/password --generate      # Generate a random value
  conclave secret set app/db/password --if-version 3  # Fail if someone else has changed it")]
    Set(UpdateArgs),
    /// Create a secret and set its first value. Fails if the secret already has a value.
    ///
    /// The secret is added to its folder, which requires write access to that folder. With --branch or --print, or if
    /// its ID contains no slash, it is declared in a policy instead.
    #[command(after_help = "\
Examples:
  conclave secret create shop/db/password               # Prompt for the value
  conclave secret create shop/db/password --generate    # Generate a random value
  conclave secret create shop/db/password --print       # Print the policy only")]
    Create(CreateArgs),
    /// List the versions of a secret, newest first, without their values.
    #[command(
        alias = "history",
        after_help = "\
Example:
  conclave secret versions app/db/password"
    )]
    Versions(ShowSecretArgs),
    /// Restore an earlier value by saving it as a new version.
    #[command(
        visible_alias = "rollback",
        after_help = "\
Example:
  conclave secret restore app/db/password --version 3"
    )]
    Restore(RestoreArgs),
    /// Delete secrets or a whole folder, including their values and permissions.
    ///
    /// The deletion is one change. You can revert it with `conclave undo` for the period set by history.undo_days (7
    /// days by default).
    #[command(after_help = "\
Examples:
  conclave secret delete app/db/password
  conclave secret delete shop/dev/OLD_KEY shop/dev/OLD_URL
  conclave secret delete shop/dev/ --dry-run    # Preview the deletion of a folder")]
    Delete(DeleteArgs),
    /// Permanently remove secret values from all members. This cannot be undone.
    #[command(after_help = "\
Examples:
  conclave secret destroy app/db/password --version 3 --wait
  conclave secret destroy app/old-token --deleted
  conclave secret destroy app/db/password --status")]
    Destroy(DestroyArgs),
    /// Import a dotenv, JSON or YAML file into a folder. Either all keys are written, or none.
    #[command(after_help = "\
Examples:
  conclave secret import .env shop/dev
  conclave secret import .env shop/dev --overwrite --dry-run
  conclave secret import - shop/dev --format json < secrets.json")]
    Import(ImportFolderArgs),
    /// Export the secrets of a folder as dotenv or JSON.
    #[command(after_help = "\
Examples:
  conclave secret export shop/dev --out .env
  conclave secret export shop/dev --format json")]
    Export(ExportFolderArgs),
    /// Compare two folders, without showing their values.
    #[command(after_help = "\
Examples:
  conclave secret diff shop/dev shop/prod
  conclave secret diff shop/staging shop/prod --exit-code")]
    Diff(DiffFoldersArgs),
    /// Copy a secret, or all secrets of a folder.
    #[command(after_help = "\
Examples:
  conclave secret copy shop/dev/API_KEY shop/prod/              # Keep the name
  conclave secret copy shop/dev/API_KEY shop/dev/OLD_API_KEY    # Use another name
  conclave secret copy shop/dev/ shop/staging/ --skip-existing  # Copy what is missing")]
    Copy(CopyArgs),
    /// Rename a secret, or move a secret or a folder, with all versions.
    ///
    /// The command shows who gains and loses access. You can revert the move with `conclave undo`.
    #[command(after_help = "\
Examples:
  conclave secret move shop/dev/DB_PASS shop/dev/DB_PASSWORD  # Rename a secret
  conclave secret move shop/dev/API_KEY shop/common/          # Keep the name
  conclave secret move shop/stage/ shop/staging/ --dry-run    # Preview the move of a folder")]
    Move(MoveArgs),
}

/// Arguments of `secret get`.
#[derive(Debug, Args)]
pub struct VariableGetArgs {
    /// IDs of the secrets, separated by spaces or commas. If a comma-separated list is not found, it is treated as
    /// a single ID.
    #[arg(required_unless_present = "id_option")]
    id: Vec<String>,
    /// Alternative to the ID argument. Can be repeated.
    #[arg(short = 'i', long = "id", value_name = "ID", conflicts_with = "id")]
    id_option: Vec<String>,
    /// Do not split IDs at commas.
    #[arg(short, long)]
    exact: bool,
    /// Version to read. Defaults to the current version.
    #[arg(short = 'n', long)]
    version: Option<u32>,
}

/// `conclave secret …`.
///
/// # Errors
/// When the server refuses.
pub async fn variable(command: VariableCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        VariableCommand::Get(args) => get(&args, output).await,
        VariableCommand::Set(args) => writes::set(args, output).await,
        VariableCommand::List(args) => metadata::list(args, output).await,
        VariableCommand::Show(args) => metadata::show(args, output).await,
        VariableCommand::Versions(args) => metadata::versions(args, output).await,
        VariableCommand::Create(args) => create::create(args, output).await,
        VariableCommand::Restore(args) => writes::restore(args, output).await,
        VariableCommand::Destroy(args) => destroy::destroy(args, output).await,
        VariableCommand::Delete(args) => delete::delete(args, output).await,
        VariableCommand::Import(args) => import(args, output).await,
        VariableCommand::Export(args) => export(args, output).await,
        VariableCommand::Diff(args) => diff(args, output).await,
        VariableCommand::Copy(args) => copy(args, output).await,
        VariableCommand::Move(args) => move_secrets(args, output).await,
    }
}

async fn get(args: &VariableGetArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let ids = if args.id.is_empty() { &args.id_option } else { &args.id };
    let split_ids: Vec<String> = ids
        .iter()
        .flat_map(|text| text.split(','))
        .map(|id| id.trim().to_owned())
        .filter(|id| !id.is_empty())
        .collect();
    // --version allows only one id, so do not split it.
    let is_exact = args.exact || args.version.is_some() || split_ids.len() <= ids.len();
    // Decide by lookups, because a read of a missing variable is audited as a failure.
    if is_exact || (have_values(&session, ids).await? && !have_values(&session, &split_ids).await?)
    {
        return read(&session, ids, args.version).await?.show(output);
    }
    read(&session, &split_ids, None).await?.show(output)
}

async fn have_values(session: &Session, texts: &[String]) -> Result<bool, Failure> {
    for text in texts {
        // A long list exceeds the maximum length of one ID.
        if text.len() > IDENTIFIER_BYTES_MAX {
            return Ok(false);
        }
        let id = lookup::resolve(session, ResourceKind::Variable, text).await?;
        if !lookup::has_value(session, &id).await? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The result of reading variables.
enum ReadValues {
    /// The value of one variable.
    Single(String, Zeroizing<Vec<u8>>),
    /// The values of several by their full ids.
    Several(Map<String, Value>),
}

async fn read(
    session: &Session,
    texts: &[String],
    version: Option<u32>,
) -> Result<ReadValues, Failure> {
    let resolve = |text| lookup::resolve(session, ResourceKind::Variable, text);
    if let [text] = texts {
        let value = lookup::value(session, &resolve(text).await?, version).await?;
        return Ok(ReadValues::Single(text.clone(), value));
    }
    if version.is_some() {
        return Err(Failure::new(Exit::Usage, "--version can be used with only one ID"));
    }
    let mut ids = Vec::new();
    for text in texts {
        ids.push(resolve(text).await?.identifier().to_owned());
    }
    Ok(ReadValues::Several(batch::values(&session.api, &session.token, &ids).await?))
}

impl ReadValues {
    fn show(self, output: OutputFormat) -> Result<(), Failure> {
        match (self, output) {
            (Self::Single(_, value), OutputFormat::Text) if std::io::stdout().is_terminal() => {
                output::print_verbatim_line(&value)
            }
            (Self::Single(_, value), OutputFormat::Text) => output::print_bytes(&value),
            (Self::Single(id, value), OutputFormat::Json) => match std::str::from_utf8(&value) {
                Ok(text) => output.show(&json!({ "id": id, "value": text }), String::new),
                Err(_) => output.show(
                    &json!({ "id": id, "value_base64": STANDARD.encode(&value) }),
                    String::new,
                ),
            },
            (Self::Several(values), _) => {
                let values = Value::Object(values);
                output.show(&values, || output::pretty_json(&values))
            }
        }
    }
}
