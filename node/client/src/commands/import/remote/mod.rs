//! Imports from a running Conjur or Vault: reads it, sends what it has, and compares the result. Every step can be
//! repeated, so an interrupted import needs no journal. No value is written to this machine's disk.

mod additions;
mod admin;
mod compare;
mod concurrent;
mod conjur;
mod contents;
mod existing_keys;
pub(crate) mod key_file;
mod kv;
mod kv_api;
mod kv_changes;
mod kv_copies;
mod kv_limits;
mod kv_model;
mod kv_plain;
mod kv_write;
mod listing;
mod placement;
mod plan;
mod policy_text;
mod report;
mod schedules;
mod undeclared_roles;
mod vault;

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use conclave_common::environment::text_var;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use serde_json::json;

use super::send::{ImportSummary, ensure_appendable, set_values};
use super::vault_access;
use crate::api::HttpsClient;
use crate::api::retry::IMPORT_WINDOW;
use crate::config::netrc::NetrcEntry;
use crate::session::Session;
use crate::terminal::input;
use crate::terminal::output::{OutputFormat, print_note};
use compare::Stage;
use contents::Contents;
use existing_keys::KeyPlan;
use key_file::KeyFile;
use kv_copies::Copies;
use report::{KeyReport, Report};
pub(super) use schedules::resume;

#[derive(Debug, Args)]
#[command(group(
    ArgGroup::new("source").conflicts_with_all(["folder", "values", "journal", "mode", "force"])
))]
#[command(group(ArgGroup::new("replaceable").args(["from_vault", "existing_keys"])))]
pub(super) struct RemoteArgs {
    /// Import an account from this Conjur server. Only resources and secrets that the source login can access are
    /// copied.
    #[arg(long, value_name = "URL", group = "source")]
    from_conjur: Option<String>,
    /// Import a KV secrets engine from this Vault or OpenBao server.
    #[arg(long, value_name = "URL", group = "source")]
    from_vault: Option<String>,
    /// Mount path in Vault. The secrets are imported into a policy of the same name.
    #[arg(long, value_name = "PATH", default_value = "secret", requires = "from_vault")]
    mount: String,
    /// Vault namespace that contains the mount. Defaults to the `VAULT_NAMESPACE` environment variable.
    #[arg(long, value_name = "PATH", conflicts_with_all = ["from_conjur", "folder", "values"])]
    namespace: Option<String>,
    /// Fail without importing anything if an item of the source cannot be copied.
    #[arg(long, conflicts_with_all = ["folder", "values"])]
    strict: bool,
    /// Translate Vault's ACL policies and roles into this policy file, instead of importing secrets. Nothing is
    /// changed in Conclave.
    #[arg(long, value_name = "FILE", requires = "from_vault")]
    #[arg(conflicts_with_all = ["mount", "from_conjur", "folder", "values", "resume_schedules"])]
    write_policy: Option<PathBuf>,
    /// In a version 1 mount with `kv/deletion: vault`, replace values that differ from those in Vault. They cannot be
    /// recovered. With --existing-keys, replace the first API keys of roles that already exist.
    #[arg(long, requires = "replaceable", conflicts_with = "write_policy")]
    overwrite: bool,
    /// Give users and hosts the API keys that they have in Conjur. Each line of the file (`-` for standard input) has
    /// the form `ACCOUNT:KIND:ID KEY`.
    #[arg(long, value_name = "FILE", requires = "from_conjur")]
    #[arg(conflicts_with_all = ["from_vault", "folder", "values", "resume_schedules"])]
    existing_keys: Option<PathBuf>,
    /// Source account in Conjur. Defaults to the name of the current account.
    #[arg(long, value_name = "NAME", requires = "from_conjur")]
    source_account: Option<String>,
    /// Login name for the Conjur server.
    #[arg(long, value_name = "LOGIN", default_value = "admin", requires = "from_conjur")]
    source_login: String,
    /// File containing the Conjur API key or Vault token. If omitted, it is read from a prompt or standard input.
    #[arg(long, value_name = "FILE", requires = "source")]
    source_key_file: Option<PathBuf>,
    /// PEM file with the source server's CA certificates. Defaults to the system trust store.
    #[arg(long, value_name = "FILE", requires = "source")]
    source_cert_file: Option<PathBuf>,
}

impl RemoteArgs {
    pub(super) fn is_given(&self) -> bool {
        self.url().is_some()
    }

    fn url(&self) -> Option<&str> {
        self.from_conjur.as_deref().or(self.from_vault.as_deref())
    }

    fn source_account<'a>(&'a self, own_account: &'a str) -> &'a str {
        self.source_account.as_deref().unwrap_or(own_account)
    }

