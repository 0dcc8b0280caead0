//! What must still be true when the log applies changes that were planned earlier.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::model::facet::Facets;
use crate::model::feature_level::READ_SETS;
use crate::model::records::{Digest, MembershipKey, PermissionKey, Revision};
use crate::types::id::{AccountName, Id, ResourceKind};
use crate::types::time::LogIndex;

/// The log rejects a plan as stale unless this holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Precondition {
    /// Nothing in the account's policy has changed.
    Revision(Revision),
    /// The planner's queries still have the same results.
    Reads(Box<PlanReads>),
}

/// What a planner has read of the policy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanReads {
    /// The entry after which no access that the plan gives may have been taken away. The digest cannot show a
    /// grant that was added and revoked again.
    pub since: Option<LogIndex>,
    /// The queries, sorted.
    pub queries: Vec<Query>,
    /// The digest of their results.
    pub digest: Digest,
    /// If set, the log [completes](crate::completion) the removals of the plan.
    pub removals: Option<Removals>,
}

/// What a request has said about removals, as opposed to what its planner has derived from the state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removals {
    /// The records to delete.
    pub records: BTreeSet<Id>,
    /// A policy to delete with whatever is below its path.
    pub branch: Option<Id>,
    /// The folder permits that stay, even if the policy of their path is deleted.
    pub kept_permits: BTreeSet<PermissionKey>,
}

/// A set of rows. It is stored as it is declared, so variants are only ever appended.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Query {
    /// Rows that name an ID.
    Facets(Id, Facets),
    /// One membership.
    Membership(MembershipKey),
    /// One permission.
    Permission(PermissionKey),
    /// The permissions on the folders above a variable or folder.
    Inherited(Id),
    /// The resources, or the folders with permits, whose identifiers begin with a text.
    Prefix(AccountName, ResourceKind, String),
    /// The issuers of an account.
    Issuers(AccountName),
}

impl Precondition {
    /// Empty for a revision.
    pub fn queries(&self) -> &[Query] {
        if let Self::Reads(reads) = self { &reads.queries } else { &[] }
    }

    /// See [`PlanReads::removals`].
    pub fn removals(&self) -> Option<&Removals> {
        if let Self::Reads(reads) = self { reads.removals.as_ref() } else { None }
    }

    /// Sets them. A revision needs none, because it covers everything that the plan lists.
    #[must_use]
    pub fn with_removals(mut self, removals: Option<Removals>) -> Self {
        if let Self::Reads(reads) = &mut self {
            reads.removals = removals;
        }
        self
    }

    pub(crate) fn level(&self) -> u32 {
        if let Self::Reads(_) = self { READ_SETS } else { 0 }
    }
}

impl Default for Precondition {
    fn default() -> Self {
        Self::Revision(Revision(0))
    }
}

impl From<Revision> for Precondition {
    fn from(revision: Revision) -> Self {
        Self::Revision(revision)
    }
}
