//! `user delete`, `group delete` and `app delete`: show what a deletion would remove, and then load it.

use clap::Args;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::types::id::{Id, ResourceKind};
use serde_json::{Value, json};

use super::{existing_role, not_found, noun};
use crate::args::ids::{label, short};
use crate::commands::policy::edits::{EditArgs, Load};
use crate::commands::policy::load_warnings;
use crate::routes::{dry_run, lookup};
use crate::session::Session;
use crate::terminal::input;
use crate::terminal::output::{OutputFormat, print_note, shell_word, with_hint};

/// Most owned records that a refusal names.
const NAMED_MAX: usize = 20;

/// Arguments of `user delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// One or more names.
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    edit: EditArgs,
}

/// Arguments of `group delete` and `app delete`.
#[derive(Debug, Args)]
pub struct GuardedDeleteArgs {
    #[command(flatten)]
    delete: DeleteArgs,
    /// Also delete the secrets, policies and roles that it owns. By default, an owner is not deleted.
    #[arg(long)]
    with_owned: bool,
}

/// What keeps a deletion from taking owned records along by mistake.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Guard {
    /// It requires `--yes` if there is no terminal.
    Confirmation,
    Refusal,
    Waived,
}

pub(crate) async fn delete_users(args: &DeleteArgs, output: OutputFormat) -> Result<(), Failure> {
    run(ResourceKind::User, args, Guard::Confirmation, output).await
}

pub(crate) async fn delete(
    kind: ResourceKind,
    args: &GuardedDeleteArgs,
    output: OutputFormat,
) -> Result<(), Failure> {
    let guard = if args.with_owned { Guard::Waived } else { Guard::Refusal };
    run(kind, &args.delete, guard, output).await
}

async fn run(
    kind: ResourceKind,
    args: &DeleteArgs,
    guard: Guard,
    output: OutputFormat,
) -> Result<(), Failure> {
    let session = Session::open().await?;
    let (mut roles, mut records) = (Vec::new(), Vec::new());
    for name in &args.names {
        let role = existing_role(&session, kind, name).await?;
        if !roles.contains(&role) {
            let found = lookup::resource(&session, &role).await?.ok_or_else(|| not_found(&role))?;
            records.push((role.clone(), found.policy));
            roles.push(role);
        }
    }
    let loads = args.edit.deletions(&session, records).await?;
    if args.edit.print {
        return args.edit.preview(&session, &loads, output).await;
    }
    // Several loads are not atomic, so check all of them before applying the first.
    let mut previews = Vec::new();
    for load in &loads {
        previews.push(load.dry_run(&session).await?);
    }
    if guard == Guard::Refusal {
        refuse_owners(kind, &roles, &previews)?;
    }
    if args.edit.is_preview() {
        return args.edit.preview(&session, &loads, output).await;
    }
    if guard != Guard::Refusal || input::is_interactive() {
        print_note(previews.iter().map(dry_run::deletions).collect::<Text>());
    }
    if guard == Guard::Confirmation || input::is_interactive() {
        input::confirm_yes(args.yes)?;
    }
    apply(&session, &loads, &roles).await?;
    for user in roles.iter().filter(|_| kind == ResourceKind::User) {
        print_note(format_args!(
            "To list the secrets to rotate, run `conclave user offboard {} --dry-run`.",
            shell_word(user.identifier())
        ));
    }
    let mut result = json!({ "roles": roles });
    if let [only] = roles.as_slice() {
        result["deleted"] = json!(only);
    }
    output
        .show(&result, || Text::lines(roles.iter().map(|role| format!("Deleted {}", short(role)))))
}

fn refuse_owners(kind: ResourceKind, roles: &[Id], previews: &[Value]) -> Result<(), Failure> {
    let deleted = previews.iter().flat_map(dry_run::deleted);
    let owned: Vec<_> = deleted
        .filter_map(|item| item["identifier"].as_str())
        .filter(|id| !roles.iter().any(|role| role.to_text() == *id))
        .collect();
    if owned.is_empty() {
        return Ok(());
    }
    let message = format!("nothing was deleted, because the {} owns these resources:", noun(kind));
    let named = owned.iter().take(NAMED_MAX).map(|id| format!("  {}", label(id)));
    let more = (owned.len() > NAMED_MAX).then(|| format!("  and {} more", owned.len() - NAMED_MAX));
    let hint = Text::lines(named.chain(more)).then(
        "Give them another owner with `conclave policy update`, or add --with-owned to delete them too.",
    );
    Err(with_hint(&Failure::new(Exit::Refused, message), hint))
}

async fn apply(session: &Session, loads: &[Load], roles: &[Id]) -> Result<(), Failure> {
    for (done, load) in loads.iter().enumerate() {
        let warnings = load.apply_quietly(session).await.map_err(|failure| {
            let applied: Vec<_> = loads[..done].iter().map(Load::branch).collect();
            if applied.is_empty() {
                return failure;
            }
            with_hint(
                &failure,
                format!("The roles of these policies were deleted: {}", applied.join(", ")),
            )
        })?;
        load_warnings::print(&warnings);
    }
    // A load succeeds even if one of its statements has no effect.
    for role in roles {
        if lookup::is_visible(session, role).await? {
            let message =
                format!("{} still exists, because its policy cannot delete it", short(role));
            return Err(Failure::new(Exit::Failed, message));
        }
    }
    Ok(())
}
