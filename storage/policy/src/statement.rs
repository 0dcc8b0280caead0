//! The statements of a policy as they were parsed, with their ids as written.

use conclave_domain::types::id::ResourceKind;
use conclave_domain::types::text::SourceLocation;
use ipnet::IpNet;

use super::yaml::YamlNodeId;

/// A reference to a record, with its id as written.
#[derive(Debug, Clone)]
pub(super) struct Reference {
    /// The node that it was read from. Aliases share a node.
    pub(super) node: YamlNodeId,
    /// Where it is.
    pub(super) location: SourceLocation,
    /// The kind of the record.
    pub(super) kind: ResourceKind,
    /// The id as written; blank means the id of the enclosing policy.
    pub(super) id: String,
    /// The account, if given.
    pub(super) account: Option<String>,
}

/// The declaration of a record.
#[derive(Debug)]
pub(super) struct RecordStatement {
    /// Its id.
    pub(super) name: Reference,
    /// Its owner, if given.
    pub(super) owner: Option<Reference>,
    /// Its annotations in the order of the text, including those derived from other attributes.
    pub(super) annotations: Vec<(String, String)>,
    /// Whether the annotation `dynamic/ttl` is an integer rather than a string.
    pub(super) ttl_is_number: bool,
    /// Addresses from which a user or host may authenticate.
    pub(super) restricted_to: Vec<IpNet>,
    /// SSH public keys of a user: the name at the end of the key, and the whole key.
    pub(super) public_keys: Vec<(String, String)>,
    /// Layers of a host factory.
    pub(super) layers: Vec<Reference>,
    /// Statements of a policy.
    pub(super) body: Vec<Statement>,
}

/// A member in a `!grant`.
#[derive(Debug)]
pub(super) struct GrantMember {
    /// The role.
    pub(super) role: Reference,
    /// Whether it may grant the role to others.
    pub(super) admin: bool,
}

/// One entry of a policy.
#[derive(Debug)]
pub(super) enum Statement {
    Record(Box<RecordStatement>),
    Grant {
        roles: Vec<Reference>,
        members: Vec<GrantMember>,
    },
    Revoke {
        roles: Vec<Reference>,
        members: Vec<Reference>,
    },
    Permit {
        roles: Vec<Reference>,
        privileges: Vec<String>,
        resources: Vec<Reference>,
    },
    Deny {
        roles: Vec<Reference>,
        privileges: Vec<String>,
        resources: Vec<Reference>,
    },
    Delete {
        record: Reference,
    },
    /// A scalar instead of a statement; rejected by `resolve`.
    BareScalar(String),
}

impl Statement {
    /// Whether the statement is or contains a deletion.
    pub(super) fn has_deletions(&self) -> bool {
        match self {
            Self::Revoke { .. } | Self::Deny { .. } | Self::Delete { .. } => true,
            Self::Record(record) => record.body.iter().any(Self::has_deletions),
            Self::Grant { .. } | Self::Permit { .. } | Self::BareScalar(_) => false,
        }
    }
}
