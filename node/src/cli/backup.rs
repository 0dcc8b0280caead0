//! `conclave backup …` and `conclave backup restore`: back up a whole cluster into one encrypted file, verify such
//! a file, and create a new cluster from it.

use std::ffi::OsString;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use conclave_client::args::times::duration;
use conclave_client::terminal::input;
use conclave_client::terminal::output::{OutputFormat, print_bytes, print_note, refuse_journal};
use conclave_client::terminal::progress::Progress;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_server::admin::client as admin;
use conclave_server::backup::{self, BackupInfo, BackupKey, OpenBackup};
use conclave_server::backup_store::{is_scheduled, load_key, verify as verify_contents};
use conclave_server::config::Config;
use conclave_server::data_dir::NodeDir;
use conclave_server::jobs::UNSEAL_CHECK;
use conclave_server::process::systemd::start_command;
use conclave_server::setup::restore;
use conclave_server::unseal::{BackupKeySource, SealConfig, backup_master_key};
use conclave_storage::seal::{MasterKey, Secret};
use serde_json::json;

use super::backup_store::{self, KeyArgs, ListArgs, SelectionArgs};
use super::config_arg::{ConfigArg, LoadConfig as _};
use super::inherited_set::{self, InheritedSetArg};
use super::new_config::NewConfigArgs;
use super::rehearsal;
use super::running_node::{cluster_backup_key, with_stored_backup_store};
use super::share_arg::ShareArg;
use super::unseal::PassphraseArg;
use conclave_commands::connection::NodeArg;
use conclave_commands::terminal::stdout::{is_stdout, label};

/// What the operator does with backups.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Back up the cluster to an encrypted file without interrupting service.
    #[command(after_help = "\
Run this command on any voter or follower. The backup is a consistent snapshot of all accounts, policies,
secrets, keys, certificates and audit records. With --store, it is encrypted with the backup key. With
--out, it is encrypted with the master key of the node that created it.
Keep a copy of that key, and store it separately from the backups.

Examples:
  conclave backup create --config n1.toml --out conclave-$(date +%F).backup
  conclave backup create --config n1.toml --out - | ssh backup-host 'cat > conclave.backup'
  conclave backup verify --config n1.toml conclave-2026-11-22.backup")]
    Create(CreateArgs),
    /// Verify the integrity of a backup and show its details. No running node is required.
    #[command(after_help = "\
The command unpacks the backup in the temporary directory (TMPDIR), reads all of its data, and decrypts every
value. It exits with code 1 if the backup is damaged, and with code 3 if the file cannot be read, is not a
backup, or requires a different master key.

Examples:
  conclave backup verify --config n1.toml conclave-2026-11-22.backup
  conclave backup verify --master-key-file n1-master.key conclave-2026-11-22.backup")]
    Verify(VerifyArgs),
    /// Restore a backup into a temporary directory, start it, and test that it works.
    #[command(after_help = "\
The command restores the newest backup in the configured store, or FILE, as a rehearsal on loopback ports.
It decrypts every value, logs in to each account, verifies the audit chain, and then deletes the data. It
is safe to run beside a production node. The temporary directory is created in TMPDIR.

The exit code is 0 only if every step succeeds and the backup is not older than --max-age.

Examples:
  conclave backup rehearse --config n1.toml --max-age 3h
  conclave backup rehearse --config n1.toml conclave-2026-11-22.backup
  conclave backup rehearse --from /var/backups/conclave --share      prompts for recovery shares, and needs no node
  conclave backup rehearse --config n1.toml --run conclave secret get prod/db/password")]
    Rehearse(Box<RehearseArgs>),
    /// Generate a key for backup.key_file, or export the cluster's own backup key.
    Key(KeyArgs),
    /// List the backups in the backup store.
    ///
    /// With --config or --from, no running node is required. Otherwise, the command asks a member over HTTPS.
    List(ListArgs),
}

/// Arguments of `backup create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    #[command(flatten)]
    target: NodeArg,
    /// Backup file to create, or - for standard output. The file must not already exist.
    #[arg(long, value_name = "FILE", required_unless_present = "store", conflicts_with = "node")]
    out: Option<PathBuf>,
    /// Create and verify a backup in the configured backup store, and apply its retention settings. Only this
    /// form is available over HTTPS.
    #[arg(long, conflicts_with = "out")]
    store: bool,
}

