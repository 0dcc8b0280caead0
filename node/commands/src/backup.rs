//! The `backup` commands that a member carries out on its backup store.

use clap::Subcommand;
use conclave_client::terminal::output::{OutputFormat, print_note};
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use conclave_operations::results::{BackupList, NewBackup, StoredBackup};
use conclave_operations::{ListBackups, StoreBackup};
use serde_json::json;

use crate::connection::NodeArg;

/// The client's part of `backup`. The server's program has the same commands with more options.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Back up the cluster without interrupting service.
    Create {
        #[command(flatten)]
        target: NodeArg,
        /// Create and verify a backup in the configured backup store, and apply its retention settings.
        #[arg(long, required = true)]
        store: bool,
    },
    /// List the backups in the backup store.
    List(NodeArg),
}

pub(crate) async fn run(command: BackupCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        BackupCommand::Create { target, .. } => create(&target, output).await,
        BackupCommand::List(target) => {
            show_list(target.connect().await?.send(&ListBackups {}).await?, output)
        }
    }
}

/// Has a member create a backup in the store.
pub async fn create(target: &NodeArg, output: OutputFormat) -> Result<(), Failure> {
    let NewBackup { name, backup, verified, warning } =
        target.connect().await?.send(&StoreBackup {}).await?;
    if let Some(warning) = warning {
        print_note(format_args!("conclave: {warning}"));
    }
    let done = if verified == Some(false) { "Stored" } else { "Stored and verified" };
    let document = json!({ "name": name, "backup": backup, "verified": verified });
    output.show(&document, || format!("{done} {name}"))
}

/// Prints the result of `backup list`.
pub fn show_list(
    BackupList { store, backups }: BackupList,
    output: OutputFormat,
) -> Result<(), Failure> {
    if backups.is_empty() {
        print_note(format_args!("There are no backups in {store}."));
    }
    for stored in backups.iter().filter(|stored| stored.verified == Some(false)) {
        print_note(format_args!("The contents of {} have not been verified.", stored.name));
    }
    for StoredBackup { name, backup, .. } in &backups {
        if let Some(count) = backup.as_ref().and_then(|info| info.missing_audit_records) {
            print_note(format_args!("{name} is incomplete: it lacks {count} audit records."));
        }
    }
    let header = ["CREATED", "CLUSTER", "INDEX", "BYTES", "NODE", "KEY", "TIMELINE"]
        .map(str::to_owned)
        .to_vec();
    output.show(&backups, || {
        Text::table(&[header].into_iter().chain(backups.iter().map(row)).collect::<Vec<_>>())
    })
}

fn row(stored: &StoredBackup) -> Vec<String> {
    let timeline = stored.timeline.as_deref().unwrap_or("-");
    let Some(info) = stored.backup.clone() else {
        return ["(unreadable)", &stored.name, "-", "-", "-", "-", timeline]
            .map(str::to_owned)
            .to_vec();
    };
    vec![
        info.made_at,
        info.cluster_id,
        info.index.to_string(),
        info.bytes.to_string(),
        info.node,
        info.master_key,
        timeline.to_owned(),
    ]
}
