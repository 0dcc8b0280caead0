//! `variable export`: writes the secrets of a folder to standard output or to a private file.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use conclave_api_types::folders::FolderExport;
use conclave_common::exit::{Exit, Failure};
use reqwest::Method;
use serde::Serialize;

use super::route;
use crate::api::parse_response;
use crate::args::ids;
use crate::config::settings::PrivateFile;
use crate::session::Session;
use crate::terminal::output::{self, OutputFormat};

/// Arguments of `variable export`.
#[derive(Debug, Args)]
pub struct ExportFolderArgs {
    /// Folder to export, such as shop/dev.
    folder: String,
    /// Format of the export. Defaults to json if the name of the file ends in .json, and otherwise to dotenv.
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Write to this file (mode 0600) instead of standard output. An existing file is replaced atomically.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Omit the subfolders without a warning. Otherwise, JSON includes them, and the other formats warn about them.
    #[arg(long)]
    skip_subfolders: bool,
    /// Omit the keys that the format cannot represent, such as binary values, instead of failing.
    #[arg(long)]
    skip_unwritable: bool,
    /// Write nothing, and exit with code 7, if there is a warning.
    #[arg(long)]
    strict: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Format {
    /// For dotenv libraries.
    Dotenv,
    /// For `docker run --env-file`.
    Docker,
    /// For `source` and `eval` in a POSIX shell.
    Shell,
    /// An object with a string for each key.
    Json,
}

/// The result with `--output json`.
#[derive(Serialize)]
struct Exported<'a> {
    folder: &'a str,
    format: &'a str,
    count: usize,
    file: Option<String>,
    content: Option<&'a str>,
    warnings: &'a [String],
}

pub(crate) async fn export(args: ExportFolderArgs, output: OutputFormat) -> Result<(), Failure> {
    let path = args.out.as_deref().filter(|path| *path != Path::new("-"));
    let extension = path.and_then(Path::extension);
    let ends_in = |wanted: &str| extension.is_some_and(|name| name.eq_ignore_ascii_case(wanted));
    if args.format.is_none() && (ends_in("yml") || ends_in("yaml")) {
        let message = "--out names a YAML file, but an export cannot be YAML; use a name that ends in \
                       .env or .json, or specify --format";
        return Err(Failure::new(Exit::Usage, message));
    }
    let format = match (args.format, ends_in("json")) {
        (Some(Format::Json), _) | (None, true) => "json",
        (Some(Format::Docker), _) => "docker",
        (Some(Format::Shell), _) => "shell",
        (Some(Format::Dotenv), _) | (None, false) => "dotenv",
    };
    let file = path.map(open).transpose()?;
    let session = Session::open().await?;
    let folder = route::parse(&session, &args.folder)?;
    let request = route::request(Method::GET, "folder-exports", &folder)
        .query("format", format)
        .query_opt("skip_unwritable", args.skip_unwritable.then_some(true))
        .query_opt("skip_subfolders", args.skip_subfolders.then_some(true));
    let export: FolderExport =
        parse_response(&route::send(&session, &folder, request).await?.success()?)?;
    route::print_warnings(&export.warnings);
    if export.count == 0 && args.skip_unwritable && !export.warnings.is_empty() {
        let message = "nothing was exported, because all secrets were skipped; see the warnings";
        return Err(Failure::new(Exit::Refused, message));
    }
    if export.count == 0 {
        return Err(route::no_secrets(&folder));
    }
    if args.strict && !export.warnings.is_empty() {
        let message =
            "nothing was exported, because of the warnings; resolve them, or omit --strict";
        return Err(Failure::new(Exit::Refused, message));
    }
    let content = export.content.0.as_str();
    match file {
        Some(file) => file.replace(content.as_bytes())?,
        None if output == OutputFormat::Text => return output::print_bytes(content.as_bytes()),
        None => {}
    }
    let exported = Exported {
        folder: folder.identifier(),
        format,
        count: export.count,
        file: path.map(|path| path.display().to_string()),
        content: path.is_none().then_some(content),
        warnings: &export.warnings,
    };
    output.show(&exported, || {
        let secrets = if export.count == 1 { "secret" } else { "secrets" };
        let file = exported.file.as_deref().unwrap_or_default();
        format!("Exported {} {secrets} from {} to {file}", export.count, ids::short(&folder))
    })
}

/// The rename would replace a link or a device, such as /dev/stdout, instead of writing to it.
fn open(path: &Path) -> Result<PrivateFile, Failure> {
    if path.symlink_metadata().is_ok_and(|metadata| !metadata.is_file()) {
        let message = format!(
            "{} is not a regular file; specify another path, or omit --out",
            path.display()
        );
        return Err(Failure::new(Exit::Configuration, message));
    }
    PrivateFile::open(path)
}
