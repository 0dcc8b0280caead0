//! `conclave authenticator`: manages authenticators and tests logins.

mod bindings;
mod name;

use std::io::{self, IsTerminal};
use std::path::PathBuf;

use clap::{Args, Subcommand};
use conclave_api_types::authn::Authenticators;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use self::bindings::{BindingsArgs, CONFIRM, REBIND, ReleaseArgs, UNBIND};
pub use self::name::AuthenticatorArgs;
use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, parse_response};
use crate::session;
use crate::terminal::input;
use crate::terminal::output::{self, OutputFormat};

/// What can be done with authenticators.
#[derive(Debug, Subcommand)]
pub enum AuthenticatorCommand {
    /// List the installed, configured and enabled authenticators.
    List,
    /// Enable an authenticator.
    #[command(after_help = "\
Example:
  conclave authenticator enable authn-jwt/ci")]
    Enable(AuthenticatorArgs),
    /// Disable an authenticator.
    Disable(AuthenticatorArgs),
    /// Check the configuration of an authenticator.
    Status(AuthenticatorArgs),
    /// Test an authenticator, even if it is disabled. With a token or password, show the result of each login check.
    #[command(after_help = "\
Examples:
  conclave authenticator try authn-ldap/corp
  conclave authenticator try authn-ldap/corp --login alice --password-file password
  conclave authenticator try authn-jwt/ci --token token.jwt")]
    Try(TryArgs),
    /// Show the roles that are bound to entries of a directory or provider, who can configure the authenticator, and
    /// what an upgrade has preserved.
    Bindings(BindingsArgs),
    /// Forget the stable ID of a role, so that the next login with its name records a new one.
    #[command(after_help = "\
Examples:
  conclave authenticator rebind authn-ldap/corp --role user:alice
  conclave authenticator rebind authn-oidc/idp --all")]
    Rebind(ReleaseArgs),
    /// Remove the binding of a role, so that a user without the authenticate privilege becomes a local user.
    #[command(after_help = "\
Example:
  conclave authenticator unbind authn-ldap/corp --role user:alice")]
    Unbind(ReleaseArgs),
    /// After a restore, confirm that the name of an unbound role has not been reused, so that it can log in.
    #[command(after_help = "\
Example:
  conclave authenticator confirm authn-ldap/corp --all")]
    Confirm(ReleaseArgs),
}

/// Names an authenticator, and optionally a login to test.
#[derive(Debug, Args)]
pub struct TryArgs {
    /// Authenticator type and service ID, such as authn-jwt/ci. For GCP, specify only authn-gcp.
    #[arg(value_name = "AUTHENTICATOR")]
    id: String,
    /// File containing the token to test (`-` for standard input).
    #[arg(long, value_name = "FILE")]
    token: Option<PathBuf>,
    /// File containing the LDAP password to test (`-` for standard input).
    #[arg(long, value_name = "FILE", conflicts_with = "token", requires = "login")]
    password_file: Option<PathBuf>,
    /// Login name, such as host/apps/web. Required if the token does not identify the role.
    #[arg(long)]
    login: Option<String>,
}

/// `conclave authenticator …`.
///
/// # Errors
/// When the server refuses.
pub async fn authenticator(
    command: AuthenticatorCommand,
    output: OutputFormat,
) -> Result<(), Failure> {
    match command {
        AuthenticatorCommand::List => {
            let api = session::anonymous()?;
            let ask = ClientRequest::new(Method::GET, "/authenticators");
            let answer = api.send(Caller::Anonymous, ask).await?.success()?;
            output::show_typed(&parse_response(&answer)?, output, |names: Authenticators| {
                Text::table(&[
                    vec!["installed".to_owned(), names.installed.join(", ")],
                    vec!["configured".to_owned(), Vec::from_iter(names.configured).join(", ")],
                    vec!["enabled".to_owned(), Vec::from_iter(names.enabled).join(", ")],
                ])
            })
        }
        AuthenticatorCommand::Enable(args) => set_enabled(&args, true, output).await,
        AuthenticatorCommand::Disable(args) => set_enabled(&args, false, output).await,
        AuthenticatorCommand::Try(args) => try_login(args, output).await,
        AuthenticatorCommand::Status(args) => show_status(&args, false, output).await,
        AuthenticatorCommand::Bindings(args) => bindings::list(&args, output).await,
        AuthenticatorCommand::Rebind(args) => bindings::release(&args, &REBIND, output).await,
        AuthenticatorCommand::Unbind(args) => bindings::release(&args, &UNBIND, output).await,
        AuthenticatorCommand::Confirm(args) => bindings::release(&args, &CONFIRM, output).await,
    }
}

