//! Files of secrets in each format: whatever is imported can be exported, and then imported again unchanged.

use conclave_api::parsers::{read_secret_file, write_dotenv, write_json};

use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "secret_file",
    seeds: || SEEDS.map(Into::into).into(),
    dictionary: include_str!("../../dictionaries/secret_file.json"),
    check,
    memory_bytes_max: 1 << 20,
};

const SEEDS: [&str; 3] = [
    "# Comment\nexport A = b # c\nLogging:Level='d\ne'\nEMPTY=\nB=\"\\n\\\"$é\"\r\n",
    "{\n  \"A\": \"b\\n\\ud83d\\udd11\",\n  \"db/port\": 1.10,\n  \"C\": true\n}\n",
    "---\nA: b # c\nB: |\n  d\n  é\n'C': \"\\t\"\nD:\nE: !!str 007\n",
];

fn check(input: &[u8]) -> bool {
    let mut is_accepted = false;
    for values in [".env", ".json", ".yml"].iter().filter_map(|file| read_secret_file(file, input))
    {
        let json = write_json(&values).expect("JSON can represent any text");
        assert_eq!(read_secret_file(".json", json.as_bytes()).as_ref(), Some(&values));
        if let Some(dotenv) = write_dotenv(&values) {
            assert_eq!(read_secret_file(".env", dotenv.as_bytes()), Some(values));
        }
        is_accepted = true;
    }
    is_accepted
}
