//! Reads exported dotenv files with the `dotenv` libraries of Node.js and Python.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use conclave_api::parsers::{read_secret_file, write_dotenv};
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
const FILES: usize = 2;

fn output_of(command: &mut Command, file: &Path) -> Values {
    let output = command.arg(file).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

#[test]
fn node_and_python_read_exported_values_unchanged() {
    let (node, library) = (program("node").unwrap(), installed("npm/dotenv/node_modules/dotenv"));
    let (library, python) = (library.unwrap(), installed("python/dotenv/bin/python").unwrap());
    let (directory, mut runner) = (tempfile::tempdir().unwrap(), TestRunner::default());
    let file = directory.path().join(".env");
    for pattern in VALUES.repeat(FILES) {
        let pair = (string_regex(KEY).unwrap(), string_regex(pattern).unwrap());
        let generated = (0..1000).map(|_| pair.new_tree(&mut runner).unwrap().current());
        let mut values: Values = generated.collect();
        values.retain(|key, value| write_dotenv(&[(key.clone(), value.clone())].into()).is_some());
        assert!(values.len() > 600, "only {} of 1000 values can be exported", values.len());
        let text = write_dotenv(&values).unwrap();
        std::fs::write(&file, &text).unwrap();
        for (reader, found) in [
            ("Node.js", output_of(Command::new(&node).args(["-e", NODE]).arg(&library), &file)),
            ("Python", output_of(Command::new(&python).args(["-c", PYTHON]), &file)),
            ("Conclave", read_secret_file(".env", text.as_bytes()).unwrap()),
        ] {
            for (key, value) in &values {
                assert_eq!(found.get(key), Some(value), "{reader} misreads {key}");
            }
            assert_eq!(found.len(), values.len(), "{reader} finds additional keys");
        }
    }
}