async fn show_status(
    args: &AuthenticatorArgs,
    allows_disabled: bool,
    output: OutputFormat,
) -> Result<(), Failure> {
    let answer = session::send(|api| {
        let request = ClientRequest::new(Method::GET, format!("{}/status", args.path(api)));
        Ok(if allows_disabled { request.query("allow_disabled", "true") } else { request })
    })
    .await?;
    let Ok(document) = serde_json::from_slice::<Value>(&answer.body) else {
        return Err(answer.to_failure());
    };
    let (id, error) = (args.id(), document["error"].as_str());
    if error.is_none() && !answer.status.is_success() {
        return Err(answer.to_failure());
    }
    output.show(&document, || match error {
        Some(error) if allows_disabled && !io::stdout().is_terminal() => {
            without_ruby_class(error).to_owned()
        }
        // Scripts parse the server's own text in the output of `authenticator status`.
        _ if !io::stdout().is_terminal() => error.unwrap_or("ok").to_owned(),
        None => format!("Authenticator {id} is configured correctly."),
        Some(_) => String::new(),
    })?;
    let Some(error) = error else { return Ok(()) };
    // Nobody has the privilege on a status webservice that is not declared, and scripts rely on that exit code.
    let is_undeclared = error.contains("CONJ00056E")
        || error.contains("CONJ00005E") && error.contains("/status' not found");
    let (status, exit) = if is_undeclared {
        (StatusCode::FORBIDDEN, Exit::Forbidden)
    } else {
        (answer.status, answer.to_failure().exit)
    };
    let message = match status {
        StatusCode::FORBIDDEN if allows_disabled => format!(
            "testing {id} requires the update privilege on webservice conjur/{id}; \
             check that policy declares the webservice and grants you the privilege"
        ),
        StatusCode::FORBIDDEN => format!(
            "checking {id} requires the read privilege on webservice conjur/{id}/status; \
             declare it in policy and grant the privilege, or use `conclave authenticator try`"
        ),
        _ => format!("the status check of {id} failed: {}", without_ruby_class(error)),
    };
    Err(Failure::new(exit, message))
}

/// The message in `#<Errors::Class: message>`, which is how Conjur's status route formats errors.
fn without_ruby_class(error: &str) -> &str {
    let parts = error.strip_prefix("#<").and_then(|rest| rest.strip_suffix('>')?.split_once(": "));
    parts.map_or(error, |(_, message)| message)
}

/// Shows the checks of a login. Fails if the login would be refused.
async fn try_login(args: TryArgs, output: OutputFormat) -> Result<(), Failure> {
    let service = AuthenticatorArgs::named(args.id);
    let (field, file) = match (args.token, args.password_file, &args.login) {
        (Some(file), _, _) => ("jwt", file),
        (None, Some(file), _) => ("password", file),
        (None, None, None) => return show_status(&service, true, output).await,
        (None, None, Some(_)) => {
            return Err(Failure::new(Exit::Usage, "--login requires --token or --password-file"));
        }
    };
    let secret = input::decode_secret_text(&file, &input::read_bytes(&file)?)?;
    let answer = session::send(|api| {
        let mut form = vec![(field, secret.trim_end_matches(['\r', '\n']))];
        form.extend(args.login.as_deref().map(|login| ("login", login)));
        let request = ClientRequest::new(Method::POST, format!("{}/status", service.path(api)));
        Ok(request.query("allow_disabled", "true").form(&form))
    })
    .await?;
    let answer = answer.success()?;
    let document: Value = parse_response(&answer)?;
    let fits = document["fits"] == true;
    output.show(&document, || {
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let steps = document["steps"].as_array().into_iter().flatten();
        let rows: Vec<Vec<String>> = steps
            .map(|step| {
                let word = if step["fits"] == true { "ok" } else { "no" };
                let about = ["found", "why"].iter().filter_map(|part| step.get(*part)).map(text);
                vec![word.to_owned(), text(&step["check"]), about.collect::<Vec<_>>().join("  ")]
            })
            .collect();
        Text::table(&rows)
    })?;
    if fits {
        Ok(())
    } else {
        Err(Failure::new(
            Exit::Unauthenticated,
            format!(
                "a login with this {} would be rejected",
                if field == "jwt" { "token" } else { field }
            ),
        ))
    }
}

async fn set_enabled(
    args: &AuthenticatorArgs,
    on: bool,
    output: OutputFormat,
) -> Result<(), Failure> {
    let enabled = if on { "true" } else { "false" };
    let answer = session::send(|api| {
        Ok(ClientRequest::new(Method::PATCH, args.path(api))
            .form(&[("enabled", enabled)])
            .retry(Retry::WithIdempotencyKey))
    })
    .await?;
    if answer.status == StatusCode::UNAUTHORIZED {
        // This route also returns 401 if the webservice does not exist.
        return Err(Failure::new(
            Exit::NotFound,
            format!("the webservice conjur/{} does not exist or is not visible to you", args.id()),
        ));
    }
    let stays_enabled = !on && answer.has_warnings;
    answer.success().map(drop)?;
    if stays_enabled {
        return Err(Failure::new(Exit::Refused, format!("{} was not disabled", args.id())));
    }
    let word = if on { "enabled" } else { "disabled" };
    output.show(&json!({ "authenticator": args.id(), "enabled": on }), || {
        format!("Authenticator {} is {word}", args.id())
    })
}
