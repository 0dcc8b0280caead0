//! Finds, in the output of `SHOW GRANTS`, a privilege with which a leased user could keep access after its lease.

use std::collections::BTreeSet;

/// These create users, grant any role, run code as another user, or write files as the server.
const ADMINISTRATIVE: [&str; 7] =
    ["CREATE USER", "FILE", "ROLE_ADMIN", "SET USER", "SET_ANY_DEFINER", "SET_USER_ID", "SUPER"];

/// On the schema `mysql`, these create users and set their passwords.
const WRITING: [&str; 3] = ["ALL PRIVILEGES", "INSERT", "UPDATE"];

/// Describes the first such privilege.
pub(super) fn lasting_privilege(grants: &[String]) -> Option<String> {
    let mut writing = BTreeSet::new();
    for (privilege, object) in privileges(grants, "GRANT ") {
        let is_global = object.starts_with("*.*");
        if is_global && (privilege == "ALL PRIVILEGES" || ADMINISTRATIVE.contains(&privilege)) {
            return Some(format!("{privilege} ON *.*"));
        }
        if (is_global || is_in_system_schema(object)) && WRITING.contains(&privilege) {
            writing.insert(privilege);
        }
    }
    // MySQL can exempt a schema from a global privilege.
    for (privilege, object) in privileges(grants, "REVOKE ") {
        if object.starts_with("`mysql`.*") {
            writing.remove(privilege);
        }
    }
    if let Some(privilege) = writing.first() {
        return Some(format!("{privilege} on the schema mysql"));
    }
    // On MariaDB, GRANT creates the user that it names.
    let can_grant = grants.iter().any(|line| line.ends_with(" WITH GRANT OPTION"));
    can_grant.then(|| "GRANT OPTION".to_owned())
}

/// Each privilege of the lines that start with `verb`, and the rest of its line, which starts with the object.
fn privileges<'a>(grants: &'a [String], verb: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
    let lines = grants.iter().filter_map(move |line| line.strip_prefix(verb)?.split_once(" ON "));
    lines.flat_map(|(list, object)| {
        let without_columns = |one: &'a str| one.split_once(" (").map_or(one, |(name, _)| name);
        list.split(',').map(move |one| (without_columns(one).trim(), object))
    })
}

fn is_in_system_schema(object: &str) -> bool {
    let schema = object.strip_prefix('`').and_then(|rest| rest.split_once("`."));
    schema.is_some_and(|(pattern, _)| is_like(b"mysql", pattern.as_bytes()))
}

/// The name of a schema in a grant can have the wildcards of `LIKE`.
fn is_like(name: &[u8], pattern: &[u8]) -> bool {
    match (pattern, name) {
        ([b'%', rest @ ..], _) => (0..=name.len()).any(|skipped| is_like(&name[skipped..], rest)),
        ([wanted, pattern @ ..], [found, name @ ..]) => {
            (*wanted == b'_' || wanted == found) && is_like(name, pattern)
        }
        _ => pattern.is_empty() && name.is_empty(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(lines: &[&str]) -> Option<String> {
        lasting_privilege(&lines.iter().map(ToString::to_string).collect::<Vec<_>>())
    }

    #[test]
    fn privileges_of_an_application_are_accepted() {
        let grants = [
            "GRANT SELECT, PROCESS, REPLICATION CLIENT ON *.* TO `u`@`%`",
            "GRANT ALL PRIVILEGES ON `shop`.* TO `u`@`%`",
            "GRANT INSERT ON `mysql_notes`.* TO `u`@`%`",
            "GRANT INSERT ON `m%x`.* TO `u`@`%`",
            "GRANT SELECT ON `mysql`.`time_zone` TO `u`@`%`",
            "GRANT `shop_rw`@`%` TO `u`@`%`",
        ];
        assert_eq!(found(&grants), None);
    }

    #[test]
    fn each_way_to_create_a_user_is_found() {
        for (grant, expected) in [
            ("GRANT SELECT, CREATE USER ON *.* TO `r`", "CREATE USER"),
            ("GRANT ALL PRIVILEGES ON *.* TO `r`", "ALL PRIVILEGES"),
            ("GRANT BACKUP_ADMIN,SET_ANY_DEFINER ON *.* TO `u`@`%`", "SET_ANY_DEFINER"),
            ("GRANT SELECT, INSERT ON *.* TO `r`", "INSERT"),
            ("GRANT INSERT ON `%`.* TO `r`", "INSERT"),
            ("GRANT INSERT ON `my_q%`.* TO `r`", "INSERT"),
            ("GRANT SELECT (`a`, `b`), UPDATE (`c`, `d`) ON `mysql`.`user` TO `r`", "UPDATE"),
            ("GRANT SELECT ON `shop`.* TO `r` WITH GRANT OPTION", "GRANT OPTION"),
        ] {
            assert!(found(&[grant]).is_some_and(|text| text.starts_with(expected)), "{grant}");
        }
    }

    #[test]
    fn partial_revoke_must_cover_every_writing_privilege() {
        let grant = "GRANT INSERT, UPDATE ON *.* TO `u`@`%`";
        assert_eq!(found(&[grant, "REVOKE INSERT, UPDATE ON `mysql`.* FROM `u`@`%`"]), None);
        assert!(found(&[grant, "REVOKE INSERT ON `mysql`.* FROM `u`@`%`"]).is_some());
        assert!(found(&[grant, "REVOKE INSERT, UPDATE ON `shop`.* FROM `u`@`%`"]).is_some());
    }
}
