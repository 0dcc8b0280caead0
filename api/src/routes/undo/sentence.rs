//! Describes a change in one sentence, such as "Granted read, execute on shop/prod/ to host:shop".

use std::collections::BTreeSet;

use conclave_domain::journal::rows::{declaring_policy, grantee, subject};
use conclave_domain::journal::{Origin, RowChange, SecretChange, Source, Summary};
use conclave_domain::model::effect::Row;
use conclave_domain::model::records::{MembershipKey, PermissionKey};
use conclave_domain::types::id::{AccountName, Id, ResourceKind};

/// A larger change gets no sentence.
const ROWS_MAX: usize = 10_000;
const CLAUSES_MAX: usize = 2;
/// More IDs are counted instead.
const NAMES_MAX: usize = 3;
const PRIVILEGES_MAX: usize = 6;
const STANDARD_PRIVILEGES: [&str; 4] = ["read", "execute", "update", "create"];

/// Describes `changes`, which are those rows of the entry that the reader may see, in the order of its delta. `None`
/// if one sentence cannot cover all of them.
pub(super) fn describe(
    entry: &Summary,
    changes: &[&RowChange],
    secrets: &[(&Id, &SecretChange)],
) -> Option<String> {
    let undone = if let Origin::Undo(index) = entry.origin { Some(index.0) } else { None };
    let mut text = match moves(secrets) {
        Some(text) => text,
        None => clauses(&entry.account, changes, secrets, undone.is_some())?,
    };
    if let Some(index) = undone {
        return Some(format!("Undid change {index}: {text}"));
    }
    text[..1].make_ascii_uppercase();
    Some(text)
}

/// `None` if no secret has moved. The rows of a move only follow from it.
fn moves(secrets: &[(&Id, &SecretChange)]) -> Option<String> {
    let pairs = secrets.iter().filter_map(|(to, change)| {
        let Source::Moved(from) = &change.source else { return None };
        Some((from, *to))
    });
    let (from, to): (BTreeSet<&Id>, BTreeSet<&Id>) = pairs.unzip();
    let (first_from, first_to) = (from.first()?.identifier(), to.first()?.identifier());
    Some(match common_folder(&from).zip(common_folder(&to)) {
        _ if from.len() == 1 => format!("moved {first_from} to {first_to}"),
        Some((old, new)) => format!("moved {} secrets from {old} to {new}", from.len()),
        None => format!("moved {} secrets", from.len()),
    })
}

fn clauses(
    account: &AccountName,
    changes: &[&RowChange],
    secrets: &[(&Id, &SecretChange)],
    is_undo: bool,
) -> Option<String> {
    let [added, removed] = sides(changes)?;
    let mut clauses = Vec::new();
    let rewritten = secrets.iter().map(|(id, _)| *id).filter(|id| !added.records.contains(id));
    let rewritten: BTreeSet<&Id> = rewritten.collect();
    if !rewritten.is_empty() {
        let verb = if is_undo { "reverted" } else { "changed" };
        clauses.push(format!("{verb} {}", records(account, &rewritten)?));
    }
    if !added.records.is_empty() {
        let verb = if is_undo { "restored" } else { "added" };
        clauses.push(format!("{verb} {}", records(account, &added.records)?));
    }
    let is_new_role = |roles: &BTreeSet<&Id>| roles.len() == 1 && *roles == added.records;
    if !added.permissions.is_empty() {
        let (roles, access) = permissions(account, &added.permissions)?;
        match clauses.last_mut().filter(|_| is_new_role(&roles)) {
            Some(clause) => clause.extend([" with ", &access]),
            None => clauses.push(format!("granted {access} to {}", names(account, &roles)?)),
        }
    }
    if !added.memberships.is_empty() {
        let (members, roles) = memberships(account, &added.memberships)?;
        match clauses.last_mut().filter(|_| is_new_role(&members) && added.permissions.is_empty()) {
            Some(clause) => clause.extend([" as a member of ", &roles]),
            None => clauses.push(format!("added {} to {roles}", names(account, &members)?)),
        }
    }
    if !removed.records.is_empty() {
        clauses.push(format!("deleted {}", records(account, &removed.records)?));
    }
    if !removed.permissions.is_empty() {
        let (roles, access) = permissions(account, &removed.permissions)?;
        clauses.push(format!("revoked {access} from {}", names(account, &roles)?));
    }
    if !removed.memberships.is_empty() {
        let (members, roles) = memberships(account, &removed.memberships)?;
        clauses.push(format!("removed {} from {roles}", names(account, &members)?));
    }
    (1..=CLAUSES_MAX).contains(&clauses.len()).then(|| clauses.join(", and "))
}

/// What a change has added, or what it has removed.
#[derive(Default)]
struct Side<'a> {
    records: BTreeSet<&'a Id>,
    permissions: Vec<&'a PermissionKey>,
    memberships: Vec<&'a MembershipKey>,
}

