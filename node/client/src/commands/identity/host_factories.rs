//! `hostfactory tokens create|revoke` and `hostfactory hosts create`: machines enrol themselves as hosts.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::types::time::Clock;
use reqwest::Method;
use serde_json::json;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use zeroize::Zeroizing;

use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, escape_segment, parse_response};
use crate::args::ids::{FullId, RequiredId};
use crate::config::settings::PrivateFile;
use crate::session;
use crate::terminal::input;
use crate::terminal::output::{self, OutputFormat};

/// Default lifetime of a token.
const DEFAULT_LIFETIME_HOURS: u64 = 1;

/// Enroll hosts with host factory tokens.
#[derive(Debug, Subcommand)]
pub enum HostfactoryCommand {
    /// Create and revoke tokens.
    #[command(subcommand, visible_alias = "token")]
    Tokens(TokensCommand),
    /// Create hosts with a token.
    #[command(subcommand, visible_alias = "host")]
    Hosts(HostsCommand),
}

/// Create and revoke tokens.
#[derive(Debug, Subcommand)]
pub enum TokensCommand {
    /// Create tokens that machines use to enroll as hosts.
    #[command(after_help = "\
Examples:
  conclave app hostfactory tokens create app/factory                        # One token that expires in an hour
  conclave app hostfactory tokens create app/factory --duration-days 2 --count 5
  conclave app hostfactory tokens create app/factory --one-time             # A single-use token
  conclave app hostfactory tokens create app/factory --cidr 10.0.0.0/24,10.1.0.7")]
    Create(TokenCreateArgs),
    /// Revoke a token.
    Revoke(TokenRevokeArgs),
}

/// Create hosts with a token.
#[derive(Debug, Subcommand)]
pub enum HostsCommand {
    /// Create a host, or rotate its API key if it exists. Requires a host factory token instead of a login.
    #[command(after_help = "\
Examples:
  conclave app hostfactory hosts create app/web-01                      # Prompt for the token
  conclave app hostfactory hosts create app/web-01 --token-file token --key-file web-01.key")]
    Create(HostCreateArgs),
}

/// Arguments of `hostfactory tokens create`.
#[derive(Debug, Args)]
#[command(mut_arg("id_option", |id| id.visible_alias("hostfactory-id")))]
pub struct TokenCreateArgs {
    #[command(flatten)]
    id: RequiredId,
    /// Lifetime in days.
    #[arg(long, value_name = "N")]
    duration_days: Option<u64>,
    /// Lifetime in hours, added to --duration-days.
    #[arg(long, value_name = "N")]
    duration_hours: Option<u64>,
    /// Lifetime in minutes, added to --duration-days and --duration-hours.
    #[arg(long, value_name = "N")]
    duration_minutes: Option<u64>,
    /// Comma-separated IP addresses or CIDR ranges from which the tokens can be used.
    #[arg(short, long, value_delimiter = ',')]
    cidr: Vec<String>,
    /// Number of tokens to create.
    #[arg(short = 'n', long, default_value_t = 1)]
    count: u32,
    /// Allow each token to be used only once.
    #[arg(long, conflicts_with = "max_uses")]
    one_time: bool,
    /// Maximum number of times that each token can be used. Unlimited by default.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    max_uses: Option<u32>,
}

/// Arguments of `hostfactory tokens revoke`.
#[derive(Debug, Args)]
pub struct TokenRevokeArgs {
    #[command(flatten)]
    token: TokenArg,
}

/// The options for a host factory token.
#[derive(Debug, Args)]
pub struct TokenArg {
    /// Host factory token. Arguments are visible in the process list, so prefer --token-file.
    #[arg(short, long, conflicts_with = "token_file")]
    token: Option<String>,
    /// Read the token from this file (`-` for standard input) instead of prompting for it.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
}

impl TokenArg {
    fn read(self) -> Result<Zeroizing<String>, Failure> {
        let token = match self.token {
            Some(token) => Zeroizing::new(token),
            None => input::read_secret_line(self.token_file.as_deref(), "Host factory token: ")?,
        };
        if !token.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Err(Failure::new(
                Exit::Usage,
                "invalid host factory token: a token contains only letters and digits",
            ));
        }
        Ok(token)
    }
}

/// Arguments of `hostfactory hosts create`.
#[derive(Debug, Args)]
pub struct HostCreateArgs {
    #[command(flatten)]
    id: RequiredId,
    #[command(flatten)]
    token: TokenArg,
    /// Annotation to add to the host. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    annotation: Vec<String>,
    /// Write the API key to this file (mode 0600) instead of standard output.
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
}

/// `conclave app hostfactory …`.
///
/// # Errors
/// When the server refuses.
pub async fn hostfactory(command: HostfactoryCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        HostfactoryCommand::Tokens(TokensCommand::Create(args)) => {
            create_tokens(&args, output).await
        }
        HostfactoryCommand::Tokens(TokensCommand::Revoke(args)) => revoke_token(args, output).await,
        HostfactoryCommand::Hosts(HostsCommand::Create(args)) => create_host(args, output).await,
    }
}