/// Arguments of `backup verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// File that contains the backup key, or the master key or passphrase of the node that created the backup.
    /// Defaults to the key source in the configuration file.
    #[arg(long, value_name = "FILE", visible_alias = "backup-key-file", conflicts_with_all = ["config", "share"])]
    master_key_file: Option<PathBuf>,
    #[command(flatten)]
    share: ShareArg,
    /// Accepted for compatibility. The backup is always unpacked, and every value is decrypted.
    #[arg(long)]
    deep: bool,
    /// The backup file.
    file: PathBuf,
}

/// Arguments of `backup rehearse`.
#[derive(Debug, Args)]
pub struct RehearseArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// File that contains the backup key, or the master key or passphrase of the node that created the backup.
    /// Defaults to the key source in the configuration file.
    #[arg(long, value_name = "FILE", conflicts_with = "share")]
    backup_key_file: Option<PathBuf>,
    #[command(flatten)]
    share: ShareArg,
    /// Exit with code 1 if the backup is older than this, such as 3h or 2d.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    max_age: Option<Duration>,
    /// Run this command against the restored backup, with the CONJUR_* variables set, and return its exit code. The report
    /// is then written to standard error.
    #[arg(long, num_args = 1.., allow_hyphen_values = true, value_name = "CMD")]
    run: Vec<OsString>,
    /// The account in which the command of --run logs in, if the backup has several.
    #[arg(long, value_name = "NAME", requires = "run")]
    account: Option<String>,
    /// Set by the command itself, for its first child process.
    #[arg(long, value_name = "DIR", hide = true)]
    restore_in: Option<PathBuf>,
    /// Set by the command itself, for its second child process.
    #[arg(long, value_name = "DIR", hide = true)]
    test_in: Option<PathBuf>,
    #[command(flatten)]
    selection: SelectionArgs,
    /// The backup file. Defaults to the newest backup in the store.
    file: Option<PathBuf>,
}

/// Arguments of `restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// File that contains the backup key, or the master key, passphrase or HSM PIN of the node that created the
    /// backup. Defaults to the key source in the configuration file.
    #[arg(long, value_name = "FILE", conflicts_with = "share")]
    backup_key_file: Option<PathBuf>,
    #[command(flatten)]
    share: ShareArg,
    /// Configuration file of the node that created the backup. Its `[unseal]` section is used for decryption.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["from", "share"])]
    backup_config: Option<PathBuf>,
    /// Create a rehearsal: a cluster that serves clients, but changes nothing outside itself, such as databases and
    /// backup stores. It can never become a production cluster.
    #[arg(long)]
    rehearsal: bool,
    #[command(flatten)]
    inherited: InheritedSetArg,
    #[command(flatten)]
    passphrase: PassphraseArg,
    #[command(flatten)]
    selection: SelectionArgs,
    /// The backup file.
    #[arg(required_unless_present = "from")]
    file: Option<PathBuf>,
    #[command(flatten)]
    config: NewConfigArgs,
}

/// Runs `conclave backup restore`.
///
/// # Errors
/// As the command says.
pub async fn restore(args: RestoreArgs, output: OutputFormat) -> Result<(), Failure> {
    let config = args.config.load(None)?;
    restore::ensure_not_set_up(&config)?;
    let (backup, secret) = open_for_restore(&args, &config)?;
    let set = backup.info.recovery_set.as_deref();
    let keeps_shares = args.inherited.keeps(set, &config.unseal, args.rehearsal)?;
    let choices = restore::Choices { rehearsal: args.rehearsal, keeps_shares };
    let mut bytes = Progress::in_mebibytes("MiB restored");
    let read = |found: &BackupInfo, more: usize| bytes.advance_bytes(found.state_bytes, more);
    let path = backup.path.clone();
    let restored = restore::restore(&config, backup, secret, choices, read);
    let restored = restored.await.map_err(|failure| match args.file {
        Some(_) => failure,
        None => args.selection.suggest_previous(&config, &path, failure),
    })?;
    bytes.finish();
    output.show(&restored, || {
        let backup = &restored.backup;
        Text::line(format_args!(
            "Restored cluster {} as the new cluster {}, as of index {} ({}).",
            backup.cluster_id, restored.cluster_id, backup.index, backup.made_at
        ))
        .then(format_args!("Node {} ({}) is the only member.", restored.node_id, restored.name))
        .then(restored.trust.to_text(&restored.root_certificate))
        .then(Text::lines(
            backup.recovery_set.iter().map(|id| inherited_set::outcome(id, keeps_shares)),
        ))
        .then(Text::lines(
            rehearsal::shortfall(backup).map(|text| format!("The backup is incomplete: {text}.")),
        ))
        .then(Text::lines(restored.inherited_settings.iter().map(|(key, value)| {
            format!("The setting {key} is still {value}. If that does not suit this site, run `conclave cluster config unset {key}`.")
        })))
        .then(Text::lines(restored.rehearsal.then_some(rehearsal::NOTICE)))
        .then(format_args!("Start the node: {}", start_command(&config.file)))
    })
}

