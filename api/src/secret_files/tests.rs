//! Tests the parsers and writers together.

use std::collections::BTreeMap;

use conclave_api_types::folders::FileFormat::{self, Dotenv, Json, Yaml};
use proptest::prelude::*;
use proptest::string::string_regex;

use super::read::{format_of, read};
use super::write::{ExportFormat, Unwritable, write};

fn values(format: FileFormat, bytes: &[u8]) -> Result<BTreeMap<String, String>, String> {
    let entries = read("f", format, bytes)?.into_iter();
    Ok(entries.map(|(key, entry)| (key, entry.value.as_str().to_owned())).collect())
}

/// Each case is a file with the only key `A`, its value, and a part of its warning if it has one.
fn check_values(format: FileFormat, cases: &[(&str, &str, &str)]) {
    for &(text, value, warning) in cases {
        let entries = read("f", format, text.as_bytes()).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(entries.keys().collect::<Vec<_>>(), ["A"], "{text:?}");
        assert_eq!(entries["A"].value.as_str(), value, "{text:?}");
        let found = entries["A"].warning.as_deref().unwrap_or_default();
        assert!(found.contains(warning), "{text:?}: {found}");
        assert_eq!(found.is_empty(), warning.is_empty(), "{text:?}: {found}");
    }
}

/// Each case is a file, the line of its error, and a part of the message.
fn check_errors(format: FileFormat, cases: &[(&str, usize, &str)]) {
    for &(text, line, cause) in cases {
        let error = values(format, text.as_bytes()).expect_err(text);
        assert!(error.starts_with(&format!("f, line {line}: ")), "{text:?}: {error}");
        assert!(error.contains(cause), "{text:?}: {error}");
        assert!(!error.contains("s3cret") && !error.contains('@'), "{text:?}: {error}");
    }
}

#[test]
fn dotenv_values_are_read_as_written_with_a_warning_where_parsers_differ() {
    check_values(
        Dotenv,
        &[
            ("\u{feff}export A = b==\r\n", "b==", ""),
            ("A=' $b\\n#' # comment", " $b\\n#", ""),
            ("A=1\rA=1", "1", ""),
            ("# comment\n\n  A=\n", "", ""),
            ("A=\"\"", "", ""),
            ("A=\"C:\\dir\"", "C:\\dir", ""),
            ("A=\"b\\n\\\"\\\\n\"", "b\n\"\\n", "escapes"),
            ("A=\"b\r\nB=c\"", "b\nB=c", "spans 2 lines"),
            ("A=b #c", "b", "comment"),
            ("A= #c", "", "comment"),
            ("A=b#c", "b#c", "part of the value"),
            ("A=${B}", "${B}", "not expanded"),
            ("A=`b`", "b", "not expanded"),
            ("A=“b”", "“b”", "typographic"),
            ("A=1 B=2", "1 B=2", "rest of the line"),
            ("A=1;", "1;", "rest of the line"),
            ("A=b\u{a0}c", "b\u{a0}c", "invisible"),
        ],
    );
}

#[test]
fn end_of_wrapped_base64_is_not_a_key() {
    let first = format!("A={}\n", "c3Nz".repeat(19));
    let texts = [
        format!("{first}s3cret=="),
        format!("{first}s3cretA="),
        "A=-----BEGIN KEY-----\ns3cret==".to_owned(),
    ];
    for text in &texts {
        check_errors(Dotenv, &[(text, 2, "multiline")]);
    }
    for empty in ["DSN=", "dsn=\"\""] {
        assert_eq!(values(Dotenv, format!("{first}{empty}").as_bytes()).unwrap().len(), 2);
    }
}

#[test]
fn dotenv_keys_keep_their_spelling_and_line() {
    let text = "Logging:Level=1\nkey='a\nb'\n\nexport=3\nexport a.b-c=4\nSchlüssel=5";
    let entries = read("f", Dotenv, text.as_bytes()).unwrap();
    let lines: Vec<_> = entries.iter().map(|(key, entry)| (key.as_str(), entry.line)).collect();
    let expected =
        [("Logging:Level", 1), ("Schlüssel", 7), ("a.b-c", 6), ("export", 5), ("key", 2)];
    assert_eq!(lines, expected);
}

#[test]
fn invalid_dotenv_is_rejected_with_its_line() {
    check_errors(
        Dotenv,
        &[
            ("", 1, "no keys"),
            ("A=1\ns3cret", 2, "expected KEY=value"),
            ("A:=s3cret", 1, "expected KEY=value"),
            ("A=\"b\nB=\"s3cret\"", 1, "closing quote"),
            ("A=1\nB='s3cret", 2, "closing quote"),
            ("A=\"1\n\"\nA=2", 3, "already set on line 1"),
            ("A=1\nB=\0", 2, "not valid UTF-8"),
            ("A: s3cret", 1, "looks like YAML"),
            ("# comment\n{\"A\": \"b=s3cret\"}", 2, "looks like JSON"),
        ],
    );
}

