//! The queries for the webhooks of groups.

use super::State;
use crate::model::facet::Facet;
use crate::model::tables::rows::Table;
use crate::model::webhook::{Deliveries, Webhook};
use crate::types::id::RoleId;

impl State {
    /// The webhook of a group.
    pub fn webhook(&self, group: &RoleId) -> Option<&Webhook> {
        self.plain(Facet::Settings, group).webhooks.get(group)
    }

    /// Its messages and their progress.
    pub fn webhook_deliveries(&self, group: &RoleId) -> Option<&Deliveries> {
        self.plain(Facet::Settings, group).webhook_deliveries.get(group)
    }

    /// The webhooks of all accounts, by group.
    pub fn webhooks(&self) -> impl Iterator<Item = (&RoleId, &Webhook, &Deliveries)> {
        let all = self.table(Table::Webhook).webhooks.iter();
        all.filter_map(|(group, webhook)| Some((group, webhook, self.webhook_deliveries(group)?)))
    }
}