/// The backup, and the unseal secret of the new node if it is known already.
fn open_for_restore(
    args: &RestoreArgs,
    config: &Config,
) -> Result<(OpenBackup, Option<Secret>), Failure> {
    let open = |key: BackupKey<'_>| match &args.file {
        Some(file) => backup::open(file, key),
        None => args.selection.open(config, key, None),
    };
    let backup = if args.share.is_given() {
        open(BackupKey::Shares(&args.share.on_demand()))?
    } else if let Some(file) = &args.file {
        let (master, secret) = master_key_and_secret(args, file, config)?;
        return Ok((open(BackupKey::Master(&master))?, secret));
    } else {
        open(BackupKey::Master(&SelectionArgs::key(config, args.backup_key_file.as_deref())?))?
    };
    Ok((backup, args.passphrase.new_secret(config)?))
}

/// The master key that decrypts the backup, and the unseal secret of the new node if it is known already.
fn master_key_and_secret(
    args: &RestoreArgs,
    file: &Path,
    config: &Config,
) -> Result<(MasterKey, Option<Secret>), Failure> {
    let backup_config = args.backup_config.as_deref().map(Config::load).transpose()?;
    let sealing = backup::read_seal_config(file)?;
    if args.backup_key_file.is_none() && backup_config.is_none() {
        if let Some(key) = matching_store_key(config, file) {
            return Ok((key, args.passphrase.new_secret(config)?));
        }
        // The new node has the same unseal method as the old one, so ask for the secret only once.
        let known = args.passphrase.existing_passphrase(config)?;
        let typed = move || {
            known.ok_or_else(|| {
                Failure::new(Exit::Usage, "the backup requires a passphrase; use --backup-key-file")
            })
        };
        return unlock_backup(&sealing, BackupKeySource::Unseal(&config.unseal), typed);
    }
    let unseal = backup_config.as_ref().map_or(&config.unseal, |other| &other.unseal);
    let key = match &args.backup_key_file {
        Some(file) => BackupKeySource::File(file, Some(unseal)),
        None => BackupKeySource::Unseal(unseal),
    };
    let (master, _) = unlock_backup(&sealing, key, prompt_passphrase)?;
    Ok((master, args.passphrase.new_secret(config)?))
}

/// The master key that decrypts a backup, and the secret that it came from.
fn unlock_backup(
    sealing: &SealConfig,
    key: BackupKeySource<'_>,
    typed: impl FnOnce() -> Result<Secret, Failure>,
) -> Result<(MasterKey, Option<Secret>), Failure> {
    // Deriving a key from a passphrase or calling an HSM blocks.
    tokio::task::block_in_place(|| backup_master_key(sealing, key, typed))
}

fn prompt_passphrase() -> Result<Secret, Failure> {
    let line = input::read_secret_line(None, "Passphrase of the node that created the backup: ")?;
    Ok(Secret::new(line.as_bytes().to_vec()))
}

