//! `user create`: creates a user through a generated policy, and invites them.

use clap::Args;
use conclave_common::exit::{Exit, Failure};
use conclave_policy::edit::{Edit, Member};
use serde_json::json;

use super::{invitation, route};
use crate::args::ids::{self, short};
use crate::commands::policy::edits::EditArgs;
use crate::session::Session;
use crate::terminal::output::{OutputFormat, print_note, shell_word, with_hint};

/// Arguments of `user create`.
#[derive(Debug, Args)]
pub struct AddArgs {
    /// Name with which the user logs in.
    name: String,
    /// Existing group to add the user to. Can be repeated.
    #[arg(short, long, value_name = "GROUP")]
    group: Vec<String>,
    /// Do not create an invitation, such as for a user who logs in with single sign-on.
    #[arg(long)]
    no_invitation: bool,
    #[command(flatten)]
    edit: EditArgs,
}

pub(super) async fn add(args: &AddArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let user = route::user_id(&session, &args.name)?;
    let name = user.identifier();
    if name.contains('/') || !args.no_invitation && (name.contains(':') || name.trim() != name) {
        let message = format!(
            "a user named {name:?} could not log in; use a name without slashes, colons or surrounding spaces"
        );
        return Err(Failure::new(Exit::Usage, message));
    }
    let mut edits = vec![Edit::declare(user.clone())];
    for group in &args.group {
        let role = ids::role(session.api.account(), Some("group"), group)?;
        edits.push(Edit::Grant(Member { role, member: user.clone() }));
    }
    let invite = format!("conclave user invite {}", shell_word(user.identifier()));
    let remedy = format!(
        "use `conclave group add-member` to change the groups, or `{invite}` for a new invitation"
    );
    let load = args.edit.creation(&session, &edits, &remedy).await?;
    if args.edit.is_preview() {
        return args.edit.preview(&session, &[load], output).await;
    }
    load.apply(&session).await?;
    let created = format!("Created {} in policy '{}'.", short(&user), load.branch());
    let note = load.replacement_note("this user and their memberships");
    if args.no_invitation {
        print_note(note);
        return output.show(&json!({ "role": user }), || created);
    }
    print_note(created);
    print_note(note);
    invitation::create(&session, &user, false, output).await.map_err(|failure| {
        with_hint(&failure, format!("The user exists, but has no invitation. Run `{invite}`."))
    })
}
