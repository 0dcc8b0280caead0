//! Entries of a directory: their IDs round-trip, their names have one normal form, and nothing undoes a disabled flag.

use conclave_domain::types::time::Timestamp;
use conclave_outbound::ldap::account::{AccountState, ShadowExpire};
use conclave_outbound::ldap::dn;
use conclave_outbound::ldap::entry::{DirectoryEntry, ID_ATTRIBUTES};
use conclave_outbound::ldap::lookup::parse_id;

use crate::seeds;
use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "ldap_entry",
    seeds: || seeds::lines(include_str!("../../seeds/ldap_entries.txt")),
    dictionary: include_str!("../../dictionaries/ldap_entry.json"),
    check,
    memory_bytes_max: 64 << 10,
};

const NOW: Timestamp = Timestamp(1_800_000_000_000);

/// The input is a DN, followed by `|attribute:value` for each value.
fn check(input: &[u8]) -> bool {
    let mut entry = entry(input);
    for attribute in ID_ATTRIBUTES {
        let Some(id) = entry.id(attribute) else { continue };
        assert_eq!(parse_id(&id), entry.bytes(attribute).map(|bytes| (attribute, bytes.to_vec())));
    }
    if let Some(group) = entry.primary_group_sid() {
        assert_eq!(Some(group.len()), entry.bytes("objectSid").map(<[u8]>::len));
    }
    if AccountState::of(&entry, NOW, ShadowExpire::Enforce) == AccountState::Active {
        assert_eq!(AccountState::of(&entry, NOW, ShadowExpire::Ignore), AccountState::Active);
    }
    entry.attributes.entry("nsaccountlock".to_owned()).or_default().push("TRUE".to_owned());
    assert_eq!(AccountState::of(&entry, NOW, ShadowExpire::Ignore), AccountState::Disabled);
    let Some(normal) = dn::normalize(&entry.dn) else { return false };
    assert_eq!(dn::normalize(&normal).as_ref(), Some(&normal));
    true
}

fn entry(input: &[u8]) -> DirectoryEntry {
    let mut fields = input.split(|byte| *byte == b'|');
    let dn = String::from_utf8_lossy(fields.next().unwrap_or_default()).into_owned();
    let mut entry = DirectoryEntry { dn, ..DirectoryEntry::default() };
    for field in fields {
        let Some(colon) = field.iter().position(|byte| *byte == b':') else { continue };
        let name = String::from_utf8_lossy(&field[..colon]).to_lowercase();
        match String::from_utf8(field[colon + 1..].to_vec()) {
            Ok(text) => entry.attributes.entry(name).or_default().push(text),
            Err(error) => entry.binary.entry(name).or_default().push(error.into_bytes()),
        }
    }
    entry
}
