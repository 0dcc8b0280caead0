//! `secret create`: adds a secret to its folder, or declares it in a policy where that is not possible.

use clap::Args;
use conclave_common::exit::{Exit, Failure};
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_policy::edit::{Declaration, Edit};
use serde_json::{Value, json};

use super::writes::{SetArgs, describe, store};
use crate::args::ids;
use crate::commands::folders::key::{Key, warn_of_whitespace};
use crate::commands::folders::route;
use crate::commands::policy::edits::{EditArgs, Load};
use crate::routes::{dry_run, lookup};
use crate::session::Session;
use crate::terminal::labels::label;
use crate::terminal::output::{OutputFormat, print_note, shell_word, with_hint};

/// Arguments of `secret create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    #[command(flatten)]
    set: SetArgs,
    /// Description of the secret. Everyone who can see the secret can read it.
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    #[command(flatten)]
    edit: EditArgs,
}

impl CreateArgs {
    fn declare(&self, id: &Id) -> Edit {
        let description = self.description.clone().map(|text| ("description".to_owned(), text));
        let annotations = description.into_iter().collect();
        Edit::Declare(Declaration { id: id.clone(), annotations, body: Vec::new() })
    }
}

pub(crate) async fn create(mut args: CreateArgs, output: OutputFormat) -> Result<(), Failure> {
    args.set.refuse_new_assignment()?;
    let session = Session::open().await?;
    let id = ids::of_kind(session.api.account(), ResourceKind::Variable, args.set.id.text())?;
    if id.identifier().ends_with('/') {
        let message =
            format!("the ID {:?} ends with a slash; add the name of the secret", id.identifier());
        return Err(Failure::new(Exit::Usage, message));
    }
    warn_of_whitespace(id.identifier());
    if id.identifier().split('/').any(str::is_empty) {
        print_note(format_args!(
            "Warning: the ID {:?} has an empty segment, so its folder cannot be copied or moved. If \
             that is a mistake, correct it with `conclave secret move`.",
            id.identifier()
        ));
    }
    if args.edit.print {
        if args.set.has_value() {
            print_note(format_args!(
                "Warning: --print does not store a value. After you load the policy, run \
                 `conclave secret set {}`.",
                shell_word(id.identifier())
            ));
        }
        return preview_declaration(&session, &args, &id, output).await;
    }
    if exists_without_value(&session, &id).await? {
        if args.description.is_some() {
            let message = format!(
                "{} is already declared; omit --description, and add the annotation to its policy",
                id.identifier()
            );
            return Err(Failure::new(Exit::Refused, message));
        }
        if args.edit.is_preview() {
            return preview_declaration(&session, &args, &id, output).await;
        }
        let version = store_first(&session, &id, &args.set.take_value(Exit::Usage)?).await?;
        return show_first_value(&id, version, output);
    }
    if args.edit.policy(&session)?.is_none()
        && let Some(key) = Key::of(&id)
        // If neither way is open, the refusal and its audit record should name the folder, not a policy.
        && key.listing(&session).await?.is_some_and(|folder| folder.can_create || !folder.can_share)
    {
        return add_to_folder(&session, args, &id, &key, output).await;
    }
    let load = declaration(&session, &args, &id).await?;
    if args.edit.is_preview() {
        return args.edit.preview(&session, &[load], output).await;
    }
    let value = args.set.take_value(Exit::Usage)?;
    load.apply(&session).await?;
    let version = store_first(&session, &id, &value).await?;
    output.show(&json!({ "id": id.identifier(), "created": true, "version": version }), || {
        format!("Created {} in policy '{}'", describe(&id, version), load.branch())
    })
}

async fn add_to_folder(
    session: &Session,
    mut args: CreateArgs,
    id: &Id,
    key: &Key<'_>,
    output: OutputFormat,
) -> Result<(), Failure> {
    if args.edit.is_preview() {
        return key.preview_addition(session, args.description, output).await;
    }
    let value = args.set.take_value(Exit::Usage)?;
    let added = key.add(session, &value, args.description).await?;
    let document = json!({ "id": id.identifier(), "created": true, "version": added.version });
    output.show(&document, || format!("Created {}", describe(id, added.version)))
}

fn show_first_value(id: &Id, version: Option<u32>, output: OutputFormat) -> Result<(), Failure> {
    output.show(&json!({ "id": id.identifier(), "created": false, "version": version }), || {
        let noun = label("secret", "variable");
        format!("Set the first value of the existing {noun} {}", describe(id, version))
    })
}

async fn preview_declaration(
    session: &Session,
    args: &CreateArgs,
    id: &Id,
    output: OutputFormat,
) -> Result<(), Failure> {
    let load = args.edit.addition(session, &[args.declare(id)]).await?;
    args.edit.preview(session, &[load], output).await
}

/// Plans the load that declares the variable. Fails if the caller could not set its value afterward.
async fn declaration(session: &Session, args: &CreateArgs, id: &Id) -> Result<Load, Failure> {
    let load = args.edit.addition(session, &[args.declare(id)]).await?;
    if may_set_afterward(session, id, &load.dry_run(session).await?).await? {
        return Ok(load);
    }
    let message = format!(
        "nothing was changed, because you would not have the update privilege on {id}; ask the \
         owner of policy '{}' to create it",
        load.branch()
    );
    Err(Failure::new(Exit::Forbidden, message))
}

/// A dry run redacts a record that the caller will not see, and lists the privileges of all roles but its owners.
async fn may_set_afterward(session: &Session, id: &Id, preview: &Value) -> Result<bool, Failure> {
    let full = id.to_string();
    if !dry_run::created(preview).iter().any(|record| record["identifier"] == full) {
        return Ok(false);
    }
    let changes = preview["access"]["changes"].as_array().map_or(&[][..], Vec::as_slice);
    if changes.is_empty() {
        return Ok(true);
    }
    let caller = route::caller(session, id.account()).await?.to_string();
    let own = changes.iter().find(|change| change["role"] == caller && change["resource"] == full);
    let privileges = own.and_then(|change| change["after"].as_array());
    Ok(privileges.is_none_or(|privileges| privileges.iter().any(|name| name == "update")))
}

async fn store_first(session: &Session, id: &Id, value: &[u8]) -> Result<Option<u32>, Failure> {
    // Someone may have set a value while the prompt was waiting.
    if !exists_without_value(session, id).await? {
        let message = format!(
            "{id} is declared, but you cannot set its value; ask its owner for the update \
             privilege"
        );
        return Err(Failure::new(Exit::Forbidden, message));
    }
    store(session, id, value).await.map_err(|failure| {
        with_hint(&failure, "The secret is declared. Run the command again to set its value.")
    })
}

/// Fails if the variable has a version, even a destroyed one.
async fn exists_without_value(session: &Session, id: &Id) -> Result<bool, Failure> {
    let Some(variable) = lookup::resource(session, id).await? else { return Ok(false) };
    if variable.versions().is_some() {
        let message = format!(
            "{id} already exists; to set a new value, run `conclave secret set {}`",
            shell_word(id.identifier())
        );
        return Err(Failure::new(Exit::Refused, message));
    }
    Ok(true)
}
