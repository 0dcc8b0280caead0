//! `grant` and `revoke`: change the privileges of a role on a resource or folder.

use clap::Args;
use conclave_common::exit::{Exit, Failure};
use conclave_domain::access::folder;
use conclave_domain::types::id::ResourceKind;
use conclave_policy::edit::{Edit, Privileges, denials};
use serde_json::json;

use super::remaining;
use crate::args::ids::{self, short};
use crate::commands::policy::edits::{EditArgs, Load};
use crate::commands::policy::load_warnings;
use crate::routes::id_hints;
use crate::routes::lookup::{self, Permission, Resource};
use crate::session::Session;
use crate::terminal::output::{OutputFormat, print_note, shell_word};

const READ_PRIVILEGES: [&str; 2] = ["read", "execute"];

/// Arguments of `grant` and `revoke`.
#[derive(Debug, Args)]
pub struct PrivilegeArgs {
    /// Name of a user, application or group, or KIND:ID, such as user:alice, host:shop/web or group:ops.
    role: String,
    /// ID of a secret, a folder with a trailing slash, or KIND:ID for any other resource.
    secret: String,
    /// Comma-separated privileges. On a secret, read allows viewing metadata, execute allows fetching the value,
    /// and update allows setting it. On a folder, they apply to all secrets below it, and create allows adding one.
    /// By default, `grant` adds read and execute, and `revoke` removes every privilege that the role was granted.
    #[arg(short, long, value_delimiter = ',', value_parser = privilege)]
    privilege: Vec<String>,
    /// Read access: read and execute.
    #[arg(long, conflicts_with = "privilege")]
    read: bool,
    /// Read and write access: read, execute and update, and on a folder also create.
    #[arg(short, long, conflicts_with = "privilege")]
    write: bool,
    #[command(flatten)]
    edit: EditArgs,
}

fn privilege(text: &str) -> Result<String, &'static str> {
    match text.trim() {
        "" => Err("a privilege must not be empty"),
        name => Ok(name.to_owned()),
    }
}

impl PrivilegeArgs {
    fn names_privileges(&self) -> bool {
        self.read || self.write || !self.privilege.is_empty()
    }

    async fn privileges(&self, session: &Session) -> Result<Privileges, Failure> {
        let resource = ids::resource_or_folder(session.api.account(), &self.secret)?;
        let role = lookup::role(session, &self.role).await?;
        if !self.write && self.privilege.is_empty() {
            let names = READ_PRIVILEGES.map(str::to_owned).into();
            return Ok(Privileges { role, names, resource });
        }
        if !self.write {
            return Ok(Privileges { role, names: self.privilege.clone(), resource });
        }
        let names = if resource.kind() == ResourceKind::Folder {
            vec!["read", "execute", "update", "create"]
        } else if resource.kind() == ResourceKind::Variable {
            vec!["read", "execute", "update"]
        } else {
            let message = format!(
                "--write applies only to secrets and folders; use --privilege for {}",
                short(&resource)
            );
            return Err(Failure::new(Exit::Usage, message));
        };
        Ok(Privileges { role, names: names.into_iter().map(str::to_owned).collect(), resource })
    }

    /// The same command for a folder.
    fn command(&self, verb: &str, folder: &str) -> String {
        let privileges = if self.write {
            " --write".to_owned()
        } else if self.read {
            " --read".to_owned()
        } else if self.privilege.is_empty() {
            String::new()
        } else {
            format!(" {}", remaining::privilege_option(&self.privilege))
        };
        let (role, options) = (shell_word(&self.role), self.edit.to_arguments());
        format!("conclave {verb} {role} {folder}{privileges}{options}")
    }

    async fn with_folder_hint(&self, session: &Session, verb: &str, failure: Failure) -> Failure {
        id_hints::explain(session, failure, &self.secret, |folder| self.command(verb, folder)).await
    }
}

/// `conclave grant`.
///
/// # Errors
/// When the server refuses.
pub async fn grant(args: PrivilegeArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let Err(failure) = add_permit(&session, &args, output).await else { return Ok(()) };
    Err(args.with_folder_hint(&session, "grant", failure).await)
}

