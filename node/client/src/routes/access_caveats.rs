//! What the policy alone does not say about access: disabled roles, and the members of mapped groups.

use conclave_api_types::access::RoleAccess;
use reqwest::Method;

use super::lookup;
use crate::api::ClientRequest;
use crate::args::ids::{FullId, without_account};
use crate::session::Session;
use crate::terminal::output::print_note;

/// Most roles that a note names.
const NAMED_MAX: usize = 10;

/// Notes which of the roles cannot use their access, and which stand for further roles.
pub(crate) fn note_for_access(roles: &[RoleAccess]) {
    let disabled = roles.iter().filter(|one| one.is_disabled).map(|one| one.role.as_str());
    if let Some(names) = named(disabled) {
        print_note(format_args!("These roles are disabled, and cannot log in: {names}."));
    }
    if let Some(names) = mapped_groups(roles.iter().map(|one| one.role.as_str())) {
        print_note(format_args!(
            "The members of these mapped groups are not listed, because an identity provider or directory names \
             them at each login: {names}. `conclave review` shows the groups of each role's last login."
        ));
    }
}

/// Notes that a role to which the policy denies a privilege can still receive it at a login. The check has its result
/// already, so an error only omits the note.
pub(crate) async fn note_for_denied_check(session: &Session, resource: &FullId, privilege: &str) {
    let request = ClientRequest::new(Method::GET, format!("/resources/{}", resource.path()))
        .query("permitted_roles", "true")
        .query("privilege", privilege);
    let roles: Vec<String> =
        lookup::find(session, request).await.ok().flatten().unwrap_or_default();
    if let Some(names) = mapped_groups(roles.iter().map(String::as_str)) {
        print_note(format_args!(
            "The role can still have this privilege after a login that maps it to one of these groups: {names}. \
             `conclave review` shows the groups of its last login."
        ));
    }
}

fn mapped_groups<'a>(roles: impl Iterator<Item = &'a str>) -> Option<String> {
    named(roles.filter(|role| {
        let below = without_account(role).strip_prefix("group:conjur/authn-");
        below.is_some_and(|below| below.contains("/groups/"))
    }))
}

fn named<'a>(mut roles: impl Iterator<Item = &'a str>) -> Option<String> {
    let names = roles.by_ref().take(NAMED_MAX).map(without_account).collect::<Vec<_>>().join(", ");
    match roles.count() {
        0 => Some(names).filter(|names| !names.is_empty()),
        more => Some(format!("{names} and {more} more")),
    }
}
