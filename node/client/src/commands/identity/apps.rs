//! `conclave app`: the commands for applications, and the creation of their hosts.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use conclave_api_types::field::SecretText;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_policy::edit::{Edit, Privileges};
use serde::{Deserialize, Serialize};

use super::hosts::{self, HostCommand};
use super::lifecycle::{self, delete, list, show};
use crate::api::{TrustedRoots, parse_response};
use crate::args::ids;
use crate::commands::policy::edits::EditArgs;
use crate::config::settings::Settings;
use crate::environment::ClientEnvironment;
use crate::routes::id_hints;
use crate::session::Session;
use crate::terminal::output::{self, OutputFormat, shell_word};

/// Manage applications. In policy and in the API, an application is a host.
#[derive(Debug, Subcommand)]
pub enum AppCommand {
    /// List the applications that are visible to you.
    List(list::ListArgs),
    /// Show the state, groups and access of an application.
    Show {
        /// Name of the application.
        name: String,
    },
    /// Create an application, grant it access to secrets, and print its API key.
    #[command(after_help = "\
Examples:
  conclave app create shop/web --secret shop/prod/    # all secrets in the folder, including later ones
  conclave app create shop/web --secret shop/db/password --secret shop/db/url
  conclave app create shop/web --secret shop/prod/ --print

Standard output contains only the API key. Store the key securely, because it is not displayed again.")]
    Create(AppAddArgs),
    /// Delete applications with their API keys, permits and memberships. The secrets that they read are kept.
    #[command(after_help = "\
Examples:
  conclave app delete shop/web --dry-run
  conclave app delete shop/web shop/worker")]
    Delete(delete::GuardedDeleteArgs),
    /// The commands that `host` has too.
    #[command(flatten)]
    Host(HostCommand),
}

/// Arguments of `app create`.
#[derive(Debug, Args)]
pub struct AppAddArgs {
    /// Name of the application. It logs in as host/NAME.
    name: String,
    /// Existing secret, or folder with a trailing slash, that the application can read. Can be repeated.
    #[arg(short, long, value_name = "ID")]
    secret: Vec<String>,
    #[command(flatten)]
    edit: EditArgs,
}

impl AppAddArgs {
    /// The same command with `folder` in place of the secret `replaced`.
    fn command(&self, replaced: &str, folder: &str) -> String {
        let mut command = format!("conclave app create {}", shell_word(&self.name));
        for text in &self.secret {
            command.push_str(" --secret ");
            command.push_str(&if text == replaced { folder.to_owned() } else { shell_word(text) });
        }
        command + &self.edit.to_arguments()
    }
}

#[derive(Deserialize)]
struct Loaded {
    created_roles: BTreeMap<Id, CreatedHost>,
}

#[derive(Deserialize, Serialize)]
struct CreatedHost {
    id: Id,
    api_key: SecretText,
}

/// `conclave app …`.
///
/// # Errors
/// When the server refuses, or the application to create exists.
pub async fn app(command: AppCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        AppCommand::List(args) => list::list(ResourceKind::Host, args, output).await,
        AppCommand::Show { name } => show::show(ResourceKind::Host, &name, output).await,
        AppCommand::Create(args) => create(&args, output).await,
        AppCommand::Delete(args) => delete::delete(ResourceKind::Host, &args, output).await,
        AppCommand::Host(command) => hosts::host(command, output).await,
    }
}

async fn create(args: &AppAddArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let Err(mut failure) = add(&session, args, output).await else { return Ok(()) };
    for text in &args.secret {
        let command = |folder: &str| args.command(text, folder);
        failure = id_hints::explain(&session, failure, text, command).await;
    }
    Err(failure)
}

async fn add(session: &Session, args: &AppAddArgs, output: OutputFormat) -> Result<(), Failure> {
    let account = session.api.account();
    let host = lifecycle::role_id(account, ResourceKind::Host, &args.name)?;
    let mut edits = vec![Edit::declare(host.clone())];
    for text in &args.secret {
        edits.push(Edit::Permit(Privileges {
            role: host.clone(),
            names: vec!["read".to_owned(), "execute".to_owned()],
            resource: variable_or_folder(account, text)?,
        }));
    }
    let rotate = format!("conclave app rotate-api-key {}", shell_word(host.identifier()));
    let remedy =
        format!("use `conclave grant` to give it access, or `{rotate}` to replace its API key");
    let load = args.edit.creation(session, &edits, &remedy).await?;
    for edit in &edits {
        id_hints::warn_if_empty(session, edit.target()).await;
    }
    if args.edit.is_preview() {
        return args.edit.preview(session, &[load], output).await;
    }
    let ca_setting = match Settings::load(&ClientEnvironment::read())?.roots {
        TrustedRoots::File(path) => {
            Some(format!("  CONJUR_CERT_FILE={}", shell_word(&path.to_string_lossy())))
        }
        TrustedRoots::Text(_) => {
            Some("Set CONJUR_SSL_CERTIFICATE to the same value as in this shell.".to_owned())
        }
        TrustedRoots::System => None,
    };
    let loaded: Loaded = parse_response(&load.apply(session).await?)?;
    let created = loaded.created_roles.get(&host).ok_or_else(|| {
        let message = format!(
            "access was granted, but another request created {host} first; run `{rotate}` \
             to replace its API key"
        );
        Failure::new(Exit::Failed, message)
    })?;
    if output == OutputFormat::Json {
        return output.show(created, String::new);
    }
    let settings = [
        format!(
            "Created {} in policy '{}'. Configure the application with:",
            ids::short(&host),
            load.branch()
        ),
        format!("  CONJUR_APPLIANCE_URL={}", shell_word(session.api.url())),
        format!("  CONJUR_ACCOUNT={}", shell_word(account)),
        format!("  CONJUR_AUTHN_LOGIN={}", shell_word(&host.to_login())),
    ];
    output::print_note(Text::lines(settings.into_iter().chain(ca_setting)));
    output::print_note(load.replacement_note("this application and its permits"));
    output::print_note(
        "Set CONJUR_AUTHN_API_KEY to the new API key, which is displayed only once.",
    );
    output::print_verbatim_line(created.api_key.0.as_bytes())
}

fn variable_or_folder(account: &str, text: &str) -> Result<Id, Failure> {
    let id = ids::resource_or_folder(account, text)?;
    if id.kind() == ResourceKind::Folder && id.account().as_str() == account {
        return Ok(id);
    }
    ids::of_kind(account, ResourceKind::Variable, text)
}
