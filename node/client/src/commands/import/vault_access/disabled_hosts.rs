//! Disables the hosts of AppRoles that Vault no longer has, and those that the operator has disabled in the file.
//!
//! A host keeps its secret IDs and tokens, so it must not get the access of a new role with the same name. Deleting it
//! would lose secret IDs that only its applications know.

use std::collections::{BTreeMap, BTreeSet};

use conclave_domain::model::records::NO_ADDRESS;
use conclave_domain::model::secret_id::ROLE_ID_ANNOTATION;
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_policy::edit::Declaration;

use super::document::{Annotations, Document, Role};
use super::drafts;
use super::earlier::{EarlierFile, is_generated};
use super::report::Report;

/// Precedes the role ID of a disabled host, which would otherwise receive the logins of a renamed role.
const FORMER: &str = "former:";
/// Marks the host of a former AppRole that the operator has disabled too.
const DISABLED_BY_OPERATOR: &str = "migrate/disabled";

pub(super) fn apply(earlier: &EarlierFile, document: &mut Document, report: &mut Report) {
    disable_former_roles(earlier, document, report);
    keep_disabled(earlier, document, report);
}

/// The file keeps declaring such a host even if its role is left out, because only the file remembers the decision.
fn keep_disabled(earlier: &EarlierFile, document: &mut Document, report: &mut Report) {
    let is_only_former = |record: &&Declaration| {
        is_former(&record.annotations) && !record.annotations.contains_key(DISABLED_BY_OPERATOR)
    };
    let former: BTreeSet<_> = earlier.records().filter(is_only_former).map(|one| &one.id).collect();
    let hosts = earlier.disabled.iter().filter(|id| id.kind() == ResourceKind::Host);
    let mut missing: BTreeSet<&str> =
        hosts.filter(|id| is_generated(id) && !former.contains(id)).map(Id::identifier).collect();
    report.kept_disabled = missing.iter().map(|&id| id.to_owned()).collect();
    for host in document.roles.iter_mut().filter(|role| !role.is_group) {
        if !missing.remove(host.id.as_str()) {
            continue;
        }
        host.restricted_to = vec![NO_ADDRESS.to_owned()];
        if is_former(&host.annotations) {
            host.annotations.insert(DISABLED_BY_OPERATOR.to_owned(), "true".to_owned());
        }
        if let Some(reason) = host.draft.take() {
            report.add(&host.source, format!("it gets no access, because {reason}"));
            (host.service, host.command, host.member_of) = (None, None, Vec::new());
        }
    }
    document.roles.extend(missing.into_iter().map(|id| Role {
        source: "Disabled in an earlier version of this file".to_owned(),
        id: id.to_owned(),
        restricted_to: vec![NO_ADDRESS.to_owned()],
        ..Role::default()
    }));
}

fn is_former(annotations: &Annotations) -> bool {
    annotations.get(ROLE_ID_ANNOTATION).is_some_and(|id| id.starts_with(FORMER))
}

fn disable_former_roles(earlier: &EarlierFile, document: &mut Document, report: &mut Report) {
    let known = earlier.records().filter_map(|one| app_role(one).or_else(|| drafts::app_role(one)));
    for (id, role_id) in known.collect::<BTreeMap<_, _>>() {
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
        }
        document.roles.push(Role {
            source: "Disabled, because no imported AppRole has this name and role ID".to_owned(),
            id: id.to_owned(),
            annotations: [(ROLE_ID_ANNOTATION.to_owned(), format!("{FORMER}{role_id}"))].into(),
            restricted_to: vec![NO_ADDRESS.to_owned()],
            ..Role::default()
        });
        report.former_hosts.push(id.to_owned());
    }
}

/// The ID and the role ID of a host that an import has declared.
fn app_role(record: &Declaration) -> Option<(&str, &str)> {
    let (id, role_id) = (record.id.identifier(), record.annotations.get(ROLE_ID_ANNOTATION)?);
    let role_id = role_id.strip_prefix(FORMER).unwrap_or(role_id);
    (record.id.kind() == ResourceKind::Host && id.starts_with("vault/")).then_some((id, role_id))
}
