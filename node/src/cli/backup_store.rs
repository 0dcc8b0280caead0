//! The commands that use a backup store: `backup key`, `backup list` and `restore --from`.

use std::path::{Path, PathBuf};

use clap::Args;
use conclave_client::args::times::past_time;
use conclave_client::terminal::output::OutputFormat;
use conclave_commands::backup::show_list;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::types::time::Timestamp;
use conclave_operations::ListBackups;
use conclave_operations::results::BackupList;
use conclave_server::backup::{BackupKey, OpenBackup};
use conclave_server::backup_store::{Catalog, Selection, load_key};
use conclave_server::config::{Config, StoreConfig};
use conclave_server::data_dir::owner::become_directory_owner;
use conclave_storage::seal::MasterKey;
use serde_json::json;
use tokio::task::block_in_place;

use super::config_arg::{ConfigArg, LoadConfig as _};
use super::running_node::{cluster_backup_key, with_stored_backup_store};
use conclave_commands::connection::NodeArg;
use conclave_commands::terminal::stdout::is_stdout;

/// Arguments of `backup key`.
#[derive(Debug, Args)]
pub struct KeyArgs {
    /// Key file to create. The file must not already exist.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Write the cluster's own backup key instead of a new one. It opens scheduled backups without recovery shares,
    /// until the root key is rotated.
    #[arg(long)]
    export: bool,
    #[command(flatten)]
    config: ConfigArg,
}

/// Arguments of `backup list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    target: NodeArg,
    /// Directory or bucket URL to list, such as `s3://BUCKET/PREFIX`. Defaults to `backup.to`.
    #[arg(long, value_name = "STORE", conflicts_with = "node")]
    from: Option<String>,
}

/// The arguments of `restore` that select a backup in a store.
#[derive(Debug, Args)]
pub(super) struct SelectionArgs {
    /// Restore the newest verified backup in this directory or bucket, such as `s3://BUCKET/PREFIX`. The key,
    /// endpoint and credentials are taken from the `[backup]` section.
    #[arg(long, value_name = "STORE", conflicts_with = "file")]
    from: Option<String>,
    /// Ignore backups that were created after this time, such as 2h, 2026-11-22 or 2026-11-22T10:00:00Z.
    #[arg(long, value_name = "TIME", conflicts_with = "file", value_parser = past_time)]
    before: Option<Timestamp>,
    /// ID of the cluster to restore, if the store has backups of several clusters.
    #[arg(long, value_name = "ID", conflicts_with = "file")]
    cluster: Option<String>,
    /// Timeline to restore, if a promotion has made the newest backup ambiguous. `conclave backup list` shows it.
    #[arg(long, value_name = "ID", conflicts_with = "file")]
    timeline: Option<String>,
    /// Name of the backup to restore instead of the newest one.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["file", "before"])]
    name: Option<String>,
}

impl SelectionArgs {
    pub(super) fn has_store(&self) -> bool {
        self.from.is_some()
    }

    /// The key in `key_file`, or else the configured one.
    pub(super) fn key(config: &Config, key_file: Option<&Path>) -> Result<MasterKey, Failure> {
        let configured = config.backup.as_ref().and_then(|backup| backup.key_file.as_deref());
        match key_file.or(configured) {
            Some(path) => load_key(path),
            None => cluster_backup_key(config).map_err(|_| {
                let text = "specify the backup key with --backup-key-file or backup.key_file, or use --share";
                Failure::new(Exit::Usage, text)
            }),
        }
    }

    /// `own_cluster` applies unless the arguments name a store, a cluster or a backup.
    pub(super) fn open(
        &self,
        config: &Config,
        key: BackupKey<'_>,
        own_cluster: Option<String>,
    ) -> Result<OpenBackup, Failure> {
        let store = find_store(config, self.from.as_deref())?;
        let own_cluster = own_cluster.filter(|_| self.from.is_none() && self.name.is_none());
        let selection = Selection {
            cluster: self.cluster.clone().or(own_cluster),
            timeline: self.timeline.clone(),
            before: self.before,
            name: self.name.clone(),
        };
        block_in_place(|| Catalog::open(&store)?.open_newest(&selection, key))
    }

    /// Names the previous backup if the one that [`Self::open`] returned has turned out to be damaged.
    pub(super) fn suggest_previous(
        &self,
        config: &Config,
        path: &Path,
        failure: Failure,
    ) -> Failure {
        if failure.exit != Exit::Failed {
            return failure;
        }
        block_in_place(|| {
            match find_store(config, self.from.as_deref()).and_then(|store| Catalog::open(&store)) {
                Ok(catalog) => catalog.suggest_previous(path, failure),
                Err(_) => failure,
            }
        })
    }
}

pub(super) fn create_key(
    KeyArgs { out, export, config }: &KeyArgs,
    output: OutputFormat,
) -> Result<(), Failure> {
    if is_stdout(out) {
        return Err(Failure::new(
            Exit::Usage,
            "the key cannot be printed; specify a file with --out",
        ));
    }
    if out.exists() {
        let text = format!(
            "{} already exists; keep it for its backups, and specify a different file",
            out.display()
        );
        return Err(Failure::new(Exit::Configuration, text));
    }
    if *export {
        let key = cluster_backup_key(&config.load()?)?;
        key.save(out).context(Exit::Configuration, "backup key")?;
        return output.show(&json!({ "file": out, "key_id": key.id() }), || {
            Text::line(format_args!(
                "Wrote the cluster's backup key {} to {}.",
                key.id(),
                out.display()
            ))
            .then("It opens every secret in the scheduled backups. Keep it apart from them.")
        });
    }
    become_directory_owner(out)?;
    let id = MasterKey::create(out).context(Exit::Configuration, "backup key")?.id();
    output.show(&json!({ "file": out, "key_id": id }), || {
        Text::line(format_args!("Wrote backup key {id} to {}.", out.display()))
            .then("Copy it to every member that creates backups, and to a safe place outside the cluster.")
            .then("Unless the cluster has recovery shares, the backups cannot be restored without it.")
    })
}

pub(super) async fn list(args: &ListArgs, output: OutputFormat) -> Result<(), Failure> {
    let list = if args.from.is_none() && args.target.is_remote() {
        args.target.connect().await?.send(&ListBackups {}).await?
    } else {
        let store = match args.from.as_deref().map(|from| StoreConfig::from_argument(from, None)) {
            Some(Ok(directory)) => directory,
            _ => find_store(
                &with_stored_backup_store(args.target.config.load()?).await,
                args.from.as_deref(),
            )?,
        };
        let backups = block_in_place(|| Catalog::open(&store)?.list())?;
        BackupList { store: store.to_string(), backups }
    };
    show_list(list, output)
}

fn find_store(config: &Config, from: Option<&str>) -> Result<StoreConfig, Failure> {
    let configured = config.backup.as_ref().map(|backup| &backup.store);
    match from {
        Some(from) => StoreConfig::from_argument(from, configured)
            .map_err(|reason| Failure::new(Exit::Usage, reason)),
        None => configured.cloned().ok_or_else(|| {
            Failure::new(
                Exit::Configuration,
                "no backup store is configured; set backup.to, or pass --from",
            )
        }),
    }
}
