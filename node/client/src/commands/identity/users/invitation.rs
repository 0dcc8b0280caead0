//! `user invite` and `user accept-invitation`.

use std::path::PathBuf;

use clap::Args;
use conclave_api_types::field::SecretText;
use conclave_api_types::users::{InvitationAcceptance, InvitedUser, IssuedInvitation};
use conclave_common::exit::{Exit, Failure};
use conclave_domain::types::id::Id;
use reqwest::{Method, StatusCode};
use serde::Serialize;

use super::route;
use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, parse_response};
use crate::session::{self, Session};
use crate::terminal::input;
use crate::terminal::output::{self, OutputFormat, print_note, shell_word};

/// Precedes the invitation in a link.
const PAGE: &str = "#/invitation/";

/// Arguments of `user invite`.
#[derive(Debug, Args)]
pub struct InviteArgs {
    /// Name of the user.
    name: String,
    /// Remove the user's current password, which also ends their sessions. Second factors are kept.
    #[arg(long)]
    reset_password: bool,
}

/// Arguments of `user accept-invitation`.
#[derive(Debug, Args)]
pub struct AcceptArgs {
    /// Read the invitation from this file (`-` for standard input) instead of prompting for it.
    #[arg(long, value_name = "FILE")]
    invitation_file: Option<PathBuf>,
    /// Read the new password from this file (`-` for standard input) instead of prompting for it.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

#[derive(Serialize)]
struct WithUrl {
    #[serde(flatten)]
    issued: IssuedInvitation,
    url: SecretText,
}

pub(super) async fn invite(args: &InviteArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    create(&session, &route::user_id(&session, &args.name)?, args.reset_password, output).await
}

pub(super) async fn create(
    session: &Session,
    user: &Id,
    resets_password: bool,
    output: OutputFormat,
) -> Result<(), Failure> {
    let request = route::request(Method::POST, "invitations", user)
        .query_opt("reset_password", resets_password.then_some(true));
    let issued: IssuedInvitation = route::send(session, request).await?;
    if issued.console_refuses_password {
        print_note(
            "Warning: the web console will refuse this user's password, because it accepts only LDAP or single sign-on. \
             The password works on the command line. To allow it in the console, list \"password\" in the setting console.log_in.",
        );
    }
    let url = [&session.api.console_url(), PAGE, &issued.invitation.0].concat().into();
    let result = WithUrl { issued, url };
    if output == OutputFormat::Json {
        return output.show(&result, String::new);
    }
    print_note(format_args!(
        "Send this link to {} over a private channel. It sets the first password, works once, and expires at {}.",
        user.identifier(),
        result.issued.expires_at
    ));
    output::print_verbatim_line(result.url.0.as_bytes())
}

pub(super) async fn accept(args: &AcceptArgs, output: OutputFormat) -> Result<(), Failure> {
    let api = session::anonymous()?;
    let link = input::read_secret_text(args.invitation_file.as_deref(), "Invitation: ")?;
    let invitation = invitation_in(&link)?.to_owned().into();
    let password = input::read_new_secret_line(args.password_file.as_deref(), "New password: ")?;
    let acceptance = InvitationAcceptance { invitation, password: SecretText(password) };
    let request = ClientRequest::new(Method::POST, "/invitations").retry(Retry::UnlessSent);
    let response = api.send(Caller::Anonymous, request.json(&acceptance)?).await?;
    if response.status == StatusCode::UNAUTHORIZED {
        let message = "the invitation is incomplete, has expired, or has been used; if you have not set a \
                       password yet, ask an administrator for a new one";
        return Err(Failure::new(Exit::Unauthenticated, message));
    }
    let user: InvitedUser = parse_response(&response.success()?)?;
    output.show(&user, || {
        format!("Password set. To log in, run `conclave login {}`.", shell_word(&user.login))
    })
}

/// The text is an invitation, or a message that contains its link.
fn invitation_in(text: &str) -> Result<&str, Failure> {
    let is_part = |one: char| one.is_ascii_alphanumeric() || "-_.".contains(one);
    let found = match text.split_once(PAGE) {
        Some((_, rest)) => rest.split(|one| !is_part(one)).next().unwrap_or_default(),
        None => text.trim(),
    };
    let found = found.trim_end_matches('.');
    if found.contains('.') && found.chars().all(is_part) {
        return Ok(found);
    }
    let message = "the input contains no complete invitation; provide the whole link, on one line";
    Err(Failure::new(Exit::Usage, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invitation_is_found_in_a_message() {
        let link = "https://conclave.example/ui/#/invitation/aB-1.c_2";
        for text in [
            " aB-1.c_2\r\n".to_owned(),
            format!("\n  {link}\n"),
            format!("Welcome!\nOpen <{link}> today."),
            format!("Open {link}."),
            format!(r#"{{"url":"{link}"}}"#),
        ] {
            assert_eq!(invitation_in(&text).ok(), Some("aB-1.c_2"), "{text}");
        }
        for text in ["", "https://conclave.example/ui/", &link.replace("-1", "\n-1")] {
            assert!(invitation_in(text).is_err(), "{text}");
        }
    }
}
