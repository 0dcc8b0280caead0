//! The sizes of the data, and the policies that create it.

/// Words in each long annotation.
const WORDS: usize = 9_000;

#[derive(Debug, Clone, Copy)]
pub(super) struct Sizes {
    pub(super) variables: usize,
    pub(super) members: usize,
    pub(super) nested_groups: usize,
    pub(super) long_annotations: usize,
    pub(super) audit_records: usize,
    pub(super) certificates: usize,
    pub(super) watchers: usize,
}

impl Sizes {
    pub(super) fn at(scale: usize) -> Self {
        Self {
            variables: 1_800 * scale,
            members: 200 * scale,
            nested_groups: 1_000 * scale,
            long_annotations: 4 * scale,
            audit_records: 20_000 * scale,
            certificates: 500 * scale,
            watchers: 100 * scale,
        }
    }
}

/// The branches that the cases load into, the writer's secret, a CA, and a host that may use it.
pub(super) const BASE: &str = "\
- !policy wide
- !policy deep
- !policy notes
- !variable written
- !webservice conjur/audit
- !webservice conjur/bench/ca
- !host signer
- !permit {role: !host signer, privileges: [sign], resource: !webservice conjur/bench/ca}
";

/// Variables that `readers` may fetch, and users in `staff`.
pub(super) fn wide(variables: usize, members: usize) -> String {
    let mut text =
        String::from("- !group readers\n- !group staff\n- !user newcomer\n- &variables\n");
    text.extend((0..variables).map(|at| format!("  - !variable app/db/password{at}\n")));
    text.push_str("- &members\n");
    text.extend((0..members).map(|at| format!("  - !user u{at}\n")));
    text.push_str("- !grant {role: !group staff, members: *members}\n");
    text + "- !permit {role: !group readers, privileges: [read, execute], resources: *variables}\n"
}

/// A chain of groups, the outermost of which may fetch a variable.
pub(super) fn deep(sizes: Sizes) -> String {
    let grant = |at| format!("- !grant {{role: !group g{}, member: !group g{at}}}\n", at - 1);
    let mut text = String::from("- !variable v\n");
    text.extend((0..sizes.nested_groups).map(|at| format!("- !group g{at}\n")));
    text.extend((1..sizes.nested_groups).map(grant));
    text + "- !permit {role: !group g0, privileges: [execute], resource: !variable v}\n"
}

/// Variables with long annotations.
pub(super) fn notes(sizes: Sizes) -> String {
    let words = last_words(WORDS).join(" ");
    let variable = |at| format!("- !variable {{id: n{at}, annotations: {{note: {words}}}}}\n");
    (0..sizes.long_annotations).map(variable).collect()
}

/// The words at the end of a long annotation, which take longest to find.
pub(super) fn last_words(count: usize) -> Vec<String> {
    (WORDS - count..WORDS).map(|at| format!("w{at}")).collect()
}