async fn add_permit(
    session: &Session,
    args: &PrivilegeArgs,
    output: OutputFormat,
) -> Result<(), Failure> {
    let wanted = args.privileges(session).await?;
    let Privileges { role, names, resource } = &wanted;
    // The server warns about `create`, and about folders.
    if resource.kind() == ResourceKind::Variable {
        for name in names.iter().filter(|name| !folder::PRIVILEGES.contains(&name.as_str())) {
            print_note(format_args!(
                "Warning: {name:?} is a custom privilege. The built-in privileges of a \
                 secret are read, execute and update."
            ));
        }
    }
    let load = args.edit.addition(session, &[Edit::Permit(wanted.clone())]).await?;
    if args.edit.is_preview() {
        args.edit.preview(session, &[load], output).await?;
    } else {
        load.apply(session).await?;
        output.show(&json!({ "role": role, "resource": resource, "granted": names }), || {
            format!("Granted {} on {} to {}", names.join(", "), short(resource), short(role))
        })?;
        if load.branch() != "root" {
            print_note(format_args!("The permit was added to policy '{}'.", load.branch()));
        }
    }
    id_hints::warn_if_empty(session, resource).await;
    if names.iter().any(|name| name == "execute") {
        id_hints::suggest_for_policy(session, resource, |folder| args.command("grant", folder))
            .await;
    }
    Ok(())
}

/// `conclave revoke`.
///
/// # Errors
/// When none of the privileges was granted directly, or one of them cannot be removed.
pub async fn revoke(args: PrivilegeArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let Err(failure) = remove_permit(&session, &args, output).await else { return Ok(()) };
    Err(args.with_folder_hint(&session, "revoke", failure).await)
}

async fn remove_permit(
    session: &Session,
    args: &PrivilegeArgs,
    output: OutputFormat,
) -> Result<(), Failure> {
    let account = session.api.account();
    let mut unwanted = args.privileges(session).await?;
    let (role, resource) = (short(&unwanted.role), short(&unwanted.resource));
    let before = lookup::resource(session, &unwanted.resource).await?;
    let before = before.ok_or_else(|| lookup::not_found(&unwanted.resource))?;
    if !args.names_privileges() {
        let granted = before.permissions.iter().filter(|row| row.role == unwanted.role);
        let others = granted.filter(|row| !READ_PRIVILEGES.contains(&row.privilege.as_str()));
        let others: Vec<_> = others.map(|row| row.privilege.clone()).collect();
        unwanted.names.extend(others);
    }
    let is_granted = |name: &&str| matching(&before, &unwanted).any(|row| row.privilege == *name);
    let revoked: Vec<_> = unwanted.names.iter().map(String::as_str).filter(is_granted).collect();
    if revoked.is_empty() {
        remaining::report(session, &before, &unwanted, Vec::new()).await?;
        let message = format!(
            "nothing to revoke: {role} has no direct {} privilege on {resource}; run \
             `conclave access {}` to see who has access",
            unwanted.names.join(" or "),
            ids::argument(account, &unwanted.resource)
        );
        return Err(Failure::new(Exit::NotFound, message));
    }
    let loads = removals(session, &args.edit, &before, &unwanted)?;
    if args.edit.is_preview() {
        args.edit.preview(session, &loads, output).await?;
        remaining::report_kept(account, &before, &unwanted);
        return Ok(());
    }
    // Several loads are not atomic, so make sure that the later ones are allowed before applying the first.
    for load in loads.iter().skip(1) {
        load.dry_run(session).await?;
    }
    let mut warnings = Vec::new();
    for load in &loads {
        warnings.extend(load.apply_quietly(session).await?);
    }
    let remaining = match lookup::resource(session, &unwanted.resource).await? {
        Some(after) if matching(&after, &unwanted).next().is_some() => {
            let message = format!(
                "the permissions on {resource} were changed concurrently; run the command again"
            );
            return Err(Failure::new(Exit::Failed, message));
        }
        Some(after) => remaining::report(session, &after, &unwanted, warnings).await?,
        // The caller has revoked its own access.
        None => {
            load_warnings::print(&warnings);
            Vec::new()
        }
    };
    let result = json!({
        "role": unwanted.role,
        "resource": unwanted.resource,
        "revoked": revoked,
        "remaining": remaining,
    });
    output.show(&result, || format!("Revoked {} on {resource} from {role}", revoked.join(", ")))
}

fn matching<'a>(
    resource: &'a Resource,
    privileges: &Privileges,
) -> impl Iterator<Item = &'a Permission> {
    let rows = resource.permissions.iter();
    rows.filter(|row| row.role == privileges.role && privileges.names.contains(&row.privilege))
}

/// One load for each policy that declared some of the privileges.
fn removals(
    session: &Session,
    edit: &EditArgs,
    resource: &Resource,
    unwanted: &Privileges,
) -> Result<Vec<Load>, Failure> {
    let granted =
        matching(resource, unwanted).map(|row| (row.privilege.clone(), row.policy.clone()));
    let denials = denials(unwanted, granted).map_err(|error| Failure::new(Exit::Refused, error))?;
    denials.into_iter().map(|(policy, deny)| edit.removal(session, policy, deny)).collect()
}
