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
use crate::rotation_check::{Remaining, RotationCheck};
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
    #[command(flatten)]
    check: RotationCheck,
}

pub(super) async fn offboard(args: &OffboardArgs, output: OutputFormat) -> Result<(), Failure> {
    let mut session = Session::open().await?;
    let user = route::user_id(&session, &args.name)?;
    if !args.dry_run {
        disable::set_disabled(&session, &user, true).await.map_err(|failure| {
            hint_if_refused(
                failure,
                "If you may not disable the user, --dry-run prints only the list.",
            )
        })?;
        print_note(disable::disabled_message(&user));
        tokio::time::sleep(AUDIT_DELAY).await;
    }
    let report = read_report(&mut session, &user).await.map_err(|failure| {
        let hint = "Check the name. The list of secrets also requires the read privilege on \
                    webservice:conjur/audit.";
        hint_if_refused(failure, hint)
    })?;
    if let Some(since) = &report.audited_since {
        print_note(format_args!(
            "Warning: the list may be incomplete, because the audit records before {since} have been deleted."
        ));
    }
    if report.has_gaps {
        print_note(
            "Warning: the list may be incomplete, because a node has lost audit records or was removed while it was unreachable, or the cluster was restored or promoted.",
        );
    }
    if report.late_members > 0 {
        print_note(format_args!(
            "Warning: the list may be incomplete, because the audit records of {} of the cluster's members may not \
             have arrived. Check `conclave cluster status`, and run the command again.",
            report.late_members
        ));
    }
    if report.omits_copies {
        print_note(
            "Warning: the list omits copies of the secrets, because finding them requires the update privilege on policy:root.",
        );
    }
    let document = json!({
        "role": user,
        "items": report.items,
        "deleted_variables": report.deleted_variables,
        "untraced_variables": report.untraced_variables,
        "users_to_verify": report.users_to_verify,
        "roles_to_review": report.roles_to_review,
        "authenticators_to_review": report.authenticators_to_review,
        "webhooks_to_replace": report.webhooks_to_replace,
        "omits_copies": report.omits_copies,
        "has_gaps": report.has_gaps,
        "late_members": report.late_members,
        "audited_since": report.audited_since,
    });
    output.show(&document, || text(&user, &report).then(reviews(&report)))?;
    let unrotated = if report.items.is_empty() {
        (!report.webhooks_to_replace.is_empty()).then_some("some webhooks have not been replaced")
    } else {
        Some("some secrets have not been rotated")
    };
    args.check.apply(Remaining {
        unrotated,
        has_deleted_values: has_deleted_values(&report),
        is_incomplete: is_incomplete(&report),
    })
}

fn hint_if_refused(failure: Failure, hint: &str) -> Failure {
    if matches!(failure.exit, Exit::Forbidden | Exit::NotFound) {
        with_hint(&failure, hint)
    } else {
        failure
    }
}

/// All pages as one.
async fn read_report(session: &mut Session, user: &Id) -> Result<OffboardingPage, Failure> {
    let mut report = OffboardingPage::default();
    loop {
        session.renew().await?;
        let request =
            route::request(Method::GET, "offboarding", user).query_opt("before", report.next);
        let page: OffboardingPage = route::send(session, request).await?;
        let mut users_to_verify = [report.users_to_verify, page.users_to_verify].concat();
        users_to_verify.sort();
        users_to_verify.dedup();
        report = OffboardingPage {
            items: merge(report.items, page.items),
            deleted_variables: merge(report.deleted_variables, page.deleted_variables),
            untraced_variables: merge(report.untraced_variables, page.untraced_variables),
            omits_copies: report.omits_copies || page.omits_copies,
            roles_to_review: [report.roles_to_review, page.roles_to_review].concat(),
            authenticators_to_review: [
                report.authenticators_to_review,
                page.authenticators_to_review,
            ]
            .concat(),
            users_to_verify,
            webhooks_to_replace: [report.webhooks_to_replace, page.webhooks_to_replace].concat(),
            has_gaps: report.has_gaps || page.has_gaps,
            late_members: report.late_members.max(page.late_members),
            ..page
        };
        if report.next.is_none() {
            return Ok(report);
        }
    }
}

fn merge(mut items: Vec<KnownSecret>, older: Vec<KnownSecret>) -> Vec<KnownSecret> {
    items.extend(older);
    // The sort is stable, so the latest time of each secret remains.
    items.sort_by(|one, other| (one.kind, &one.id).cmp(&(other.kind, &other.id)));
    items.dedup_by(|one, other| (one.kind, &one.id) == (other.kind, &other.id));
    items
}

fn is_incomplete(report: &OffboardingPage) -> bool {
    report.has_gaps
        || report.late_members > 0
        || report.omits_copies
        || report.audited_since.is_some()
}

fn has_deleted_values(report: &OffboardingPage) -> bool {
    !report.deleted_variables.is_empty() || !report.untraced_variables.is_empty()
}

fn text(user: &Id, report: &OffboardingPage) -> Text {
    let items = &report.items;
    if items.is_empty() && (is_incomplete(report) || has_deleted_values(report)) {
        return Text::line(format_args!(
            "Found no secret to rotate, but cannot rule out that {} still knows one.",
            short(user)
        ));
    }
    if items.is_empty() {
        return Text::line(format_args!(
            "No secret that {} has seen remains to be rotated.",
            short(user)
        ));
    }
    let row = |KnownSecret { kind, id, seen_at }: &KnownSecret| {
        let name = without_account(id).split_once(':').map_or(id.as_str(), |(_, name)| name);
        let (what, command) = match kind {
            Kind::HostFactoryToken => ("host-factory-token", "policy resource show host_factory:"),
            Kind::SecretId => ("secret-id", "app secret-id list "),
            Kind::UserApiKey => ("user-api-key", "user rotate-api-key "),
            Kind::HostApiKey => ("host-api-key", "app rotate-api-key "),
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

/// What only a person can judge.
fn reviews(report: &OffboardingPage) -> Text {
    let [deleted, untraced] = [&report.deleted_variables, &report.untraced_variables]
        .map(|items| items.iter().map(|one| one.id.clone()).collect::<Vec<_>>());
    let sections = [
        (
            "These variables were deleted after they saw them. Confirm that the old values no longer work in any \
             system, and rotate their copies:",
            &deleted,
        ),
        (
            "The values that they saw in these variables are no longer stored, so they cannot be compared. Confirm \
             that the current values differ, and rotate any copies:",
            &untraced,
        ),
        (
            "They could also have set the passwords of these users. Confirm that each belongs to a colleague who \
             has chosen the password. Otherwise, run `conclave user disable NAME`:",
            &report.users_to_verify,
        ),
        (
            "They issued or reset the current credentials of these roles. Replace each API key and password, or \
             disable the role:",
            &report.roles_to_review,
        ),
        (
            "They could configure these authenticators. Confirm that each trusts only your own provider or directory:",
            &report.authenticators_to_review,
        ),
        (
            "They chose where the access requests for these groups are sent. Replace or delete each webhook with \
             `conclave request webhook`:",
            &report.webhooks_to_replace,
        ),
    ];
    sections
        .into_iter()
        .filter(|(_, ids)| !ids.is_empty())
        .map(|(head, ids)| {
            let lines = ids.iter().map(|id| format!("  {}", without_account(id)));
            Text::line("").then(head).then(Text::lines(lines))
        })
        .collect()
}