async fn create(args: &CreateArgs, output: OutputFormat) -> Result<(), Failure> {
    let Some(out) = &args.out else {
        return conclave_commands::backup::create(&args.target, output).await;
    };
    let data = args.target.config.load()?.node.data;
    let mut bytes = Progress::in_mebibytes("MiB written");
    let advance = |begun: &BackupInfo, more| bytes.advance_bytes(begun.bytes, more);
    let created = if is_stdout(out) {
        if std::io::stdout().is_terminal() {
            let message =
                "cannot write a backup to a terminal; redirect the output or use --out FILE";
            return Err(Failure::new(Exit::Usage, message));
        }
        refuse_journal("the backup")?;
        backup::receive(&data, print_bytes, advance).await?
    } else {
        backup::create(&data, out, advance).await?
    };
    bytes.finish();
    if created.is_current == Some(false) {
        print_note(
            "conclave: this node could not reach a leader, so the backup may lack the latest changes",
        );
    }
    warn_if_key_is_unavailable(&data, &created).await;
    if is_stdout(out) {
        print_note(info_text(&created));
        return Ok(());
    }
    output.show(&json!({ "file": args.out, "backup": created }), || {
        let shown = out.display();
        Text::line(format_args!("Wrote {shown}:"))
            .then(info_text(&created))
            .then(format_args!("Verify the backup: conclave backup verify {shown}"))
    })
}

/// The node has encrypted the backup with the master key in its memory, which may be the last copy.
async fn warn_if_key_is_unavailable(data: &Path, backup: &BackupInfo) {
    let jobs = admin::status(data).await.map_or_default(|status| status.jobs);
    let check = jobs.iter().find(|job| job.name == UNSEAL_CHECK && job.member == backup.node);
    // Times in this format sort as text.
    if check.is_some_and(|job| job.failing || job.last_error_at > job.last_success_at) {
        let opens = if backup.recovery_set.is_some() {
            "open only with recovery shares"
        } else {
            "be impossible to open"
        };
        print_note(format_args!(
            "conclave: this node currently cannot obtain its master key, so the backup may {opens}; \
             see `conclave cluster status --check`"
        ));
    }
}

/// The configured backup key, if the file is a scheduled backup that it opens or shows to be damaged.
fn matching_store_key(config: &Config, file: &Path) -> Option<MasterKey> {
    let key = match config.backup.as_ref().and_then(|backup| backup.key_file.as_deref()) {
        Some(path) => load_key(path).ok()?,
        // Each export is audited, so the node is asked only for a file that is named like a scheduled backup.
        None if !is_scheduled(file) => return None,
        None => cluster_backup_key(config).ok()?,
    };
    let failure = backup::open(file, BackupKey::Master(&key)).err();
    failure.is_none_or(|failure| failure.exit == Exit::Failed).then_some(key)
}

/// The key of a backup file, from `key_file` or else from the configuration.
fn key_of_file(
    file: &Path,
    key_file: Option<&Path>,
    config: &ConfigArg,
) -> Result<MasterKey, Failure> {
    let unlock = |source: BackupKeySource<'_>| {
        unlock_backup(&backup::read_seal_config(file)?, source, prompt_passphrase)
            .map(|(key, _)| key)
    };
    if let Some(path) = key_file {
        return unlock(BackupKeySource::File(path, None));
    }
    let config = config.load()?;
    matching_store_key(&config, file)
        .map_or_else(|| unlock(BackupKeySource::Unseal(&config.unseal)), Ok)
}

async fn rehearse(args: &RehearseArgs, output: OutputFormat) -> Result<ExitCode, Failure> {
    let has_key = args.share.is_given() || args.backup_key_file.is_some();
    let has_backup = args.file.is_some() || args.selection.has_store();
    let config = match args.config.given_or_default() {
        Some(_) => args.config.load()?,
        None if has_key && has_backup => rehearsal::config_without_node()?,
        None => {
            let text = "without --config FILE, the command needs both a backup (a file or --from) and its \
                        key (--share or --backup-key-file)";
            return Err(Failure::new(Exit::Configuration, text));
        }
    };
    let exercise = rehearsal::Exercise {
        max_age: args.max_age,
        run: &args.run,
        account: args.account.as_deref(),
    };
    if let Some(directory) = &args.test_in {
        return Box::pin(rehearsal::test_in(directory, &config, &exercise, output)).await;
    }
    let Some(directory) = &args.restore_in else { return rehearsal::supervise().await };
    let config = with_stored_backup_store(config).await;
    let backup = open_for_rehearsal(args, &config)?;
    let path = backup.path.clone();
    let restored = Box::pin(rehearsal::restore_in(directory, &config, &exercise, backup)).await;
    restored.map_err(|failure| match args.file {
        Some(_) => failure,
        None => args.selection.suggest_previous(&config, &path, failure),
    })?;
    Ok(ExitCode::SUCCESS)
}

