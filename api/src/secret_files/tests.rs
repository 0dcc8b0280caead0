//! Tests the parsers and writers together.

use std::collections::BTreeMap;

use conclave_api_types::file_writer::{Format, Problem, Style};
use conclave_api_types::folders::FileFormat::{self, Dotenv, Json, Yaml};
use proptest::prelude::*;
use proptest::string::string_regex;

use super::read::{format_of, read};

fn values(format: FileFormat, bytes: &[u8]) -> Result<BTreeMap<String, String>, String> {
    let entries = read("f", format, false, bytes)?.into_iter();
    Ok(entries.map(|(key, entry)| (key, entry.value.as_str().to_owned())).collect())
}

/// Each case is a file with the only key `A`, its value, and a part of its warning if it has one.
fn check_values(format: FileFormat, cases: &[(&str, &str, &str)]) {
    for &(text, value, warning) in cases {
        let entries =
            read("f", format, false, text.as_bytes()).unwrap_or_else(|error| panic!("{error}"));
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
    let entries = read("f", Dotenv, false, text.as_bytes()).unwrap();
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
    let entries = read("f", Json, false, br#"{"A ": "b"}"#).unwrap();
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

fn expanded(text: &str) -> Result<(String, Option<String>), String> {
    let entry = read("f", Dotenv, true, text.as_bytes())?.remove("A").unwrap();
    Ok((entry.value.as_str().to_owned(), entry.warning))
}

#[test]
fn references_are_replaced_with_earlier_values_of_the_file() {
    let earlier = "HOST=db\nEMPTY=\nRAW='\\n${HOST}'\nURL=${HOST}:1\ndb.name=shop\n";
    for (source, value, has_warning) in [
        ("pg://${URL}/${db.name}", "pg://db:1/shop", false),
        (r#""${HOST} ${RAW}""#, r"db \n${HOST}", false),
        ("'${HOST}'", "${HOST}", false),
        (r"\${HOST}", "${HOST}", false),
        (r#""\${HOST}\\${HOST}\n""#, "${HOST}\\db\n", true),
        ("${EMPTY:-a}${EMPTY-b}${UNSET-c}${HOST:-d}", "acdb", false),
        ("$HOST/a", "db/a", true),
        ("pa$sword$(id)", "pa$sword$(id)", true),
        ("$2b$12$", "$2b$12$", false),
    ] {
        let (found, warning) = expanded(&format!("{earlier}A={source}")).unwrap();
        assert_eq!((found.as_str(), warning.is_some()), (value, has_warning), "{source}");
    }
}

#[test]
fn reference_that_cannot_be_expanded_is_rejected_with_its_line() {
    for source in [
        "${s3cret}",
        "${A}",
        "${LATER}",
        "${HOME}",
        "${s3cret",
        "${B:?s3cret}",
        "${C:-${B}}",
        "${}",
    ] {
        let error = expanded(&format!("B=1\nA={source}\nLATER=1")).unwrap_err();
        assert!(error.starts_with("f, line 2: ") && !error.contains("s3cret"), "{source}: {error}");
    }
    let doubling: Vec<_> = (0..64).map(|at| format!("K{}=$K{at}$K{at}", at + 1)).collect();
    let error = expanded(&format!("K0=a\n{}", doubling.join("\n"))).unwrap_err();
    assert!(error.starts_with("f, line 21: "), "{error}");
    assert!(read("f", Json, true, br#"{"A": "1"}"#).is_err());
}

#[test]
fn dotenv_is_written_with_the_simplest_quoting_that_works() {
    use Problem::{Escapes, UnsafeInShell, Variable};
    let cases: [(&str, &str, &[Problem]); 14] = [
        ("", "A=\n", &[]),
        ("postgres://a:b@c/d", "A=postgres://a:b@c/d\n", &[]),
        ("ab#cd $e", "A='ab#cd $e'\n", &[]),
        ("{\"a\": \"b\\n\"}\n", "A='{\"a\": \"b\\n\"}\n'\n", &[]),
        ("${a:b}", "A='${a:b}'\n", &[]),
        ("it's", "A=\"it's\"\n", &[]),
        ("it's $(b)", "A=\"it's $(b)\"\n", &[UnsafeInShell]),
        ("a\r\nb", "A=\"a\\r\nb\"\n", &[UnsafeInShell]),
        ("\\\\host\\dir\\", "A=\\\\host\\dir\\\n", &[UnsafeInShell]),
        ("{\"a\": \"it's\"}", "A={\"a\": \"it's\"}\n", &[UnsafeInShell]),
        ("${A}", "A='${A}'\n", &[Variable]),
        ("${A:-b:c}", "A='${A:-b:c}'\n", &[Variable]),
        ("'\"#", "A=\"'\\\"#\"\n", &[Escapes]),
        ("#\\", "A=\"#\\\\\" # \"\n", &[Escapes]),
    ];
    for (value, expected, problems) in cases {
        let written = Format::Dotenv.write(Style::Plain, [("A", value.as_bytes())]);
        assert_eq!(written.text.as_str(), expected);
        assert_eq!(written.problems.into_keys().collect::<Vec<_>>(), problems, "{value:?}");
    }
}

#[test]
fn writers_name_every_key_that_they_omit() {
    let long = vec![b'a'; 64 << 10];
    let values: [(&str, &[u8]); 7] = [
        ("fine", b"a 'b'"),
        ("binary", b"\xff"),
        ("a=b", b"1"),
        ("Logging:Level", b"1"),
        ("lines", b"a\nb"),
        ("long", &long),
        ("nul", b"\0"),
    ];
    for (format, omitted, first_line) in [
        (Format::Dotenv, "binary a=b nul", "fine=\"a 'b'\""),
        (Format::Docker, "binary a=b nul lines long", "fine=a 'b'"),
        (Format::Shell, "binary a=b Logging:Level nul", r"export fine='a '\''b'\'''"),
        (Format::Json, "binary", "{"),
    ] {
        let written = format.write(Style::Plain, values);
        let problems = written.problems.into_iter().filter(|(problem, _)| problem.omits_key());
        let keys: Vec<_> = problems.flat_map(|(_, keys)| keys).collect();
        assert_eq!((keys.join(" "), written.count), (omitted.to_owned(), 7 - keys.len()));
        assert_eq!(written.text.lines().next(), Some(first_line));
    }
}

#[test]
fn empty_value_after_a_generated_one_is_imported_again() {
    let all = BTreeMap::from([("a".to_owned(), "0".repeat(64)), ("dsn".to_owned(), String::new())]);
    assert_eq!(values(Dotenv, written(Format::Dotenv, Style::Plain, &all).as_bytes()), Ok(all));
}

fn written(format: Format, style: Style, all: &BTreeMap<String, String>) -> String {
    let pairs = all.iter().map(|(key, value)| (key.as_str(), value.as_bytes()));
    format.write(style, pairs).text.as_str().to_owned()
}

const KEY: &str = "export|[A-Za-z0-9_ä](:?[a-z_.-]){0,3}";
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
        all.retain(|_, value| !value.contains('\0'));
        all.insert("LAST_KEY".to_owned(), String::new());
        for style in [Style::Plain, Style::Summon] {
            let text = written(Format::Dotenv, style, &all);
            prop_assert_eq!(values(Dotenv, text.as_bytes()), Ok(all.clone()));
        }
    }

    #[test]
    fn import_of_a_json_export_is_identical(all in prop::collection::btree_map(texts(), texts(), 1..20)) {
        let text = written(Format::Json, Style::Plain, &all);
        let by_serde: BTreeMap<String, String> = serde_json::from_str(&text).unwrap();
        prop_assert_eq!(&by_serde, &all);
        prop_assert_eq!(values(Json, text.as_bytes()), Ok(all));
    }
}
