//! `secret set|restore`: write the values of existing secrets.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use clap::Args;
use conclave_api_types::folders::KeyAction;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::types::digest::hex;
use conclave_domain::types::id::{Id, ResourceKind};
use reqwest::{Method, StatusCode};
use serde_json::json;
use zeroize::Zeroizing;

use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest};
use crate::args::ids;
use crate::args::ids::RequiredId;
use crate::commands::folders::key::Key;
use crate::commands::resources;
use crate::routes::lookup;
use crate::session::Session;
use crate::terminal::input;
use crate::terminal::output::{OutputFormat, print_note, shell_word, with_hint};

const ASSIGNMENT_REMEDY: &str = "The form KEY=VALUE is not supported: specify only the ID, and provide \
    the value at the prompt or with --file. If \"=\" is part of the ID, use --id ID.";

const FILE_EXTENSIONS: [&str; 9] = ["crt", "env", "jks", "json", "key", "p12", "pem", "txt", "yml"];

/// Arguments of `secret set`.
#[derive(Debug, Args)]
pub struct UpdateArgs {
    #[command(flatten)]
    set: SetArgs,
    /// Store the value only if this is still the current version. Use 0 for a secret that has no value yet.
    #[arg(long, value_name = "N")]
    if_version: Option<u32>,
}

/// The ID and the value, for `secret set` and `secret create`.
#[derive(Debug, Args)]
pub(super) struct SetArgs {
    #[command(flatten)]
    pub(crate) id: RequiredId,
    /// Value to store. Arguments are visible in the process list, so prefer --file or the prompt.
    #[arg(value_name = "VALUE", conflicts_with_all = ["value", "file", "generate"])]
    argument: Option<String>,
    /// Alternative to the VALUE argument.
    #[arg(short, long, conflicts_with = "file")]
    value: Option<String>,
    /// Read the value from this file (`-` for standard input), including any trailing newline.
    #[arg(short, long)]
    file: Option<PathBuf>,
    /// Generate a random value of 64 hexadecimal digits. The value is not printed.
    #[arg(short, long, conflicts_with_all = ["value", "file"])]
    generate: bool,
    /// Accept a value that is empty, or consists of whitespace.
    #[arg(long, conflicts_with = "generate")]
    allow_empty: bool,
    /// The value from standard input, if it had to be read early.
    #[arg(skip)]
    piped: Option<PipedValue>,
}

struct PipedValue(Zeroizing<Vec<u8>>);

impl std::fmt::Debug for PipedValue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PipedValue")
    }
}

impl SetArgs {
    /// Whether an option provides the value.
    pub(crate) fn has_value(&self) -> bool {
        self.generate || self.value.is_some() || self.file.is_some()
    }

    /// Refuses `KEY=value` unless a value is provided too. It must precede all requests and messages that contain
    /// the ID, because nothing can be removed from the audit trail.
    pub(crate) fn refuse_assignment(&mut self) -> Result<(), Failure> {
        if let Some(argument) = self.argument.take() {
            self.check_argument(&argument)?;
            self.value = Some(argument);
        }
        if self.has_value() || !self.id.looks_like_assignment() {
            return Ok(());
        }
        if !std::io::stdin().is_terminal() {
            let value = self.read_input()?;
            if !value.trim_ascii().is_empty() {
                self.piped = Some(PipedValue(value));
                return Ok(());
            }
        }
        Err(assignment_failure())
    }

