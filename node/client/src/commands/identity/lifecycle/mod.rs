//! `list`, `show` and `delete`, which users, groups and applications share.

pub(super) mod delete;
pub(super) mod list;
mod record;
pub(super) mod show;

use conclave_common::exit::{Exit, Failure};
use conclave_domain::types::id::{Id, ResourceKind};

use crate::args::ids;
use crate::routes::lookup;
use crate::session::Session;

/// Parses the name of a role. An application can also be given by its login, `host/NAME`.
pub(super) fn role_id(account: &str, kind: ResourceKind, name: &str) -> Result<Id, Failure> {
    let login = name.strip_prefix("host/").filter(|_| kind == ResourceKind::Host);
    ids::of_kind(account, kind, login.unwrap_or(name))
}

/// As [`role_id`], but an application whose name really begins with `host/` takes precedence.
async fn existing_role(session: &Session, kind: ResourceKind, name: &str) -> Result<Id, Failure> {
    let name = if kind == ResourceKind::Host { lookup::host_name(name).await? } else { name };
    ids::of_kind(session.api.account(), kind, name)
}

/// The word for a kind of role in messages.
fn noun(kind: ResourceKind) -> &'static str {
    if kind == ResourceKind::Host { "application" } else { kind.as_str() }
}

/// The command for a kind of role.
fn command(kind: ResourceKind) -> &'static str {
    if kind == ResourceKind::Host { "app" } else { kind.as_str() }
}

fn not_found(role: &Id) -> Failure {
    let message = format!(
        "the {} {:?} does not exist, or you have no privileges on it; check the name with \
         `conclave {} list`",
        noun(role.kind()),
        role.identifier(),
        command(role.kind())
    );
    Failure::new(Exit::NotFound, message)
}
