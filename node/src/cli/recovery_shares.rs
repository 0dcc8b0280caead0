//! `conclave cluster keys recovery …`: creates recovery shares, and verifies one.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use conclave_client::terminal::input;
use conclave_client::terminal::output::{OutputFormat, print_note};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::model::recovery_set::{RecoveryRecord, RecoverySet};
use conclave_domain::types::digest::hex;
use conclave_operations::{GetKeys, PrivateText, ReplaceRecoveryShares};
use conclave_server::data_dir::NodeDir;
use conclave_server::unseal::{RecoveryKey, Share, ShareCollection, create_shares};
use serde_json::json;
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use super::config_arg::{ConfigArg, LoadConfig as _};
use super::share_arg::ShareArg;
use conclave_commands::connection::{Connection, NodeArg};
use conclave_commands::terminal::stdout::is_stdout;

/// Members report to the leader every few seconds.
const COVERAGE_DEADLINE: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// What the operator does with recovery shares.
#[derive(Debug, Subcommand)]
pub enum RecoveryCommand {
    /// Create a set of recovery shares, which replaces any earlier set.
    ///
    /// Run this command on any voter. It writes one file for each share. Enough shares unseal any member and open any
    /// later backup, whatever the unseal method, so give each file to a different person.
    #[command(after_help = "\
Example:
  conclave cluster keys recovery create --shares 5 --threshold 3 --out /mnt/usb/shares")]
    Create(CreateArgs),
    /// Check that a share belongs to the cluster's current set. The share is not sent to the server.
    #[command(after_help = "\
Examples:
  conclave cluster keys recovery verify                      prompts for the share
  conclave cluster keys recovery verify --share share.txt")]
    Verify(VerifyArgs),
}

/// Arguments of `keys recovery create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Number of shares to create, from 2 to 32.
    #[arg(long, value_name = "N", default_value_t = 5)]
    shares: u8,
    /// Number of shares that are required, at least 2.
    #[arg(long, value_name = "N", default_value_t = 3)]
    threshold: u8,
    /// Directory for the files. It is created if it does not exist.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

/// Arguments of `keys recovery verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    #[command(flatten)]
    target: NodeArg,
    #[command(flatten)]
    share: ShareArg,
}

pub(super) async fn run(command: RecoveryCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        RecoveryCommand::Create(args) => create(&args, output).await,
        RecoveryCommand::Verify(args) => verify(&args, output).await,
    }
}

/// A new set whose shares are in files, but which the cluster does not have yet.
pub(super) struct NewShares {
    set: RecoverySet,
    authentication_key: Zeroizing<[u8; 32]>,
    pub(super) files: Vec<PathBuf>,
}

impl NewShares {
    /// Writes the shares, and checks that they can be read back and combined.
    pub(super) fn write(
        out: &Path,
        data: &Path,
        count: u8,
        threshold: u8,
    ) -> Result<Self, Failure> {
        let (set, shares) = create_shares(count, threshold)?;
        check_directory(out, data)?;
        let name = |share: &Share| out.join(format!("share-{}-{}.txt", set.id(), share.number()));
        let files: Vec<PathBuf> = shares.iter().map(name).collect();
        let key = write_files(out, &files, &shares)
            .context(Exit::Configuration, format_args!("cannot write to {}", out.display()))
            .and_then(|()| read_back(&set, &files))
            .inspect_err(|_| remove_files(&files))?;
        Ok(Self { set, authentication_key: Zeroizing::new(key.authentication_key()), files })
    }

    pub(super) fn record(&self) -> RecoveryRecord {
        RecoveryRecord { set: self.set.clone(), authentication_key: *self.authentication_key }
    }

    pub(super) fn discard(&self) {
        remove_files(&self.files);
    }

    pub(super) fn to_text(&self) -> Text {
        let (id, threshold, count) = (self.set.id(), self.set.threshold, self.files.len());
        Text::line(format_args!("Created the set {id}. Any {threshold} of these {count} shares are enough:"))
            .then(Text::lines(self.files.iter().map(|file| format!("  {}", file.display()))))
            .then("Give each file to a different person, record the ID of the set, and delete the files here.")
    }
}

fn remove_files(files: &[PathBuf]) {
    for file in files {
        if std::fs::remove_file(file).is_err_and(|error| error.kind() != io::ErrorKind::NotFound) {
            print_note(format_args!("Delete {}, which opens nothing.", file.display()));
        }
    }
}

