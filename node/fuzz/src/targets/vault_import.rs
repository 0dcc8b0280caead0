//! Settings that are imported from Vault: no rule is lost, only plain statements result, and no password is kept.

use conclave_client::vault_parsers::{database_url, policy_paths, role_script};
use conclave_domain::rules::lease::Engine;

use crate::seeds;
use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "vault_import",
    seeds: || seeds::lines(include_str!("../../seeds/vault_settings.txt")),
    dictionary: include_str!("../../dictionaries/vault_import.json"),
    check,
    memory_bytes_max: 1 << 20,
};

fn check(input: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(input) else { return false };
    let mut is_accepted = check_policy(text);
    for engine in [Engine::PostgreSql, Engine::MySql] {
        is_accepted |= check_statements(engine, text) | check_url(engine, text);
    }
    is_accepted
}

fn check_policy(text: &str) -> bool {
    let Some(mut paths) = policy_paths(text) else { return false };
    if let Some(found) =
        policy_paths(&format!("{text}\npath \"last\" {{ capabilities = [\"deny\"] }}"))
    {
        paths.push("last".to_owned());
        assert_eq!(found, paths);
    }
    true
}

fn check_statements(engine: Engine, text: &str) -> bool {
    let Some(script) = role_script(engine, "imported", text) else { return false };
    for line in script {
        let statement = line.strip_suffix(';').expect("a complete statement");
        assert!(!statement.contains(|c: char| c.is_control() || ";\\".contains(c)), "{line}");
        assert!(!statement.contains("{{"), "{line}");
        let starts = ["CREATE ROLE imported", "GRANT ", "ALTER ROLE imported SET search_path "];
        assert!(starts.iter().any(|start| statement.starts_with(start)), "{line}");
    }
    true
}

/// The input serves as a URL, and as the start of a password in one.
fn check_url(engine: Engine, text: &str) -> bool {
    let (url, expected) = match engine {
        Engine::PostgreSql => (format!("postgres://vault:{text}@db:5432/app"), "db:5432/app"),
        Engine::MySql => (format!("vault:{text}@tcp(db:3306)/app"), "db:3306?sslmode=disable"),
    };
    if let Some(kept) = database_url(engine, &url) {
        assert_eq!(kept, expected);
    }
    database_url(engine, text).inspect(|kept| assert!(!kept.contains('@'), "{kept}")).is_some()
}
