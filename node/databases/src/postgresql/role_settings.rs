//! The session settings of a database role. PostgreSQL applies only those of the user that logs in, so each new user
//! gets a copy.
//!
//! A session that acts as the role can change them, so names and values are untrusted.

use std::mem::take;
use std::slice;

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::connection::Login;
use crate::error::{DatabaseError, ErrorKind};

/// Lists of names. A single literal would become a single element.
const NAME_LISTS: [&str; 2] = ["search_path", "temp_tablespaces"];
/// Like [`NAME_LISTS`], but unquoted elements keep their case.
const FILE_LISTS: [&str; 2] = ["local_preload_libraries", "session_preload_libraries"];
const UNAPPROVED_PATH: &str = "leased users can change it, and can create objects that it would \
    make later users run; review it, and add the line search_path=VALUE to the role's comment";

#[derive(Default)]
pub(super) struct RoleSettings {
    permitted: Vec<Setting>,
    /// The names of the others, with the reason and a remedy.
    withheld: Vec<(String, String)>,
}

impl RoleSettings {
    pub(super) async fn read(login: &mut Login, role: &str) -> Result<Self, DatabaseError> {
        let query = format!(
            "SELECT unnest(ARRAY[coalesce(datname::text, ''), split_part(entry, '=', 1), \
                 substr(entry, strpos(entry, '=') + 1)]) \
             FROM pg_db_role_setting LEFT JOIN pg_database ON pg_database.oid = setdatabase, \
                 unnest(setconfig) AS entry \
             WHERE setrole = (SELECT oid FROM pg_roles WHERE rolname = {}::name) \
                 AND split_part(entry, '=', 1) NOT IN ('role', 'session_authorization')",
            escape_literal(role)
        );
        let fields = login.transact(&query).await?;
        let (mut settings, mut all) = (Self::default(), Vec::new());
        for row in fields.as_chunks::<3>().0 {
            let [_, name, value] = row;
            if name == "search_path" && !is_path_trusted(login, role, value).await? {
                settings.withheld.push((name.clone(), UNAPPROVED_PATH.to_owned()));
            } else {
                all.push(Setting::new(row));
            }
        }
        if all.is_empty() || refusal(login, &all).await?.is_none() {
            return Ok(Self { permitted: all, ..settings });
        }
        for setting in all {
            match refusal(login, slice::from_ref(&setting)).await? {
                Some(error) => {
                    let reason =
                        format!("{error}; grant the issuer's login SET ON PARAMETER for it");
                    settings.withheld.push((setting.name, reason));
                }
                None => settings.permitted.push(setting),
            }
        }
        Ok(settings)
    }

    /// The statements that give the settings to a user, whose name is already quoted.
    pub(super) fn statements(&self, user: &str) -> String {
        statements(&self.permitted, user)
    }

    pub(super) fn has_read_only_default(&self) -> bool {
        self.permitted.iter().any(|setting| setting.name == "default_transaction_read_only")
    }

    /// Fails if new users lack one of the settings.
    pub(super) fn ensure_complete(&self, role: &str) -> Result<(), DatabaseError> {
        self.withheld.first().map_or(Ok(()), |(name, reason)| {
            Err(DatabaseError::refused(format!(
                "new users do not get its setting {name:?}: {reason}, or reset it on the role {role:?}"
            )))
        })
    }
}

