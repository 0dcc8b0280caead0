//! `app add`: creates a host for an application and lets it read secrets.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use conclave_api_types::field::SecretText;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::id::{Id, ResourceKind};
use conclave_policy::edit::{Edit, Privileges};
use serde::{Deserialize, Serialize};

use crate::api::{TrustedRoots, parse_response};
use crate::environment::ClientEnvironment;
use crate::output::{self, OutputFormat, shell_word};
use crate::policy_edits::EditArgs;
use crate::session::Session;
use crate::settings::Settings;
use crate::{dry_run, ids};

/// Manage the identities of applications.
#[derive(Debug, Subcommand)]
pub enum AppCommand {
    /// Create a host for an application, grant it access to secrets, and print its API key.
    #[command(after_help = "\
Examples:
  conclave app add shop/web --secret shop/db/password --secret shop/db/url
  conclave app add shop/web --secret shop/db/password --print

Standard output contains only the API key. Store the key securely, because it is not displayed again.")]
    Add(AppAddArgs),
}

/// Arguments of `app add`.
#[derive(Debug, Args)]
pub struct AppAddArgs {
    /// ID of the new host. The application logs in as host/NAME.
    name: String,
    /// Existing variable that the application can read. Can be repeated.
    #[arg(short, long, value_name = "ID")]
    secret: Vec<String>,
    #[command(flatten)]
    edit: EditArgs,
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

/// `conclave app add`.
///
/// # Errors
/// When the host exists, or the server refuses.
pub async fn app(command: AppCommand, output: OutputFormat) -> Result<(), Failure> {
    let AppCommand::Add(args) = command;
    let session = Session::open().await?;
    let account = session.api.account();
    let name = args.name.strip_prefix("host/").unwrap_or(&args.name);
    let host = ids::of_kind(account, ResourceKind::Host, name)?;
    let mut edits = vec![Edit::declare(host.clone())];
    for secret in &args.secret {
        edits.push(Edit::Permit(Privileges {
            role: host.clone(),
            names: vec!["read".to_owned(), "execute".to_owned()],
            resource: ids::of_kind(account, ResourceKind::Variable, secret)?,
        }));
    }
    let load = args.edit.addition(&session, &edits).await?;
    let rotate = format!("conclave host rotate-api-key {}", shell_word(host.identifier()));
    // Unlike a lookup, a dry run also detects a host that is hidden from the caller.
    if !args.edit.print && dry_run::created(&load.dry_run(&session).await?).is_empty() {
        let message = format!(
            "{host} already exists; use `conclave grant` to give it access, or `{rotate}` \
             to replace its API key"
        );
        return Err(Failure::new(Exit::Refused, message));
    }
    if args.edit.is_preview() {
        return args.edit.preview(&session, &[load], output).await;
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
    let loaded: Loaded = parse_response(&load.apply(&session).await?)?;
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
    output::print_note(
        "Set CONJUR_AUTHN_API_KEY to the new API key, which is displayed only once.",
    );
    output::print_verbatim_line(created.api_key.0.as_bytes())
}
