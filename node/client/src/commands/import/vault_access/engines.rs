//! Translates the database and AWS secrets engines.

use std::collections::BTreeSet;

use conclave_domain::model::issuer::DYNAMIC_PREFIX;

use super::aws_roles;
use super::databases::Connection;
use super::document::{Document, is_valid_id};
use super::inventory::{Inventory, text};
use super::report::Report;

/// The limit for the name of an AWS issuer.
const NAME_BYTES_MAX: usize = 60;

/// Requires the KV mounts of the document.
pub(super) fn translate(inventory: &Inventory, document: &mut Document, report: &mut Report) {
    let mut names = BTreeSet::new();
    // Permits on the folders of such a mount would cover the dynamic variables.
    let covering = document.mounts.keys().find(|name| {
        let folder = format!("{name}/");
        DYNAMIC_PREFIX.starts_with(&folder) || folder.starts_with(DYNAMIC_PREFIX)
    });
    for (path, found) in &inventory.issuing {
        let subject = format!("mount {path}");
        let usable = match (found, covering) {
            (Err(reason), _) => Err(reason.clone()),
            (_, Some(name)) => Err(format!("the KV mount {name} overlaps {DYNAMIC_PREFIX}")),
            (Ok(mount), None) => Ok(mount),
        };
        let mount = match usable {
            Ok(mount) => mount,
            Err(reason) => {
                report.add(&subject, format!("left out, because {reason}"));
                continue;
            }
        };
        if mount.is_aws {
            if let Some(issuer) = issuer_name(path, &subject, &mut names, report) {
                document.credentials.extend(aws_roles::translate(mount, &issuer, report));
            }
            continue;
        }
        for (directory, roles) in [("roles", &mount.roles), ("static-roles", &mount.static_roles)] {
            for (name, role) in roles {
                if !mount.connections.contains_key(text(role, "db_name")) {
                    let message = "left out, because its connection does not exist";
                    report.add(&format!("{path}/{directory}/{name}"), message);
                }
            }
        }
        for (name, settings) in &mount.connections {
            let (wanted, source) = (format!("{path}-{name}"), format!("{path}/config/{name}"));
            if let Some(issuer) = issuer_name(&wanted, &source, &mut names, report) {
                let (issuer, credentials) =
                    Connection { mount, name, settings, issuer }.translate(report);
                document.issuers.extend(issuer);
                document.credentials.extend(credentials);
            }
        }
    }
    document.credentials.retain(|credential| {
        let is_valid = credential.variables.iter().all(|variable| is_valid_id(&variable.id));
        if !is_valid {
            report.add(&credential.source, "left out, because its name is not a valid ID");
        }
        is_valid
    });
}

/// Reports the subject if the name cannot be used.
fn issuer_name(
    wanted: &str,
    subject: &str,
    taken: &mut BTreeSet<String>,
    report: &mut Report,
) -> Option<String> {
    // The prefix keeps the file from changing an issuer that the operator has declared.
    let name =
        format!("vault-{wanted}").replace(|c: char| !c.is_ascii_alphanumeric() && c != '_', "-");
    if name.len() <= NAME_BYTES_MAX && taken.insert(name.clone()) {
        return Some(name);
    }
    let message = format!(
        "left out with its roles, because the issuer name {name} is taken or exceeds \
         {NAME_BYTES_MAX} characters; rename it in Vault"
    );
    report.add(subject, message);
    None
}
