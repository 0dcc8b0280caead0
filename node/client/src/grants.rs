//! `grant` and `revoke`: change the privileges of a role on a resource.

use clap::Args;
use conclave_common::exit::{Exit, Failure};
use conclave_domain::id::ResourceKind;
use conclave_policy::edit::{Edit, Privileges, denials};
use serde_json::json;

use crate::access;
use crate::ids::{self, short};
use crate::lookup::{self, Permission, Resource};
use crate::output::{OutputFormat, print_note, shell_word};
use crate::policy_edits::{EditArgs, Load};
use crate::session::Session;

/// Arguments of `grant` and `revoke`.
#[derive(Debug, Args)]
pub struct PrivilegeArgs {
    /// Role, such as host:app/web, host/app/web, user:alice or group:ops.
    role: String,
    /// ID of a variable, or KIND:ID for any other resource.
    secret: String,
    /// Comma-separated privileges. On a variable, read allows viewing metadata, execute allows fetching the value,
    /// and update allows setting it.
    #[arg(short, long, value_delimiter = ',', default_value = "read,execute", value_parser = privilege)]
    privilege: Vec<String>,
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
    fn privileges(&self, account: &str) -> Result<Privileges, Failure> {
        Ok(Privileges {
            role: ids::role(account, None, &self.role)?,
            names: self.privilege.clone(),
            resource: ids::resource(account, &self.secret)?,
        })
    }
}

/// `conclave grant`.
///
/// # Errors
/// When the server refuses.
pub async fn grant(args: PrivilegeArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let wanted = args.privileges(session.api.account())?;
    let Privileges { role, names, resource } = &wanted;
    if resource.kind() == ResourceKind::Variable {
        for name in
            names.iter().filter(|name| !["read", "execute", "update"].contains(&name.as_str()))
        {
            print_note(format_args!(
                "Warning: {name:?} is a custom privilege. The built-in privileges of a \
                 variable are read, execute and update."
            ));
        }
    }
    let load = args.edit.addition(&session, &[Edit::Permit(wanted.clone())]).await?;
    if args.edit.is_preview() {
        return args.edit.preview(&session, &[load], output).await;
    }
    load.apply(&session).await?;
    output.show(&json!({ "role": role, "resource": resource, "granted": names }), || {
        format!("Granted {} on {} to {}", names.join(", "), short(resource), short(role))
    })
}

/// `conclave revoke`.
///
/// # Errors
/// When none of the privileges was granted directly, or one of them cannot be removed.
pub async fn revoke(args: PrivilegeArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let unwanted = args.privileges(session.api.account())?;
    let (role, resource) = (short(&unwanted.role), short(&unwanted.resource));
    let before = lookup::resource(&session, &unwanted.resource).await?;
    let before = before.ok_or_else(|| lookup::not_found(&unwanted.resource))?;
    let revoked: Vec<_> = matching(&before, &unwanted).map(|row| row.privilege.as_str()).collect();
    if revoked.is_empty() {
        report_remaining(&session, &before, &unwanted).await?;
        let message = format!(
            "nothing to revoke: {role} has no direct {} privilege on {resource}; run \
             `conclave access {}` to see who has access",
            unwanted.names.join(" or "),
            shell_word(&resource)
        );
        return Err(Failure::new(Exit::NotFound, message));
    }
    let loads = removals(&session, &args.edit, &before, &unwanted)?;
    if args.edit.is_preview() {
        return args.edit.preview(&session, &loads, output).await;
    }
    // Several loads are not atomic, so make sure that the later ones are allowed before applying the first.
    for load in loads.iter().skip(1) {
        load.dry_run(&session).await?;
    }
    for load in &loads {
        load.apply(&session).await?;
    }
    let remaining = match lookup::resource(&session, &unwanted.resource).await? {
        Some(after) if matching(&after, &unwanted).next().is_some() => {
            let message = format!(
                "the permissions on {resource} were changed concurrently; run the command again"
            );
            return Err(Failure::new(Exit::Failed, message));
        }
        Some(after) => report_remaining(&session, &after, &unwanted).await?,
        // The caller has revoked its own access.
        None => Vec::new(),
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

/// Reports and returns the unwanted privileges that the role inherits, and its other direct privileges.
async fn report_remaining(
    session: &Session,
    resource: &Resource,
    unwanted: &Privileges,
) -> Result<Vec<String>, Failure> {
    let (role, mut remaining) = (short(&unwanted.role), Vec::new());
    for name in &unwanted.names {
        if let Some(reason) =
            access::reason(session, &unwanted.role, name, &unwanted.resource).await?
        {
            print_note(format_args!("Warning: {role} still has the {name} privilege ({reason})."));
            remaining.push(name.clone());
        }
    }
    for row in resource.permissions.iter().filter(|row| row.role == unwanted.role) {
        print_note(format_args!("Note: {role} keeps the {} privilege.", row.privilege));
        remaining.push(row.privilege.clone());
    }
    Ok(remaining)
}