/// With a search path and objects of its own, a former holder could run code in the sessions of later users, and set
/// their passwords. So the path of a role that can have objects must be repeated in the role's comment, which holders
/// cannot change. For other databases, the catalog shows only that the role has some privilege on a schema.
async fn is_path_trusted(login: &mut Login, role: &str, path: &str) -> Result<bool, DatabaseError> {
    let query = format!(
        "WITH RECURSIVE offered AS (SELECT oid FROM pg_roles WHERE rolname = {}::name), \
             granted (id) AS ( \
                 TABLE offered UNION SELECT roleid FROM pg_auth_members JOIN granted ON member = id) \
         SELECT coalesce(shobj_description(oid, 'pg_authid'), '') FROM offered WHERE EXISTS ( \
             SELECT FROM granted \
             WHERE EXISTS (SELECT FROM pg_namespace WHERE has_schema_privilege(id, oid, 'CREATE')) \
                 OR EXISTS (SELECT FROM pg_database WHERE has_database_privilege(id, oid, 'CREATE')) \
                 OR EXISTS ( \
                     SELECT FROM pg_shdepend LEFT JOIN pg_database ON pg_database.oid = dbid \
                     WHERE refclassid = 'pg_authid'::regclass AND refobjid = id AND (deptype = 'o' \
                         OR classid = 'pg_namespace'::regclass AND datname <> current_database())))",
        escape_literal(role)
    );
    let approval = format!("search_path={path}");
    let comment = login.transact(&query).await?.pop();
    Ok(comment.is_none_or(|comment| comment.lines().any(|line| line.trim() == approval)))
}

/// Tries the settings and rolls them back. The catalog cannot tell, because managed services change who may set what.
async fn refusal(
    login: &mut Login,
    settings: &[Setting],
) -> Result<Option<DatabaseError>, DatabaseError> {
    // `BEGIN` includes the preceding statements. If one of them fails, no transaction remains open.
    let trial = format!("{} BEGIN; ROLLBACK", statements(settings, "CURRENT_USER"));
    match login.transact(&trial).await {
        Err(error) if error.kind() == ErrorKind::Refused => Ok(Some(error)),
        tried => tried.map(|_| None),
    }
}

fn statements(settings: &[Setting], user: &str) -> String {
    let each: Vec<String> =
        settings.iter().map(|setting| format!("ALTER ROLE {user} {};", setting.clause)).collect();
    each.concat()
}

struct Setting {
    name: String,
    /// What follows the user's name in `ALTER ROLE`.
    clause: String,
}

impl Setting {
    /// An empty `database` stands for all databases.
    fn new([database, name, value]: &[String; 3]) -> Self {
        let has_names = NAME_LISTS.contains(&name.as_str());
        let elements = if has_names || FILE_LISTS.contains(&name.as_str()) {
            split_list(value, has_names)
        } else {
            vec![value.clone()]
        };
        let literals: Vec<String> = elements.iter().map(|text| escape_literal(text)).collect();
        let scope = if database.is_empty() {
            String::new()
        } else {
            format!("IN DATABASE {} ", escape_identifier(database))
        };
        let clause = format!("{scope}SET {} = {}", escape_identifier(name), literals.join(", "));
        Self { name: name.clone(), clause }
    }
}

/// Splits at the commas outside double quotes, and removes the quotes.
fn split_list(list: &str, folds_case: bool) -> Vec<String> {
    let (mut elements, mut element, mut is_quoted) = (Vec::new(), String::new(), false);
    let mut characters = list.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '"' if is_quoted && characters.next_if_eq(&'"').is_some() => element.push('"'),
            '"' => is_quoted = !is_quoted,
            _ if is_quoted => element.push(character),
            ',' => elements.push(take(&mut element)),
            _ if character.is_ascii_whitespace() => {}
            _ if folds_case => element.push(character.to_ascii_lowercase()),
            _ => element.push(character),
        }
    }
    elements.push(element);
    elements
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_values_and_list_elements_are_quoted() {
        for (fields, clause) in [
            (["", "DateStyle", "ISO, DMY"], r#"SET "DateStyle" = 'ISO, DMY'"#),
            (["a\"b", "app.note", "it's"], r#"IN DATABASE "a""b" SET "app.note" = 'it''s'"#),
            (["", "search_path", r#""""#], r#"SET "search_path" = ''"#),
            (
                ["", "search_path", r#""$user", App,"A, ""b'""#],
                r#"SET "search_path" = '$user', 'app', 'A, "b'''"#,
            ),
            (
                ["", "local_preload_libraries", "A, b"],
                r#"SET "local_preload_libraries" = 'A', 'b'"#,
            ),
        ] {
            assert_eq!(Setting::new(&fields.map(str::to_owned)).clause, clause);
        }
    }
}