    /// Refuses a second argument that may not be meant as the value. The message does not repeat it.
    fn check_argument(&self, argument: &str) -> Result<(), Failure> {
        if self.id.looks_like_assignment() {
            return Err(assignment_failure());
        }
        let is_name = |text: &str| {
            !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c))
        };
        let pair = argument.trim_end_matches('=').split_once('=');
        let is_file = argument == "-"
            || ["/", "./", "../", "~/", "@"].iter().any(|start| argument.starts_with(start))
            || argument.rsplit_once('.').is_some_and(|(_, end)| FILE_EXTENSIONS.contains(&end))
            || Path::new(argument).is_file();
        let is_id = argument.contains("variable:")
            || argument.contains('/') && argument.split('/').all(is_name);
        let message = if pair.is_some_and(|(name, _)| is_name(name)) {
            "the value has the form KEY=VALUE; put the key into the ID, as in FOLDER/KEY, or use \
             --value to store this text"
        } else if is_file {
            "the value looks like the name of a file; use --file to store its contents, or --value \
             to store the name"
        } else if is_id {
            "the value looks like an ID; specify the ID before the value, or use --value to store \
             this text"
        } else {
            return Ok(());
        };
        Err(Failure::new(Exit::Usage, message))
    }

    /// The same for a new secret, whose ID cannot be looked up. In a loop over the lines of a file, standard input has
    /// the remaining assignments and comments.
    pub(crate) fn refuse_new_assignment(&mut self) -> Result<(), Failure> {
        self.refuse_assignment()?;
        let piped = self.piped.as_ref().map(|PipedValue(value)| value.trim_ascii());
        if piped.is_some_and(|text| text.contains(&b'=') || text.starts_with(b"#")) {
            return Err(assignment_failure());
        }
        Ok(())
    }

    /// An empty value fails with `if_empty`, because it usually comes from an unset variable or a failed command.
    pub(crate) fn take_value(&mut self, if_empty: Exit) -> Result<Zeroizing<Vec<u8>>, Failure> {
        let value = match (self.piped.take(), self.value.take()) {
            (Some(PipedValue(value)), _) => value,
            (None, Some(value)) => Zeroizing::new(value.into_bytes()),
            (None, None) if self.generate => generate()?,
            (None, None) => self.read_input()?,
        };
        if value.trim_ascii().is_empty() && !self.allow_empty {
            let message = "the value is empty; provide one with --value or --file, or use \
                           --generate. To store an empty value, add --allow-empty";
            return Err(Failure::new(if_empty, message));
        }
        Ok(value)
    }

    fn read_input(&self) -> Result<Zeroizing<Vec<u8>>, Failure> {
        let file = self.file.as_deref();
        let value = input::read_value(file, &format!("Value of {}: ", self.id.text()))?;
        let is_piped = file.is_none_or(|file| file == Path::new("-"));
        if is_piped && value.ends_with(b"\n") && !value.trim_ascii().is_empty() {
            print_note(
                "Warning: the input ends with a newline, which becomes part of the value. To omit \
                 it, use `printf %s` instead of `echo`.",
            );
        }
        Ok(value)
    }
}

/// Arguments of `secret restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    id: RequiredId,
    /// Version to restore.
    #[arg(short = 'n', long)]
    version: u32,
}

pub(crate) async fn set(args: UpdateArgs, output: OutputFormat) -> Result<(), Failure> {
    let UpdateArgs { set: mut args, if_version } = args;
    args.refuse_assignment()?;
    // Standard input may have been meant for another command, such as the `read` of a loop.
    let may_be_assignment = args.piped.is_some();
    let value = args.take_value(Exit::Refused)?;
    let session = Session::open().await?;
    if may_be_assignment && !is_listed(&session, args.id.text()).await? {
        let message = format!("the secret was not found. {ASSIGNMENT_REMEDY}");
        return Err(Failure::new(Exit::NotFound, message));
    }
    let id = lookup::resolve(&session, ResourceKind::Variable, args.id.text()).await?;
    let (version, is_changed) = match if_version {
        Some(expected) => replace(&session, &id, expected, &value).await?,
        None => update(&session, &id, &value).await?,
    };
    let document =
        json!({ "id": args.id.text(), "set": true, "version": version, "changed": is_changed });
    output.show(&document, || {
        let variable = describe(&id, version);
        let message = if is_changed { format!("Set {variable}") } else { unchanged(&variable) };
        if std::io::stdout().is_terminal() {
            return message;
        }
        print_note(message);
        // Scripts match the output of Conjur's command line.
        "Value added".to_owned()
    })
}

fn assignment_failure() -> Failure {
    Failure::new(Exit::Usage, format!("the ID contains \"=\". {ASSIGNMENT_REMEDY}"))
}

