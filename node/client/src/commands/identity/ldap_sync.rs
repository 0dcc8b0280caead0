//! `ldap-sync show`, `apply` and `history`: synchronize users and groups of an LDAP directory into a policy.

use std::time::Duration;

use clap::{Args, Subcommand};
use conclave_api_types::ldap_sync::{LdapSyncDraft, SyncRun};
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use reqwest::Method;

use crate::api::{
    ClientRequest, HttpsClient, LARGE_CHANGE_DEADLINE, escape_segment, parse_response,
};
use crate::args::ids::FullId;
use crate::session;
use crate::terminal::output::{self, OutputFormat};
use crate::terminal::progress::while_waiting;

/// Time limit of a run. It is longer than the server's own limits (30 s for the directory, 10 s for the policy
/// change), so that the server can report which one was exceeded.
const TIMEOUT: Duration = Duration::from_mins(1);

/// What can be done with profiles of LDAP Sync.
#[derive(Debug, Subcommand)]
pub enum LdapSyncCommand {
    /// Preview the changes as policy without applying them.
    Show(LdapSyncShowArgs),
    /// Synchronize a profile now.
    Apply(LdapSyncApplyArgs),
    /// Show the recent synchronizations of a profile.
    History(LdapSyncArgs),
}

/// Names a profile.
#[derive(Debug, Args)]
pub struct LdapSyncArgs {
    /// Name of the profile, as in the webservice ID conjur/ldap-sync/PROFILE.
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
    /// Override the user filter for this preview. You must own the profile.
    #[arg(long, value_name = "FILTER")]
    user_filter: Option<String>,
    /// Override the group filter for this preview. You must own the profile.
    #[arg(long, value_name = "FILTER")]
    group_filter: Option<String>,
    #[command(flatten)]
    rebind: RebindArgs,
}

/// Arguments of `ldap-sync apply`.
#[derive(Debug, Args)]
pub struct LdapSyncApplyArgs {
    #[command(flatten)]
    profile: LdapSyncArgs,
    /// Apply the changes even if they exceed the profile's removal limit.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    rebind: RebindArgs,
}

#[derive(Debug, Args)]
struct RebindArgs {
    /// Give all users and groups whose entries are gone to new entries of the same name, with their access and
    /// credentials. Use this after a move to a new directory. You must own the profile to apply it.
    #[arg(long)]
    rebind: bool,
    /// As --rebind, for one user or group, such as user:alice@ldap-sync-corp.
    #[arg(long, value_name = "ID", conflicts_with = "rebind")]
    rebind_only: Option<String>,
}

impl RebindArgs {
    fn full_id(&self, api: &HttpsClient) -> Result<Option<String>, Failure> {
        let parse =
            |text| FullId::parse(api.account(), Some("user"), text).map(|id| id.to_string());
        self.rebind_only.as_deref().map(parse).transpose()
    }
}

impl LdapSyncArgs {
    fn path(&self, api: &HttpsClient) -> String {
        format!("/ldap-sync/{}/{}", escape_segment(api.account()), escape_segment(&self.profile))
    }
}

