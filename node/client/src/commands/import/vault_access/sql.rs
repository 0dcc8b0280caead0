//! Translates the statements with which Vault creates a database user into those that give a role the same privileges.
//!
//! An administrator runs the result, so it is rebuilt from tokens, and anything unfamiliar is refused.

use conclave_domain::rules::lease::Engine;

/// The options of a PostgreSQL user that every leased user has too.
const USUAL_OPTIONS: [&str; 9] = [
    "WITH",
    "LOGIN",
    "INHERIT",
    "ENCRYPTED",
    "NOSUPERUSER",
    "NOCREATEDB",
    "NOCREATEROLE",
    "NOREPLICATION",
    "NOBYPASSRLS",
];
/// Stands for the role in a normalized statement.
const ROLE: &str = "{{name}}";

/// What the statements give to a user.
#[derive(Debug)]
pub(super) struct Privileges {
    /// With [`ROLE`] in place of the user.
    pub(super) statements: Vec<String>,
}

impl Privileges {
    /// The error never quotes a statement, which could contain a password.
    pub(super) fn parse(engine: Engine, texts: &[String]) -> Result<Self, String> {
        let unpacked = texts.iter().flat_map(|text| {
            serde_json::from_str::<Vec<String>>(text).unwrap_or_else(|_| vec![text.clone()])
        });
        let all = unpacked.collect::<Vec<_>>().join(";").replace("{{username}}", ROLE);
        let mut parts = all.split(';').filter(|part| !part.trim().is_empty()).zip(1..);
        let unsupported =
            |number: usize| format!("its creation statement {number} cannot be translated");
        let (first, _) = parts.next().ok_or("it has no creation statements")?;
        let first = tokens(engine, first).and_then(|words| memberships(engine, &words));
        let mut statements = first.ok_or_else(|| unsupported(1))?;
        for (part, number) in parts {
            let found = tokens(engine, part).and_then(|words| privilege(engine, &words));
            statements.extend(found.ok_or_else(|| unsupported(number))?);
        }
        Ok(Self { statements })
    }

    /// Whether a statement grants privileges on the objects that exist when it runs.
    pub(super) fn depend_on_time(&self) -> bool {
        self.statements.iter().any(|one| one.to_ascii_uppercase().contains(" ON ALL "))
    }

    /// Creates the role, and lets the login grant it. Neither name needs quotes.
    pub(super) fn script(&self, role: &str, login: &str) -> Vec<String> {
        let mut lines = vec![format!("CREATE ROLE {role};")];
        lines.extend(self.statements.iter().map(|one| format!("{};", one.replace(ROLE, role))));
        lines.push(format!("GRANT {role} TO {login} WITH ADMIN OPTION;"));
        lines
    }
}

/// Words, quoted texts and punctuation. The user becomes the single token [`ROLE`].
fn tokens(engine: Engine, statement: &str) -> Option<Vec<&str>> {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let (mut found, mut rest) = (Vec::new(), statement.trim());
    while let Some(first) = rest.chars().next() {
        let length = match first {
            '"' | '\'' | '`' if first != '`' || engine == Engine::MySql => {
                rest[1..].find(first)? + 2
            }
            ',' | '.' | '*' | '(' | ')' | '=' | '@' => 1,
            _ if is_word(first) => rest.find(|c| !is_word(c)).unwrap_or(rest.len()),
            _ => return None,
        };
        let (token, following) = rest.split_at(length);
        // A doubled quote continues the text, and so does a quote after a prefix such as E.
        let is_joined = (length > 1 || is_word(first)) && following.starts_with(['"', '\'', '`']);
        if is_joined || token.contains(|c: char| c.is_control() || c == '\\') {
            return None;
        }
        found.push(if unquoted(token) == ROLE { ROLE } else { token });
        rest = following.trim_start();
    }
    // Leased MySQL users can connect from any host, so no other host is accepted.
    while let Some(at) = found.windows(3).position(|three| {
        engine == Engine::MySql && three[..2] == [ROLE, "@"] && unquoted(three[2]) == "%"
    }) {
        found.drain(at + 1..at + 3);
    }
    Some(found)
}

fn unquoted(token: &str) -> &str {
    token.trim_matches(['"', '\'', '`'])
}

/// The tokens after these keywords, if they come first.
fn after<'a, 'b>(words: &'a [&'b str], keywords: &[&str]) -> Option<&'a [&'b str]> {
    let (start, rest) = words.split_at_checked(keywords.len())?;
    start.iter().zip(keywords).all(|(word, key)| word.eq_ignore_ascii_case(key)).then_some(rest)
}

/// The grants that the statement which creates the user contains.
fn memberships(engine: Engine, words: &[&str]) -> Option<Vec<String>> {
    let created = |kind: &str| after(words, &["CREATE", kind, ROLE]);
    if engine == Engine::MySql {
        let rest = after(created("USER")?, &["IDENTIFIED", "BY", "'{{password}}'"])?;
        return rest.is_empty().then(Vec::new);
    }
    let mut rest = created("USER").or_else(|| created("ROLE"))?;
    let is_login = created("USER").is_some() || has(rest, "LOGIN");
    let mut grants = Vec::new();
    while !rest.is_empty() {
        if let Some(list) = after(rest, &["IN", "ROLE"]) {
            let commas = list.iter().skip(1).step_by(2).take_while(|word| **word == ",").count();
            let (roles, following) = list.split_at_checked(2 * commas + 1)?;
            grants.push(format!("GRANT {} TO {ROLE}", joined(roles)?));
            rest = following;
        } else {
            rest = after(rest, &["PASSWORD", "'{{password}}'"])
                .or_else(|| after(rest, &["VALID", "UNTIL", "'{{expiration}}'"]))
                .or_else(|| USUAL_OPTIONS.iter().find_map(|option| after(rest, &[option])))?;
        }
    }
    is_login.then_some(grants)
}

