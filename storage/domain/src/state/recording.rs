//! Records what the queries of a state read.
//!
//! Invariant: every query calls one of the `note` methods for all rows on which its result depends. Otherwise a stale plan
//! could be accepted, and a member that has prepared a staged change could reach another state than one that has not.

use std::borrow::Cow;
use std::sync::{Arc, Mutex, PoisonError};

use super::{Handle, ReadSet, Slot, State};
use crate::model::effect::RowKey;
use crate::model::facet::{Facet, Facets};
use crate::model::tables::rows::{PlainRows, Table};
use crate::types::id::{AccountName, Id, ResourceKind};

impl State {
    /// A copy that records what is read from it and from its clones, even after they have been changed.
    #[must_use]
    pub fn recording(&self) -> Self {
        Self { reads: Some(Arc::new(Mutex::default())), ..self.clone() }
    }

    /// Ends the recording, and returns what was read.
    pub fn take_reads(&mut self) -> ReadSet {
        let mut taken = ReadSet::default();
        self.note(|reads| std::mem::swap(reads, &mut taken));
        // The clone has no cached proofs.
        *self = Self { reads: None, ..self.clone() };
        taken
    }

    /// The state for reads on which nothing depends: those for a warning, or for a check that the log repeats.
    pub fn unrecorded(&self) -> Cow<'_, Self> {
        if self.is_recording() {
            Cow::Owned(Self { reads: None, ..self.clone() })
        } else {
            Cow::Borrowed(self)
        }
    }

    /// Adds an ID to the read set without any of its rows, for [`ReadSet::extend_known`].
    pub fn mention(&self, id: &Id) {
        self.note(|reads| reads.add_facets(id, Facets::default()));
    }

    pub(super) fn is_recording(&self) -> bool {
        self.reads.is_some()
    }

    #[inline]
    pub(super) fn note(&self, add: impl FnOnce(&mut ReadSet)) {
        #[cold]
        fn locked(reads: &Mutex<ReadSet>, add: impl FnOnce(&mut ReadSet)) {
            add(&mut reads.lock().unwrap_or_else(PoisonError::into_inner));
        }
        if let Some(reads) = &self.reads {
            locked(reads, add);
        }
    }

    #[inline]
    pub(super) fn note_facet(&self, facet: Facet, id: &Id) {
        self.note(|reads| reads.add_facets(id, facet.into()));
    }

    pub(crate) fn note_key(&self, key: impl FnOnce() -> RowKey) {
        self.note(|reads| reads.add_key(key()));
    }

    #[inline]
    pub(super) fn note_tables(&self, tables: &[Table]) {
        self.note(|reads| reads.tables.extend(tables.iter().map(|table| *table as u8)));
    }

    pub(super) fn note_annotations(&self, name: &'static str) {
        self.note(|reads| reads.annotations.extend([name]));
    }

    pub(super) fn note_prefix(
        &self,
        account: &AccountName,
        kind: Option<ResourceKind>,
        prefix: &str,
    ) {
        self.note(|reads| {
            for kind in ResourceKind::ALL
                .into_iter()
                .filter(|one| *one != ResourceKind::Folder && kind.is_none_or(|kind| kind == *one))
            {
                reads.add_prefix(Table::Resource, account, kind, prefix);
            }
        });
    }

    /// The rows without an index, for reading all of one table.
    #[inline]
    pub(super) fn table(&self, table: Table) -> &PlainRows {
        self.note_tables(&[table]);
        &self.plain
    }

    /// The same, for reading one facet.
    #[inline]
    pub(super) fn plain(&self, facet: Facet, id: &Id) -> &PlainRows {
        self.note_facet(facet, id);
        &self.plain
    }

    /// The handle of an ID that some row refers to. Callers must treat an empty slot like a missing one.
    pub(crate) fn find(&self, id: &Id) -> Option<Handle> {
        let handle = self.slots.find(id);
        if handle.is_none() {
            self.note(|reads| reads.add_facets(id, Facets::ALL));
        }
        handle
    }

    /// The handle of an ID, for reading one facet.
    pub(super) fn find_for(&self, facet: Facet, id: &Id) -> Option<Handle> {
        self.find(id).inspect(|_| self.note_facet(facet, id))
    }

    /// The slot of an ID, for reading one facet.
    pub(super) fn slot_for(&self, facet: Facet, id: &Id) -> Option<&Slot> {
        self.find_for(facet, id).map(|handle| &self.slots[handle])
    }
}
