//! Property tests of policy loads: every text loads or gives an error, huge texts are rejected
//! early, a repeated load changes nothing, and no load leaves dangling references.

use std::fmt::Write as _;

use conclave_domain::model::command::LoadMode;
use conclave_domain::model::effect::Row;
use conclave_domain::state::State;
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_policy::effective::{RenderLimits, render_body, render_policy, to_yaml};
use conclave_policy::{ParseRejection, PolicyError, ResolveRejection, limits};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::fixture::{PolicyFixture, id, short};

const MODES: [LoadMode; 3] = [LoadMode::Append, LoadMode::Update, LoadMode::Replace];
const POLICIES: [&str; 3] = ["root", "a", "a/b"];

/// Fragments of policy texts, including some that make them invalid.
const PIECES: [&str; 63] = [
    "- ",
    "\n- ",
    "\n  ",
    "\n    ",
    "\n",
    " ",
    "!user",
    "!host",
    "!group",
    "!layer",
    "!policy",
    "!variable",
    "!webservice",
    "!folder",
    "!host-factory",
    "!grant",
    "!permit",
    "!revoke",
    "!deny",
    "!delete",
    "!member",
    "!role",
    "!resource",
    "!!str",
    "!",
    "id: ",
    "owner: ",
    "body:",
    "annotations:",
    "restricted_to: ",
    "role: ",
    "roles: ",
    "member: ",
    "members: ",
    "privilege: ",
    "resource: ",
    "record: ",
    "layers: ",
    "kind: ",
    "admin: ",
    "public_key: ",
    "account: ",
    "alice",
    "a/b",
    "../x",
    "/y",
    "..",
    "[",
    "]",
    "{",
    "}",
    ", ",
    ": ",
    "&x ",
    "*x",
    "'",
    "\"",
    "10.0.0.0/8",
    "yes",
    "---\n",
    "|",
    "é",
    "\t",
];

fn malformed_text() -> impl Strategy<Value = String> {
    prop_oneof![
        3 => vec(select(PIECES.as_slice()), 0..60).prop_map(|pieces| pieces.concat()),
        1 => ".{0,120}",
        1 => "[ -~\n]{0,200}",
    ]
}

/// A kind and an id from a small set, so that texts refer to each other's records.
fn record() -> impl Strategy<Value = (&'static str, &'static str)> {
    (
        select(["user", "host", "group", "layer", "policy", "variable", "webservice"].as_slice()),
        select(["a", "b", "c", "a/b", "a/c"].as_slice()),
    )
}

fn role() -> impl Strategy<Value = (&'static str, &'static str)> {
    record().prop_filter("a role", |(kind, _)| !matches!(*kind, "variable" | "webservice"))
}

fn resource() -> impl Strategy<Value = (&'static str, &'static str)> {
    let paths = select(["a", "b", "a/b", "a/b/c", "b/c/", "\"\""].as_slice());
    prop_oneof![2 => record(), 1 => (Just("folder"), paths)]
}

/// A statement, written as one line.
fn statement() -> impl Strategy<Value = String> {
    let owner = || prop::option::weighted(0.3, role());
    prop_oneof![
        6 => (record(), owner(), 0..4u8).prop_map(|((kind, name), owner, extra)| {
            let mut text = format!("!{kind} {{ id: {name}");
            if let Some((kind, name)) = owner {
                write!(text, ", owner: !{kind} {name}").unwrap();
            }
            if extra & 1 != 0 {
                write!(text, ", annotations: {{ n{extra}: v{extra} }}").unwrap();
            }
            if extra & 2 != 0 && matches!(kind, "user" | "host") {
                write!(text, ", restricted_to: 10.{extra}.0.0/16").unwrap();
            }
            text + " }"
        }),
        2 => (role(), role(), any::<bool>()).prop_map(|((k, n), (mk, mn), admin)| {
            format!("!grant {{ role: !{k} {n}, member: {{ role: !{mk} {mn}, admin: {admin} }} }}")
        }),
        2 => (role(), resource()).prop_map(|((k, n), (rk, rn))| {
            format!("!permit {{ role: !{k} {n}, privilege: [ read, go ], resource: !{rk} {rn} }}")
        }),
    ]
}

