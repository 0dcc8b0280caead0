//! Creates and deletes accounts, and gives roles access to another account.

use conclave_domain::model::command::Command;
use conclave_domain::model::event::Event;
use conclave_domain::model::records::PermissionKey;
use conclave_domain::types::id::AccountName;

use super::journal::undo_last;
use crate::context::{Context, Proposal, by_node};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 1,
    level: 0,
    setup: &[create_partner],
    scripts: &[
        (3, &[permit_guest, add_as_guest, undo_last]),
        (2, &[permit_guest, add_as_guest, delete_guest, undo_last]),
        (2, &[delete, create_own, create_partner]),
    ],
};

fn partner() -> AccountName {
    AccountName::new("partner").expect("a valid name")
}

fn create(cx: &Context<'_>, account: AccountName) -> Option<Proposal> {
    if cx.state.account(&account).is_some() && !cx.one_in(40) {
        return None;
    }
    by_node(Command::CreateAccount {
        account,
        signing_key: cx.signing_key(),
        admin_key: cx.api_key(),
    })
}

pub(crate) fn create_own(cx: &Context<'_>) -> Option<Proposal> {
    create(cx, cx.account.clone())
}

fn create_partner(cx: &Context<'_>) -> Option<Proposal> {
    create(cx, partner())
}

fn delete(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::DeleteAccount {
        account: if cx.one_in(4) { cx.account.clone() } else { partner() },
    })
}

fn permit_guest(cx: &Context<'_>) -> Option<Proposal> {
    let key = PermissionKey {
        resource: cx.id("partner:policy:root"),
        role: cx.id("user:carol"),
        privilege: "update".into(),
    };
    cx.state.role(&key.role)?;
    cx.by(
        "partner:user:admin",
        cx.edit(&partner(), vec![Event::PermissionAdded { key, policy: None }])?,
    )
}

fn add_as_guest(cx: &Context<'_>) -> Option<Proposal> {
    let (resource, owner) =
        (cx.id(&format!("partner:variable:{}", cx.word())), cx.id("user:carol"));
    cx.state.role(&owner)?;
    let change =
        Event::ResourceAdded { resource, owner, policy: Some(cx.id("partner:policy:root")) };
    cx.by("user:carol", cx.edit(&partner(), vec![change])?)
}

fn delete_guest(cx: &Context<'_>) -> Option<Proposal> {
    cx.delete("!user carol")
}
