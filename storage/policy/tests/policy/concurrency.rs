//! Loads that are planned on one state, and committed one after the other.

use std::cell::Cell;
use std::collections::BTreeSet;

use conclave_domain::model::command::{Actor, Command, LoadMode};
use conclave_domain::model::effect::RowKey;
use conclave_domain::model::event::Event;
use conclave_domain::model::records::{Digest, MembershipKey, NewApiKey, Sealed};
use conclave_domain::model::removal::removed_row;
use conclave_domain::preview::nesting::nested_beyond;
use conclave_domain::state::State;
use conclave_policy::{
    Comparison, ComparisonStep, LoadRequest, PolicyRules, owner_of_target, prepare,
};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};

use super::fixture::{PolicyFixture, id};

const BASE: &str = "
- [!group g0, !group g1, !group g2, !variable v0, !host h0]
- !policy {id: a, body: [!group g0, !variable v0, !layer l, !host-factory {id: f, layers: [!layer l]}]}
- !policy {id: b, body: [!group g0, !variable v0, !host h0]}
";

#[derive(Debug, Clone)]
struct Load(&'static str, LoadMode, String);

/// Plans a load as the API does, with a limit of 1 on the nesting of groups. The seeded fault leaves that check unrecorded.
fn plan(state: &State, Load(branch, mode, text): &Load, has_fault: bool) -> Option<Command> {
    let (policy, admin, mode) = (id(&format!("policy:{branch}")), id("user:admin"), *mode);
    let request = LoadRequest {
        policy: &policy,
        mode,
        text,
        actor: (&admin).into(),
        rules: PolicyRules::default(),
    };
    let mut recording = state.recording();
    let prepared = prepare(&request, &owner_of_target(&recording, &policy).ok()?).ok()?;
    let ComparisonStep::Done(mut plan) =
        Comparison::new(&recording, &prepared).advance(usize::MAX).ok()?
    else {
        return None;
    };
    let nesting = nested_beyond(if has_fault { state } else { &recording }, &plan.changes, 1);
    plan.set_precondition(state.precondition(policy.account(), &recording.take_reads(), None));
    let based_on = plan.based_on.clone();
    let changes =
        plan.into_changes(|_| NewApiKey { sealed: Sealed(vec![1]), digest: Digest([1; 32]) });
    let command = Command::LoadPolicy {
        policy,
        mode,
        text: text.clone(),
        text_sha256: String::new(),
        changes,
        based_on,
    };
    nesting.is_none().then_some(command)
}

fn fixture() -> PolicyFixture {
    let mut fixture = PolicyFixture::new();
    fixture.load(&id("policy:root"), LoadMode::Update, BASE).unwrap();
    fixture
}

/// Returns how many of the concurrent loads were accepted, or the first whose result differs from that of a new plan.
fn commit_all(earlier: &[Load], loads: &[Load], has_fault: bool) -> Result<usize, Load> {
    let mut fixture = fixture();
    for load in earlier {
        plan(&fixture.state, load, false).map(|command| fixture.execute(Actor::Node, command));
    }
    let (start, mut accepted) = (fixture.state.clone(), 0);
    let rows_after = |fixture: &mut PolicyFixture, command| {
        let (events, _) = fixture.execute(Actor::Node, command).ok()?;
        let removed = events.iter().filter_map(removed_row);
        let records: BTreeSet<_> =
            removed.filter(|row| matches!(row, RowKey::Resource(_))).collect();
        Some((fixture.state.rows(), records))
    };
    for load in loads {
        let serial = plan(&fixture.state, load, false).and_then(|mut command| {
            // The log then applies exactly what the planner has listed.
            if let Command::LoadPolicy { policy, based_on, .. } = &mut command {
                *based_on = fixture.state.revision(policy.account()).into();
            }
            rows_after(&mut fixture.clone(), command)
        });
        let concurrent =
            plan(&start, load, has_fault).and_then(|command| rows_after(&mut fixture, command));
        if concurrent.is_some() && concurrent != serial {
            return Err(load.clone());
        }
        accepted += usize::from(concurrent.is_some());
    }
    Ok(accepted)
}

fn loads(count: usize) -> impl Strategy<Value = Vec<Load>> {
    let member = prop::sample::select(vec![
        "!group /g0",
        "!group /g1",
        "!group /g2",
        "!group /a/g0",
        "!host /h0",
    ]);
    let statement = (0..16_u8, 0..2_u8, member).prop_map(|(kind, own, other)| match kind {
        0 => format!("!group {{id: g{own}, owner: {other}}}"),
        1 => format!("!variable {{id: v{own}, annotations: {{a: '{other}'}}}}"),
        2 => format!("!host {{id: h0, restricted_to: 10.0.0.{own}}}"),
        3 => format!("!revoke {{role: !group g{own}, member: {other}}}"),
        4 => format!("!permit {{role: {other}, privilege: read, resource: !variable v{own}}}"),
        5 => format!("!deny {{role: {other}, privilege: read, resource: !variable v{own}}}"),
        6 => format!("!delete {{record: !group g{own}}}"),
        7 => format!("!delete {{record: !variable v{own}}}"),
        8 => format!("!permit {{role: {other}, privilege: read, resource: !folder a/x}}"),
        9 if own == 0 => "!delete {record: !policy a}".to_owned(),
        10 => format!("!policy {{id: x, owner: {other}, body: [!variable v{own}]}}"),
        11 => format!("!permit {{role: {other}, privilege: read, resource: !folder x}}"),
        12 => format!("!policy {{id: {}, owner: {other}}}", ["a", "b"][usize::from(own)]),
        _ => format!("!grant {{role: !group g{own}, member: {other}}}"),
    });
    let branch = prop::sample::select(vec!["root", "root", "root", "a", "a", "b", "a/x"]);
    let mode = prop_oneof![1 => Just(LoadMode::Append), 6 => Just(LoadMode::Update), 2 => Just(LoadMode::Replace)];
    let load = (branch, mode, prop::collection::vec(statement, 1..3));
    prop::collection::vec(
        load.prop_map(|(branch, mode, all)| Load(branch, mode, format!("[{}]", all.join(", ")))),
        0..count,
    )
}

/// Returns how many loads were accepted after another one.
fn search(has_fault: bool) -> Result<usize, String> {
    let mut runner =
        TestRunner::new(Config { cases: 1_000, failure_persistence: None, ..Config::default() });
    let overlapping = Cell::new(0);
    let result = runner.run(&(loads(4), loads(8)), |(earlier, loads)| {
        let accepted = commit_all(&earlier, &loads, has_fault)
            .map_err(|load| TestCaseError::fail(format!("{load:?}")))?;
        overlapping.set(overlapping.get() + accepted.saturating_sub(1));
        Ok(())
    });
    result.map(|()| overlapping.get()).map_err(|error| error.to_string())
}

#[test]
fn accepted_loads_have_the_result_of_planning_each_at_its_place_in_the_log() {
    assert!(search(false).unwrap() > 300);
}

#[test]
fn search_finds_an_unrecorded_read() {
    assert!(search(true).is_err());
}

#[test]
fn grants_that_form_a_cycle_conflict_and_permits_for_one_role_do_not() {
    let in_both = |a: &str, b: &str| {
        [("a", a), ("b", b)].map(|(branch, text)| Load(branch, LoadMode::Update, text.to_owned()))
    };
    let cycle = in_both(
        "- !grant {role: !group g0, member: !group /b/g0}",
        "- !grant {role: !group g0, member: !group /a/g0}",
    );
    assert_eq!(commit_all(&[], &cycle, false).unwrap(), 1);
    assert!(commit_all(&[], &cycle, true).is_err());
    let text = "[!permit {role: !group /g0, privilege: read, resource: !variable v0}, !grant {role: !group g0, member: !group /g1}]";
    assert_eq!(commit_all(&[], &in_both(text, text), false).unwrap(), 2);
}

#[test]
fn enrollment_holds_up_neither_a_grant_to_its_layer_nor_the_deletion_of_its_factory() {
    let (mut fixture, host) = (fixture(), id("host:a/new"));
    let texts =
        ["- !grant {role: !group g0, member: !layer a/l}", "- !delete {record: !host-factory a/f}"];
    let commands = texts.map(|text| {
        plan(&fixture.state, &Load("root", LoadMode::Update, text.to_owned()), false).unwrap()
    });
    let key = MembershipKey { role: id("layer:a/l"), member: host.clone(), ownership: false };
    let changes = vec![
        Event::RoleAdded { role: host.clone(), policy: None },
        Event::ResourceAdded {
            resource: host.clone(),
            owner: id("host_factory:a/f"),
            policy: None,
        },
        Event::MembershipAdded { key, admin_option: false, policy: None },
    ];
    let (account, based_on) =
        (host.account().clone(), fixture.state.revision(host.account()).into());
    let enrollment =
        Command::ChangeAccount { account, required_privileges: Vec::new(), changes, based_on };
    for command in [enrollment].into_iter().chain(commands) {
        fixture.execute(Actor::Node, command).unwrap();
    }
    assert_eq!(fixture.state.role(&host), None);
}

#[test]
fn no_load_into_a_branch_holds_up_its_deletion() {
    let mut runner = TestRunner::new(Config { failure_persistence: None, ..Config::default() });
    let result = runner.run(&(loads(6), loads(6)), |(mut earlier, mut loads)| {
        for all in [&mut earlier, &mut loads] {
            all.retain(|Load(branch, ..)| *branch != "root");
        }
        let others = commit_all(&earlier, &loads, false).unwrap();
        loads.push(Load("root", LoadMode::Update, "- !delete {record: !policy a}".to_owned()));
        prop_assert_eq!(commit_all(&earlier, &loads, false).unwrap(), others + 1);
        Ok(())
    });
    result.unwrap();
}

#[test]
fn removal_follows_a_concurrent_change_of_its_contents() {
    let update = |branch, text: &str| Load(branch, LoadMode::Update, text.to_owned());
    let permit = "{role: !group /g0, privilege: read, resource: !folder x}";
    let cases = [
        // A grant that the check of the nesting reads stays with its policy.
        (
            vec![
                update("root", "- !policy {id: a, owner: !host h0}"),
                update("a", "[!policy x, !grant {role: !policy x, member: !group /g1}]"),
            ],
            update("root", "- !policy {id: a, owner: !group g2}"),
            update(
                "root",
                "[!grant {role: !group g1, member: !group g0}, !delete {record: !host h0}]",
            ),
        ),
        // A grant that the text omits ends, although its group has escaped the deletion.
        (
            vec![
                update("root", "- !policy a/x"),
                update("a", "[!group old, !group devs]"),
                update("a/x", "- !policy {id: ops, owner: !group /a/old}"),
                update("a", "- !grant {role: !policy x/ops, member: !group devs}"),
            ],
            update("a/x", "- !policy ops"),
            Load(
                "a",
                LoadMode::Replace,
                "[!group devs, !grant {role: !group devs, member: !group /g1}]".to_owned(),
            ),
        ),
        // A folder becomes empty, so a permit from another branch ends.
        (
            vec![
                update("root", &format!("- !permit {}", permit.replace(" x", " a/x"))),
                update("a", "[!policy x, !variable x/v]"),
            ],
            update("a", "- !delete {record: !variable x/v}"),
            update("a", &format!("[!delete {{record: !policy x}}, !deny {permit}]")),
        ),
        (
            vec![],
            update("b", "- !host {id: h0, owner: !group g0}"),
            update("root", "- !delete {record: !host b/h0}"),
        ),
        (
            vec![update("a", "- !variable {id: v1, annotations: {a: b}}")],
            update("a", "- !variable {id: v1, annotations: {c: d}}"),
            Load("a", LoadMode::Replace, "- !variable x".to_owned()),
        ),
        // The review of the mount applies the deletion to a copy of the state.
        (
            vec![],
            update("a", "- !variable v1"),
            update(
                "root",
                "[!policy {id: kv, annotations: {kv/version: '2'}}, !delete {record: !policy a}]",
            ),
        ),
    ];
    for (earlier, other, removal) in cases {
        let mut setup = fixture();
        for Load(branch, mode, text) in &earlier {
            setup.load(&id(&format!("policy:{branch}")), *mode, text).unwrap();
        }
        assert_eq!(
            commit_all(&earlier, &[other, removal.clone()], false).unwrap(),
            2,
            "{removal:?}"
        );
    }
}
