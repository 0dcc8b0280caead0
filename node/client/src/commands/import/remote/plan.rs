//! Decides what of a source can be copied, and the order of the policy loads that create it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use conclave_domain::model::records::Version;
use conclave_domain::rules::kv::convention;
use conclave_policy::dynamic::DYNAMIC_PREFIX;
use zeroize::Zeroizing;

use super::contents::{Contents, LocalId, Record, Relation};
use super::placement::Timeline;
use super::policy_text::{declaration, has_parent_segment, statement};
use crate::commands::import::policy_files::{ImportMode, PolicyFile};
use crate::commands::import::send::PolicySource;
use crate::commands::import::values::Versions;

const STATEMENTS_PER_LOAD: usize = 2000;

/// Statements by the policy that they are loaded into.
type Statements = BTreeMap<LocalId, Vec<String>>;

#[derive(Default)]
pub(super) struct Plan {
    pub(super) loads: Vec<PolicySource>,
    /// The variables that no policy declares, by the number of loads that precede their addition.
    pub(super) additions: BTreeMap<usize, Vec<LocalId>>,
    /// The same for enrolled hosts.
    pub(super) hosts: BTreeMap<usize, Vec<LocalId>>,
    /// The memberships that no policy declares, which follow the last load.
    pub(super) members: Vec<Relation>,
}

/// What the plan does not create is removed from `contents` and noted there.
pub(super) fn plan(contents: &mut Contents, target: &Contents) -> Plan {
    let built_in = BTreeSet::from([LocalId::root(), LocalId::admin()]);
    adapt_records(contents, &built_in);
    let mut loaded: BTreeMap<LocalId, usize> = built_in.into_iter().map(|id| (id, 0)).collect();
    let mut plan = Plan::default();
    declare_records(contents, target, &mut loaded, &mut plan);
    note_declared_hosts(contents, target);
    add_undeclared(contents, target, &mut loaded, &mut plan);
    let existing: BTreeSet<LocalId> = loaded.into_keys().collect();
    let Contents { records, relations, undeclared_grants, not_copied, .. } = contents;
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
        if !undeclared_grants.contains(relation) {
            statements.entry(policy.clone()).or_default().push(line);
        } else if let Some(declared_by) = target.relations.get(relation) {
            if !target.undeclared_grants.contains(relation) {
                not_copied.push(declared_instead(relation, declared_by, "it already exists"));
            }
        } else {
            plan.members.push(relation.clone());
        }
        true
    });
    add_loads(&mut plan.loads, "grants and permits", &statements);
    plan
}

/// Orders the records that are ready: each policy precedes its `readers` and `writers`, which precede the policies below
/// it. A variable can then be added between any two of them.
fn level(id: &LocalId) -> usize {
    let depth = id.identifier.split('/').count();
    match id.kind.as_str() {
        "policy" => 2 * depth,
        "group" if convention::parse(&id.identifier).is_some() => 2 * depth - 1,
        _ => 0,
    }
}

/// In rounds, because the owner of a record can be in any other policy.
fn declare_records(
    contents: &Contents,
    target: &Contents,
    loaded: &mut BTreeMap<LocalId, usize>,
    plan: &mut Plan,
) {
    let Plan { loads, hosts, .. } = plan;
    loop {
        for (id, record) in contents.records.iter().filter(|(id, _)| contents.enrolled.contains(id))
        {
            if !loaded.contains_key(id) && loaded.contains_key(&record.owner) {
                loaded.insert(id.clone(), loads.len());
                if !target.records.contains_key(id) {
                    hosts.entry(loads.len()).or_default().push(id.clone());
                }
            }
        }
        let mut ready = Vec::new();
        for (id, record) in &contents.records {
            if !loaded.contains_key(id)
                && !contents.undeclared.contains(id)
                && !contents.enrolled.contains(id)
                && let Some(line) = declaration_if_ready(id, record, loaded)
            {
                ready.push((id, record, line));
            }
        }
        let Some(lowest) = ready.iter().map(|&(id, ..)| level(id)).min() else { return };
        let (mut statements, mut declared) = (Statements::new(), Vec::new());
        for (id, record, line) in ready.into_iter().filter(|&(id, ..)| level(id) == lowest) {
            statements.entry(record.policy.clone()).or_default().push(line);
            declared.push(id.clone());
        }
        add_loads(loads, "records", &statements);
        loaded.extend(declared.into_iter().map(|id| (id, loads.len())));
    }
}

fn note_declared_hosts(contents: &mut Contents, target: &Contents) {
    for id in contents.enrolled.difference(&target.enrolled) {
        if let Some(found) = target.records.get(id) {
            contents.not_copied.push(declared_instead(id, &found.policy, "it already exists"));
        }
    }
}