fn deletion() -> impl Strategy<Value = String> {
    prop_oneof![
        2 => record().prop_map(|(k, n)| format!("!delete {{ record: !{k} {n} }}")),
        1 => (role(), role()).prop_map(|((k, n), (mk, mn))| {
            format!("!revoke {{ role: !{k} {n}, member: !{mk} {mn} }}")
        }),
        1 => (role(), resource()).prop_map(|((k, n), (rk, rn))| {
            format!("!deny {{ role: !{k} {n}, privilege: read, resource: !{rk} {rn} }}")
        }),
    ]
}

/// A policy text of random statements.
fn text(with_deletions: bool) -> impl Strategy<Value = String> {
    let deletions = if with_deletions { 0..3usize } else { 0..1 };
    (vec(statement(), 0..12), vec(deletion(), deletions)).prop_map(|(statements, deletions)| {
        let mut text = String::new();
        for line in statements.iter().chain(&deletions) {
            writeln!(text, "- {line}").unwrap();
        }
        if text.is_empty() { "--- []\n".to_owned() } else { text }
    })
}

/// Removes invalid statements until the text can be loaded, and returns the loaded text.
fn load_accepted_lines(
    fixture: &mut PolicyFixture,
    policy: &str,
    mode: LoadMode,
    text: &str,
) -> Option<String> {
    let policy = id(&format!("policy:{policy}"));
    fixture.state.resource(&policy)?;
    let mut lines: Vec<&str> = text.lines().collect();
    loop {
        let text = if lines.is_empty() { "--- []".to_owned() } else { lines.join("\n") };
        match fixture.load(&policy, mode, &text) {
            Ok(_) => return Some(text),
            Err(error) => {
                let line = error.location().map_or(lines.len(), |location| location.line as usize);
                if lines.is_empty() {
                    return None;
                }
                lines.remove(line.clamp(1, lines.len()) - 1);
            }
        }
    }
}

/// A fixture with the policies `a` and `a/b`.
fn fixture_with_policies() -> PolicyFixture {
    let mut fixture = PolicyFixture::new();
    let text = "- !policy a\n- !policy a/b\n";
    fixture.load(&id("policy:root"), LoadMode::Append, text).unwrap();
    fixture
}

