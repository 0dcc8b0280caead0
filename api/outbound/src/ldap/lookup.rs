//! Finds many entries by the values of one attribute, wherever they are in a directory.

use std::collections::HashMap;

use conclave_domain::types::digest::unhex_vec;
use ldap3::{Scope, SearchResult};

use crate::client::OutboundClient;
use crate::ldap::account::STATE_ATTRIBUTES;
use crate::ldap::connection::{DirectoryError, LdapConnection, with_deadline};
use crate::ldap::dn;
use crate::ldap::entry::DirectoryEntry;

/// Values in one filter.
const BATCH_SIZE: usize = 100;

/// The attribute and the value of an ID from [`DirectoryEntry::id`].
pub fn parse_id(id: &str) -> Option<(&str, Vec<u8>)> {
    let (attribute, value) = id.split_once('=')?;
    // IDs are stored in annotations, whose text must not become part of a filter.
    let is_name = attribute.starts_with(|c: char| c.is_ascii_alphanumeric())
        && attribute.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | ';'));
    let bytes = match value.strip_prefix('#') {
        Some(digits) => unhex_vec(digits)?,
        None => value.as_bytes().to_vec(),
    };
    is_name.then_some((attribute, bytes))
}

impl LdapConnection {
    /// The highest entry at or above `base` that the search user can read.
    pub async fn highest_base(
        &mut self,
        outbound: &OutboundClient,
        base: &str,
    ) -> Result<String, DirectoryError> {
        for ancestor in ancestors(base) {
            let searching = self.ldap.search(ancestor, Scope::Base, "(objectClass=*)", vec!["1.1"]);
            let SearchResult(found, result) = with_deadline(outbound, searching).await??;
            match result.rc {
                0 if !found.is_empty() => return Ok(ancestor.to_owned()),
                // After a temporary failure, a lower base would make moved entries appear deleted.
                code @ (3 | 11 | 51 | 52) => {
                    return Err(DirectoryError::new(format!(
                        "the directory returned {code} for the entry {ancestor:?}"
                    )));
                }
                _ => {}
            }
        }
        Ok(base.to_owned())
    }

    /// For each value, the entries below `base` that have it, with the state of their accounts.
    pub async fn find_by_values(
        &mut self,
        outbound: &OutboundClient,
        base: &str,
        attribute: &str,
        values: &[Vec<u8>],
        page: i32,
    ) -> Result<Vec<Vec<DirectoryEntry>>, DirectoryError> {
        let mut attributes = Vec::from(STATE_ATTRIBUTES.map(str::to_owned));
        attributes.push(attribute.to_owned());
        let mut found = HashMap::<Vec<u8>, Vec<DirectoryEntry>>::new();
        for batch in values.chunks(BATCH_SIZE) {
            let filter = any_of(attribute, batch);
            for entry in self.search_all(outbound, base, &filter, &attributes, page).await? {
                let entry = DirectoryEntry::from(entry);
                for value in folded_values(&entry, attribute) {
                    found.entry(value).or_default().push(entry.clone());
                }
            }
        }
        Ok(values
            .iter()
            .map(|value| found.get(&fold(value)).cloned().unwrap_or_default())
            .collect())
    }
}

/// The DNs above a DN, the highest first.
fn ancestors(base: &str) -> Vec<&str> {
    let suffixes = base.rmatch_indices(',').map(|(at, _)| base[at + 1..].trim_start());
    suffixes.filter(|suffix| dn::normalize(suffix).is_some()).collect()
}

fn any_of(attribute: &str, values: &[Vec<u8>]) -> String {
    let mut filter = String::from("(|");
    for value in values {
        filter.extend(["(", attribute, "="]);
        for &byte in value {
            if byte.is_ascii_alphanumeric() || byte == b'-' {
                filter.push(char::from(byte));
            } else {
                filter.extend([format!("\\{byte:02x}")]);
            }
        }
        filter.push(')');
    }
    filter + ")"
}

fn folded_values(entry: &DirectoryEntry, attribute: &str) -> Vec<Vec<u8>> {
    let binary = entry.binary.get(&attribute.to_lowercase()).into_iter().flatten();
    let texts = entry.values(attribute).iter().map(String::as_bytes);
    texts.chain(binary.map(Vec::as_slice)).map(fold).collect()
}

/// Servers usually ignore the case of a text.
fn fold(value: &[u8]) -> Vec<u8> {
    match std::str::from_utf8(value) {
        Ok(text) => text.to_lowercase().into_bytes(),
        Err(_) => value.to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_ids_become_only_values_of_a_filter() {
        let values = ["id=#00ff41", "id=a)(b=*"].map(|id| parse_id(id).unwrap().1);
        assert_eq!(any_of("id", &values), r"(|(id=\00\ffA)(id=a\29\28b\3d\2a))");
        for invalid in ["none", "=a", "a)(b=c", "id=#f"] {
            assert_eq!(parse_id(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn ancestors_begin_at_the_top() {
        assert_eq!(ancestors("ou=a, dc=b,dc=c"), ["dc=c", "dc=b,dc=c"]);
    }
}
