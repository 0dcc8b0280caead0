//! The verdict on a cluster's health. Only data; the node finds the problems.

use std::cmp::Reverse;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How urgently the operator must act.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "ClusterSeverity")]
pub enum Severity {
    /// There is nothing to do.
    Healthy,
    /// The cluster serves requests, but needs attention.
    Warning,
    /// Requests fail.
    Critical,
}

impl Severity {
    /// The name, as in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// Something that the operator should fix.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ClusterProblem")]
pub struct Problem {
    /// Warning or critical.
    pub severity: Severity,
    /// A stable name for scripts; `operate/troubleshooting.md` lists them.
    pub code: String,
    /// What is wrong.
    pub message: String,
    /// What to do.
    pub remedy: String,
    /// The name of the affected member, if the problem is specific to one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
}

impl Problem {
    /// A problem that needs attention.
    pub fn warning(code: &str, message: impl Into<String>, remedy: &str) -> Self {
        Self {
            severity: Severity::Warning,
            code: code.to_owned(),
            message: message.into(),
            remedy: remedy.to_owned(),
            member: None,
        }
    }

    /// The same problem, specific to a member.
    #[must_use]
    pub fn on_member(self, name: &str) -> Self {
        Self { member: Some(name.to_owned()), ..self }
    }

    /// A problem that makes requests fail.
    pub fn critical(code: &str, message: impl Into<String>, remedy: &str) -> Self {
        Self { severity: Severity::Critical, ..Self::warning(code, message, remedy) }
    }

    /// The problem of a sealed node.
    pub fn sealed(reason: &str) -> Self {
        Self::critical(
            "sealed",
            format!("This node is sealed: {reason}."),
            "If the node uses a passphrase, run `conclave cluster unseal`. Otherwise, check its log.",
        )
    }
}

/// The health of a cluster, as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ClusterHealth")]
pub struct Health {
    /// That of the worst problem.
    pub status: Severity,
    /// The worst first.
    pub problems: Vec<Problem>,
    /// Risks that the operator may have accepted. They do not affect the status.
    #[serde(default)]
    pub advice: Vec<Advice>,
}

/// A risk in the setup of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Advice {
    /// A stable name for scripts; `operate/troubleshooting.md` lists them.
    pub code: String,
    /// The risk.
    pub message: String,
    /// How to avoid it.
    pub remedy: String,
}

impl Health {
    /// The verdict on these problems.
    pub fn of(mut problems: Vec<Problem>) -> Self {
        problems.sort_by_key(|problem| Reverse(problem.severity));
        Self {
            status: problems.first().map_or(Severity::Healthy, |worst| worst.severity),
            problems,
            advice: Vec::new(),
        }
    }
}
