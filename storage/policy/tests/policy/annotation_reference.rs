//! Compares the table of annotations with the manual, the example policies and the source code.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use conclave_domain::model::annotation::{self, Bearing, NAMESPACES};
use conclave_policy::{LoadMode, LoadRequest, PolicyRules, prepare};

use super::fixture::id;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The product's files with one of these extensions, and their contents.
fn files(extensions: &[&str]) -> Vec<(PathBuf, String)> {
    let mut pending = ["api", "node", "storage"].map(|name| root().join(name)).to_vec();
    let mut found = Vec::new();
    while let Some(path) = pending.pop() {
        if ["tests", "tests.rs", "target", "node_modules"].iter().any(|name| path.ends_with(name)) {
            continue;
        }
        if path.is_dir() {
            pending.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|own| extensions.iter().any(|one| own == *one)) {
            let text = fs::read_to_string(&path).unwrap();
            found.push((path, text));
        }
    }
    found
}

fn render() -> String {
    let reserved =
        || NAMESPACES.iter().filter(|one| one.reserved_on_hosts.is_some()).map(|one| one.prefix);
    let mut page = String::from("\n");
    for prefix in reserved() {
        if !reserved().any(|shorter| shorter != prefix && prefix.starts_with(shorter)) {
            writeln!(page, "- `{prefix}`").unwrap();
        }
    }
    for namespace in NAMESPACES.iter().filter(|one| !one.declarations.is_empty()) {
        writeln!(page, "\n## {}\n", namespace.title).unwrap();
        page.push_str(
            "| Annotation | Set on | Value | Affects | Description |\n|---|---|---|---|---|\n",
        );
        for row in namespace.declarations {
            let affects = match row.bearing {
                Bearing::Neutral => "",
                Bearing::Access => "Access",
                Bearing::Login => "Logins",
            };
            let cells =
                [row.place.noun, &row.syntax.to_string(), affects, row.description].join(" | ");
            writeln!(page, "| `{}` | {cells} |", row.name).unwrap();
        }
    }
    page
}

#[test]
fn manual_lists_the_declared_annotations() {
    let path = root().join("node/docs/reference/annotations.md");
    let page = fs::read_to_string(&path).unwrap();
    let (introduction, list) = page.split_once("-->\n").unwrap();
    if std::env::var_os("BLESS").is_some() {
        fs::write(path, format!("{introduction}-->\n{}", render())).unwrap();
    } else {
        assert!(list == render(), "the list is out of date; run this test with BLESS=1");
    }
}

#[test]
fn example_policies_cause_no_warning() {
    let (policy, admin) = (id("policy:root"), id("user:admin"));
    let mut checked = 0;
    for (path, file) in files(&["md", "yml"]) {
        let texts: Vec<&str> = if path.extension().unwrap() == "md" {
            file.split("```").filter_map(|block| block.strip_prefix("yaml\n")).collect()
        } else {
            vec![file.as_str()]
        };
        for text in
            texts.into_iter().filter(|text| text.contains("- !") && text.contains("annotations"))
        {
            let (actor, rules) = ((&admin).into(), PolicyRules::default());
            let request =
                LoadRequest { policy: &policy, mode: LoadMode::Update, text, actor, rules };
            let prepared = prepare(&request, &admin)
                .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
            assert_eq!(prepared.warnings(), [""; 0], "{}", path.display());
            checked += 1;
        }
    }
    assert!(checked >= 25, "only {checked} examples were found");
}

/// Looks at the literals of the form `prefix/name` on each line that mentions annotations.
#[test]
fn source_code_names_only_declared_annotations() {
    let is_name = |text: &&str| {
        text.contains('/')
            && text.split('/').all(|segment| !segment.is_empty())
            && text.chars().all(|one| one.is_ascii_alphanumeric() || "/-_".contains(one))
    };
    let mut checked = 0;
    for (path, file) in files(&["rs", "js"]) {
        let lines = file.lines().take_while(|line| *line != "mod tests {");
        for line in lines.filter(|line| line.to_ascii_lowercase().contains("annotat")) {
            for name in line.split(['"', '\'']).filter(is_name) {
                let mut rows = annotation::declarations("").filter(|row| !row.is_catch_all());
                assert!(rows.any(|row| row.matches(name)), "{}: declare {name}", path.display());
                checked += 1;
            }
        }
    }
    assert!(checked >= 10, "only {checked} names were found");
}
