//! `ldap-sync show`, `apply` and `history`: synchronize users and groups of an LDAP directory into a policy.

use std::time::Duration;

use clap::{Args, Subcommand};
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use reqwest::Method;
use serde_json::Value;

use super::api::{ClientRequest, HttpsClient, escape_segment};
use super::session;
use crate::output::{self, OutputFormat};

/// Time limit of a run. It is longer than the server's own limits (30 s for the directory, 10 s for the policy
/// change), so that the server can report which one was exceeded.
const TIMEOUT: Duration = Duration::from_mins(1);

/// What can be done with profiles of LDAP Sync.
#[derive(Debug, Subcommand)]
pub enum LdapSyncCommand {
    /// Preview the changes of a run as policy; changes nothing.
    Show(LdapSyncShowArgs),
    /// Synchronize a profile now.
    Apply(LdapSyncApplyArgs),
    /// Show the last runs of a profile.
    History(LdapSyncArgs),
}

/// Names a profile.
#[derive(Debug, Args)]
pub struct LdapSyncArgs {
    /// Name of the profile: the part after conjur/ldap-sync/ in the id of its webservice.
    profile: String,
}

/// Arguments of `ldap-sync show`.
#[derive(Debug, Args)]
pub struct LdapSyncShowArgs {
    #[command(flatten)]
    profile: LdapSyncArgs,
    /// Print the complete policy generated from the directory, not only the changes.
    #[arg(long)]
    whole: bool,
    /// Try this filter for users in place of the profile's; only its owner may.
    #[arg(long, value_name = "FILTER")]
    user_filter: Option<String>,
    /// The same for groups.
    #[arg(long, value_name = "FILTER")]
    group_filter: Option<String>,
}

/// Arguments of `ldap-sync apply`.
#[derive(Debug, Args)]
pub struct LdapSyncApplyArgs {
    #[command(flatten)]
    profile: LdapSyncArgs,
    /// Apply the changes even if they remove more than the profile's guard allows.
    #[arg(long)]
    force: bool,
}

impl LdapSyncArgs {
    fn path(&self, api: &HttpsClient) -> String {
        format!("/ldap-sync/{}/{}", escape_segment(api.account()), escape_segment(&self.profile))
    }
}

/// `conclave ldap-sync …`.
///
/// # Errors
/// When the server refuses, the directory does not answer, or the guard stops the run.
pub async fn ldap_sync(command: LdapSyncCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        LdapSyncCommand::Show(args) => {
            let answer = session::send(|api| {
                Ok(ClientRequest::new(Method::GET, args.profile.path(api))
                    .query_opt("user_filter", args.user_filter.as_ref())
                    .query_opt("group_filter", args.group_filter.as_ref())
                    .timeout(TIMEOUT))
            })
            .await?
            .success()?;
            output::show_document(&answer, output, |draft| draft_text(draft, args.whole))
        }
        LdapSyncCommand::Apply(args) => {
            let answer = session::send(|api| {
                let ask = ClientRequest::new(Method::POST, args.profile.path(api)).timeout(TIMEOUT);
                Ok(ask.query_opt("force", args.force.then_some("true")))
            })
            .await?
            .success()?;
            output::show_document(&answer, output, run_text)
        }
        LdapSyncCommand::History(args) => {
            let answer = session::get(|api| Ok(format!("{}/runs", args.path(api)))).await?;
            output::show_document(&answer, output, |runs| {
                let runs = runs.as_array().into_iter().flatten();
                let rows: Vec<Vec<String>> = runs
                    .map(|run| vec![text(&run["at"]), text(&run["by"]), run_text(run)])
                    .collect();
                Text::table(&rows)
            })
        }
    }
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Formats a run as one line.
fn run_text(run: &Value) -> String {
    let outcome = text(&run["outcome"]);
    match run["reason"].as_str() {
        Some(reason) => format!("{outcome}: {reason}"),
        None => format!(
            "{outcome}: {} created, {} updated, {} removed, of {} users and {} groups; {} left out",
            run["created"],
            run["updated"],
            run["removed"],
            run["people"],
            run["groups"],
            run["skipped"]
        ),
    }
}

/// Formats a preview: the policy, followed by a summary as comments.
fn draft_text(draft: &Value, whole: bool) -> Text {
    let policy = Text::document(&text(&draft[if whole { "policy" } else { "changes" }]));
    let mut comments = Vec::new();
    for (name, mark) in [("created", "+"), ("updated", "~"), ("deleted", "-")] {
        for id in draft[name].as_array().into_iter().flatten() {
            comments.push(format!("# {mark} {}", text(id)));
        }
    }
    for one in draft["skipped"].as_array().into_iter().flatten() {
        comments.push(format!("# left out: {}: {}", text(&one["what"]), text(&one["reason"])));
    }
    let count = |name: &str| draft[name].as_array().map_or(0, Vec::len).to_string();
    let totals = format!(
        "# {} users and {} groups; {} created, {} updated, {} disabled or deleted, {} memberships revoked",
        draft["people"],
        draft["groups"],
        count("created"),
        count("updated"),
        count("removed"),
        draft["revoked"]
    );
    comments.push(totals);
    comments.extend(draft["guard"].as_str().map(|guard| format!("# guard: {guard}")));
    policy.then(Text::lines(comments))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn drafts_and_runs_are_formatted_as_text() {
        let draft = json!({
            "policy": "- !user a\n", "changes": "", "created": [], "updated": ["x:group:g"],
            "deleted": [], "removed": [], "revoked": 1, "people": 2, "groups": 3,
            "skipped": [{"what": "cn=a", "reason": "it has no uid"}], "guard": null,
        });
        let text = draft_text(&draft, false).to_string();
        assert!(
            text.starts_with("# ~ x:group:g\n# left out: cn=a: it has no uid\n# 2 users"),
            "{text}"
        );
        assert!(draft_text(&draft, true).to_string().starts_with("- !user a\n# ~"));
        let run = json!({"outcome": "failed", "reason": "the directory: gone"});
        assert_eq!(run_text(&run), "failed: the directory: gone");
    }
}
