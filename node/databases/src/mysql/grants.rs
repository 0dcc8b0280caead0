//! Finds, in the output of `SHOW GRANTS`, a privilege with which a leased user could keep access after its lease.

/// These create users, grant any role, run code as another user, or write files or rows as the server.
const ADMINISTRATIVE: [&str; 9] = [
    "ALL PRIVILEGES",
    "BINLOG REPLAY",
    "CREATE USER",
    "FILE",
    "ROLE_ADMIN",
    "SET USER",
    "SET_ANY_DEFINER",
    "SET_USER_ID",
    "SUPER",
];

/// On the schema `mysql`, these create users and set their passwords.
const WRITING: [&str; 4] = ["ALL PRIVILEGES", "ALTER", "INSERT", "UPDATE"];

/// With these, the holder can give its access to another login.
const OPTIONS: [&str; 2] = [" WITH GRANT OPTION", " WITH ADMIN OPTION"];

/// With these, the holder can store code that runs later, by itself or in the sessions of others.
const STORING_CODE: [&str; 6] =
    ["ALL PRIVILEGES", "ALTER ROUTINE", "CREATE ROUTINE", "CREATE VIEW", "EVENT", "TRIGGER"];

pub(super) fn stored_code_privilege(grants: &[String]) -> Option<String> {
    let mut granted = privileges(grants, "GRANT ").map(|(privilege, _)| privilege);
    granted.find(|privilege| STORING_CODE.contains(privilege)).map(str::to_owned)
}

/// Describes the first privilege that leads to another login. Names must be quoted with backticks.
pub(super) fn lasting_privilege(grants: &[String]) -> Option<String> {
    // MySQL can exempt a schema from a global privilege.
    let is_exempt = |wanted| {
        privileges(grants, "REVOKE ")
            .any(|(privilege, object)| privilege == wanted && object.starts_with("`mysql`.*"))
    };
    let privilege = privileges(grants, "GRANT ").find_map(|(privilege, object)| {
        let can_write = WRITING.contains(&privilege);
        if object.starts_with("*.*") {
            let lasts = ADMINISTRATIVE.contains(&privilege) || can_write && !is_exempt(privilege);
            lasts.then(|| format!("{privilege} ON *.*"))
        } else {
            (can_write && is_in_system_schema(object))
                .then(|| format!("{privilege} on the schema mysql"))
        }
    });
    privilege.or_else(|| {
        let is_used = |option: &&str| grants.iter().any(|line| line.ends_with(option));
        OPTIONS.into_iter().find(is_used).map(|option| format!("a grant{option}"))
    })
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
        ([b'\\', wanted, pattern @ ..], [found, name @ ..]) => {
            wanted == found && is_like(name, pattern)
        }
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
            ("GRANT SELECT ON `shop`.* TO `r` WITH GRANT OPTION", "a grant WITH GRANT OPTION"),
            ("GRANT `other` TO `r` WITH ADMIN OPTION", "a grant WITH ADMIN OPTION"),
            ("GRANT ALTER ON *.* TO `r`", "ALTER"),
            ("GRANT UPDATE ON `m\\ysql`.* TO `r`", "UPDATE"),
        ] {
            assert!(found(&[grant]).is_some_and(|text| text.starts_with(expected)), "{grant}");
        }
    }

    #[test]
    fn partial_revoke_must_cover_every_writing_privilege() {
        let grant = "GRANT INSERT, UPDATE ON *.* TO `u`@`%`";
        assert_eq!(found(&[grant, "REVOKE INSERT, UPDATE ON `mysql`.* FROM `u`@`%`"]), None);
        assert!(found(&[grant, "REVOKE INSERT ON `mysql`.* FROM `u`@`%`"]).is_some());
        let (revoke, table) = (
            "REVOKE INSERT, UPDATE ON `mysql`.* FROM `u`",
            "GRANT UPDATE ON `mysql`.`user` TO `u`",
        );
        assert!(found(&[grant, revoke, table]).is_some());
        assert!(found(&[grant, "REVOKE INSERT, UPDATE ON `shop`.* FROM `u`@`%`"]).is_some());
    }
}
