//! The contents of the policy file.

use std::collections::{BTreeMap, BTreeSet};

use super::decision::Access;

pub(super) type Annotations = BTreeMap<String, String>;
pub(super) type Permits = BTreeMap<Target, Permit>;

/// What a folder covers at its path.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Extent {
    Whole,
    Own,
    Below,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Target {
    pub(super) path: String,
    pub(super) extent: Extent,
}

impl Target {
    pub(super) fn folder(&self) -> String {
        let suffix = match self.extent {
            Extent::Whole => "",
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
    pub(super) member_of: Vec<String>,
}

#[derive(Default)]
pub(super) struct Document {
    /// Whether each mount has version 2.
    pub(super) mounts: BTreeMap<String, bool>,
    pub(super) groups: BTreeMap<String, Group>,
    pub(super) services: Vec<Service>,
    pub(super) roles: Vec<Role>,
}

/// Whether a policy reads this ID as it is written. Otherwise it would fail to load, or name something else.
pub(super) fn is_valid_id(id: &str) -> bool {
    id.len() <= conclave_domain::types::id::IDENTIFIER_BYTES_MAX
        && !id.contains('\0')
        && id.split('/').all(|segment| !matches!(segment, "" | "." | ".."))
}
