//! Scans a node's state for exposed secrets, and keeps their number for the status and the metrics.

use std::sync::atomic::Ordering;

use conclave_common::exit::Failure;
use metrics::gauge;
use tokio::task::block_in_place;

use super::RunningNode;
use crate::admin::exposure::Filter;
use crate::keys::exposure::{self, Item};
use crate::process::metrics::EXPOSED_SECRETS;

/// Visits the exposed secrets in the newest state.
pub(crate) fn scan(
    node: &RunningNode,
    filter: &Filter,
    mut visit: impl FnMut(Item),
) -> Result<(), Failure> {
    let (version, keys) = (node.core.state.current(), node.core.keys.current()?);
    let mut count = 0_u32;
    block_in_place(|| {
        exposure::scan(&version.view(), &keys, node.core.control.now(), filter, |item| {
            count = count.saturating_add(1);
            visit(item);
        })
    })?;
    if *filter == Filter::default() {
        node.exposed_secrets.store(count, Ordering::Relaxed);
        gauge!(EXPOSED_SECRETS).set(count);
    }
    Ok(())
}