/// Checks that all references exist, and that every user and host has credentials.
fn check_references(state: &State) -> Result<(), String> {
    let role = |id: &Id, row: &Row| match state.role(id) {
        Some(_) => Ok(()),
        None => Err(format!("no role {} for {row:?}", short(id))),
    };
    let resource = |id: &Id, row: &Row| match state.resource(id) {
        Some(_) => Ok(()),
        None => Err(format!("no resource {} for {row:?}", short(id))),
    };
    for row in state.rows() {
        let policy = match &row {
            Row::Role(id, record) => {
                resource(id, &row)?;
                if id.kind().has_credentials() && state.credential(id).is_none() {
                    return Err(format!("no credentials for {}", short(id)));
                }
                record.policy.clone()
            }
            Row::Resource(id, record) => {
                role(&record.owner, &row)?;
                if id.kind().is_role() {
                    role(id, &row)?;
                }
                record.policy.clone()
            }
            Row::Membership(key, record) => {
                role(&key.role, &row)?;
                role(&key.member, &row)?;
                let owner = state.resource(&key.role).map(|resource| &resource.owner);
                if key.ownership && owner != Some(&key.member) {
                    return Err(format!("no owner: {row:?}"));
                }
                record.policy.clone()
            }
            Row::Permission(key, record) => {
                if key.resource.kind() != ResourceKind::Folder {
                    resource(&key.resource, &row)?;
                }
                role(&key.role, &row)?;
                record.policy.clone()
            }
            Row::Annotation(id, _, record) => {
                resource(id, &row)?;
                record.policy.clone()
            }
            Row::Credential(id, _) => {
                role(id, &row)?;
                None
            }
            _ => None,
        };
        if let Some(policy) = policy {
            resource(&policy, &row)?;
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

    #[test]
    fn any_policy_text_loads_or_returns_an_error_with_location(text in malformed_text(), mode in select(MODES.as_slice())) {
        let mut fixture = PolicyFixture::new();
        match fixture.load(&id("policy:root"), mode, &text) {
            Ok(_) => {}
            Err(PolicyError::EmptyText) => prop_assert!(text.trim().is_empty()),
            Err(error) => {
                prop_assert!(!error.to_string().is_empty());
                let lines = u32::try_from(text.split(['\n', '\r']).count()).unwrap();
                // An error at the end of the text is one line after the last.
                prop_assert!(error.location().is_none_or(|at| (1..=lines + 1).contains(&at.line)));
            }
        }
        prop_assert_eq!(check_references(&fixture.state), Ok(()));
    }

    #[test]
    fn loading_the_same_policy_twice_changes_nothing(
        before in vec((select(POLICIES.as_slice()), select(MODES.as_slice()), text(true)), 0..4),
        policy in select(POLICIES.as_slice()),
        mode in select(MODES.as_slice()),
        text in text(false),
    ) {
        let mut fixture = fixture_with_policies();
        for (policy, mode, text) in before {
            load_accepted_lines(&mut fixture, policy, mode, &text);
        }
        if let Some(text) = load_accepted_lines(&mut fixture, policy, mode, &text) {
            let again = fixture.plan(&id(&format!("policy:{policy}")), mode, &text).unwrap();
            prop_assert_eq!(&again.changes, &[], "{}", text);
            prop_assert_eq!(&again.credentials, &[]);
        }
    }

    #[test]
    fn loading_the_effective_policy_changes_nothing(
        loads in vec((select(POLICIES.as_slice()), select(MODES.as_slice()), text(true)), 1..6),
    ) {
        let mut fixture = fixture_with_policies();
        for (policy, mode, text) in loads {
            load_accepted_lines(&mut fixture, policy, mode, &text);
        }
        for (policy, parent, modes) in [
            ("root", "root", &MODES[..]),
            // A replace would remove other records of the parent.
            ("a", "root", &MODES[..2]),
            ("a/b", "a", &MODES[..2]),
        ] {
            let (policy, parent) =
                (id(&format!("policy:{policy}")), id(&format!("policy:{parent}")));
            if fixture.state.resource(&policy).is_none() || fixture.state.resource(&parent).is_none() {
                continue;
            }
            let nodes = render_policy(&fixture.state, &policy, RenderLimits::default()).unwrap();
            let text = to_yaml(&nodes);
            for mode in modes {
                let plan = match fixture.plan(&parent, *mode, &text) {
                    // Two loads can make roles own each other, which a single text cannot express.
                    Err(PolicyError::Resolve { rejection: ResolveRejection::Cycle(..), .. }) => {
                        continue;
                    }
                    plan => plan,
                };
                let plan = plan.map_err(|error| {
                    TestCaseError::fail(format!("{error} {:?}\n{text}", error.location()))
                })?;
                prop_assert_eq!(&plan.changes, &[], "{:?} {}\n{}", mode, policy, text);
                prop_assert_eq!(&plan.credentials, &[], "{:?} {}\n{}", mode, policy, text);
            }
            if policy == parent {
                let mut fresh = PolicyFixture::new();
                if fresh.load(&parent, LoadMode::Append, &text).is_ok() {
                    let again = render_policy(&fresh.state, &policy, RenderLimits::default()).unwrap();
                    prop_assert_eq!(to_yaml(&again), text);
                }
            }
        }
    }

    #[test]
    fn loading_the_body_of_a_policy_into_itself_changes_nothing(
        loads in vec((select(POLICIES.as_slice()), select(MODES.as_slice()), text(true)), 1..6),
    ) {
        let mut fixture = fixture_with_policies();
        for (policy, mode, text) in loads {
            load_accepted_lines(&mut fixture, policy, mode, &text);
        }
        let policies = POLICIES.map(|policy| id(&format!("policy:{policy}")));
        for policy in policies.iter().filter(|policy| fixture.state.resource(policy).is_some()) {
            let text = to_yaml(&render_body(&fixture.state, policy, [], RenderLimits::default()).unwrap());
            for mode in MODES {
                match fixture.plan(policy, mode, &text) {
                    // Two loads can make roles own each other, which a single text cannot express.
                    Err(PolicyError::Resolve { rejection: ResolveRejection::Cycle(..), .. }) => {}
                    plan => prop_assert_eq!(plan.map(|plan| plan.changes), Ok(vec![]), "{:?} {}\n{}", mode, policy, text),
                }
            }
        }
    }

    #[test]
    fn tab_after_a_colon_parses_like_a_space(first in text(false), second in text(true)) {
        let root = id("policy:root");
        let mut fixture = fixture_with_policies();
        load_accepted_lines(&mut fixture, "root", LoadMode::Append, &first);
        let in_force = to_yaml(&render_policy(&fixture.state, &root, RenderLimits::default()).unwrap());
        for text in [second, in_force] {
            let tabs = text.replace(": ", ":\t");
            let (spaces, tabs) = (
                fixture.plan(&root, LoadMode::Replace, &text),
                fixture.plan(&root, LoadMode::Replace, &tabs),
            );
            prop_assert_eq!(spaces, tabs, "{}", text);
        }
    }

    #[test]
    fn any_text_round_trips_through_the_effective_policy(words in vec("\\PC{1,12}|[ -~]{1,12}|.{1,12}", 1..4)) {
        let mut text = String::new();
        for (at, word) in words.iter().enumerate() {
            let word = word.replace(['\\', '"', '\n', '\r', '\0'], "~").replace("..", "--");
            let word: String = word.chars().filter(|c| !c.is_control()).collect();
            writeln!(text, "- !variable {{ id: \"v{at}{word}\", annotations: {{ \"{word}-\": \"{word}\" }} }}")
                .unwrap();
        }
        let mut fixture = PolicyFixture::new();
        let root = id("policy:root");
        if fixture.load(&root, LoadMode::Append, &text).is_ok() {
            let nodes = render_policy(&fixture.state, &root, RenderLimits::default()).unwrap();
            let again = to_yaml(&nodes);
            let plan = fixture.plan(&root, LoadMode::Replace, &again);
            let plan = plan.map_err(|error| TestCaseError::fail(format!("{error}\n{again}")))?;
            prop_assert_eq!(plan.changes, vec![], "{}", again);
        }
    }

    #[test]
    fn no_policy_load_leaves_dangling_references(
        loads in vec((select(POLICIES.as_slice()), select(MODES.as_slice()), text(true)), 1..8),
    ) {
        let mut fixture = fixture_with_policies();
        for (policy, mode, text) in loads {
            if let Some(text) = load_accepted_lines(&mut fixture, policy, mode, &text) {
                let verdict = check_references(&fixture.state);
                prop_assert_eq!(verdict, Ok(()), "{:?} {} {}", mode, policy, text);
            }
        }
    }

    #[test]
    fn replace_gives_the_same_state_as_a_fresh_load(
        first in text(false),
        second in text(false),
    ) {
        let (mut replaced, mut fresh) = (PolicyFixture::new(), PolicyFixture::new());
        load_accepted_lines(&mut replaced, "root", LoadMode::Replace, &first);
        let text = load_accepted_lines(&mut replaced, "root", LoadMode::Replace, &second).unwrap();
        fresh.load(&id("policy:root"), LoadMode::Append, &text).unwrap();
        prop_assert_eq!(replaced.rows(), fresh.rows(), "{}\n{}", first, text);
    }
}

fn refused(text: &str) -> ParseRejection {
    match PolicyFixture::new().plan(&id("policy:root"), LoadMode::Append, text) {
        Err(PolicyError::Parse { rejection, .. }) => rejection,
        other => panic!("expected a parser error: {other:?}"),
    }
}

#[test]
fn yaml_alias_bomb_is_rejected() {
    let mut text = "- &a0 [ !variable v ]\n".to_owned();
    for level in 1..30 {
        let alias = format!("*a{}", level - 1);
        writeln!(text, "- &a{level} [ {} ]", [alias.as_str(); 10].join(", ")).unwrap();
    }
    let multiplied =
        |rejection| matches!(rejection, ParseRejection::AliasesMultiply(100_000..102_000));
    assert!(multiplied(refused(&text)));
    // The same in a list of values.
    let mut lines: Vec<String> = text.lines().map(|line| line.replace("- &", "  - &")).collect();
    lines.insert(0, "- !permit\n  privileges:".to_owned());
    let text = lines.join("\n").replace("!variable v", "read");
    assert!(multiplied(refused(&text)));
}

#[test]
fn short_policy_that_repeats_a_long_text_is_rejected() {
    let long = "x".repeat(65_000);
    let anchor = format!("- !variable {{id: v, annotations: {{a: &t {long}}}}}\n");
    let repeated = |line: &str, times: usize| -> String {
        (0..times).map(|number| line.replace('#', &number.to_string())).collect()
    };
    let with_aliases = |line: &str, times: usize| anchor.clone() + &repeated(line, times);
    let in_value = "- !variable {id: v#, annotations: {a: *t}}\n";
    let within_the_limit = with_aliases(in_value, 150);
    PolicyFixture::new().plan(&id("policy:root"), LoadMode::Append, &within_the_limit).unwrap();
    for line in [
        in_value,
        "- !variable {id: v#, annotations: {*t : a}}\n",
        "- !variable {id: v#, kind: *t}\n",
        "- !permit {role: !user admin, privilege: *t, resource: !variable v}\n",
        "- !host-factory {id: f#, layers: [*t]}\n",
        "- *t\n",
    ] {
        assert_eq!(refused(&with_aliases(line, 200)), ParseRejection::ExpandsTooMuch, "{line}");
    }
    let tags = format!("%TAG !e! {long}\n---\n{}", repeated("- !e!a v#\n", 200));
    assert_eq!(refused(&tags), ParseRejection::ExpandsTooMuch);

    // Lists and nested policies repeat texts without any alias.
    let (groups, users) = (repeated("!group g#,", 100), repeated("!user u#,", 200));
    let path = &long[..4_000];
    for text in [
        format!("- !permit {{roles: [{users}], privilege: {long}, resources: [{groups}]}}"),
        format!(
            "- !policy {{id: {path}, body: [!grant {{roles: [{groups}], members: [{users}]}}]}}"
        ),
        format!("- !policy {{id: {path}, body: [{}]}}", repeated("!variable v#,", 40_000)),
    ] {
        assert_eq!(refused(&text), ParseRejection::RowsTooLarge);
    }
}

#[test]
fn yaml_anchor_used_by_400_permits_is_accepted() {
    let mut text = "- &secrets
"
    .to_owned();
    for number in 0..100 {
        writeln!(text, "  - !variable v{number}").unwrap();
    }
    for number in 0..400 {
        let group = format!("group g{number}");
        writeln!(
            text,
            "- !{group}\n- !permit\n  role: !{group}\n  privilege: read\n  resource: *secrets"
        )
        .unwrap();
    }
    PolicyFixture::new().plan(&id("policy:root"), LoadMode::Append, &text).unwrap();
}

#[test]
fn grant_of_1000_roles_to_1000_members_is_rejected() {
    let names =
        |tag: &str| (0..1_000).map(|n| format!("!{tag} {tag}{n}")).collect::<Vec<_>>().join(", ");
    let text =
        format!("- !grant\n  roles: [ {} ]\n  members: [ {} ]\n", names("group"), names("user"));
    assert_eq!(refused(&text), ParseRejection::TooManyRows);
}

#[test]
fn policy_nested_too_deeply_is_rejected() {
    let levels = 100_000;
    let lists = "- ".repeat(levels);
    let flow = "[".repeat(levels);
    let mappings = "{a: ".repeat(levels);
    for text in [lists, format!("- {flow}"), format!("- {mappings}")] {
        assert_eq!(refused(&text), ParseRejection::TooDeep);
    }
    let mut policies = String::new();
    for level in 0..limits::DEPTH_MAX {
        let indent = "  ".repeat(level);
        writeln!(policies, "{indent}- !policy\n{indent}  id: p\n{indent}  body:").unwrap();
    }
    assert_eq!(refused(&policies), ParseRejection::TooDeep);
}

#[test]
fn policy_nested_within_the_limit_is_accepted() {
    let nested = |levels: usize| {
        let mut text = String::new();
        for level in 0..levels {
            let indent = "  ".repeat(level);
            writeln!(text, "{indent}- !policy\n{indent}  id: p\n{indent}  body:").unwrap();
        }
        writeln!(text, "{}- !user u", "  ".repeat(levels)).unwrap();
        text
    };
    let text = nested(limits::DEPTH_MAX / 2 - 1);
    let plan = PolicyFixture::new().plan(&id("policy:root"), LoadMode::Append, &text).unwrap();
    assert_eq!(plan.credentials.len(), 1);
    // The depth of an alias adds to that of its anchor.
    let deep = limits::DEPTH_MAX - 10;
    let text = format!(
        "- &a {}!user u{}\n- {}*a{}\n",
        "[".repeat(deep),
        "]".repeat(deep),
        "[".repeat(deep),
        "]".repeat(deep)
    );
    assert_eq!(refused(&text), ParseRejection::TooDeep);
}

#[test]
fn policy_text_or_value_over_the_length_limit_is_rejected() {
    assert_eq!(refused(&" x".repeat(limits::TEXT_BYTES_MAX)), ParseRejection::TooLong);
    let value = "x".repeat(limits::SCALAR_BYTES_MAX + 1);
    let text = format!("- !user\n  id: u\n  annotations: {{ a: {value} }}");
    assert_eq!(refused(&text), ParseRejection::ScalarTooLong);
    let id_too_long = format!("- !user {}", "x".repeat(5_000));
    let error =
        PolicyFixture::new().plan(&id("policy:root"), LoadMode::Append, &id_too_long).unwrap_err();
    assert!(error.to_string().len() < 300, "{error}");
}

#[test]
fn ownership_chain_of_20000_groups_is_accepted() {
    let mut text = String::new();
    for n in 0..20_000 {
        writeln!(text, "- !group {{ id: g{n}, owner: !group g{} }}", n + 1).unwrap();
    }
    writeln!(text, "- !group g20000").unwrap();
    let plan = PolicyFixture::new().plan(&id("policy:root"), LoadMode::Append, &text).unwrap();
    assert_eq!(plan.changes.len(), 2 * 20_001);
}

#[test]
fn policy_with_permits_for_200000_variables_is_within_the_limits() {
    let mut text = "- !group readers\n- &all\n".to_owned();
    text.extend((0..200_000).map(|at| format!("  - !variable app/db/password{at}\n")));
    text += "- !permit {role: !group readers, privileges: [read, execute], resources: *all}";
    let plan = PolicyFixture::new().plan(&id("policy:root"), LoadMode::Append, &text).unwrap();
    assert_eq!(plan.changes.len(), 2 + 3 * 200_000);
}
