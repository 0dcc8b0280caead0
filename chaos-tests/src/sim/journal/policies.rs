//! Generates policy documents over a few names, so that successive changes often affect the same rows.

use conclave_domain::model::command::LoadMode;

use crate::rng::Rng;
use crate::sim::load::Load;

/// The roles that watch the event stream. They are never deleted.
pub(super) const ROOT: &str = "
- !user auditor
- !host reader
- !group ops
- !webservice conjur/audit
- !permit { role: !user auditor, privilege: read, resource: !webservice conjur/audit }
- !grant { role: !group ops, member: !host reader }
- !policy app
";

pub(super) const VARIABLES: [&str; 3] = ["a", "b", "db/password"];
const GROUPS: [&str; 2] = ["!group team", "!group db/users"];
const GRANTEES: [&str; 5] =
    ["!group team", "!group db/users", "!host web", "!group /ops", "!host /reader"];

/// The records of the policy `app`, each with the grants that refer to it.
const APP: [&str; 5] = [
    "- !group team\n- !grant { role: !group team, member: !group /ops }\n",
    "- !host web\n- !grant { role: !group team, member: !host web }\n",
    "- !variable a\n- !permit { role: !group team, privilege: execute, resource: !variable a }\n",
    "- !variable { id: b, owner: !group team, annotations: { tier: gold } }\n",
    "- !policy
  id: db
  body:
  - !group users
  - !variable password
  - !permit { role: !group users, privileges: [read, execute], resource: !variable password }
",
];

pub(super) fn complete() -> Load {
    Load { policy: "app", mode: LoadMode::Replace, text: APP.concat() }
}

pub(super) fn declaration(variable: &str) -> Load {
    update(format!("- !variable {variable}"))
}

pub(super) fn deletion(record: &str) -> Load {
    update(format!("- !delete {{ record: {record} }}"))
}

/// The load may be invalid in the current state.
pub(super) fn random(rng: &mut Rng) -> Load {
    let mut pick = |names: &[&'static str]| names[rng.index(names.len())];
    let (variable, group, role) = (pick(&VARIABLES), pick(&GROUPS), pick(&GRANTEES));
    let privilege = pick(&["read", "execute"]);
    let record = pick(&["!policy db", "!group team", "!host web", "!group db/users"]);
    let permit =
        format!("{{ role: {role}, privilege: {privilege}, resource: !variable {variable} }}");
    let number = rng.below(3);
    match rng.below(16) {
        0..=2 => complete(),
        3 | 4 => Load { text: APP.into_iter().filter(|_| rng.chance(700)).collect(), ..complete() },
        5 | 6 => deletion(record),
        7 => {
            Load { policy: "app/db", mode: LoadMode::Replace, text: "- !variable password".into() }
        }
        8 => Load { mode: LoadMode::Append, ..update(format!("- !permit {permit}")) },
        9 => update(format!("- !deny {permit}")),
        10 | 11 => update(format!("- !grant {{ role: {group}, member: {role} }}")),
        12 => update(format!("- !revoke {{ role: !group team, member: {role} }}")),
        13 => update(format!("- !variable {{ id: {variable}, owner: {role} }}")),
        14 => update(format!("- !variable {{ id: a, annotations: {{ tier: t{number} }} }}")),
        _ => update(format!(
            "- !host {{ id: web, owner: {group}, restricted_to: 192.0.2.{number} }}"
        )),
    }
}

fn update(text: String) -> Load {
    Load { policy: "app", mode: LoadMode::Update, text }
}
