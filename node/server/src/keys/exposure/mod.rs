//! Finds the secrets that a former member knew.
//!
//! API keys and variables record when they were set (`dated`). Every other secret is recognized by a mark that
//! `keys rotate-all` has stored (`marked`). Neither depends on ciphertext, so re-encryption changes nothing.

mod dated;
mod derived;
mod item;
mod marked;

use std::collections::BTreeSet;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::keys::Mark;
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;
use conclave_storage::state::View;

pub use self::item::Item;
use super::key_set::KeySet;
use crate::admin::exposure::{Filter, Kind};
use crate::cluster_ca::plan;

/// The marks of all secrets whose rows have no date, or one after `now`. Secrets that seem to have expired are
/// included, so that a wrong clock hides none.
///
/// # Errors
/// When a stored secret or certificate is damaged.
pub fn marks(state: &State, keys: &KeySet, now: Timestamp) -> Result<BTreeSet<Mark>, Failure> {
    let automatic = state.certificates().filter_map(|(_, record)| plan::mark_of(record));
    Ok(marked::secrets(state, keys, Timestamp(i64::MIN))?
        .into_iter()
        .map(|(mark, _)| mark)
        .chain(automatic)
        .chain(dated::marks_after(state, now))
        .collect())
}

/// Visits the exposed secrets that have not been dismissed. Blocks, because it reads values from the disk.
///
/// # Errors
/// When a stored secret or certificate is damaged.
pub fn scan(
    view: &View<'_>,
    keys: &KeySet,
    now: Timestamp,
    filter: &Filter,
    mut visit: impl FnMut(Item),
) -> Result<(), Failure> {
    let Some(compromise) = view.state.compromise() else { return Ok(()) };
    let wants = |kind| filter.kind.is_none_or(|wanted| wanted == kind);
    let mut offer = |item: Item| {
        let is_in_account = filter.account.is_none() || filter.account == item.name.account;
        if wants(item.kind) && is_in_account && !compromise.dismissed.contains(&item.dismissal()) {
            visit(item);
        }
    };
    for (mark, item) in marked::secrets(view.state, keys, now)? {
        if compromise.exposed.contains(&mark) {
            offer(item);
        }
    }
    dated::api_keys(view.state, compromise).for_each(&mut offer);
    if wants(Kind::Variable) || wants(Kind::DeclaredCertificate) {
        dated::variables(view, keys, compromise, offer)
            .context(Exit::Fault, "cannot read a variable")?;
    }
    Ok(())
}