fn declaration_if_ready(
    id: &LocalId,
    record: &Record,
    loaded: &BTreeMap<LocalId, usize>,
) -> Option<String> {
    let mut needed = [&record.owner, &record.policy].into_iter().chain(&record.layers);
    if needed.all(|other| loaded.contains_key(other)) { declaration(id, record) } else { None }
}

/// Plans the variables that no policy of the source declares.
fn add_undeclared(
    contents: &mut Contents,
    target: &Contents,
    loaded: &mut BTreeMap<LocalId, usize>,
    plan: &mut Plan,
) {
    let stages: BTreeSet<usize> = loaded.values().copied().collect();
    let timeline = Timeline { source: &*contents, target, loaded: &*loaded, stages: &stages };
    let (mut statements, mut received) = (Statements::new(), BTreeSet::new());
    let (mut notes, mut copied, mut empty) = (Vec::new(), Vec::new(), Vec::new());
    for (id, record) in contents.records.iter().filter(|(id, _)| contents.undeclared.contains(id)) {
        let Some(line) = declaration_if_ready(id, record, timeline.loaded) else { continue };
        // A declaration of an existing variable only adds its annotations.
        let mut needs_line = !record.annotations.is_empty();
        if let Some(found) = target.records.get(id) {
            if !target.undeclared.contains(id) {
                notes.push(declared_instead(id, &found.policy, "it already exists"));
            }
        } else if !contents.values.contains_key(id) {
            notes.push(format!("{id}: no policy declares it, and it has no readable value"));
            empty.push(id.clone());
            continue;
        } else if let Some((stage, permits)) = timeline.place(id, &record.owner) {
            plan.additions.entry(stage).or_default().push(id.clone());
            received.extend(permits);
            notes.extend(contents.versions.get(id).and_then(|all| extra_first_version(id, all)));
        } else {
            let cause = "a write would give it a different owner or additional permits";
            notes.push(declared_instead(id, &record.policy, cause));
            needs_line = true;
        }
        if needs_line {
            statements.entry(record.policy.clone()).or_default().push(line);
        }
        copied.push(id.clone());
    }
    add_loads(&mut plan.loads, "variables", &statements);
    loaded.extend(copied.into_iter().map(|id| (id, plan.loads.len())));
    for permit in &contents.undeclared_permits {
        if permit.ids().into_iter().all(|id| loaded.contains_key(id))
            && !received.contains(permit)
            && !target.undeclared_permits.contains(permit)
        {
            notes.push(format!(
                "policy of {permit}: not set in the source; the permit is imported into root, and \
                 replacing the root policy will delete it"
            ));
        }
    }
    for id in &empty {
        contents.records.remove(id);
    }
    contents.not_copied.extend(notes);
}

/// The note for something that a policy declares in the copy, but not in the source.
pub(super) fn declared_instead(id: &impl Display, policy: &LocalId, cause: impl Display) -> String {
    format!(
        "policy of {id}: not set in the source, but {policy} declares it here, and replacing that \
         policy will delete it ({cause})"
    )
}

/// A write always creates version 1, which remains until newer versions displace it.
fn extra_first_version(id: &LocalId, versions: &Versions) -> Option<String> {
    let (oldest, newest) = (*versions.keys().next()?, *versions.keys().next_back()?);
    (oldest > 1 && Version(newest).evicted().is_none()).then(|| {
        format!("absence of version 1 of {id}: in Conclave, it has the value of version {oldest}")
    })
}

fn adapt_records(contents: &mut Contents, built_in: &BTreeSet<LocalId>) {
    let Contents { records, enrolled, undeclared_grants, not_copied, .. } = contents;
    let is_orphan =
        |id: &LocalId| records.get(id).is_some_and(|one| !records.contains_key(&one.owner));
    for id in enrolled.extract_if(.., is_orphan) {
        not_copied.push(declared_instead(&id, &LocalId::root(), "its host factory is not visible"));
    }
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
    for (id, _) in records.extract_if(.., |id, one| {
        !enrolled.contains(id) && one.annotations.iter().any(loses_constraint)
    }) {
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
        let is_declared = |layer: &LocalId| {
            let grant =
                Relation::Grant { role: layer.clone(), member: id.clone(), is_admin: false };
            !undeclared_grants.contains(&grant)
        };
        // The declaration of a host factory needs a layer.
        if record.layers.iter().any(is_declared) {
            record.layers.retain(is_declared);
        }
        if enrolled.contains(id) {
            continue;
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
