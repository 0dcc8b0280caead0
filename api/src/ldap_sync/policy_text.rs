//! Writes the statements of a generated policy.

use std::fmt::Write as _;

use conclave_domain::types::id::ResourceKind;

use crate::ldap_sync::policy_record::PolicyRecord;
use crate::ldap_sync::synced::MemberId;

/// Policy text.
#[derive(Default)]
pub(super) struct PolicyText(pub(super) String);

impl PolicyText {
    fn line(&mut self, text: std::fmt::Arguments<'_>) {
        // Writing to a string does not fail.
        let _written = self.0.write_fmt(text);
        self.0.push('\n');
    }

    pub(super) fn record(&mut self, kind: ResourceKind, name: &str, stated: &PolicyRecord) {
        self.line(format_args!("- !{kind}\n  id: {}", quote(name)));
        if let Some((field, number)) = stated.number {
            self.line(format_args!("  {field}: {number}"));
        }
        if !stated.restricted_to.is_empty() {
            let nets: Vec<String> = stated.restricted_to.iter().map(|net| quote(net)).collect();
            self.line(format_args!("  restricted_to: [{}]", nets.join(", ")));
        }
        if let Some(keys) = stated.ssh_keys.as_ref().filter(|keys| !keys.is_empty()) {
            self.line(format_args!("  public_keys:"));
            for key in keys.values() {
                self.line(format_args!("  - {}", quote(key)));
            }
        }
        self.line(format_args!("  annotations:"));
        for (name, value) in &stated.annotations {
            self.line(format_args!("    {}: {}", quote(name), quote(value)));
        }
    }

    pub(super) fn grant<'a>(&mut self, group: &str, members: impl Iterator<Item = &'a MemberId>) {
        let mut members = members.peekable();
        if members.peek().is_some() {
            self.line(format_args!("- !grant\n  role: !group {}\n  members:", quote(group)));
            for (kind, name) in members {
                self.line(format_args!("  - !{kind} {}", quote(name)));
            }
        }
    }

    pub(super) fn revoke(&mut self, group: &str, (kind, name): &MemberId) {
        let (group, name) = (quote(group), quote(name));
        self.line(format_args!("- !revoke\n  role: !group {group}\n  member: !{kind} {name}"));
    }

    pub(super) fn delete_key(&mut self, user: &str, key: &str) {
        let id = quote(&format!("user/{user}/{key}"));
        self.line(format_args!("- !delete\n  record: !resource {{kind: public_key, id: {id}}}"));
    }

    pub(super) fn delete(&mut self, kind: ResourceKind, name: &str) {
        self.line(format_args!("- !delete\n  record: !{kind} {}", quote(name)));
    }
}

/// Quotes a text for YAML.
fn quote(text: &str) -> String {
    let mut quoted = String::with_capacity(text.len() + 2);
    quoted.push('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            c if c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}') => {
                quoted.extend([format!("\\u{:04X}", u32::from(c))]);
            }
            c => quoted.push(c),
        }
    }
    quoted.push('"');
    quoted
}
