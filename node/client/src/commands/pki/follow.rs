//! `cert follow`: keeps files of a declared certificate fresh, and runs a command after each change.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::types::id::ResourceKind;
use serde_json::{Map, Value};
use tokio::process::Command;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use zeroize::Zeroizing;

use crate::api::retry;
use crate::args::ids;
use crate::events::{EventStream, Subscription};
use crate::files::atomic_directory::{self, File};
use crate::routes::{batch, lookup};
use crate::session::Session;
use crate::terminal::output::print_note;

/// The files; the last one may be missing in policy.
const FILES: [&str; 3] = ["tls.crt", "tls.key", "ca.crt"];
/// Shows that the command has not run for the present files yet.
const PENDING: &str = "..pending";
/// Longest pause after an error.
const PAUSE_MAX: Duration = Duration::from_mins(1);
/// Pause before the next attempt if the server provides no event stream.
const SUBSCRIBE_PAUSE: Duration = Duration::from_mins(5);

/// Arguments of `cert follow`.
#[derive(Debug, Args)]
pub struct FollowArgs {
    /// ID of the policy that declares the certificate.
    policy: String,
    /// Write tls.crt, tls.key and ca.crt into this directory.
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Shell command to run after each change, such as 'nginx -s reload'.
    #[arg(long, value_name = "COMMAND")]
    exec: Option<String>,
    /// Polling interval in seconds. Changes that the event stream reports are applied immediately.
    #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..))]
    every: u64,
    /// Write the files once and exit.
    #[arg(long)]
    once: bool,
}

/// `cert follow`.
///
/// # Errors
/// With `--once` any; otherwise only those of the start, and of the disk.
pub async fn follow(args: FollowArgs) -> Result<(), Failure> {
    let session = Session::open().await?;
    let changed = Notify::new();
    tokio::select! {
        result = keep_fresh(session, &args, &changed) => result,
        never = notify_changes(&args.policy, &changed), if !args.once => match never {},
    }
}

/// Errors are not fatal, because polling works without the stream.
async fn notify_changes(policy: &str, changed: &Notify) -> Infallible {
    loop {
        if let Err(error) = Box::pin(subscribe(policy, changed)).await {
            print_note(format!("Polling only, because the event stream is unavailable: {error}"));
        }
        sleep(SUBSCRIBE_PAUSE).await;
    }
}

async fn subscribe(policy: &str, changed: &Notify) -> Result<(), Failure> {
    let session = Session::open().await?;
    let account = session.api.account();
    let id = |name| ids::literal(account, ResourceKind::Variable, &format!("{policy}/{name}"));
    let resources = FILES.into_iter().map(id).collect::<Result<_, _>>()?;
    let subscription = Subscription { resources, restart: true, ..Subscription::default() };
    EventStream::new(session, subscription).on_change(|_| changed.notify_one()).await
}

async fn keep_fresh(
    mut session: Session,
    args: &FollowArgs,
    changed: &Notify,
) -> Result<(), Failure> {
    fs::create_dir_all(&args.dir).context(Exit::Configuration, args.dir.display())?;
    let every = Duration::from_secs(args.every);
    let mut pause = Duration::from_secs(1);
    // Files that are there and right need no reload.
    let mut known = read_present(&args.dir);
    loop {
        let found = fetch(&mut session, &args.policy).await;
        let found = match found {
            Ok(found) => found,
            Err(error) if args.once || !retry::may_pass(&error) => return Err(error),
            Err(error) => {
                print_note(format!("{error}; keeping the existing files and retrying"));
                timeout(pause, changed.notified()).await.ok();
                pause = (pause * 2).min(PAUSE_MAX);
                continue;
            }
        };
        pause = Duration::from_secs(1);
        let pending = args.dir.join(PENDING);
        if found != known {
            if args.exec.is_some() {
                fs::write(&pending, "").context(Exit::Configuration, pending.display())?;
            }
            write_version(&args.dir, &found)?;
            known = found;
            print_note(format!("{} has a new certificate", args.policy));
        }
        // A command that has failed, or was cut short, runs again.
        if let Some(command) = &args.exec
            && pending.exists()
            && run(command).await?
        {
            fs::remove_file(&pending).context(Exit::Configuration, pending.display())?;
        }
        if args.once && args.exec.is_some() && pending.exists() {
            return Err(Failure::new(
                Exit::Failed,
                "the files were written, but the --exec command failed",
            ));
        }
        if args.once {
            return Ok(());
        }
        timeout(every, changed.notified()).await.ok();
    }
}

type Files = BTreeMap<&'static str, Zeroizing<String>>;

/// Reads all files at one moment, so that they belong together.
async fn fetch(session: &mut Session, policy: &str) -> Result<Files, Failure> {
    session.renew().await?;
    let id = |name: &str| format!("{policy}/{name}");
    let account = session.api.account();
    let optional = ids::literal(account, ResourceKind::Variable, &id(FILES[2]))?;
    let count = if lookup::has_value(session, &optional).await? { 3 } else { 2 };
    let ids: Vec<String> = FILES[..count].iter().map(|name| id(name)).collect();
    let values: Map<String, Value> = batch::values(&session.api, &session.token, &ids).await?;
    let found = FILES.iter().filter_map(|name| {
        let value = values.get(&format!("{account}:variable:{}", id(name)))?.as_str()?;
        Some((*name, Zeroizing::new(value.to_owned())))
    });
    Ok(found.collect())
}

fn read_present(dir: &Path) -> Files {
    let read = |name: &&'static str| {
        Some((*name, Zeroizing::new(fs::read_to_string(dir.join(name)).ok()?)))
    };
    FILES.iter().filter_map(read).collect()
}

fn write_version(dir: &Path, files: &Files) -> Result<(), Failure> {
    let files = files.iter().map(|(name, text)| {
        let mode = if *name == "tls.key" { 0o600 } else { 0o644 };
        File { name, mode, contents: text.as_bytes() }
    });
    atomic_directory::replace(dir, files).context(Exit::Configuration, dir.display())
}

/// Runs a command; whether it was successful.
async fn run(command: &str) -> Result<bool, Failure> {
    let status = Command::new("sh").arg("-c").arg(command).status().await;
    let status = status.context(Exit::Configuration, "cannot run sh")?;
    if !status.success() {
        print_note(format!("{command:?} failed ({status}) and will be retried at the next check"));
    }
    Ok(status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_version_replaces_all_files_at_once_and_leaves_no_old_folder() {
        let folder = tempfile::tempdir().unwrap();
        let files = |text: &str| -> Files {
            FILES.iter().map(|name| (*name, Zeroizing::new(format!("{name} {text}")))).collect()
        };
        for text in ["1", "2", "3"] {
            write_version(folder.path(), &files(text)).unwrap();
            assert_eq!(read_present(folder.path()), files(text));
        }
        let names = fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().file_name());
        let mut names: Vec<String> = names.map(|name| name.into_string().unwrap()).collect();
        names.sort();
        assert_eq!(names.len(), 5, "{names:?}");
        assert_eq!(names.last().map(String::as_str), Some("tls.key"));
    }
}
