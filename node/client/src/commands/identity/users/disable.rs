//! `user disable|enable` and `host disable|enable`.

use conclave_api_types::users::{UserChange, UserStatus};
use conclave_common::exit::{Exit, Failure};
use conclave_domain::types::id::{Id, ResourceKind};
use reqwest::Method;

use super::route;
use crate::args::ids::{self, short};
use crate::session::Session;
use crate::terminal::output::OutputFormat;

pub(crate) async fn run(
    kind: ResourceKind,
    name: &str,
    disabled: bool,
    output: OutputFormat,
) -> Result<(), Failure> {
    let session = Session::open().await?;
    let role = ids::of_kind(session.api.account(), kind, name)?;
    let status = set_disabled(&session, &role, disabled).await?;
    // Release 0.2.0 accepts such a request.
    if !disabled && status.disabled_by_policy {
        let message = format!(
            "{} is still disabled, because a policy or LDAP Sync has set restricted_to to 0.0.0.0/32; change the policy or the directory entry",
            short(&role)
        );
        return Err(Failure::new(Exit::Refused, message));
    }
    output.show(&status, || {
        if disabled {
            return disabled_message(&role);
        }
        let subject = if kind == ResourceKind::Host { "It" } else { "They" };
        format!("Enabled {}. {subject} can log in again with the same credentials.", short(&role))
    })
}

pub(super) async fn set_disabled(
    session: &Session,
    role: &Id,
    disabled: bool,
) -> Result<UserStatus, Failure> {
    let collection = if role.kind() == ResourceKind::Host { "hosts" } else { "users" };
    let request = route::request(Method::PATCH, collection, role).json(&UserChange { disabled })?;
    route::send(session, request).await
}

pub(super) fn disabled_message(role: &Id) -> String {
    let whose = if role.kind() == ResourceKind::Host { "its" } else { "their" };
    format!("Disabled {}, and revoked {whose} sessions, tokens and database leases.", short(role))
}
