//! `secret copy`: copies a secret or a folder on the server, so that no value passes through the client.

use std::collections::BTreeMap;

use clap::Args;
use conclave_api_types::folders::FolderChange;
use conclave_common::exit::{Exit, Failure};
use conclave_domain::types::id::{Id, ResourceKind};

use super::change::ChangeArgs;
use super::key::Key;
use super::route;
use crate::args::ids;
use crate::routes::lookup;
use crate::session::Session;
use crate::terminal::output::{OutputFormat, shell_word, with_hint};

/// Arguments of `secret copy`.
#[derive(Debug, Args)]
pub struct CopyArgs {
    /// ID of a secret, or a folder with a trailing slash.
    from: String,
    /// ID of the copy, or the folder to copy into, with a trailing slash.
    to: String,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(crate) async fn copy(args: CopyArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    if args.from.ends_with('/') {
        copy_folder(&session, &args, output).await
    } else {
        copy_key(&session, &args, output).await
    }
}

async fn copy_folder(
    session: &Session,
    args: &CopyArgs,
    output: OutputFormat,
) -> Result<(), Failure> {
    let (source, folder) = (route::parse(session, &args.from)?, route::parse(session, &args.to)?);
    let copy_from = Some(source.identifier().to_owned());
    let change = FolderChange { copy_from, ..FolderChange::default() };
    let result = args.change.send(session, &folder, change).await?;
    if result.keys.is_empty() {
        return Err(route::no_secrets(&source));
    }
    args.change.show(&folder, &result, output)
}

async fn copy_key(session: &Session, args: &CopyArgs, output: OutputFormat) -> Result<(), Failure> {
    let source = lookup::resolve(session, ResourceKind::Variable, &args.from).await?;
    if !lookup::is_visible(session, &source).await? {
        let hint = "To copy a folder, end its path with a slash.";
        return Err(with_hint(&lookup::not_found(&source), hint));
    }
    let (folder, name) = destination(session, &source, &args.to).await?;
    let copy = Some(BTreeMap::from([(name, source.identifier().to_owned())]));
    let change = FolderChange { copy, ..FolderChange::default() };
    let result = args.change.send(session, &folder, change).await?;
    if result.keys.is_empty() {
        let message =
            format!("{} is a dynamic secret, which cannot be copied", source.identifier());
        return Err(Failure::new(Exit::Refused, message));
    }
    args.change.show(&folder, &result, output)
}

/// The folder and the name of the copy of one secret.
async fn destination(session: &Session, source: &Id, text: &str) -> Result<(Id, String), Failure> {
    if text.ends_with('/') {
        let name = source.identifier().rsplit('/').next().unwrap_or_default();
        return Ok((route::parse(session, text)?, name.to_owned()));
    }
    let id = ids::of_kind(session.api.account(), ResourceKind::Variable, text)?;
    let usage = |problem: &str| {
        let folder = shell_word(&format!("{}/", id.identifier()));
        let message =
            format!("{text} {problem}; to copy the secret into a folder, specify {folder}");
        Failure::new(Exit::Usage, message)
    };
    let key = Key::of(&id).ok_or_else(|| usage("is not in a folder"))?;
    // A forgotten slash would create a variable beside the folder, which its permits do not cover.
    if route::namesake(session, &id).await?.is_some() {
        return Err(usage("is a folder"));
    }
    Ok((key.folder, key.name.to_owned()))
}