#[test]
fn json_scalars_keep_their_text() {
    check_values(
        Json,
        &[
            (r#"{"A": 123456789012345678901234}"#, "123456789012345678901234", ""),
            (r#"{"A": 1.10}"#, "1.10", ""),
            (r#"{"A": 1e400}"#, "1e400", ""),
            (r#"{"A": false}"#, "false", ""),
            (r#"{"A": ""}"#, "", ""),
            (r#" {"\u0041": "\ud83d\udd11\r\n"} "#, "🔑\r\n", ""),
        ],
    );
    let entries = read("f", Json, br#"{"A ": "b"}"#).unwrap();
    assert!(entries["A "].warning.as_ref().is_some_and(|text| text.contains("space")));
}

#[test]
fn invalid_json_is_rejected_with_its_line() {
    check_errors(
        Json,
        &[
            ("{}", 1, "no keys"),
            ("\n\"s3cret\"", 2, "expected a JSON object"),
            ("{\n\"A\": 1,\n\"B\": null}", 3, "null"),
            ("{\n\"A\": {\"B\": \"s3cret\"}}", 2, "nested"),
            ("{\"A\": [\"s3cret\"]}", 1, "nested"),
            ("{\"A\": 1,\n\"A\": 1}", 2, "already set on line 1"),
            ("{\"A\": \"\\ud800\"}", 1, "Unicode"),
            ("{\"A\": 1,\n\"B\": s3cret}", 2, "invalid"),
            ("{\"A\": 1}\n{\"B\": 2}", 2, "invalid"),
            ("A=s3cret", 1, "looks like dotenv"),
            ("---\nA: s3cret", 1, "looks like YAML"),
        ],
    );
}

#[test]
fn yaml_scalars_keep_their_text_with_a_warning_where_it_is_ambiguous() {
    check_values(
        Yaml,
        &[
            ("A: 007", "007", ""),
            ("---\nA: 1.10\n...\n", "1.10", ""),
            ("A: no", "no", ""),
            ("A: ä#b", "ä#b", ""),
            ("A: 'null' # comment", "null", ""),
            ("A: !!str null", "null", ""),
            ("\"A\": ''", "", ""),
            ("A: |\r\n  b\r\n  # c\r\n", "b\n# c\n", ""),
            ("A:\n", "", "no value"),
            ("A: #b", "", "comment"),
            ("A: äöü #c", "äöü", "comment"),
            ("A: b\n  c", "b c", "joined"),
            ("A: \"C:\\new\"", "C:\new", "escapes"),
            ("A: “b”", "“b”", "typographic"),
        ],
    );
}

#[test]
fn invalid_yaml_is_rejected_with_its_line() {
    check_errors(
        Yaml,
        &[
            ("# comment", 1, "no keys"),
            ("A: 1\nB: ~", 2, "null"),
            ("A: 1\nB:\n  C: s3cret", 2, "nested"),
            ("A: [s3cret]", 1, "nested"),
            ("- s3cret", 1, "expected KEY: value"),
            ("A: !s3cret", 1, "tags"),
            ("A: &s3cret", 1, "anchors"),
            ("A: *s3cret", 1, "invalid"),
            ("A: @s3cret", 1, "invalid"),
            ("A: 1\nA: 1", 2, "already set on line 1"),
            ("A: 1\n---\nB: 2", 2, "several YAML documents"),
            ("A: 1\n\0B: 2", 2, "not valid UTF-8"),
            ("A=s3cret\nB=2", 1, "looks like dotenv"),
            ("A=s3cret: b", 1, "looks like dotenv"),
            ("{\"A\": \"s3cret\"}", 1, "looks like JSON"),
            ("--- {A: s3cret,b}", 1, "expected KEY: value"),
            (format!("[{}]", "a,".repeat(100_000)).as_str(), 1, "at most 100000"),
        ],
    );
}

#[test]
fn every_format_is_read_in_utf8_and_utf16_but_not_in_other_encodings() {
    for (file, text) in [(".env.prod", "A=ä"), ("a.JSON", "{\"A\":\"ä\"}"), ("a.yaml", "A: ä")] {
        let marked = format!("\u{feff}{text}\r\n");
        let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [marked.as_bytes(), &little[..], &big[..], &little[2..]] {
            assert_eq!(values(format_of(file), bytes).unwrap()["A"], "ä", "{file}");
        }
        let latin1: Vec<u8> = text.chars().map(|c| u8::try_from(c).unwrap()).collect();
        assert!(values(format_of(file), &latin1).unwrap_err().contains("not valid UTF-8"));
    }
}

#[test]
fn file_can_have_1000_keys() {
    for (format, [before, between, after], separator) in [
        (Dotenv, ["", "\n", ""], "="),
        (Json, ["{", ",\n", "}"], ":"),
        (Yaml, ["", "\n", ""], ": "),
    ] {
        let quote = if format == Json { "\"" } else { "" };
        let file = |count| {
            let lines = (0..count).map(|at| format!("{quote}K{at}{quote}{separator}1"));
            [before, &lines.collect::<Vec<_>>().join(between), after].concat()
        };
        assert_eq!(values(format, file(1000).as_bytes()).unwrap().len(), 1000);
        check_errors(format, &[(file(1002).as_str(), 1001, "more than 1000 keys")]);
    }
}

#[test]
fn dotenv_is_written_with_the_simplest_quoting_that_works() {
    for (value, expected, suits_shell) in [
        ("", "A=\n", true),
        ("postgres://a:b@c/d", "A=postgres://a:b@c/d\n", true),
        ("ab#cd $e", "A='ab#cd $e'\n", true),
        ("{\"a\": \"b\\n\"}\n", "A='{\"a\": \"b\\n\"}\n'\n", true),
        ("${a:b}", "A='${a:b}'\n", true),
        ("it's", "A=\"it's\"\n", true),
        ("it's $(b)", "A=\"it's $(b)\"\n", false),
        ("a\r\nb", "A=\"a\\r\nb\"\n", false),
        ("\\\\host\\dir\\", "A=\\\\host\\dir\\\n", false),
        ("{\"a\": \"it's\"}", "A={\"a\": \"it's\"}\n", false),
    ] {
        let written = write(ExportFormat::Dotenv, [("A", value.as_bytes())]).unwrap();
        assert_eq!(written.text.as_str(), expected);
        assert_eq!(written.unsafe_in_shell.is_empty(), suits_shell, "{value:?}");
    }
}

#[test]
fn writers_name_every_key_that_they_cannot_represent() {
    let values: [(&str, &[u8]); 8] = [
        ("fine", b"1"),
        ("binary", b"\xff"),
        ("db/password", b"1"),
        ("Logging:Level", b"1"),
        ("variable", b"${A}"),
        ("default", b"${A:-b:c}"),
        ("quotes", b"'\"#"),
        ("nul", b"\0"),
    ];
    let expected = Unwritable {
        not_text: vec!["binary"],
        invalid_name: vec!["db/password", "Logging:Level"],
        no_quoting: vec!["variable", "default", "quotes", "nul"],
    };
    assert_eq!(write(ExportFormat::Dotenv, values).err(), Some(expected));
    let expected = Unwritable { not_text: vec!["binary"], ..Unwritable::default() };
    assert_eq!(write(ExportFormat::Json, values).err(), Some(expected));
}

const KEY: &str = "export|[A-Za-z0-9_][a-z_.-]{0,3}";
const VALUE: &str =
    r#"([anrt \t\n\r\\'"`$#{}:=;-]|\$\{|[\x00\x1f\x{85}\x{a0}\x{2028}\x{feff}ä🔑]){0,7}"#;

fn texts() -> impl Strategy<Value = String> {
    string_regex(VALUE).unwrap()
}

proptest! {
    #[test]
    fn import_of_a_dotenv_export_is_identical(
        all in prop::collection::btree_map(string_regex(KEY).unwrap(), texts(), 1..20),
    ) {
        let mut all = all;
        all.retain(|key, value| write(ExportFormat::Dotenv, [(key.as_str(), value.as_bytes())]).is_ok());
        all.insert("LAST_KEY".to_owned(), String::new());
        let pairs = all.iter().map(|(key, value)| (key.as_str(), value.as_bytes()));
        let text = write(ExportFormat::Dotenv, pairs).unwrap().text;
        prop_assert_eq!(values(Dotenv, text.as_bytes()), Ok(all));
    }

    #[test]
    fn import_of_a_json_export_is_identical(all in prop::collection::btree_map(texts(), texts(), 1..20)) {
        let pairs = all.iter().map(|(key, value)| (key.as_str(), value.as_bytes()));
        let text = write(ExportFormat::Json, pairs).unwrap().text;
        let by_serde: BTreeMap<String, String> = serde_json::from_str(&text).unwrap();
        prop_assert_eq!(&by_serde, &all);
        prop_assert_eq!(values(Json, text.as_bytes()), Ok(all));
    }
}