    fn read_existing_keys(&self, own_account: &str) -> Result<Option<KeyFile>, Failure> {
        let Some(path) = &self.existing_keys else { return Ok(None) };
        let stdin = Path::new("-");
        if path == stdin && self.source_key_file.as_deref().is_none_or(|file| file == stdin) {
            let text = "--existing-keys reads standard input, so pass the API key of --source-login \
                        with --source-key-file FILE";
            return Err(Failure::new(Exit::Usage, text));
        }
        KeyFile::read(path, self.source_account(own_account)).map(Some)
    }

    fn never_copied(&self) -> &'static str {
        if self.from_vault.is_some() {
            vault::NEVER_COPIED
        } else if self.existing_keys.is_some() {
            conjur::NEVER_COPIED_WITH_KEYS
        } else {
            conjur::NEVER_COPIED
        }
    }
}

pub(super) async fn import(
    args: &RemoteArgs,
    is_check: bool,
    keys_file: &Path,
    output: OutputFormat,
) -> Result<(), Failure> {
    let url = args.url().unwrap_or_default();
    if let Some(file) = &args.write_policy {
        let options = vault_access::Options {
            url,
            namespace: args.namespace.as_deref(),
            token_file: args.source_key_file.as_deref(),
            cert_file: args.source_cert_file.as_deref(),
            file,
            is_check,
            is_strict: args.strict,
        };
        return Box::pin(vault_access::write_policy(options, output)).await;
    }
    let mut session = Session::open().await?;
    session.api.set_retry_window(IMPORT_WINDOW);
    let account = session.api.account().to_owned();
    let exported = args.read_existing_keys(&account)?;
    let mut contents = Box::pin(read_source(args, url, &account, exported.as_ref()))
        .await
        .map_err(|failure| Failure::new(failure.exit, format!("source {url}: {failure}")))?;
    let target = conjur::read_without_values(&mut session).await?;
    let mut paused = schedules::pause(&mut contents, &target);
    let admin = admin::take_restriction(&session, &mut contents).await?;
    let mount = kv::declare_mount(&mut contents, &target);
    let mut planned = plan::plan(&mut contents, &target);
    planned.loads.extend(plan::amend("restricted_to of admin", admin.as_slice()));
    paused.retain(|id| contents.records.contains_key(id));
    let values = contents.take_values(&account);
    let mut keys = match &exported {
        Some(file) => Box::pin(existing_keys::plan(&mut session, file, &contents, &target)).await?,
        None => KeyPlan::default(),
    };
    let mut warnings = std::mem::take(&mut keys.warnings);
    let (mut copies, mut value_count) = (Copies::default(), values.len());
    if let Some(mount) = &mount {
        value_count += mount.value_count();
        warnings.extend(kv::deletion_warning(mount));
        warnings.extend(kv::add_key_records(&mut contents, mount, &target));
        if kv::exists(mount, &target) {
            copies = Box::pin(kv_copies::read(&mut session, mount, &target)).await?;
            warnings.extend(kv_changes::warnings(mount, &copies));
        }
        contents.not_copied.extend(copies.lost_contents(mount));
    }
    let records = contents.records.len();
    let mut report = Report {
        never_copied: args.never_copied(),
        not_copied: std::mem::take(&mut contents.not_copied),
        only_here: compare::check_target(&target, &contents)?,
        paused: paused.iter().map(ToString::to_string).collect(),
        root_statement: mount.as_ref().and_then(|mount| kv::root_statement(mount, &target)),
        missing_grants: mount.iter().flat_map(|mount| kv::missing_grants(mount, &target)).collect(),
        warnings,
        keys: exported.is_some().then(|| KeyReport {
            kept: keys.entries.len(),
            roles_without_key: std::mem::take(&mut keys.roles_without_key),
        }),
    };
    if args.from_vault.is_some() {
        // Permissions are not read from Vault, so there are none to compare.
        report.only_here.clear();
    }
    if let Some(mount) = &mount {
        report.only_here.extend(if kv::exists(mount, &target) {
            copies.only_here(mount)
        } else {
            kv::only_in_target(mount, &contents, &target)
        });
        report.not_copied.extend(copies.conflicts(mount));
    }
    let conflicts = compare::version_conflicts(&mut session, &target, &values, Stage::BeforeImport);
    report.not_copied.extend(conflicts.await?);
    report.print_notes();
    let is_refused = args.strict && !report.not_copied.is_empty();
    if is_check || is_refused {
        let values = value_count;
        output.show(&report.added_to(json!({ "records": records, "values": values })), || {
            Text::line(format_args!("{records} records and {values} values can be copied"))
                .then(report.last_line())
        })?;
    }
    if is_refused {
        let text = format!(
            "nothing was imported because {} of the source's items cannot be copied; correct the \
             reported items, or omit --strict",
            report.not_copied.len()
        );
        return Err(Failure::new(Exit::Refused, text));
    }
    let irreversible =
        mount.as_ref().map_or(0, |mount| kv_changes::irreversible_count(mount, &copies));
    if irreversible > 0 && !args.overwrite {
        let text = format!(
            "nothing was imported because {irreversible} of the secrets in the warnings would lose \
             values that cannot be recovered; if Vault has the correct values, add --overwrite"
        );
        return Err(Failure::new(Exit::Refused, text));
    }
    if keys.replaced > 0 && !args.overwrite {
        let text = format!(
            "nothing was imported because {} of the roles in the warnings would lose their current \
             API keys; if an earlier import created them, add --overwrite, and otherwise remove \
             their lines from the file",
            keys.replaced
        );
        return Err(Failure::new(Exit::Refused, text));
    }
    if is_check {
        return Ok(());
    }

    ensure_appendable(keys_file)?;
    let mut summary = ImportSummary::default();
    summary.keys_to_discard = std::mem::take(&mut keys.keys_to_discard);
    let sent = async {
        let complete = additions::send_with_loads(
            &mut session,
            &planned,
            &contents,
            &values,
            keys_file,
            &mut summary,
        )
        .await?;
        keys.send(&mut session, &mut summary).await?;
        if let Some(mount) = &mount {
            // Variables that existed before the mount are its secrets now.
            if !kv::exists(mount, &target) {
                copies = kv_copies::read(&mut session, mount, &target).await?;
            }
            return kv_write::write_mount(&mut session, mount, &copies, &mut summary).await;
        }
        let plain =
            values.iter().filter(|one| !complete.contains(one.id.identifier.as_str())).collect();
        set_values(&mut session, Path::new(url), plain, None, &mut summary).await
    };
    let sent = Box::pin(sent).await;
    summary.print_notes(keys_file);
    sent?;

    report.not_copied.extend_from_slice(&summary.refused);
    contents.records.extend(admin);
    let mut differences = compare::differences(&mut session, &contents, &values).await?;
    let missing_keys = Box::pin(keys.differences(&mut session)).await?;
    differences.extend_from_slice(&missing_keys);
    if let Some(mount) = &mount {
        if !kv::exists(mount, &target)
            && let Some(warning) = kv_changes::limit_warning(mount, &copies)
        {
            print_note(format_args!("warning: {warning}"));
            report.warnings.push(warning);
        }
        let written = Box::pin(kv_copies::read(&mut session, mount, &target)).await?;
        differences.extend(written.differences(mount));
    }
    for difference in &differences {
        print_note(format_args!("differs: {difference}"));
    }
    let mut result = report.added_to(summary.to_json());
    result["differences"] = json!(differences);
    output.show(&result, || {
        let (sent, values, count) = (summary.to_text(), value_count, differences.len());
        Text::line(sent)
            .then(format_args!(
                "Compared {records} records and {values} values: {count} differences."
            ))
            .then(report.last_line())
    })?;
    if differences.is_empty() {
        return Ok(());
    }
    let text = if differences.len() == missing_keys.len() {
        "some roles did not receive their API keys; give them new keys with `conclave app rotate-api-key` \
         or `conclave user rotate-api-key`, and remove their lines from the file"
    } else {
        "the imported data differs from the source, because an import does not modify existing \
         records; correct or delete those records and run the import again"
    };
    Err(Failure::new(Exit::Refused, text))
}

