//! Generates the sample configuration and the reference from the declarations of the settings. `BLESS=1` updates them.

use std::fs;
use std::path::Path;

use conclave_server::config::{Presence, Scope, Section, Setting, sections};

const MARKER: &str = "<!-- Generated from the declarations of the settings. To update: BLESS=1 cargo test --test configuration -->\n";
const WIDTH: usize = 100;

/// Fills lines that start with `prefix`. A code span is not divided.
fn wrap(text: &str, prefix: &str) -> String {
    let mut lines = Vec::new();
    for paragraph in text.split("\n\n") {
        let mut words: Vec<String> = Vec::new();
        for word in paragraph.split_whitespace() {
            match words.last_mut() {
                Some(open) if open.matches('`').count() % 2 == 1 => {
                    *open = format!("{open} {word}");
                }
                _ => words.push(word.to_owned()),
            }
        }
        let mut line = prefix.to_owned();
        for word in words {
            if line.len() + word.len() > WIDTH {
                lines.push(std::mem::replace(&mut line, prefix.to_owned()));
            }
            line = format!("{line}{word} ");
        }
        lines.extend([line, prefix.to_owned()]);
    }
    lines.pop();
    lines.iter().map(|line| line.trim_end().to_owned() + "\n").collect::<Vec<_>>().concat()
}

fn header(section: &Section) -> String {
    let name = section.name;
    if section.presence == Presence::Repeated { format!("[[{name}]]") } else { format!("[{name}]") }
}

fn description(setting: &Setting) -> String {
    let variable = setting.variable.map(|name| format!(" `{name}` overrides the file."));
    format!("{}{}", setting.description.trim_end(), variable.unwrap_or_default())
}

fn value(setting: &Setting) -> String {
    setting.show(if setting.default.is_null() { &setting.example } else { &setting.default })
}

fn sample_of(section: &Section) -> String {
    let is_optional = section.presence != Presence::Always;
    let comment = if is_optional { "#   " } else { "" };
    let mut parts =
        vec![format!("{comment}{}\n{}", header(section), wrap(section.description, "# "))];
    for setting in &section.settings {
        let (name, mut value) = (&setting.key[section.name.len() + 1..], value(setting));
        let comment = match setting {
            _ if setting.is_in_sample => "",
            _ if is_optional || setting.default.is_null() => "#   ",
            _ => "# ",
        };
        if value.len() > WIDTH {
            value = value.replace('[', "[\n    ").replace(", ", ",\n    ").replace(']', ",\n]");
        }
        let scope = if setting.is_replicated() { " (Cluster setting.)" } else { "" };
        parts.push(format!(
            "{}{comment}{name} = {value}\n",
            wrap(&(description(setting) + scope), "# ")
        ));
    }
    parts.join("\n")
}

fn reference_of(section: &Section) -> String {
    let mut parts = vec![format!("## `{}`\n\n{}", header(section), wrap(section.description, ""))];
    for setting in &section.settings {
        let label = if setting.default.is_null() { "Example" } else { "Default" };
        let change = match setting.scope {
            _ if setting.is_socket_only => "Cluster setting, which only the admin socket can store",
            Scope::Cluster => "Cluster setting",
            Scope::Leader => "Cluster setting, applied by the leader",
            Scope::Fallback => "Cluster setting, overridden by a member's file",
            Scope::Store => "Cluster setting, applied by the members that have a backup store",
            _ if setting.is_reloadable => "Node setting, applied by a reload",
            Scope::Machine | Scope::Node => "Node setting, applied by a restart",
        };
        let (key, text) = (setting.key, wrap(&description(setting), ""));
        parts.push(format!("### `{key}`\n\n{text}\n- {label}: `{}`\n- {change}\n", value(setting)));
    }
    parts.join("\n")
}

/// Compares what follows the introduction of a file.
fn check_generated(file: &str, end_of_introduction: &str, render: fn(&Section) -> String) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
    let page = fs::read_to_string(&path).expect(file);
    let introduction = page.split_once(end_of_introduction).expect("an introduction").0;
    let expected =
        format!("{introduction}{end_of_introduction}\n{}", sections().map(render).join("\n"));
    if std::env::var_os("BLESS").is_some() {
        fs::write(path, expected).expect(file);
    } else {
        assert_eq!(page, expected, "run BLESS=1 cargo test --test configuration");
    }
}

#[test]
fn reference_page_is_up_to_date() {
    check_generated("docs/reference/configuration.md", MARKER, reference_of);
}

#[test]
fn sample_is_up_to_date() {
    check_generated("deploy/conclave.toml", "without a restart.\n", sample_of);
}
