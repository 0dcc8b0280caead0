//! Finds the settings on which the members' files disagree with each other, or with the stored value.

use std::collections::{BTreeMap, BTreeSet};

use conclave_domain::model::cluster::SettingValues;
use serde_json::Value;

use super::checked::settings;
use super::declaration::Setting;
use super::replicated::MemberFile;

/// A setting with the printable values of the members that disagree, by their names.
pub(crate) type Drift = (&'static Setting, BTreeMap<String, String>);

/// `hosts` are those of the members, which their certificate contains whether or not a file lists them.
pub(crate) fn drift(
    stored: &SettingValues,
    members: &[MemberFile],
    hosts: &BTreeSet<String>,
) -> Vec<Drift> {
    let drift_of = |setting: &'static Setting| {
        let canonical = |value: &Value| {
            let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice).iter();
            let is_implied = |item: &Value| {
                setting.key == "tls.names" && item.as_str().is_some_and(|name| hosts.contains(name))
            };
            let items = items.filter(|item| !item.is_null() && !is_implied(item));
            items
                .map(|item| {
                    item.as_f64().map_or_else(|| item.to_string(), |number| number.to_string())
                })
                .collect::<BTreeSet<_>>()
        };
        let stored = stored.get(setting.key).and_then(|text| serde_json::from_str(text).ok());
        let mut values_by_group: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for member in members {
            values_by_group
                .entry(member.group(setting))
                .or_default()
                .insert(canonical(&member.value(setting)));
        }
        let differs = |member: &&MemberFile| match (member.group(setting), &stored) {
            (None, _) => false,
            (_, Some(stored)) => {
                member.given(setting).is_some_and(|own| canonical(&own) != canonical(stored))
            }
            (group, None) => values_by_group.get(&group).is_some_and(|values| values.len() > 1),
        };
        let shown =
            |member: &MemberFile| (member.name.clone(), setting.show(&member.value(setting)));
        (setting, members.iter().filter(differs).map(shown).collect::<BTreeMap<_, _>>())
    };
    settings()
        .filter(|setting| setting.is_replicated())
        .map(drift_of)
        .filter(|(_, values)| !values.is_empty())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(pairs: &[(&str, &str)]) -> SettingValues {
        pairs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    /// The first two members are voters.
    fn differing(stored: &[(&str, &str)], files: [&[(&str, &str)]; 3]) -> Vec<String> {
        let members = ["n1", "n2", "f1"].into_iter().zip(files).map(|(name, file)| MemberFile {
            name: name.to_owned(),
            is_voter: name != "f1",
            values: values(file),
        });
        let found =
            drift(&values(stored), &members.collect::<Vec<_>>(), &["n1.test".to_owned()].into());
        found
            .iter()
            .flat_map(|(setting, members)| {
                members.keys().map(|name| format!("{} {name}", setting.key))
            })
            .collect()
    }

    #[test]
    fn equivalent_values_do_not_differ() {
        let own = [("history.retention_days", "90"), ("tls.names", r#"["n1.test","b","a"]"#)];
        assert_eq!(differing(&[], [&own, &[("tls.names", r#"["a","b"]"#)], &[]]), [""; 0]);
    }

    #[test]
    fn only_members_that_apply_a_setting_are_compared() {
        let store = |path, keep| [("backup.to", path), ("backup.keep", keep)];
        let (a, b, c) = (store("\"a\"", "1"), store("\"b\"", "2"), store("\"a\"", "3"));
        assert_eq!(differing(&[], [&a, &b, &c]), ["backup.keep f1", "backup.keep n1"]);
        assert_eq!(differing(&[], [&[], &[], &[("audit.retention_days", "1")]]), [""; 0]);
    }

    #[test]
    fn stored_value_differs_only_from_files_that_set_another() {
        let (same, other) = ([("vault.token_ttl", "60")], [("vault.token_ttl", "61")]);
        assert_eq!(differing(&same, [&same, &[], &other]), ["vault.token_ttl f1"]);
    }
}
