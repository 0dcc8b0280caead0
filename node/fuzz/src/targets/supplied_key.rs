//! Keys that users supply: a file of API keys round-trips and is never quoted, and a webhook's key has one spelling.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_api_core::credentials::webhook_secrets::SigningKey;
use conclave_client::key_file_entries;

use crate::seeds;
use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "supplied_key",
    seeds,
    dictionary: include_str!("../../dictionaries/supplied_key.json"),
    check,
    memory_bytes_max: 64 << 10,
};

const ACCOUNT: &str = "acme";
/// The shortest API key.
const KEY_BYTES_MIN: usize = 45;

fn seeds() -> Vec<Vec<u8>> {
    let file = include_str!("../../seeds/api_keys.txt");
    let windows = format!("\u{feff}{}", file.replace('\n', "\r\n"));
    let mut seeds = seeds::lines(file);
    seeds.push(file.into());
    seeds.push(windows.encode_utf16().flat_map(u16::to_le_bytes).collect());
    seeds.push(format!("whsec_{}", STANDARD.encode([7; 32])).into());
    seeds
}

fn check(input: &[u8]) -> bool {
    check_key_file(input) || str::from_utf8(input).is_ok_and(check_signing_key)
}

fn check_key_file(input: &[u8]) -> bool {
    match key_file_entries(input, ACCOUNT) {
        Ok(entries) => {
            let lines = entries.iter().map(|(role, key)| format!("{ACCOUNT}:{role} {key}"));
            let file = lines.collect::<Vec<_>>().join("\n");
            assert_eq!(key_file_entries(file.as_bytes(), ACCOUNT), Ok(entries));
            true
        }
        Err(message) => {
            let mut words = message.split(|c: char| !c.is_ascii_alphanumeric());
            assert!(words.all(|word| word.len() < KEY_BYTES_MIN), "{message}");
            false
        }
    }
}

fn check_signing_key(text: &str) -> bool {
    if SigningKey::parse(text).is_none() {
        return false;
    }
    let key = STANDARD.decode(&text["whsec_".len()..]).expect("the key is in Base64");
    assert_eq!(format!("whsec_{}", STANDARD.encode(key)), text);
    true
}
