//! Decides what of a source can be copied, and the order of the policy loads that create it.

use std::collections::{BTreeMap, BTreeSet};

use conclave_policy::dynamic::DYNAMIC_PREFIX;
use zeroize::Zeroizing;

use super::contents::{Contents, LocalId, Record};
use super::policy_text::{declaration, has_parent_segment, statement};
use crate::import::policy_files::{ImportMode, PolicyFile};
use crate::import::send::PolicySource;

const STATEMENTS_PER_LOAD: usize = 2000;

/// Statements by the policy that they are loaded into.
type Statements = BTreeMap<LocalId, Vec<String>>;

/// Returns the loads. What they do not create is removed from `contents` and noted there.
pub(super) fn plan(contents: &mut Contents) -> Vec<PolicySource> {
    let mut existing = BTreeSet::from([LocalId::root(), LocalId::admin()]);
    adapt_records(contents, &existing);
    let Contents { records, relations, not_copied, .. } = contents;
    let mut loads = Vec::new();
    // In rounds, because the owner of a record can be in any other policy.
    loop {
        let mut statements = Statements::new();
        let mut declared = Vec::new();
        for (id, record) in records.iter().filter(|(id, _)| !existing.contains(id)) {
            let mut needed = [&record.owner, &record.policy].into_iter().chain(&record.layers);
            if needed.all(|other| existing.contains(other))
                && let Some(line) = declaration(id, record)
            {
                statements.entry(record.policy.clone()).or_default().push(line);
                declared.push(id.clone());
            }
        }
        if declared.is_empty() {
            break;
        }
        existing.extend(declared);
        add_loads(&mut loads, "records", &statements);
    }
    for (id, _) in records.extract_if(.., |id, _| !existing.contains(id)) {
        not_copied.push(format!(
            "{id}: the record, its owner or its layers cannot be expressed in policy"
        ));
    }

    let mut statements = Statements::new();
    relations.retain(|relation, policy| {
        if !existing.contains(policy) {
            *policy = LocalId::root();
        }
        let has_both = relation.ids().into_iter().all(|id| id.is_folder() || existing.contains(id));
        let Some(line) = statement(relation, policy).filter(|_| has_both) else {
            not_copied.push(format!("{relation}: it refers to a record that is not imported"));
            return false;
        };
        statements.entry(policy.clone()).or_default().push(line);
        true
    });
    add_loads(&mut loads, "grants and permits", &statements);
    loads
}

fn adapt_records(contents: &mut Contents, built_in: &BTreeSet<LocalId>) {
    let Contents { records, not_copied, .. } = contents;
    for (id, record) in records.extract_if(.., |id, _| built_in.contains(id)) {
        if record.annotations.len() + record.public_keys.len() > 0 {
            not_copied.push(format!(
                "annotations and public keys of {id}: they cannot be set on a built-in record"
            ));
        }
    }
    let is_dynamic =
        |id: &LocalId| id.kind == "variable" && id.identifier.starts_with(DYNAMIC_PREFIX);
    for (id, _) in records.extract_if(.., |id, _| is_dynamic(id)) {
        not_copied.push(format!("{id}: dynamic secrets are not imported; declare it again"));
    }
    let loses_constraint =
        |(name, value): (&String, &String)| name.starts_with("authn") && has_parent_segment(value);
    for (id, _) in records.extract_if(.., |_, one| one.annotations.iter().any(loses_constraint)) {
        not_copied.push(format!(
            "{id}: its login restrictions contain `..`, which a policy load would resolve as a path"
        ));
    }
    let known: BTreeSet<LocalId> = records.keys().chain(built_in).cloned().collect();
    for (id, record) in records {
        for (what, other, replacement) in [
            ("owner", &mut record.owner, LocalId::admin()),
            ("policy", &mut record.policy, LocalId::root()),
        ] {
            if !known.contains(other) {
                not_copied.push(format!(
                    "{what} of {id}: {other} is not visible; using {replacement} instead"
                ));
                *other = replacement;
            }
        }
        for (name, _) in record.annotations.extract_if(.., |_, value| has_parent_segment(value)) {
            not_copied.push(format!(
                "annotation {name} of {id}: the value contains `..`, which a policy load would \
                 resolve as a path"
            ));
        }
    }
}

/// The loads that add attributes to existing records.
pub(super) fn amend(name: &str, records: &[(LocalId, Record)]) -> Vec<PolicySource> {
    let (mut loads, mut statements) = (Vec::new(), Statements::new());
    for (id, record) in records {
        statements.entry(record.policy.clone()).or_default().extend(declaration(id, record));
    }
    add_loads(&mut loads, name, &statements);
    loads
}

fn add_loads(loads: &mut Vec<PolicySource>, name: &str, statements: &Statements) {
    for (policy, lines) in statements {
        loads.extend(lines.chunks(STATEMENTS_PER_LOAD).map(|lines| PolicySource {
            step: PolicyFile {
                file: format!("{name} of {policy}").into(),
                name: name.to_owned(),
                branch: policy.identifier.clone(),
                mode: ImportMode::Load,
            },
            bytes: Zeroizing::new(lines.concat().into_bytes()),
        }));
    }
}
