//! Runs the scenario files: requests as text, each with the response that it must get.
//!
//! ```text
//! # a comment
//! === the title of the requests that follow; failures show it
//! & follower              from here on this node is a follower; `& leader` ends it
//! > GET /secrets/demo/variable/x as demo/host/app/web [name: value; name: value]
//! | a line of the body
//! * 20 a line that stands in the body 20 times; {n} counts from 1
//! < 200
//! = the exact body; a body of several lines takes as many
//! ~ part of the body
//! ! part of a header line, as `name: value`
//! ^ what the body must not contain
//! + 3 /json/pointer       how many items the list there has; without a pointer, the body
//! $ /json/pointer TEXT    the text there, decoded from base64, contains TEXT; without a pointer, the body
//! % part of one of the audit records that it wrote, each as
//!   `<priority> msgid operation result user [subject] message`
//! @ NAME /json/pointer    keeps a text of the body, as {{NAME}}; `key WHO` keeps an API key
//! @ NAME key WHO          keeps the API key of that role under another name
//! ```
//! `harness/request_text.rs` has the other credentials, and the placeholders for API keys.
//!
//! `quirks.txt` and `worked.txt` have one title for each number of the interface description's
//! sections 11 and 13. The directory `clauses` has one file for each of the other sections; every
//! title in it begins with the number of its section.

use std::time::Duration;

use base64::Engine;
use conclave_api_core::ports::RaftRole;
use http::Method;
use serde_json::Value;

use crate::harness::request_text::{authorization, expand_placeholders};
use crate::harness::{Reply, TestServer};
use crate::mocks::sts::MockSts;

