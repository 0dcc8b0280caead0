//! `host secret-id`: registers, lists and revokes the secret IDs of AppRole logins.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use conclave_api_types::field::SecretText;
use conclave_api_types::secret_ids::{RegisteredSecretId, SecretIdRegistration};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::model::secret_id::Accessor;
use conclave_domain::types::digest::hex;
use reqwest::Method;
use serde_json::json;
use zeroize::Zeroizing;

use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, escape_segment, parse_response};
use crate::args::ids::FullId;
use crate::args::times;
use crate::routes::dry_run;
use crate::routes::lookup::host_name;
use crate::session::Session;
use crate::terminal::input;
use crate::terminal::output::{self, OutputFormat, print_note};

/// Subcommands of `host secret-id`.
#[derive(Debug, Subcommand)]
pub enum SecretIdCommand {
    /// Register existing secret IDs, or generate a new one.
    #[command(after_help = "\
Examples:
  conclave app secret-id add shop --file secret-ids.txt    # One secret ID per line
  conclave app secret-id add shop                          # Prompt, or read standard input
  conclave app secret-id add shop --generate --ttl 30d")]
    Add(SecretIdAddArgs),
    /// List the accessors of a host's secret IDs.
    #[command(after_help = "\
Example:
  conclave app secret-id list shop")]
    List {
        /// ID of the host.
        host: String,
    },
    /// Revoke a secret ID and the tokens that were obtained with it.
    #[command(after_help = "\
Example:
  conclave app secret-id revoke shop 5f0c1d6e8a7b49c2b3d4e5f60718293a")]
    Revoke {
        /// ID of the host.
        host: String,
        /// Accessor of the secret ID, as shown by `list`.
        accessor: String,
    },
}

/// Arguments of `host secret-id add`.
#[derive(Debug, Args)]
pub struct SecretIdAddArgs {
    /// ID of the host.
    host: String,
    /// Read the secret IDs from this file (`-` for standard input), one per line.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Generate a secret ID and print it. It cannot be displayed again.
    #[arg(long, conflicts_with = "file")]
    generate: bool,
    /// Time until the secret IDs expire, such as 30d. By default, they do not expire.
    #[arg(long, value_name = "DURATION", value_parser = times::duration)]
    ttl: Option<Duration>,
}

pub(crate) async fn run(command: SecretIdCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        SecretIdCommand::Add(args) => add(&args, output).await,
        SecretIdCommand::List { host } => list(host_name(&host).await?, output).await,
        SecretIdCommand::Revoke { host, accessor } => {
            revoke(host_name(&host).await?, &accessor, output).await
        }
    }
}

async fn add(args: &SecretIdAddArgs, output: OutputFormat) -> Result<(), Failure> {
    let ttl = args.ttl.map(|ttl| u32::try_from(ttl.as_secs())).transpose();
    let ttl =
        ttl.context(Exit::Usage, "--ttl is too long; omit it for secret IDs that do not expire")?;
    let generated = args.generate.then(generate).transpose()?;
    let secret_ids = match &generated {
        Some(value) => vec![value.clone()],
        None => read(args.file.as_deref())?,
    };
    // With room for every escape, the buffer never moves and leaves no copy behind.
    let room: usize = secret_ids.iter().map(|value| 6 * value.0.len() + 3).sum();
    let mut body = Zeroizing::new(Vec::with_capacity(room + 64));
    serde_json::to_writer(&mut *body, &SecretIdRegistration { secret_ids, ttl })
        .context(Exit::Failed, "cannot encode the request")?;
    let session = Session::open().await?;
    let request = request(&session, Method::POST, host_name(&args.host).await?)?
        .body("application/json", body)
        .retry(Retry::WithIdempotencyKey);
    let response = session.api.send(Caller::Token(&session.token), request).await?;
    let registered: Vec<RegisteredSecretId> = parse_response(&response.success()?)?;
    let Some((value, one)) = generated.zip(registered.first()) else {
        return output.show(&registered, || table(&registered));
    };
    if output == OutputFormat::Json {
        let document =
            json!({ "secret_id": value, "accessor": one.accessor, "expires_at": one.expires_at });
        return output.show(&document, String::new);
    }
    print_note(format_args!("Registered a new secret ID with the accessor {}.", one.accessor));
    output::print_verbatim_line(value.0.as_bytes())
}

/// The client generates the value, so that a repeated request registers the same one.
fn generate() -> Result<SecretText, Failure> {
    output::refuse_journal("a secret ID")?;
    let mut bytes = Zeroizing::new([0_u8; 32]);
    aws_lc_rs::rand::fill(bytes.as_mut_slice())
        .context(Exit::Failed, "cannot generate a secret ID")?;
    Ok(hex(bytes.as_slice()).into())
}

fn read(file: Option<&Path>) -> Result<Vec<SecretText>, Failure> {
    let path = file.unwrap_or(Path::new("-"));
    let text = input::read_secret_text(file, "Secret ID: ")?;
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let values: Vec<SecretText> = lines.map(|line| line.to_owned().into()).collect();
    if values.is_empty() {
        let text = format!(
            "{} contains no secret ID; provide one per line, or use --generate",
            input::name(path)
        );
        return Err(Failure::new(Exit::Usage, text));
    }
    Ok(values)
}

async fn list(host: &str, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let request = request(&session, Method::GET, host)?;
    let response = session.api.send(Caller::Token(&session.token), request).await?;
    let listed: Vec<RegisteredSecretId> = parse_response(&response.success()?)?;
    if listed.is_empty() {
        print_note("No secret IDs found.");
        return output.show(&listed, Text::default);
    }
    output.show(&listed, || table(&listed))
}

async fn revoke(host: &str, accessor: &str, output: OutputFormat) -> Result<(), Failure> {
    // A secret ID that is given by mistake must reach neither a URL nor a message.
    if Accessor::parse(accessor).is_none() {
        let text = "ACCESSOR must be 32 hexadecimal digits; run `conclave app secret-id list HOST` to find it";
        return Err(Failure::new(Exit::Usage, text));
    }
    let session = Session::open().await?;
    let request = request(&session, Method::DELETE, host)?
        .query("accessor", accessor)
        .retry(Retry::WithIdempotencyKey);
    session.api.send(Caller::Token(&session.token), request).await?.success()?;
    output.show(&json!({ "accessor": accessor, "revoked": true }), || {
        format!("Revoked secret ID {accessor} and the tokens that were obtained with it.")
    })
}

fn request(session: &Session, method: Method, host: &str) -> Result<ClientRequest, Failure> {
    let id = FullId::parse(session.api.account(), Some("host"), host)?;
    if id.kind != "host" {
        let text = format!("only hosts have secret IDs, got {host:?}; specify the ID of a host");
        return Err(Failure::new(Exit::Usage, text));
    }
    let [account, host] = [id.account.as_str(), id.identifier.as_str()].map(escape_segment);
    Ok(ClientRequest::new(method, format!("/secret-ids/{account}/host/{host}")))
}

fn table(secret_ids: &[RegisteredSecretId]) -> Text {
    let rows = secret_ids.iter().map(|one| {
        let expiry = one.expires_at.as_deref().unwrap_or("never");
        let note = if one.expired { " (expired)" } else { "" };
        vec![one.accessor.clone(), one.created_at.clone(), format!("{expiry}{note}")]
    });
    dry_run::table(&["ACCESSOR", "CREATED", "EXPIRES"], rows.collect())
}
