//! Translates the connections of a database engine into issuers, and its roles into dynamic variables.

use conclave_domain::model::annotation;
use conclave_domain::model::annotation::value::{LEASE_SECONDS_MAX, LEASE_SECONDS_MIN, LEASES_MAX};
use conclave_domain::model::issuer::ISSUERS_POLICY;
use conclave_domain::rules::lease::Engine;
use conclave_domain::types::digest::{hex, sha256};
use serde_json::{Value, json};

use super::database_url::{DatabaseUrl, Tls};
use super::document::{Annotations, Credential, Draft, Issuer, Variable, annotations};
use super::inventory::{IssuingMount, number, text, texts};
use super::pattern::matches_glob;
use super::report::Report;
use super::sql::Privileges;
use super::{drafts, lifetimes};
use crate::terminal::output::shell_word;

/// The login that the operator creates for Conclave. Vault does not export the password of its own, and after
/// `rotate-root` nobody else knows it.
const LOGIN: &str = "conclave";
/// In a draft, the role that the operator must create.
const PLACEHOLDER_ROLE: &str = "DATABASE_ROLE";

/// One of the engine's connections, whose issuer is `issuer`.
pub(super) struct Connection<'a> {
    pub(super) mount: &'a IssuingMount,
    pub(super) name: &'a str,
    pub(super) settings: &'a Value,
    pub(super) issuer: String,
}

