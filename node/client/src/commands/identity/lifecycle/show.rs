//! `user show`, `group show` and `app show`: the state, memberships and access of one role.

use conclave_api_types::resources::{HeldAccess, HeldPrivileges};
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use conclave_domain::preview::access_change::ALL_PRIVILEGES;
use conclave_domain::types::id::{Id, ResourceKind};
use reqwest::Method;
use serde::{Deserialize, Serialize};

use super::record::{Document, Record};
use super::{existing_role, not_found};
use crate::api::ClientRequest;
use crate::args::ids::{label, short};
use crate::routes::{dry_run, lookup};
use crate::session::Session;
use crate::terminal::output::OutputFormat;

#[derive(Deserialize)]
struct Role {
    members: Vec<Membership>,
    /// Release 0.2.0 does not report it.
    access: Option<HeldAccess>,
}

#[derive(Deserialize, Serialize)]
struct Membership {
    role: Id,
    member: Id,
    #[serde(skip_serializing)]
    ownership: bool,
    policy: Option<Id>,
    expires_at: Option<String>,
}

#[derive(Serialize)]
struct Shown {
    #[serde(flatten)]
    record: Record,
    members: Vec<Membership>,
    memberships: Vec<Membership>,
    access: Option<HeldAccess>,
}

pub(crate) async fn show(
    kind: ResourceKind,
    name: &str,
    output: OutputFormat,
) -> Result<(), Failure> {
    let session = Session::open().await?;
    let id = existing_role(&session, kind, name).await?;
    let get = |route| ClientRequest::new(Method::GET, lookup::path(route, &id));
    let missing = || not_found(&id);
    let document: Document = lookup::find(&session, get("resources")).await?.ok_or_else(missing)?;
    let Role { mut members, access } =
        lookup::find(&session, get("roles").query("access", "true")).await?.ok_or_else(missing)?;
    let request = get("roles").query("memberships", "true");
    let mut memberships: Vec<Membership> =
        lookup::find(&session, request).await?.ok_or_else(missing)?;
    // The owner and what the role owns have lines of their own.
    members.retain(|row| !row.ownership);
    memberships.retain(|row| !row.ownership);
    let shown = Shown { record: document.into(), members, memberships, access };
    output.show(&shown, || shown.text())
}

impl Shown {
    fn text(&self) -> Text {
        let mut text = self.facts();
        if self.record.id.kind() == ResourceKind::Group || !self.members.is_empty() {
            let rows = self.members.iter().map(|row| row.cells(&row.member)).collect();
            text = text.then(section("Members", &["MEMBER", "DECLARED IN", "EXPIRES"], rows));
        }
        let rows = self.memberships.iter().map(|row| row.cells(&row.role)).collect();
        text = text.then(section("Member of", &["GROUP", "DECLARED IN", "EXPIRES"], rows));
        let Some(access) = &self.access else {
            return text.then("").then("Access: unknown, because the server must be upgraded");
        };
        let rows = access.items.iter().map(|item| self.access_cells(item)).collect();
        let head = ["RESOURCE", "PRIVILEGES", "THROUGH"];
        text = text.then(section("Access to resources that you can see", &head, rows));
        if access.is_truncated {
            text = text.then(format!("Only the first {} items are listed.", access.items.len()));
        }
        text
    }

    fn facts(&self) -> Text {
        let record = &self.record;
        let disabled = record.disabled_by.map(|by| format!("disabled by {by}"));
        let addresses = Some(record.restricted_to.join(", ")).filter(|list| !list.is_empty());
        let facts = [
            ("Name:", Some(record.name.clone())),
            ("Login:", record.state.map(|_| record.id.to_login())),
            ("State:", disabled.or(record.state.map(str::to_owned))),
            ("Restricted to:", addresses),
            ("Description:", record.description.clone()),
            ("Owner:", Some(short(&record.owner))),
            ("Policy:", Some(record.branch())),
            ("Created:", Some(record.created_at.clone())),
        ];
        let rows =
            facts.into_iter().filter_map(|(name, value)| Some(vec![name.to_owned(), value?]));
        Text::table(&rows.collect::<Vec<_>>())
    }

    fn access_cells(&self, item: &HeldPrivileges) -> Vec<String> {
        let is_owner = item.privileges == [ALL_PRIVILEGES];
        let privileges =
            if is_owner { "all (owner)".to_owned() } else { item.privileges.join(", ") };
        let is_own = item.holder == self.record.id.to_text();
        let holder = if is_own { "-".to_owned() } else { label(&item.holder) };
        vec![label(&item.resource), privileges, holder]
    }
}

impl Membership {
    fn cells(&self, role: &Id) -> Vec<String> {
        let policy = self.policy.as_ref().map_or("-", Id::identifier);
        vec![short(role), policy.to_owned(), self.expires_at.as_deref().unwrap_or("-").to_owned()]
    }
}

fn section(title: &str, head: &[&str], rows: Vec<Vec<String>>) -> Text {
    if rows.is_empty() {
        return Text::line("").then(format!("{title}: none"));
    }
    Text::line("").then(format!("{title}:")).then(dry_run::table(head, rows))
}
