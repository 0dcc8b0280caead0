//! `conclave user`: adds and removes people, and changes their credentials.

mod add;
pub(super) mod disable;
mod invitation;
mod mfa;
mod offboard;
mod route;

use clap::{Args, Subcommand};
use conclave_common::exit::Failure;
use conclave_domain::types::id::ResourceKind;

use super::credentials::{self, ChangePasswordArgs, RotateArgs};
use super::lifecycle::{delete, list, show};
use crate::terminal::output::OutputFormat;

/// Manage users and their credentials.
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// List the users that are visible to you.
    List(list::ListArgs),
    /// Show the state, groups and access of a user.
    Show(NameArg),
    /// Create a user, and print an invitation to set a password.
    #[command(after_help = "\
Examples:
  conclave user create carol --group developers
  conclave user create dave --group developers --no-invitation    # Dave logs in with single sign-on

Standard output contains only the invitation. It works once, and expires after 3 days.")]
    Create(add::AddArgs),
    /// Print a new invitation for a user who has no password, or has forgotten it.
    ///
    /// This command also replaces the user's API key, and revokes any earlier invitation.
    Invite(invitation::InviteArgs),
    /// Set your first password with an invitation.
    #[command(after_help = "\
Examples:
  conclave user accept-invitation                              # Prompt for the invitation and the password
  conclave user accept-invitation --invitation-file link.txt")]
    AcceptInvitation(invitation::AcceptArgs),
    /// Prevent a user from logging in, and revoke all of their sessions and tokens.
    Disable(NameArg),
    /// Let a disabled user log in again.
    Enable(NameArg),
    /// Disable a user, and list the secrets that they have seen and that have not changed since.
    #[command(after_help = "\
Examples:
  conclave user offboard carol
  conclave user offboard carol --check      # Exit with code 1 until all secrets have been rotated

The list requires the read privilege on webservice:conjur/audit or, if that is not declared, the update
privilege on policy:root.")]
    Offboard(offboard::OffboardArgs),
    /// Delete users and everything that they own, after a preview.
    ///
    /// Without a terminal, this command requires --yes.
    Delete(delete::DeleteArgs),
    /// Add an authenticator app as your second factor, and log in.
    #[command(after_help = "\
The command prints a QR code and an otpauth:// URI, and then reads the app's first code from standard input.

Examples:
  conclave user enroll-totp carol --name 'Work phone'")]
    EnrollTotp(mfa::EnrollArgs),
    /// List the second factors of a user.
    Factors(NameArg),
    /// Remove all second factors of a user, and end their sessions.
    ResetMfa(NameArg),
    /// Rotate an API key. The old key stops working immediately.
    #[command(after_help = "\
Examples:
  conclave user rotate-api-key                  # Rotate your own key and stay logged in
  conclave user rotate-api-key alice            # Requires the update privilege on the user
  conclave user rotate-api-key alice --key-file alice.key")]
    RotateApiKey(RotateArgs),
    /// Change your own password.
    #[command(after_help = "\
A password must have 12 to 128 characters, with at least two uppercase letters, two lowercase letters, one digit
and one special character.

Examples:
  conclave user change-password                             # Prompt for the new password
  conclave user change-password --password-file new         # Read the new password from a file")]
    ChangePassword(ChangePasswordArgs),
}

/// The user that a command applies to.
#[derive(Debug, Args)]
pub struct NameArg {
    /// Name of the user.
    name: String,
}

/// `conclave user …`.
///
/// # Errors
/// When the server refuses.
pub async fn user(command: UserCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        UserCommand::List(args) => list::list(ResourceKind::User, args, output).await,
        UserCommand::Show(args) => show::show(ResourceKind::User, &args.name, output).await,
        UserCommand::Create(args) => add::add(&args, output).await,
        UserCommand::Invite(args) => invitation::invite(&args, output).await,
        UserCommand::AcceptInvitation(args) => invitation::accept(&args, output).await,
        UserCommand::Disable(args) => {
            disable::run(ResourceKind::User, &args.name, true, output).await
        }
        UserCommand::Enable(args) => {
            disable::run(ResourceKind::User, &args.name, false, output).await
        }
        UserCommand::Offboard(args) => offboard::offboard(&args, output).await,
        UserCommand::Delete(args) => delete::delete_users(&args, output).await,
        UserCommand::EnrollTotp(args) => mfa::enroll_totp(args, output).await,
        UserCommand::Factors(args) => mfa::list(&args.name, output).await,
        UserCommand::ResetMfa(args) => mfa::reset(&args.name, output).await,
        UserCommand::RotateApiKey(args) => credentials::rotate("user", args, output).await,
        UserCommand::ChangePassword(args) => credentials::change_password(&args, output).await,
    }
}
