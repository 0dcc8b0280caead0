//! The queries for edges.

use super::State;
use crate::model::edge::Edge;
use crate::model::facet::Facet;
use crate::model::tables::rows::Table;
use crate::types::id::RoleId;

impl State {
    /// The edge that a host runs.
    pub fn edge(&self, host: &RoleId) -> Option<&Edge> {
        self.plain(Facet::Settings, host).edges.get(host)
    }

    /// All edges, by host.
    pub fn edges(&self) -> impl Iterator<Item = (&RoleId, &Edge)> {
        self.table(Table::Edge).edges.iter()
    }
}
