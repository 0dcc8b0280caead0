//! `conclave request webhook`: announces the requests for a group in a chat channel.

use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, Subcommand};
use conclave_api_types::field::SecretText;
use conclave_api_types::webhooks::{NewWebhook, WebhookDocument, WebhookFormat, WebhookList};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::types::id::{Id, ResourceKind};
use reqwest::Method;
use serde::Serialize;
use serde_json::json;
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use crate::api::{Caller, ClientRequest, escape_segment, parse_response};
use crate::args::ids::{self, without_account};
use crate::routes::dry_run;
use crate::session::Session;
use crate::terminal::input;
use crate::terminal::output::{OutputFormat, print_note, refuse_journal, shell_word};

/// The leader may first have to wait for the timeout of another message.
const TEST_TIMEOUT: Duration = Duration::from_secs(45);
const TEST_POLL_INTERVAL: Duration = Duration::from_millis(750);

/// Post the requests for a group to a chat channel or another receiver.
#[derive(Debug, Subcommand)]
pub enum WebhookCommand {
    /// Create or replace the webhook of a group. Reads the URL from a prompt or standard input.
    #[command(after_help = "\
Examples:
  conclave request webhook create prod-readers
  conclave request webhook create prod-readers --url-file url.txt --format json --ca-cert company.pem")]
    Create(CreateWebhookArgs),
    /// List the webhooks that you manage, with their errors.
    List,
    /// Send a test message, and wait for the result.
    Test(WebhookGroupArg),
    /// Delete a webhook, with the messages that it has not sent.
    Delete(WebhookGroupArg),
}

/// Arguments of `request webhook create`.
#[derive(Debug, Args)]
pub struct CreateWebhookArgs {
    /// ID of the group.
    group: String,
    /// Read the URL from this file. It is a secret, so it cannot be an argument.
    #[arg(long, value_name = "FILE")]
    url_file: Option<PathBuf>,
    /// text for Slack, Mattermost, Google Chat and Discord, teams for Microsoft Teams, or json for programs [default:
    /// teams for a Microsoft URL, otherwise text]
    #[arg(long, value_name = "FORMAT", value_parser = format)]
    format: Option<WebhookFormat>,
    /// Read the signing key (whsec_…) from this file, instead of generating and printing one.
    #[arg(long, value_name = "FILE")]
    signing_key_file: Option<PathBuf>,
    /// Trust the CA certificates in this PEM file, instead of those of the server's system.
    #[arg(long, value_name = "FILE")]
    ca_cert: Option<PathBuf>,
    /// Address of the console in links [default: the console of the configured server]
    #[arg(long, value_name = "URL")]
    console_url: Option<String>,
}

/// The webhook that a command applies to.
#[derive(Debug, Args)]
pub struct WebhookGroupArg {
    /// ID of the group.
    group: String,
}

fn format(text: &str) -> Result<WebhookFormat, &'static str> {
    serde_json::from_value(json!(text)).map_err(|_| "specify text, teams or json")
}

#[derive(Serialize)]
struct Created {
    #[serde(flatten)]
    webhook: WebhookDocument,
    #[serde(skip_serializing_if = "Option::is_none")]
    signing_key: Option<SecretText>,
}

pub(super) async fn run(
    session: &Session,
    command: WebhookCommand,
    output: OutputFormat,
) -> Result<(), Failure> {
    let group = |text: &str| ids::of_kind(session.api.account(), ResourceKind::Group, text);
    match command {
        WebhookCommand::Create(args) => create(session, &group(&args.group)?, args, output).await,
        WebhookCommand::List => {
            let list = list(session).await?;
            output.show(&list, || list_text(&list))
        }
        WebhookCommand::Test(args) => test(session, &group(&args.group)?, output).await,
        WebhookCommand::Delete(args) => {
            let group = group(&args.group)?;
            send(session, route(session, Method::DELETE, Some(&group))).await?;
            output.show(&json!({ "deleted": group.to_text() }), || {
                format!("Deleted the webhook of {}", ids::short(&group))
            })
        }
    }
}

fn route(session: &Session, method: Method, group: Option<&Id>) -> ClientRequest {
    let group = group.map(|group| format!("/{}", escape_segment(group.identifier())));
    let account = escape_segment(session.api.account());
    ClientRequest::new(method, format!("/request-webhooks/{account}{}", group.unwrap_or_default()))
}

