//! `authenticator bindings|rebind|unbind|confirm`: lists and changes the stable IDs of roles.

use clap::Args;
use conclave_api_types::identities::{
    AuthenticatorBindings, AuthenticatorReview, BindingSelection, ChangedBindings, ExceptionRemedy,
    RoleExcerpt, UpgradeException,
};
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use reqwest::Method;

use super::name::AuthenticatorArgs;
use crate::api::{ClientRequest, parse_response};
use crate::args::ids::{self, without_account};
use crate::routes::dry_run::table;
use crate::session;
use crate::terminal::input;
use crate::terminal::output::{OutputFormat, print_note, shell_word};

/// Arguments of `authenticator bindings`.
#[derive(Debug, Args)]
pub struct BindingsArgs {
    #[command(flatten)]
    authenticator: AuthenticatorArgs,
    /// Maximum number of bindings to show, up to 1000.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,
    /// Number of bindings to skip.
    #[arg(long, value_name = "N", default_value_t = 0)]
    offset: usize,
}

/// Arguments of `authenticator rebind`, `unbind` and `confirm`.
#[derive(Debug, Args)]
pub struct ReleaseArgs {
    #[command(flatten)]
    authenticator: AuthenticatorArgs,
    /// The user or mapped group, such as alice, user:alice or group:conjur/authn-ldap/corp/groups/ops.
    #[arg(short, long, required_unless_present = "all", conflicts_with = "all")]
    role: Option<String>,
    /// Select all users and mapped groups of the authenticator.
    #[arg(long)]
    all: bool,
    /// With --all, do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

/// What distinguishes these commands.
pub(super) struct Release {
    route: &'static str,
    risk: &'static str,
    done: &'static str,
    noun: &'static str,
}

pub(super) const REBIND: Release = Release {
    route: "rebind",
    risk: "Whoever next logs in with a user's name gets that user's access, even if the name has been reused.",
    done: "Reset",
    noun: "binding",
};

pub(super) const UNBIND: Release = Release {
    route: "unbind",
    risk: "The API keys and local passwords of people who have left can work again, unless their users are disabled.",
    done: "Removed",
    noun: "binding",
};

pub(super) const CONFIRM: Release =
    Release { route: "confirm", risk: REBIND.risk, done: "Lifted", noun: "hold" };

pub(super) async fn release(
    args: &ReleaseArgs,
    action: &Release,
    output: OutputFormat,
) -> Result<(), Failure> {
    let (id, noun) = (args.authenticator.id(), action.noun);
    if args.all {
        print_note(format_args!(
            "This changes all {noun}s of {id}, and cannot be undone. {}",
            action.risk
        ));
        input::confirm_yes(args.yes)?;
    }
    let response = session::send(|api| {
        let role = args.role.as_deref().map(|text| ids::role(api.account(), Some("user"), text));
        let body =
            BindingSelection { role: role.transpose()?.map(|role| role.to_text()), all: args.all };
        ClientRequest::new(
            Method::POST,
            format!("{}/{}", args.authenticator.path(api), action.route),
        )
        .json(&body)
    })
    .await?;
    let result: ChangedBindings = parse_response(&response.success()?)?;
    let plural = if result.changed == 1 { "" } else { "s" };
    output.show(&result, || format!("{} {} {noun}{plural} of {id}", action.done, result.changed))
}

pub(super) async fn list(args: &BindingsArgs, output: OutputFormat) -> Result<(), Failure> {
    let response = session::send(|api| {
        Ok(ClientRequest::new(Method::GET, format!("{}/bindings", args.authenticator.path(api)))
            .query("limit", &args.limit.to_string())
            .query("offset", &args.offset.to_string()))
    })
    .await?;
    let page: AuthenticatorBindings = parse_response(&response.success()?)?;
    let (shown, count) = (page.bindings.len(), page.count);
    if shown < count {
        print_note(format_args!(
            "Showing {shown} of {count} bindings. Use --offset and --limit to see the others."
        ));
    }
    output.show(&page, || page_text(&page))
}

fn page_text(page: &AuthenticatorBindings) -> Text {
    let rows = page.bindings.iter().map(|one| {
        let created = if one.created_at_login { "yes" } else { "no" };
        [without_account(&one.role), one.id.as_deref().unwrap_or("-"), created]
            .map(str::to_owned)
            .to_vec()
    });
    let bindings = if page.count == 0 {
        Text::line("No role that you can see is bound.")
    } else {
        table(&["ROLE", "STABLE ID", "CREATED AT LOGIN"], rows.collect())
    };
    let missing =
        || vec![Text::line("The authenticator has been deleted, or is not visible to you.")];
    let sections = page.review.as_ref().map_or_else(missing, review_sections);
    sections.into_iter().fold(bindings, |text, section| text.then("").then(section))
}

fn review_sections(review: &AuthenticatorReview) -> Vec<Text> {
    let delegates = roles_text(
        "Besides the administrators, these roles can configure the authenticator, and log in as anyone whom it admits:",
        &review.delegates,
    );
    let admissions = roles_text(
        "These roles were admitted in a policy that does not govern them. Revoke any admission that is not intended:",
        &review.unconfirmed_admissions,
    );
    let trust = "Its logins count as having a second factor, by a policy that does not govern conjur/mfa. \
                 If that is not intended, set mfa/trusted to false.";
    let held = roles_text(
        "A restore has held back these roles. Delete those of people who have left, and run `conclave authenticator confirm`:",
        &review.held,
    );
    let sections = [
        held,
        delegates,
        admissions,
        review.unconfirmed_trust.then(|| Text::line(trust)),
        (!review.exceptions.is_empty()).then(|| exceptions_text(&review.exceptions)),
        review.remedy.as_ref().map(remedy_text),
    ];
    sections.into_iter().flatten().collect()
}

fn roles_text(heading: &str, RoleExcerpt { roles, omitted }: &RoleExcerpt) -> Option<Text> {
    let mut lines: Vec<_> =
        roles.iter().map(|role| format!("  {}", without_account(role))).collect();
    lines.extend((*omitted > 0).then(|| format!("  ({omitted} not shown)")));
    (!lines.is_empty()).then(|| Text::line(heading).then(Text::lines(lines)))
}

fn exceptions_text(exceptions: &[UpgradeException]) -> Text {
    let rows = exceptions.iter().map(|one| {
        vec![one.annotation.clone(), format!("{:?}", one.value), format!("{:?}", one.recommended)]
    });
    Text::line("An upgrade has set these annotations, so that existing clients keep working:")
        .then(table(&["ANNOTATION", "VALUE", "RECOMMENDED"], rows.collect()))
}

fn remedy_text(ExceptionRemedy { branch, policy }: &ExceptionRemedy) -> Text {
    let command = format!("conclave policy update -b {} -f FILE", shell_word(branch));
    Text::line(format!("To apply the recommended values, save the following text, and run `{command}`."))
        .then("If clients depend on a current value, state that value instead, and add it to your policy file too.")
        .then("")
        .then(Text::document(policy))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn remedy_can_be_copied_and_stable_ids_are_escaped() {
        let policy = "- !webservice\n  id: corp";
        let page = json!({
            "bindings": [{"role": "acme:user:alice", "id": "\u{1b}[2J", "created_at_login": false}],
            "count": 1,
            "review": {
                "delegates": {"roles": ["acme:group:it"], "omitted": 0},
                "unconfirmed_admissions": {"roles": [], "omitted": 2},
                "unconfirmed_trust": true,
                "held": {"roles": [], "omitted": 0},
                "exceptions": [{"annotation": "ldap-authn/on_outage", "value": "allow", "recommended": "deny"}],
                "remedy": {"branch": "conjur/authn-ldap", "policy": policy},
            },
        });
        let text = page_text(&serde_json::from_value(page).unwrap()).to_string();
        for part in
            ["user:alice", "group:it", "mfa/trusted", "on_outage", "-b conjur/authn-ldap ", policy]
        {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(!text.contains('\u{1b}'));
    }
}
