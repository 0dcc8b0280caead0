//! Disables the hosts of AppRoles that Vault no longer has. A host keeps its secret IDs and tokens, so it must not get
//! the access of a new role with the same name. Deleting it would lose secret IDs that only its applications know.

use conclave_domain::model::records::NO_ADDRESS;
use conclave_domain::model::secret_id::ROLE_ID_ANNOTATION;
use conclave_domain::types::id::ResourceKind;
use conclave_policy::edit::Edit;

use super::document::{Document, Role};
use super::report::Report;
use super::roles::secret_id_command;

/// Precedes the role ID of a disabled host, which would otherwise receive the logins of a renamed role.
const FORMER: &str = "former:";

/// `earlier` has the statements of the file that is replaced. Returns the IDs of the disabled hosts.
pub(super) fn disable(
    earlier: &[Edit],
    document: &mut Document,
    report: &mut Report,
) -> Vec<String> {
    let mut disabled = Vec::new();
    for (id, role_id) in earlier.iter().filter_map(app_role) {
        let position = document.roles.iter().position(|role| !role.is_group && role.id == id);
        if let Some(position) = position {
            let current = document.roles[position].annotations.get(ROLE_ID_ANNOTATION);
            if current.is_none_or(|current| current == role_id) {
                continue;
            }
            let message = format!(
                "left out, because its role ID has changed, and the host {id} may have the secret IDs \
                 of an earlier role; delete the host in Conclave, remove its !host statement from the \
                 file, and write the file again"
            );
            report.add(&document.roles.remove(position).source, message);
            report.commands.retain(|command| !command.starts_with(&secret_id_command(id)));
        }
        document.roles.push(Role {
            source: "Disabled, because no imported AppRole has this name and role ID".to_owned(),
            id: id.to_owned(),
            annotations: [(ROLE_ID_ANNOTATION.to_owned(), format!("{FORMER}{role_id}"))].into(),
            restricted_to: vec![NO_ADDRESS.to_owned()],
            ..Role::default()
        });
        disabled.push(id.to_owned());
    }
    disabled
}

/// The ID and the role ID of a host that an import has declared.
fn app_role(edit: &Edit) -> Option<(&str, &str)> {
    let Edit::Declare(record) = edit else { return None };
    let (id, role_id) = (record.id.identifier(), record.annotations.get(ROLE_ID_ANNOTATION)?);
    let role_id = role_id.strip_prefix(FORMER).unwrap_or(role_id);
    (record.id.kind() == ResourceKind::Host && id.starts_with("vault/")).then_some((id, role_id))
}