async fn create(args: &CreateArgs, output: OutputFormat) -> Result<(), Failure> {
    let data = args.config.load()?.node.data;
    let new = NewShares::write(&args.out, &data, args.shares, args.threshold)?;
    let mut connection = Connection::Socket(data);
    let keys = connection.send(&GetKeys {}).await.inspect_err(|_| new.discard())?;
    let replaced = keys.recovery_shares.map(|earlier| earlier.id);
    let (set, id, files) = (&new.set, new.set.id(), &new.files);
    let authentication_key = PrivateText::new(hex(&*new.authentication_key));
    let committed =
        connection.send(&ReplaceRecoveryShares { set: set.to_hex(), authentication_key }).await;
    let status = committed.inspect_err(|failure| {
        if [Exit::Refused, Exit::Usage].contains(&failure.exit) {
            return new.discard();
        }
        print_note(format_args!(
            "The set {id} may still take effect. Keep its files in {} until `conclave cluster keys status` shows \
             which set the cluster uses.",
            args.out.display()
        ));
    })?;
    let mut uncovered = status.recovery_shares.map_or_default(|now| now.uncovered);
    let deadline = Instant::now() + COVERAGE_DEADLINE;
    while !uncovered.is_empty() && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        // The set is committed, so a failure to ask must not hide the result.
        let status = connection.send(&GetKeys {}).await.ok();
        uncovered =
            status.and_then(|one| one.recovery_shares).map_or(uncovered, |now| now.uncovered);
    }
    let (count, threshold) = (args.shares, args.threshold);
    let result = json!({
        "id": id, "shares": count, "threshold": threshold, "files": files, "replaced": replaced, "uncovered": uncovered,
    });
    output.show(&result, || {
        new.to_text()
            .then(coverage(&uncovered))
            .then("Earlier backups do not open with these shares, so create a new backup.")
            .then(Text::lines(replaced.iter().map(|earlier| {
                format!(
                    "The replaced set {earlier} still opens earlier backups, members that are not covered yet, and \
                     earlier copies of their disks. Such a copy reveals the member's master key, so run `conclave cluster keys \
                     rewrap` on every member. `conclave cluster keys status` lists those that remain."
                )
            })))
    })
}

fn check_directory(out: &Path, data: &Path) -> Result<(), Failure> {
    let resolved = |path: &Path| {
        let absolute = std::path::absolute(path).ok()?;
        absolute.ancestors().find_map(|existing| existing.canonicalize().ok())
    };
    let problem = if is_stdout(out) {
        "shares cannot be printed; specify a directory with --out"
    } else if resolved(out)
        .zip(data.canonicalize().ok())
        .is_some_and(|(out, data)| out.starts_with(data))
        || std::path::absolute(out)
            .ok()
            .zip(std::path::absolute(data).ok())
            .is_some_and(|(out, data)| out.starts_with(data))
    {
        "the directory for the shares is inside node.data; use another directory, so that a copy of the data does not include the shares"
    } else {
        return Ok(());
    };
    Err(Failure::new(Exit::Usage, problem))
}

fn write_files(directory: &Path, files: &[PathBuf], shares: &[Share]) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    for (path, share) in files.iter().zip(shares) {
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        file.write_all(share.to_text().as_bytes())?;
        file.write_all(b"\n")?;
        file.sync_all()?;
    }
    File::open(directory)?.sync_all()?;
    // The directory may be new too. Its parent need not be readable.
    File::open(directory.join("..")).map_or(Ok(()), |parent| parent.sync_all())
}

/// Members give up the earlier set for this one, so it must be known to work.
fn read_back(set: &RecoverySet, files: &[PathBuf]) -> Result<RecoveryKey, Failure> {
    let mut shares = ShareCollection::new(set.clone());
    for file in files {
        shares
            .add(&input::read_secret_text(Some(file), "")?)
            .context(Exit::Failed, file.display())?;
    }
    let key = shares.key()?;
    key.test().map(|()| key)
}

fn coverage(uncovered: &[String]) -> String {
    if uncovered.is_empty() {
        return "The shares cover all members.".to_owned();
    }
    format!(
        "Not covered yet: {}. Each is covered once it is unsealed and reaches the leader; see `conclave cluster keys status`.",
        uncovered.join(", ")
    )
}

async fn verify(args: &VerifyArgs, output: OutputFormat) -> Result<(), Failure> {
    let set = current_set(&args.target).await?;
    let (entries, mut valid) = (args.share.read()?, Vec::new());
    for entry in &entries {
        match Share::parse(&entry.text).and_then(|share| share.check(&set).map(|()| share)) {
            Ok(share) => valid.push(share.number()),
            Err(error) => entry.report(error),
        }
    }
    let (id, invalid) = (set.id(), entries.len() - valid.len());
    output.show(&json!({ "id": id, "valid": valid, "invalid": invalid }), || {
        Text::lines(valid.iter().map(|number| format!("Share {number} of the set {id} is valid.")))
    })?;
    if invalid > 0 || valid.is_empty() {
        let text = format!("invalid shares: {invalid} of {}", entries.len());
        return Err(Failure::new(Exit::Refused, text));
    }
    Ok(())
}

/// The cluster's set, or the one in the data directory if the node is stopped or sealed.
async fn current_set(target: &NodeArg) -> Result<RecoverySet, Failure> {
    let status = match async { target.connect().await?.send(&GetKeys {}).await }.await {
        Err(failure) if failure.exit == Exit::Unavailable && !target.is_remote() => {
            print_note("The node is stopped or sealed, so the set in its data directory is used.");
            return NodeDir::new(&target.config.load()?.node.data).recovery_set();
        }
        status => status?,
    };
    status.recovery_shares.and_then(|shares| RecoverySet::from_hex(&shares.set)).ok_or_else(|| {
        let text =
            "the cluster has no recovery shares; create them with `conclave cluster keys recovery create`";
        Failure::new(Exit::NotFound, text)
    })
}
