//! Reads written files with the `dotenv` libraries of Node.js and Python, and with shells.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use conclave_api::parsers::read_secret_file;
use conclave_api_types::file_writer::{Format, Problem, Style, Written};
use conclave_toolbox::{installed, program};
use proptest::strategy::{Strategy as _, ValueTree as _};
use proptest::string::string_regex;
use proptest::test_runner::TestRunner;

type Values = BTreeMap<String, String>;

const NODE: &str = "const [, library, file] = process.argv;
    console.log(JSON.stringify(require(library).parse(require('fs').readFileSync(file))))";
const PYTHON: &str =
    "import dotenv, json, sys; print(json.dumps(dotenv.dotenv_values(sys.argv[1])))";

/// The first is dense in characters that some parser treats specially. The second has what a variable is made of.
const VALUES: [&str; 3] = [
    r#"[abnrtv \t\n\r\\'"`$#{}=;\x0b\x1c\x{85}\x{a0}\x{2028}\x{feff}ä🔑]{0,6}"#,
    r"(\$\{|[A:}$'-]){0,6}",
    r"[ -~]{0,30}",
];
const KEY: &str = "[A-Za-z0-9_][A-Za-z0-9_.-]{0,8}";
/// Prints the variables of a file that a shell has run.
const SHELL: &str = r#"set -a; . "$1"; exec "$0" -e 'console.log(JSON.stringify(process.env))'"#;

fn output_of(command: &mut Command, file: &Path) -> Values {
    let output = command.arg(file).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

fn generate(runner: &mut TestRunner, key: &str, value: &str) -> Values {
    let pair = (string_regex(key).unwrap(), string_regex(value).unwrap());
    (0..1000).map(|_| pair.new_tree(runner).unwrap().current()).collect()
}

fn write(format: Format, style: Style, values: &Values) -> Written<'_> {
    format.write(style, values.iter().map(|(key, value)| (key.as_str(), value.as_bytes())))
}

fn keys_with<'a>(written: &Written<'a>, problems: &[Problem]) -> Vec<&'a str> {
    problems.iter().filter_map(|problem| written.problems.get(problem)).flatten().copied().collect()
}

/// The keys with a warning stay in the file, because they must not disturb the others.
#[test]
fn node_and_python_read_every_value_without_a_warning_unchanged() {
    use Problem::{Escapes, UnusualName, Variable};
    let (node, library) = (program("node").unwrap(), installed("npm/dotenv/node_modules/dotenv"));
    let (library, python) = (library.unwrap(), installed("python/dotenv/bin/python").unwrap());
    let (directory, mut runner) = (tempfile::tempdir().unwrap(), TestRunner::default());
    let file = directory.path().join(".env");
    for (pattern, style) in
        VALUES.iter().flat_map(|one| [(one, Style::Plain), (one, Style::Summon)])
    {
        let mut values = generate(&mut runner, KEY, pattern);
        values.insert("Logging:Level".to_owned(), "a\nINNER_LINE=b\n".to_owned());
        let written = write(Format::Dotenv, style, &values);
        std::fs::write(&file, &written.text).unwrap();
        let by_node = output_of(Command::new(&node).args(["-e", NODE]).arg(&library), &file);
        let by_python = output_of(Command::new(&python).args(["-c", PYTHON]), &file);
        let by_import = read_secret_file(".env", false, written.text.as_bytes()).unwrap();
        for (reader, found, warned) in [
            ("Node.js", by_node, keys_with(&written, &[Escapes, UnusualName])),
            ("Python", by_python, keys_with(&written, &[Escapes, Variable])),
            ("Conclave", by_import, Vec::new()),
        ] {
            assert!(warned.len() < 400, "{} of 1000 values have a warning", warned.len());
            for (key, value) in values.iter().filter(|(key, _)| !warned.contains(&key.as_str())) {
                assert_eq!(found.get(key), Some(value), "{reader} misreads {key}");
            }
            assert!(found.keys().all(|key| values.contains_key(key)), "{reader} finds other keys");
        }
    }
}

#[test]
fn shells_read_the_shell_format_and_dotenv_without_a_warning_unchanged() {
    let (directory, mut runner) = (tempfile::tempdir().unwrap(), TestRunner::default());
    let (node, file) = (program("node").unwrap(), directory.path().join("env"));
    for (format, style) in [
        (Format::Shell, Style::Plain),
        (Format::Dotenv, Style::Plain),
        (Format::Dotenv, Style::Summon),
    ] {
        let mut values = Values::new();
        values.extend(VALUES.iter().flat_map(|one| generate(&mut runner, "K_[a-z0-9]{6}", one)));
        let all = values.clone();
        for key in keys_with(&write(format, style, &all), &[Problem::UnsafeInShell]) {
            assert_ne!(format, Format::Shell);
            values.remove(key);
        }
        std::fs::write(&file, &write(format, style, &values).text).unwrap();
        for shell in ["bash", "sh"] {
            let mut command = Command::new(program(shell).unwrap());
            command.env_clear().current_dir(&directory).args(["-ec", SHELL]).arg(&node);
            let mut found = output_of(&mut command, &file);
            found.retain(|key, _| key.starts_with("K_"));
            for (key, value) in &values {
                assert_eq!(found.get(key), Some(value), "{shell} misreads {format:?}");
            }
            assert_eq!(found.len(), values.len(), "{shell} finds other keys");
        }
    }
}