impl Connection<'_> {
    /// The issuer is `None` if no role can be imported.
    pub(super) fn translate(&self, report: &mut Report) -> (Option<Issuer>, Vec<Credential>) {
        let engine = match text(self.settings, "plugin_name") {
            "postgresql-database-plugin" => Engine::PostgreSql,
            "mysql-database-plugin"
            | "mysql-aurora-database-plugin"
            | "mysql-rds-database-plugin"
            | "mysql-legacy-database-plugin" => Engine::MySql,
            other => {
                let message = format!("left out with its roles, because Conclave has no {other}");
                report.add(&self.source(), message);
                return (None, Vec::new());
            }
        };
        let (mut credentials, mut granted) = (Vec::new(), Vec::new());
        for (name, role) in &self.mount.roles {
            let source = format!("{}/roles/{name}", self.mount.path);
            if self.serves(name, role, &source, report) {
                let (credential, role) = self.dynamic_role(engine, name, role, source, report);
                credentials.push(credential);
                granted.extend(role);
            }
        }
        for (name, role) in &self.mount.static_roles {
            let source = format!("{}/static-roles/{name}", self.mount.path);
            if self.serves(name, role, &source, report) {
                credentials.push(self.static_role(engine, name, role, source));
            }
        }
        if granted.is_empty() {
            return (None, credentials);
        }
        self.add_commands(engine, report);
        (Some(Issuer { name: self.issuer.clone(), engine, roles: granted }), credentials)
    }

    fn source(&self) -> String {
        format!("{}/config/{}", self.mount.path, self.name)
    }

    /// Whether Vault issues passwords for the role through this connection.
    fn serves(&self, name: &str, role: &Value, source: &str, report: &mut Report) -> bool {
        if text(role, "db_name") != self.name {
            return false;
        }
        let allowed = texts(self.settings, "allowed_roles");
        let reason = if !allowed.iter().any(|pattern| matches_glob(pattern, name)) {
            "allowed_roles of its connection does not include it"
        } else if !matches!(text(role, "credential_type"), "" | "password") {
            "its credentials are not passwords"
        } else {
            return true;
        };
        report.add(source, format!("left out, because {reason}"));
        false
    }

    /// Also returns the database role, unless the credential is a draft.
    fn dynamic_role(
        &self,
        engine: Engine,
        name: &str,
        role: &Value,
        source: String,
        report: &mut Report,
    ) -> (Credential, Option<String>) {
        let (ttl, max) = (number(role, "default_ttl"), number(role, "max_ttl"));
        let (ttl, max) = lifetimes::effective(&self.mount.tuning, ttl, max);
        let limit = u64::from(LEASE_SECONDS_MAX);
        let terms = |issuer: &str, role: &str| {
            annotations([
                (annotation::DYNAMIC_ISSUER, issuer),
                (annotation::DYNAMIC_ROLE, role),
                (annotation::DYNAMIC_TTL, &ttl.clamp(LEASE_SECONDS_MIN.into(), limit).to_string()),
                (
                    annotation::DYNAMIC_MAX_TTL,
                    &max.clamp(LEASE_SECONDS_MIN.into(), limit).to_string(),
                ),
                // Vault does not limit their number.
                (annotation::DYNAMIC_MAX_LEASES, &LEASES_MAX.to_string()),
            ])
        };
        let credential = |source: String, terms: Annotations| {
            Credential::dynamic(source, &self.mount.path, name, terms)
        };
        let privileges = if ttl < LEASE_SECONDS_MIN.into() {
            Err(format!("its TTL is below the minimum of {LEASE_SECONDS_MIN} seconds"))
        } else {
            Privileges::parse(engine, &texts(role, "creation_statements"))
        };
        let privileges = match privileges {
            Ok(privileges) => privileges,
            Err(reason) => {
                // The import replaces the roles of its own issuer, so a draft has another.
                let issuer = Issuer {
                    name: format!("{name}-of-{}", self.issuer),
                    engine,
                    roles: vec![PLACEHOLDER_ROLE.to_owned()],
                };
                let settings = json!([self.name, texts(role, "creation_statements"), ttl, max]);
                let group = drafts::group_id(&source, &settings);
                let credential = credential(source, terms(&issuer.name, PLACEHOLDER_ROLE));
                let reason = format!(
                    "{reason}; create a database role with its privileges, and put its name in \
                     place of {PLACEHOLDER_ROLE} (see credentials/dynamic-secrets.md)"
                );
                let draft = Some(Draft { reason, issuer: Some(issuer), group, is_static: false });
                return (Credential { draft, ..credential }, None);
            }
        };
        if max > limit {
            report.add(&source, format!("its leases are limited to {limit} seconds"));
        }
        let granted = self.role_name(name, &privileges);
        if privileges.depend_on_time() {
            let message = format!(
                "GRANT ON ALL covers only the objects that exist when you run it; for later ones, \
                 use ALTER DEFAULT PRIVILEGES with the role {granted}"
            );
            report.add(&source, message);
        }
        let script = report.sql.entry(self.issuer.clone()).or_default();
        script.extend(privileges.script(&granted, LOGIN));
        (credential(source, terms(&self.issuer, &granted)), Some(granted))
    }

    /// Changed statements result in a new role, because the earlier one keeps its privileges. MySQL allows 32
    /// characters.
    fn role_name(&self, name: &str, privileges: &Privileges) -> String {
        let all = format!("{}\n{name}\n{}", self.source(), privileges.statements.join("\n"));
        let plain = name.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        format!("vault_{plain:.15}_{}", hex(&sha256(all.as_bytes())[..5]))
    }

    /// Always a draft, because two servers that rotate one password lock each other out.
    fn static_role(&self, engine: Engine, name: &str, role: &Value, source: String) -> Credential {
        let id = |variable: &str| format!("{}/{name}/{variable}", self.mount.path);
        let interval = match number(role, "rotation_period") {
            0 => "ROTATION_INTERVAL".to_owned(),
            seconds => format!("PT{seconds}S"),
        };
        let rotation = annotations([
            (annotation::ROTATION_ROTATOR, &format!("{}/password", engine.as_str())),
            (annotation::ROTATION_TTL, &interval),
        ]);
        let plain = ["url", "ca-cert", "username"]
            .map(|variable| Variable { id: id(variable), annotations: Annotations::new() });
        let mut variables = Vec::from(plain);
        variables.push(Variable { id: id("password"), annotations: rotation });
        let username = text(role, "username");
        let reason = format!(
            "only one server can rotate a password; when its clients switch, read the password, delete \
             the static role in Vault, and then set the variables (see credentials/rotation.md). If they \
             already exist for another user than {username}, delete them before you load this policy"
        );
        let group = drafts::group_id(&source, &json!([self.name, username]));
        Credential {
            source,
            paths: vec![format!("{}/static-creds/{name}", self.mount.path)],
            has_parameters: false,
            variables,
            fetched: vec![id("username"), id("password")],
            draft: Some(Draft { reason, issuer: None, group, is_static: true }),
        }
    }

    fn add_commands(&self, engine: Engine, report: &mut Report) {
        let url = DatabaseUrl::parse(engine, &self.settings["connection_details"]);
        let tls = url.as_ref().map(|url| url.tls);
        if url.is_none() {
            let message = "its connection_url cannot be translated; put HOST:PORT/DATABASE in \
                           place of DATABASE_URL";
            report.add(&self.source(), message);
        } else if tls == Some(Tls::Unverified) {
            let message = "Vault does not verify the database's certificate, but Conclave does; \
                           if the database has no TLS, append ?sslmode=disable to the variable url";
            report.add(&self.source(), message);
        }
        let url = url.map_or_else(|| "DATABASE_URL".to_owned(), |url| shell_word(&url.value()));
        let mut set = |variable: &str, source: &str| {
            let id = shell_word(&format!("{ISSUERS_POLICY}/{}/{variable}", self.issuer));
            report.commands.push(format!("conclave secret set -i {id} {source}"));
        };
        set("url", &format!("-v {url}"));
        set("username", &format!("-v {LOGIN}"));
        set("password", "-f DATABASE_PASSWORD_FILE");
        if tls != Some(Tls::Disabled) {
            set("ca-cert", "-f DATABASE_CA_FILE");
        }
    }
}
