//! `conclave watch`: prints changes as they happen, and runs a command for each.

mod cursor_file;
pub(crate) mod exec;

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use clap::Args;
use clap::builder::{NonEmptyStringValueParser, TypedValueParser as _};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::types::id::Id;

use crate::args::ids;
use crate::events::text::describe;
use crate::events::{EventStream, Message, Subscription};
use crate::routes::{id_hints, lookup};
use crate::session::Session;
use crate::terminal::output::{OutputFormat, print, print_note};

/// Arguments of `watch`.
#[derive(Debug, Args)]
pub struct WatchArgs {
    /// Resources or folders to watch, such as app/db/password, app/db/ or group:ops. Defaults to all visible resources.
    #[arg(value_name = "ID", value_parser = ids::without_wildcard)]
    ids: Vec<String>,
    /// Watch the resources under this path, such as app/db.
    #[arg(long, value_name = "PATH")]
    #[arg(value_parser = NonEmptyStringValueParser::new().try_map(|text| crate::args::ids::path_prefix(&text)))]
    prefix: Option<String>,
    /// Filter by event type, such as secret-version-added.
    #[arg(long, value_name = "TYPE", value_parser = NonEmptyStringValueParser::new())]
    event: Option<String>,
    /// Start after this cursor or log index. By default, only new changes are shown.
    #[arg(long, value_name = "CURSOR", value_parser = NonEmptyStringValueParser::new())]
    after: Option<String>,
    /// Exit after this log index. Requires --after or a saved position.
    #[arg(long, value_name = "INDEX")]
    until: Option<u64>,
    /// Save the position in this file, and resume from it. A saved position overrides --after.
    #[arg(long, value_name = "FILE")]
    cursor_file: Option<PathBuf>,
    /// Shell command that receives each message as JSON on standard input. It is retried until it succeeds.
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new())]
    exec: Option<String>,
    /// If the cursor is no longer valid, report access-changed and continue from now instead of exiting.
    #[arg(long)]
    restart: bool,
}

/// Runs `conclave watch`.
///
/// # Errors
/// When the stream cannot be opened or resumed, or the cursor cannot be saved.
pub async fn watch(args: WatchArgs, output: OutputFormat) -> Result<(), Failure> {
    let WatchArgs { ids, prefix, event, after, until, cursor_file, exec, restart } = args;
    let mut saved = cursor_file.as_deref().map_or(Ok(None), cursor_file::read)?;
    if let (Some(saved), Some(_)) = (&saved, &after) {
        print_note(format_args!("Resuming from the saved cursor {saved}; --after is ignored."));
    }
    let after = saved.clone().or(after);
    if let Some(until) = until {
        check_range(after.as_deref(), until)?;
    }
    let session = Session::open().await?;
    let resources = resolve(&session, &ids).await?;
    let subscription = Subscription { resources, prefix, event, after, until, restart };
    let mut stream = EventStream::new(session, subscription);
    let mut announce = until.is_none() && io::stderr().is_terminal();
    while let Some(batch) = stream.next().await? {
        if std::mem::take(&mut announce) {
            print_note("Watching for changes. Press Ctrl+C to stop.");
        }
        for message in &batch.messages {
            handle(message, exec.as_deref(), output).await?;
        }
        if let Some(path) = &cursor_file
            && saved.as_ref() != Some(&batch.cursor)
        {
            cursor_file::write(path, &batch.cursor)?;
            saved = Some(batch.cursor);
        }
    }
    Ok(())
}

/// The server would return no changes, as if nothing had happened.
fn check_range(after: Option<&str>, until: u64) -> Result<(), Failure> {
    let is_later = |index: &str| index.parse().is_ok_and(|index: u64| index > until);
    let message = match after {
        None => "--until requires a starting position; specify --after".to_owned(),
        Some(after) if after.rsplit('.').next().is_some_and(is_later) => {
            format!("--until ({until}) must not precede the starting position ({after})")
        }
        Some(_) => return Ok(()),
    };
    Err(Failure::new(Exit::Usage, message))
}

/// An unknown ID is only a warning, because the resource may be created later.
async fn resolve(session: &Session, texts: &[String]) -> Result<Vec<Id>, Failure> {
    let mut resources = Vec::new();
    for text in texts {
        let id = ids::resource_or_folder(session.api.account(), text)?;
        if !lookup::is_visible(session, &id).await? {
            let name = ids::short(&id);
            if let Some(folder) = id_hints::intended(session, &id).await {
                print_note(format_args!("Watching the folder {}.", ids::short(&folder)));
                resources.push(folder);
            } else {
                print_note(format_args!(
                    "Warning: {name} does not exist or is not visible to you."
                ));
            }
        }
        resources.push(id);
    }
    Ok(resources)
}

async fn handle(
    message: &Message,
    command: Option<&str>,
    output: OutputFormat,
) -> Result<(), Failure> {
    let json = serde_json::to_string(message).context(Exit::Failed, "cannot write JSON")?;
    match output {
        OutputFormat::Text => print(describe(message))?,
        OutputFormat::Json => print(json.as_str())?,
    }
    match command {
        Some(command) => exec::deliver(command, &format!("{json}\n")).await,
        None => Ok(()),
    }
}