async fn read_source(
    args: &RemoteArgs,
    url: &str,
    own_account: &str,
    existing_keys: Option<&KeyFile>,
) -> Result<Contents, Failure> {
    let account = args.source_account(own_account);
    let mut api = HttpsClient::new(url, account, args.source_cert_file.as_deref())?
        .with_ca_option("--source-cert-file");
    api.set_retry_window(IMPORT_WINDOW);
    let key_file = args.source_key_file.as_deref();
    if args.from_vault.is_some() {
        let token = input::read_secret_line(key_file, "Token for Vault: ")?;
        // Not read by the argument parser, for which the variable would conflict with other sources.
        let namespace = args.namespace.clone().or_else(|| text_var("VAULT_NAMESPACE"));
        let namespace = namespace.as_deref().filter(|path| !path.is_empty());
        return vault::read(&api, &token, namespace, args.mount.trim_matches('/')).await;
    }
    let api_key = input::read_secret_line(key_file, "API key for Conjur: ")?;
    let login = NetrcEntry { login: args.source_login.clone(), api_key };
    let mut session = Session::open_at(api, login).await.map_err(|failure| {
        if failure.exit == Exit::Unauthenticated {
            crate::terminal::output::with_hint(
                &failure,
                "Check --source-account and --source-login.",
            )
        } else {
            failure
        }
    })?;
    let contents = conjur::read(&mut session).await?;
    if let Some(file) = existing_keys {
        existing_keys::check_at_source(&mut session, file, &contents).await?;
    }
    Ok(contents)
}
