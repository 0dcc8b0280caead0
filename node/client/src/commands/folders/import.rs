//! `variable import`: stores the keys of a file in a folder. The server parses the file.

use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, ValueEnum};
use conclave_api_types::folders::{FileFormat, FolderChange, ImportedFile};
use conclave_common::exit::Failure;

use super::change::ChangeArgs;
use super::route;
use crate::session::Session;
use crate::terminal::input;
use crate::terminal::output::OutputFormat;

/// Arguments of `variable import`.
#[derive(Debug, Args)]
pub struct ImportFolderArgs {
    /// File to import, or `-` for standard input.
    file: PathBuf,
    /// Folder to store the secrets in, such as shop/dev.
    folder: String,
    /// Format of the file. Defaults to json for *.json, to yaml for *.yml and *.yaml, and otherwise to dotenv.
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// In a dotenv file, replace references such as ${NAME} with the values of earlier keys of the file.
    #[arg(long)]
    expand: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Format {
    Dotenv,
    Json,
    Yaml,
}

pub(crate) async fn import(args: ImportFolderArgs, output: OutputFormat) -> Result<(), Failure> {
    let file = ImportedFile {
        name: input::name(&args.file),
        format: args.format.map(|format| match format {
            Format::Dotenv => FileFormat::Dotenv,
            Format::Json => FileFormat::Json,
            Format::Yaml => FileFormat::Yaml,
        }),
        content: STANDARD.encode(input::read_bytes(&args.file)?).into(),
        expand: args.expand,
    };
    let session = Session::open().await?;
    let folder = route::parse(&session, &args.folder)?;
    let change = FolderChange { file: Some(file), ..FolderChange::default() };
    let result = args.change.send(&session, &folder, change).await?;
    args.change.show(&folder, &result, output)
}
