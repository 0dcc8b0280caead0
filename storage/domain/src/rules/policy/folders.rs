//! Checks what a plan does with folders, which are paths and must never become records.

use crate::access::folder;
use crate::model::event::Event;
use crate::model::feature_level::of_permit_on;
use crate::model::outcome::reason::{self, Reason};
use crate::state::State;
use crate::types::id::{Id, ResourceId, ResourceKind};

/// Checks one change of a plan, whose subject is `about`. `branch` is the policy that a load goes into.
pub(crate) fn check_change(
    state: &State,
    branch: Option<&ResourceId>,
    change: &Event,
    about: &ResourceId,
) -> Result<(), Reason> {
    let is_folder = |id: &&Id| id.kind() == ResourceKind::Folder;
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other changes name only their subject")]
    let records = match change {
        Event::PermissionAdded { key, .. } | Event::PermissionRemoved { key } => [&key.role; 2],
        Event::MembershipAdded { key, .. } | Event::MembershipRemoved { key } => {
            [about, &key.member]
        }
        Event::ResourceAdded { owner, .. } | Event::OwnerChanged { owner, .. } => [about, owner],
        _ => [about; 2],
    };
    if let Some(id) = records.into_iter().find(is_folder) {
        return Err(reason::folder_is_no_record(id));
    }
    // A removal can be anywhere: deleting a role also deletes the policies that it owns, with their permits.
    if !is_folder(&about) || !matches!(change, Event::PermissionAdded { .. }) {
        return Ok(());
    }
    let level = of_permit_on(about);
    if state.feature_level() < level {
        return Err(reason::folder_below_level(level));
    }
    if !folder::is_valid_path(about.path()) {
        return Err(reason::folder_path_invalid(about));
    }
    match branch.filter(|branch| !folder::is_in_branch(about, branch)) {
        Some(branch) => Err(reason::folder_outside_branch(about, branch)),
        None => Ok(()),
    }
}