/// `conclave user ldap-sync …`.
///
/// # Errors
/// When the server refuses, the directory does not answer, or the guard stops the run.
pub async fn ldap_sync(command: LdapSyncCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        LdapSyncCommand::Show(args) => {
            let request = Box::pin(session::send(|api| {
                Ok(ClientRequest::new(Method::GET, args.profile.path(api))
                    .query_opt("user_filter", args.user_filter.as_ref())
                    .query_opt("group_filter", args.group_filter.as_ref())
                    .query_opt("rebind", args.rebind.rebind.then_some("true"))
                    .query_opt("rebind_only", args.rebind.full_id(api)?)
                    .timeout(TIMEOUT))
            }));
            let answer = while_waiting("Reading the directory", request).await?.success()?;
            output::show_typed(&parse_response(&answer)?, output, |draft| {
                draft_text(&draft, args.whole)
            })
        }
        LdapSyncCommand::Apply(args) => {
            let request = Box::pin(session::send(|api| {
                let ask = ClientRequest::new(Method::POST, args.profile.path(api))
                    .query_opt("rebind", args.rebind.rebind.then_some("true"))
                    .query_opt("rebind_only", args.rebind.full_id(api)?)
                    .timeout(TIMEOUT + LARGE_CHANGE_DEADLINE);
                Ok(ask.query_opt("force", args.force.then_some("true")))
            }));
            let answer = while_waiting("Reading the directory", request).await?.success()?;
            output::show_typed(&parse_response(&answer)?, output, |run| run_text(&run))
        }
        LdapSyncCommand::History(args) => {
            let answer = session::get(|api| Ok(format!("{}/runs", args.path(api)))).await?;
            output::show_typed(&parse_response(&answer)?, output, |runs: Vec<SyncRun>| {
                let rows =
                    runs.iter().map(|run| vec![run.at.clone(), run.by.clone(), run_text(run)]);
                Text::table(&rows.collect::<Vec<_>>())
            })
        }
    }
}

fn run_text(run: &SyncRun) -> String {
    let (outcome, SyncRun { created, updated, removed, people, groups, skipped, .. }) =
        (run.outcome.as_str(), run);
    let held = match run.held {
        0 => String::new(),
        count => format!(", {count} held back"),
    };
    match &run.reason {
        Some(reason) => format!("{outcome}: {reason}"),
        None => format!(
            "{outcome}: {created} created, {updated} updated, {removed} removed, of {}; \
             {skipped} left out{held}",
            totals(*people, *groups)
        ),
    }
}

fn totals(users: usize, groups: usize) -> String {
    let plural = |count| if count == 1 { "" } else { "s" };
    format!("{users} user{} and {groups} group{}", plural(users), plural(groups))
}

/// A draft as a policy text, with comments that summarize it.
fn draft_text(draft: &LdapSyncDraft, whole: bool) -> Text {
    let policy = Text::document(if whole { &draft.policy } else { &draft.changes });
    let mut comments = Vec::new();
    for (ids, mark) in [(&draft.created, "+"), (&draft.updated, "~"), (&draft.deleted, "-")] {
        comments.extend(ids.iter().map(|id| format!("# {mark} {id}")));
    }
    comments.extend(
        draft.skipped.iter().map(|one| format!("# left out: {}: {}", one.what, one.reason)),
    );
    comments.extend(draft.notes.iter().map(|one| format!("# note: {}: {}", one.what, one.reason)));
    comments.push(format!(
        "# {}; {} created, {} updated, {} disabled or deleted, {} memberships revoked",
        totals(draft.people, draft.groups),
        draft.created.len(),
        draft.updated.len(),
        draft.removed.len(),
        draft.revoked
    ));
    comments.extend(draft.guard.iter().map(|guard| format!("# guard: {guard}")));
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
            "ok": true, "unknown_members": 0,
        });
        let draft = serde_json::from_value(draft).unwrap();
        let text = draft_text(&draft, false).to_string();
        assert!(
            text.starts_with("# ~ x:group:g\n# left out: cn=a: it has no uid\n# 2 users"),
            "{text}"
        );
        assert!(draft_text(&draft, true).to_string().starts_with("- !user a\n# ~"));
        let run = json!({
            "at": "", "by": "", "outcome": "failed", "reason": "the directory: gone",
            "people": 0, "groups": 0, "skipped": 0, "created": 0, "updated": 0, "removed": 0,
        });
        let run: SyncRun = serde_json::from_value(run).unwrap();
        assert_eq!(run_text(&run), "failed: the directory: gone");
        assert!(run_text(&SyncRun { reason: None, held: 2, ..run }).ends_with("2 held back"));
        assert_eq!(totals(1, 1), "1 user and 1 group");
    }
}