async fn send(session: &Session, request: ClientRequest) -> Result<Zeroizing<Vec<u8>>, Failure> {
    session.api.send(Caller::Token(&session.token), request).await?.success()
}

async fn list(session: &Session) -> Result<WebhookList, Failure> {
    parse_response(&send(session, route(session, Method::GET, None)).await?)
}

async fn create(
    session: &Session,
    group: &Id,
    args: CreateWebhookArgs,
    output: OutputFormat,
) -> Result<(), Failure> {
    let read_text = |file: &Path| input::decode_text(file, &input::read_bytes(file)?);
    let signing_key = SecretText(match &args.signing_key_file {
        Some(file) => input::read_secret_line(Some(file), "")?,
        None => generate_key()?,
    });
    let body = NewWebhook {
        ca_cert: args.ca_cert.as_deref().map(read_text).transpose()?.map(|pem| pem.to_string()),
        url: SecretText(input::read_secret_line(args.url_file.as_deref(), "Webhook URL: ")?),
        signing_key,
        console_url: args.console_url.unwrap_or_else(|| session.api.console_url()),
        format: args.format,
    };
    let request = route(session, Method::PUT, Some(group)).json(&body)?;
    let created = Created {
        webhook: parse_response(&send(session, request).await?)?,
        signing_key: args.signing_key_file.is_none().then_some(body.signing_key),
    };
    output.show(&created, || {
        let head = Text::line(format_args!("Saved the webhook of {}", ids::short(group)));
        created.signing_key.iter().fold(head, |text, key| {
            text.then(format_args!("Signing key (shown only once): {}", *key.0))
        })
    })?;
    print_note(format_args!(
        "To send a test message, run `conclave request webhook test {}`.",
        shell_word(group.identifier())
    ));
    Ok(())
}

fn generate_key() -> Result<Zeroizing<String>, Failure> {
    refuse_journal("the signing key")?;
    let mut bytes = Zeroizing::new([0; 32]);
    aws_lc_rs::rand::fill(&mut *bytes).context(Exit::Failed, "cannot generate a signing key")?;
    let mut key = Zeroizing::new(String::with_capacity(64));
    key.push_str("whsec_");
    STANDARD.encode_string(&bytes[..], &mut key);
    Ok(key)
}

async fn test(session: &Session, group: &Id, output: OutputFormat) -> Result<(), Failure> {
    let mut webhook: WebhookDocument =
        parse_response(&send(session, route(session, Method::POST, Some(group))).await?)?;
    let deadline = Instant::now() + TEST_TIMEOUT;
    while webhook.is_testing {
        if Instant::now() >= deadline {
            let text =
                "the leader has not sent the test message yet; check `conclave cluster status`";
            return Err(Failure::new(Exit::Unavailable, text));
        }
        sleep(TEST_POLL_INTERVAL).await;
        let found =
            list(session).await?.webhooks.into_iter().find(|one| one.group == webhook.group);
        webhook = found.ok_or_else(|| Failure::new(Exit::NotFound, "the webhook was deleted"))?;
    }
    if let Some(failure) = &webhook.failure {
        let text = format!("the test message was not delivered: {}", failure.error);
        return Err(Failure::new(Exit::Failed, text));
    }
    output.show(&webhook, || "The receiver accepted the test message.")
}

fn list_text(list: &WebhookList) -> Text {
    if list.webhooks.is_empty() {
        return Text::line("No webhooks.");
    }
    let rows = list.webhooks.iter().map(|one| {
        let status = match (&one.failure, &one.delivered_at) {
            (Some(failure), _) => format!("failing since {}: {}", failure.since, failure.error),
            (None, Some(at)) => format!("last delivery at {at}"),
            (None, None) => "nothing sent yet".to_owned(),
        };
        vec![
            without_account(&one.group).to_owned(),
            json!(one.format).as_str().unwrap_or_default().to_owned(),
            without_account(&one.created_by).to_owned(),
            one.pending.to_string(),
            one.discarded.to_string(),
            status,
        ]
    });
    dry_run::table(
        &["GROUP", "FORMAT", "CREATED BY", "PENDING", "DISCARDED", "STATUS"],
        rows.collect(),
    )
}