const SCENARIOS: &[&str] = &[
    "errors",
    "audit",
    "secrets",
    "credentials",
    "policies",
    "effective_policy",
    "branches_and_members",
    "accounts",
    "public_keys",
    "roles",
    "quirks",
    "worked",
    "host_factories",
    "authenticators",
    "v2",
    "issuers",
    "access",
    "policy_edits",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_files_get_the_expected_responses() {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/http/scenarios");
    let mut problems = Vec::new();
    for name in SCENARIOS {
        let text = std::fs::read_to_string(format!("{dir}/{name}.txt")).unwrap();
        run_scenario(name, &text, &mut problems).await;
    }
    assert!(problems.is_empty(), "{} problems:\n{}", problems.len(), problems.join("\n\n"));
}

/// The sections of the interface description that have a file in `clauses`.
const CLAUSE_SECTIONS: &[&str] = &[
    "1", "2.1", "2.2", "2.3", "2.4", "2.5", "2.6", "2.8", "2.9", "2.10", "2.11", "2.12", "2.13",
    "2.14", "2.16", "2.17", "2.18", "3", "4",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clause_scenarios_get_the_expected_responses() {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/http/scenarios/clauses");
    let mut problems = Vec::new();
    for section in CLAUSE_SECTIONS {
        let text = std::fs::read_to_string(format!("{dir}/{section}.txt")).unwrap();
        let titles: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix("=== ")).collect();
        let own = |title: &&str| {
            let rest = title.strip_prefix(section).unwrap_or_default();
            rest.starts_with(' ') || rest.starts_with('.')
        };
        assert!(!titles.is_empty() && titles.iter().all(own), "{section}: {titles:#?}");
        run_scenario(&format!("clauses/{section}"), &text, &mut problems).await;
    }
    let files = std::fs::read_dir(dir).unwrap().count();
    assert_eq!(files, CLAUSE_SECTIONS.len(), "a file is not listed in the test");
    assert!(problems.is_empty(), "{} problems:\n{}", problems.len(), problems.join("\n\n"));
}

struct ScenarioStep {
    line: usize,
    title: String,
    role: RaftRole,
    request: String,
    body: Vec<String>,
    expected: Vec<(char, String)>,
}

fn parse_steps(text: &str) -> Vec<ScenarioStep> {
    let mut steps: Vec<ScenarioStep> = Vec::new();
    let (mut title, mut part) = (String::new(), RaftRole::Leader);
    for (at, line) in text.lines().enumerate() {
        if let Some(named) = line.strip_prefix("=== ") {
            named.clone_into(&mut title);
            continue;
        }
        let Some(mark) = line.chars().next() else { continue };
        let rest = line[1..].strip_prefix(' ').unwrap_or(&line[1..]).to_owned();
        match mark {
            '#' => {}
            '&' => {
                part = match rest.as_str() {
                    "follower" => RaftRole::Follower,
                    "leader" => RaftRole::Leader,
                    other => panic!("line {}: unknown role {other:?}", at + 1),
                };
            }
            '>' => steps.push(ScenarioStep {
                line: at + 1,
                title: title.clone(),
                role: part,
                request: rest,
                body: Vec::new(),
                expected: Vec::new(),
            }),
            '|' => steps.last_mut().unwrap().body.push(rest),
            '*' => {
                let (times, line) = rest.split_once(' ').unwrap();
                let times = 1..=times.parse::<usize>().unwrap();
                let lines = times.map(|n| line.replace("{n}", &n.to_string()));
                steps.last_mut().unwrap().body.extend(lines);
            }
            '<' | '=' | '~' | '!' | '^' | '+' | '$' | '%' | '@' => {
                let expected = &mut steps.last_mut().unwrap().expected;
                match expected.last_mut() {
                    Some(('=', text)) if mark == '=' => *text = format!("{text}\n{rest}"),
                    Some(_) | None => expected.push((mark, rest)),
                }
            }
            other => panic!("line {}: unknown mark {other:?}", at + 1),
        }
    }
    steps
}

async fn run_scenario(name: &str, text: &str, problems: &mut Vec<String>) {
    let sts = MockSts::start().await;
    let server = TestServer::with_settings(|settings| {
        settings.clouds.sts_uri = Some(sts.url.clone());
        // Scenarios do not test how fast this machine is.
        settings.request_time_max = Duration::from_mins(1);
    });
    for step in parse_steps(text) {
        let before = server.spooled().len();
        let reply = send_step(&server, &step).await;
        let left: Vec<String> =
            server.audit_records_after(before).iter().map(format_record).collect();
        let location = format!("{name}.txt:{}: {}\n{}", step.line, step.title, step.request);
        for (mark, expected) in &step.expected {
            if *mark == '@' {
                store_value(&server, expected, &reply);
                continue;
            }
            let expected = expand_placeholders(&server, expected);
            let ok = match mark {
                '<' => reply.status.as_u16().to_string() == expected,
                '=' => reply.text() == expected,
                '~' => reply.text().contains(&expected),
                '^' => !reply.text().contains(&expected),
                '%' => left.iter().any(|record| record.contains(&expected)),
                '+' => {
                    let (count, pointer) = expected.split_once(' ').unwrap_or((&expected, ""));
                    let document = reply.json();
                    let items = document.pointer(pointer).and_then(|there| there.as_array());
                    items.map(|items| items.len().to_string()).as_deref() == Some(count)
                }
                '$' => {
                    let (there, part) = match expected.split_once(' ') {
                        Some((pointer, part)) if pointer.starts_with('/') => {
                            let document = reply.json();
                            let there = document.pointer(pointer).and_then(|there| there.as_str());
                            (there.unwrap_or_default().to_owned(), part)
                        }
                        Some(_) | None => (reply.text(), expected.as_str()),
                    };
                    let decoded = base64::engine::general_purpose::STANDARD.decode(there);
                    decoded.is_ok_and(|text| String::from_utf8_lossy(&text).contains(part))
                }
                _ => reply.headers.iter().any(|(name, value)| {
                    format!("{name}: {}", value.to_str().unwrap()).contains(&expected)
                }),
            };
            if !ok {
                problems.push(format!(
                    "{location}\nwanted {mark} {expected}\ngot {} {:?}\n{}\nrecords {left:#?}",
                    reply.status,
                    reply.headers,
                    reply.text()
                ));
            }
        }
        server.remember_api_keys(&reply);
    }
}

/// An audit record as one line of text.
fn format_record(record: &Value) -> String {
    let text = |name: &str| record[name].as_str().unwrap_or("-");
    let subject = record["subject"].as_object().unwrap().iter();
    let subject: Vec<String> =
        subject.map(|(name, value)| format!("{name}={}", value.as_str().unwrap())).collect();
    format!(
        "<{}> {} {} {} {} [{}] {}",
        record["priority"],
        text("msgid"),
        text("operation"),
        text("result"),
        text("user"),
        subject.join(" "),
        text("message")
    )
}

/// Stores a value for later steps, next to the API keys.
fn store_value(server: &TestServer, what: &str, reply: &Reply) {
    let words: Vec<&str> = what.split(' ').collect();
    let (name, value) = match words[..] {
        [name, "key", who] => (name, server.api_key(who)),
        [name, pointer] | ["key", name, pointer] => {
            let document = reply.json();
            let text = document.pointer(pointer).unwrap_or_else(|| panic!("no {pointer}"));
            (name, text.as_str().unwrap().to_owned())
        }
        _ => panic!("cannot store {what:?}"),
    };
    server.api_keys.lock().unwrap().insert(name.to_owned(), value);
}

async fn send_step(server: &TestServer, step: &ScenarioStep) -> Reply {
    *server.consensus.role.lock().unwrap() = step.role;
    *server.consensus.age.lock().unwrap() = Some(Duration::from_secs(1));
    let (request, extra) = match step.request.split_once(" [") {
        Some((request, extra)) => (request, extra.trim_end_matches(']')),
        None => (step.request.as_str(), ""),
    };
    let mut words = request.splitn(3, ' ');
    let method: Method = words.next().unwrap().parse().unwrap();
    let uri = expand_placeholders(server, words.next().unwrap());
    let authorization = authorization(server, words.next().unwrap_or_default()).await;
    let mut headers: Vec<(String, String)> = extra
        .split("; ")
        .filter_map(|pair| pair.split_once(": "))
        .map(|(name, value)| (name.to_owned(), expand_placeholders(server, value)))
        .collect();
    headers.extend(authorization.map(|value| ("authorization".to_owned(), value)));
    let headers: Vec<(&str, &str)> =
        headers.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let body = expand_placeholders(server, &step.body.join("\n"));
    server.send(&method, &uri, &headers, body).await
}
