//! The part of a change that a caller may see.

use std::collections::BTreeSet;

use conclave_api_core::error::ApiError;
use conclave_api_core::page_cache::Cacheable;
use conclave_api_types::undo::SecretChange;
use conclave_domain::journal::rows::subject;
use conclave_domain::journal::{Archive, Basis, RowChange, Summary};
use conclave_domain::model::effect::RowKey;
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::LogIndex;

use super::sentence;
use super::viewer::Viewer;
use crate::footprint;
use crate::routes::journal::{secret_documents, unreadable};

const RESOURCES_NAMED: usize = 3;

pub(super) struct VisibleChange {
    entry: LogIndex,
    /// `None` for auditors, who all see the same.
    reader: Option<(RoleId, Basis)>,
    /// The significant changes.
    pub(super) rows: Vec<RowChange>,
    /// Empty for a policy change.
    pub(super) secrets: Vec<SecretChange>,
    pub(super) sentence: Option<String>,
    /// The first affected resources.
    pub(super) resources: Vec<String>,
    pub(super) resource_count: usize,
    /// The number of rows in the whole delta.
    pub(super) work: usize,
}

impl VisibleChange {
    /// A deletion can cascade into other branches and accounts, whose rows are left out.
    pub(super) fn read(viewer: &Viewer<'_>, summary: &Summary) -> Result<Self, ApiError> {
        let delta = viewer.journal.delta(summary.index).map_err(unreadable)?;
        let authority = viewer.authority(summary);
        let is_own = |change: &RowChange| {
            change.rows().filter_map(subject).all(|id| *id.account() == summary.account)
        };
        let is_visible = |change: &&RowChange| {
            if viewer.is_auditor { is_own(change) } else { authority.governs(&delta, change) }
        };
        let changes: Vec<_> = delta.changes.iter().filter(is_visible).collect();
        let deleted = changes
            .iter()
            .filter(|change| matches!(change.key, RowKey::Resource(_)) && change.after.is_none());
        let mut seen = BTreeSet::new();
        let secrets = delta.secrets.iter();
        let secrets: Vec<_> = secrets
            .filter(|(id, _)| viewer.is_auditor || authority.may_see_secret(&delta, id))
            .collect();
        let is_move = delta.moves().next().is_some();
        let direct = changes.iter().filter(|change| !is_move || change.is_significant());
        let affected = deleted.chain(direct).flat_map(|change| change.rows()).filter_map(subject);
        let affected = affected.chain(secrets.iter().map(|(id, _)| *id));
        let affected: Vec<_> = affected.filter(|id| seen.insert(*id)).collect();
        let role = viewer.subject.role;
        Ok(Self {
            entry: summary.index,
            reader: (!viewer.is_auditor).then(|| (role.clone(), authority.into_basis(&delta))),
            secrets: if summary.is_of_secrets(&delta.secrets) {
                secret_documents(changes.iter().copied(), secrets.iter().copied())
            } else {
                Vec::new()
            },
            sentence: sentence::describe(summary, &changes, &secrets),
            resources: affected.iter().take(RESOURCES_NAMED).map(ToString::to_string).collect(),
            resource_count: affected.len(),
            rows: changes.into_iter().filter(|change| change.is_significant()).cloned().collect(),
            work: delta.changes.len() + delta.secrets.len(),
        })
    }

    /// Whether [`Self::read`] would return the same now.
    pub(super) fn is_current(&self, viewer: &Viewer<'_>, summary: &Summary) -> bool {
        self.entry == summary.index
            && self.reader.as_ref().map_or(viewer.is_auditor, |(role, basis)| {
                !viewer.is_auditor
                    && role == viewer.subject.role
                    && viewer.authority(summary).agrees_with(basis)
            })
    }
}

impl Cacheable for VisibleChange {
    fn records(&self) -> usize {
        self.rows.len()
    }

    fn bytes(&self) -> usize {
        let ids = self.secrets.iter().flat_map(|one| one.from.iter().chain([&one.id]));
        footprint::of_changes(&self.rows) + ids.map(String::len).sum::<usize>()
    }

    fn replaces(&self, earlier: &Self) -> bool {
        let [role, earlier_role] =
            [self, earlier].map(|one| one.reader.as_ref().map(|(role, _)| role));
        (self.entry, role) == (earlier.entry, earlier_role)
    }
}
