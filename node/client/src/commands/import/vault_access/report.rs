//! What the operator must review and do after the policy file is written.

use std::collections::{BTreeMap, BTreeSet};

use conclave_common::text::Text;
use serde::Serialize;
use serde_json::Value;

/// The differences that apply to every import, and that `--strict` therefore accepts.
pub(super) const GENERAL: [&str; 9] = [
    "Conclave's own API shows a role the names of the variables on which it has any privilege, \
     even where Vault did not allow listing.",
    "A role that can read a secret can also use its subkeys endpoint.",
    "A folder permit also covers secrets that exist only in Conclave.",
    "Limits of individual secret IDs, and the default policy's rules for Vault's own endpoints, are \
     not imported.",
    "Every role can look up, renew and revoke its own leases, but not those of other roles.",
    "Login MFA and Sentinel policies are neither read nor enforced.",
    "Conclave names, renews and drops database users in its own way. The users of one role share \
     the objects that they create.",
    "A renewal never shortens a token.",
    "Certificates need their own CAs and permits.",
];

const DRAFTS: &str = "To use a policy to start from, load the file first. Then complete the policy, and load it with \
    `conclave policy update`. It gives access only through its group in vault/manual/, which later imports maintain. If \
    the role changes in Vault, the next import deletes that group, and you must load the new policy from the report.";
const CHANGED_DRAFTS: &str = "These roles have changed. Loading the file revokes the access and the leases that their earlier \
    policies gave, so load their new policies right after it:";
const DELETED_STATIC_ROLES: &str = "Static roles that Vault no longer has. If you loaded their policies, access to them still follows \
    the rules for their paths:";
const AWS_ISSUERS: &str = "Before you load the file, create these AWS issuers, each with the access key of an IAM user (see \
    credentials/aws.md):";

#[derive(Serialize, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Difference {
    pub(super) subject: String,
    pub(super) message: String,
    /// Statements that the operator can complete and load instead of what was left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) policy: Option<String>,
}

#[derive(Default)]
pub(super) struct Report {
    pub(super) inexact: BTreeSet<Difference>,
    /// The bodies of the requests that create the AWS issuers, without their keys. The file cannot be loaded earlier.
    pub(super) aws_issuers: Vec<Value>,
    /// The statements that create the database roles of each issuer.
    pub(super) sql: BTreeMap<String, Vec<String>>,
    /// Shell commands to run after the file is loaded.
    pub(super) commands: Vec<String>,
    /// The hosts that the file disables because their AppRoles are gone.
    pub(super) former_hosts: Vec<String>,
    /// The hosts that the operator has disabled in the earlier file.
    pub(super) kept_disabled: Vec<String>,
    /// The roles whose policies to start from differ from those of the earlier import.
    pub(super) changed_drafts: Vec<String>,
    /// The static roles that Vault no longer has, and whose groups remain.
    pub(super) deleted_static_roles: Vec<String>,
}

impl Report {
    pub(super) fn add(&mut self, subject: &str, message: impl Into<String>) {
        let (subject, message) = (subject.to_owned(), message.into());
        self.inexact.insert(Difference { subject, message, policy: None });
    }

    pub(super) fn add_draft(&mut self, subject: &str, reason: &str, policy: String) {
        let (subject, message) = (subject.to_owned(), format!("left out, because {reason}"));
        self.inexact.insert(Difference { subject, message, policy: Some(policy) });
    }

    pub(super) fn to_text(&self) -> Text {
        let mut inexact = Vec::new();
        for one in &self.inexact {
            inexact.push(format!("{}: {}", one.subject, one.message));
            if let Some(policy) = &one.policy {
                inexact.push("  A policy to start from:".to_owned());
                let lines = policy.lines().filter(|line| !line.is_empty());
                inexact.extend(lines.map(|line| format!("    {line}")));
            }
        }
        if self.inexact.iter().any(|one| one.policy.is_some()) {
            inexact.push(DRAFTS.to_owned());
        }
        let aws_issuers: Vec<String> = self.aws_issuers.iter().map(ToString::to_string).collect();
        let sections = [
            ("Differences in every import:", &GENERAL.map(str::to_owned)[..]),
            ("Not translated exactly:", &inexact),
            (CHANGED_DRAFTS, &self.changed_drafts),
            (DELETED_STATIC_ROLES, &self.deleted_static_roles),
            ("Hosts of former AppRoles, which the file disables:", &self.former_hosts),
            ("Hosts that remain disabled, as in the earlier file:", &self.kept_disabled),
            (AWS_ISSUERS, &aws_issuers),
        ];
        let mut text = Text::default();
        for (heading, lines) in sections {
            text = text.then(section(heading, lines));
        }
        for (issuer, statements) in &self.sql {
            let heading = format!(
                "In the database of the issuer {issuer}, create the login conclave (see \
                 migrate/vault-credentials.md), and then review and run:"
            );
            text = text.then(section(&heading, statements));
        }
        text.then(section("After you load the file, run:", &self.commands))
    }
}

fn section(heading: &str, lines: &[String]) -> Text {
    if lines.is_empty() {
        return Text::default();
    }
    Text::line(heading).then(Text::lines(lines.iter().map(|line| format!("  {line}")))).then("")
}
