//! Explains the access that a role keeps after `revoke`, with the commands that remove it.

use conclave_api_types::access::RoleAccess;
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use conclave_domain::access::folder::covers;
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_policy::edit::Privileges;

use crate::args::ids::{argument, label, short};
use crate::commands::access;
use crate::commands::policy::load_warnings;
use crate::routes::lookup::{self, Resource};
use crate::session::Session;
use crate::terminal::output::{print_note, shell_word};

/// Reports and returns the unwanted privileges that the role inherits, and its other direct privileges. `warnings` are
/// those of the loads that revoked the privileges.
pub(crate) async fn report(
    session: &Session,
    resource: &Resource,
    unwanted: &Privileges,
    mut warnings: Vec<String>,
) -> Result<Vec<String>, Failure> {
    let mut remaining = report_inherited(session, unwanted).await?;
    if !remaining.is_empty() || report_inside(session, unwanted).await? {
        // The server reports folder permits too, but without the commands.
        warnings.retain(|warning| !warning.contains(" still has "));
    }
    load_warnings::print(&warnings);
    remaining.extend(report_kept(session.api.account(), resource, unwanted));
    Ok(remaining)
}

/// Warns about the unwanted privileges that the role still has, and returns them.
async fn report_inherited(
    session: &Session,
    unwanted: &Privileges,
) -> Result<Vec<String>, Failure> {
    let Privileges { role, names, resource } = unwanted;
    let (mut sources, mut remaining) = (Vec::<(RoleAccess, Vec<String>)>::new(), Vec::new());
    for name in names {
        let Some(access) = access::of_role(session, role, name, resource).await? else { continue };
        remaining.push(name.clone());
        if let Some((_, same)) = sources.iter_mut().find(|(other, _)| *other == access) {
            same.push(name.clone());
        } else {
            sources.push((access, vec![name.clone()]));
        }
    }
    for (access, names) in sources {
        let held = Privileges { names, ..unwanted.clone() };
        print_note(explanation(session.api.account(), &held, &access));
    }
    Ok(remaining)
}

/// Reports and returns the role's other direct privileges.
pub(crate) fn report_kept(
    account: &str,
    resource: &Resource,
    unwanted: &Privileges,
) -> Vec<String> {
    let rows = resource.permissions.iter().filter(|row| row.role == unwanted.role);
    let names: Vec<String> = rows
        .map(|row| row.privilege.clone())
        .filter(|name| !unwanted.names.contains(name))
        .collect();
    if !names.is_empty() {
        let can_write = names.iter().any(|name| name == "update" || name == "create");
        print_note(format_args!(
            "{}: {} keeps {} on {}. To remove this access too, run: {}",
            if can_write { "Warning" } else { "Note" },
            short(&unwanted.role),
            names.join(", "),
            short(&unwanted.resource),
            revoke_command(account, &unwanted.role, &unwanted.resource, &names)
        ));
    }
    names
}

/// Warns, and returns true, if a role that has lost access to a folder keeps it to a secret inside.
async fn report_inside(session: &Session, unwanted: &Privileges) -> Result<bool, Failure> {
    let Privileges { role, resource: folder, .. } = unwanted;
    // Only the owners and members of a role may list what it sees, and an owner has all four privileges.
    if folder.kind() != ResourceKind::Folder
        || lookup::resource(session, role).await?.is_none_or(|role| role.privileges.len() < 4)
    {
        return Ok(false);
    }
    let Ok(Some(resource)) = lookup::first_variable(session, folder, Some(role)).await else {
        return Ok(false);
    };
    if !covers(folder, &resource)
        || report_inherited(session, &Privileges { resource, ..unwanted.clone() }).await?.is_empty()
    {
        return Ok(false);
    }
    print_note(format_args!(
        "  To list all that remains, run: conclave secret list --under {} --role {}",
        shell_word(folder.path()),
        argument(session.api.account(), role)
    ));
    Ok(true)
}

fn explanation(account: &str, held: &Privileges, access: &RoleAccess) -> Text {
    let Privileges { role, names, resource } = held;
    let (mut causes, mut remedies) = (Vec::new(), Vec::new());
    let first = access.chain.first().filter(|step| step.grant != "permit");
    if let Some(step) = first {
        let relation = if step.grant == "owner" { "the owner" } else { "a member" };
        causes.push(format!("as {relation} of {}", label(&step.of)));
    }
    let mut steps = access.chain.iter().rev();
    if let Some(permit) = steps.next().filter(|step| step.grant == "permit")
        && let Ok(target) = permit.of.parse::<Id>()
        && let Ok(holder) = steps.next().map_or(&access.role, |step| &step.of).parse::<Id>()
    {
        causes.push(format!("through the permit of {} on {}", short(&holder), short(&target)));
        let command = revoke_command(account, &holder, &target, names);
        remedies.push(format!("  To remove that permit, run: {command}"));
    }
    if let Some(step) = first.filter(|step| step.grant == "member")
        && let Ok(group) = step.of.parse::<Id>()
    {
        let (group, member) = (argument(account, &group), argument(account, role));
        remedies.push(format!(
            "  To remove the membership, run: conclave group remove-member {group} {member}"
        ));
    }
    if access.is_partly_hidden {
        causes.push("through roles that are not visible to you".to_owned());
    }
    if access.has_other_chains {
        remedies.push("  Other grants also give this access.".to_owned());
    }
    let (names, causes) = (names.join(", "), causes.join(", "));
    Text::line(format_args!(
        "Warning: {} still has {names} on {} {causes}.",
        short(role),
        short(resource)
    ))
    .then(Text::lines(remedies))
}

fn revoke_command(account: &str, role: &Id, resource: &Id, names: &[String]) -> String {
    let (role, resource) = (argument(account, role), argument(account, resource));
    format!("conclave revoke {role} {resource} {}", privilege_option(names))
}

/// The `--privilege` option of a suggested command.
pub(crate) fn privilege_option(names: &[String]) -> String {
    let names: Vec<_> = names.iter().map(|name| shell_word(name)).collect();
    format!("--privilege {}", names.join(","))
}