/// Whether a variable is visible. Nothing that follows the `=` in its ID is sent to the server.
async fn is_listed(session: &Session, text: &str) -> Result<bool, Failure> {
    let (account, kind) = (session.api.account(), ResourceKind::Variable);
    let meanings = [ids::of_kind(account, kind, text), ids::literal(account, kind, text)];
    for id in meanings.into_iter().flatten() {
        let key = id.identifier().split('=').next().unwrap_or_default();
        let folder = key.rsplit_once('/').map(|(folder, _)| folder);
        if resources::variables_under(session, folder).await?.iter().any(|listed| listed.id == id) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn generate() -> Result<Zeroizing<Vec<u8>>, Failure> {
    let mut bytes = Zeroizing::new([0; 32]);
    aws_lc_rs::rand::fill(&mut *bytes).context(Exit::Failed, "cannot generate a random value")?;
    Ok(Zeroizing::new(hex(&*bytes).into_bytes()))
}

pub(crate) async fn restore(args: RestoreArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let id = lookup::resolve(&session, ResourceKind::Variable, args.id.text()).await?;
    let value = lookup::value(&session, &id, Some(args.version)).await?;
    // A server of release 0.2.0 accepts an empty value only in a write to a folder.
    let (version, is_changed) = match Key::of(&id).filter(|_| value.trim_ascii().is_empty()) {
        Some(key) => {
            let change = key.set(&session, &value).await?;
            (change.version, change.action != KeyAction::Unchanged)
        }
        None => update(&session, &id, &value).await?,
    };
    let document = json!({
        "id": id.identifier(), "restored": args.version, "version": version, "changed": is_changed
    });
    output.show(&document, || {
        let variable = describe(&id, version);
        if is_changed {
            format!("Restored {variable} from version {}", args.version)
        } else {
            unchanged(&variable)
        }
    })
}

/// As [`store`], and returns whether that has created a version.
async fn update(session: &Session, id: &Id, value: &[u8]) -> Result<(Option<u32>, bool), Failure> {
    let before = current_version(session, id).await?;
    let version = store(session, id, value).await?;
    Ok((version, version.is_none() || version != before))
}

/// As [`update`], but only if `expected` is the current version.
async fn replace(
    session: &Session,
    id: &Id,
    expected: u32,
    value: &[u8],
) -> Result<(Option<u32>, bool), Failure> {
    // A server of release 0.2.0 ignores the condition, so it is checked here as well.
    if current_version(session, id).await?.unwrap_or(0) == expected {
        let request = ClientRequest::new(Method::POST, lookup::path("secrets", id))
            .query("expected_version", &expected.to_string())
            .bytes(Zeroizing::new(value.to_vec()))
            .retry(Retry::WithIdempotencyKey);
        let response = session.api.send(Caller::Token(&session.token), request).await?;
        if response.status != StatusCode::CONFLICT {
            response.success().map_err(|failure| explain(id, failure))?;
            let version = current_version(session, id).await.ok().flatten();
            return Ok((version, version != Some(expected)));
        }
    }
    let secret = lookup::resource(session, id).await?.ok_or_else(|| lookup::not_found(id))?;
    let message = format!(
        "nothing was written, because {} is at version {}, not {expected}; review the change with \
         `conclave secret versions {}`",
        id.identifier(),
        secret.versions().map_or(0, |(_, current)| current),
        shell_word(id.identifier())
    );
    Err(Failure::new(Exit::Refused, message))
}

/// Sets a value and returns the current version. The write has succeeded even if that cannot be looked up.
pub(crate) async fn store(
    session: &Session,
    id: &Id,
    value: &[u8],
) -> Result<Option<u32>, Failure> {
    // As in Conjur, an unconditional write refuses an empty value.
    if value.trim_ascii().is_empty() {
        let current = current_version(session, id).await?.unwrap_or(0);
        return Ok(replace(session, id, current, value).await?.0);
    }
    let result = session.api.set_secret(&session.token, id.identifier(), value).await;
    result.map_err(|failure| explain(id, failure))?;
    Ok(current_version(session, id).await.ok().flatten())
}

fn explain(id: &Id, failure: Failure) -> Failure {
    if failure.exit == Exit::NotFound {
        let create = format!("conclave secret create {}", shell_word(id.identifier()));
        with_hint(&failure, format!("To create the secret, run `{create}`."))
    } else if failure.exit == Exit::Forbidden {
        with_hint(&failure, format!("Setting the value requires the update privilege on {id}."))
    } else {
        failure
    }
}

async fn current_version(session: &Session, id: &Id) -> Result<Option<u32>, Failure> {
    let variable = lookup::resource(session, id).await?;
    Ok(variable.and_then(|variable| variable.versions()).map(|(_, current)| current))
}

pub(crate) fn describe(id: &Id, version: Option<u32>) -> String {
    let version = version.map(|version| format!(" (version {version})"));
    format!("{}{}", id.identifier(), version.unwrap_or_default())
}

fn unchanged(variable: &str) -> String {
    format!("The value of {variable} is unchanged")
}