async fn create_tokens(args: &TokenCreateArgs, output: OutputFormat) -> Result<(), Failure> {
    let expiration = expiration(args)?;
    let answer = session::send(|api| {
        let id = FullId::parse(api.account(), Some("host_factory"), args.id.text())?.to_string();
        let count = args.count.to_string();
        let max_uses = args.max_uses.or(args.one_time.then_some(1)).map(|uses| uses.to_string());
        let mut fields =
            vec![("host_factory", id.as_str()), ("expiration", &expiration), ("count", &count)];
        fields.extend(max_uses.iter().map(|uses| ("max_uses", uses.as_str())));
        fields.extend(args.cidr.iter().map(|cidr| ("cidr[]", cidr.trim())));
        let request = ClientRequest::new(Method::POST, "/host_factory_tokens").form(&fields);
        Ok(request.retry(Retry::WithIdempotencyKey))
    })
    .await?
    .success()?;
    output::show_document(&answer, output, output::pretty_json)
}

fn expiration(args: &TokenCreateArgs) -> Result<String, Failure> {
    let durations = [
        (args.duration_days, 24 * 60 * 60),
        (args.duration_hours, 60 * 60),
        (args.duration_minutes, 60),
    ];
    let too_long =
        || Failure::new(Exit::Usage, "the token lifetime is too long; specify a shorter duration");
    let seconds = durations.iter().map(|(number, unit)| number.unwrap_or(0).saturating_mul(*unit));
    let mut seconds = seconds.fold(0, u64::saturating_add);
    if durations.iter().all(|(number, _)| number.is_none()) {
        seconds = DEFAULT_LIFETIME_HOURS * 60 * 60;
    }
    if seconds == 0 {
        return Err(Failure::new(
            Exit::Usage,
            "the lifetime of a token must be at least one minute",
        ));
    }
    let now = OffsetDateTime::from_unix_timestamp(SystemClock.now().seconds())
        .context(Exit::Failed, "cannot compute the expiration")?;
    let at = now.checked_add(Duration::from_secs(seconds).try_into().map_err(|_| too_long())?);
    at.ok_or_else(too_long)?.format(&Rfc3339).context(Exit::Failed, "cannot compute the expiration")
}

async fn revoke_token(args: TokenRevokeArgs, output: OutputFormat) -> Result<(), Failure> {
    let token = args.token.read()?;
    session::send(|_| {
        Ok(ClientRequest::new(
            Method::DELETE,
            format!("/host_factory_tokens/{}", escape_segment(&token)),
        ))
    })
    .await?
    .success()?;
    output.show(&json!({ "revoked": true }), || "Token has been revoked".to_owned())
}

async fn create_host(args: HostCreateArgs, output: OutputFormat) -> Result<(), Failure> {
    let annotations = args
        .annotation
        .iter()
        .map(|text| {
            let (name, value) = text.split_once('=').ok_or_else(|| {
                Failure::new(
                    Exit::Usage,
                    format!("invalid annotation {text:?}; specify NAME=VALUE"),
                )
            })?;
            Ok((format!("annotations[{name}]"), value))
        })
        .collect::<Result<Vec<_>, Failure>>()?;
    let token = args.token.read()?;
    // The server shows the key only once, so make sure that it can be written.
    let key_file = args.key_file.as_deref().map(PrivateFile::open).transpose()?;
    let api = session::anonymous()?;
    let id = args.id.text();
    let id = id.strip_prefix(&format!("{}:host:", api.account())).unwrap_or(id);
    let mut fields = vec![("id", id)];
    fields.extend(annotations.iter().map(|(name, value)| (name.as_str(), *value)));
    let ask = ClientRequest::new(Method::POST, "/host_factories/hosts")
        .form(&fields)
        .retry(Retry::WithIdempotencyKey);
    let answer = api.send(Caller::HostFactory(&token), ask).await?;
    if answer.status == reqwest::StatusCode::UNAUTHORIZED {
        return Err(Failure::new(
            Exit::Unauthenticated,
            "the token is unknown, expired, used up, or not valid from this \
             address; create a new one with `conclave app hostfactory tokens create`",
        ));
    }
    let body = answer.success()?;
    let (Some(file), Some(path)) = (key_file, &args.key_file) else {
        return output::show_document(&body, output, output::pretty_json);
    };
    let mut document: serde_json::Value = parse_response(&body)?;
    let key = document.as_object_mut().and_then(|fields| fields.remove("api_key"));
    let key = Zeroizing::new(
        key.as_ref().and_then(|key| key.as_str()).unwrap_or_default().to_owned() + "\n",
    );
    file.replace(key.as_bytes())?;
    output.show(&document, || format!("Wrote the API key of {id} to {}", path.display()))
}