/// What a later statement must do for the role, which may be nothing.
fn privilege(engine: Engine, words: &[&str]) -> Option<Vec<String>> {
    if let Some([what @ .., to, user]) = after(words, &["GRANT"]) {
        // A MySQL user does not have the privileges of a granted role until that is activated.
        let is_active = engine == Engine::PostgreSql || (has(what, "ON") && !has(what, "PROXY"));
        let is_plain = to.eq_ignore_ascii_case("TO") && *user == ROLE && !has(what, "TO");
        let statement = format!("GRANT {} TO {ROLE}", joined(what)?);
        return (is_active && is_plain).then(|| vec![statement]);
    }
    if engine == Engine::MySql {
        return after(words, &["FLUSH", "PRIVILEGES"])?.is_empty().then(Vec::new);
    }
    // Other settings can be restrictions, which a leased user does not get if the issuer cannot set them.
    let set = |kind: &str| after(words, &["ALTER", kind, ROLE, "SET", "search_path"]);
    let value = joined(set("ROLE").or_else(|| set("USER"))?)?;
    Some(vec![format!("ALTER ROLE {ROLE} SET search_path {value}")])
}

fn has(words: &[&str], keyword: &str) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(keyword))
}

/// `None` if the tokens contain a placeholder, whose value differs for each user.
fn joined(words: &[&str]) -> Option<String> {
    let mut text = String::new();
    let mut previous = "(";
    for &word in words {
        if !matches!(word, "," | "." | ")") && !matches!(previous, "." | "(") {
            text.push(' ');
        }
        text.push_str(word);
        previous = word;
    }
    (!text.is_empty() && !text.contains("{{")).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    const POSTGRESQL: &str = r#"CREATE ROLE "{{name}}" WITH LOGIN PASSWORD '{{password}}'"#;
    const MYSQL: &str = "CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'";

    fn parse(engine: Engine, first: &str, rest: &str) -> Result<Privileges, String> {
        Privileges::parse(engine, &[format!("{first}{rest}")])
    }

    #[test]
    fn usual_statements_become_those_of_a_role() {
        let rest = r#" VALID UNTIL '{{expiration}}' in role a, "B c" INHERIT;
            grant SELECT (id,total), UPDATE ON public . orders to "{{username}}";
            ALTER USER "{{name}}" SET search_path = app, public;"#;
        let found = parse(Engine::PostgreSql, POSTGRESQL, rest).unwrap();
        let expected = [
            "CREATE ROLE r;",
            r#"GRANT a, "B c" TO r;"#,
            "GRANT SELECT (id, total), UPDATE ON public.orders TO r;",
            "ALTER ROLE r SET search_path = app, public;",
            "GRANT r TO me WITH ADMIN OPTION;",
        ];
        assert_eq!(found.script("r", "me"), expected);
        assert!(!found.depend_on_time());
        let rest = r#"; GRANT SELECT ON ALL TABLES IN SCHEMA public TO "{{name}}""#;
        assert!(parse(Engine::PostgreSql, POSTGRESQL, rest).unwrap().depend_on_time());

        let rest = ";GRANT SELECT ON `shop`.* TO '{{name}}'@'%'; FLUSH PRIVILEGES";
        let found = parse(Engine::MySql, MYSQL, rest).unwrap();
        assert_eq!(found.statements, ["GRANT SELECT ON `shop`.* TO {{name}}"]);
    }

    #[test]
    fn anything_else_is_refused_without_being_quoted() {
        for rest in [
            " SUPERUSER",
            " NOINHERIT IN ROLE hunter2",
            " CONNECTION LIMIT 1",
            " PASSWORD 'hunter2'",
            " IN ROLE",
            r#"; GRANT a TO "{{name}}" WITH ADMIN OPTION"#,
            r#"; GRANT a TO hunter2, "{{name}}""#,
            r#"; GRANT a TO "{{name}}"; REVOKE b FROM "{{name}}""#,
            r#"; GRANT ALL ON SCHEMA "s_{{name}}" TO "{{name}}""#,
            r#"; GRANT "a;b" TO "{{name}}""#,
            r#"; GRANT `hunter2` TO "{{name}}""#,
            r#"; GRANT a /* c */ TO "{{name}}""#,
            "; GRANT \"a\nb\" TO \"{{name}}\"",
            r#"; ALTER ROLE "{{name}}" SET default_transaction_read_only = on"#,
        ] {
            let error = parse(Engine::PostgreSql, POSTGRESQL, rest).unwrap_err();
            assert!(!error.contains("hunter2"), "{error}");
        }
        for rest in [" REQUIRE SSL", "; GRANT reader TO '{{name}}'@'%'"] {
            parse(Engine::MySql, MYSQL, rest).unwrap_err();
        }
        parse(Engine::MySql, &MYSQL.replace('%', "10.%"), "").unwrap_err();
        parse(Engine::PostgreSql, &POSTGRESQL.replace("LOGIN", ""), "").unwrap_err();
        parse(Engine::MySql, "", "").unwrap_err();
    }
}
