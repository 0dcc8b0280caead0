//! The rows of an access review. The console's `pages/review.js` exports the same CSV.

use conclave_api_types::review::{
    ReviewedPermit, ReviewedRole, RoleSource, RoleState, SourceKind, UnknownReason,
};
use conclave_common::text::Text;

use crate::args::ids::without_account;

const CSV_COLUMNS: [&str; 15] = [
    "Kind",
    "Name",
    "State",
    "Source",
    "Factors",
    "Groups",
    "Mapped groups",
    "Created",
    "Last login",
    "Last request",
    "Owned resources",
    "Resource",
    "Privileges",
    "Granted to",
    "Use",
];

/// A row for each permit, or one for a role without any, so that a spreadsheet can filter by every column.
pub(super) fn for_csv(roles: &[ReviewedRole]) -> Vec<Vec<String>> {
    let mut rows = vec![CSV_COLUMNS.map(str::to_owned).to_vec()];
    for role in roles {
        let (kind, name) = without_account(&role.role).split_once(':').unwrap_or_default();
        let own = [
            kind.to_owned(),
            name.to_owned(),
            state(role).to_owned(),
            source(role),
            role.factors.join(", "),
            names(role, &role.groups).join(", "),
            names(role, &role.mapped_groups).join(", "),
            role.created_at.clone(),
            last_login(role, str::to_owned),
            role.last_request.clone().unwrap_or_default(),
            role.owned_count.to_string(),
        ];
        let mut permits: Vec<_> = permits(role).collect();
        permits.resize(permits.len().max(1), Default::default());
        rows.extend(permits.iter().map(|permit| [&own[..], &permit[..]].concat()));
    }
    rows
}

pub(super) fn tables(roles: &[ReviewedRole]) -> Text {
    let head = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
    let or_dash = |text: String| if text.is_empty() { "-".to_owned() } else { text };
    let mut overview = vec![head(&[
        "ROLE",
        "STATE",
        "SOURCE",
        "FACTORS",
        "LAST LOGIN",
        "LAST REQUEST",
        "OWNS",
        "UNUSED",
        "UNKNOWN",
        "GROUPS",
    ])];
    let mut details = vec![head(&["ROLE", "RESOURCE", "PRIVILEGES", "GRANTED TO", "USE"])];
    for role in roles {
        let name = without_account(&role.role);
        let mut groups = names(role, &role.groups);
        groups.extend(names(role, &role.mapped_groups).iter().map(|one| format!("{one} (mapped)")));
        overview.push(vec![
            name.to_owned(),
            state(role).to_owned(),
            source(role),
            or_dash(role.factors.join(", ")),
            last_login(role, to_minute),
            or_dash(role.last_request.as_deref().map_or_default(to_minute)),
            role.owned_count.to_string(),
            role.unused_permits.len().to_string(),
            role.unknown_permits.len().to_string(),
            or_dash(groups.join(", ")),
        ]);
        details.extend(
            permits(role).map(|permit| [name.to_owned()].into_iter().chain(permit).collect()),
        );
    }
    let overview = Text::table(&overview);
    if details.len() == 1 { overview } else { overview.then("").then(Text::table(&details)) }
}

const fn state(role: &ReviewedRole) -> &'static str {
    match role.state {
        RoleState::Active => "active",
        RoleState::Disabled => "disabled",
        RoleState::Invited => "invited",
        RoleState::InvitationExpired => "invitation expired",
        RoleState::Locked => "locked",
    }
}

fn source(role: &ReviewedRole) -> String {
    let text = |RoleSource { kind, name }: &RoleSource| match kind {
        SourceKind::Directory => format!("directory {name}"),
        SourceKind::Provider => format!("provider {name}"),
        SourceKind::HostFactory => format!("host factory {name}"),
    };
    let sources: Vec<_> = role.sources.iter().map(text).collect();
    if sources.is_empty() { "local".to_owned() } else { sources.join(", ") }
}

fn to_minute(at: &str) -> String {
    at.rsplit_once(':').map_or_else(|| at.to_owned(), |(minute, _)| format!("{minute}Z"))
}

fn last_login(role: &ReviewedRole, time: fn(&str) -> String) -> String {
    match (&role.last_login, role.may_have_later_login) {
        (Some(at), false) => time(at),
        (Some(at), true) => format!("{} or later", time(at)),
        (None, false) => "never".to_owned(),
        (None, true) => "unknown".to_owned(),
    }
}

fn permits(role: &ReviewedRole) -> impl Iterator<Item = [String; 4]> {
    let cells = move |permit: &ReviewedPermit| {
        let verdict = match permit.reason {
            None => "unused",
            Some(UnknownReason::TooRecent) => "unknown (too recent)",
            Some(UnknownReason::MissingRecords) => "unknown (missing records)",
            Some(UnknownReason::NotAttributable) => "unknown (not attributable)",
        };
        let [resource, granted_to] =
            [&permit.resource, &permit.granted_to].map(|id| name(role, id));
        [resource, permit.privileges.join(", "), granted_to, verdict.to_owned()]
    };
    role.unused_permits.iter().chain(&role.unknown_permits).map(cells)
}

fn names(role: &ReviewedRole, ids: &[String]) -> Vec<String> {
    ids.iter().map(|id| name(role, id)).collect()
}

/// An ID keeps its account only if that differs from the role's.
fn name(role: &ReviewedRole, id: &str) -> String {
    let is_own = id.split(':').next() == role.role.split(':').next();
    if is_own { without_account(id) } else { id }.to_owned()
}
