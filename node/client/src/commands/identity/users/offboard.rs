//! `user offboard`: disables a user, and lists what to rotate.

use std::time::Duration;

use clap::Args;
use conclave_api_types::users::{KnownSecret, KnownSecretKind as Kind, OffboardingPage};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::types::id::Id;
use reqwest::Method;
use serde_json::json;

use super::{disable, route};
use crate::args::ids::{short, without_account};
use crate::session::Session;
use crate::terminal::output::{OutputFormat, print_note, shell_word, with_hint};

/// The members take a moment to add the user's last requests to the audit trail.
const AUDIT_DELAY: Duration = Duration::from_secs(1);

/// Arguments of `user offboard`.
#[derive(Debug, Args)]
pub struct OffboardArgs {
    /// Name of the user.
    name: String,
    /// Only print the list, without disabling the user. This also works for a deleted user.
    #[arg(long)]
    dry_run: bool,
    /// Exit with code 1 if the list is not empty.
    #[arg(long)]
    check: bool,
}

pub(super) async fn offboard(args: &OffboardArgs, output: OutputFormat) -> Result<(), Failure> {
    let mut session = Session::open().await?;
    let user = route::user_id(&session, &args.name)?;
    if !args.dry_run {
        disable::set_disabled(&session, &user, true).await?;
        print_note(disable::disabled_message(&user));
        tokio::time::sleep(AUDIT_DELAY).await;
    }
    let report = read_report(&mut session, &user).await.map_err(|failure| {
        if !matches!(failure.exit, Exit::Forbidden | Exit::NotFound) {
            return failure;
        }
        with_hint(
            &failure,
            "Check the name. The list of secrets also requires the read privilege on webservice:conjur/audit.",
        )
    })?;
    if let Some(since) = &report.audited_since {
        print_note(format_args!(
            "Warning: the list may be incomplete, because the audit records before {since} have been deleted."
        ));
    }
    if report.has_gaps {
        print_note("Warning: the list may be incomplete, because a node has lost audit records.");
    }
    let OffboardingPage { items, users_to_verify, has_gaps, audited_since, .. } = &report;
    let document = json!({ "role": user, "items": items, "users_to_verify": users_to_verify, "has_gaps": has_gaps, "audited_since": audited_since });
    output.show(&document, || with_users(text(&user, items), users_to_verify))?;
    if args.check && !items.is_empty() {
        return Err(Failure::new(Exit::Failed, "some secrets have not been rotated"));
    }
    Ok(())
}

/// All pages as one.
async fn read_report(session: &mut Session, user: &Id) -> Result<OffboardingPage, Failure> {
    let mut report = OffboardingPage::default();
    loop {
        session.renew().await?;
        let request =
            route::request(Method::GET, "offboarding", user).query_opt("before", report.next);
        let page: OffboardingPage = route::send(session, request).await?;
        let mut items = [report.items, page.items].concat();
        // The sort is stable, so the latest time of each secret remains.
        items.sort_by(|one, other| (one.kind, &one.id).cmp(&(other.kind, &other.id)));
        items.dedup_by(|one, other| (one.kind, &one.id) == (other.kind, &other.id));
        let mut users_to_verify = [report.users_to_verify, page.users_to_verify].concat();
        users_to_verify.sort();
        users_to_verify.dedup();
        report = OffboardingPage {
            items,
            users_to_verify,
            has_gaps: report.has_gaps || page.has_gaps,
            ..page
        };
        if report.next.is_none() {
            return Ok(report);
        }
    }
}

fn text(user: &Id, items: &[KnownSecret]) -> Text {
    if items.is_empty() {
        return Text::line(format_args!(
            "No secret that {} has seen remains to be rotated.",
            short(user)
        ));
    }
    let row = |KnownSecret { kind, id, seen_at }: &KnownSecret| {
        let name = without_account(id).split_once(':').map_or(id.as_str(), |(_, name)| name);
        let (what, command) = match kind {
            Kind::HostFactoryToken => ("host-factory-token", "resource show host_factory:"),
            Kind::SecretId => ("secret-id", "host secret-id list "),
            Kind::UserApiKey => ("user-api-key", "user rotate-api-key "),
            Kind::HostApiKey => ("host-api-key", "host rotate-api-key "),
            Kind::Variable => ("variable", "secret set "),
        };
        let command = format!("conclave {command}{}", shell_word(name));
        vec![what.to_owned(), name.to_owned(), seen_at.clone(), command]
    };
    let head = ["KIND", "ID", "LAST SEEN", "START WITH"].map(str::to_owned).to_vec();
    let rows: Vec<_> = std::iter::once(head).chain(items.iter().map(row)).collect();
    Text::line(format_args!(
        "These secrets have not changed since {} saw them. Rotate or revoke them in this order:",
        short(user)
    ))
    .then(Text::table(&rows))
}

fn with_users(text: Text, users: &[String]) -> Text {
    if users.is_empty() {
        return text;
    }
    let head = "They could also have set the passwords of these users. Confirm that each belongs to a colleague who \
                has chosen the password. Otherwise, run `conclave user disable NAME`:";
    text.then("")
        .then(head)
        .then(Text::lines(users.iter().map(|id| format!("  {}", without_account(id)))))
}
