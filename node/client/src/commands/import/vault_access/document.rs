//! The contents of the policy file.

use std::collections::{BTreeMap, BTreeSet};

use conclave_domain::model::issuer::DYNAMIC_PREFIX;
use conclave_domain::rules::lease::Engine;

use super::decision::Access;

pub(super) type Annotations = BTreeMap<String, String>;
pub(super) type Permits = BTreeMap<Target, Permit>;

/// What a permit covers at its path.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Extent {
    Whole,
    Own,
    Below,
    /// The path is the ID of a variable, not of a folder.
    Variable,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Target {
    pub(super) path: String,
    pub(super) extent: Extent,
}

impl Target {
    /// The ID of the folder or variable.
    pub(super) fn id(&self) -> String {
        let suffix = match self.extent {
            Extent::Whole | Extent::Variable => "",
            Extent::Own => "/.",
            Extent::Below => "/./*",
        };
        format!("{}{suffix}", self.path)
    }
}

#[derive(Default)]
pub(super) struct Permit {
    pub(super) access: BTreeSet<Access>,
    /// The policy and path of each rule that it came from.
    pub(super) origins: BTreeSet<(String, String)>,
}

pub(super) struct Group {
    pub(super) comment: String,
    pub(super) permits: Permits,
}

/// An authenticator.
#[derive(Default)]
pub(super) struct Service {
    pub(super) id: String,
    pub(super) annotations: Annotations,
    pub(super) variables: Vec<&'static str>,
}

/// A host, or a group of LDAP users.
#[derive(Default)]
pub(super) struct Role {
    /// Its path in Vault.
    pub(super) source: String,
    pub(super) id: String,
    pub(super) is_group: bool,
    pub(super) annotations: Annotations,
    pub(super) restricted_to: Vec<String>,
    /// The ID of the service through which it may log in.
    pub(super) service: Option<String>,
    pub(super) policies: BTreeSet<String>,
    /// The policies that only some of its tokens have.
    pub(super) possible_policies: BTreeSet<String>,
    /// The values of the placeholders that are the same for all of its tokens.
    pub(super) template_values: BTreeMap<String, String>,
    pub(super) member_of: Vec<String>,
    /// The command that registers its secret IDs.
    pub(super) command: Option<String>,
    /// Why it is only reported, if it is.
    pub(super) draft: Option<String>,
}

/// The issuer of a database.
pub(super) struct Issuer {
    pub(super) name: String,
    pub(super) engine: Engine,
    pub(super) roles: Vec<String>,
}

pub(super) struct Variable {
    pub(super) id: String,
    pub(super) annotations: Annotations,
}

/// A role of a database or AWS engine.
pub(super) struct Credential {
    /// Its path in Vault.
    pub(super) source: String,
    /// The paths at which Vault returns its credentials.
    pub(super) paths: Vec<String>,
    /// Whether those requests take parameters, and can therefore also be updates.
    pub(super) has_parameters: bool,
    pub(super) variables: Vec<Variable>,
    /// The IDs of the variables that its clients fetch.
    pub(super) fetched: Vec<String>,
    pub(super) draft: Option<Draft>,
}

impl Credential {
    pub(super) fn dynamic(source: String, mount: &str, name: &str, terms: Annotations) -> Self {
        let id = format!("{DYNAMIC_PREFIX}{mount}/{name}");
        Self {
            source,
            paths: vec![format!("{mount}/creds/{name}")],
            has_parameters: false,
            variables: vec![Variable { id: id.clone(), annotations: terms }],
            fetched: vec![id],
            draft: None,
        }
    }
}

/// Marks a credential that is not in the file. The report has its statements, for the operator to complete.
pub(super) struct Draft {
    pub(super) reason: String,
    pub(super) issuer: Option<Issuer>,
    /// The ID of the group through which it gives access.
    pub(super) group: String,
    pub(super) is_static: bool,
}

/// The group through which a draft gives access.
pub(super) struct DraftGroup {
    pub(super) role: Role,
    /// The IDs of the groups that may fetch a credential.
    pub(super) members: Vec<String>,
}

#[derive(Default)]
pub(super) struct Document {
    /// Whether each mount has version 2.
    pub(super) mounts: BTreeMap<String, bool>,
    pub(super) groups: BTreeMap<String, Group>,
    pub(super) services: Vec<Service>,
    pub(super) issuers: Vec<Issuer>,
    pub(super) credentials: Vec<Credential>,
    pub(super) roles: Vec<Role>,
    pub(super) draft_groups: Vec<DraftGroup>,
}

pub(super) fn annotations<const N: usize>(pairs: [(&str, &str); N]) -> Annotations {
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

/// A policy would resolve the value of such an annotation as a relative path.
pub(super) fn has_parent_segment(value: &str) -> bool {
    value.split('/').any(|segment| segment == "..")
}

/// Whether a policy reads this ID as it is written. Otherwise it would fail to load, or name something else.
pub(super) fn is_valid_id(id: &str) -> bool {
    id.len() <= conclave_domain::types::id::IDENTIFIER_BYTES_MAX
        && !id.contains('\0')
        && id.split('/').all(|segment| !matches!(segment, "" | "." | ".."))
}
