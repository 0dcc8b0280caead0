//! The types that the tags of a policy can give a YAML node.

use conclave_domain::types::id::ResourceKind;

/// The type of a node, given by its tag or by the attribute that contains it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NodeType {
    Record(ResourceKind),
    Folder,
    Grant,
    Revoke,
    Permit,
    Deny,
    Delete,
    Member,
    Role,
    Resource,
    AutomaticRole,
}

impl NodeType {
    /// The type of a tag. `!host-factory`, `!host_factory` and `!HostFactory` are the same.
    pub(super) fn from_tag(tag: &str) -> Option<Self> {
        let mut name = String::with_capacity(tag.len() + 1);
        for c in tag.strip_prefix('!')?.chars() {
            match c {
                '-' => name.push('_'),
                c if c.is_ascii_uppercase() => {
                    if !name.is_empty() && !name.ends_with('_') {
                        name.push('_');
                    }
                    name.push(c.to_ascii_lowercase());
                }
                c => name.push(c),
            }
        }
        Some(match name.as_str() {
            "policy" => Self::Record(ResourceKind::Policy),
            "user" => Self::Record(ResourceKind::User),
            "host" => Self::Record(ResourceKind::Host),
            "group" => Self::Record(ResourceKind::Group),
            "layer" => Self::Record(ResourceKind::Layer),
            "variable" => Self::Record(ResourceKind::Variable),
            "webservice" => Self::Record(ResourceKind::Webservice),
            "host_factory" => Self::Record(ResourceKind::HostFactory),
            "folder" => Self::Folder,
            "grant" => Self::Grant,
            "revoke" => Self::Revoke,
            "permit" => Self::Permit,
            "deny" => Self::Deny,
            "delete" => Self::Delete,
            "member" => Self::Member,
            "role" => Self::Role,
            "resource" => Self::Resource,
            "automatic_role" | "managed_role" => Self::AutomaticRole,
            _ => return None,
        })
    }

    /// The attributes without which a statement does nothing. Each also has a plural form.
    pub(super) const fn operands(self) -> &'static [&'static str] {
        match self {
            Self::Grant | Self::Revoke => &["role", "member"],
            Self::Permit | Self::Deny => &["role", "privilege", "resource"],
            Self::Record(_)
            | Self::Folder
            | Self::Delete
            | Self::Member
            | Self::Role
            | Self::Resource
            | Self::AutomaticRole => &[],
        }
    }

    /// The type's name in error messages.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Record(kind) => match kind {
                ResourceKind::Configuration => "Configuration",
                ResourceKind::Folder => "Folder",
                ResourceKind::Group => "Group",
                ResourceKind::Host => "Host",
                ResourceKind::HostFactory => "HostFactory",
                ResourceKind::Layer => "Layer",
                ResourceKind::Policy => "Policy",
                ResourceKind::PublicKey => "PublicKey",
                ResourceKind::User => "User",
                ResourceKind::Variable => "Variable",
                ResourceKind::Webservice => "Webservice",
            },
            Self::Folder => "Folder",
            Self::Grant => "Grant",
            Self::Revoke => "Revoke",
            Self::Permit => "Permit",
            Self::Deny => "Deny",
            Self::Delete => "Delete",
            Self::Member => "Member",
            Self::Role => "Role",
            Self::Resource => "Resource",
            Self::AutomaticRole => "AutomaticRole",
        }
    }
}
