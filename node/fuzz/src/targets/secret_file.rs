//! Files of secrets in each format: whatever is imported can be exported, and then imported again unchanged.

use conclave_api::parsers::{read_secret_file, write_dotenv, write_json};

use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "secret_file",
    seeds: || SEEDS.map(Into::into).into(),
    dictionary: include_str!("../../dictionaries/secret_file.json"),
    check,
    // Expansion adds up to 1 MiB, which is then copied and escaped.
    memory_bytes_max: 32 << 20,
};

const SEEDS: [&str; 4] = [
    "# Comment\nexport A = b # c\nLogging:Level='d\ne'\nEMPTY=\nB=\"\\n\\\"$é\"\r\n",
    "{\n  \"A\": \"b\\n\\ud83d\\udd11\",\n  \"db/port\": 1.10,\n  \"C\": true\n}\n",
    "---\nA: b # c\nB: |\n  d\n  é\n'C': \"\\t\"\nD:\nE: !!str 007\n",
    "A=b\nB=\"${A}\\n\\$A\"\nC=$B${D:-e}${A-f}'\nD='${A}'\n",
];

fn check(input: &[u8]) -> bool {
    let mut is_accepted = false;
    for (file, expands) in [(".env", false), (".env", true), (".json", false), (".yml", false)] {
        let Some(values) = read_secret_file(file, expands, input) else { continue };
        let json = write_json(&values).expect("JSON can represent any text");
        assert_eq!(read_secret_file(".json", false, json.as_bytes()).as_ref(), Some(&values));
        if let Some(dotenv) = write_dotenv(&values) {
            assert_eq!(read_secret_file(".env", false, dotenv.as_bytes()), Some(values));
        } else {
            assert_ne!(file, ".env", "a dotenv file can be exported as dotenv");
        }
        is_accepted = true;
    }
    is_accepted
}
