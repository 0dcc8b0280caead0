//! `user disable` and `user enable`.

use conclave_api_types::users::{UserChange, UserStatus};
use conclave_common::exit::Failure;
use conclave_domain::types::id::Id;
use reqwest::Method;

use super::route;
use crate::args::ids::short;
use crate::session::Session;
use crate::terminal::output::{OutputFormat, print_note};

pub(super) async fn run(name: &str, disabled: bool, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let user = route::user_id(&session, name)?;
    let status = set_disabled(&session, &user, disabled).await?;
    if !disabled && status.disabled_by_policy {
        print_note(
            "Warning: the user still cannot log in, because a policy or LDAP Sync has set restricted_to to 0.0.0.0/32.",
        );
    }
    output.show(&status, || {
        if disabled {
            return disabled_message(&user);
        }
        format!("Enabled {}. They can log in again with the same credentials.", short(&user))
    })
}

pub(super) async fn set_disabled(
    session: &Session,
    user: &Id,
    disabled: bool,
) -> Result<UserStatus, Failure> {
    let request = route::request(Method::PATCH, "users", user).json(&UserChange { disabled })?;
    route::send(session, request).await
}

pub(super) fn disabled_message(user: &Id) -> String {
    format!("Disabled {}, and revoked their sessions, tokens and database leases.", short(user))
}
