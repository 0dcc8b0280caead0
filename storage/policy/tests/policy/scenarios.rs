//! Runs the scenarios in `policy/*.txt`: policy texts with their expected results.
//!
//! A file contains scenarios (`=== name`), each with a new state and these steps:
//! - `> append|update|replace POLICY`, a policy text, `----`, and the expected result: one event
//!   per line, ignored differences and warnings, or an error:
//!   `refused CODE at LINE:COLUMN: MESSAGE (hint: …)`, with `parser` before the location if the
//!   response to a real load contains it, too;
//! - `> member ROLE MEMBER`: adds a member through the API;
//! - `> rules` with any of `users-in-root-only`, `hosts-ask-for-api-keys`, `dynamic-secrets`: sets
//!   the rules of the operator;
//! - `> as ROLE`: sets the role that loads the following policies;
//! - `> issuer NAME MAX_TTL`: creates an issuer;
//! - `> value VARIABLE TEXT`: sets a secret;
//! - `> effective POLICY [depth N|limit N|levels N|json-order]`, `----`, and the effective policy;
//! - `> rows`, `----`, and the rows of the state.
//!
//! Escapes in texts: `\t` is a tab, `\e` is nothing (to end a line with spaces), `\-` at the start
//! of a line is nothing. After an intended change, update the files and review the diff:
//! `BLESS=1 cargo test -p conclave-policy --test policy_loads`.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::records::Sealed;
use conclave_domain::types::id::Id;
use conclave_policy::PolicyRules;
use conclave_policy::effective::{RenderLimits, RenderOptions, render_with, to_yaml};

use super::fixture::{PolicyFixture, event_line, fingerprint, id, parse_mode};

fn files() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/policy");
    let mut files: Vec<PathBuf> = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "txt"))
        .collect();
    files.sort();
    assert!(!files.is_empty());
    files
}

/// Runs a file and returns it with the actual results.
fn run_scenarios(file: &str) -> String {
    let mut out = String::new();
    let mut fixture = PolicyFixture::new();
    let mut lines = file.lines().peekable();
    while let Some(line) = lines.next() {
        writeln!(out, "{line}").unwrap();
        if line.starts_with("=== ") {
            fixture = PolicyFixture::new();
        }
        let Some(step) = line.strip_prefix("> ") else { continue };
        let words: Vec<&str> = step.split(' ').collect();
        let result = match words[..] {
            ["rows"] => {
                while let Some(line) = lines.next_if(|line| *line != "----") {
                    assert!(line.is_empty(), "text after '> rows': {line:?}");
                }
                fixture.rows()
            }
            ["effective", policy, ref bounds @ ..] => {
                while let Some(line) = lines.next_if(|line| *line != "----") {
                    assert!(line.is_empty(), "text after '> effective': {line:?}");
                }
                let policy = id(&format!("policy:{policy}"));
                render_effective_policy(&fixture, &policy, bounds)
            }
            ["rules", ref names @ ..] => {
                fixture.rules = PolicyRules {
                    users_in_root_only: names.contains(&"users-in-root-only"),
                    hosts_need_api_key_annotation: names.contains(&"hosts-ask-for-api-keys"),
                    dynamic_secrets: names.contains(&"dynamic-secrets"),
                };
                continue;
            }
            ["as", role] => {
                fixture.actor = id(role);
                continue;
            }
            ["issuer", name, max_ttl] => {
                fixture.create_issuer(name, max_ttl.parse().unwrap());
                continue;
            }
            ["member", role, member] => {
                let command = Command::AddMember { role: id(role), member: id(member) };
                fixture.execute(Actor::Role(id("user:admin")), command).unwrap();
                continue;
            }
            ["value", variable, value] => {
                let command = Command::SetSecret {
                    resource: id(variable),
                    value: Sealed(value.as_bytes().to_vec()),
                    fingerprint: fingerprint(value),
                };
                fixture.execute(Actor::Role(id("user:admin")), command).unwrap();
                continue;
            }
            [how, policy] => {
                let mut text = String::new();
                while let Some(line) = lines.next_if(|line| *line != "----") {
                    writeln!(out, "{line}").unwrap();
                    let line = line.strip_prefix("\\-").unwrap_or(line);
                    writeln!(text, "{}", line.replace("\\t", "\t").replace("\\e", "")).unwrap();
                }
                load(&mut fixture, how, policy, &text)
            }
            _ => panic!("unknown step: {step:?}"),
        };
        assert_eq!(lines.next(), Some("----"), "no `----` after step {step:?}");
        writeln!(out, "----").unwrap();
        for line in result {
            writeln!(out, "{line}").unwrap();
        }
        // Skip the expected result, but keep the blank lines before the next step.
        let mut blank = 0;
        while let Some(line) =
            lines.next_if(|line| !line.starts_with("> ") && !line.starts_with("=== "))
        {
            blank = if line.is_empty() { blank + 1 } else { 0 };
        }
        for _ in 0..blank {
            writeln!(out).unwrap();
        }
    }
    out
}

/// The effective policy as YAML, with an optional limit or option.
fn render_effective_policy(fixture: &PolicyFixture, policy: &Id, args: &[&str]) -> Vec<String> {
    let (mut bounds, mut options) = (RenderLimits::default(), RenderOptions::default());
    match args {
        [] => {}
        ["depth", depth] => bounds.depth = depth.parse().unwrap(),
        ["limit", rows] => bounds.rows = rows.parse().unwrap(),
        ["levels", levels] => options.levels = Some(levels.parse().unwrap()),
        ["json-order"] => options.has_json_order = true,
        other => panic!("unknown limit: {other:?}"),
    }
    match render_with(&fixture.state, policy, options, bounds) {
        Ok(nodes) => to_yaml(&nodes).lines().map(str::to_owned).collect(),
        Err(exceeded) => vec![format!("refused: {exceeded}")],
    }
}

fn load(fixture: &mut PolicyFixture, how: &str, policy: &str, text: &str) -> Vec<String> {
    let policy = id(&format!("policy:{policy}"));
    match fixture.load(&policy, parse_mode(how), text) {
        Ok((plan, events)) => {
            let mut lines: Vec<String> = events.iter().map(event_line).collect();
            lines.extend(plan.ignored.iter().map(|ignored| format!("ignored: {ignored}")));
            lines.extend(plan.warnings.iter().map(|warning| format!("warning: {warning}")));
            lines
        }
        Err(error) => {
            let mut line = format!("refused {}", error.code().as_str());
            if let Some(location) = error.location() {
                let parser = if error.parser_location().is_some() { "parser " } else { "" };
                write!(line, " at {parser}{location}").unwrap();
            }
            write!(line, ": {error}").unwrap();
            if !error.advice().is_empty() {
                write!(line, " (hint: {})", error.advice()).unwrap();
            }
            vec![line]
        }
    }
}

#[test]
fn policy_scenario_files_produce_the_expected_results() {
    for path in files() {
        let file = fs::read_to_string(&path).unwrap();
        let replayed = run_scenarios(&file);
        if std::env::var_os("BLESS").is_some() {
            fs::write(&path, replayed).unwrap();
            continue;
        }
        let mut scenario = "";
        for (number, (expected, actual)) in file.lines().zip(replayed.lines()).enumerate() {
            if expected.starts_with("=== ") {
                scenario = expected;
            }
            assert_eq!(expected, actual, "{}:{} {scenario}", path.display(), number + 1);
        }
        assert_eq!(file.lines().count(), replayed.lines().count(), "{}", path.display());
    }
}
