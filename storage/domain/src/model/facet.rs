//! The units in which reads are recorded: a facet of an ID is the set of rows that name the ID in one way.

use serde::{Deserialize, Serialize};

/// The log stores the numbers of the facets, so they are only ever appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Facet {
    /// Its role and its resource.
    Record,
    Annotations,
    /// The permissions on it.
    Permissions,
    /// The permissions that it has.
    Permitted,
    /// Its members, including the owner and temporary ones.
    Members,
    /// The roles that are granted to it, including temporary ones.
    Memberships,
    /// The resources that it owns, and its memberships as their owner.
    Owned,
    /// The rows that it declares.
    Declared,
    /// Its policy texts, and those that it has loaded.
    Texts,
    Credential,
    /// Its versions and their values.
    Secret,
    /// Its other rows that seldom change, including all that are `PerResource`.
    Settings,
    /// Its secret IDs, tokens, leases, ACME rows and requests for access.
    Issued,
    /// The rows of the KV path with this name.
    Path,
    /// The groups and layers that it is granted to.
    Subgroups,
}

/// A set of the facets of one ID.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Facets(u16);

impl Facets {
    pub(crate) const ALL: Self = Self(u16::MAX);

    pub(crate) fn contains(self, facet: Facet) -> bool {
        self.0 & Self::from(facet).0 != 0
    }

    pub(crate) fn extend(&mut self, other: Self) {
        self.0 |= other.0;
    }
}

impl From<Facet> for Facets {
    fn from(facet: Facet) -> Self {
        Self(1 << facet as u16)
    }
}
