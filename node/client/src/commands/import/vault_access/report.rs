//! What the operator must review and do after the policy file is written.

use std::collections::BTreeSet;

use conclave_common::text::Text;
use serde::Serialize;

/// The differences that apply to every import, and that `--strict` therefore accepts.
pub(super) const GENERAL: [&str; 6] = [
    "Conclave's own API shows a role the names of the variables on which it has any privilege, \
     even where Vault did not allow listing.",
    "A role that can read a secret can also use its subkeys endpoint.",
    "A folder permit also covers secrets that exist only in Conclave.",
    "Token lifetimes, limits of individual secret IDs, and the default policy's rules for Vault's \
     own endpoints are not imported.",
    "Login MFA and Sentinel policies are neither read nor enforced.",
    "Database users and certificates need their own permits; only KV access is imported.",
];

#[derive(Serialize, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Difference {
    pub(super) subject: String,
    pub(super) message: String,
}

#[derive(Default)]
pub(super) struct Report {
    pub(super) inexact: BTreeSet<Difference>,
    /// Shell commands to run after the file is loaded.
    pub(super) commands: Vec<String>,
}

impl Report {
    pub(super) fn add(&mut self, subject: &str, message: impl Into<String>) {
        self.inexact.insert(Difference { subject: subject.to_owned(), message: message.into() });
    }

    pub(super) fn to_text(&self, disabled_hosts: &[String]) -> Text {
        let inexact = self.inexact.iter().map(|one| format!("{}: {}", one.subject, one.message));
        section("Differences in every import:", &GENERAL.map(str::to_owned))
            .then(section("Not translated exactly:", &inexact.collect::<Vec<_>>()))
            .then(section("Hosts of former AppRoles, which the file disables:", disabled_hosts))
            .then(section("After you load the file, run:", &self.commands))
    }
}

fn section(heading: &str, lines: &[String]) -> Text {
    if lines.is_empty() {
        return Text::default();
    }
    Text::line(heading).then(Text::lines(lines.iter().map(|line| format!("  {line}")))).then("")
}
