//! `variable set|create|restore`: write secret values.

use std::io::IsTerminal;
use std::path::PathBuf;

use clap::Args;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::digest::hex;
use conclave_domain::id::{Id, ResourceKind};
use conclave_policy::edit::Edit;
use serde_json::json;
use zeroize::Zeroizing;

use crate::ids::{self, RequiredId};
use crate::output::{OutputFormat, print_note, shell_word, with_hint};
use crate::policy_edits::EditArgs;
use crate::session::Session;
use crate::{input, lookup};

/// Arguments of `variable set`.
#[derive(Debug, Args)]
pub struct SetArgs {
    #[command(flatten)]
    id: RequiredId,
    /// Value to store. Arguments are visible in the process list, so prefer --file or the prompt.
    #[arg(short, long, conflicts_with = "file")]
    value: Option<String>,
    /// Read the value from this file (`-` for standard input), including any trailing newline.
    #[arg(short, long)]
    file: Option<PathBuf>,
}

impl SetArgs {
    fn take_value(&mut self) -> Result<Zeroizing<Vec<u8>>, Failure> {
        match self.value.take() {
            Some(value) => Ok(Zeroizing::new(value.into_bytes())),
            None => {
                input::read_value(self.file.as_deref(), &format!("Value of {}: ", self.id.text()))
            }
        }
    }
}

/// Arguments of `variable create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    #[command(flatten)]
    set: SetArgs,
    /// Generate a random value of 64 hexadecimal digits. The value is not printed.
    #[arg(short, long, conflicts_with_all = ["value", "file"])]
    generate: bool,
    #[command(flatten)]
    edit: EditArgs,
}

/// Arguments of `variable restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    id: RequiredId,
    /// Version to restore.
    #[arg(short = 'n', long)]
    version: u32,
}

pub(super) async fn set(mut args: SetArgs, output: OutputFormat) -> Result<(), Failure> {
    let value = args.take_value()?;
    let session = Session::open().await?;
    let id = lookup::resolve(&session, ResourceKind::Variable, args.id.text()).await?;
    let version = store(&session, &id, &value).await?;
    output.show(&json!({ "id": args.id.text(), "set": true, "version": version }), || {
        let message = format!("Set {}", describe(&id, version));
        if std::io::stdout().is_terminal() {
            return message;
        }
        print_note(message);
        // Scripts match the output of Conjur's command line.
        "Value added".to_owned()
    })
}

pub(super) async fn create(mut args: CreateArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let id = ids::of_kind(session.api.account(), ResourceKind::Variable, args.set.id.text())?;
    if id.identifier().ends_with('/') {
        let message =
            format!("the ID {:?} ends with a slash; add the name of the secret", id.identifier());
        return Err(Failure::new(Exit::Usage, message));
    }
    let load = args.edit.addition(&session, &[Edit::declare(id.clone())]).await?;
    let is_declared = !args.edit.print && exists_without_value(&session, &id).await?;
    if args.edit.is_preview() {
        if args.edit.print && (args.generate || args.set.value.is_some() || args.set.file.is_some())
        {
            print_note(format_args!(
                "Warning: --print does not store a value. After you load the policy, run \
                 `conclave variable set {}`.",
                shell_word(id.identifier())
            ));
        }
        return args.edit.preview(&session, &[load], output).await;
    }
    let value = if args.generate { generate()? } else { args.set.take_value()? };
    if value.trim_ascii().is_empty() {
        return Err(Failure::new(
            Exit::Usage,
            "the value is empty; provide one with --value or --file, or use --generate",
        ));
    }
    if !is_declared {
        load.apply(&session).await?;
    }
    // Check again, because someone may have set a value while the prompt was waiting.
    if !exists_without_value(&session, &id).await? {
        let message = format!(
            "{id} is declared, but you cannot set its value; ask its owner for the update \
             privilege"
        );
        return Err(Failure::new(Exit::Forbidden, message));
    }
    let version = store(&session, &id, &value).await.map_err(|failure| {
        with_hint(&failure, "The variable is declared. Run the command again to set its value.")
    })?;
    output.show(
        &json!({ "id": id.identifier(), "created": !is_declared, "version": version }),
        || {
            let variable = describe(&id, version);
            if is_declared {
                format!("Set the first value of the existing variable {variable}")
            } else {
                format!("Created {variable} in policy '{}'", load.branch())
            }
        },
    )
}

/// Fails if the variable has a version, even a destroyed one.
async fn exists_without_value(session: &Session, id: &Id) -> Result<bool, Failure> {
    let Some(variable) = lookup::resource(session, id).await? else { return Ok(false) };
    if variable.versions().is_some() {
        let message = format!(
            "{id} already exists; to set a new value, run `conclave variable set {}`",
            shell_word(id.identifier())
        );
        return Err(Failure::new(Exit::Refused, message));
    }
    Ok(true)
}

fn generate() -> Result<Zeroizing<Vec<u8>>, Failure> {
    let mut bytes = Zeroizing::new([0; 32]);
    aws_lc_rs::rand::fill(&mut *bytes).context(Exit::Failed, "cannot generate a random value")?;
    Ok(Zeroizing::new(hex(&*bytes).into_bytes()))
}

pub(super) async fn restore(args: RestoreArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let id = lookup::resolve(&session, ResourceKind::Variable, args.id.text()).await?;
    let value = lookup::value(&session, &id, Some(args.version)).await?;
    let version = store(&session, &id, &value).await?;
    output.show(
        &json!({ "id": id.identifier(), "restored": args.version, "version": version }),
        || format!("Restored {} from version {}", describe(&id, version), args.version),
    )
}

/// Sets a value and returns the current version. The write has succeeded even if that cannot be looked up.
async fn store(session: &Session, id: &Id, value: &[u8]) -> Result<Option<u32>, Failure> {
    match session.api.set_secret(&session.token, id.identifier(), value).await {
        Err(failure) if failure.exit == Exit::NotFound => {
            let hint = format!(
                "To create the variable, run `conclave variable create {}`.",
                shell_word(id.identifier())
            );
            return Err(with_hint(&failure, hint));
        }
        Err(failure) if failure.exit == Exit::Forbidden => {
            return Err(with_hint(
                &failure,
                format!("Setting the value requires the update privilege on {id}."),
            ));
        }
        result => result?,
    }
    let variable = lookup::resource(session, id).await.ok().flatten();
    Ok(variable.and_then(|variable| variable.versions()).map(|(_, current)| current))
}

fn describe(id: &Id, version: Option<u32>) -> String {
    let version = version.map(|version| format!(" (version {version})"));
    format!("{}{}", id.identifier(), version.unwrap_or_default())
}
