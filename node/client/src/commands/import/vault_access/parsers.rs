//! The parsers of Vault's settings with plain arguments and results, for the fuzz targets in `node/fuzz`.

use conclave_domain::rules::lease::Engine;
use serde_json::json;

use super::database_url::DatabaseUrl;
use super::rules;
use super::sql::Privileges;

/// The paths in an ACL policy.
pub fn policy_paths(text: &str) -> Option<Vec<String>> {
    Some(rules::parse("policy", text).ok()?.into_iter().map(|rule| rule.path).collect())
}

/// The statements that give the role `role` the privileges of these creation statements.
pub fn role_script(engine: Engine, role: &str, statements: &str) -> Option<Vec<String>> {
    Some(Privileges::parse(engine, &[statements.to_owned()]).ok()?.script(role, "issuer"))
}

/// What is kept of the URL of a database connection.
pub fn database_url(engine: Engine, url: &str) -> Option<String> {
    Some(DatabaseUrl::parse(engine, &json!({ "connection_url": url }))?.value())
}
