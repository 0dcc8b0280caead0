//! `variable get|set`: reads and writes secret values.

use std::io::IsTerminal;
use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, Subcommand};
use conclave_common::exit::{Exit, Failure};
use serde_json::{Map, Value, json};
use zeroize::Zeroizing;

use super::api::{HttpsClient, Token};
use super::session::session;
use super::{batch, input};
use crate::output::{self, OutputFormat};

/// What can be done with variables.
#[derive(Debug, Subcommand)]
pub enum VariableCommand {
    /// Print a value, or several values as JSON.
    #[command(after_help = "\
Examples:
  conclave variable get -i app/db/password               the unchanged value
  conclave variable get -i app/db/password --version 3   an older one
  conclave variable get -i app/db/url,app/db/password    several, as one JSON object
  conclave variable get --exact -i 'a, b' -i c           two, one of which has a comma in its id

If there are several, binary values are printed as {\"base64\": …}, which `conclave import` accepts.")]
    Get(VariableGetArgs),
    /// Set a new value; older versions remain readable.
    #[command(after_help = "\
Examples:
  conclave variable set -i app/db/password               prompts for the value, without echo
  conclave variable set -i app/tls/key -f key.pem        the unchanged contents of a file
  pwgen -s 40 1 | tr -d '\\n' | conclave variable set -i app/db/password -f -")]
    Set(VariableSetArgs),
}

/// Arguments of `variable get`.
#[derive(Debug, Args)]
pub struct VariableGetArgs {
    /// Id of the variable; separate several with commas, or repeat the option. If they do not exist, the value is
    /// tried as one id that contains commas.
    #[arg(short, long, required = true)]
    id: Vec<String>,
    /// Do not split ids at commas.
    #[arg(short, long)]
    exact: bool,
    /// Version to read; by default the current one.
    #[arg(short = 'n', long)]
    version: Option<u32>,
}

/// Arguments of `variable set`.
#[derive(Debug, Args)]
pub struct VariableSetArgs {
    /// Id of the variable.
    #[arg(short, long)]
    id: String,
    /// The value. Others on this machine can see it while the command runs; prefer --file.
    #[arg(short, long, conflicts_with = "file")]
    value: Option<String>,
    /// Read the value unchanged from this file (`-` for standard input).
    #[arg(short, long)]
    file: Option<PathBuf>,
}

/// `conclave variable get|set`.
///
/// # Errors
/// When the server refuses.
pub async fn variable(command: VariableCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        VariableCommand::Get(args) => get(&args, output).await,
        VariableCommand::Set(args) => set(args, output).await,
    }
}

async fn get(args: &VariableGetArgs, output: OutputFormat) -> Result<(), Failure> {
    let (api, token) = session().await?;
    let split_ids: Vec<String> = (args.id.iter())
        .flat_map(|text| text.split(','))
        .map(|id| id.trim().to_owned())
        .filter(|id| !id.is_empty())
        .collect();
    // --version allows only one id, so do not split it.
    let is_exact = args.exact || args.version.is_some() || split_ids.len() <= args.id.len();
    if is_exact {
        return read(&api, &token, &args.id, args.version).await?.show(output);
    }
    let found = match read(&api, &token, &split_ids, None).await {
        Err(missing) if missing.exit == Exit::NotFound => {
            read(&api, &token, &args.id, None).await.map_err(|_| missing)?
        }
        found => found?,
    };
    found.show(output)
}

/// The result of reading variables.
enum ReadValues {
    /// The value of one variable.
    Single(String, Zeroizing<Vec<u8>>),
    /// The values of several by their full ids.
    Several(Map<String, Value>),
}

async fn read(
    api: &HttpsClient,
    token: &Token,
    ids: &[String],
    version: Option<u32>,
) -> Result<ReadValues, Failure> {
    if let [id] = ids {
        return Ok(ReadValues::Single(id.clone(), api.secret(token, id, version).await?));
    }
    if version.is_some() {
        return Err(Failure::new(Exit::Usage, "--version can be used with only one id"));
    }
    Ok(ReadValues::Several(batch::values(api, token, ids).await?))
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

async fn set(args: VariableSetArgs, output: OutputFormat) -> Result<(), Failure> {
    let value = match args.value {
        Some(value) => Zeroizing::new(value.into_bytes()),
        None => input::read_value(args.file.as_deref(), &format!("Value of {}: ", args.id))?,
    };
    let (api, token) = session().await?;
    api.set_secret(&token, &args.id, &value).await?;
    output.show(&json!({ "id": args.id, "set": true }), || "Value added".to_owned())
}
