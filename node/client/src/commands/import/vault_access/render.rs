//! Writes the policy file. Every name from Vault is quoted, or escaped in a comment.

use conclave_common::text::Text;
use conclave_domain::model::annotation;
use conclave_domain::model::issuer::ISSUERS_POLICY;
use conclave_domain::rules::lease::ISSUER_VARIABLES;
use conclave_domain::state::KV_ANNOTATION;
use serde_json::json;

use super::decision::Access;
use super::document::{Credential, Document, DraftGroup, Extent, Group, Issuer, Role, Service};

pub(super) fn render(document: &Document) -> String {
    let mut lines = vec![
        "# Access to secrets, translated from Vault by `conclave migrate --write-policy`."
            .to_owned(),
        "# Review this file, and load it into root after you have imported the secrets.".to_owned(),
        "# After a change in Vault, write to this file again, and load it with `conclave policy update`.".to_owned(),
    ];
    for (name, is_versioned) in &document.mounts {
        let version = if *is_versioned { "2" } else { "1" };
        lines.extend([
            String::new(),
            "- !policy".to_owned(),
            format!("  id: {}", json!(name)),
            format!("  annotations: {{{KV_ANNOTATION}: \"{version}\", kv/deletion: vault}}"),
        ]);
    }
    for issuer in &document.issuers {
        add_issuer(issuer, &mut lines);
    }
    for credential in &document.credentials {
        add_credential(credential, &mut lines);
    }
    for (id, group) in &document.groups {
        add_group(id, group, &mut lines);
    }
    for service in &document.services {
        add_service(service, &mut lines);
    }
    for role in &document.roles {
        add_role(role, &mut lines);
    }
    for DraftGroup { role, members } in &document.draft_groups {
        add_role(role, &mut lines);
        lines.extend(
            members.iter().map(|id| grant_line(&role.id, &format!("!group {}", json!(id)))),
        );
    }
    if lines.iter().all(|line| line.starts_with('#')) {
        lines.push("[]".to_owned());
    }
    escaped(lines)
}

/// The statements for a credential that the file does not have. `group` may fetch it.
pub(super) fn credential_draft(credential: &Credential, group: &str) -> String {
    let mut lines = Vec::new();
    if let Some(issuer) = credential.draft.as_ref().and_then(|draft| draft.issuer.as_ref()) {
        add_issuer(issuer, &mut lines);
    }
    add_credential(credential, &mut lines);
    let role = format!("!group {}", json!(group));
    lines.extend(credential.fetched.iter().map(|id| {
        permit_line(&role, Access::Read.privilege(), &format!("!variable {}", json!(id)))
    }));
    escaped(lines)
}

/// The statements for a host that the file does not have.
pub(super) fn role_draft(role: &Role) -> String {
    let mut lines = Vec::new();
    add_role(role, &mut lines);
    lines.extend(
        role.command.iter().map(|command| format!("# After you load this policy, run: {command}")),
    );
    escaped(lines)
}

/// `Text` escapes control characters in a way that YAML's quoted strings understand. YAML also forbids a literal byte
/// order mark.
pub(super) fn escaped(lines: Vec<String>) -> String {
    format!("{}\n", Text::lines(lines)).replace('\u{feff}', "\\ufeff")
}

fn add_group(id: &str, group: &Group, lines: &mut Vec<String>) {
    let role = format!("!group {}", json!(id));
    lines.extend([String::new(), format!("# {}", group.comment), format!("- {role}")]);
    for (target, permit) in &group.permits {
        for (policy, path) in &permit.origins {
            lines.push(format!("# {policy}: path {}", json!(path)));
        }
        let tag = if target.extent == Extent::Variable { "!variable" } else { "!folder" };
        let resource = format!("{tag} {}", json!(target.id()));
        let updates = permit.access.contains(&Access::Update);
        let needed = permit.access.iter().filter(|one| !(updates && one.is_part_of_update()));
        lines.extend(needed.map(|one| permit_line(&role, one.privilege(), &resource)));
    }
}

/// `issuer/allow-stored-code` is omitted: that decision is the operator's, and an update must not undo it.
fn add_issuer(issuer: &Issuer, lines: &mut Vec<String>) {
    lines.extend([
        String::new(),
        "- !policy".to_owned(),
        format!("  id: {}", json!(format!("{ISSUERS_POLICY}/{}", issuer.name))),
        "  annotations:".to_owned(),
        format!("    {}: {}", annotation::ISSUER_TYPE, issuer.engine.as_str()),
        format!("    {}: {}", annotation::ISSUER_ROLES, json!(issuer.roles.join(" "))),
        "  body:".to_owned(),
    ]);
    lines.extend(ISSUER_VARIABLES.map(|name| format!("  - !variable {name}")));
}

fn add_credential(credential: &Credential, lines: &mut Vec<String>) {
    lines.extend([String::new(), format!("# {}", credential.source)]);
    for variable in &credential.variables {
        lines.extend(["- !variable".to_owned(), format!("  id: {}", json!(variable.id))]);
        if !variable.annotations.is_empty() {
            lines.push("  annotations:".to_owned());
        }
        for (name, value) in &variable.annotations {
            // The TTL of AWS credentials must not be quoted.
            let number = value.parse::<u64>().ok().filter(|_| name == annotation::DYNAMIC_TTL);
            let value = number.map_or_else(|| json!(value), |number| json!(number));
            lines.push(format!("    {name}: {value}"));
        }
    }
}

fn add_service(service: &Service, lines: &mut Vec<String>) {
    lines.extend([
        String::new(),
        "- !policy".to_owned(),
        format!("  id: {}", json!(service.id)),
        "  body:".to_owned(),
        "  - !webservice".to_owned(),
    ]);
    if !service.annotations.is_empty() {
        lines.push("    annotations:".to_owned());
    }
    for (name, value) in &service.annotations {
        lines.push(format!("      {}: {}", json!(name), json!(value)));
    }
    lines.push("  - !webservice status".to_owned());
    lines.extend(service.variables.iter().map(|name| format!("  - !variable {name}")));
}

fn add_role(role: &Role, lines: &mut Vec<String>) {
    let tag = if role.is_group { "!group" } else { "!host" };
    lines.extend([
        String::new(),
        format!("# {}", role.source),
        format!("- {tag}"),
        format!("  id: {}", json!(role.id)),
    ]);
    if !role.restricted_to.is_empty() {
        lines.push(format!("  restricted_to: {}", json!(role.restricted_to)));
    }
    if !role.annotations.is_empty() {
        lines.push("  annotations:".to_owned());
    }
    for (name, value) in &role.annotations {
        lines.push(format!("    {}: {}", json!(name), json!(value)));
    }
    let member = format!("{tag} {}", json!(role.id));
    if let Some(service) = &role.service {
        let resource = format!("!webservice {}", json!(service));
        lines.push(permit_line(&member, "read, authenticate", &resource));
    }
    lines.extend(role.member_of.iter().map(|group| grant_line(group, &member)));
}

fn grant_line(group: &str, member: &str) -> String {
    format!("- !grant {{role: !group {}, member: {member}}}", json!(group))
}

fn permit_line(role: &str, privileges: &str, resource: &str) -> String {
    format!("- !permit {{role: {role}, privileges: [{privileges}], resource: {resource}}}")
}