/// Omits the rows that come and go with a record. In a delta, they follow all records.
#[expect(clippy::wildcard_enum_match_arm, reason = "other rows have no sentence")]
fn sides<'a>(changes: &[&'a RowChange]) -> Option<[Side<'a>; 2]> {
    if changes.len() > ROWS_MAX {
        return None;
    }
    let (mut added, mut removed) = (Side::default(), Side::default());
    for change in changes.iter().copied().filter(|change| change.is_significant()) {
        let (side, row) = match (change.before.as_deref(), change.after.as_deref()) {
            (None, Some(row)) => (&mut added, row),
            (Some(row), None) => (&mut removed, row),
            _ => return None,
        };
        let is_listed = |id: Option<&Id>| id.is_some_and(|id| side.records.contains(id));
        let is_implied = if change.after.is_none() {
            [subject(row), grantee(row), declaring_policy(row)].into_iter().any(is_listed)
        } else {
            is_listed(subject(row))
                && (matches!(row, Row::Annotation(..)) || declaring_policy(row).is_none())
        };
        match row {
            Row::Resource(id, _) => side.records.extend([id]),
            _ if is_implied => {}
            Row::Permission(key, _) => side.permissions.push(key),
            Row::Membership(key, _) => side.memberships.push(key),
            _ => return None,
        }
    }
    Some([added, removed])
}

/// The roles, and what they have. `None` unless all of them have the same privileges on the same resources.
fn permissions<'a>(
    account: &AccountName,
    keys: &[&'a PermissionKey],
) -> Option<(BTreeSet<&'a Id>, String)> {
    let roles: BTreeSet<_> = keys.iter().map(|key| &key.role).collect();
    let resources: BTreeSet<_> = keys.iter().map(|key| &key.resource).collect();
    let privileges: BTreeSet<_> = keys.iter().map(|key| key.privilege.as_str()).collect();
    if privileges.len() > PRIVILEGES_MAX
        || roles.len() * resources.len() * privileges.len() != keys.len()
    {
        return None;
    }
    let mut privileges = Vec::from_iter(privileges);
    privileges
        .sort_by_key(|name| STANDARD_PRIVILEGES.iter().take_while(|one| *one != name).count());
    Some((roles, format!("{} on {}", privileges.join(", "), names(account, &resources)?)))
}

/// The members, and the names of their roles. `None` unless all of them have the same roles.
fn memberships<'a>(
    account: &AccountName,
    keys: &[&'a MembershipKey],
) -> Option<(BTreeSet<&'a Id>, String)> {
    let members: BTreeSet<_> = keys.iter().map(|key| &key.member).collect();
    let roles: BTreeSet<_> = keys.iter().map(|key| &key.role).collect();
    let is_uniform = members.len() * roles.len() == keys.len();
    Some((members, names(account, &roles).filter(|_| is_uniform)?))
}

/// As [`names`], and says so if they are secrets.
fn records(account: &AccountName, ids: &BTreeSet<&Id>) -> Option<String> {
    let are_secrets = ids.iter().all(|id| id.kind() == ResourceKind::Variable);
    let noun = match ids.len() {
        1 if are_secrets => "secret ",
        2..=NAMES_MAX if are_secrets => "secrets ",
        _ => "",
    };
    Some(format!("{noun}{}", names(account, ids)?))
}

/// Lists a few IDs, and counts many. `None` if no noun covers them all.
fn names(account: &AccountName, ids: &BTreeSet<&Id>) -> Option<String> {
    let (first, last, count) = (ids.first()?, ids.last()?, ids.len());
    if count <= NAMES_MAX {
        let others: Vec<_> = ids.iter().take(count - 1).map(|id| name(account, id)).collect();
        let and = if others.is_empty() { "" } else { " and " };
        return Some(format!("{}{and}{}", others.join(", "), name(account, last)));
    }
    let kind = first.kind();
    if ids.iter().any(|id| id.kind() != kind) {
        return ids.iter().all(|id| id.kind().is_role()).then(|| format!("{count} roles"));
    }
    if kind == ResourceKind::Variable {
        return Some(match common_folder(ids) {
            Some(folder) => format!("{count} secrets in {folder}"),
            None => format!("{count} secrets"),
        });
    }
    let noun = kind.as_str().replace('_', " ");
    Some(match noun.strip_suffix('y').filter(|stem| !stem.ends_with('e')) {
        Some(stem) => format!("{count} {stem}ies"),
        None => format!("{count} {noun}s"),
    })
}

/// With its trailing slash. The IDs are sorted, so the first and the last share what all of them share.
fn common_folder<'a>(ids: &BTreeSet<&'a Id>) -> Option<&'a str> {
    let (first, last): (&'a Id, &'a Id) = (ids.first()?, ids.last()?);
    let path = first.identifier();
    let mut folders = path.rmatch_indices('/').map(|(slash, _)| &path[..=slash]);
    folders.find(|folder| last.identifier().starts_with(folder))
}

/// An ID as the command line accepts it.
fn name(account: &AccountName, id: &Id) -> String {
    if id.account() != account {
        id.to_text()
    } else if id.kind() == ResourceKind::Variable {
        id.identifier().to_owned()
    } else if id.kind() == ResourceKind::Folder {
        format!("{}/", id.identifier())
    } else {
        format!("{}:{}", id.kind(), id.identifier())
    }
}