fn open_for_rehearsal(args: &RehearseArgs, config: &Config) -> Result<OpenBackup, Failure> {
    let open = |key: BackupKey<'_>| {
        if let Some(file) = &args.file {
            return backup::open(file, key);
        }
        let node = NodeDir::new(&config.node.data).read_node(&config.node.name).ok();
        let node = node.filter(|node| !node.is_rehearsal());
        args.selection.open(config, key, node.map(|node| node.cluster_id))
    };
    if args.share.is_given() {
        return open(BackupKey::Shares(&args.share.on_demand()));
    }
    let key_file = args.backup_key_file.as_deref();
    open(BackupKey::Master(&match &args.file {
        Some(file) => key_of_file(file, key_file, &args.config)?,
        None => SelectionArgs::key(config, key_file)?,
    }))
}

fn verify(args: &VerifyArgs) -> Result<BackupInfo, Failure> {
    let (shares, master);
    let key = if args.share.is_given() {
        shares = args.share.on_demand();
        BackupKey::Shares(&shares)
    } else {
        master = key_of_file(&args.file, args.master_key_file.as_deref(), &args.config)?;
        BackupKey::Master(&master)
    };
    let mut bytes = Progress::in_mebibytes("MiB read");
    let backup = backup::open(&args.file, key)?;
    let verified = verify_contents(backup, &scratch_parent(&args.file), |found, more| {
        bytes.advance_bytes(found.state_bytes, more);
    });
    bytes.finish();
    verified.map_err(|failure| {
        if failure.exit != Exit::Fault {
            return failure;
        }
        let advice = "The backup was not verified. To unpack it elsewhere, set TMPDIR.";
        Failure::with_text(failure.exit, &Text::lines(failure.message.lines()).then(advice))
    })
}

/// A container often has no writable temporary directory.
fn scratch_parent(file: &Path) -> PathBuf {
    let candidates = [std::env::temp_dir(), file.with_file_name(".")];
    let writable = candidates.into_iter().find(|parent| tempfile::tempfile_in(parent).is_ok());
    writable.unwrap_or_else(std::env::temp_dir)
}

fn info_text(info: &BackupInfo) -> Text {
    let (created, requires) = (label("created on", "made on"), label("requires", "opens with"));
    Text::lines([
        format!("cluster     {}", info.cluster_id),
        format!("{created:11} {} (node {}) at {}", info.node, info.node_id, info.made_at),
        format!("index       {}", info.index),
        format!("state       {} bytes in {} files", info.state_bytes, info.files),
        format!("file        {} bytes", info.bytes),
        format!("{requires:11} master key {} (by {})", info.master_key, info.unseal),
        format!("root key    {}", info.root_key),
    ])
    .then(Text::lines(info.recovery_set.iter().map(|id| format!("shares      set {id}"))))
    .then(Text::lines(rehearsal::shortfall(info).map(|text| format!("incomplete  {text}"))))
}

/// Runs `conclave backup …`.
///
/// # Errors
/// As the command says.
pub async fn backup(command: BackupCommand, output: OutputFormat) -> Result<ExitCode, Failure> {
    let done = match command {
        BackupCommand::Rehearse(args) => return rehearse(&args, output).await,
        BackupCommand::Create(args) => create(&args, output).await,
        BackupCommand::Key(args) => backup_store::create_key(&args, output),
        BackupCommand::List(args) => backup_store::list(&args, output).await,
        BackupCommand::Verify(args) => {
            let verified = verify(&args);
            match verified {
                Ok(found) => output.show(&json!({ "intact": true, "backup": found }), || {
                    Text::line(format_args!("Intact: {}", args.file.display()))
                        .then(info_text(&found))
                }),
                Err(failure) => {
                    if matches!(output, OutputFormat::Json) {
                        let report = json!({ "intact": false, "why": failure.message });
                        output.show(&report, String::new)?;
                    }
                    Err(failure)
                }
            }
        }
    };
    done.map(|()| ExitCode::SUCCESS)
}
