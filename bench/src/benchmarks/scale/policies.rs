//! The policies that fill a server, and their sizes.

use crate::benchmarks::fixture;

/// Variables of one policy; each is a unit of growth.
pub(super) const VARIABLES: usize = 1_000;
/// Hosts of one policy, all in the group that may use its variables.
pub(super) const HOSTS: usize = 100;
/// Users beside them, so that there are a thousand roles from the start.
pub(super) const USERS: usize = 900;
/// The sizes, in resources.
pub(super) const SIZES: [usize; 4] = [1_000, 10_000, 100_000, 1_000_000];

/// A policy with [`VARIABLES`] and [`HOSTS`].
pub(super) fn app_policy(number: usize) -> String {
    fixture::app_policy(&format!("app{number}"), VARIABLES, HOSTS)
}

/// The users that there are from the start.
pub(super) fn users_policy() -> String {
    let mut text = String::new();
    text.extend((0..USERS).map(|at| format!("- !user u{at}\n")));
    text
}

/// Variables by number.
pub(super) fn variables_policy(prefix: &str, count: usize) -> String {
    let mut text = String::new();
    text.extend((0..count).map(|at| format!("- !variable {prefix}{at}\n")));
    text
}

/// Nested groups; a host in the innermost one, and a variable that the outermost may read.
pub(super) fn nested_groups_policy(depth: usize) -> String {
    let mut text = String::from("- !policy\n  id: deep\n  body:\n  - !variable v\n  - !host h\n");
    text.extend((0..depth).map(|at| format!("  - !group g{at}\n")));
    text.extend(
        (1..depth)
            .map(|at| format!("  - !grant {{role: !group g{}, member: !group g{at}}}\n", at - 1)),
    );
    let innermost = format!("  - !grant {{role: !group g{}, member: !host h}}\n", depth - 1);
    text.push_str(&innermost);
    text.push_str("  - !permit {role: !group g0, privilege: [execute], resource: !variable v}\n");
    text
}

/// A policy of so many lines.
pub(super) fn policy_with_lines(name: &str, count: usize) -> String {
    let mut text = format!("- !policy\n  id: {name}\n  body:\n");
    text.extend((0..count - 3).map(|at| format!("  - !variable v{at}\n")));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_policies_have_the_requested_size() {
        assert_eq!(policy_with_lines("x", 4_003).lines().count(), 4_003);
        assert_eq!(app_policy(1).matches("!variable").count(), VARIABLES);
        assert_eq!(nested_groups_policy(200).matches("- !group").count(), 200);
    }
}
