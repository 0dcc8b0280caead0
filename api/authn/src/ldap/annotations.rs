//! What annotations of a webservice say about its users: which of them are in the directory, and
//! under which login.

use std::time::Duration;

use conclave_domain::model::annotation::{self, short_name};
use conclave_domain::rules::identity::{is_imported, ldap_branch, setting, user_suffix};
use conclave_domain::state::State;
use conclave_domain::types::duration;
use conclave_domain::types::id::{Id, ResourceId, ResourceKind, RoleId};

/// The annotation that says how long it counts that the directory had a user: an ISO 8601 duration.
pub(super) const RECHECK_ANNOTATION: &str = annotation::LDAP_API_KEY_RECHECK;
/// The annotation with the policy branch of the directory's users. Their ids end in `@…`, which the
/// directory does not know. Without it, ids and logins are the same.
const BRANCH_ANNOTATION: &str = annotation::LDAP_BRANCH;
/// The annotation with the attribute that holds the user's name. What users type then only finds
/// their entry.
pub(super) const LOGIN_ATTRIBUTE_ANNOTATION: &str = annotation::LDAP_LOGIN_ATTRIBUTE;
/// The annotation with the DN below which the groups are that users get for their tokens.
pub(super) const GROUP_BASE_DN_ANNOTATION: &str = annotation::LDAP_GROUP_BASE_DN;
/// The annotation with the users who are exempt from the recheck, separated by commas.
pub(super) const LOCAL_USERS_ANNOTATION: &str = annotation::LDAP_LOCAL_USERS;

pub(super) fn parse_recheck(text: &str) -> Result<Duration, String> {
    duration::parse(text).ok_or_else(|| {
        format!("{RECHECK_ANNOTATION} = {text:?} is not a valid duration; use a value such as PT5M")
    })
}

/// Why the status of a service reports its annotations as invalid; `None` if they are valid.
pub(super) fn validate_annotations(state: &State, webservice: &ResourceId) -> Option<String> {
    let set = state.annotations(webservice).filter(|(_, one)| !one.value.trim().is_empty());
    let mut names = set.filter_map(|(name, _)| name.strip_prefix(annotation::LDAP_PREFIX));
    let mut known: Vec<_> =
        annotation::declarations(annotation::LDAP_PREFIX).map(|row| short_name(row.name)).collect();
    known.sort_unstable();
    if let Some(name) = names.find(|name| !known.contains(name)) {
        let known = known.join(", ");
        return Some(format!(
            "the setting {name:?} is unknown and ignored; set it to an empty value, and use one of {known}"
        ));
    }
    let annotation = |name| state.annotation(webservice, name).map(|one| one.value.trim());
    if let Some(Err(reason)) = annotation(RECHECK_ANNOTATION).map(parse_recheck) {
        return Some(reason);
    }
    let branch = annotation(BRANCH_ANNOTATION).filter(|branch| !matches!(*branch, "" | "root"))?;
    let policy = Id::new(webservice.account().clone(), ResourceKind::Policy, branch).ok();
    let is_there = policy.is_some_and(|policy| state.resource(&policy).is_some());
    (!is_there).then(|| format!("{BRANCH_ANNOTATION} = {branch:?} is not a policy"))
}

/// The DN below which a service's groups are.
pub(super) fn group_base_dn(state: &State, webservice: &ResourceId) -> Option<String> {
    let base = state.annotation(webservice, GROUP_BASE_DN_ANNOTATION)?.value.trim().to_owned();
    Some(base).filter(|base| !base.is_empty())
}

/// What the ids of a service's users end with, according to its branch.
fn user_id_suffix(state: &State, webservice: &ResourceId) -> String {
    user_suffix(ldap_branch(state, webservice))
}

/// A typed login without one of the service's domains, as in `CORP\alice` or `alice@corp.example.com`.
fn without_domain<'a>(state: &State, webservice: &ResourceId, login: &'a str) -> &'a str {
    let domains = setting(state, webservice, annotation::LDAP_DOMAINS).unwrap_or_default();
    let parts = login
        .split_once('\\')
        .or_else(|| login.rsplit_once('@').map(|(name, domain)| (domain, name)));
    let is_own = |domain: &str| {
        annotation::value::words(domains).any(|own| own.eq_ignore_ascii_case(domain))
    };
    parts
        .filter(|(domain, name)| is_own(domain) && is_valid_login(name))
        .map_or(login, |(_, name)| name)
}

/// A typed login without the suffix of the service's branch.
fn without_suffix<'a>(state: &State, webservice: &ResourceId, login: &'a str) -> &'a str {
    let short = login.strip_suffix(&user_id_suffix(state, webservice));
    short.filter(|short| is_valid_login(short)).unwrap_or(login)
}

/// The login of a user in the directory of a service; `None` if the user is not in its branch.
pub(super) fn directory_login(
    state: &State,
    webservice: &ResourceId,
    role: &RoleId,
) -> Option<String> {
    let login = role.identifier().strip_suffix(&user_id_suffix(state, webservice))?;
    let renamed = state.annotation(role, annotation::SYNC_UPSTREAM_NAME);
    let renamed = renamed.filter(|_| is_imported(state, webservice, role));
    Some(renamed.map_or(login, |name| &name.value).to_owned()).filter(|login| !login.is_empty())
}

/// The imported user whose entry has been renamed to this name.
fn renamed_user(state: &State, webservice: &ResourceId, name: &str) -> Option<RoleId> {
    // A user who has the name as its ID comes last, because its entry may be gone.
    let mut users =
        state.users_renamed_to(name).filter(|role| is_imported(state, webservice, role));
    users.find(|role| without_suffix(state, webservice, role.identifier()) != name).cloned()
}

/// What to search for if an attribute holds the username. The ID of a renamed user stands for the new name.
pub(super) fn search_term(state: &State, webservice: &ResourceId, login: &str) -> String {
    user_from_login(state, webservice, login)
        .filter(|role| state.annotation(role, annotation::SYNC_UPSTREAM_NAME).is_some())
        .and_then(|role| directory_login(state, webservice, &role))
        .unwrap_or_else(|| {
            without_suffix(state, webservice, without_domain(state, webservice, login)).to_owned()
        })
}

/// The user that a typed login names: the name in the directory, or the full ID with the suffix of the
/// service's branch.
pub(crate) fn user_from_login(
    state: &State,
    webservice: &ResourceId,
    login: &str,
) -> Option<RoleId> {
    let role = Id::from_login(webservice.account(), without_domain(state, webservice, login)).ok();
    let role = role.filter(|role| role.kind() == ResourceKind::User)?;
    if directory_login(state, webservice, &role).is_some() {
        return renamed_user(state, webservice, role.identifier()).or(Some(role));
    }
    user_from_directory(state, webservice, role.identifier())
}

/// The user that a value from the directory names, in the branch of a service; `None` if it is not
/// a valid name.
pub(super) fn user_from_directory(
    state: &State,
    webservice: &ResourceId,
    value: &str,
) -> Option<RoleId> {
    if !is_valid_login(value) {
        return None;
    }
    let id = format!("{value}{}", user_id_suffix(state, webservice));
    renamed_user(state, webservice, value)
        .or_else(|| Id::new(webservice.account().clone(), ResourceKind::User, &id).ok())
}

/// Characters that directories ignore at the ends of logins, and in passwords with nothing else.
pub(super) fn is_blank(c: char) -> bool {
    c.is_whitespace() || c.is_control()
}

/// Whether a directory can tell a login from others.
pub(super) fn is_valid_login(text: &str) -> bool {
    !text.is_empty() && !text.starts_with(is_blank) && !text.ends_with(is_blank)
}
