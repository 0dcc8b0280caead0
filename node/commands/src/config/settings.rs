//! `conclave cluster config show|set|unset`: the settings that the cluster stores.

use clap::Args;
use conclave_client::terminal::output::{OutputFormat, print_note};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_operations::settings::{
    ConfigChange, SettingChanges, SettingStatus, SettingsPlan, Source,
};
use conclave_operations::{ChangeSettings, ListSettings, PlanSettings};

use crate::connection::config_arg::ConfigArg;
use crate::connection::{Connection, NodeArg};
use crate::terminal::confirm::confirm_yes;

/// Arguments of `config show`.
#[derive(Debug, Args)]
pub struct ShowArgs {
    /// Show only this setting or section, such as audit.retention_days or audit.
    key: Option<String>,
    /// Also show the settings that stay in the node's file.
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    target: NodeArg,
}

/// The options of a command that changes settings.
#[derive(Debug, Args)]
pub struct ChangeArgs {
    /// Show what would change and what would be deleted, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation if the change shortens a retention.
    #[arg(long)]
    yes: bool,
    /// The node to ask.
    #[command(flatten)]
    pub config: ConfigArg,
}

/// Arguments of `config set`.
#[derive(Debug, Args)]
pub struct SetArgs {
    /// Name of the setting, such as audit.retention_days.
    key: String,
    /// Its value. Separate the items of a list with commas. Use none to store that a setting has no value.
    #[arg(allow_negative_numbers = true)]
    value: String,
    /// Further names and values, which are stored in the same step.
    #[arg(allow_negative_numbers = true, value_name = "KEY VALUE")]
    more: Vec<String>,
    #[command(flatten)]
    change: ChangeArgs,
}

/// Arguments of `config unset`.
#[derive(Debug, Args)]
pub struct UnsetArgs {
    /// Names of the settings.
    #[arg(required = true, value_name = "KEY")]
    keys: Vec<String>,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(crate) async fn show(args: &ShowArgs, output: OutputFormat) -> Result<(), Failure> {
    let mut list = args.target.connect().await?.send(&ListSettings {}).await?;
    list.settings.retain(|setting| match &args.key {
        Some(key) => setting.key == *key || setting.key.starts_with(&format!("{key}.")),
        None => args.all || setting.is_cluster_setting,
    });
    if let Some(key) = args.key.as_ref().filter(|_| list.settings.is_empty()) {
        let text = format!(
            "there is no setting or section {key}; `conclave cluster config show --all` lists the settings"
        );
        return Err(Failure::new(Exit::NotFound, text));
    }
    output.show(&list, || {
        let rows = list.settings.iter().map(|setting| {
            vec![setting.key.clone(), source(setting, &list.node), setting.value.clone()]
        });
        let header = ["KEY", "SOURCE", "VALUE"].map(str::to_owned).to_vec();
        Text::table(&[header].into_iter().chain(rows).collect::<Vec<_>>())
    })?;
    if output == OutputFormat::Text {
        for SettingStatus { key, differing_files, .. } in &list.settings {
            let files: Vec<_> =
                differing_files.iter().map(|(name, value)| format!("{name} has {value}")).collect();
            if !files.is_empty() {
                print_note(format_args!(
                    "warning: local values of {key} differ: {}",
                    files.join(", ")
                ));
            }
        }
        for key in &list.ignored {
            print_note(format_args!("warning: {} ignores the stored value of {key}", list.node));
        }
    }
    Ok(())
}

fn source(setting: &SettingStatus, node: &str) -> String {
    match setting.source {
        Source::Stored => "stored".to_owned(),
        Source::Member => "file of another member".to_owned(),
        Source::Environment => format!("environment of {node}"),
        Source::File => format!("file of {node}"),
        Source::Default => "default".to_owned(),
    }
}

pub(crate) async fn set(args: SetArgs, output: OutputFormat) -> Result<(), Failure> {
    let mut changes = SettingChanges { set: [(args.key, args.value)].into(), unset: Vec::new() };
    for pair in args.more.chunks(2) {
        let problem = match pair {
            [key, value] if changes.set.insert(key.clone(), value.clone()).is_none() => continue,
            [_, _] => "is specified twice",
            _ => "has no value; separate the items of a list with commas",
        };
        return Err(Failure::new(Exit::Usage, format!("{:.64} {problem}", pair[0])));
    }
    change(Connection::open(&args.change.config).await?, changes, &args.change, output).await
}

pub(crate) async fn unset(args: UnsetArgs, output: OutputFormat) -> Result<(), Failure> {
    let changes = SettingChanges { unset: args.keys, ..SettingChanges::default() };
    change(Connection::open(&args.change.config).await?, changes, &args.change, output).await
}

/// Plans the changes, and makes them unless this is a dry run.
pub async fn change(
    mut connection: Connection,
    changes: SettingChanges,
    args: &ChangeArgs,
    output: OutputFormat,
) -> Result<(), Failure> {
    let mut plan = connection.send(&PlanSettings { changes: changes.clone() }).await?;
    plan.deletions.iter().map(Text::line).for_each(print_note);
    if !args.dry_run {
        let may_delete = !plan.deletions.is_empty();
        confirm_yes(args.yes || !may_delete)?;
        plan = connection.send(&ChangeSettings { changes: changes.clone(), may_delete }).await?;
    }
    output.show(&plan, || text(&plan, &changes, args.dry_run))
}

fn text(plan: &SettingsPlan, requested: &SettingChanges, is_dry_run: bool) -> Text {
    if plan.changes.is_empty() {
        return "Nothing has changed".into();
    }
    let mut rows = vec![["KEY", "FROM", "TO", ""].map(str::to_owned).to_vec()];
    for ConfigChange { key, from, to } in &plan.changes {
        let done = if requested.set.contains_key(key) { "stored" } else { "unset" };
        let done = if is_dry_run { format!("would be {done}") } else { done.to_owned() };
        rows.push(vec![key.clone(), abbreviate(from), abbreviate(to), done]);
    }
    Text::table(&rows)
}

/// A certificate would make the table unreadable.
fn abbreviate(value: &str) -> String {
    match value.split_once("-----BEGIN CERTIFICATE-----") {
        Some((before, _)) => format!("{before}-----BEGIN CERTIFICATE-----…"),
        None => value.to_owned(),
    }
}
